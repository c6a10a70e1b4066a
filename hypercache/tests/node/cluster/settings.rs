//! One set of settings: cluster-wide `CONFIG SET`, configurations that differ from the cluster's, and `INFO keyspace`.

mod statistics;

use std::collections::BTreeSet;
use std::sync::Arc;

use hypercache::resp::frame::Frame;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::Plan;
use super::folder;
use super::is_well;
use super::status;
use crate::client::Client;
use crate::client::text;
use crate::databases::expect;
use crate::databases::setting;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

/// Enough keys that every node leads some.
const KEYS: usize = 30;

/// Three nodes that read one configuration when they start.
struct Nodes {
    plan: Plan,
    directories: [Arc<TempDir>; 3],
    yaml: &'static str,
    running: Vec<TestNode>,
}

impl Nodes {
    fn new(yaml: &'static str) -> Self {
        let directories = [folder(), folder(), folder()];
        let mut nodes = Self { plan: Plan::new(3), directories, yaml, running: Vec::new() };
        nodes.running = (0..3).map(|index| nodes.spawn(index)).collect();
        nodes.wait_until_in_sync();
        nodes
    }

    fn spawn(&self, index: usize) -> TestNode {
        let directory = self.directories[index].path();
        std::fs::write(directory.join("node.yaml"), self.yaml).unwrap();
        // Only the warnings of this process count.
        drop(std::fs::remove_dir_all(directory.join("logs")));
        self.plan.start_with(index, &self.directories[index], |command| {
            command.args(["--config", "node.yaml"]);
        })
    }

    fn kill(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|index| self.running[*index].signal(Signal::KILL));
        for index in indexes {
            self.running[*index].ended();
        }
    }

    fn start(&mut self, indexes: &[usize]) {
        for index in indexes {
            self.running[*index] = self.spawn(*index);
        }
        self.wait_until_in_sync();
    }

    fn wait_until_in_sync(&self) {
        let is_in_sync = |partition: &Value| {
            partition["in_sync"].as_array().unwrap().len() == partition["replication_factor"]
        };
        for node in &self.running {
            wait_for("every replica is in sync and in its place", || {
                let status = is_well(node).filter(|status| status["misplaced"] == 0)?;
                status["partitions"].as_array().unwrap().iter().all(is_in_sync).then_some(())
            });
        }
    }

    fn client(&self, index: usize) -> Client {
        self.running[index].client()
    }

    /// The value of a parameter on each node.
    fn values(&self, name: &str) -> [String; 3] {
        [0, 1, 2].map(|index| value(&self.running[index], name))
    }

    fn wait_for_value(&self, name: &str, wanted: &str) {
        wait_for(name, || (self.values(name) == [wanted; 3]).then_some(()));
    }
}

fn value(node: &TestNode, name: &str) -> String {
    match node.client().run(&format!("CONFIG GET {name}")) {
        Frame::Array(pair) => text(&pair[1]),
        other => text(&other),
    }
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

/// The names of the partitions, and their replicas.
fn placement(node: &TestNode) -> (Vec<Value>, Vec<Value>) {
    let partitions = status(node)["partitions"].as_array().unwrap().clone();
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
    let mut nodes = Nodes::new(SHARDED);
    STORES.iter().for_each(|store| fill(&mut nodes.client(0), store));
    let before = placement(&nodes.running[0]);
    let commands = [
        "STORE ALTER default SHARDED NO REPLICAS 3",
        "STORE DROP old",
        "CONFIG SET maxmemory-policy allkeys-lru",
        "STORE ALTER pages MAXMEMORY 64MB EVICTION lru FILTER 0.01",
        "STORE CREATE extra SHARDED YES REPLICAS 2 TTL 90m",
        "STORE CREATE more SHARDED YES REPLICAS 2 PERSISTENCE aof+snapshot FSYNC always",
    ];
    nodes.yaml = UNSHARDED;
    let identity = nodes.directories[1].path().join("data/cluster/identity.json");
    for (restarted, gets_new_id) in [(&[0][..], false), (&[0, 1, 2], false), (&[1], true), (&[2], true)] {
        nodes.kill(restarted);
        match restarted {
            [1] => std::fs::remove_file(&identity).unwrap(),
            [2] => nodes.directories[2] = folder(),
            _ => {}
        }
        nodes.start(restarted);
        for node in restarted.iter().map(|index| &nodes.running[*index]) {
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
        let reply = nodes.client(2).run(command);
        assert!(!matches!(reply, Frame::Error(_)), "{command}: {}", text(&reply));
    }
    nodes.kill(&[0]);
    STORES.iter().for_each(|store| assert_filled(&mut nodes.client(2), store));
    nodes.start(&[0]);
    assert_eq!(advice(&nodes.running[0], 2), commands[..2].iter().map(|it| (*it).to_owned()).collect());

    nodes.kill(&[0]);
    let directory = nodes.directories[0].path();
    std::fs::write(directory.join("node.yaml"), "cluster: {enabled: true, partitions: 8}").unwrap();
    let mut command = crate::process::command(directory);
    let output = command.args(["--config", "node.yaml", "--data-dir", "data"]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.contains("cluster.partitions is 8 on this node but 16 in the cluster"), "{error}");
}

fn assert_every_expiry_is_notified(nodes: &Nodes) {
    let (mut subscriber, mut client) = (nodes.client(1), nodes.client(2));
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
    let mut nodes = Nodes::new("cluster: {replication_factor: 2}\ncache: {max_memory: 64MB}");
    let mut client = nodes.client(0);
    expect(&mut client, &[("SELECT 1", "OK"), ("CONFIG SET notify-keyspace-events Ex timeout 500", "OK")]);
    assert_every_expiry_is_notified(&nodes);
    assert_eq!(nodes.values("timeout"), ["500", "0", "0"]);
    assert!(client.text("CONFIG SET maxmemory 1mb appendfsync often").starts_with("ERR"));
    assert_eq!(nodes.values("maxmemory"), ["67108864"; 3]);
    expect(&mut client, &[("CONFIG SET appendfsync always", "OK")]);
    assert_eq!(nodes.values("appendfsync"), ["always"; 3]);
    expect(&mut client, &[("CONFIG SET appendonly yes", "OK")]);
    fill(&mut client, "1");

    // A transaction sees its own change, and the other nodes get it afterwards.
    let queued = ("CONFIG SET slowlog-max-len 7", "QUEUED");
    expect(&mut client, &[("MULTI", "OK"), queued, ("CONFIG GET slowlog-max-len", "QUEUED")]);
    assert!(client.text("EXEC").contains("\"7\""));
    nodes.wait_for_value("slowlog-max-len", "7");

    nodes.kill(&[2]);
    let missed = "CONFIG SET maxmemory 100mb maxmemory-policy allkeys-lfu hash-max-ziplist-entries 9";
    expect(&mut client, &[(missed, "OK")]);
    nodes.directories[2] = folder();
    nodes.start(&[2]);
    nodes.wait_for_value("maxmemory", "104857600");

    // Without a quorum, the change applies to one node until the others return.
    nodes.kill(&[1, 2]);
    expect(&mut client, &[("CONFIG SET maxmemory 200mb", "OK")]);
    assert_eq!(value(&nodes.running[0], "maxmemory"), "209715200");
    nodes.start(&[1, 2]);
    nodes.wait_for_value("maxmemory", "209715200");

    nodes.kill(&[0, 1, 2]);
    nodes.start(&[0, 1, 2]);
    for (name, wanted) in [
        ("maxmemory", "209715200"),
        ("maxmemory-policy", "allkeys-lfu"),
        ("hash-max-listpack-entries", "9"),
        ("appendfsync", "always"),
        ("timeout", "0"),
    ] {
        assert_eq!(nodes.values(name), [wanted; 3], "{name}");
    }
    assert_eq!(setting(&nodes.running[2], "1", "eviction"), "lfu");
    assert_filled(&mut nodes.client(1), "1");
    assert_every_expiry_is_notified(&nodes);
    assert!(advice(&nodes.running[1], 5).contains("CONFIG UNSET maxmemory"));
    expect(&mut nodes.client(1), &[("CONFIG UNSET maxmemory maxmemory-policy", "OK")]);
    assert_eq!(nodes.values("maxmemory"), ["67108864"; 3]);
    assert_eq!(nodes.values("maxmemory-policy"), ["noeviction"; 3]);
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
    let nodes = Nodes::new("cluster: {replication_factor: 2}\nstores: [{name: jobs, sharded: false}]");
    ["0", "jobs"].iter().for_each(|store| fill(&mut nodes.client(0), store));
    let wanted = "# Keyspace\r\ndb0:keys=30,expires=10,subexpiry=0\r\ndb1:keys=30,expires=10,subexpiry=0\r\n";
    let sizes = "# Keysizes\r\ndb0_distrib_strings_sizes:1=30\r\ndb1_distrib_strings_sizes:4=30\r\n";
    let mut led = 0;
    for node in &nodes.running {
        let mut client = node.client();
        assert_eq!(without_ttls(&client.text("INFO keyspace")), wanted);
        expect(&mut client, &[("INFO keysizes", sizes), ("DBSIZE", "30")]);
        assert!(without_ttls(&client.text("INFO")).contains(&format!("{wanted}\r\n{sizes}\r\n# Stores")));
        // In a transaction the wait for the other nodes is short.
        wait_for("a transaction gets the same answer", || {
            expect(&mut client, &[("MULTI", "OK"), ("INFO keyspace", "QUEUED")]);
            matches!(client.run("EXEC"), Frame::Array(replies) if without_ttls(&text(&replies[0])) == wanted)
                .then_some(())
        });
        let status = status(node);
        let own = status["nodes"].as_array().unwrap().iter().find(|it| it["id"] == status["id"]).unwrap();
        let mut cluster_port =
            Client::connect(own["addresses"]["cluster"].as_str().unwrap().parse().unwrap());
        let info = cluster_port.text("INFO keyspace");
        let counts = info.split("keys=").skip(1).map(|rest| rest.split(',').next().unwrap());
        led += counts.map(|count| count.parse::<usize>().unwrap()).sum::<usize>();
    }
    assert_eq!(led, 2 * KEYS);
    nodes.running[2].signal(Signal::STOP);
    assert_eq!(without_ttls(&nodes.client(0).text("INFO keyspace keysizes")), format!("{wanted}\r\n{sizes}"));
    nodes.running[1].signal(Signal::STOP);
    assert!(nodes.client(0).text("INFO keyspace").starts_with("# Keyspace\r\n"));
}
