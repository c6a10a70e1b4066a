//! Copies of keys on several nodes, which agree as a real cluster does, but at once.

mod copies;
mod restarts;

use std::collections::BTreeSet;
use std::future::Future;
use std::pin::Pin;
use std::time::Instant;

use rand::RngExt;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::*;
use crate::cluster::map::PartitionId;
use crate::cluster::metadata::Change;
use crate::cluster::metadata::ClusterMetadata;
use crate::cluster::metadata::Outcome;
use crate::cluster::metadata::Proposal;
use crate::cluster::stores::Common;
use crate::cluster::stores::Rules;
use crate::rdb::payload;
use crate::replication::isr::Decided;
use crate::replication::isr::MetadataClient;

/// What the nodes agree on.
#[derive(Default)]
struct Table {
    agreement: Mutex<ClusterMetadata>,
    views: Vec<Arc<View>>,
    /// Nodes that hear nothing.
    away: Mutex<BTreeSet<NodeId>>,
}

impl Table {
    fn apply(&self, change: Change) -> Outcome {
        let mut agreement = self.agreement.lock();
        let outcome = agreement.apply(&Proposal { token: rand::random(), change });
        let away = self.away.lock();
        let there = self.views.iter().filter(|view| view.me().is_some_and(|me| !away.contains(&me)));
        there.for_each(|view| view.show(agreement.map.clone()));
        outcome
    }
}

struct Seat(Arc<Table>, NodeId);

impl MetadataClient for Seat {
    fn decide(&self, change: Change) -> Pin<Box<dyn Future<Output = Decided> + Send>> {
        if self.0.away.lock().contains(&self.1) {
            return Box::pin(async {
                tokio::time::sleep(Duration::from_millis(50)).await;
                Decided::Unknown
            });
        }
        let decided = if self.0.apply(change).is_ok() { Decided::Made } else { Decided::Refused };
        Box::pin(std::future::ready(decided))
    }

    fn feature_level(&self) -> crate::cluster::features::Level {
        self.0.agreement.lock().feature_level
    }

    fn persistence(&self, _: crate::config::PlacementGroup) -> Vec<bool> {
        Vec::new()
    }
}

/// A cluster whose stores have copies.
struct Group {
    cluster: Cluster,
    table: Arc<Table>,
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
        let folder = tempfile::tempdir().unwrap();
        let mut stores = config(&folder).stores;
        stores.iter_mut().for_each(|store| store.replication_factor = factor);
        let stores = stores.iter().map(Rules::of).collect();
        let views = cluster.views.clone();
        let table = Arc::new(Table { views, ..Table::default() });
        let replicas = |partition: usize| {
            let node = |at: usize| home(partition + at);
            (0..usize::from(factor)).map(node).collect()
        };
        // The map by which the nodes were started has no partition of these stores.
        for view in &cluster.views {
            assert!(view.map().version <= 1);
        }
        let change = Change::Form {
            members: cluster.map.members.values().cloned().collect(),
            placements: [(
                crate::config::PlacementGroup::sharded(factor),
                (0..PARTITIONS).map(replicas).collect(),
            )]
            .into(),
            common: Common { partitions: PARTITIONS, stores },
        };
        table.agreement.lock().map.version = 1;
        table.agreement.lock().feature_level = crate::cluster::features::SUPPORTED;
        for (node, replication) in &*cluster.wires.replications.lock() {
            replication.begin(Arc::new(Seat(Arc::clone(&table), *node)));
        }
        table.apply(change).unwrap();
        cluster.map = table.agreement.lock().map.clone();
        let group = Self { cluster, table, factor };
        group.until_in_sync(usize::from(factor)).await;
        group
    }

    fn map(&self) -> ClusterMap {
        self.table.agreement.lock().map.clone()
    }

    /// Waits until each partition has a leader and so many nodes have all of it.
    async fn until_in_sync(&self, nodes: usize) {
        self.until(|map| {
            map.partitions()
                .all(|(_, partition)| partition.leader.is_some() && partition.in_sync.len() == nodes)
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

    /// All keys of a partition that a node has.
    fn rows(&self, node: NodeId, id: PartitionId) -> BTreeSet<Row> {
        let replication = self.cluster.wires.replications.lock()[&node].clone();
        let mut rows = BTreeSet::new();
        for store in replication.registry().all() {
            store.keyspace().scan(0, usize::MAX, |entry| {
                if store.keyspace().partition_of(entry.key()) == usize::from(id.number) {
                    let value = payload::of_value(entry.value());
                    let deadline = entry.deadline().filter(|_| !store.keyspace().by_session());
                    rows.insert((store.index(), entry.key().to_vec(), value, deadline));
                }
            });
        }
        rows
    }

    /// Whoever is in sync has what the leader has, right now.
    fn check_copies(&self) -> usize {
        self.compare_copies().unwrap_or_else(|difference| panic!("{difference}"))
    }

    /// How many keys there are; an error where somebody in sync has not what the leader has.
    fn compare_copies(&self) -> Result<usize, String> {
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

    /// Cuts a node off, and lets the others go on without it.
    fn lose(&self, node: u32) {
        self.cluster.wires.faults.lock().insert(NodeId(node), Fault::Unreachable);
        self.table.away.lock().insert(NodeId(node));
        self.cluster.views[node as usize].end_lease();
        self.table.apply(Change::Down { nodes: vec![NodeId(node)], term: 0 }).unwrap();
    }

    /// Lets a node be reached again, which has been there all the time.
    fn find(&self, node: u32) {
        self.cluster.wires.faults.lock().clear();
        self.table.away.lock().clear();
        self.cluster.views[node as usize].lease_until(Instant::now() + Duration::from_secs(3600));
        self.table.apply(Change::Stand { node: NodeId(node), standing: Standing::Up }).unwrap();
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        self.cluster.wires.replications.lock().values().for_each(|replication| replication.stop());
    }
}

/// Something that changes a few keys, in any way that there is.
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
async fn whoever_is_answered_has_written_to_all_who_are_in_sync() {
    for factor in [2, 3] {
        // One store keeps a log as well, here and there.
        let with_log = |config: &mut Config| {
            config.stores[1].persistence.mode = config::PersistenceMode::AofOnly;
            config.stores[1].persistence.fsync = config::Fsync::Always;
        };
        let group = Group::start(factor, with_log).await;
        let mut random = StdRng::seed_from_u64(factor.into());
        let mut keys = 0;
        for round in 0..40 {
            let mut line = group.cluster.connect(round % 3).await;
            if round % 5 == 0 {
                line.check(&[("SELECT 1", "+OK")]).await;
            }
            let commands: Vec<String> =
                (0..random.random_range(1..60)).flat_map(|_| change(&mut random)).collect();
            line.send(&commands).await;
            for command in &commands {
                let reply = line.read().await;
                let is_fault = reply.starts_with('-')
                    && !reply.starts_with("-WRONGTYPE")
                    && !reply.contains("not an integer");
                assert!(!is_fault, "{command}: {reply}");
            }
            keys = group.check_copies();
        }
        assert!(keys > 50, "{keys}");
        let mut line = group.cluster.connect(0).await;
        line.check(&[("FLUSHALL", "+OK"), ("DBSIZE", ":0")]).await;
        assert_eq!((group.check_copies(), group.factor), (0, factor));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_acknowledged_is_there_when_its_leader_is_not() {
    let group = Group::start(2, |_| {}).await;
    let mut line = group.cluster.connect(0).await;
    let sets: Vec<String> = (0..500).map(|number| format!("SET a{number} {number}")).collect();
    line.send(&sets).await;
    for _ in &sets {
        assert_eq!(line.read().await, "+OK");
    }
    group.lose(1);
    let gets: Vec<String> = (0..500).map(|number| format!("GET a{number}")).collect();
    line.send(&gets).await;
    for number in 0..500 {
        assert!(line.read().await.ends_with(&format!(" {number}")), "{number}");
    }
    // With one copy of some keys writes go on.
    line.send(&sets).await;
    for _ in &sets {
        assert_eq!(line.read().await, "+OK");
    }
    group.find(1);
    group.until_in_sync(2).await;
    assert_eq!(group.check_copies(), 500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_was_away_goes_on_where_it_was_or_gets_a_copy() {
    let group = Group::start(3, |_| {}).await;
    let mut line = group.cluster.connect(0).await;
    for (round, size) in [(0, 10), (1, 300_000)] {
        group.cluster.wires.faults.lock().insert(NodeId(2), Fault::Unreachable);
        let value = "x".repeat(size);
        let keys = (0..100).flat_map(|number| [0, 1].map(|node| key_of(node, &format!("b{round}:"), number)));
        let sets: Vec<String> = keys.map(|key| format!("SET {key} {value}")).collect();
        line.send(&sets).await;
        for set in &sets {
            // Until the node is left out replies wait for it.
            assert_eq!(line.read().await, "+OK", "{}", &set[..10]);
        }
        assert!(group.map().partitions().any(|(_, partition)| partition.in_sync.len() == 2));
        group.cluster.wires.faults.lock().clear();
        group.until_in_sync(3).await;
        assert_eq!(group.check_copies(), 200 * (round + 1));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_changes_hands_without_a_request_that_fails() {
    let group = Group::start(2, |_| {}).await;
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let mut clients = Vec::new();
    for client in 0..3 {
        let (mut line, stop) = (group.cluster.connect(client).await, Arc::clone(&stop));
        clients.push(tokio::spawn(async move {
            let mut rounds = 0;
            while !stop.load(std::sync::atomic::Ordering::Relaxed) {
                rounds += 1;
                let commands: Vec<String> =
                    (0..32).map(|number| format!("INCR c{client}:{number}")).collect();
                line.send(&commands).await;
                for command in &commands {
                    assert_eq!(line.read().await, format!(":{rounds}"), "{command}");
                }
            }
            rounds
        }));
    }
    for node in [1, 2, 0] {
        // It gives away all that it leads, as before a planned stop.
        group.table.apply(Change::Stand { node: NodeId(node), standing: Standing::Draining }).unwrap();
        group
            .until(|map| {
                map.partitions()
                    .all(|(_, partition)| partition.leader.is_some_and(|leader| leader != NodeId(node)))
            })
            .await;
        group.table.apply(Change::Stand { node: NodeId(node), standing: Standing::Up }).unwrap();
    }
    // Whoever is preferred leads again after a while.
    group
        .until(|map| {
            map.partitions().all(|(_, partition)| partition.leader == partition.replicas.first().copied())
        })
        .await;
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    for client in clients {
        assert!(client.await.unwrap() > 0);
    }
    group.until_in_sync(2).await;
    assert_eq!(group.check_copies(), 96);
}
