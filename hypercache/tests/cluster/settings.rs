//! One set of settings: cluster-wide `CONFIG SET`, configurations that differ from the cluster's, and `INFO keyspace`.

mod statistics;

use hypercache::resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, Outcome, TestNode, text, wait_until};
use serde_json::Value;

use crate::support::cluster::settings::{KEYS, advice, assert_filled, fill, start_again};
use crate::support::databases::expect;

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
