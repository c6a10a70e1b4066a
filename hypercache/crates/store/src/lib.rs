//! Stores: keyspaces with a name and their own settings.
//!
//! A node has a fixed number of store slots, which are never moved or freed. A command can therefore borrow a store
//! while other threads create and drop stores. When a store is dropped, its emptied keyspace stays in the slot for the
//! next one.

pub mod admission;
pub mod budgets;
pub mod capacity;
pub mod captures;
pub mod clock;
mod commitment;
pub mod compression;
mod databases;
pub mod defragmentation;
pub mod diagnostics;
pub mod events;
pub mod eviction;
pub mod feed;
pub mod filters;
pub mod following;
pub mod growth;
pub mod indexes;
pub mod leadership;
pub mod lifecycle;
pub mod pause_points;
pub mod pressure;
pub mod reclaim;
pub mod recorder;
pub mod registry;
mod remedy;
mod resharding;
pub mod script_gate;
pub mod slices;
pub mod streams;
pub mod sweep;
mod workload;

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use hypercache_config as config;
use hypercache_config::{Eviction, Word};
use hypercache_data::keyspace::{Census, Keyspace};
use hypercache_diagnosis_workload::conflicts::Conflicts;
use hypercache_diagnosis_workload::prefixes::Prefixes;
use hypercache_diagnosis_workload::queues::Tracker;
use hypercache_diagnosis_workload::stampedes::Stampedes;
use hypercache_diagnosis_workload::traffic::Traffic;
use hypercache_diagnosis_workload::users::Users;
pub use pressure::Pressure;
pub use registry::Registry;
pub use script_gate::ScriptGate;

use crate::eviction::Evictions;
use crate::recorder::WalPolicy;

/// Limits below this are checked against exact sizes instead of estimates.
const EXACT_BELOW: u64 = 64 << 20;

/// Marks a store whose cluster-wide id is its index.
const BY_INDEX: u64 = u64::MAX;

/// A slot that can hold one store.
#[derive(Debug, Default)]
pub struct Store {
    index: usize,
    /// Incremented when a store is created or dropped here, so it is odd while the slot is in use.
    incarnation: AtomicU32,
    /// Incremented when keys may move between shards or the store is dropped.
    layout: AtomicU32,
    swaps: AtomicU32,
    rules: ArcSwap<config::Store>,
    /// Copies of the settings that every command reads.
    limit_bytes: AtomicU64,
    default_ttl_ms: AtomicU64,
    eviction: AtomicU8,
    has_protection: AtomicBool,
    group: AtomicU8,
    wal_policy: recorder::PackedWalPolicy,
    /// The id of its keys on disk, which follows them through `SWAPDB`; 0 if unassigned.
    disk_id: AtomicU64,
    /// The cluster-wide id, or `BY_INDEX`.
    shared_as: AtomicU64,
    /// The only id that commands may run on in this slot; see `Registry::restrict`.
    serves: AtomicU64,
    is_shadow: AtomicBool,
    /// Whether it alone follows a Redis primary. It then counts as a store without eviction, which borrows no budget.
    pub follows_alone: AtomicBool,
    /// When a restore of this store alone was last announced.
    announced: clock::Moment,
    /// Its `fixed_bytes` when the shared memory last had room.
    fixed_mark: AtomicU64,
    pub evictions: Evictions,
    compression: compression::Compression,
    keyspace: OnceLock<Keyspace>,
    /// The hot key statistics.
    pub traffic: Traffic,
    pub prefixes: Prefixes,
    /// The keys that many clients have missed at the same time.
    pub stampedes: Stampedes,
    /// The watched keys that abort transactions.
    pub conflicts: Conflicts,
    pub users: Users,
    /// The lists, sorted sets and streams that may be queues.
    pub queues: Tracker,
    /// The keys that clients set with `NX`.
    pub locks: Tracker,
    indexes: ArcSwap<Vec<indexes::StoredIndex>>,
    /// See `claim_index_change`.
    unclaimed_index_changes: parking_lot::Mutex<Vec<Vec<u8>>>,
    index_state: OnceLock<Box<dyn std::any::Any + Send + Sync>>,
}

/// A client's reference to a store. It becomes invalid when the store is dropped, even if the slot is reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Selected {
    pub index: usize,
    /// Distinguishes the stores that have had this index.
    pub incarnation: u32,
}

impl Selected {
    /// The default store, which cannot be dropped.
    pub const DEFAULT: Self = Self { index: 0, incarnation: 1 };

    /// Whether the slot held a store when it was selected.
    fn is_of_a_store(self) -> bool {
        self.incarnation % 2 == 1
    }
}

impl Store {
    fn vacant(index: usize) -> Self {
        Self {
            index,
            rules: ArcSwap::from_pointee(config::Store::named(String::new())),
            group: AtomicU8::new(1),
            shared_as: AtomicU64::new(BY_INDEX),
            serves: AtomicU64::new(resharding::ANY_STORE),
            ..Self::default()
        }
    }

    /// The argument of `SELECT`, and the store's index in the meters.
    pub fn index(&self) -> usize {
        self.index
    }

    #[inline]
    pub fn is_live(&self) -> bool {
        self.selected().is_of_a_store()
    }

    #[inline]
    pub fn selected(&self) -> Selected {
        Selected { index: self.index, incarnation: self.incarnation.load(Acquire) }
    }

    /// Changes when keys may move between shards or the store is dropped. It is stable while any shard is locked.
    pub fn layout(&self) -> u32 {
        self.layout.load(Acquire)
    }

    /// Changes when `SWAPDB` replaces the store's keys.
    pub fn swaps(&self) -> u32 {
        self.swaps.load(Acquire)
    }

    /// Records a `SWAPDB`. All shards must be locked.
    pub fn note_swap(&self) {
        self.swaps.fetch_add(1, Release);
    }

    pub fn rules(&self) -> Arc<config::Store> {
        self.rules.load_full()
    }

    pub fn persistence_mode(&self) -> config::PersistenceMode {
        self.rules.load().persistence.mode
    }

    /// The store's WAL policy, or `None` if it has no WAL.
    #[inline]
    pub fn wal_policy(&self) -> Option<WalPolicy> {
        self.wal_policy.wal_policy()
    }

    /// Whether every write is fsynced before it is acknowledged.
    pub fn syncs_always(&self) -> bool {
        self.wal_policy().is_some_and(|wal_policy| wal_policy.fsync == config::Fsync::Always)
    }

    /// The id of the store's keys in the data files; 0 if it has none on disk.
    pub fn disk_id(&self) -> u64 {
        self.disk_id.load(Relaxed)
    }

    pub fn set_disk_id(&self, number: u64) {
        self.disk_id.store(number, Relaxed);
    }

    /// The store's cluster-wide id. It is never reused, even if the index is.
    pub fn shared_as(&self) -> u64 {
        self.assigned_cluster_id().unwrap_or(self.index as u64)
    }

    /// Whether the slot still holds the store with this cluster-wide id. It is stable while any shard is locked.
    pub fn is_shared_as(&self, number: u64) -> bool {
        self.is_live() && self.shared_as() == number
    }

    /// The id that the cluster has assigned, if any. Stores from the configuration file are identified by index.
    pub fn assigned_cluster_id(&self) -> Option<u64> {
        Some(self.shared_as.load(Relaxed)).filter(|number| *number != BY_INDEX)
    }

    /// Sets the cluster-wide id. `None` means the index.
    pub fn share_as(&self, number: Option<u64>) {
        let number = number.filter(|number| *number != self.index as u64);
        self.shared_as.store(number.unwrap_or(BY_INDEX), Relaxed);
    }

    pub fn name(&self) -> String {
        self.rules.load().name.clone()
    }

    /// The store's budget: its `max_memory`, or less if the budgets are scaled down. 0 means none.
    #[inline]
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    pub fn policy_word(&self) -> &'static str {
        self.eviction().word()
    }

    /// The TTL of keys that are written without one, in whole milliseconds.
    #[inline]
    pub fn default_ttl(&self) -> Option<Duration> {
        let millis = self.default_ttl_ms.load(Relaxed);
        (millis != 0).then_some(Duration::from_millis(millis))
    }

    pub fn eviction(&self) -> Eviction {
        Eviction::WORDS
            .get(usize::from(self.eviction.load(Relaxed)))
            .map_or(Eviction::None, |(_, policy)| *policy)
    }

    /// The replication factor.
    pub fn replication_factor(&self) -> u8 {
        self.group().factor()
    }

    /// The placement group whose partitions hold its keys.
    #[inline]
    pub fn group(&self) -> config::PlacementGroup {
        config::PlacementGroup::from_id(self.group.load(Relaxed))
    }

    /// Panics if the slot has never held a store.
    #[inline]
    pub fn keyspace(&self) -> &Keyspace {
        self.keyspace.get().expect("a store is only reachable through a slot that has held one")
    }

    /// Returns `None` if the slot has never held a store.
    pub(crate) fn try_keyspace(&self) -> Option<&Keyspace> {
        self.keyspace.get()
    }

    /// The memory used, including hash tables, precise enough to compare with `limit`. A small limit needs the exact
    /// sum, because a few keys can exceed it; a large one needs only one load. Takes no lock.
    pub fn approximate_bytes(&self, limit: u64) -> u64 {
        if limit < EXACT_BELOW {
            self.keyspace().total_bytes() as u64
        } else {
            self.keyspace().approximate_bytes() as u64
        }
    }

    /// The key counts and sizes. Takes no lock.
    pub fn census(&self) -> Census {
        self.keyspace().census()
    }

    /// The budget follows with `Registry::apportion`.
    fn set_rules(&self, rules: config::Store) {
        let millis = u64::try_from(rules.default_ttl.as_millis()).unwrap_or(u64::MAX);
        self.fixed_mark.store(u64::MAX, Relaxed);
        self.default_ttl_ms.store(millis, Relaxed);
        self.has_protection.store(!rules.no_evict_prefixes.is_empty(), Relaxed);
        self.group.store(rules.group(self.index).id(), Relaxed);
        self.is_shadow.store(config::shadow::owner(&rules.name).is_some(), Relaxed);
        self.wal_policy.set(&rules.persistence);
        let policy = Eviction::WORDS.iter().position(|(_, policy)| *policy == rules.eviction);
        self.eviction.store(policy.and_then(|at| u8::try_from(at).ok()).unwrap_or(0), Relaxed);
        self.rules.store(Arc::new(rules));
    }

    /// Marks the slot as live if it was vacant, and the reverse.
    fn turn(&self) {
        self.incarnation.fetch_add(1, Release);
    }

    /// Records that keys may have moved between shards. All shards must be locked.
    fn note_layout(&self) {
        self.layout.fetch_add(1, Release);
    }
}
