//! Disk, network and memory faults.

use hypercache_test_support::wait_until;

use crate::support::faults::assert_leader_is_replaced;

#[test]
fn an_isolated_leader_is_replaced_and_serves_no_stale_value() {
    assert_leader_is_replaced(
        |cluster, leader| cluster.isolate(&[leader]),
        |cluster, leader| {
            wait_until("its gossip reaches no peer", || {
                cluster[leader].status()["sighted"].as_array().unwrap().len() == 1
            });
            let reply = cluster[leader].client().try_text("GET counter");
            assert!(reply.as_ref().is_none_or(|reply| reply.starts_with("CLUSTERDOWN")), "{reply:?}");
            cluster.heal();
        },
    );
}
