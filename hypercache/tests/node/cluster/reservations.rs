//! Forwarded requests and replies stay within the memory limits of both nodes.

use super::Plan;
use super::folder;
use super::is_well;
use crate::client::text;
use crate::client::wire;
use crate::process::TestNode;
use crate::reservations::*;
use crate::telemetry_support::wait_for;

const STABLE_LEADERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/cluster/stable_leaders.yaml");

/// Selects a store without replicas that a node leads, on a connection to `via`.
fn store_led_by(leader: &str, via: &TestNode) -> crate::client::Client {
    let store = wait_for("the node leads a store", || {
        let status = is_well(via)?;
        let mut led =
            status["partitions"].as_array()?.iter().filter(|partition| partition["leader"] == leader);
        led.find_map(|partition| partition["stores"][0].as_str().map(str::to_owned))
    });
    let mut client = via.client();
    wait_for("the store exists", || (client.text(&format!("SELECT {store}")) == "OK").then_some(()));
    client
}

#[test]
fn the_leader_and_the_forwarding_node_both_refuse() {
    let plan = Plan::new(3);
    let start = |index, limit| {
        plan.start_with(index, &folder(), |command| {
            command.args([
                "--replication-factor",
                "1",
                "--cluster-sharded",
                "false",
                "--config",
                STABLE_LEADERS,
            ]);
            command.args(["--memory-limit", limit, "--persistence", "disabled"]);
        })
    };
    let nodes = [start(0, LIMIT), start(1, LIMIT), start(2, "2GB")];
    nodes.iter().for_each(|node| drop(wait_for("the cluster has formed", || is_well(node))));
    let [small, other, large] = &nodes;
    for store in ["a", "b"] {
        accept(&mut small.client(), &["STORE", "CREATE", store]);
    }

    // The leader is the one that lacks memory.
    let client = &mut store_led_by("node-2", large);
    prepare(client);
    refuses_amplification(other, client);
    assert!(is_oom(&set_large(client, 150)));
    assert_eq!(client.text("EXISTS large"), "0");
    assert_within_limit(other, "a forwarded request");

    // The client's node is.
    let client = &mut store_led_by("node-3", small);
    prepare(client);
    accept(client, &"SORT list BY nosort LIMIT 0 40 GET * STORE queue".split(' ').collect::<Vec<_>>());
    for line in ["LPOP queue 40", "SRANDMEMBER set -200", "EVAL return redis.call('SRANDMEMBER', 'set', -40)"]
    {
        refuse(small, client, line);
    }
    assert_eq!(client.text("LLEN queue"), "40");
    assert!(is_oom(&set_large(client, 40)));
    client.send(wire(&["GET", "big"]).repeat(200));
    assert_eq!(text(&client.reply()).len(), MB);
    assert!((1..200).map(|_| client.reply()).all(|reply| is_oom(&reply) || text(&reply).len() == MB));
    assert_within_limit(small, "a pipeline");
}
