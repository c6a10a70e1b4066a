//! One set of settings: cluster-wide `CONFIG SET`, configurations that differ from the cluster's, and `INFO keyspace`.

use std::collections::BTreeSet;

use hypercache_test_support::{Client, Cluster, TestNode, wait_for};
use serde_json::Value;

use crate::support::databases::expect;

/// Enough keys that every node leads some.
pub const KEYS: usize = 30;

/// Starts stopped nodes with empty logs, so that only the warnings of the new processes count.
pub fn start_again(cluster: &mut Cluster, indexes: &[usize]) {
    for index in indexes {
        std::fs::remove_file(cluster[*index].log("node")).unwrap();
        cluster.start(*index);
    }
    cluster.wait_until_settled();
}

/// The commands that a node's warnings name, once there are `count` of them.
pub fn advice(node: &TestNode, count: usize) -> BTreeSet<String> {
    let command = |line: Value| Some(line["error.message"].as_str()?.split_once("run: ")?.1.to_owned());
    wait_for("the node has warned", || {
        let commands: BTreeSet<_> = node.lines("node").into_iter().filter_map(command).collect();
        (commands.len() >= count).then_some(commands)
    })
}

/// Writes `KEYS` keys, of which every third has a TTL.
pub fn fill(client: &mut Client, store: &str) {
    expect(client, &[(&format!("SELECT {store}"), "OK")]);
    for key in 0..KEYS {
        let ttl = if key % 3 == 0 { " EX 9999" } else { "" };
        expect(client, &[(&format!("SET key:{key} {store}{ttl}"), "OK")]);
    }
}

pub fn assert_filled(client: &mut Client, store: &str) {
    expect(client, &[(&format!("SELECT {store}"), "OK")]);
    (0..KEYS).for_each(|key| expect(client, &[(&format!("GET key:{key}"), store)]));
}
