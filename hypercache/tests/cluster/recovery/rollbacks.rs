//! Data directories that are rolled back in place, and ones that are only moved.

use std::path::PathBuf;

use hypercache_test_support::{Cluster, TestNode, wait_until};
use serde_json::Value;

use super::{ALWAYS, KEYS, PERIODIC, await_unavailable, count, filled, metric, write};

const LOSS: &str = "replication-possible-data-loss";

fn copy_of(cluster: &Cluster, index: usize, name: &str) -> PathBuf {
    let path = cluster.directory(index).join(name);
    cluster.copy_data_to(index, &path);
    path
}

fn copy_while_stopped(cluster: &mut Cluster, index: usize) -> PathBuf {
    cluster.stop(index);
    let path = copy_of(cluster, index, "old");
    cluster.start(index);
    cluster.wait_until_settled();
    path
}

/// The furthest progress that a node has recorded of each other node.
fn witnessed(cluster: &Cluster, index: usize) -> std::collections::BTreeMap<u64, u64> {
    let text =
        std::fs::read_to_string(cluster.data_dir(index).join("cluster/progress.log")).unwrap_or_default();
    let lines = text.lines().filter_map(|line| serde_json::from_str::<(u64, Value)>(line).ok());
    lines.map(|(node, progress)| (node, progress["written"].as_u64().unwrap())).collect()
}

/// Copies the running first node's data, and writes until `witness` has recorded progress beyond the copy.
fn copy_while_running(cluster: &Cluster, witness: usize) -> PathBuf {
    let path = copy_of(cluster, 0, "old");
    // The first update may have been on its way during the copy.
    for _ in 0..2 {
        let before = witnessed(cluster, witness);
        write(cluster, "second");
        wait_until("the witness has recorded the writes", || {
            let now = witnessed(cluster, witness);
            now.len() == 2 && now.iter().all(|(node, written)| before.get(node) < Some(written))
        });
    }
    path
}

fn assert_waits_for_the_third_node(cluster: &mut Cluster) {
    cluster.start_nodes(&[0, 1]);
    await_unavailable(cluster, "waiting for node-3");
    cluster.start(2);
    assert_eq!(count(cluster, "second"), KEYS);
    assert!(!cluster.running().flat_map(TestNode::events).any(|event| event == LOSS));
}

#[test]
fn a_copy_from_an_earlier_run_waits_for_the_newer_replica() {
    let mut cluster = filled(2, ALWAYS);
    let old = copy_while_stopped(&mut cluster, 0);
    write(&cluster, "second");
    cluster.kill_all();
    cluster.roll_back(0, &old);
    // The recorded start number is enough to detect the rollback, even without the progress log.
    drop(std::fs::remove_file(cluster.data_dir(1).join("cluster/progress.log")));
    cluster.start_nodes(&[0, 1]);
    await_unavailable(&cluster, "(restored)");
    // The new start does not make the data current.
    cluster.stop_nodes(&[0, 1]);
    assert_waits_for_the_third_node(&mut cluster);
}

#[test]
fn a_copy_of_a_running_node_waits_for_the_newer_replica() {
    let mut cluster = filled(2, PERIODIC);
    let old = copy_while_running(&cluster, 1);
    cluster.kill_all();
    cluster.roll_back(0, &old);
    assert_waits_for_the_third_node(&mut cluster);
}

#[test]
fn a_rollback_of_only_the_wal_waits_for_the_newer_replica() {
    let mut cluster = filled(2, PERIODIC);
    let old = copy_while_stopped(&mut cluster, 0);
    write(&cluster, "second");
    cluster.kill_all();
    let mixed = copy_of(&cluster, 0, "mixed");
    std::fs::remove_dir_all(mixed.join("log")).unwrap();
    std::fs::rename(old.join("log"), mixed.join("log")).unwrap();
    cluster.roll_back(0, &mixed);
    assert_waits_for_the_third_node(&mut cluster);
}

#[test]
fn a_rollback_that_only_an_absent_node_knows_is_reported_when_it_returns() {
    let mut cluster = filled(1, PERIODIC);
    let old = copy_while_running(&cluster, 2);
    cluster.kill_all();
    cluster.roll_back(0, &old);
    drop(std::fs::remove_file(cluster.data_dir(1).join("cluster/progress.log")));
    cluster.start_nodes(&[0, 1]);
    cluster[0].wait_for_event("replication-partition-recovered");
    assert!(!cluster[0].events().iter().any(|event| event == LOSS));
    cluster.start(2);
    cluster[0].wait_for_event(LOSS);
}

/// The two nodes form a quorum, although neither has the Raft entries that dropped one of them from the in-sync sets.
/// `meanwhile` runs before the writes that are forgotten, and `afterwards` before the node that has them returns.
fn assert_forgotten_writes_are_set_aside(
    meanwhile: impl FnOnce(&mut Cluster),
    afterwards: impl FnOnce(&mut Cluster),
) -> Cluster {
    let mut cluster = filled(3, PERIODIC);
    let old = copy_while_stopped(&mut cluster, 0);
    cluster.fail_over(1);
    meanwhile(&mut cluster);
    write(&cluster, "second");
    cluster.kill_all();
    cluster.roll_back(0, &old);
    cluster.start_nodes(&[0, 1]);
    assert_eq!(count(&cluster, "first"), KEYS);
    afterwards(&mut cluster);
    cluster.start(2);
    cluster.wait_until_settled();
    cluster[2].wait_for_event(LOSS);
    assert_eq!(metric(&cluster, "hypercache_replication_set_aside_total"), 16.0);
    cluster
}

#[test]
fn writes_that_a_rolled_back_quorum_has_forgotten_are_set_aside_and_reported() {
    assert_forgotten_writes_are_set_aside(|_| {}, |_| {});
}

/// Each restart raises the Raft term and the generations of the partitions.
fn restart_twice(cluster: &mut Cluster) {
    for _ in 0..2 {
        cluster.kill_all();
        cluster.start_nodes(&[0, 2]);
        cluster.wait_until_healthy();
    }
}

/// Handovers raise the generations without an election.
#[test]
fn forgotten_writes_are_set_aside_although_the_quorum_has_reused_their_generations() {
    let await_failback = |cluster: &mut Cluster| {
        cluster.wait_for_partitions("the rolled-back node leads again", |partition| {
            partition["replicas"][0] != "node-1" || partition["leader"] == "node-1"
        });
    };
    assert_forgotten_writes_are_set_aside(restart_twice, await_failback);
}

#[test]
fn a_node_that_returns_with_a_later_term_follows_the_rolled_back_quorum() {
    assert_forgotten_writes_are_set_aside(restart_twice, |_| {});
}

#[test]
fn a_raft_snapshot_of_entries_that_a_rolled_back_quorum_has_forgotten_is_discarded() {
    let take_snapshot = |cluster: &mut Cluster| {
        let snapshot = cluster.data_dir(2).join("cluster/agreement.json");
        let before = std::fs::read(&snapshot).ok();
        let mut client = cluster[2].client();
        for seconds in 1000..1500 {
            assert_eq!(client.text_when_served(&format!("DIAGNOSE MUTE big-value key {seconds}")), "OK");
        }
        wait_until("the node has a new Raft snapshot", || std::fs::read(&snapshot).ok() != before);
    };
    let cluster = assert_forgotten_writes_are_set_aside(take_snapshot, |_| {});
    cluster[2].wait_for_event("cluster-raft-state-discarded");
}

#[test]
fn a_rollback_without_replicas_is_reported() {
    let mut cluster = filled(1, PERIODIC);
    let old = copy_while_stopped(&mut cluster, 0);
    cluster.kill(0);
    cluster.roll_back(0, &old);
    cluster.start(0);
    cluster[0].wait_for_event(LOSS);
    assert_eq!(count(&cluster, "first"), KEYS);
}

#[test]
fn the_right_files_are_served_after_a_start_with_the_wrong_ones() {
    let mut cluster = filled(2, PERIODIC);
    let old = copy_while_stopped(&mut cluster, 0);
    write(&cluster, "second");
    cluster.kill_all();
    let right = copy_of(&cluster, 0, "right");
    cluster.roll_back(0, &old);
    cluster.start_nodes(&[0, 1]);
    await_unavailable(&cluster, "(restored)");
    cluster.kill(0);
    cluster.roll_back(0, &right);
    cluster.start(0);
    assert_eq!(count(&cluster, "second"), KEYS);
}

#[test]
fn data_that_was_only_moved_is_served_by_a_quorum_without_an_alarm() {
    let mut cluster = filled(3, PERIODIC);
    cluster.stop_all();
    for index in 0..2 {
        cluster.copy_data_from(index, &copy_of(&cluster, index, "moved"));
        cluster.reboot(index);
    }
    cluster.start_nodes(&[0, 1]);
    assert_eq!(count(&cluster, "first"), KEYS);
    assert!(!cluster.running().flat_map(TestNode::events).any(|event| event == LOSS));
}

#[test]
fn all_nodes_are_restored_in_place_from_copies_of_different_ages() {
    let mut cluster = filled(2, PERIODIC);
    let copies = [0, 1, 2].map(|index| {
        write(&cluster, "first");
        copy_of(&cluster, index, "old")
    });
    write(&cluster, "second");
    cluster.kill_all();
    (0..3).for_each(|index| cluster.roll_back(index, &copies[index]));
    cluster.start_all();
    assert_eq!(count(&cluster, "first"), KEYS);
}
