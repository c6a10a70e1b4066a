//! The readiness of a node that cannot reach a leader.

use hypercache_test_support::{Cluster, ClusterBuilder, member_state, wait_for, wait_until};
use serde_json::{Value, json};

use crate::support::cluster::reachability::raft_roles;

const UNREACHABLE: &str = "a leader is unreachable";

/// A loaded machine causes no election, and a failover takes about as long as a command waits for it.
fn builder() -> ClusterBuilder {
    Cluster::builder().factor(3).yaml("cluster: {election_timeout: 2s}")
}

/// Waits until `node` reports that it is cut off from `leader`, and returns its `/health`.
fn wait_until_cut_off(cluster: &Cluster, node: usize, leader: usize) -> Value {
    let health = wait_for("the node reports the cut", || {
        Some(cluster[node].get("/health").json()).filter(|health| health["status"] == UNREACHABLE)
    });
    assert_eq!(health["cluster"]["unreachable_leaders"], json!([Cluster::name(leader)]));
    let ready = cluster[node].get("/health/ready");
    assert_eq!((ready.status, ready.json()["status"].as_str()), (503, Some(UNREACHABLE)));
    health
}

#[test]
fn a_follower_is_not_ready_while_either_direction_to_the_leader_is_cut() {
    let cluster = builder().sharded(false).faults().start();
    // Each store gets another leader, so one of them is not the Raft leader.
    assert_eq!(cluster[0].query("STORE CREATE jobs"), "16");
    cluster.wait_until_settled();
    let [raft_leader, ..] = raft_roles(&cluster);
    let (store, leader) = (["default", "jobs"].map(|store| (store, cluster.leader_of(store, 0))).into_iter())
        .find(|(_, leader)| *leader != raft_leader)
        .unwrap();
    let (follower, write) = (3 - raft_leader - leader, format!("SELECT {store}; SET key 1"));
    for (from, to) in [(follower, leader), (leader, follower)] {
        cluster.cut(from, to);
        let health = wait_until_cut_off(&cluster, follower, leader);
        assert_eq!(health["cluster"]["unavailable_partitions"], 1);
        assert_eq!(cluster[raft_leader].get("/health/ready").status, 200);
        wait_until("the Raft leader serves", || cluster[raft_leader].query(&write) == "OK");

        cluster.heal();
        cluster[follower].wait_until_ready();
        assert_eq!(cluster[follower].get("/health").json()["cluster"]["unreachable_leaders"], json!([]));
        assert_eq!(cluster[follower].query(&write), "OK");
        cluster.wait_until_settled();
    }
}

#[test]
fn a_cut_between_two_leaders_of_a_sharded_store_leaves_the_third_node_ready() {
    let cluster = builder().faults().start();
    let [raft_leader, left, right] = raft_roles(&cluster);
    let tags = [0, 1, 2].map(|index| cluster.tag_led_by(index));
    cluster.cut(left, right);
    wait_until_cut_off(&cluster, left, right);
    wait_until_cut_off(&cluster, right, left);
    assert!(cluster[left].query(&format!("GET {}", tags[right])).starts_with("CLUSTERDOWN"));
    assert_eq!(cluster[raft_leader].get("/health/ready").status, 200);
    for tag in &tags {
        assert_eq!(cluster[raft_leader].client().text_when_served(&format!("SET {tag} 1")), "OK");
    }

    cluster.heal();
    for node in cluster.running() {
        node.wait_until_ready();
        tags.iter().for_each(|tag| assert_eq!(node.query(&format!("GET {tag}")), "1"));
    }
}

#[test]
fn a_failed_leader_is_not_reported_as_cut_off() {
    let mut cluster = builder().start();
    // First a node that does not lead the Raft group, then the one that does.
    for role in [1, 0] {
        let failed = raft_roles(&cluster)[role];
        cluster.kill(failed);
        wait_until("the failover has ended", || {
            cluster.running().fold(true, |has_ended, node| {
                assert_ne!(node.get("/health").json()["status"], UNREACHABLE);
                let status = node.healthy_status();
                has_ended
                    && status.is_some_and(|status| member_state(&status, &Cluster::name(failed)) == "down")
            })
        });
        cluster.start(failed);
        cluster.wait_until_settled();
    }
}
