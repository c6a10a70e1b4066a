use std::sync::Arc;
use std::time::{Duration, Instant};

use hashbrown::HashMap;
use hypercache_command::Call;
use hypercache_command::spec::Run;
use hypercache_command::table::table;
use hypercache_command_engine::replay::*;
use hypercache_command_engine::{Engine, Executor};
use hypercache_config as config;
use hypercache_config::{Config, Eviction, PersistenceMode};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::rdb::payload;
use hypercache_data::value::limits::Limits;
use hypercache_fixtures::node::Fixture;
use hypercache_fixtures::test_bench::{Dump, dump_without};
use hypercache_fixtures::test_commands::{NARROW, any_command};
use hypercache_persistence_files::record::Request;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_session::Session;
use hypercache_session::session::Frontend;
use hypercache_store::recorder::{Recorder, Sequence, WalPolicy};
use hypercache_store::{Registry, Store};
use parking_lot::Mutex;
use proptest::prelude::*;

/// An in-memory WAL.
#[derive(Debug, Default)]
struct Memory {
    records: Mutex<Vec<Vec<u8>>>,
}

impl Recorder for Memory {
    fn append(&self, record: &[u8], _: usize, _: WalPolicy) -> Sequence {
        let mut records = self.records.lock();
        records.push(record.to_vec());
        records.len() as Sequence
    }

    fn record_departure(&self, store: &Store, key: &[u8], now: UnixMillis) {
        let record = hypercache_persistence::departure(store, key, now);
        self.records.lock().push(record);
    }

    fn exchange(&self, left: &Store, right: &Store, _: Option<&mut Vec<u8>>) -> Result<(), String> {
        let numbers = (left.disk_id(), right.disk_id());
        left.set_disk_id(numbers.1);
        right.set_disk_id(numbers.0);
        Ok(())
    }

    fn replace(&self, _: &Store, _: &Store, _: &config::Store) -> Result<(), String> {
        Err("these tests have no shadow stores".to_owned())
    }

    fn save_indexes(&self, _: &Store, _: &[config::index::StoredIndex]) -> Result<(), String> {
        Ok(())
    }

    fn adopt(&self, _: &Store, _: &config::Store) -> Result<(), String> {
        Ok(())
    }

    fn forget(&self, _: &Store) -> Result<(), String> {
        Ok(())
    }
}

fn stores(eviction: Eviction) -> Vec<config::Store> {
    let store = |name: &str, mode, ttl| {
        let mut store = config::Store { eviction, ..config::Store::named(name.to_owned()) };
        store.persistence.mode = mode;
        store.default_ttl = Duration::from_millis(ttl);
        store
    };
    vec![
        store("default", PersistenceMode::AofOnly, 400),
        store("second", PersistenceMode::AofAndSnapshot, 0),
        store("third", PersistenceMode::Disabled, 0),
    ]
}

/// An engine that records its writes, and its clients.
struct World {
    fixture: Fixture,
    engine: Engine,
    sessions: Vec<Session>,
    memory: Arc<Memory>,
    now: UnixMillis,
}

impl World {
    fn new(eviction: Eviction) -> Self {
        let fixture = Fixture::with(|config| {
            config.stores = stores(eviction);
            config.cache.shards = 4;
        });
        let node = &fixture.node;
        let memory = Arc::<Memory>::default();
        node.registry.set_recorder(Arc::clone(&memory) as Arc<dyn Recorder>);
        node.registry.change_limits(|limits| *limits = NARROW);
        node.registry.all().for_each(|store| store.set_disk_id(10 + store.index() as u64));
        let engine = Engine::new(
            Arc::clone(&node.registry),
            node.disposal.clone(),
            node.telemetry.clone(),
            Arc::clone(&node.notifier),
            Arc::clone(&node.waiters),
            Arc::clone(&node.profiler),
        );
        let session = |port| {
            let (registration, client) = fixture.connect(port);
            // The client stays registered until the test ends.
            std::mem::forget(registration);
            Session::new(client, Frontend::Resp, node.authenticator.anonymous(), port.into())
        };
        let sessions = (1..4).map(session).collect();
        Self { engine, sessions, memory, now: 1_000_000, fixture }
    }

    fn run(&mut self, client: usize, store: usize, words: &[String]) {
        let args = OwnedArgs::new(words);
        let command = table().resolve(args.view());
        if !matches!(command.spec.run, Run::Data(_)) || !command.spec.takes(args.view().len()) {
            return;
        }
        let session = &mut self.sessions[client];
        // A client that is still blocked gives up.
        drop(session.unpark());
        session.set_now(self.now);
        let registry = &self.fixture.node.registry;
        session.select(registry.get(store % registry.count()).unwrap().selected());
        let call = Call { command, args: args.view(), received: Instant::now(), position: 0 };
        drop(self.engine.execute(&call, session, &mut ReplyWriter::new(Protocol::Resp2)));
    }

    fn sweep(&self) {
        for store in self.fixture.node.registry.all() {
            (0..store.keyspace().shards()).for_each(|shard| {
                let mut ended = Vec::new();
                let mut locked = store.keyspace().lock(shard);
                locked.sweep_naming(
                    self.now,
                    u64::MAX,
                    &mut |key, _| ended.push(key.to_vec()),
                    &mut Vec::new(),
                    None,
                );
                if store.keyspace().by_session() && store.wal_policy().is_some() {
                    ended.iter().for_each(|key| self.memory.record_departure(store, key, self.now));
                }
            });
        }
    }
}

/// Encoding thresholds that differ from those of the recorded data. The HyperLogLog threshold stays the same, because
/// clients can read that encoding as a string.
const LIMITS: Limits = Limits { hll_sparse_bytes: NARROW.hll_sparse_bytes, ..Limits::DEFAULT };

/// A snapshot of a store: the last record that it covers, and each key's value and expiry time.
struct Image {
    covered: Sequence,
    entries: Vec<(Vec<u8>, Vec<u8>, Option<UnixMillis>)>,
}

fn image(store: &Store, covered: Sequence) -> Image {
    let mut entries = Vec::new();
    store.keyspace().scan(0, usize::MAX, |seen| {
        entries.push((seen.key().to_vec(), seen.with_value(payload::of_value).unwrap(), seen.deadline()));
    });
    Image { covered, entries }
}

/// Sorts the elements of sets and hashes, whose order is unspecified.
fn in_order(dump: Dump, is_persisted: impl Fn(usize) -> bool, timed: bool) -> Dump {
    let mut ordered = Dump::new();
    for ((store, key), (kind, mut text, deadline)) in dump {
        if !is_persisted(store) {
            continue;
        }
        if matches!(kind, "set" | "hash") {
            let joined = String::from_utf8(text).unwrap();
            let mut parts: Vec<&str> = joined.split(if kind == "set" { "] " } else { "} " }).collect();
            parts.sort_unstable();
            text = parts.concat().into_bytes();
        }
        ordered.insert((store, key), (kind, text, deadline.filter(|_| timed)));
    }
    ordered
}

/// Runs commands and takes a snapshot partway. Then restores the snapshot and replays the rest on a node with a
/// different hash seed and different limits.
fn check(
    eviction: Eviction,
    stream: Vec<(Vec<String>, u64, usize)>,
    snapshot_at: usize,
) -> Result<(), TestCaseError> {
    let mut world = World::new(eviction);
    let registry = Arc::clone(&world.fixture.node.registry);
    let mut images: HashMap<u64, Image> = HashMap::new();
    for (at, (words, passed, client)) in stream.iter().enumerate() {
        world.now += passed;
        world.run(client % 3, client / 3, words);
        if client % 5 == 0 {
            world.sweep();
        }
        if at == snapshot_at {
            let covered = world.memory.records.lock().len() as Sequence;
            images = registry.all().map(|store| (store.disk_id(), image(store, covered))).collect();
        }
    }
    let config = Config::default();
    let other = Registry::new(&stores(eviction), &config.cache, HashSeed(99));
    other.change_limits(|limits| *limits = LIMITS);
    let mut destinations = HashMap::new();
    for store in registry.all() {
        let image = images.remove(&store.disk_id());
        let covered = image.as_ref().map_or(0, |image| image.covered);
        destinations.insert(store.disk_id(), Destination { index: store.index(), covered, last: u64::MAX });
        for (key, value, deadline) in image.into_iter().flat_map(|image| image.entries) {
            let keyspace = other.get(store.index()).unwrap().keyspace();
            let hashed = keyspace.hashed(&key);
            let value = payload::value_of(&value, &LIMITS).unwrap();
            let mut shard = keyspace.lock(keyspace.shard_of(hashed.hash));
            shard.set(hashed, value.into(), deadline, 1_000_000);
        }
    }
    let mut replay = Replay::new(&other, &destinations);
    for (at, record) in world.memory.records.lock().iter().enumerate() {
        let done = replay.apply(at as Sequence + 1, record, |_, _| false);
        prop_assert!(done.is_ok(), "{:?}: {:?}", done, String::from_utf8_lossy(record));
    }
    let is_persisted = |store| registry.get(store).is_some_and(|store| store.wal_policy().is_some());
    // A session's expiry depends on reads, but the expiry of hash fields does not.
    let timed = eviction != Eviction::Session;
    let is_expired = |entry: Seen<'_>| {
        let has_lapsed = || entry.value().unwrap().as_hash().is_some_and(|hash| hash.lapsed(world.now));
        if timed { entry.expired(world.now) } else { has_lapsed() }
    };
    let contents =
        |registry: &Registry| in_order(dump_without(registry, world.now, is_expired), is_persisted, timed);
    prop_assert_eq!(contents(&other), contents(&registry));
    Ok(())
}

fn streams() -> impl Strategy<Value = (Vec<(Vec<String>, u64, usize)>, usize)> {
    let step = (any_command(), 0..50_u64, 0..100_usize);
    (prop::collection::vec(step, 1..60), 0..60_usize)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// Replay restores every write, from the beginning or from a snapshot.
    #[test]
    fn replay_reproduces_the_data((stream, snapshot_at) in streams()) {
        check(Eviction::None, stream, snapshot_at)?;
    }

    #[test]
    #[ignore = "too slow for `cargo test`"]
    fn replay_reproduces_whole_sessions((stream, snapshot_at) in streams()) {
        check(Eviction::Session, stream, snapshot_at)?;
    }
}

#[test]
fn a_standalone_node_replays_the_partition_flushes_of_a_cluster_node() {
    let config = Config::default();
    let registry = Registry::new(&config.stores, &config.cache, HashSeed(1)).with_wal_partitions(16);
    let replay = |args: &[&str]| {
        let args = OwnedArgs::new(args);
        let request = Request { inputs: Default::default(), args: args.view() };
        run(&registry, 0, &request, &mut ReplyWriter::new(Protocol::Resp3))
    };
    let keys: Vec<String> = (0..500).map(|number| format!("key:{number}")).collect();
    keys.iter().for_each(|key| replay(&["SET", key, "1"]).unwrap());
    replay(&["FLUSHDB", "PARTITION", "0"]).unwrap();
    replay(&["FLUSHDB", "PARTITION", "5"]).unwrap();
    assert!(replay(&["FLUSHDB", "PARTITION", "16"]).unwrap_err().to_string().contains("cluster.partitions"));

    let mut left = std::collections::BTreeSet::new();
    registry.get(0).unwrap().keyspace().scan(0, usize::MAX, |entry| {
        left.insert(String::from_utf8(entry.key().to_vec()).unwrap());
    });
    let survives =
        |key: &String| ![0, 5].contains(&(hypercache_data::keyspace::slot::slot_of(key.as_bytes()) / 1024));
    assert_eq!(left, keys.into_iter().filter(survives).collect());
    assert!((400..500).contains(&left.len()));
}

#[test]
fn a_ttl_is_replayed_from_the_time_of_its_own_record() {
    let registry = Registry::new(&stores(Eviction::Lru), &Config::default().cache, HashSeed(1));
    // More keys than shards, with decreasing times, so a shard sees a later time first.
    let times = 1_000_000..1_000_200;
    for now in times.clone().rev() {
        let args = OwnedArgs::new(["SET", &now.to_string(), "v", "PX", "5000"]);
        let inputs = hypercache_persistence_files::record::ReplayInputs { now, ..Default::default() };
        let request = Request { inputs, args: args.view() };
        run(&registry, 1, &request, &mut ReplyWriter::new(Protocol::Resp2)).unwrap();
    }
    let entries = image(registry.get(1).unwrap(), 0).entries;
    let mut found: Vec<_> = entries.into_iter().map(|(key, _, deadline)| (key, deadline)).collect();
    found.sort();
    assert_eq!(found, times.map(|now| (now.to_string().into_bytes(), Some(now + 5000))).collect::<Vec<_>>());
}
