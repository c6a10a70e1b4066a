//! Routing tips in a cluster.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, wait_until};

#[test]
fn a_client_that_follows_the_tips_counts_each_key_once() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let mut writer = cluster[0].client();
    assert_eq!(writer.text("STORE CREATE jobs SHARDED NO"), "16");
    let status = cluster[0].status();
    let ports =
        status["nodes"].as_array().unwrap().iter().map(|node| node["addresses"]["cluster"].as_str().unwrap());
    let mut clients: Vec<_> = ports.map(|address| Client::connect(address.parse().unwrap())).collect();
    for (store, asks_all) in [("default", true), ("jobs", false)] {
        for client in clients.iter_mut().chain([&mut writer]) {
            wait_until("the node has the store", || client.text(&format!("SELECT {store}")) == "OK");
            assert_eq!(client.text("COMMAND INFO dbsize").contains("request_policy:all_shards"), asks_all);
        }
        wait_until("the store has leaders", || writer.text("MSET a 1 b 2 c 3 d 4 e 5") == "OK");
        let asked = if asks_all { &mut clients[..] } else { &mut clients[..1] };
        assert_eq!(
            asked.iter_mut().map(|client| client.text("DBSIZE").parse::<usize>().unwrap()).sum::<usize>(),
            5
        );
    }
}
