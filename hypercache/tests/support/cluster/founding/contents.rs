//! Fills durable nodes, and compares all their keys.

use std::collections::BTreeMap;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, ClusterBuilder, TestNode, text, wire};

/// By database, each key's value and expiry time.
pub type Contents = BTreeMap<usize, BTreeMap<String, (String, String)>>;

/// Nodes that sync every write to disk.
pub fn durable(size: usize, factor: usize) -> ClusterBuilder {
    Cluster::builder().size(size).factor(factor).persistence("aof+snapshot").flags(&["--fsync", "always"])
}

pub fn wait_until_replicated(cluster: &Cluster, factor: usize) {
    cluster.wait_for_partitions("every replica is in sync", |partition| {
        partition["replication_factor"] == factor && partition["in_sync"].as_array().unwrap().len() >= factor
    });
}

/// Compares every key, value and TTL through each running node.
pub fn assert_contents(cluster: &Cluster, expected: &Contents) {
    let databases: Vec<usize> = expected.keys().copied().collect();
    for node in cluster.running() {
        for (database, found) in contents(node, &databases) {
            for key in found.keys().chain(expected[&database].keys()) {
                assert_eq!(found.get(key), expected[&database].get(key), "{key} in database {database}");
            }
        }
    }
}

/// Writes strings, strings with a TTL and lists to every partition of databases 0 and 5.
pub fn fill(node: &TestNode, prefix: &str) {
    let mut client = node.client();
    for database in [0, 5] {
        assert_eq!(client.text(&format!("SELECT {database}")), "OK");
        for number in 0..120 {
            let (key, value) = (format!("{prefix}:{database}:{number}"), number.to_string());
            client.send(match number % 3 {
                0 => wire(&["SET", &key, &value]),
                1 => wire(&["SET", &key, &value, "EX", "9000"]),
                _ => wire(&["RPUSH", &key, &value, "last"]),
            });
        }
        for number in 0..120 {
            assert_eq!(text(&client.reply()), if number % 3 == 2 { "2" } else { "OK" });
        }
    }
}

pub fn contents(node: &TestNode, databases: &[usize]) -> Contents {
    let mut client = node.client();
    let mut read = |database: usize| {
        assert_eq!(client.text(&format!("SELECT {database}")), "OK");
        let listed = client.run("KEYS *");
        let Frame::Array(keys) = &listed else { panic!("{}", text(&listed)) };
        let keys: Vec<String> = keys.iter().map(text).collect();
        assert_eq!(client.text("DBSIZE"), keys.len().to_string());
        for key in &keys {
            client.send([wire(&["DUMP", key.as_str()]), wire(&["PEXPIRETIME", key.as_str()])].concat());
        }
        let entry = |key: &String| (key.clone(), (format!("{:?}", client.reply()), text(&client.reply())));
        let entries: BTreeMap<_, _> = keys.iter().map(entry).collect();
        assert_eq!(entries.len(), keys.len(), "a key is listed twice: {keys:?}");
        entries
    };
    databases.iter().map(|database| (*database, read(*database))).collect()
}
