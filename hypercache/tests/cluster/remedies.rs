//! A finding's remedy, sent exactly as `DIAGNOSE` prints it, stops the culprit and no other client.

use hypercache_test_support::{Cluster, STABLE_LEADERS};

use crate::support::remedies::{check_flush, check_protection};

#[test]
fn remedies_work_through_nodes_that_do_not_lead() {
    let cluster = Cluster::builder().sharded(false).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    let (node, reporter) = (&cluster[(leader + 1) % 3], &cluster[(leader + 2) % 3]);
    check_flush(node, reporter);
    check_protection(node, reporter);
}
