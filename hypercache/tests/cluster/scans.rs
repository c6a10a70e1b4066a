//! A scan that completes returns every element, whatever happens between its pages.

use hypercache_test_support::Cluster;

use crate::support::scans::assert_complete;

#[test]
fn scans_continue_under_a_new_leader() {
    let mut cluster = Cluster::builder().sharded(false).factor(3).start();
    let leader = cluster.leader_of("default", 0);
    let stop = |cluster: &mut Cluster| {
        cluster.wait_until_in_sync();
        cluster.stop(leader);
    };
    assert_complete(&mut cluster, (leader + 1) % 3, &[&stop]);
}

#[test]
fn scans_of_a_sharded_store_continue_after_a_failover_and_a_return() {
    let mut cluster = Cluster::builder().sharded(true).factor(3).start();
    let fail = |cluster: &mut Cluster| {
        cluster.wait_until_in_sync();
        cluster.fail_over(1);
    };
    let start = |cluster: &mut Cluster| {
        cluster.start(1);
        cluster.wait_until_settled();
    };
    assert_complete(&mut cluster, 0, &[&fail, &start]);
}
