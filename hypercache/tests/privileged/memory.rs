//! Nodes in real memory cgroups: a limit that changes, and a restart of a full node.

mod fragmentation;
mod remedies;
mod transfers;

use std::time::Duration;

use hypercache_base::memory_policy::Fill;
use hypercache_resp::frame::Frame;
use hypercache_test_support::{Cluster, TestNode, text, wait_until, wire};

use crate::support::memory::{IDLE_BYTES, line};

const MB: u64 = 1 << 20;

/// The limit of a node with at least this much room for data. The kernel uses part of a cgroup's memory too, so the
/// limit is never tiny.
fn limit_with(room: u64) -> u64 {
    ((*IDLE_BYTES).max(80 * MB) + room).next_multiple_of(MB)
}

fn limits(node: &TestNode) -> [u64; 2] {
    let mut client = node.client();
    ["process_memory_limit", "maxmemory"].map(|name| line(&mut client, name).parse().unwrap())
}

fn logged_limits(node: &TestNode) -> Vec<u64> {
    let lines = node.lines("node").into_iter().filter(|line| line["event.action"] == "memory-limit-changed");
    lines.map(|line| line["hypercache.limit_bytes"].as_u64().unwrap()).collect()
}

/// Changes a node's cgroup limit. Returns the node's limits once it has applied the change.
fn resize(cluster: &mut Cluster, index: usize, limit: u64) -> [u64; 2] {
    cluster.limit_memory(index, limit);
    wait_until("the new limit is logged", || logged_limits(&cluster[index]).last() == Some(&limit));
    limits(&cluster[index])
}

fn with_default(limit: u64) -> [u64; 2] {
    [limit, Fill::DEFAULT.data_within(limit)]
}

#[test]
fn max_memory_follows_the_container_unless_it_is_set() {
    let mut cluster = Cluster::builder().standalone().build();
    cluster.limit_memory(0, 256 * MB);
    cluster.start(0);
    assert_eq!(resize(&mut cluster, 0, 512 * MB), [512 * MB, 320 * MB]);
    assert_eq!(cluster[0].query("CONFIG GET maxmemory"), format!("maxmemory\n{}", 320 * MB));
    assert_eq!(cluster[0].query("CONFIG SET maxmemory 320mb"), "OK");
    assert_eq!(resize(&mut cluster, 0, 384 * MB), [384 * MB, 320 * MB]);
    assert_eq!(cluster[0].query("CONFIG UNSET maxmemory"), "OK");
    assert_eq!(limits(&cluster[0]), with_default(384 * MB));
    assert_eq!(resize(&mut cluster, 0, 256 * MB), with_default(256 * MB));
    assert_eq!(logged_limits(&cluster[0]), [512 * MB, 384 * MB, 256 * MB]);
    let page = cluster[0].metrics();
    let series: Vec<_> =
        page.lines().filter(|it| it.starts_with("hypercache_process_memory_limit_bytes")).collect();
    assert!(matches!(series[..], [only] if only.ends_with(&format!(" {}", 256 * MB))), "{series:?}");
}

#[test]
fn a_cluster_sees_the_new_capacity_of_a_member() {
    let mut cluster = Cluster::builder().size(1).factor(1).build();
    cluster.limit_memory(0, 256 * MB);
    cluster.start(0);
    cluster.wait_until_settled();
    assert_eq!(cluster[0].query("CONFIG SET maxmemory 1gb"), "OK");
    assert_eq!(resize(&mut cluster, 0, 512 * MB), [512 * MB, 1024 * MB]);
    let wait_for_capacity = |node: &TestNode, bytes: u64| {
        wait_until("the new capacity is reported", || {
            let (name, value) = ("hypercache_cluster_memory_capacity_bytes", format!(" {bytes}"));
            node.metrics().lines().any(|line| line.starts_with(name) && line.ends_with(&value))
        });
    };
    wait_for_capacity(&cluster[0], Fill::CAPACITY.data_within(512 * MB));
    assert_eq!(cluster[0].query("CONFIG UNSET maxmemory"), "OK");
    wait_for_capacity(&cluster[0], 320 * MB);
    assert_eq!(resize(&mut cluster, 0, 384 * MB), with_default(384 * MB));
}

/// A node without a limit on its data, as when it is started like `redis-server`.
fn node_within(limit: u64, persistence: &str) -> Cluster {
    let builder = Cluster::builder().standalone().persistence(persistence).env("HYPERCACHE_MAX_MEMORY", "0");
    let builder =
        builder.env("HYPERCACHE_VALUE_COMPRESSION", "no").env("HYPERCACHE_ENABLE_DEBUG_COMMAND", "yes");
    // A rewrite would replace the files that a test has prepared.
    let mut cluster = builder.yaml("persistence: {rewrite_percentage: 0}").build();
    cluster.limit_memory(0, limit);
    cluster.start(0);
    cluster[0].wait_until_ready();
    cluster
}

/// Sends the commands of each round until one gets `-OOM`. Returns the number of complete rounds.
fn fill(node: &TestNode, commands: impl Fn(u64) -> Vec<String>) -> u64 {
    let mut client = node.client();
    let is_refused = |round: &u64| {
        let commands = commands(*round);
        client.send(
            commands.iter().flat_map(|it| wire(&it.split(' ').collect::<Vec<_>>())).collect::<Vec<_>>(),
        );
        let errors = commands.iter().filter_map(|_| match client.reply() {
            error @ Frame::Error(_) => Some(text(&error)),
            _ => None,
        });
        let errors: Vec<_> = errors.collect();
        assert!(errors.first().is_none_or(|error| error.starts_with("OOM")), "{errors:?}");
        !errors.is_empty()
    };
    (0..100_000).find(is_refused).expect("every write was accepted")
}

fn strings(round: u64) -> Vec<String> {
    (0..20).map(|key| format!("SET {round}:{key} {}", "v".repeat(8000))).collect()
}

#[test]
fn writes_follow_the_container() {
    let (small, large) = (limit_with(16 * MB), limit_with(96 * MB));
    // A limit cannot be lowered below the dirty pages of a WAL.
    let mut cluster = node_within(small, "disabled");
    let rounds = fill(&cluster[0], strings);
    assert_eq!(resize(&mut cluster, 0, large), [large, 0]);
    assert_eq!(cluster[0].query(&format!("SETRANGE large {} x", 20 * MB)), (20 * MB + 1).to_string());
    let medium = limit_with(48 * MB);
    assert_eq!(cluster[0].query("DEL large"), "1");
    assert_eq!(resize(&mut cluster, 0, medium), [medium, 0]);
    assert!(fill(&cluster[0], strings) > rounds);
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
}

/// Kills the node, and expects it to start with the same data.
fn restart(cluster: &mut Cluster) {
    let digest = |node: &TestNode| {
        let mut client = node.client();
        client.set_timeout(Duration::from_secs(300));
        client.text("DEBUG DIGEST")
    };
    let before = digest(&cluster[0]);
    assert_eq!(before.len(), 40, "{before}");
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(digest(&cluster[0]), before);
    assert_eq!(cluster.cgroup(0).oom_kills(), 0);
}

/// Keys with TTLs, small and large collections, field TTLs and pending stream entries.
fn every_kind(round: u64) -> Vec<String> {
    let numbers = || round * 200..(round + 1) * 200;
    let each = |element: fn(u64) -> String| numbers().map(element).collect::<Vec<_>>().join(" ");
    let mut commands = vec![
        format!("ZADD ranking {}", each(|it| format!("{it} member:{it}"))),
        format!("SADD members {}", each(|it| format!("member:{it}"))),
        format!("LPUSH queue {}", each(|it| format!("job:{it:040}"))),
        format!("HSETEX fields EX 86400 FIELDS 200 {}", each(|it| format!("field:{it} {it:040}"))),
    ];
    for it in numbers().step_by(10) {
        commands.push(format!("SET session:{it} {it:0500} EX 86400"));
        commands.push(format!("HSET user:{it} name {it} email {it}@example.com"));
        commands.push(format!("XADD events * number {it}"));
    }
    commands.push(format!("XREADGROUP GROUP workers consumer:{} STREAMS events >", round % 3));
    commands
}

#[test]
fn a_full_node_restarts_from_its_wal_and_from_its_snapshot() {
    let mut cluster = node_within(limit_with(24 * MB), "aof+snapshot");
    assert_eq!(cluster[0].query("XGROUP CREATE events workers $ MKSTREAM"), "OK");
    assert!(fill(&cluster[0], every_kind) > 10);
    restart(&mut cluster);
    assert_eq!(cluster[0].query("SAVE"), "OK");
    restart(&mut cluster);
}

#[test]
fn snapshots_that_do_not_fit_together_are_loaded_in_turn() {
    let mut cluster = node_within(limit_with(48 * MB), "aof+snapshot");
    assert_eq!(cluster[0].query("STORE CREATE later PERSISTENCE aof+snapshot INDEX 1"), "1");
    fill(&cluster[0], strings);
    assert_eq!(cluster[0].query("SAVE; FLUSHDB SYNC"), "OK");
    wait_until("writes are accepted", || cluster[0].query("SET key 1") == "OK");
    assert!(fill(&cluster[0], |round| [vec!["SELECT 1".to_owned()], strings(round)].concat()) > 100);
    assert_eq!(cluster[0].post("/api/admin/snapshot?store=later").status, 200);
    restart(&mut cluster);
    // Now the WAL goes on after the later snapshot.
    assert_eq!(cluster[0].query("SELECT 1; DEL 0:0"), "1");
    restart(&mut cluster);
}

#[test]
fn a_full_node_rebuilds_its_search_index() {
    let mut cluster = node_within(limit_with(24 * MB), "aof+snapshot");
    assert_eq!(cluster[0].query("FT.CREATE pages PREFIX 1 page: SCHEMA tag TAG"), "OK");
    let count = "FT.SEARCH pages * LIMIT 0 0 TIMEOUT 0";
    fill(&cluster[0], |round| {
        let page = |key| format!("HSET page:{round}:{key} tag {round}x{key} body {}", "v".repeat(2000));
        (0..20).map(page).chain([count.to_owned()]).collect()
    });
    let before = cluster[0].query(count);
    restart(&mut cluster);
    assert_eq!(cluster[0].query(count), before);
}
