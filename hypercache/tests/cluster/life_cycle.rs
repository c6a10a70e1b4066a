//! A replica's way back to the in-sync set, and leaders whose disk or replicas are slow.

use std::sync::mpsc;
use std::thread::JoinHandle;

use hypercache_test_support::{Cluster, Disk, STABLE_LEADERS, TestNode, text, wait_until};

#[cfg(target_os = "linux")]
use crate::support::cluster::routine::{count_events, roles, unsharded};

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
            // The throttle always allows 20 writes per second, so the values must be small enough for that rate during
            // a slow sync.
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

    /// Stops the writer, and returns the number of keys that it has added.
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
    assert_eq!(writer.text_when_served("STORE CREATE single SHARDED yes REPLICAS 1 INDEX 1"), "1");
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
fn replicas_stay_in_sync_while_a_script_blocks_the_thread_that_sends_to_them() {
    let cluster = unsharded("disabled").yaml(STABLE_LEADERS).start();
    let [leader, ..] = roles(&cluster);
    let (mut client, version) = (cluster[leader].client(), cluster[leader].status()["map_version"].take());
    // A script that writes and has no loop stays on the I/O thread. The search takes quadratic time.
    let script = "redis.call('INCR', KEYS[1]) return string.find(string.rep('a', ARGV[1]), 'a-b') or 'done'";
    let (mut length, mut took) = (4000, std::time::Duration::ZERO);
    while took.as_millis() < 1500 {
        // Frequent writes move the replication senders to the client's thread. The last write is unsent when the script
        // begins.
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
