//! Backups and restores of nodes that are full at their process's limit.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_test_support::{
    Cluster, ClusterBuilder, Outcome, STABLE_LEADERS, StopOnDrop, TestNode, hypercache, temp_dir, text,
    wait_for, wire,
};
use tempfile::TempDir;
use xxhash_rust::xxh3::xxh3_64;

use crate::support::memory::{IDLE_BYTES, wait_for_diagnosis};

const MB: u64 = 1 << 20;

/// A limit of at least `room` bytes more than an idle standalone node takes. The kernel uses part of a cgroup's
/// memory too, so the limit is never tiny.
fn limit_with(room: u64) -> u64 {
    ((*IDLE_BYTES).max(80 * MB) + room) / MB * MB
}

/// Starts nodes without `cache.max_memory`, each in a cgroup.
fn start(options: ClusterBuilder, policy: &str, room: u64) -> Cluster {
    let yaml = format!(
        "cache: {{max_memory: 0, eviction_policy: {policy}, value_compression: no}}\n{STABLE_LEADERS}"
    );
    let mut cluster = options.yaml(&yaml).build();
    (0..cluster.size()).for_each(|index| cluster.limit_memory(index, limit_with(room)));
    cluster.start_all();
    cluster.wait_until_settled();
    cluster.running().for_each(wait_for_diagnosis);
    cluster
}

fn stat(node: &TestNode, name: &str) -> u64 {
    let info = node.query("INFO");
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')?.parse().ok()).unwrap()
}

fn evicted(cluster: &Cluster) -> u64 {
    cluster.running().map(|node| stat(node, "evicted_keys")).sum()
}

/// Strings and hashes of 0.5 to 3 KB, some with a TTL, and a few strings of 200 KB.
fn write(number: u64) -> Vec<u8> {
    let (key, random) = (format!("key:{number}"), xxh3_64(&number.to_le_bytes()));
    let bytes = if number.is_multiple_of(500) { 200_000 } else { 500 + random % 2500 };
    let value = format!("{random:x}-").repeat(bytes as usize / 17);
    match number % 3 {
        0 => wire(&["SET", &key, &value]),
        1 => wire(&["SET", &key, &value, "EX", "86400"]),
        _ => wire(&["HSET", &key, "field", &value]),
    }
}

/// Writes until a small write is refused, `is_done` holds, or 200 MB are written.
fn fill(node: &TestNode, is_done: impl Fn() -> bool) {
    let mut client = node.client();
    for first in (0..100_000).step_by(100) {
        client.send((first..first + 100).flat_map(write).collect::<Vec<_>>());
        let replies: Vec<_> = (0..100).map(|_| text(&client.reply())).collect();
        if replies[99].starts_with("OOM") || is_done() {
            return;
        }
    }
}

fn cli(node: &TestNode, directory: &Path, line: &str) -> Outcome {
    Outcome::of(hypercache(directory).args(line.split(' ')).args(["--url", &format!("http://{}", node.http)]))
}

/// Fills the nodes, takes a backup and restores it. Returns the directory of `all.hcb`.
fn restore_own_backup(cluster: &Cluster) -> Arc<TempDir> {
    let (work, node) = (temp_dir(), &cluster[0]);
    fill(node, || evicted(cluster) > 2000);
    // The first request of a backup ends the eviction that the last writes have begun.
    let mut before = u64::MAX;
    let (keys, evicted_before) = wait_for("eviction has ended", || {
        assert_eq!(node.get("/api/admin/inventory").status, 200);
        let keys = node.query("DBSIZE");
        (std::mem::replace(&mut before, evicted(cluster)) == before).then_some((keys, before))
    });
    cli(node, work.path(), "backup all.hcb").success();
    assert_eq!((node.query("DBSIZE"), evicted(cluster)), (keys.clone(), evicted_before), "backup");
    cli(node, work.path(), "restore all.hcb --replace").success();
    assert_eq!((node.query("DBSIZE"), evicted(cluster)), (keys.clone(), evicted_before), "restore");
    assert_eq!(node.query("FLUSHALL"), "OK");
    cli(node, work.path(), "restore all.hcb --merge").success();
    assert_eq!((node.query("DBSIZE"), evicted(cluster)), (keys, evicted_before), "merge");
    assert!((0..cluster.size()).all(|index| cluster.cgroup(index).oom_kills() == 0));
    work
}

#[test]
fn a_full_node_restores_its_own_backup_and_restarts() {
    let mut cluster = start(Cluster::builder().standalone().persistence("aof+snapshot"), "none", 40 * MB);
    let work = restore_own_backup(&cluster);
    assert_restarts(&mut cluster);
    // A node that has lost its data does not remember how much it held.
    let keys = cluster[0].query("DBSIZE");
    cluster.stop(0);
    cluster.wipe(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    cli(&cluster[0], work.path(), "restore all.hcb").success();
    assert_eq!(cluster[0].query("DBSIZE"), keys);
    assert_restarts(&mut cluster);
}

fn assert_restarts(cluster: &mut Cluster) {
    let keys = cluster[0].query("DBSIZE");
    cluster.restart(0);
    cluster[0].wait_until_ready();
    assert_eq!((cluster[0].query("DBSIZE"), cluster.cgroup(0).oom_kills()), (keys, 0));
}

/// The copies of the large element exceed what a full process has left, and the writer would fill the rest.
#[test]
fn a_full_node_restores_a_large_value_beside_a_writer() {
    let mut cluster = start(Cluster::builder().standalone().persistence("aof+snapshot"), "none", 70 * MB);
    let (work, node, stop) = (temp_dir(), &cluster[0], AtomicBool::new(false));
    assert_eq!(text(&node.client().command(&["HSET", "large", "field", &"x".repeat(9 << 20)])), "1");
    fill(node, || false);
    let keys = node.query("DBSIZE");
    cli(node, work.path(), "backup all.hcb").success();
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        scope.spawn(|| {
            let mut client = node.client();
            while client.text("EXISTS key:1") == "1" && !stop.load(Relaxed) {
                std::thread::yield_now();
            }
            for number in (0..20_000).take_while(|_| !stop.load(Relaxed)) {
                client.text(&format!("SETRANGE other:{number} 60000 x"));
            }
        });
        let output = cli(node, work.path(), "restore all.hcb --replace").success();
        assert!(output.contains(&format!("loaded {keys} keys")), "{output}");
    });
    assert_restarts(&mut cluster);
}

#[test]
fn a_full_cache_evicts_nothing_for_a_snapshot() {
    let cluster = start(Cluster::builder().standalone().persistence("snapshot"), "lru", 40 * MB);
    let node = &cluster[0];
    fill(node, || evicted(&cluster) > 2000);
    let before = wait_until_eviction_ends(&cluster);
    assert_eq!(node.query("SAVE"), "OK");
    assert_eq!(wait_until_eviction_ends(&cluster), before);
}

/// Returns the number of evicted keys once it has not changed for several readings of the process.
fn wait_until_eviction_ends(cluster: &Cluster) -> u64 {
    wait_for("eviction has ended", || {
        let before = evicted(cluster);
        std::thread::sleep(Duration::from_secs(1));
        (evicted(cluster) == before).then_some(before)
    })
}

#[test]
fn a_full_cache_evicts_nothing_for_a_backup_or_a_restore() {
    restore_own_backup(&start(Cluster::builder().standalone(), "lru", 50 * MB));
}

#[test]
fn a_restore_that_exceeds_the_process_deletes_nothing() {
    let (work, source) = (temp_dir(), TestNode::configured("cache: {value_compression: no}"));
    fill(&source, || stat(&source, "used_memory_dataset") > limit_with(45 * MB) - *IDLE_BYTES);
    cli(&source, work.path(), "backup all.hcb").success();
    let target = start(Cluster::builder().standalone(), "none", 40 * MB);
    assert_eq!(target[0].query("SET precious 1"), "OK");
    let refusal = cli(&target[0], work.path(), "restore all.hcb --replace").failure();
    assert!(refusal.contains("node.memory_limit") && refusal.contains("Nothing was changed"), "{refusal}");
    assert_eq!(target[0].query("GET precious"), "1");
}

#[test]
fn a_full_cluster_restores_its_own_backup() {
    restore_own_backup(&start(Cluster::builder().factor(3), "none", 70 * MB));
}
