//! The differential tests through a forwarding node, against Valkey 9.1.

use hypercache_test_support::VALKEY;

#[test]
fn a_node_that_is_not_the_leader_matches() {
    crate::cluster::unsharded::against_redis::compare(VALKEY);
}
