//! Restarts, snapshots, restores and disk failures that overlap with each other and with writes.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::Duration;

use hypercache_test_support::{
    Cluster, ClusterBuilder, Disk, STABLE_LEADERS, TestNode, text, wait_until, wire,
};
use serde_json::Value;

const FREQUENT_SNAPSHOTS: &str = "persistence: {snapshot_interval: 1s}";

pub(super) fn unsharded(persistence: &str) -> ClusterBuilder {
    Cluster::builder().factor(3).sharded(false).persistence(persistence)
}

/// The indexes of the leader and of the two replicas.
pub(super) fn roles(cluster: &Cluster) -> [usize; 3] {
    let leader = cluster.leader_of("default", 0);
    [leader, (leader + 1) % 3, (leader + 2) % 3]
}

/// Writes values of 1,000 bytes, in pipelines of 100.
fn fill(node: &TestNode, keys: usize) {
    let (mut client, value) = (node.client(), "v".repeat(1000));
    for first in (0..keys).step_by(100) {
        let batch = (first..first + 100).map(|key| wire(&["SET", &format!("key:{key}"), &value]));
        client.send(batch.collect::<Vec<_>>().concat());
        (0..100).for_each(|_| assert_eq!(text(&client.reply()), "OK"));
    }
}

fn has_info(node: &TestNode, line: &str) -> bool {
    node.client().text("INFO persistence").lines().any(|found| found == line)
}

pub(super) fn count_events(node: &TestNode, action: &str) -> usize {
    node.events().iter().filter(|found| *found == action).count()
}

#[test]
fn a_replica_with_a_failing_disk_acknowledges_nothing() {
    for (fsync, disk) in [("periodic", Disk::Full), ("always", Disk::FailingFsync)] {
        let mut cluster = unsharded("aof+snapshot").flags(&["--fsync", fsync]).faults().start();
        let [leader, failing, stopped] = roles(&cluster);
        cluster.fail_over(stopped);
        wait_until("two nodes accept writes", || cluster[leader].query("SET earlier 1") == "OK");

        cluster.set_disk(failing, disk);
        let mut client = cluster[leader].client();
        let writer = std::thread::spawn(move || client.try_text("SET later 1"));
        // The leader retries several times meanwhile. A slow machine cannot fail the assertion.
        std::thread::sleep(Duration::from_secs(1));
        cluster.kill_all();
        assert_ne!(writer.join().unwrap().as_deref(), Some("OK"), "only one disk has the write ({fsync})");

        cluster.set_disk(failing, Disk::Healthy);
        cluster.start_nodes(&[failing, stopped, leader]);
        cluster.wait_until_in_sync();
        assert_eq!(cluster[stopped].query("GET earlier"), "1");
    }
}

#[test]
fn a_leader_with_a_full_disk_hands_over_and_reports_why() {
    let cluster = unsharded("aof+snapshot").faults().start();
    let [leader, other, _] = roles(&cluster);
    fill(&cluster[other], 100);
    cluster.set_disk(leader, Disk::Full);
    wait_until("writes resume", || cluster[other].client().try_text("SET during 1").as_deref() == Some("OK"));
    assert_ne!(cluster.leader_of("default", other), leader);
    let health = cluster[leader].get("/health").json();
    assert_ne!(health["status"], "ok");
    assert!(health["checks"]["disk_error"].as_str().unwrap().contains("No space left"), "{health}");

    cluster.set_disk(leader, Disk::Healthy);
    cluster.wait_until_settled();
    assert_eq!(cluster[leader].query("DBSIZE"), "101");
    assert_eq!(cluster[leader].get("/health").json()["checks"]["disk_error"], Value::Null);
}

#[test]
fn a_restarted_raft_leader_never_resumes_its_term() {
    let mut cluster = Cluster::builder().size(1).persistence("aof_only").start();
    let term = cluster[0].status()["term"].as_u64().unwrap();
    cluster.kill(0);
    cluster.start(0);
    cluster.wait_until_healthy();
    assert!(cluster[0].status()["term"].as_u64().unwrap() > term);
}

#[test]
fn the_snapshots_of_replicas_survive_the_loss_of_the_leaders_disk() {
    let mut cluster = unsharded("snapshot_only").yaml(FREQUENT_SNAPSHOTS).start();
    let [leader, other, _] = roles(&cluster);
    fill(&cluster[other], 500);
    cluster.wait_until_in_sync();
    wait_until("all is saved", || {
        cluster.running().all(|node| has_info(node, "rdb_changes_since_last_save:0"))
    });
    cluster.kill_all();
    cluster.wipe(leader);
    cluster.start_all();
    cluster.wait_until_in_sync();
    assert_eq!(cluster[other].query("DBSIZE"), "500");
}

#[test]
fn a_member_without_its_raft_log_keeps_stores_that_the_configuration_has_moved() {
    for later in ["{name: added}, {name: orders}", "{name: orders, replication_factor: 2, sharded: false}"] {
        let stores = |more: &str| format!("stores: [{{name: default}}, {more}]");
        let mut cluster =
            Cluster::builder().factor(1).persistence("aof+snapshot").yaml(&stores("{name: orders}")).start();
        let mut client = cluster[0].client();
        assert_eq!(client.text("SELECT 1"), "OK");
        (0..100).for_each(|key| assert_eq!(client.text(&format!("SET order:{key} {key}")), "OK"));

        cluster.stop(2);
        std::fs::remove_file(cluster.data_dir(2).join("cluster/consensus.log")).unwrap();
        cluster.configure(|options| options.yaml(&stores(later)));
        cluster.start(2);
        cluster.wait_until_settled();
        for key in 0..100 {
            assert_eq!(client.text(&format!("GET order:{key}")), key.to_string(), "{later}");
        }
    }
}

#[test]
fn a_snapshot_waits_for_a_slow_backup_while_writes_go_on() {
    let cluster = Cluster::builder().standalone().persistence("snapshot_only").start();
    let node = &cluster[0];
    fill(node, 24_000);
    let mut download = TcpStream::connect(node.http).unwrap();
    download.write_all(b"GET /api/admin/partition?group=1&number=0 HTTP/1.0\r\n\r\n").unwrap();
    download.read_exact(&mut [0; 1024]).unwrap();
    assert_eq!(node.query("BGSAVE"), "Background saving started");
    // The node attempts the snapshot several times meanwhile.
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(node.query("SET during 1"), "OK");
    assert!(has_info(node, "rdb_last_bgsave_status:ok"));
    drop(download);
    wait_until("the snapshot is taken", || has_info(node, "rdb_saves:1"));
}

#[test]
fn leave_returns_when_the_other_nodes_have_all_replicas() {
    let cluster = unsharded("disabled").size(4).yaml(STABLE_LEADERS).start();
    fill(&cluster[0], 20_000);
    let leaving = cluster[0].status()["partitions"][0]["replicas"][1].take();
    cluster[0].cli(&["cluster", "leave", leaving.as_str().unwrap()]).success();
    let partition = cluster[0].status()["partitions"][0].take();
    let others = partition["in_sync"].as_array().unwrap().iter().filter(|node| **node != leaving);
    assert_eq!(others.count(), 3, "{partition}");
}

mod full_size {
    use std::time::Instant;

    use super::*;
    use crate::cluster::reachability::raft_roles;

    /// As `wait_until`, for conditions behind a snapshot, which paces itself and can take minutes.
    fn wait_long(what: &str, mut holds: impl FnMut() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(600);
        while !holds() {
            assert!(Instant::now() < deadline, "timed out waiting until {what}");
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    /// A full LRU cache with the limits of the compose file, in real cgroups.
    #[test]
    fn a_replica_that_resyncs_during_a_snapshot_or_after_a_restart_harms_no_client() {
        let yaml =
            "cache: {max_memory: 320MB, value_compression: no}\nstores: [{name: default, eviction: lru}]\n";
        let yaml = format!("{yaml}{}", hypercache_test_support::STABLE_LEADERS);
        let mut cluster = unsharded("aof+snapshot")
            .yaml(&yaml)
            .flags(&["--memory-limit", "512MB"])
            .env("HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE", "0")
            .build();
        (0..3).for_each(|index| cluster.limit_memory(index, 512 << 20));
        cluster.start_all();
        cluster.wait_until_settled();
        // Freezing the Raft leader would end the lease of the store's leader, which then closes its connections.
        let ([leader, first, second], [raft_leader, ..]) = (roles(&cluster), raft_roles(&cluster));
        let replica = if first == raft_leader { second } else { first };
        fill(&cluster[leader], 330_000);
        let keys = |cluster: &Cluster| cluster[leader].query("DBSIZE").parse::<u32>().unwrap();
        let full = keys(&cluster);
        let overrun_replica = |cluster: &Cluster| {
            let overruns = || count_events(&cluster[leader], "replication-spool-overrun");
            let earlier = overruns();
            fill(&cluster[leader], 6000);
            wait_until("the replica needs a full sync", || overruns() > earlier);
        };
        let write_until_in_sync = |cluster: &Cluster| {
            wait_long("the replica is in sync", || {
                fill(&cluster[leader], 100);
                cluster[leader].status()["partitions"][0]["states"][Cluster::name(replica)] == "in_sync"
            });
            assert!(keys(cluster) >= full / 100 * 98, "{} of {full} keys are left", keys(cluster));
            assert_eq!(cluster.cgroup(replica).oom_kills(), 0);
        };

        cluster.wait_until_in_sync();
        wait_long("a snapshot starts", || cluster[replica].query("BGSAVE") == "Background saving started");
        cluster[replica].freeze();
        overrun_replica(&cluster);
        cluster[replica].resume();
        write_until_in_sync(&cluster);

        cluster.stop(replica);
        overrun_replica(&cluster);
        cluster.start(replica);
        write_until_in_sync(&cluster);
    }
}
