//! `STORE ALTER … SHARDED` and `REPLICAS` on a cluster with data.

use hypercache_test_support::{Client, Cluster, STABLE_LEADERS, TestNode, text, wait_until, wire};

use crate::support::cluster::migration::{
    Writer, Written, alter, client, contents, fill, wait_until_halfway, wait_until_placed, written_keys,
};
use crate::support::databases::{expect, setting};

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
    expect(&mut node.client(), &[("STORE CREATE visits EVICTION session REPLICAS 1", "2")]);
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
    expect(&mut client, &[("SET k v", "OK"), ("STORE ALTER 1 SHARDED NO REPLICAS 1", "OK"), ("GET k", "v")]);
    assert_eq!(["0", "1"].map(|store| setting(&node, store, "sharded")), ["no"; 2]);
    assert!(client.text("STORE ALTER 1 REPLICAS 2").starts_with("ERR replication_factor"));
}
