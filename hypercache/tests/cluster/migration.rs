//! `STORE ALTER … SHARDED` and `REPLICAS` on a cluster with data.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::thread::JoinHandle;
use std::time::Duration;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, text, wait_for, wait_until, wire};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

use crate::support::databases::{expect, setting};

/// A deadline in 2096.
const LATER: u64 = 4_000_000_000_000;

fn client(node: &TestNode, store: &str) -> Client {
    let mut client = node.client();
    expect(&mut client, &[(&format!("SELECT {store}"), "OK")]);
    client
}

fn pipeline(client: &mut Client, commands: &[String]) -> Vec<Frame> {
    let wires: Vec<_> = commands.iter().map(|line| wire(&line.split(' ').collect::<Vec<_>>())).collect();
    client.send(wires.concat());
    let replies: Vec<Frame> = commands.iter().map(|_| client.reply()).collect();
    let error = replies.iter().zip(commands).find(|(reply, _)| matches!(reply, Frame::Error(_)));
    assert!(error.is_none(), "{error:?}");
    replies
}

/// Writes keys of every type, half of them with a TTL. At 1 KB per second they take more than a minute to copy.
fn fill(node: &TestNode, store: &str) {
    let commands = (0..60).flat_map(|at| {
        [
            format!("SET string:{at} {store}{}", format!("{at:x}-").repeat(10)),
            format!(
                "SET large:{at} {}",
                (0..1500).map(|it| (it * (at + 7919)).to_string()).collect::<String>()
            ),
            format!("RPUSH list:{at} a b {at}"),
            format!("HSET hash:{at} a 1 b {at}"),
            format!("HPEXPIREAT hash:{at} {} FIELDS 1 a", LATER + at),
            format!("SADD set:{at} 1 2 {at}"),
            format!("ZADD zset:{at} 1 a {at} b"),
            format!("XADD stream:{at} 1-{at} a b"),
            format!("XGROUP CREATE stream:{at} readers 0"),
            format!("BF.ADD bloom:{at} {at}"),
            format!("PEXPIREAT {}:{at} {}", ["string", "list", "zset"][at as usize % 3], LATER + at),
        ]
    });
    pipeline(&mut client(node, store), &commands.collect::<Vec<_>>());
}

/// The serialized value and the deadline of each key that matches.
fn contents(node: &TestNode, store: &str, pattern: &str) -> BTreeMap<String, (Frame, String)> {
    let mut client = client(node, store);
    let Frame::Array(keys) = client.command(&["KEYS", pattern]) else { panic!("KEYS failed") };
    let keys: Vec<String> = keys.iter().map(text).collect();
    let mut all = |command: &str| {
        pipeline(&mut client, &keys.iter().map(|key| format!("{command} {key}")).collect::<Vec<_>>())
    };
    let (values, deadlines) = (all("DUMP"), all("PEXPIRETIME"));
    keys.iter().cloned().zip(values.into_iter().zip(deadlines.iter().map(text))).collect()
}

/// The value and the deadline of each of the writer's keys.
type Written = BTreeMap<String, (String, String)>;

/// A client that sets, deletes and reads the keys `w:*` of database 0, and checks each read.
struct Writer {
    stop: Arc<AtomicBool>,
    thread: JoinHandle<(Written, Vec<String>)>,
}

impl Writer {
    fn start(address: SocketAddr, mut written: Written, seed: u64) -> Self {
        println!("seed {seed}");
        let stop = Arc::<AtomicBool>::default();
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let (mut random, mut client, mut errors) =
                (StdRng::seed_from_u64(seed), Client::connect(address), Vec::new());
            // A failover may leave a command without a result. All of these can be repeated.
            let mut run = |line: String| {
                wait_for("the command has a result", || {
                    client.try_send(&wire(&line.split(' ').collect::<Vec<_>>()));
                    match client.try_reply() {
                        None => client = Client::connect(address),
                        Some(error @ Frame::Error(_)) => errors.push(text(&error)),
                        Some(reply) => return Some(text(&reply)),
                    }
                    None
                })
            };
            while !stopped.load(Relaxed) {
                let (key, value) = (format!("w:{}", random.random_range(0..100)), random.random::<u32>());
                let known = written.get(&key).map_or("(nil)", |(value, _)| value);
                assert_eq!(run(format!("GET {key}")), known, "{key}");
                let deadline = LATER + u64::from(value);
                let (command, deadline) = match value % 4 {
                    0 => (format!("DEL {key}"), None),
                    1 => (format!("SET {key} {value}"), Some("-1".to_owned())),
                    _ => (format!("SET {key} {value} PXAT {deadline}"), Some(deadline.to_string())),
                };
                run(command);
                written.remove(&key);
                written.extend(deadline.map(|deadline| (key, (value.to_string(), deadline))));
                std::thread::sleep(Duration::from_millis(2));
            }
            (written, errors)
        });
        Self { stop, thread }
    }

    /// What was acknowledged, and the error replies.
    fn finish(self) -> (Written, Vec<String>) {
        self.stop.store(true, Relaxed);
        self.thread.join().unwrap()
    }
}

fn written_keys(node: &TestNode) -> Written {
    let mut client = node.client();
    let keys = contents(node, "0", "w:*").into_iter();
    keys.map(|(key, (_, deadline))| (key.clone(), (client.text(&format!("GET {key}")), deadline))).collect()
}

fn alter(node: &TestNode, options: &str) {
    expect(&mut node.client(), &[(&format!("STORE ALTER {options}"), "OK")]);
}

/// Waits until the only migration has copied some keys, but not all.
fn wait_until_halfway(node: &TestNode) -> Value {
    wait_for("some keys are copied", || {
        let migration = node.status()["migrations"][0].take();
        let [copied, keys] = ["copied_keys", "keys"].map(|field| migration[field].as_u64().unwrap());
        (copied > 0 && copied < keys).then_some(migration)
    })
}

fn wait_until_placed(node: &TestNode, store: &str, placement: [&str; 2]) {
    let mut last = String::new();
    wait_until("the migration has finished", || {
        let status = node.status();
        let is_target = |it: &&Value| it["replication_factor"].as_u64() == placement[1].parse().ok();
        let target = status["partitions"].as_array().unwrap().iter().find(is_target);
        let progress = format!("{} {:?}", status["migrations"], target.map(Value::to_string));
        if progress != last {
            println!("{progress}");
            last = progress;
        }
        let is_placed = ["sharded", "replication-factor"].map(|name| setting(node, store, name)) == placement;
        is_placed && status["migrations"][0].is_null()
    });
}

#[test]
fn the_databases_keep_every_key_through_migrations_and_crashes() {
    let mut cluster = Cluster::builder().factor(2).persistence("aof+snapshot").start();
    ["0", "2"].iter().for_each(|store| fill(&cluster[0], store));
    let fixed = |node: &TestNode| ["0", "2"].map(|store| contents(node, store, "[^w]*"));
    let before = fixed(&cluster[0]);
    assert_eq!(before.each_ref().map(BTreeMap::len), [480; 2]);

    // A node dies during the copy, and returns after the switch with the old stores on its disk.
    let writer = Writer::start(cluster[0].resp, Written::new(), 1);
    alter(&cluster[1], "default SHARDED NO REPLICAS 3 RATE 1kb");
    assert_eq!(wait_until_halfway(&cluster[1])["stores"], serde_json::json!(["default", "db2"]));
    cluster.fail_over(2);
    alter(&cluster[1], "0 SHARDED NO REPLICAS 3 RATE 100mb");
    wait_until_placed(&cluster[0], "2", ["no", "3"]);
    cluster.start(2);
    cluster.wait_until_in_sync();
    let (written, _) = writer.finish();
    assert_eq!(written_keys(&cluster[2]), written);
    assert!(fixed(&cluster[2]) == before);
    let mut later = client(&cluster[2], "5");
    expect(&mut later, &[("MSETNX a 1 b 2 c 3 d 4", "1")]);

    // On the way back, the only source leader restarts.
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    let writer = Writer::start(cluster[other].resp, written, 2);
    alter(&cluster[other], "default SHARDED YES REPLICAS 2 RATE 1kb");
    wait_until_halfway(&cluster[other]);
    cluster.fail_over(leader);
    cluster.start(leader);
    alter(&cluster[other], "default SHARDED YES REPLICAS 2 RATE 100mb");
    wait_until_placed(&cluster[other], "5", ["yes", "2"]);
    cluster.wait_until_in_sync();
    let (written, _) = writer.finish();

    // What the nodes have on disk belongs to the new placement.
    cluster.kill_all();
    cluster.start_all();
    cluster.wait_until_in_sync();
    assert_eq!(written_keys(&cluster[0]), written);
    assert!(fixed(&cluster[1]) == before);
    expect(&mut client(&cluster[2], "5"), &[("DBSIZE", "4"), ("GET d", "4")]);
}

#[test]
fn clients_keep_working_during_a_migration() {
    let cluster = Cluster::builder().factor(2).yaml(STABLE_LEADERS).start();
    let (node, other) = (&cluster[0], &cluster[1]);
    ["0", "1"].iter().for_each(|store| fill(node, store));
    let before = contents(node, "0", "*");
    refusals_change_nothing(node);

    alter(node, "0 SHARDED NO RATE 1kb");
    wait_until_halfway(node);
    let table = node.cli(&["cluster", "status"]).stdout;
    assert!(
        table.contains("migrating default, db1 to unsharded with replication factor 2: copying"),
        "{table}"
    );
    assert!(!node.metrics().contains("hypercache_cluster_migration_keys{state=\"remaining\"} 0\n"));
    let shown =
        [node.client().text("STORE LIST"), node.get("/api/stores").text(), node.get("/health").text()];
    assert!(shown.iter().all(|text| text.contains("db1") && !text.contains('~')), "{shown:?}");
    assert_eq!(node.client().text("SELECT 63"), "ERR DB index is out of range");
    alter(other, "0 SHARDED YES");
    assert!(node.cli(&["cluster", "status"]).stdout.contains("the last migration of default was cancelled"));

    alter(node, "0 SHARDED NO REPLICAS 3 RATE 1kb");
    wait_until_halfway(node);
    // Database 3 is new, database 0 has copied keys when it is flushed, and the ids of both change places.
    expect(
        &mut client(other, "3"),
        &[("SWAPDB 0 3", "OK"), ("SWAPDB 0 1", "OK"), ("SELECT 0", "OK"), ("FLUSHDB", "OK")],
    );
    let (mut blocked, mut watching) = (client(node, "1"), client(other, "1"));
    blocked.send(wire(&["BLPOP", "jobs", "0"]));
    expect(&mut watching, &[("WATCH absent", "OK")]);
    let writer = Writer::start(cluster[2].resp, Written::new(), 3);
    alter(node, "0 SHARDED NO REPLICAS 3 RATE 1mb");
    cluster.running().for_each(|node| wait_until_placed(node, "3", ["no", "3"]));
    let (written, errors) = writer.finish();
    assert_eq!((written_keys(node), errors), (written, Vec::new()));
    assert!(contents(other, "3", "*") == before && contents(other, "0", "[^w]*").is_empty());
    expect(&mut client(node, "1"), &[("RPUSH jobs first", "1"), ("SET absent 1", "OK")]);
    assert!(text(&blocked.reply()).contains("first"));
    expect(&mut watching, &[("MULTI", "OK"), ("SET absent 2", "QUEUED"), ("EXEC", "(nil)")]);
    wait_until("the migrations are logged", || {
        let logged = node.events();
        let has = |end: &&str| logged.contains(&format!("store-migration-{end}"));
        ["started", "cancelled", "finished"].iter().all(has)
    });
    a_session_store_migrates_through_http(node);
}

fn refusals_change_nothing(node: &TestNode) {
    let mut client = node.client();
    let mut refused = |command: &str, reason: &str| {
        let reply = client.text(command);
        assert!(reply.starts_with("ERR") && reply.contains(reason), "{command}: {reply}");
    };
    refused("STORE ALTER 0 REPLICAS 5", "exceeds the number of nodes");
    refused("STORE ALTER 0 SHARDED NO RATE 5", "RATE: must be");
    refused("STORE ALTER 0 TTL 5 RATE 5mb", "RATE applies only");
    refused("STORE ALTER 0 SHARDED NO MAXMEMORY 300kb", "whose max_memory is 300KB");
    refused("STORE CREATE ~0-1", "reserved");
    expect(&mut node.client(), &[("CONFIG SET value-compression no maxmemory 2mb", "OK")]);
    refused("STORE ALTER 0 REPLICAS 3", "more bytes during the migration");
    expect(&mut node.client(), &[("CONFIG SET maxmemory 0", "OK")]);
    assert_eq!(["sharded", "max-memory"].map(|name| setting(node, "0", name)), ["yes", "0"]);
    assert!(node.status()["migrations"][0].is_null());
}

fn a_session_store_migrates_through_http(node: &TestNode) {
    expect(&mut node.client(), &[("STORE CREATE visits EVICTION session REPLICAS 1 INDEX 2", "2")]);
    let mut client = client(node, "visits");
    expect(
        &mut client,
        &[("SET {a}:cart 1 EX 1000", "OK"), ("SET {a}:user 2", "OK"), ("SET {b}:cart 3", "OK")],
    );
    let ttls = |client: &mut Client| ["{a}:user", "{b}:cart"].map(|key| client.text(&format!("TTL {key}")));
    let change = r#"{"sharded": false, "replication_factor": 2}"#;
    assert!(node.request("PATCH", "/api/stores/visits").json(change).send().text().contains("\"visits\""));
    wait_until_placed(node, "visits", ["no", "2"]);
    expect(&mut client, &[("DBSIZE", "3"), ("GET {a}:cart", "1")]);
    let [session, endless] = ttls(&mut client);
    assert!((900..=1000).contains(&session.parse().unwrap()) && endless == "-1", "{session} {endless}");
}

#[test]
fn a_node_gets_the_partitions_that_a_migration_has_left_empty() {
    let mut cluster = Cluster::builder().founders(3).factor(3).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let (node, value) = (&cluster[0], "v".repeat(1 << 20));
    // More than a backlog holds, so that a new replica needs a full sync.
    for _ in 0..6 {
        expect(&mut node.client(), &[(&format!("SET key {value}"), "OK")]);
    }
    alter(node, "0 SHARDED NO");
    cluster.running().for_each(|node| wait_until_placed(node, "0", ["no", "3"]));
    let added = cluster.add();
    cluster.start(added);
    cluster.wait_until_healthy();
    cluster[0].cli(&["cluster", "leave", "node-3", "--wait", "1m"]).success();
    // No status shows this partition, but other moves may be queued behind it.
    wait_until("the key's former partition is synced", || {
        let mut lines = cluster.running().flat_map(|node| node.lines("node"));
        lines.any(|line| {
            line["event.action"] == "replication-copy-sent" && line["hypercache.cluster.partition"] != "3/db"
        })
    });
    alter(&cluster[0], "0 SHARDED YES");
    wait_until_placed(&cluster[added], "0", ["yes", "3"]);
    assert!(cluster[added].client().text_when_served("GET key") == value);
}

#[test]
fn a_standalone_node_only_records_the_setting() {
    let node = TestNode::start();
    let mut client = client(&node, "1");
    expect(&mut client, &[("SET k v", "OK"), ("STORE ALTER 0 SHARDED NO REPLICAS 1", "OK"), ("GET k", "v")]);
    assert_eq!(["0", "1"].map(|store| setting(&node, store, "sharded")), ["no"; 2]);
    assert!(client.text("STORE ALTER 0 REPLICAS 2").starts_with("ERR replication_factor"));
}
