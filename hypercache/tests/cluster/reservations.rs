//! Forwarded requests and replies stay within the memory limits of both nodes.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, text, wait_for, wait_until, wire};

use crate::support::client_tables::{TABLES, grow_and_release};
use crate::support::reservations::{
    MB, accept, assert_within_limit, is_oom, limit, prepare, refuse, refuses_amplification, set_large,
};

/// Selects a store without replicas that a node leads, on a connection to `via`.
fn store_led_by(leader: &str, via: &TestNode) -> Client {
    let store = wait_for("the node leads a store", || {
        let status = via.healthy_status()?;
        let mut led =
            status["partitions"].as_array()?.iter().filter(|partition| partition["leader"] == leader);
        led.find_map(|partition| partition["stores"][0].as_str().map(str::to_owned))
    });
    let mut client = via.client();
    wait_until("the store exists", || client.text(&format!("SELECT {store}")) == "OK");
    client
}

#[test]
fn the_leader_and_the_forwarding_node_both_refuse() {
    let mut cluster = Cluster::builder().sharded(false).yaml(STABLE_LEADERS).build();
    for (index, limit) in [limit(), limit(), 2 << 30].map(|bytes| bytes.to_string()).iter().enumerate() {
        cluster.start_with(index, |command| _ = command.args(["--memory-limit", limit]));
    }
    cluster.wait_until_settled();
    let [small, other, large] = [0, 1, 2].map(|index| &cluster[index]);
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

    // The forwarding node is the one that lacks memory.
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

#[test]
fn the_tables_of_a_forwarded_client_are_bounded_on_both_nodes() {
    let mut cluster = Cluster::builder().sharded(false).yaml(STABLE_LEADERS).build();
    for index in 0..3 {
        cluster.start_with(index, |command| _ = command.args(["--memory-limit", &limit().to_string()]));
    }
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    let nodes = [&cluster[(leader + 1) % 3], &cluster[leader]];
    TABLES.iter().for_each(|table| grow_and_release(table, &nodes, false));
}
