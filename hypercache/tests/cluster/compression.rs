//! Each node compresses by itself, and must hold whatever its leader holds.

use std::ops::Range;

use hypercache_test_support::{Cluster, TestNode, text, wait_until, wire};

use crate::support::compression::{
    LIMIT, TOLERATED, TWICE_THE_LIMIT, WRITE_BYTES_MAX, assert_fits, assert_within, compressed_keys, fill,
    for_tests, info, keys, limited, order, pipelined, read, used, used_without_dictionaries,
    wait_for_compressed_keys, write,
};

/// Three replicas of unsharded stores. The nodes have these limits.
fn start(policy: &str, limits: [u64; 3]) -> Cluster {
    let mut cluster = Cluster::builder().factor(3).sharded(false).persistence("aof_only").build();
    for (index, limit) in limits.into_iter().enumerate() {
        cluster.configure(|options| options.yaml(&for_tests(&limited(policy, limit))));
        cluster.start(index);
    }
    cluster.wait_until_settled();
    cluster
}

/// Every running node has `count` of the keys, within the limit and its tolerance for another dictionary.
#[track_caller]
fn assert_all_hold(cluster: &Cluster, numbers: &Range<u64>, count: u64) {
    for node in cluster.running() {
        let mut client = node.client();
        assert_eq!(client.text("READONLY"), "OK");
        assert_eq!(read(&mut client, order, numbers.clone()), count);
        assert_within(node, TOLERATED);
    }
}

#[track_caller]
fn wait_for_full_sync(replica: &TestNode) {
    wait_until("a full sync has ended", || replica.events().iter().any(|it| it == "replication-copy-taken"));
}

fn resync_and_fail_over_when_full(policy: &str) {
    let mut cluster = start(policy, [LIMIT; 3]);
    let leader = cluster.leader_of("default", 0);
    let (numbers, replica) = (fill(&cluster[leader], order), (leader + 1) % 3);
    wait_until("the leader fits", || used(&cluster[leader]) <= LIMIT + WRITE_BYTES_MAX);
    let fits = |node: &TestNode| used_without_dictionaries(&node.query("INFO memory")) <= TOLERATED;
    wait_until("the replicas fit", || cluster.running().all(fits));
    let count = keys(&cluster[leader]);
    assert!(count > TWICE_THE_LIMIT, "only {count} keys fit");
    assert_all_hold(&cluster, &numbers, count);

    cluster.kill(replica);
    cluster.wipe(replica);
    cluster.start(replica);
    cluster[replica].wait_until_ready();
    wait_for_full_sync(&cluster[replica]);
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

/// The node with the large limit loads its partitions uncompressed, while the others must compress the same keys.
#[test]
fn a_restart_evicts_nothing_because_one_leader_has_room_for_uncompressed_values() {
    let mut cluster = Cluster::builder().factor(2).sharded(true).persistence("aof_only").build();
    let start_all = |cluster: &mut Cluster| {
        for (index, limit) in [16 * LIMIT, LIMIT, LIMIT].into_iter().enumerate() {
            cluster.configure(|options| options.yaml(&for_tests(&limited("lru", limit))));
            cluster.start(index);
        }
        cluster.wait_until_settled();
    };
    start_all(&mut cluster);
    let numbers = fill(&cluster[1], order);
    // This leaves room for a worse dictionary after the restart.
    let deletions = numbers.clone().step_by(6).map(|number| wire(&["DEL", &order(number).0]));
    pipelined(&mut cluster[0].client(), deletions);
    cluster.wait_until_in_sync();
    let before = keys(&cluster[0]);
    cluster.stop_all();
    start_all(&mut cluster);
    wait_until("the large node has compressed for the others", || compressed_keys(&cluster[0]) > 0);
    assert_eq!(read(&mut cluster[0].client(), order, numbers), before);
}

/// The nodes have room for two compressed copies of the data, but not for an uncompressed one.
#[test]
fn a_store_is_resharded_if_its_compressed_data_fits() {
    let (cluster, count) = (start("none", [2 * LIMIT; 3]), TWICE_THE_LIMIT);
    let node = &cluster[0];
    write(node, order, 0..count);
    cluster.running().for_each(|node| wait_for_compressed_keys(node, count));
    assert_reshards(&cluster, count);
}

/// Below half of the limit, nothing is compressed in the background.
#[test]
fn a_store_is_compressed_to_be_resharded() {
    let (cluster, mut count) = (start("none", [2 * LIMIT; 3]), 0);
    while used(&cluster[0]) < 2 * LIMIT * 46 / 100 {
        write(&cluster[0], order, count..count + 10);
        count += 10;
    }
    assert_reshards(&cluster, count);
}

#[track_caller]
fn assert_reshards(cluster: &Cluster, count: u64) {
    let node = &cluster[0];
    assert_eq!(node.query("STORE ALTER default SHARDED YES"), "OK");
    cluster.wait_for_status("the migration has ended", |status| status["migrations"][0].is_null());
    wait_until("the store is sharded", || {
        crate::support::databases::setting(node, "default", "sharded") == "yes"
    });
    assert_eq!(read(&mut node.client(), order, 0..count), count);
}

/// One replica differs and needs a full sync. The other must stay in sync, or the repair would be refused.
#[test]
fn a_full_sync_waits_for_the_repair_of_a_damaged_value() {
    let cluster = start("none", [LIMIT; 3]);
    let leader = cluster.leader_of("default", 0);
    let (leader, replica) = (&cluster[leader], &cluster[(leader + 1) % 3]);
    cluster.running().for_each(|node| assert_eq!(node.query("DEBUG COMPRESSION FORCE"), "OK"));
    write(leader, order, 0..400);
    for (node, numbers) in [(leader, 0..200), (replica, 200..400)] {
        wait_for_compressed_keys(node, 400);
        let commands = numbers.map(|number| wire(&["DEBUG", "COMPRESSION", "DAMAGE", &order(number).0]));
        assert!(pipelined(&mut node.client(), commands).iter().all(|reply| text(reply) == "OK"));
    }
    crate::support::compression::damage::wait_for_failure(leader, "replication-copy-failed");
    write(leader, order, 0..200);
    wait_for_full_sync(replica);
    cluster.wait_until_in_sync();
    assert_all_hold(&cluster, &(0..400), 400);
}
