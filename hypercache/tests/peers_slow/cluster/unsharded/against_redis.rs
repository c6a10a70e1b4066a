//! The differential tests, through a node that does not lead the databases of an unsharded cluster.

use hypercache_test_support::{Cluster, REDIS_7, RedisKind, STABLE_LEADERS};

use crate::support::against_redis::{compare_conversations, compare_families};

/// The beginnings of the commands whose replies describe the cluster or count replicas.
const ABOUT_THE_CLUSTER: &[&str] = &["CLUSTER ", "READONLY", "READWRITE", "WAIT "];
/// The length of a random command sequence.
const COMMANDS: usize = 600;

#[test]
fn a_node_that_is_not_the_leader_matches() {
    compare(REDIS_7);
}

pub fn compare(peer: RedisKind) {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    let node = &cluster[(leader + 1) % 3];
    compare_families(peer, node, ABOUT_THE_CLUSTER);
    crate::support::against_redis::scripts::compare_scripts(peer, node);
    compare_conversations(peer, node, COMMANDS);
    crate::support::against_redis::events::compare_families(peer, node);
    crate::support::against_redis::events::compare_conversations(peer, node, COMMANDS);
    assert_eq!(cluster.leader_of("default", 0), leader);
}
