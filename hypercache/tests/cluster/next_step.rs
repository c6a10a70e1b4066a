//! Puts a cluster into each unavailable state, and follows its advice literally. Every source must give the same step, and
//! the cluster must end with all keys that any disk still had.

mod operator;

use std::collections::BTreeSet;

use hypercache_test_support::{Cluster, ClusterBuilder, Disk, TestNode, member_state, wait_for, wait_until};
use serde_json::json;

use self::operator::{Operator, agreed_step};
use crate::support::cluster::reachability::raft_roles;

const KEYS: usize = 100;

/// With this election timeout, a busy machine causes no election, and a failover still ends before a step is logged.
fn durable(size: usize, factor: usize) -> ClusterBuilder {
    let builder = Cluster::builder().size(size).factor(factor);
    builder.persistence("aof+snapshot").yaml("cluster: {election_timeout: 2s}")
}

fn fill(node: &TestNode, keys: usize) {
    let mut client = node.client();
    (0..keys).for_each(|key| assert_eq!(client.text_when_served(&format!("SET key:{key} {key}")), "OK"));
}

fn filled(builder: ClusterBuilder) -> Cluster {
    let cluster = builder.start();
    fill(&cluster[0], KEYS);
    cluster.wait_until_settled();
    cluster
}

/// The keys of which one of these nodes has a replica.
fn keys_on(cluster: &Cluster, nodes: &[usize]) -> BTreeSet<usize> {
    let (status, mut client) = (cluster[0].status(), cluster[0].client());
    let is_held = |key: &usize| {
        let slot: usize = client.text(&format!("CLUSTER KEYSLOT key:{key}")).parse().unwrap();
        let holders = status["partitions"][slot / 1024]["in_sync"].as_array().unwrap();
        nodes.iter().any(|node| holders.contains(&Cluster::name(*node).into()))
    };
    (0..KEYS).filter(is_held).collect()
}

/// Checks that exactly these keys exist, and that every partition accepts writes.
fn assert_keys(cluster: &Cluster, expected: impl IntoIterator<Item = usize>) {
    cluster.wait_until_healthy();
    let mut client = cluster.any().client();
    let found = (0..KEYS).filter(|key| client.text_when_served(&format!("GET key:{key}")) == key.to_string());
    assert_eq!(found.collect::<BTreeSet<_>>(), expected.into_iter().collect());
    fill(cluster.any(), KEYS);
}

fn restart_empty(cluster: &mut Cluster, nodes: &[usize]) {
    cluster.kill_nodes(nodes);
    nodes.iter().for_each(|node| cluster.wipe(*node));
    cluster.start_nodes(nodes);
}

#[test]
fn founders_are_missing_and_then_hold_conflicting_data() {
    let mut cluster = durable(3, 2).build();
    for (index, keys) in [(1, KEYS / 2), (2, KEYS)] {
        fill(&cluster.start_standalone(index), keys);
    }
    cluster.start(0);
    let steps = Operator::of(&mut cluster).expect(&["start-nodes", "resolve-conflict"]);
    assert!(steps[0]["action"].to_string().contains(&cluster.seeds()[1].to_string()), "{steps:?}");
    assert_keys(&cluster, 0..KEYS);
}

#[test]
fn the_quorum_is_down_and_the_survivor_has_restarted() {
    let mut cluster = filled(durable(3, 2));
    cluster.kill_all();
    cluster.start(1);
    assert_eq!(cluster[1].status()["reason"], "a quorum is unreachable");
    // The node does not know the cluster's users yet, so it answers `DIAGNOSE` only without arguments.
    assert!(cluster[1].query("DIAGNOSE MUTE cluster-fault node-2 1h").starts_with("CLUSTERDOWN"));
    assert_eq!(cluster[1].get("/api/diagnose?since=1h").status, 503);
    let steps = Operator::of(&mut cluster).expect(&["start-nodes"]);
    assert_eq!(steps[0]["nodes"], json!(["node-1", "node-3"]));
    assert_keys(&cluster, 0..KEYS);
}

#[test]
fn two_of_three_disks_are_lost() {
    let mut cluster = filled(durable(3, 2));
    let surviving = keys_on(&cluster, &[0]);
    restart_empty(&mut cluster, &[1, 2]);
    wait_until("the empty nodes do not count as members", || {
        let status = cluster[0].status();
        ["node-2", "node-3"].iter().all(|name| member_state(&status, name) == "down")
    });
    Operator::of(&mut cluster).expect(&["force-quorum", "accept-data-loss"]);
    assert_keys(&cluster, surviving);
}

#[test]
fn of_two_survivors_the_one_with_the_latest_entry_is_started_and_forced() {
    let mut cluster = filled(durable(5, 5));
    cluster.fail_over(0);
    assert_eq!(cluster[1].client().text_when_served("STORE CREATE later"), "16");
    cluster.kill_all();
    (2..5).for_each(|index| cluster.wipe(index));
    cluster.start_nodes(&[0, 2, 3, 4]);
    let steps = Operator::of(&mut cluster).expect(&["start-nodes", "force-quorum"]);
    assert!(steps.iter().all(|step| step["nodes"] == json!(["node-2"])), "{steps:?}");
    assert_keys(&cluster, 0..KEYS);
    assert_eq!(cluster[0].query("SELECT later"), "OK");
}

#[test]
fn the_network_is_cut() {
    let mut cluster = filled(durable(3, 2).faults());
    let [_, left, right] = raft_roles(&cluster);
    cluster.cut(left, right);
    Operator::of(&mut cluster).across_a_cut(left).expect(&["repair-network"]);
    cluster.isolate(&[0]);
    Operator::of(&mut cluster).across_a_cut(0).expect(&["start-nodes"]);
    assert_keys(&cluster, 0..KEYS);
}

#[test]
fn the_only_replica_is_down_and_later_gone_for_good() {
    let mut cluster = filled(durable(3, 1));
    cluster.kill(2);
    Operator::of(&mut cluster).expect(&["start-nodes"]);
    assert_keys(&cluster, 0..KEYS);
    cluster.wait_until_settled();
    let surviving = keys_on(&cluster, &[0, 2]);
    cluster.kill(1);
    Operator::of(&mut cluster).without(1).expect(&["start-nodes"]);
    assert_keys(&cluster, surviving);
}

#[test]
fn the_only_replica_has_lost_its_disk_or_its_keys() {
    for keeps_identity in [false, true] {
        let mut cluster = filled(durable(3, 1));
        let surviving = keys_on(&cluster, &[0, 1]);
        cluster.kill(2);
        if keeps_identity {
            cluster.wipe_stores(2)
        } else {
            cluster.wipe(2)
        }
        cluster.start(2);
        Operator::of(&mut cluster).expect(&["accept-data-loss"]);
        assert_keys(&cluster, surviving);
    }
}

#[test]
fn too_few_replicas_are_in_sync() {
    let mut cluster = filled(durable(5, 3));
    let replicas = cluster[0].status()["partitions"][0]["replicas"].take();
    let is_replica =
        |index: &usize| replicas.as_array().unwrap()[1..].contains(&Cluster::name(*index).into());
    let stopped: Vec<usize> = (0..5).filter(is_replica).collect();
    cluster.kill_nodes(&stopped);
    let steps = Operator::of(&mut cluster).expect(&["start-nodes"]);
    assert!(steps[0]["problem"].to_string().contains("too few in-sync replicas"), "{steps:?}");
    assert_keys(&cluster, 0..KEYS);
}

#[test]
fn the_disk_of_the_only_replica_is_full() {
    let mut cluster = filled(durable(3, 1).faults());
    let write = format!("SET {} 1", cluster.tag_led_by(1));
    cluster.set_disk(1, Disk::Full);
    wait_until("a write is refused", || {
        cluster[1].client().try_text(&write).is_some_and(|reply| reply.starts_with("MISCONF"))
    });
    Operator::of(&mut cluster).expect(&["repair-disk"]);
    assert_keys(&cluster, 0..KEYS);
}

#[test]
fn a_node_is_behind() {
    let mut cluster = filled(Cluster::builder().factor(3).persistence("disabled").faults());
    let [leader, follower, _] = raft_roles(&cluster);
    cluster.set_disk(follower, Disk::StalledFsync);
    assert_eq!(cluster[leader].client().text_when_served("ACL SETUSER app on >secret"), "OK");
    Operator::of(&mut cluster).expect(&["repair-disk"]);
    assert_keys(&cluster, 0..KEYS);
}

#[test]
fn a_namesake_is_named_and_is_no_reason_to_give_up_the_original() {
    let mut cluster = filled(durable(3, 1));
    let mut other = cluster.lookalike();
    other.configure(|options| options.seeds(&cluster.seeds()));
    other.start(2);
    let problem = |node: &TestNode| node.status()["next_step"]["problem"].to_string();
    for node in cluster.running().chain([&other[2]]) {
        wait_for("the namesake is named", || {
            agreed_step(node).ok().filter(|step| step["kind"] == "stop-namesake")
        });
        assert_eq!(problem(node), problem(&other[2]));
    }
    cluster.wait_until_healthy();
    cluster[0].cli(&["cluster", "status"]).success();
    assert!(cluster[0].query("DIAGNOSE").contains("namesake-waiting"));

    cluster.kill(2);
    wait_for("the empty node advises to start the original", || {
        agreed_step(&other[2])
            .ok()
            .filter(|step| step["kind"] == "start-nodes" && step["nodes"] == json!(["node-3"]))
    });
    assert!(cluster[0].query("DIAGNOSE").contains("namesake-waiting"));
    other.stop(2);
    Operator::of(&mut cluster).expect(&["start-nodes"]);
    assert_keys(&cluster, 0..KEYS);
}
