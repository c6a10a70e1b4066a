//! Leaders that fail repeatedly, or only in part.

use hypercache_test_support::Cluster;
use hypercache_test_support::member_state;
use hypercache_test_support::wait_until;
use hypercache_test_support::wire;

#[test]
fn a_leader_that_keeps_freezing_returns_more_and_more_slowly() {
    let cluster = Cluster::builder().factor(3).sharded(false).yaml("cluster: {election_timeout: 2s}").start();
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    let other = (leader + 1) % 3;
    for _ in 0..3 {
        cluster[leader].freeze();
        wait_until("the leader is down", || {
            member_state(&cluster[other].status(), &Cluster::name(leader)) == "down"
        });
        cluster[leader].resume();
        cluster.wait_until_settled();
    }
    wait_until("two different delays are logged", || {
        let lines = cluster.running().flat_map(|node| node.lines("node"));
        let delays: Vec<u64> = lines
            .filter(|line| line["event.action"] == "replication-handover-delayed")
            .map(|line| line["event.duration"].as_u64().unwrap())
            .collect();
        delays.iter().min() < delays.iter().max()
    });
}

/// Its proposals still reach the Raft leader, so it could drop its healthy replica before its lease expires.
#[test]
fn a_leader_that_hears_nothing_leaves_its_only_replica_in_sync() {
    let builder = Cluster::builder().faults().factor(2).sharded(false);
    let cluster = builder.yaml("cluster: {election_timeout: 3s}").start();
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let mut client = cluster[leader].client();
    assert_eq!(client.text_when_served("SET before 1"), "OK");
    others.into_iter().for_each(|from| cluster.cut(from, leader));
    client.send(wire(&["SET", "during", "1"]));
    wait_until("the replica leads", || cluster.leader_of("default", others[0]) != leader);
    assert_eq!(cluster[others[0]].client().text_when_served("GET before"), "1");
}
