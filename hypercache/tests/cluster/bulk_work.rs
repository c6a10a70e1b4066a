//! Snapshots, full syncs, backups, flushes, restores and migrations that overlap.
//!
//! A stalled fsync holds a snapshot in the middle of its capture, and a reader that stops reading holds a backup.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use hypercache_persistence_files::backup::frame::{Decoder, FrameError, KeyBlock, Kind};
use hypercache_test_support::{
    Cluster, ClusterBuilder, Disk, STABLE_LEADERS, TestNode, text, wait_until, wire,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// More than the pages of a backup and the socket buffers hold.
const KEYS: usize = 3000;
/// Fills the nodes of `start_small`. More than twice what a snapshot writes before its first fsync.
const FULL: usize = 8000;

/// Starts nodes that have memory for `FULL` keys once, but not twice.
fn start_small(builder: impl Fn() -> ClusterBuilder) -> Cluster {
    let yaml = format!("stores: [{{name: default, eviction: lru}}]\n{STABLE_LEADERS}");
    let builder = || builder().persistence("snapshot_only").yaml(&yaml);
    // The memory of an almost empty node depends on the build and on the number of cores.
    let probe = builder().start();
    fill(&probe[0], 400);
    let overhead = probe.running().map(TestNode::resident_bytes).max().unwrap() + (20 << 20);
    drop(probe);
    let limit = (overhead + FULL as u64 * 10_300) / 80 * 100;
    start_stallable(builder().flags(&["--memory-limit", &limit.to_string()]))
}

/// Starts nodes whose disk faults affect only their snapshots, so that the WAL and Raft keep working.
fn start_stallable(builder: ClusterBuilder) -> Cluster {
    let mut cluster = builder.faults().build();
    for index in 0..cluster.size() {
        let snapshots = cluster.directory(index).canonicalize().unwrap().join("data/snapshots");
        cluster.start_with(index, |command| _ = command.env("FAULT_DATA_DIR", snapshots));
    }
    cluster.wait_until_settled();
    cluster
}

fn standalone() -> ClusterBuilder {
    Cluster::builder().standalone()
}

/// Without a spool, a replica that is more than a few megabytes behind needs a full sync.
fn unsharded() -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false).env("HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE", "0")
}

/// Writes values of 10,000 bytes that do not compress. Only a failover, which a busy machine can cause, may refuse a
/// write.
fn fill(node: &TestNode, keys: usize) {
    let mut client = node.client();
    let mut noise = vec![0_u8; 1_000_000];
    StdRng::seed_from_u64(1).fill(&mut noise[..]);
    let set = |key: usize| {
        [b"SET".to_vec(), format!("key:{key}").into_bytes(), noise[key % 100 * 10_000..][..10_000].to_vec()]
    };
    for first in (0..keys).step_by(20) {
        client.send((first..first + 20).map(|key| wire(&set(key))).collect::<Vec<_>>().concat());
        let replies: Vec<String> = (0..20).map(|_| text(&client.reply())).collect();
        for (key, reply) in (first..).zip(replies).filter(|(_, reply)| reply != "OK") {
            assert!(reply.contains("CLUSTERDOWN") || reply.contains("NOREPLICAS"), "{reply}");
            assert_eq!(text(&client.command_when_served(&set(key))), "OK");
        }
    }
}

fn info(node: &TestNode, field: &str) -> String {
    let info = node.client().text("INFO everything");
    let value = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    value.unwrap_or_else(|| panic!("no {field} in {info}")).to_owned()
}

fn number(node: &TestNode, field: &str) -> u64 {
    info(node, field).parse().unwrap()
}

/// Waits for an event with this work and reason.
fn wait_for_event(node: &TestNode, action: &str, work: &str, reason: &str) {
    wait_until(&format!("{action} is logged for {work} and {reason}"), || {
        node.lines("node").iter().any(|line| {
            line["event.action"] == action
                && line["hypercache.operation"] == work
                && line["event.reason"] == reason
        })
    });
}

/// Starts a snapshot that makes no progress until the disk is healthy again.
fn stall_snapshot(cluster: &Cluster, index: usize, command: &str) {
    cluster.set_disk(index, Disk::StalledFsync);
    assert!(cluster[index].query(command).ends_with("started"));
    wait_until("the snapshot has begun", || number(&cluster[index], "current_save_keys_processed") > 0);
}

/// Waits for the snapshot that a client has asked for, and checks that no attempt has failed.
fn assert_saved(node: &TestNode) {
    wait_until("the snapshot is taken", || {
        number(node, "rdb_bgsave_in_progress") + number(node, "aof_rewrite_in_progress") == 0
    });
    assert!(number(node, "rdb_saves") > 0);
    assert_eq!(info(node, "rdb_last_bgsave_status"), "ok");
    assert!(!node.events().iter().any(|action| action == "snapshot-failed"));
}

fn assert_within_limits(node: &TestNode) {
    assert_eq!(number(node, "evicted_keys"), 0);
    let (peak, limit) = (node.resident_bytes_max(), number(node, "process_memory_limit"));
    assert!(peak < limit, "{peak} of {limit} bytes");
}

/// The id of the first placement group. All nodes must be reachable.
fn first_group(node: &TestNode) -> String {
    let inventory = node.get("/api/admin/inventory").success().json();
    inventory["replicas"].as_object().unwrap().keys().next().unwrap().clone()
}

/// A backup of a node's only partition, whose reader has taken nothing but the response's head.
struct Download(TcpStream);

impl Download {
    fn begin(node: &TestNode) -> Self {
        Self::of_group(node, &first_group(node))
    }

    fn of_group(node: &TestNode, group: &str) -> Self {
        let mut socket = TcpStream::connect(node.http).unwrap();
        // With HTTP/1.0 the body is not chunked.
        write!(socket, "GET /api/admin/partition?group={group}&number=0 HTTP/1.0\r\n\r\n").unwrap();
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            let mut byte = [0];
            socket.read_exact(&mut byte).unwrap();
            head.extend(byte);
        }
        assert!(head.starts_with(b"HTTP/1.0 200"), "{}", String::from_utf8_lossy(&head));
        assert_eq!(info(node, "bulk_running"), "backup");
        Self(socket)
    }

    /// Reads the rest and counts its keys.
    fn finish(mut self) -> Result<usize, FrameError> {
        let (mut decoder, mut keys) = (Decoder::default(), 0);
        while let (Kind::Keys, payload) = decoder.read(&mut self.0)? {
            KeyBlock::parse(payload)?.for_each(|_| {
                keys += 1;
                Ok::<_, FrameError>(())
            })?;
        }
        Ok(keys)
    }
}

#[test]
fn a_flush_cancels_a_snapshot_that_would_double_the_memory() {
    for (save, flush) in [("BGSAVE", "FLUSHALL"), ("BGREWRITEAOF", "FLUSHDB SYNC")] {
        let cluster = start_small(standalone);
        fill(&cluster[0], FULL);
        stall_snapshot(&cluster, 0, save);
        assert_eq!(cluster[0].query(flush), "OK");
        fill(&cluster[0], FULL);
        assert_within_limits(&cluster[0]);
        assert_eq!(number(&cluster[0], "bulk_cancelled"), 1);

        cluster.set_disk(0, Disk::Healthy);
        assert_saved(&cluster[0]);
    }
}

#[test]
fn overwrites_cancel_a_stalled_snapshot_before_keys_are_evicted() {
    let cluster = start_small(standalone);
    let node = &cluster[0];
    fill(node, FULL);
    stall_snapshot(&cluster, 0, "BGSAVE");
    fill(node, FULL);
    wait_for_event(node, "bulk-cancelled", "snapshot", "memory");
    wait_until("the old values are freed", || number(node, "mem_captures") == 0);
    assert_within_limits(node);
    cluster.set_disk(0, Disk::Healthy);
    assert_saved(node);
}

#[test]
fn flushed_keys_that_fit_are_accounted_and_stay_in_the_snapshot() {
    let mut cluster = standalone().persistence("snapshot_only").faults().start();
    fill(&cluster[0], FULL);
    stall_snapshot(&cluster, 0, "BGSAVE");
    // Unlike `FLUSHALL`, it takes no snapshot of its own.
    assert_eq!(cluster[0].query("FLUSHDB"), "OK");
    assert!(number(&cluster[0], "mem_captures") > 10 << 20);
    cluster.set_disk(0, Disk::Healthy);
    assert_saved(&cluster[0]);
    assert_eq!((number(&cluster[0], "mem_captures"), number(&cluster[0], "bulk_cancelled")), (0, 0));
    cluster.kill(0);
    cluster.start(0);
    cluster[0].wait_until_ready();
    assert_eq!(cluster[0].query("DBSIZE"), FULL.to_string());
}

/// Replaces a full cache by its own backup while the snapshots of these nodes are stalled.
fn restore_during_snapshots(cluster: &Cluster, through: usize, saving: &[usize]) {
    let (node, archive) = (&cluster[through], cluster.directory(through).join("all.hcb"));
    fill(node, FULL);
    node.cli(&["backup", archive.to_str().unwrap()]).success();
    assert_eq!(node.query("SET later 1"), "OK");
    saving.iter().for_each(|index| stall_snapshot(cluster, *index, "BGSAVE"));
    node.cli(&["restore", archive.to_str().unwrap(), "--replace"]).success();
    assert_eq!((node.query("DBSIZE"), node.query("EXISTS later")), (FULL.to_string(), "0".to_owned()));
    cluster.running().for_each(assert_within_limits);
    for index in saving {
        cluster.set_disk(*index, Disk::Healthy);
        assert_saved(&cluster[*index]);
    }
}

#[test]
fn a_restore_replaces_a_full_cache_during_a_snapshot() {
    restore_during_snapshots(&start_small(standalone), 0, &[0]);
}

#[test]
fn a_restore_replaces_a_full_cache_while_only_replicas_take_snapshots() {
    let cluster = start_small(unsharded);
    let leader = cluster.leader_of("default", 0);
    restore_during_snapshots(&cluster, leader, &[(leader + 1) % 3, (leader + 2) % 3]);
}

#[test]
fn a_restore_replaces_a_full_sharded_cache_while_all_nodes_take_snapshots() {
    restore_during_snapshots(&start_small(|| Cluster::builder().factor(3)), 0, &[0, 1, 2]);
}

#[test]
fn a_slow_backup_delays_neither_a_snapshot_nor_a_sync_to_redis() {
    let cluster = standalone().persistence("snapshot_only").start();
    let node = &cluster[0];
    fill(node, KEYS);
    let began = std::time::Instant::now();
    let first = Download::begin(node);
    assert_eq!(node.query("SAVE"), "OK");
    wait_for_event(node, "bulk-waiting", "snapshot", "backup");

    let second = Download::begin(node);
    let mut replica = TcpStream::connect(node.resp).unwrap();
    replica.write_all(b"SYNC\r\n").unwrap();
    wait_for_event(node, "bulk-waiting", "redis_sync", "backup");
    wait_until("the RDB file is written", || info(node, "slave0").contains("state=send_bulk"));
    // This replica reads nothing either.
    assert_eq!(node.query("SAVE"), "OK");

    assert_eq!(node.query("FLUSHALL"), "OK");
    for keys in [first, second].map(Download::finish) {
        // The node ends a download that stalls for 30 seconds.
        assert!(keys.as_ref().map_or(began.elapsed().as_secs() >= 30, |keys| *keys == KEYS), "{keys:?}");
    }
    assert_eq!(number(node, "bulk_cancelled"), 0);
}

#[test]
fn a_flush_ends_a_backup_that_would_double_the_memory_with_an_error() {
    let cluster = start_small(standalone);
    let node = &cluster[0];
    fill(node, FULL);
    let download = Download::begin(node);
    assert_eq!(node.query("FLUSHALL"), "OK");
    fill(node, FULL);
    assert_within_limits(node);
    wait_for_event(node, "bulk-cancelled", "backup", "flush");
    assert!(download.finish().is_err());
}

#[test]
fn a_slow_backup_does_not_delay_a_full_sync() {
    let mut cluster = unsharded().persistence("disabled").yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    fill(&cluster[leader], KEYS);
    let group = first_group(&cluster[leader]);
    cluster.stop((leader + 1) % 3);
    let download = Download::of_group(&cluster[leader], &group);
    cluster.start((leader + 1) % 3);
    wait_for_event(&cluster[leader], "bulk-waiting", "full_sync", "backup");
    cluster.wait_for_event("replication-copy-sent");
    assert_eq!(download.finish().unwrap(), KEYS);
}

#[test]
fn a_full_sync_cancels_the_leaders_snapshot_which_is_taken_afterwards() {
    let mut cluster = start_stallable(unsharded().persistence("snapshot_only").yaml(STABLE_LEADERS));
    let leader = cluster.leader_of("default", 0);
    let replica = (leader + 1) % 3;
    fill(&cluster[leader], 1000);
    cluster.stop(replica);
    cluster.wipe(replica);
    stall_snapshot(&cluster, leader, "BGSAVE");
    cluster.start(replica);
    wait_for_event(&cluster[leader], "bulk-cancelled", "snapshot", "full_sync");
    cluster.wait_for_event("replication-copy-sent");
    cluster.set_disk(leader, Disk::Healthy);
    assert_saved(&cluster[leader]);
    cluster.wait_until_in_sync();
}

#[test]
fn a_slow_backup_does_not_delay_the_repair_of_the_wal() {
    let cluster = standalone().persistence("aof_only").flags(&["--fsync", "always"]).faults().start();
    let node = &cluster[0];
    fill(node, KEYS);
    let download = Download::begin(node);
    cluster.set_disk(0, Disk::FailingFsync);
    assert_ne!(node.client().try_text("SET during 1").as_deref(), Some("OK"));
    cluster.set_disk(0, Disk::Healthy);
    wait_until("writes resume", || node.query("SET later 1") == "OK");
    wait_for_event(node, "bulk-waiting", "snapshot", "backup");
    assert_eq!(download.finish().unwrap(), KEYS);
}

#[test]
fn full_syncs_of_many_partitions_and_continual_snapshots_all_end() {
    let mut cluster = Cluster::builder().factor(2).persistence("snapshot_only").start();
    fill(&cluster[0], 400);
    // A node that stops after the others can be the only in-sync replica, which must not be wiped.
    cluster.wait_until_in_sync();
    cluster.stop(1);
    // The restart empties the backlogs, from which the node could otherwise catch up.
    cluster.stop_all();
    cluster.wipe(1);
    cluster.start_all();
    cluster[0].wait_until_ready();
    wait_until("the wiped node has all its partitions again", || {
        cluster.running().for_each(|node| drop(node.query("BGSAVE SCHEDULE")));
        let status = cluster[0].status();
        let is_in_sync = |partition: &serde_json::Value| partition["in_sync"].as_array().unwrap().len() == 2;
        cluster[1].events().iter().any(|action| action == "replication-copy-taken")
            && status["partitions"].as_array().unwrap().iter().all(is_in_sync)
    });
    cluster.running().for_each(assert_saved);
    assert_eq!(cluster[1].client().text_when_served("DBSIZE"), "400");
}

#[test]
fn a_shutdown_takes_the_snapshot_that_was_accepted() {
    let mut cluster = standalone().persistence("aof_only").start();
    fill(&cluster[0], 100);
    assert_eq!(cluster[0].query("BGSAVE"), "Background saving started");
    let snapshots = cluster.data_dir(0).join("snapshots");
    cluster.stop(0);
    assert!(std::fs::read_dir(snapshots).unwrap().count() > 0);
}

#[test]
fn a_migration_during_snapshots_keeps_all_keys() {
    let mut cluster = Cluster::builder().factor(2).persistence("snapshot_only").start();
    fill(&cluster[0], 1000);
    cluster.running().for_each(|node| assert_eq!(node.query("BGSAVE"), "Background saving started"));
    assert_eq!(cluster[0].query("STORE ALTER default REPLICAS 3"), "OK");
    wait_until("the store has migrated", || {
        cluster.running().for_each(|node| drop(node.query("BGSAVE SCHEDULE")));
        cluster.running().all(|node| node.events().iter().any(|action| action == "store-migration-finished"))
    });
    cluster.running().for_each(assert_saved);
    cluster.stop_all();
    cluster.start_all();
    cluster.wait_until_in_sync();
    assert_eq!(cluster[0].client().text_when_served("DBSIZE"), "1000");
}

#[test]
fn a_store_that_is_full_to_the_last_key_is_restored_whole() {
    for builder in [standalone(), unsharded()] {
        let cluster = builder
            .yaml(&format!(
                "cache: {{max_memory: 2MB, value_compression: no}}\nstores: [{{name: default, eviction: none}}]\n{STABLE_LEADERS}"
            ))
            .start();
        let (node, archive) = (&cluster[0], cluster.directory(0).join("full.hcb"));
        let (mut client, mut keys) = (node.client(), 0);
        // Ever smaller values use up the last bytes.
        for bytes in [10_000, 1000, 10] {
            while text(&client.command(&["SET", &format!("key:{keys}"), &"v".repeat(bytes)])) == "OK" {
                keys += 1;
            }
        }
        node.cli(&["backup", archive.to_str().unwrap()]).success();
        node.cli(&["restore", archive.to_str().unwrap(), "--replace"]).success();
        assert_eq!(node.query("DBSIZE"), keys.to_string());
        assert!(node.query(&format!("SET more {}", "v".repeat(1000))).starts_with("OOM"));
    }
}

#[test]
fn a_restore_that_slightly_exceeds_the_limit_of_a_cache_evicts_nothing() {
    for builder in [standalone(), unsharded(), Cluster::builder().factor(3)] {
        let yaml = "cache: {value_compression: no}\nstores: [{name: default, eviction: lru}]";
        let cluster = builder.yaml(&format!("{yaml}\n{STABLE_LEADERS}")).start();
        let (node, archive) = (&cluster[0], cluster.directory(0).join("full.hcb"));
        let keys = || node.client().text_when_served("DBSIZE").parse::<usize>().unwrap();
        fill(node, 800);
        node.cli(&["backup", archive.to_str().unwrap()]).success();
        let sizes = cluster.running().map(|node| info(node, "used_memory_dataset").parse::<u64>().unwrap());
        let size = sizes.max().unwrap();
        assert_eq!(node.client().text_when_served("FLUSHALL"), "OK");
        for node in cluster.running() {
            assert_eq!(node.query(&format!("CONFIG SET maxmemory {}", size - size / 256)), "OK");
        }

        node.cli(&["restore", archive.to_str().unwrap()]).success();
        assert_eq!(keys(), 800);

        fill(node, 200);
        wait_until("other writes evict the excess", || keys() < 800);
    }
}
