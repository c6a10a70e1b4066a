//! One set of settings: cluster-wide `CONFIG SET`, configurations that differ from the cluster's, and `INFO keyspace`.

use std::collections::BTreeSet;

use hypercache::resp::frame::Frame;
use hypercache_test_support::{Cluster, TestNode, text, wait_until};

use crate::support::cluster::settings::{KEYS, advice, assert_filled, fill, start_again};
use crate::support::databases::{expect, setting};

/// The value of a parameter on each node.
fn values(cluster: &Cluster, name: &str) -> [String; 3] {
    [0, 1, 2].map(|index| value(&cluster[index], name))
}

fn wait_for_value(cluster: &Cluster, name: &str, wanted: &str) {
    wait_until(name, || values(cluster, name) == [wanted; 3]);
}

fn value(node: &TestNode, name: &str) -> String {
    match node.client().run(&format!("CONFIG GET {name}")) {
        Frame::Array(pair) => text(&pair[1]),
        other => text(&other),
    }
}

fn assert_every_expiry_is_notified(cluster: &Cluster) {
    let (mut subscriber, mut client) = (cluster[1].client(), cluster[2].client());
    subscriber.run("SUBSCRIBE __keyevent@0__:expired");
    let keys: BTreeSet<String> = (0..KEYS).map(|key| format!("brief:{key}")).collect();
    keys.iter().for_each(|key| expect(&mut client, &[(&format!("SET {key} 1 PX 20"), "OK")]));
    let expired = (0..KEYS).map(|_| match subscriber.reply() {
        Frame::Array(message) => text(&message[2]),
        other => panic!("{other:?}"),
    });
    assert_eq!(expired.collect::<BTreeSet<_>>(), keys);
}

#[test]
fn config_set_holds_on_all_nodes_and_survives_restarts() {
    let mut cluster =
        Cluster::builder().yaml("cluster: {replication_factor: 2}\ncache: {max_memory: 64MB}").start();
    let mut client = cluster[0].client();
    expect(&mut client, &[("SELECT 1", "OK"), ("CONFIG SET notify-keyspace-events Ex timeout 500", "OK")]);
    assert_every_expiry_is_notified(&cluster);
    assert_eq!(values(&cluster, "timeout"), ["500", "0", "0"]);
    assert!(client.text("CONFIG SET maxmemory 1mb appendfsync often").starts_with("ERR"));
    assert_eq!(values(&cluster, "maxmemory"), ["67108864"; 3]);
    expect(&mut client, &[("CONFIG SET appendfsync always", "OK")]);
    assert_eq!(values(&cluster, "appendfsync"), ["always"; 3]);
    expect(&mut client, &[("CONFIG SET appendonly yes", "OK")]);
    fill(&mut client, "1");

    // A transaction sees its own change, and the other nodes get it afterwards.
    let queued = ("CONFIG SET slowlog-max-len 7", "QUEUED");
    expect(&mut client, &[("MULTI", "OK"), queued, ("CONFIG GET slowlog-max-len", "QUEUED")]);
    assert!(client.text("EXEC").contains("\"7\""));
    wait_for_value(&cluster, "slowlog-max-len", "7");

    cluster.kill(2);
    let missed = "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lfu hash-max-ziplist-entries 9";
    expect(&mut client, &[(missed, "OK")]);
    cluster.wipe(2);
    start_again(&mut cluster, &[2]);
    wait_for_value(&cluster, "maxmemory", "104857600");

    // Without a quorum, the change applies to one node until the others return.
    cluster.kill_nodes(&[1, 2]);
    expect(&mut client, &[("CONFIG SET maxmemory 200mb", "OK")]);
    assert_eq!(value(&cluster[0], "maxmemory"), "209715200");
    start_again(&mut cluster, &[1, 2]);
    wait_for_value(&cluster, "maxmemory", "209715200");

    cluster.kill_nodes(&[0, 1, 2]);
    start_again(&mut cluster, &[0, 1, 2]);
    for (name, wanted) in [
        ("maxmemory", "209715200"),
        ("maxmemory-policy", "allkeys-lfu"),
        ("hash-max-listpack-entries", "9"),
        ("appendfsync", "always"),
        ("timeout", "0"),
    ] {
        assert_eq!(values(&cluster, name), [wanted; 3], "{name}");
    }
    assert_eq!(setting(&cluster[2], "1", "eviction"), "lfu");
    assert_filled(&mut cluster[1].client(), "1");
    assert_every_expiry_is_notified(&cluster);
    assert!(advice(&cluster[1], 5).contains("CONFIG UNSET maxmemory"));
    expect(&mut cluster[1].client(), &[("CONFIG UNSET maxmemory maxmemory-policy", "OK")]);
    assert_eq!(values(&cluster, "maxmemory"), ["67108864"; 3]);
    assert_eq!(values(&cluster, "maxmemory-policy"), ["noeviction"; 3]);
}
