//! A replica's way back to the in-sync set, and leaders whose disk or replicas are slow.

use std::sync::mpsc;
use std::thread::JoinHandle;

use hypercache_test_support::{Cluster, ClusterBuilder, Disk, STABLE_LEADERS, TestNode, text, wait_until};

use super::memory::metric;
use super::routine::{count_events, roles, unsharded};

const SPOOL_MAX_SIZE: &str = "HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE";

/// Writes values of 20 KB.
fn fill(node: &TestNode, keys: usize) {
    let (mut client, value) = (node.client(), "v".repeat(20_000));
    (0..keys)
        .for_each(|key| assert_eq!(text(&client.command(&["SET", &format!("key:{key}"), &value])), "OK"));
}

fn state(cluster: &Cluster, observer: usize, node: usize) -> String {
    let status = cluster[observer].status();
    status["partitions"][0]["states"][Cluster::name(node)].as_str().unwrap_or_default().to_owned()
}

fn full_syncs(cluster: &Cluster) -> usize {
    let events = ["replication-copy-sent", "replication-copy-repeated", "replication-copy-failed"];
    cluster.running().flat_map(|node| events.map(|event| count_events(node, event))).sum()
}

/// Writes 10 KB values as fast as the node accepts them. Each write adds one small key.
struct Writer(mpsc::Sender<()>, JoinHandle<usize>);

impl Writer {
    fn start(node: &TestNode) -> Self {
        let (mut client, (stop, stopped)) = (node.client(), mpsc::channel());
        let write = move || {
            // The throttle always allows 20 writes per second. Those must fit during a slow sync.
            let (value, mut writes) = ("w".repeat(10_000), 0);
            while stopped.try_recv() == Err(mpsc::TryRecvError::Empty) {
                writes += 1;
                let reply = client.command(&["MSET", "large", &value, &format!("write:{writes}"), "1"]);
                assert_eq!(text(&reply), "OK");
            }
            writes
        };
        Self(stop, std::thread::spawn(write))
    }

    /// Returns the number of keys that it has added.
    fn stop(self) -> usize {
        drop(self.0);
        1 + self.1.join().unwrap()
    }
}

/// Makes a node the leader of everything, and returns its number of keys.
fn keys_on(cluster: &Cluster, node: usize) -> usize {
    for other in (0..cluster.size()).filter(|index| *index != node) {
        cluster[other].post(&format!("/api/cluster/nodes/{}/drain", Cluster::name(other))).success();
    }
    cluster.wait_for_partitions("the node leads", |partition| partition["leader"] == Cluster::name(node));
    cluster[node].query("DBSIZE").parse().unwrap()
}

#[test]
fn a_replica_that_missed_more_than_the_backlog_catches_up_from_the_spool() {
    let sharded = Cluster::builder().factor(3).persistence("aof_only").yaml("cluster: {partitions: 2}");
    for (options, restarts) in
        [(unsharded("aof+snapshot"), true), (unsharded("disabled"), false), (sharded, true)]
    {
        let mut cluster = options.start();
        // Stop the leader, so that its successor has never heard from it as a replica.
        let [away, other, _] = roles(&cluster);
        fill(&cluster[other], 100);
        if restarts {
            cluster.stop(away);
        } else {
            cluster[away].freeze();
        }
        wait_until("the node is down", || state(&cluster, other, away) == "down");
        wait_until("writes resume", || {
            (0..100).all(|key| cluster[other].query(&format!("DEL key:{key}")).len() == 1)
        });
        fill(&cluster[other], 1000);
        let spooled = |node: &TestNode| metric(node, "hypercache_replication_spool_bytes");
        wait_until("the writes are spooled", || {
            (0..3).any(|node| node != away && spooled(&cluster[node]) > 0)
        });

        if restarts {
            cluster.start(away)
        } else {
            cluster[away].resume()
        }
        cluster.wait_until_settled();
        assert_eq!(full_syncs(&cluster), 0);
        cluster.wait_for_event("replication-spool-sent");
        wait_until("the catch-up is counted", || {
            cluster.running().any(|node| metric(node, "hypercache_replication_catch_ups_total") > 0)
        });
        wait_until("the spools are deleted", || cluster.running().all(|node| spooled(node) == 0));
        assert_eq!(keys_on(&cluster, away), 1000);
    }
}

#[test]
fn a_full_sync_converges_under_writes_even_if_the_spool_is_too_small_for_them() {
    let options = unsharded("disabled").yaml(STABLE_LEADERS).flags(&["--memory-limit", "256MB"]);
    let mut cluster = options.env(SPOOL_MAX_SIZE, "1MB").start();
    let [leader, restarted, _] = roles(&cluster);
    fill(&cluster[leader], 3000);
    cluster.stop(restarted);
    let writer = Writer::start(&cluster[leader]);
    cluster.wait_for_event("replication-spool-overrun");
    cluster.start(restarted);
    cluster[restarted].wait_until_ready();
    assert_eq!(state(&cluster, restarted, restarted), "in_sync");
    let keys = 3000 + writer.stop();
    cluster.wait_for_event("replication-copy-sent");
    assert_eq!(full_syncs(&cluster), 1);
    assert_eq!(keys_on(&cluster, restarted), keys);
}

/// A cluster whose only replica has stopped with 1,500 keys, and needs a full sync to get the other 500.
fn with_stale_replica(options: ClusterBuilder) -> (Cluster, usize, usize) {
    let mut cluster = options.factor(2).env(SPOOL_MAX_SIZE, "0").start();
    let leader = cluster.leader_of("default", 0);
    let replica = (0..3).find(|node| *node != leader && state(&cluster, leader, *node) == "in_sync").unwrap();
    fill(&cluster[leader], 1500);
    cluster.stop(replica);
    fill(&cluster[leader], 2000);
    // Even without a spool, the leader keeps the writes for a replica that returns within a second.
    cluster.wait_for_event("replication-spool-overrun");
    (cluster, leader, replica)
}

#[test]
fn a_replica_has_its_old_data_or_the_new_if_its_leader_is_lost_during_a_full_sync() {
    for extension in ["tmp", "sync1"] {
        let (mut cluster, leader, replica) = with_stale_replica(unsharded("aof+snapshot"));
        let directory = cluster.data_dir(replica).join("full-sync");
        let files = || std::fs::read_dir(&directory).into_iter().flatten().map(|file| file.unwrap().path());
        cluster.start(replica);
        // A fast machine may finish the sync between two checks.
        let keys = |node: &TestNode| metric(node, "hypercache_memory_replica_bytes") / 20_000;
        wait_until("the sync is under way", || {
            let is_loading = extension == "tmp" || keys(&cluster[replica]) < 1500;
            files().any(|file| file.extension().unwrap() == extension) && is_loading
                || state(&cluster, leader, replica) == "in_sync"
        });
        cluster.kill_all();
        cluster.wipe(leader);
        cluster.start_all();
        cluster.wait_for_status("the empty node has reported", |status| {
            let partition = &status["partitions"][0];
            partition["unavailable"].as_str().is_some_and(|reason| reason.contains("0 keys (missing)"))
                || partition["leader"] == Cluster::name(replica)
        });
        cluster[replica].cli(&["cluster", "recover", "--accept-data-loss"]).success();
        cluster.wait_until_in_sync();
        let keys: usize = cluster[replica].query("DBSIZE").parse().unwrap();
        assert!(keys == 1500 || keys == 2000, "{keys} keys after a crash with a .{extension} file");
        assert_eq!(files().count(), 0);
    }
}

#[test]
fn a_replica_that_cannot_stage_a_full_sync_loads_it_directly() {
    let (mut cluster, _, replica) = with_stale_replica(unsharded("aof_only"));
    std::fs::write(cluster.data_dir(replica).join("full-sync"), "not a directory").unwrap();
    cluster.start(replica);
    cluster.wait_until_in_sync();
    cluster.wait_for_event("replication-staging-skipped");
    assert_eq!(keys_on(&cluster, replica), 2000);
}

#[test]
fn a_leader_with_a_stalled_disk_hands_over_and_reports_why() {
    for fsync in ["periodic", "always"] {
        // One of the stores is led by the Raft leader.
        let stores = "stores: [{name: default}, {name: second}, {name: third}]";
        let cluster = unsharded("aof_only").yaml(stores).flags(&["--fsync", fsync]).faults().start();
        for (index, store) in ["default", "second", "third"].into_iter().enumerate() {
            let leader = cluster.leader_of(store, 0);
            let other = (leader + 1) % 3;
            let write = || {
                let mut client = cluster[other].client();
                assert_eq!(client.text(&format!("SELECT {index}")), "OK");
                client.try_text("INCR writes").is_some_and(|reply| reply.parse::<u64>().is_ok())
            };
            cluster.set_disk(leader, Disk::StalledFsync);
            wait_until("another node accepts writes", || {
                write() && cluster.leader_of(store, other) != leader
            });
            let health = cluster[leader].get("/health").json();
            assert_ne!(health["status"], "ok");
            assert!(health["checks"]["disk_error"].as_str().unwrap().contains("stalled"), "{health}");
            let status = || cluster[other].cli(&["cluster", "status"]).stdout;
            wait_until("the status says why", || status().contains("the disk is stalled"));

            cluster.set_disk(leader, Disk::Healthy);
            cluster.wait_until_settled();
        }
        cluster.wait_for_event("replication-disk-unhealthy");
    }
}

#[test]
fn a_read_stops_waiting_for_a_stalled_fsync_when_the_leader_has_handed_over() {
    let cluster = unsharded("aof_only").flags(&["--fsync", "always"]).faults().start();
    let [leader, other, _] = roles(&cluster);
    let mut writer = cluster[leader].client();
    assert_eq!(writer.text_when_served("SET key value"), "OK");
    // The node goes on leading its partitions of this store.
    assert_eq!(writer.text_when_served("STORE CREATE single SHARDED yes REPLICAS 1"), "1");
    cluster.set_disk(leader, Disk::StalledFsync);
    writer.send("INCR writes\r\n");
    wait_until("the leader has handed over", || {
        // The connection may be closed, but a timeout fails the test.
        cluster[leader].client().try_text("GET key");
        cluster.leader_of("default", other) != leader
    });
    assert_eq!(cluster[other].client().text_when_served("GET key"), "value");
}

#[test]
fn replicas_that_apply_a_slow_script_stay_in_sync() {
    let cluster = unsharded("disabled").yaml(STABLE_LEADERS).start();
    let [leader, other, _] = roles(&cluster);
    let mut client = cluster[leader].client();
    let members = "for i = 1, 2000 do redis.call('ZADD', KEYS[1], i, i) end";
    client.command(&["EVAL", members, "1", "members"]);
    // The replicas repeat each command, so they need about as long as the leader.
    let slow = "local start = redis.call('TIME')[1]
        repeat redis.call('ZUNIONSTORE', KEYS[2], 1, KEYS[1]) until redis.call('TIME')[1] - start >= 3
        return redis.call('ZCARD', KEYS[2])";
    let version = cluster[leader].status()["map_version"].take();
    assert_eq!(text(&client.command(&["EVAL", slow, "2", "members", "union"])), "2000");
    assert_eq!(cluster[other].query("SET other 1"), "OK");
    assert_eq!(cluster[leader].status()["map_version"], version, "the in-sync set has changed");
}

#[test]
fn replicas_stay_in_sync_while_a_script_blocks_the_thread_that_sends_to_them() {
    let cluster = unsharded("disabled").yaml(STABLE_LEADERS).start();
    let [leader, ..] = roles(&cluster);
    let (mut client, version) = (cluster[leader].client(), cluster[leader].status()["map_version"].take());
    // A script that writes and has no loop stays on the I/O thread. The search takes quadratic time.
    let script = "redis.call('INCR', KEYS[1]) return string.find(string.rep('a', ARGV[1]), 'a-b') or 'done'";
    let (mut length, mut took) = (4000, std::time::Duration::ZERO);
    while took.as_millis() < 1500 {
        // Frequent writes move the senders to the client's thread. The last one is unsent when the script begins.
        (0..100).for_each(|_| assert_eq!(client.text("SET key 1"), "OK"));
        let commands: [&[&str]; 2] =
            [&["SET", "key", "2"], &["EVAL", script, "1", "counter", &length.to_string()]];
        let began = std::time::Instant::now();
        client.send(commands.map(hypercache_test_support::wire).concat());
        assert_eq!([text(&client.reply()), text(&client.reply())], ["OK", "done"]);
        (length, took) = (length * 3 / 2, began.elapsed());
    }
    assert_eq!(cluster[leader].status()["map_version"], version, "the in-sync set has changed");
}

#[test]
fn a_script_stays_atomic_when_its_replicas_are_dropped() {
    // Raft needs a quorum without the two replicas.
    let cluster = unsharded("disabled").size(5).start();
    let leader = cluster.leader_of("default", 0);
    let replicas: Vec<_> =
        (0..5).filter(|node| *node != leader && state(&cluster, leader, *node) == "in_sync").collect();
    let mut client = cluster[leader].client();
    let script = "local start = redis.call('TIME')[1]
        redis.call('APPEND', KEYS[1], 'first')
        repeat until redis.call('TIME')[1] - start >= 4
        return redis.call('APPEND', KEYS[1], '-last')";
    // The unacknowledged write makes the leader drop the replicas while the script runs.
    replicas.iter().for_each(|node| cluster[*node].freeze());
    let mut earlier = cluster[leader].client();
    earlier.send(hypercache_test_support::wire(&["SET", "earlier", "1"]));
    client.send(hypercache_test_support::wire(&["EVAL", script, "1", "key"]));
    wait_until("the replicas are dropped", || state(&cluster, leader, replicas[0]) != "in_sync");
    // The second write must come while the replicas are out. A slow machine cannot fail the assertion.
    std::thread::sleep(std::time::Duration::from_secs(4));
    replicas.iter().for_each(|node| cluster[*node].resume());
    let reply = text(&client.reply());
    cluster.wait_until_in_sync();
    let expected = if reply == "10" { "10" } else { "0" };
    assert_eq!(cluster[leader].query("STRLEN key"), expected, "{reply}");
}

#[test]
fn a_terminated_node_is_reported_as_a_planned_stop() {
    let mut cluster = unsharded("disabled").start();
    // The event can be lost in a Raft election, so each node gets a turn.
    let is_reported = (0..3).any(|away| {
        cluster.stop(away);
        wait_until("the node is down", || state(&cluster, (away + 1) % 3, away) == "down");
        cluster.start(away);
        cluster.wait_until_settled();
        cluster
            .running()
            .flat_map(|node| node.lines("node"))
            .any(|line| line["event.reason"] == "planned_stop")
    });
    assert!(is_reported);
}
