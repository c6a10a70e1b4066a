//! A caching client gets an invalidation before any reply that follows the write.

use hypercache_test_support::TestNode;

use crate::support::invalidation_order::{assert_in_order, assert_never_stale};

#[test]
fn invalidations_precede_later_replies() {
    let node = TestNode::start();
    assert_in_order(&node, &node);
    assert_never_stale(&node, &node);
}
