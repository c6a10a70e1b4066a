//! A named store: a keyspace and the rules that hold for it.
//!
//! A node has a fixed number of slots for stores, each made once and never moved: so whoever runs a command may borrow a
//! store for as long as the command takes, while others make and drop stores. A slot's keyspace stays when its store is
//! dropped, without keys, for the next store there.

pub mod bulk;
pub mod capacity;
mod databases;
pub mod defragmentation;
pub mod events;
pub mod eviction;
pub mod feed;
pub mod filters;
pub mod following;
pub mod lifecycle;
mod migration;
pub mod names;
pub mod prediction;
pub mod prefixes;
pub mod pressure;
pub mod recorder;
pub mod registry;
pub mod script_gate;
pub mod slices;
pub mod stampedes;
pub mod streams;
pub mod sweep;
pub mod traffic;

pub use pressure::Pressure;
pub use registry::Registry;
pub use script_gate::ScriptGate;

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::Release;
use std::time::Duration;

use arc_swap::ArcSwap;
use hypercache_config as config;
use hypercache_config::Eviction;
use hypercache_config::Word;
use hypercache_data::keyspace::Census;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;

use crate::eviction::Evictions;
use crate::prefixes::Prefixes;
use crate::recorder::Promise;
use crate::stampedes::Stampedes;
use crate::traffic::Traffic;

/// Limits of fewer bytes are compared with exact sums.
const EXACT_BELOW: u64 = 64 << 20;

/// Marks a store that other nodes know by its index.
const BY_INDEX: u64 = u64::MAX;

/// A slot for a named keyspace with its rules.
#[derive(Debug)]
pub struct Store {
    index: usize,
    /// Odd while there is a store here; grows by one when it is made and when it is dropped.
    incarnation: AtomicU32,
    /// Grows whenever keys may lie elsewhere or are gone with their store.
    layout: AtomicU32,
    rules: ArcSwap<config::Store>,
    /// What every command asks for, out of the rules.
    limit_bytes: AtomicU64,
    default_ttl_ms: AtomicU64,
    eviction: AtomicU8,
    group: AtomicU8,
    promise: recorder::Told,
    /// The number that its keys have on disk, wherever they are shown; 0: none yet.
    kept_as: AtomicU64,
    /// The number by which other nodes know it, or `BY_INDEX`.
    shared_as: AtomicU64,
    /// The only id that commands may run on in this slot; see `Registry::restrict`.
    serves: AtomicU64,
    is_shadow: AtomicBool,
    evictions: Evictions,
    keyspace: OnceLock<Keyspace>,
    traffic: Traffic,
    prefixes: Prefixes,
    stampedes: Stampedes,
}

/// A store as somebody has selected it: when it is dropped, this is the end of it, whatever takes its slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Selected {
    /// What `SELECT` takes.
    pub index: usize,
    /// Which of the stores that have had this index.
    pub incarnation: u32,
}

impl Selected {
    /// The default store, which is always there.
    pub const DEFAULT: Self = Self { index: 0, incarnation: 1 };

    /// Whether a store was there when it was selected.
    fn is_of_a_store(self) -> bool {
        self.incarnation % 2 == 1
    }
}

impl Store {
    /// A slot without a store.
    fn vacant(index: usize) -> Self {
        Self {
            index,
            incarnation: AtomicU32::new(0),
            layout: AtomicU32::new(0),
            rules: ArcSwap::from_pointee(config::Store::named(String::new())),
            limit_bytes: AtomicU64::new(0),
            default_ttl_ms: AtomicU64::new(0),
            eviction: AtomicU8::new(0),
            group: AtomicU8::new(1),
            promise: recorder::Told::default(),
            kept_as: AtomicU64::new(0),
            shared_as: AtomicU64::new(BY_INDEX),
            serves: AtomicU64::new(migration::ANY_STORE),
            is_shadow: AtomicBool::new(false),
            evictions: Evictions::default(),
            keyspace: OnceLock::new(),
            traffic: Traffic::default(),
            prefixes: Prefixes::default(),
            stampedes: Stampedes::default(),
        }
    }

    /// What `SELECT` takes; also the store's number in meters.
    pub fn index(&self) -> usize {
        self.index
    }

    /// Whether there is a store in the slot.
    #[inline]
    pub fn is_live(&self) -> bool {
        self.selected().is_of_a_store()
    }

    /// The store that is here now.
    #[inline]
    pub fn selected(&self) -> Selected {
        Selected { index: self.index, incarnation: self.incarnation.load(Acquire) }
    }

    /// Changes whenever keys may lie elsewhere, or are gone with their store. It stays the same while a shard is locked.
    pub fn layout(&self) -> u32 {
        self.layout.load(Acquire)
    }

    /// Its rules as they are now.
    pub fn rules(&self) -> Arc<config::Store> {
        self.rules.load_full()
    }

    /// What of it is kept on disk.
    pub fn persistence_mode(&self) -> config::PersistenceMode {
        self.rules.load().persistence.mode
    }

    /// What it promises of each of its changes; none: they are not kept one by one.
    #[inline]
    pub fn promise(&self) -> Option<Promise> {
        self.promise.promise()
    }

    /// Whether each of its changes is on disk before it is acknowledged.
    pub fn syncs_always(&self) -> bool {
        self.promise().is_some_and(|promise| promise.fsync == config::Fsync::Always)
    }

    /// The number by which files know its keys; 0: nothing of it is on disk.
    pub fn kept_as(&self) -> u64 {
        self.kept_as.load(Relaxed)
    }

    /// Gives its keys the number by which files know them.
    pub fn keep_as(&self, number: u64) {
        self.kept_as.store(number, Relaxed);
    }

    /// The number by which all nodes of a cluster know it. No other store ever has it, whatever takes its index.
    pub fn shared_as(&self) -> u64 {
        self.number_given().unwrap_or(self.index as u64)
    }

    /// The same, where the cluster has given it one: those that the configuration names are known by their indexes.
    pub fn number_given(&self) -> Option<u64> {
        Some(self.shared_as.load(Relaxed)).filter(|number| *number != BY_INDEX)
    }

    /// Gives it the number by which other nodes know it, or none.
    pub fn share_as(&self, number: Option<u64>) {
        let number = number.filter(|number| *number != self.index as u64);
        self.shared_as.store(number.unwrap_or(BY_INDEX), Relaxed);
    }

    /// Its name.
    pub fn name(&self) -> String {
        self.rules.load().name.clone()
    }

    /// Bytes it may hold; 0: no limit of its own.
    #[inline]
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// What gives way when the limit is reached, in the configuration's word.
    pub fn policy_word(&self) -> &'static str {
        self.eviction().word()
    }

    /// Time to live of keys written without one, in whole milliseconds.
    #[inline]
    pub fn default_ttl(&self) -> Option<Duration> {
        let millis = self.default_ttl_ms.load(Relaxed);
        (millis != 0).then_some(Duration::from_millis(millis))
    }

    /// What gives way when its limit is reached.
    pub fn eviction(&self) -> Eviction {
        Eviction::WORDS
            .get(usize::from(self.eviction.load(Relaxed)))
            .map_or(Eviction::None, |(_, policy)| *policy)
    }

    /// How many nodes of a cluster are to have each of its keys.
    pub fn copies(&self) -> u8 {
        self.group().factor()
    }

    /// The placement group whose partitions hold its keys.
    #[inline]
    pub fn group(&self) -> config::PlacementGroup {
        config::PlacementGroup::from_id(self.group.load(Relaxed))
    }

    /// Its keys. A slot that never had a store has none and is not asked.
    #[inline]
    pub fn keyspace(&self) -> &Keyspace {
        self.keyspace.get().expect("whoever has a store got it from a slot that had one")
    }

    /// The slot's keyspace, where it has had a store.
    pub(crate) fn keyspace_if_made(&self) -> Option<&Keyspace> {
        self.keyspace.get()
    }

    /// Which of its keys have most of its accesses.
    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Its statistics by key pattern.
    pub fn prefixes(&self) -> &Prefixes {
        &self.prefixes
    }

    /// The expired keys that many clients have missed at the same time.
    pub fn stampedes(&self) -> &Stampedes {
        &self.stampedes
    }

    /// What it remembers of making room.
    pub fn evictions(&self) -> &Evictions {
        &self.evictions
    }

    /// Bytes that it holds, its tables among them, as exactly as a limit of so many bytes needs it: a small one is passed
    /// by few keys, for a large one a single load will do. Takes no lock.
    pub fn about_bytes(&self, limit: u64) -> u64 {
        if limit < EXACT_BELOW {
            self.census().total_bytes() as u64
        } else {
            self.keyspace().about_bytes() as u64
        }
    }

    /// Its sizes; takes no lock.
    pub fn census(&self) -> Census {
        self.keyspace().census()
    }

    /// Makes rules hold.
    fn set_rules(&self, rules: config::Store) {
        let millis = u64::try_from(rules.default_ttl.as_millis()).unwrap_or(u64::MAX);
        self.limit_bytes.store(rules.max_memory, Relaxed);
        self.default_ttl_ms.store(millis, Relaxed);
        self.group.store(rules.group(self.index).id(), Relaxed);
        self.is_shadow.store(config::shadow::owner(&rules.name).is_some(), Relaxed);
        self.promise.set(&rules.persistence);
        let policy = Eviction::WORDS.iter().position(|(_, policy)| *policy == rules.eviction);
        self.eviction.store(policy.and_then(|at| u8::try_from(at).ok()).unwrap_or(0), Relaxed);
        self.rules.store(Arc::new(rules));
    }

    /// Lets a store begin in the slot, or end.
    fn turn(&self) {
        self.incarnation.fetch_add(1, Release);
    }

    /// Notes that keys may lie elsewhere from here on; all shards are locked.
    fn note_layout(&self) {
        self.layout.fetch_add(1, Release);
    }
}

/// What a keyspace needs to know of a store's rules.
fn setup(rules: &config::Store, seed: HashSeed, partition_bits: u32) -> Setup {
    Setup {
        seed,
        partition_bits,
        by_session: rules.eviction == Eviction::Session,
        filter: rules.cuckoo_filter,
        miss_history: usize::try_from(rules.miss_history).unwrap_or(usize::MAX),
        key_journal: rules.key_journal,
    }
}
