//! Reads from replicas, and replicas that have diverged.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_cluster_replication::apply::Apply;
use hypercache_cluster_replication::backlog::Position;
use hypercache_cluster_replication::stream::Stream;
use hypercache_cluster_replication::verify::Verifier;
use hypercache_persistence_files::record;
use hypercache_persistence_files::record::ReplayInputs;

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readonly_clients_read_from_the_local_replica() {
    let group = Group::start(3, |_| {}).await;
    let (mut client, mut port) =
        (group.cluster.connect(0).await, group.cluster.connect_to_cluster_port(0).await);
    let key = key_of(1, "r", 0);
    let (get, calls) = (format!("GET {key}"), || group.cluster.network.calls.lock().clone());
    client.check(&[(&format!("SET {key} 1"), "+OK"), (&format!("HSET h{{{key}}} f 1"), ":1")]).await;
    assert!(port.call(get.clone()).await.starts_with("-MOVED"));
    for client in [&mut client, &mut port] {
        client.check(&[("READONLY", "+OK")]).await;
        let before = calls();
        client
            .check(&[
                (&get, "$1 1"),
                (&format!("HGET h{{{key}}} f"), "$1 1"),
                (&format!("EXISTS {key}"), ":1"),
            ])
            .await;
        assert_eq!(calls(), before, "nothing was forwarded");
    }
    // The leader serves writes, the reads that follow a write in the same batch, and expired keys.
    client
        .check(&[(&format!("SET {key} 2"), "+OK"), (&get, "$1 2"), (&format!("PEXPIRE {key} 1"), ":1")])
        .await;
    while client.call(get.clone()).await != "$-1" {}
    client.check(&[("MULTI", "+OK"), (&get, "+QUEUED"), ("EXEC", "*1 $-1")]).await;
    assert!(port.call(format!("SET {key} 3")).await.starts_with("-MOVED"));
    // A node whose lease has expired may have missed writes.
    client.check(&[(&format!("SET {key} 4"), "+OK")]).await;
    group.cluster.views[0].end_lease();
    let before = calls();
    client.check(&[(&get, "$1 4")]).await;
    assert_ne!(calls(), before);
    group.cluster.views[0].lease_until(Instant::now() + Duration::from_secs(3600));
    client.check(&[("READWRITE", "+OK")]).await;
    port.check(&[("RESET", "+RESET")]).await;
    assert!(port.call(get).await.starts_with("-MOVED"));
}

impl Group {
    /// Verifies all replicas, and waits until they have finished.
    async fn compare(&self) {
        for (id, partition) in self.map().partitions() {
            let replication = self.replication(partition.leader.unwrap());
            let stream = replication.stream(id).unwrap();
            let mut comparison = Verifier::default();
            while !comparison.step(&replication, stream) {}
            until_confirmed(stream).await;
        }
    }

    /// The replication position of each replica.
    fn positions(&self) -> Vec<(NodeId, PartitionId, Position)> {
        let map = self.map();
        let replicas = map
            .partitions()
            .flat_map(|(id, partition)| partition.in_sync.iter().map(move |node| (*node, id)));
        replicas
            .map(|(node, id)| (node, id, self.replication(node).stream(id).unwrap().state().backlog.last()))
            .collect()
    }

    /// Sends commands to the replicas of a key's partition without running them on the leader.
    fn diverge(&self, key: &str, requests: &[&str]) {
        let id = self.partition_of(key);
        let replication = self.replication(self.map().get(id).unwrap().leader.unwrap());
        for request in requests {
            let (mut entry, with) = (Vec::new(), ReplayInputs { now: 1, ..ReplayInputs::default() });
            let args: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
            record::push(&mut entry, with, args.into_iter());
            replication.stream(id).unwrap().push(&entry, [], None);
        }
    }
}

async fn until_confirmed(stream: &Stream) {
    let began = Instant::now();
    while stream.confirmed() < stream.last() {
        assert!(began.elapsed() < Duration::from_secs(30));
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "too slow for `cargo test`"]
async fn verification_does_not_resync_correct_replicas() {
    let group = Group::start(3, |_| {}).await;
    let positions = group.positions();
    let (mut random, mut client) = (StdRng::seed_from_u64(11), group.cluster.connect(0).await);
    for round in 0..20 {
        let mut commands: Vec<String> = (0..40).flat_map(|_| change(&mut random)).collect();
        let number = round % 7;
        commands.extend([
            format!("SET p{number} 1 PX {}", random.random_range(1..30)),
            format!("HSET q{number} a 1 b 2 c 3"),
            format!("HPEXPIRE q{number} {} FIELDS 1 a", random.random_range(1..30)),
            format!("HPEXPIRE q{number} 20 FIELDS 2 b c"),
            format!("BF.ADD b{number} {round}"),
            format!("CF.ADD f{number} {round}"),
            format!("CF.DEL f{number} {}", round - 7),
            format!("GET p{}", (number + 1) % 7),
            format!("HGETALL q{}", (number + 1) % 7),
        ]);
        client.send(&commands).await;
        group.compare().await;
        for _ in &commands {
            client.read().await;
        }
    }
    group.compare().await;
    for (node, id, position) in positions {
        let stream = group.replication(node);
        let stream = stream.stream(id).unwrap();
        assert!(
            stream.state().backlog.can_resume_from(position),
            "{id} needed another full sync on node {node}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_skips_a_store_that_is_dropped_while_it_waits_for_the_locks() {
    let group = Group::start(3, |_| {}).await;
    let mut keys = (0..).map(|number| format!("k{number}"));
    let key = keys.find(|key| group.partition_of(key).number == 0).unwrap();
    group.cluster.connect(0).await.check(&[("SELECT 1", "+OK"), (&format!("SET {key} 1"), "+OK")]).await;
    group.until_in_sync(3).await;
    let (replication, mut comparison) = (group.replication(NodeId(1)), Vec::new());
    let with = ReplayInputs { store: 1, now: 1, ..ReplayInputs::default() };
    record::push(&mut comparison, with, [&b"COMPARE-COUNT"[..], b"0", b"1"].into_iter());
    let (registry, id, is_running) =
        (replication.registry(), group.partition_of(&key), AtomicBool::new(true));
    let at = (id, replication.stream(id).unwrap().state().backlog.last());
    let keyspace = registry.get(1).unwrap().keyspace();

    let compared = std::thread::scope(|scope| {
        // The drop locks all other shards, and then waits for this one.
        let last = keyspace.lock(keyspace.shards() - 1);
        scope.spawn(|| drop(registry.remove(b"1", |_| {}).unwrap()));
        while keyspace.try_lock_for(0, Duration::ZERO).is_some() {
            std::thread::sleep(Duration::from_millis(1));
        }
        let replica = scope.spawn(|| {
            let mut apply = Apply::new(&replication);
            apply.is_running = Some(&is_running);
            apply.entry(&comparison, at)
        });
        while is_running.load(Relaxed) && !replica.is_finished() {
            std::thread::sleep(Duration::from_millis(1));
        }
        drop(last);
        replica.join().unwrap()
    });
    assert_eq!(compared, Ok(()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diverged_replicas_are_resynced() {
    let group = Group::start(3, |_| {}).await;
    let mut client = group.cluster.connect(0).await;
    client.check(&[("SET a 1", "+OK"), ("SET b 1", "+OK"), ("SET c 1", "+OK")]).await;
    // The last command fails. A replica must not acknowledge it, or the commands before it.
    group.diverge("a", &["SET a 2", "SET {a}more 2", "INCR {a}more x"]);
    let began = Instant::now();
    while let Err(difference) = group.compare_replicas() {
        assert!(began.elapsed() < Duration::from_secs(30), "{difference}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // These commands succeed, so only verification detects the divergence.
    group.diverge("b", &["SET b 2"]);
    group.diverge("c", &["SET {c}more 2"]);
    group.compare().await;
    while let Err(difference) = group.compare_replicas() {
        assert!(began.elapsed() < Duration::from_secs(30), "{difference}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    group.until_in_sync(3).await;
    assert_eq!(group.check_replicas(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_hold_identical_sketches() {
    let group = Group::start(3, |_| {}).await;
    let (mut random, mut client) = (StdRng::seed_from_u64(12), group.cluster.connect(0).await);
    client
        .check(&[
            ("CMS.INITBYDIM {c}1 20 3", "+OK"),
            ("CMS.INITBYDIM {c}2 20 3", "+OK"),
            ("TOPK.RESERVE k 5", "+OK"),
            ("TDIGEST.CREATE {t}1 COMPRESSION 2", "+OK"),
        ])
        .await;
    for _ in 0..10 {
        let numbers = (0..20).map(|_| random.random_range(1..30).to_string()).collect::<Vec<_>>().join(" ");
        let commands =
            ["CMS.INCRBY {c}1", "TOPK.INCRBY k", "TOPK.ADD k", "TDIGEST.ADD {t}1", "TDIGEST.CDF {t}1"];
        for command in commands {
            let reply = client.call(format!("{command} {numbers}")).await;
            assert!(!reply.starts_with('-'), "{command}: {reply}");
        }
        client
            .check(&[("CMS.MERGE {c}2 2 {c}1 {c}2 WEIGHTS 3 1", "+OK"), ("TDIGEST.MERGE {t}2 1 {t}1", "+OK")])
            .await;
    }
    assert_eq!(group.check_replicas(), 5);
}
