//! `DIAGNOSE` names the clients that fail and the hosts and scripts that are slow. Each client has its own loopback address.

use hypercache_test_support::TestNode;

use crate::support::culprits::check_failures;

#[test]
fn clients_that_keep_failing_are_named() {
    let node = TestNode::start();
    check_failures(&node, &node);
}
