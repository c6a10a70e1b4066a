//! Leaders that fail repeatedly, or only in part.

use std::time::Duration;

use hypercache_test_support::{Cluster, Disk, STABLE_LEADERS, member_state, text, wait_until, wire};

use super::reachability::raft_roles;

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

/// The node is the only in-sync replica of some new partitions, and cannot record that.
#[test]
fn a_crash_as_a_migration_begins_blocks_no_partition() {
    let mut cluster = Cluster::builder().faults().persistence("aof_only").yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let [healthy, crashed, _] = raft_roles(&cluster);
    let (mut client, key) = (cluster[healthy].client(), cluster.tag_led_by(crashed));
    assert_eq!(client.text_when_served(&format!("SET {key} 1")), "OK");
    cluster.set_disk(crashed, Disk::FailingWrites);
    client.send(wire(&["STORE", "ALTER", "default", "REPLICAS", "2"]));
    wait_until("the migration has begun", || !cluster[healthy].status()["migrations"][0].is_null());
    cluster.kill(crashed);
    cluster.set_disk(crashed, Disk::Healthy);
    cluster.start(crashed);
    cluster.wait_for_status("the migration has ended", |status| status["migrations"][0].is_null());
    cluster.wait_until_settled();
    assert_eq!(cluster[healthy].client().text_when_served(&format!("GET {key}")), "1");
    assert!(cluster.running().all(|node| !node.events().contains(&"cluster-data-lost".to_owned())));
}

#[test]
fn a_read_of_a_write_that_cannot_be_confirmed_fails_instead_of_waiting() {
    let mut cluster = Cluster::builder().size(5).factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    cluster.wait_until_settled();
    let leader = cluster.leader_of("default", 0);
    assert_eq!(cluster[leader].client().text_when_served("SET key 1"), "OK");
    let status = cluster[leader].status();
    let in_sync = status["partitions"][0]["in_sync"].as_array().unwrap();
    let replicas: Vec<usize> =
        (0..5).filter(|index| *index != leader && in_sync.contains(&Cluster::name(*index).into())).collect();
    cluster.kill_nodes(&replicas);
    // The writes that arrive before the replicas are dropped get no reply.
    wait_until("writes are refused", || {
        let mut writer = cluster[leader].client();
        writer.set_timeout(Duration::from_secs(1));
        writer.send(wire(&["SET", "key", "2"]));
        writer.read_reply().is_ok_and(|reply| text(&reply).starts_with("NOREPLICAS"))
    });
    wait_until("the leader has a lease", || cluster[leader].healthy_status().is_some());
    let reads = ["DBSIZE", "GET key", "EVAL_RO return(redis.call('GET',KEYS[1])) 1 key"];
    let replies = reads.map(|read| cluster[leader].client().text(read));
    cluster.start_nodes(&replicas);
    cluster.wait_until_in_sync();
    let value = cluster[leader].client().text_when_served("GET key");
    // On a busy machine, no write may have come in time, or an election may have settled it.
    for (reply, expected) in replies.iter().zip(["1", &value, &value]) {
        assert!(reply.starts_with("CLUSTERDOWN") || reply == expected, "{replies:?} {value}");
    }
}

#[test]
fn a_leader_hands_over_before_it_stops() {
    let mut cluster = Cluster::builder().factor(3).sharded(false).yaml(STABLE_LEADERS).start();
    let leader = cluster.leader_of("default", 0);
    assert_eq!(cluster[leader].client().text_when_served("SET key 1"), "OK");
    cluster.wait_until_settled();
    let log = cluster[leader].stop().stdout;
    let (_, stopping) = log.split_once("node-stopping").unwrap();
    assert!(stopping.contains("replication-handed-over"), "{stopping}");
    assert_eq!(cluster.any().client().text_when_served("GET key"), "1");
}
