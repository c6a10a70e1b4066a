//! A caching client gets an invalidation before any reply that follows the write.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::invalidation_order::{assert_in_order, assert_never_stale};

#[test]
fn invalidations_precede_later_replies_through_other_nodes() {
    let cluster = Cluster::builder().sharded(false).factor(3).yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    let (reading, writing) = (&cluster[(leader + 1) % 3], &cluster[(leader + 2) % 3]);
    assert_in_order(reading, writing);
    assert_never_stale(reading, writing);
}
