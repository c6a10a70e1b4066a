//! Restarts, snapshots, restores and disk failures that overlap with each other and with writes.

use std::time::Duration;

use hypercache_test_support::{Cluster, Disk, STABLE_LEADERS, TestNode, wait_until};
use serde_json::Value;

use crate::support::cluster::routine::{fill, roles, unsharded};

const FREQUENT_SNAPSHOTS: &str = "persistence: {snapshot_interval: 1s}";

fn has_info(node: &TestNode, line: &str) -> bool {
    node.client().text("INFO persistence").lines().any(|found| found == line)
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
fn leave_returns_when_the_other_nodes_have_all_replicas() {
    let cluster = unsharded("disabled").size(4).yaml(STABLE_LEADERS).start();
    fill(&cluster[0], 20_000);
    let leaving = cluster[0].status()["partitions"][0]["replicas"][1].take();
    cluster[0].cli(&["cluster", "leave", leaving.as_str().unwrap()]).success();
    let partition = cluster[0].status()["partitions"][0].take();
    let others = partition["in_sync"].as_array().unwrap().iter().filter(|node| **node != leaving);
    assert_eq!(others.count(), 3, "{partition}");
}
