//! Each node compresses by itself, and must hold whatever its leader holds.

use hypercache_test_support::Cluster;

use super::*;

/// Three replicas of unsharded stores. The nodes have these limits.
fn start(policy: &str, limits: [u64; 3]) -> Cluster {
    let mut cluster = Cluster::builder().factor(3).sharded(false).persistence("aof_only").build();
    for (index, limit) in limits.into_iter().enumerate() {
        cluster.configure(|options| options.yaml(&for_tests(&limited(policy, limit))));
        cluster.start(index);
    }
    cluster.wait_until_settled();
    cluster.wait_for_status("all nodes support compression", |status| {
        status["feature_level"] == hypercache::cluster::features::SUPPORTED
    });
    cluster
}

/// Every running node has `count` of the keys, within the limit.
#[track_caller]
fn assert_all_hold(cluster: &Cluster, numbers: &Range<u64>, count: u64) {
    for node in cluster.running() {
        let mut client = node.client();
        assert_eq!(client.text("READONLY"), "OK");
        assert_eq!(read(&mut client, order, numbers.clone()), count);
        assert!(used(node) <= LIMIT + WRITE_BYTES_MAX, "{}", node.query("INFO memory"));
    }
}

fn resync_and_fail_over_when_full(policy: &str) {
    let mut cluster = start(policy, [LIMIT; 3]);
    let leader = cluster.leader_of("default", 0);
    let (numbers, replica) = (fill(&cluster[leader], order), (leader + 1) % 3);
    wait_until("all nodes fit", || cluster.running().all(|node| used(node) <= LIMIT + WRITE_BYTES_MAX));
    let count = keys(&cluster[leader]);
    assert!(count > TWICE_THE_LIMIT, "only {count} keys fit");
    assert_all_hold(&cluster, &numbers, count);

    cluster.kill(replica);
    cluster.wipe(replica);
    cluster.start(replica);
    cluster[replica].wait_until_ready();
    cluster.wait_until_in_sync();
    assert_all_hold(&cluster, &numbers, count);

    cluster.fail_over(cluster.leader_of("default", replica));
    assert_all_hold(&cluster, &numbers, count);
}

#[test]
fn a_full_store_survives_a_full_sync_and_a_failover() {
    resync_and_fail_over_when_full("none");
}

#[test]
fn a_full_cache_survives_a_full_sync_and_a_failover() {
    resync_and_fail_over_when_full("lru");
}

#[test]
fn a_replica_with_the_smallest_limit_compresses_before_its_leader_evicts_or_refuses() {
    for policy in ["none", "lru"] {
        let mut cluster = start(policy, [16 * LIMIT; 3]);
        let leader = cluster.leader_of("default", 0);
        let small = (leader + 1) % 3;
        cluster.configure(|options| options.yaml(&for_tests(&limited(policy, LIMIT))));
        cluster.restart(small);
        cluster[small].wait_until_ready();
        cluster.wait_until_in_sync();
        write(&cluster[leader], order, 0..TWICE_THE_LIMIT);
        assert_eq!(
            read(&mut cluster[small].client(), order, 0..TWICE_THE_LIMIT),
            TWICE_THE_LIMIT,
            "{policy}"
        );
        assert_fits(&cluster[small]);
        assert_eq!(info(&cluster[leader], "evicted_keys"), 0);
    }
}

#[test]
fn a_full_sync_waits_for_the_repair_of_a_damaged_value() {
    let mut cluster = start("none", [LIMIT; 3]);
    let leader = cluster.leader_of("default", 0);
    let replica = (leader + 1) % 3;
    cluster[leader].query("DEBUG COMPRESSION FORCE");
    write(&cluster[leader], order, 0..100);
    cluster.kill(replica);
    cluster.wipe(replica);
    assert_eq!(cluster[leader].query("DEBUG COMPRESSION DAMAGE order:7"), "OK");
    cluster.start(replica);
    damage::wait_for_failure(&cluster[leader], "repl");
    // The leader compares its keys with the other replica, which must stay in sync for the repair.
    wait_until("the full sync has been repeated", || {
        cluster[leader].events().iter().filter(|event| *event == "replication-copy-failed").count() >= 3
    });
    assert_eq!(cluster[leader].client().text_when_served(&format!("SET order:7 {}", order(7).1)), "OK");
    cluster[replica].wait_until_ready();
    cluster.wait_until_in_sync();
    assert_all_hold(&cluster, &(0..100), 100);
}
