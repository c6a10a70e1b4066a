//! One set of settings: cluster-wide `CONFIG SET`, configurations that differ from the cluster's, and `INFO keyspace`.

mod statistics;

use std::collections::BTreeSet;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, Outcome, TestNode, text, wait_for, wait_until};
use serde_json::Value;

use crate::support::databases::{expect, setting};

/// Enough keys that every node leads some.
const KEYS: usize = 30;

/// Starts stopped nodes with empty logs, so that only the warnings of the new processes count.
fn start_again(cluster: &mut Cluster, indexes: &[usize]) {
    for index in indexes {
        std::fs::remove_file(cluster[*index].log("node")).unwrap();
        cluster.start(*index);
    }
    cluster.wait_until_settled();
}

/// The commands that a node's warnings name, once there are `count` of them.
fn advice(node: &TestNode, count: usize) -> BTreeSet<String> {
    let command = |line: Value| Some(line["error.message"].as_str()?.split_once("run: ")?.1.to_owned());
    wait_for("the node has warned", || {
        let commands: BTreeSet<_> = node.lines("node").into_iter().filter_map(command).collect();
        (commands.len() >= count).then_some(commands)
    })
}

/// Writes `KEYS` keys, of which every third has a TTL.
fn fill(client: &mut Client, store: &str) {
    expect(client, &[(&format!("SELECT {store}"), "OK")]);
    for key in 0..KEYS {
        let ttl = if key % 3 == 0 { " EX 9999" } else { "" };
        expect(client, &[(&format!("SET key:{key} {store}{ttl}"), "OK")]);
    }
}

fn assert_filled(client: &mut Client, store: &str) {
    expect(client, &[(&format!("SELECT {store}"), "OK")]);
    (0..KEYS).for_each(|key| expect(client, &[(&format!("GET key:{key}"), store)]));
}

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

/// The names of the partitions, and their replicas.
fn placement(node: &TestNode) -> (Vec<Value>, Vec<Value>) {
    let partitions = node.status()["partitions"].as_array().unwrap().clone();
    partitions.iter().map(|it| (it["name"].clone(), it["replicas"].clone())).unzip()
}

const SHARDED: &str = "cluster: {replication_factor: 2}
persistence: {mode: aof_only}
stores: [{name: pages}, {name: old}]";

/// Its stores claim the indexes of `pages`, `old` and database 3.
const UNSHARDED: &str = "cluster: {replication_factor: 3, sharded: false}
cache: {eviction_policy: lru}
persistence: {mode: aof_only}
stores:
  - {name: extra, sharded: true, replication_factor: 2, default_ttl: 90m}
  - {name: more, sharded: true, replication_factor: 2, persistence: {mode: aof+snapshot, fsync: always}}
  - {name: pages, sharded: true, replication_factor: 2, max_memory: 64MB, cuckoo_filter: true}";

#[test]
fn a_changed_configuration_keeps_keys_and_placement_and_names_the_commands() {
    const STORES: [&str; 4] = ["0", "pages", "old", "3"];
    let mut cluster = Cluster::builder().yaml(SHARDED).start();
    STORES.iter().for_each(|store| fill(&mut cluster[0].client(), store));
    let before = placement(&cluster[0]);
    let commands = [
        "STORE ALTER default SHARDED NO REPLICAS 3",
        "STORE DROP old",
        "CONFIG SET maxmemory-policy allkeys-lru",
        "STORE ALTER pages MAXMEMORY 64MB EVICTION lru FILTER 0.01",
        "STORE CREATE extra SHARDED YES REPLICAS 2 TTL 90m",
        "STORE CREATE more SHARDED YES REPLICAS 2 PERSISTENCE aof+snapshot FSYNC always",
    ];
    cluster.configure(|options| options.yaml(UNSHARDED));
    let identity = cluster.directory(1).join("data/cluster/identity.json");
    for (restarted, gets_new_id) in [(&[0][..], false), (&[0, 1, 2], false), (&[1], true), (&[2], true)] {
        cluster.kill_nodes(restarted);
        match restarted {
            [1] => std::fs::remove_file(&identity).unwrap(),
            [2] => cluster.wipe(2),
            _ => {}
        }
        start_again(&mut cluster, restarted);
        for node in restarted.iter().map(|index| &cluster[*index]) {
            assert_eq!(advice(node, commands.len()), commands.map(str::to_owned).into());
            let (partitions, replicas) = placement(node);
            assert_eq!(partitions, before.0);
            // A new ID gives a node another place on the hash ring.
            assert!(gets_new_id || replicas == before.1, "{replicas:?}");
            STORES.iter().for_each(|store| assert_filled(&mut node.client(), store));
        }
    }

    // The named commands end the warnings.
    for command in &commands[2..] {
        let reply = cluster[2].client().run(command);
        assert!(!matches!(reply, Frame::Error(_)), "{command}: {}", text(&reply));
    }
    cluster.kill(0);
    STORES.iter().for_each(|store| assert_filled(&mut cluster[2].client(), store));
    start_again(&mut cluster, &[0]);
    assert_eq!(advice(&cluster[0], 2), commands[..2].iter().map(|it| (*it).to_owned()).collect());

    cluster.kill(0);
    cluster.configure(|options| options.yaml("cluster: {partitions: 8}"));
    let error = Outcome::of(&mut cluster.command(0)).failure();
    assert!(error.contains("cluster.partitions is 8 on this node but 16 in the cluster"), "{error}");
}

/// Removes each `avg_ttl`, after checking that it is close to the TTL that `fill` sets.
fn without_ttls(info: &str) -> String {
    for ttl in info.split(',').filter_map(|part| part.strip_prefix("avg_ttl=")) {
        assert!((9_000_000..10_000_000).contains(&ttl.parse::<u64>().unwrap()), "{info}");
    }
    info.split(',').filter(|part| !part.starts_with("avg_ttl=")).collect::<Vec<_>>().join(",")
}

#[test]
fn info_keyspace_counts_the_whole_cluster_even_while_a_node_is_frozen() {
    let cluster = Cluster::builder()
        .yaml("cluster: {replication_factor: 2}\nstores: [{name: jobs, sharded: false}]")
        .start();
    ["0", "jobs"].iter().for_each(|store| fill(&mut cluster[0].client(), store));
    let wanted = "# Keyspace\r\ndb0:keys=30,expires=10,subexpiry=0\r\ndb1:keys=30,expires=10,subexpiry=0\r\n";
    let sizes = "# Keysizes\r\ndb0_distrib_strings_sizes:1=30\r\ndb1_distrib_strings_sizes:4=30\r\n";
    let mut led = 0;
    for node in cluster.running() {
        let mut client = node.client();
        assert_eq!(without_ttls(&client.text("INFO keyspace")), wanted);
        expect(&mut client, &[("INFO keysizes", sizes), ("DBSIZE", "30")]);
        assert!(without_ttls(&client.text("INFO")).contains(&format!("{wanted}\r\n{sizes}\r\n# Stores")));
        // In a transaction the wait for the other nodes is short.
        wait_until("a transaction gets the same answer", || {
            expect(&mut client, &[("MULTI", "OK"), ("INFO keyspace", "QUEUED")]);
            matches!(client.run("EXEC"), Frame::Array(replies) if without_ttls(&text(&replies[0])) == wanted)
        });
        let status = node.status();
        let own = status["nodes"].as_array().unwrap().iter().find(|it| it["id"] == status["id"]).unwrap();
        let mut cluster_port =
            Client::connect(own["addresses"]["cluster"].as_str().unwrap().parse().unwrap());
        let info = cluster_port.text("INFO keyspace");
        let counts = info.split("keys=").skip(1).map(|rest| rest.split(',').next().unwrap());
        led += counts.map(|count| count.parse::<usize>().unwrap()).sum::<usize>();
    }
    assert_eq!(led, 2 * KEYS);
    cluster[2].freeze();
    assert_eq!(
        without_ttls(&cluster[0].client().text("INFO keyspace keysizes")),
        format!("{wanted}\r\n{sizes}")
    );
    cluster[1].freeze();
    assert!(cluster[0].client().text("INFO keyspace").starts_with("# Keyspace\r\n"));
}
