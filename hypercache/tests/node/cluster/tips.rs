//! Routing tips in a cluster.

use super::replicated::Cluster;
use super::status;
use crate::client::Client;
use crate::telemetry_support::wait_for;

#[test]
fn a_client_that_follows_the_tips_counts_each_key_once() {
    let cluster = Cluster::sharded_with_stable_leaders();
    let mut writer = cluster.nodes[0].client();
    assert_eq!(writer.text("STORE CREATE jobs SHARDED NO"), "1");
    let status = status(&cluster.nodes[0]);
    let ports =
        status["nodes"].as_array().unwrap().iter().map(|node| node["addresses"]["cluster"].as_str().unwrap());
    let mut clients: Vec<_> = ports.map(|address| Client::connect(address.parse().unwrap())).collect();
    for (store, asks_all) in [("default", true), ("jobs", false)] {
        for client in clients.iter_mut().chain([&mut writer]) {
            wait_for("the node has the store", || {
                (client.text(&format!("SELECT {store}")) == "OK").then_some(())
            });
            assert_eq!(client.text("COMMAND INFO dbsize").contains("request_policy:all_shards"), asks_all);
        }
        wait_for("the store has leaders", || (writer.text("MSET a 1 b 2 c 3 d 4 e 5") == "OK").then_some(()));
        let asked = if asks_all { &mut clients[..] } else { &mut clients[..1] };
        assert_eq!(
            asked.iter_mut().map(|client| client.text("DBSIZE").parse::<usize>().unwrap()).sum::<usize>(),
            5
        );
    }
}
