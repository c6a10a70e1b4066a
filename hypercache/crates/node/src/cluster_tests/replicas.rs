//! Replication tests. The nodes share the real metadata state machine, which applies changes immediately, without Raft.

mod reads_and_repair;
mod restarts;

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::time::Instant;

use hypercache_cluster::map::{MemberStatus, PartitionId};
use hypercache_cluster::metadata::{Change, ClusterMetadata, Outcome, Proposal};
use hypercache_cluster::stores::{FoundingConfig, Rules};
use hypercache_data::rdb::payload;
use hypercache_replication::isr::{MetadataClient, ProposalOutcome};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

/// The shared cluster metadata.
#[derive(Default)]
struct SharedMetadata {
    metadata: Mutex<ClusterMetadata>,
    views: Vec<Arc<View>>,
    /// Nodes that receive no updates.
    isolated: Mutex<BTreeSet<NodeId>>,
}

impl SharedMetadata {
    fn apply(&self, change: Change) -> Outcome {
        self.apply_to(&mut self.metadata.lock(), change)
    }

    fn apply_to(&self, metadata: &mut ClusterMetadata, change: Change) -> Outcome {
        let outcome = metadata.apply(&Proposal { token: rand::random(), change });
        let isolated = self.isolated.lock();
        let there = self.views.iter().filter(|view| view.me().is_some_and(|me| !isolated.contains(&me)));
        there.for_each(|view| view.show(metadata.map.clone()));
        outcome
    }
}

struct LocalMetadata(Arc<SharedMetadata>, NodeId);

impl MetadataClient for LocalMetadata {
    fn decide(&self, change: Change) -> Pin<Box<dyn Future<Output = ProposalOutcome> + Send>> {
        if self.0.isolated.lock().contains(&self.1) {
            return Box::pin(async {
                tokio::time::sleep(Duration::from_millis(50)).await;
                ProposalOutcome::Unknown
            });
        }
        let decided =
            if self.0.apply(change).is_ok() { ProposalOutcome::Made } else { ProposalOutcome::Refused };
        Box::pin(std::future::ready(decided))
    }

    fn feature_level(&self) -> hypercache_cluster::features::Level {
        self.0.metadata.lock().feature_level
    }

    fn persistence(&self, _: hypercache_config::PlacementGroup) -> Vec<bool> {
        Vec::new()
    }
}

/// A cluster with replicated stores.
struct Group {
    cluster: Cluster,
    table: Arc<SharedMetadata>,
    factor: u8,
}

/// A key with its store, value and deadline.
type Row = (usize, Vec<u8>, Vec<u8>, Option<u64>);

impl Group {
    async fn start(factor: u8, change: impl Fn(&mut Config)) -> Self {
        let mut cluster = Cluster::start_with(|config| {
            config.stores.iter_mut().for_each(|store| store.replication_factor = factor);
            change(config);
        })
        .await;
        let directory = tempfile::tempdir().unwrap();
        let mut stores = config(&directory).stores;
        stores.iter_mut().for_each(|store| store.replication_factor = factor);
        let stores = stores.iter().map(Rules::of).collect();
        let views = cluster.views.clone();
        let table = Arc::new(SharedMetadata { views, ..SharedMetadata::default() });
        let replicas = |partition: usize| {
            let node = |at: usize| initial_leader(partition + at);
            (0..usize::from(factor)).map(node).collect()
        };
        // The initial map has no partitions for these stores.
        for view in &cluster.views {
            assert!(view.map().version <= 1);
        }
        let change = Change::Form {
            members: cluster.map.members.values().cloned().collect(),
            placements: [(
                hypercache_config::PlacementGroup::sharded(factor),
                (0..PARTITIONS).map(replicas).collect(),
            )]
            .into(),
            common: FoundingConfig { partitions: PARTITIONS, stores },
        };
        table.metadata.lock().map.version = 1;
        table.metadata.lock().feature_level = hypercache_cluster::features::SUPPORTED;
        for (node, replication) in &*cluster.network.replications.lock() {
            replication.begin(Arc::new(LocalMetadata(Arc::clone(&table), *node)));
        }
        table.apply(change).unwrap();
        cluster.map = table.metadata.lock().map.clone();
        let group = Self { cluster, table, factor };
        group.until_in_sync(usize::from(factor)).await;
        group
    }

    fn map(&self) -> ClusterMap {
        self.table.metadata.lock().map.clone()
    }

    /// Waits until each partition has a leader and `nodes` in-sync replicas.
    async fn until_in_sync(&self, nodes: usize) {
        self.until(|map| {
            map.partitions()
                .all(|(_, partition)| partition.leader.is_some() && partition.in_sync.len() == nodes)
        })
        .await;
    }

    async fn until_preferred_leaders_lead(&self) {
        self.until(|map| {
            map.partitions().all(|(_, partition)| partition.leader == partition.replicas.first().copied())
        })
        .await;
    }

    async fn until(&self, holds: impl Fn(&ClusterMap) -> bool) {
        let began = Instant::now();
        while !holds(&self.map()) {
            assert!(began.elapsed() < Duration::from_secs(30), "{:?}", self.map().placements);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// A node's keys in one partition.
    fn rows(&self, node: NodeId, id: PartitionId) -> BTreeSet<Row> {
        let replication = self.cluster.network.replications.lock()[&node].clone();
        let mut rows = BTreeSet::new();
        for store in replication.registry().all() {
            store.keyspace().scan(0, usize::MAX, |entry| {
                if store.keyspace().partition_of(entry.key()) == usize::from(id.number) {
                    let value = entry.with_value(payload::of_value).unwrap();
                    let deadline = entry.deadline().filter(|_| !store.keyspace().by_session());
                    rows.insert((store.index(), entry.key().to_vec(), value, deadline));
                }
            });
        }
        rows
    }

    /// Asserts that every in-sync replica matches its leader now. Returns the number of keys.
    fn check_replicas(&self) -> usize {
        self.compare_replicas().unwrap_or_else(|difference| panic!("{difference}"))
    }

    /// Returns the number of keys, or the first difference between an in-sync replica and its leader.
    fn compare_replicas(&self) -> Result<usize, String> {
        let (map, mut keys) = (self.map(), 0);
        for (id, partition) in map.partitions() {
            let leader = self.rows(partition.leader.unwrap(), id);
            keys += leader.len();
            for node in &partition.in_sync {
                let rows = self.rows(*node, id);
                let differs: Vec<_> = leader.symmetric_difference(&rows).take(4).collect();
                if !differs.is_empty() {
                    return Err(format!("{id} on node {node}: {differs:?}"));
                }
            }
        }
        Ok(keys)
    }

    /// Isolates a node and marks it down, at a moment when all replicas are in sync. On a busy machine, a leader may
    /// have dropped the replica that has to take over.
    async fn isolate(&self, node: u32) {
        let factor = usize::from(self.factor);
        loop {
            self.until_in_sync(factor).await;
            let metadata = &mut self.table.metadata.lock();
            if metadata.map.partitions().all(|(_, partition)| partition.in_sync.len() == factor) {
                self.cluster.network.faults.lock().insert(NodeId(node), Fault::Unreachable);
                self.table.isolated.lock().insert(NodeId(node));
                self.cluster.views[node as usize].end_lease();
                self.table.apply_to(metadata, Change::Down { nodes: vec![NodeId(node)], term: 0 }).unwrap();
                return;
            }
        }
    }

    /// Reconnects an isolated node and marks it up.
    fn reconnect(&self, node: u32) {
        self.cluster.network.faults.lock().clear();
        self.table.isolated.lock().clear();
        self.cluster.views[node as usize].lease_until(Instant::now() + Duration::from_secs(3600));
        self.table.apply(Change::Stand { node: NodeId(node), standing: MemberStatus::Up }).unwrap();
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.cluster.network.replications.lock().values().for_each(|replication| replication.stop());
    }
}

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
    // To the successor, the generation that the failover gives it is already over.
    let later = partition.generation + 100;
    replication.stream(id).unwrap().state().generation = later;
    group.isolate(leader.0).await;
    group.until(|map| map.get(id).unwrap().leader == Some(successor)).await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let stream = replication.stream(id).unwrap();
    assert_eq!((stream.leads(), stream.is_open(), stream.state().generation), (false, false, later));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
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
        group.table.apply(Change::Stand { node: NodeId(node), standing: MemberStatus::Draining }).unwrap();
        group
            .until(|map| {
                map.partitions()
                    .all(|(_, partition)| partition.leader.is_some_and(|leader| leader != NodeId(node)))
            })
            .await;
        group.table.apply(Change::Stand { node: NodeId(node), standing: MemberStatus::Up }).unwrap();
    }
    group.until_preferred_leaders_lead().await;
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    for client in clients {
        assert!(client.await.unwrap() > 0);
    }
    group.until_in_sync(2).await;
    assert_eq!(group.check_replicas(), 96);
}
