//! A finding's remedy, sent exactly as `DIAGNOSE` prints it, stops the culprit and no other client.

use hypercache_test_support::TestNode;

use crate::support::remedies::{check_flush, check_protection};

#[test]
fn the_offered_rule_stops_a_flush() {
    let node = TestNode::start();
    check_flush(&node, &node);
}

#[test]
fn the_offered_protection_ends_the_eviction_of_sessions() {
    let node = TestNode::start();
    check_protection(&node, &node);
}
