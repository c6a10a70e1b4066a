//! The differential tests through a forwarding node, against Redis 8.8, the reference.

use hypercache_test_support::REDIS_8;

#[test]
fn a_node_that_is_not_the_leader_matches() {
    crate::cluster::unsharded::against_redis::compare(REDIS_8);
}
