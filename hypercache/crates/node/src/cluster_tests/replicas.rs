//! Replication tests.

mod reads_and_repair;
mod restarts;

use hypercache_cluster::map::{MemberStatus, PartitionId};
use hypercache_cluster::metadata::Change;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// A random operation on a few keys, covering the different kinds of write.
fn change(random: &mut StdRng) -> Vec<String> {
    let mut key = || format!("k{}", random.random_range(0..40));
    let (a, b, c) = (key(), key(), key());
    let one = |text: String| vec![text];
    match random.random_range(0..20) {
        0 => one(format!("SET {a} {b}")),
        1 => one(format!("INCR n{a}")),
        2 => one(format!("APPEND {a} x")),
        3 => one(format!("DEL {a} {b} {c}")),
        4 => one(format!("MSET {a} 1 {b} 2 {c} 3")),
        5 => one(format!("RPUSH l{a} {b} {c}")),
        6 => one(format!("SADD s{a} {a} {b} {c}")),
        7 => one(format!("SPOP s{a}")),
        8 => one(format!("ZADD z{a} 1 {b} 2 {c}")),
        9 => one(format!("HSET h{a} {b} 1 {c} 2")),
        10 => one(format!("SET {a} {b} EX 1000")),
        11 => one(format!("PERSIST {a}")),
        12 => one(format!("LPOP l{a}")),
        13 => one(format!("XADD x{a} * f {b}")),
        14 => [
            "MULTI".to_owned(),
            format!("SET {{{a}}}1 {b}"),
            format!("RPUSH {{{a}}}2 {c}"),
            "EXEC".to_owned(),
        ]
        .into(),
        15 => one(format!("EVAL return(redis.call('INCRBY',KEYS[1],ARGV[1])) 1 n{a} 7")),
        16 => one(format!("GETDEL {b}")),
        17 => one(format!("GET {a}")),
        18 => one(format!("SRANDMEMBER s{a}")),
        _ => one(format!("HINCRBY h{a} {b} 3")),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_does_not_lead_by_a_map_that_is_older_than_its_last_leader() {
    let group = Group::start(2, |_| {}).await;
    let map = group.map();
    let (id, partition) = map.partitions().next().unwrap();
    let leader = partition.leader.unwrap();
    let successor = *partition.replicas.iter().find(|node| **node != leader).unwrap();
    let replication = group.replication(successor);
    // The successor's stream is already past the generation that the failover will assign.
    let later = partition.generation + 100;
    replication.stream(id).unwrap().state().generation = later;
    group.isolate(leader.0).await;
    group.until(|map| map.get(id).unwrap().leader == Some(successor)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let stream = replication.stream(id).unwrap();
    assert_eq!((stream.leads(), stream.is_open(), stream.state().generation), (false, false, later));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn an_acknowledged_write_is_on_every_in_sync_replica() {
    for factor in [2, 3] {
        // One store also writes to the WAL, on the leader and on the replicas.
        let with_log = |config: &mut Config| {
            config.stores[1].persistence.mode = config::PersistenceMode::AofOnly;
            config.stores[1].persistence.fsync = config::Fsync::Always;
        };
        let group = Group::start(factor, with_log).await;
        let mut random = StdRng::seed_from_u64(factor.into());
        let mut keys = 0;
        for round in 0..40 {
            let mut client = group.cluster.connect(round % 3).await;
            if round % 5 == 0 {
                client.check(&[("SELECT 1", "+OK")]).await;
            }
            let commands: Vec<String> =
                (0..random.random_range(1..60)).flat_map(|_| change(&mut random)).collect();
            client.send(&commands).await;
            for command in &commands {
                let reply = client.read().await;
                let is_fault = reply.starts_with('-')
                    && !reply.starts_with("-WRONGTYPE")
                    && !reply.contains("not an integer");
                assert!(!is_fault, "{command}: {reply}");
            }
            keys = group.check_replicas();
        }
        assert!(keys > 50, "{keys}");
        let mut client = group.cluster.connect(0).await;
        client.check(&[("FLUSHALL", "+OK"), ("DBSIZE", ":0")]).await;
        assert_eq!((group.check_replicas(), group.factor), (0, factor));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_the_loss_of_their_leader() {
    let group = Group::start(2, |_| {}).await;
    let mut client = group.cluster.connect(0).await;
    let sets: Vec<String> = (0..500).map(|number| format!("SET a{number} {number}")).collect();
    client.send(&sets).await;
    for _ in &sets {
        assert_eq!(client.read().await, "+OK");
    }
    group.isolate(1).await;
    let gets: Vec<String> = (0..500).map(|number| format!("GET a{number}")).collect();
    client.send(&gets).await;
    for number in 0..500 {
        assert!(client.read().await.ends_with(&format!(" {number}")), "{number}");
    }
    // Writes continue although some partitions have only one replica left.
    client.send(&sets).await;
    for _ in &sets {
        assert_eq!(client.read().await, "+OK");
    }
    group.reconnect(1);
    group.until_in_sync(2).await;
    assert_eq!(group.check_replicas(), 500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_returning_replica_resumes_or_gets_a_full_sync() {
    let group = Group::start(3, |_| {}).await;
    let mut client = group.cluster.connect(0).await;
    for (round, size) in [(0, 10), (1, 300_000)] {
        group.cluster.network.faults.lock().insert(NodeId(2), Fault::Unreachable);
        let value = "x".repeat(size);
        let keys = (0..100).flat_map(|number| [0, 1].map(|node| key_of(node, &format!("b{round}:"), number)));
        let sets: Vec<String> = keys.map(|key| format!("SET {key} {value}")).collect();
        client.send(&sets).await;
        for set in &sets {
            // Replies wait until the node is dropped from the in-sync set.
            assert_eq!(client.read().await, "+OK", "{}", &set[..10]);
        }
        assert!(group.map().partitions().any(|(_, partition)| partition.in_sync.len() == 2));
        group.cluster.network.faults.lock().clear();
        group.until_in_sync(3).await;
        assert_eq!(group.check_replicas(), 200 * (round + 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_request_fails_during_a_leader_handover() {
    let group = Group::start(2, |_| {}).await;
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let mut clients = Vec::new();
    for index in 0..3 {
        let (mut client, stop) = (group.cluster.connect(index).await, Arc::clone(&stop));
        clients.push(tokio::spawn(async move {
            let mut rounds = 0;
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                rounds += 1;
                let commands: Vec<String> = (0..32).map(|number| format!("INCR c{index}:{number}")).collect();
                client.send(&commands).await;
                for command in &commands {
                    assert_eq!(client.read().await, format!(":{rounds}"), "{command}");
                }
            }
            rounds
        }));
    }
    for node in [1, 2, 0] {
        // The node hands over all its partitions, as before a planned stop.
        group.apply(Change::Stand { node: NodeId(node), standing: MemberStatus::Draining });
        group
            .until(|map| {
                map.partitions()
                    .all(|(_, partition)| partition.leader.is_some_and(|leader| leader != NodeId(node)))
            })
            .await;
        group.apply(Change::Stand { node: NodeId(node), standing: MemberStatus::Up });
    }
    group.until_settled().await;
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    for client in clients {
        assert!(client.await.unwrap() > 0);
    }
    group.until_in_sync(2).await;
    assert_eq!(group.check_replicas(), 96);
}
