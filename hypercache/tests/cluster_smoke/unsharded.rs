//! The placement and recovery of unsharded stores.

use hypercache_test_support::{Cluster, wait_for, wait_until};

use crate::support::cluster::unsharded::{assert_filled, fill};
use crate::support::databases::expect;

#[test]
fn keys_and_flushes_survive_a_failover_a_full_sync_and_a_crash_of_all_nodes() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).persistence("aof_only").start();
    let first = cluster.leader_of("default", 0);
    let other = (first + 1) % 3;
    fill(&cluster[other], "0", "flushed");
    fill(&cluster[other], "3", "kept");
    expect(&mut cluster[other].client(), &[("FLUSHDB", "OK")]);

    cluster.fail_over(first);
    fill(&cluster[other], "0", "second");
    cluster.wipe(first);
    cluster.start(first);
    cluster.wait_until_in_sync();
    wait_until("the new node votes", || {
        let status = cluster[first].status();
        status["nodes"].as_array().unwrap().iter().all(|node| node["votes"] == true)
    });

    cluster.kill_all();
    // One of the two has only what the full sync gave it.
    for index in [first, other] {
        cluster.start(index);
    }
    wait_for("a quorum serves", || cluster[first].healthy_status());
    assert_filled(&cluster[first], "0", "second");
    assert_filled(&cluster[other], "3", "kept");
}
