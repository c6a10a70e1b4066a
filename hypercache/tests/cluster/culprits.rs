//! `DIAGNOSE` names the clients that fail and the hosts and scripts that are slow. Each client has its own loopback address.

use hypercache_test_support::{Cluster, STABLE_LEADERS};
use serde_json::Value;

use crate::support::culprits::{check_failures, check_slow_script, findings};

#[test]
fn culprits_are_named_through_a_node_that_does_not_lead() {
    let cluster = Cluster::builder().sharded(false).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    let (node, reporter) = (&cluster[(leader + 1) % 3], &cluster[(leader + 2) % 3]);
    // A busy machine can cause other findings.
    let is_about_start = |it: &Value| it["kind"] == "node-error" || it["kind"] == "data-lost";
    assert_eq!(findings(reporter).into_iter().find(is_about_start), None);
    check_failures(node, reporter);
    check_slow_script(node, reporter);
}
