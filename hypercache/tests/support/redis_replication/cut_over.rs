//! A leftover `--replicaof` never erases data.

use hypercache_test_support::{TestNode, wait_until};

use super::info;

#[track_caller]
pub fn assert_declined(node: &TestNode) {
    wait_until("the flag is declined", || node.metrics().contains("hypercache_primary_declined_total 1\n"));
    assert_eq!(info(&mut node.client(), "role"), "master");
}
