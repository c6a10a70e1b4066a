//! The stores of a node, by index and by name.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use hypercache_base::named_enum;
use hypercache_config as config;
use hypercache_config::STORES_MAX;
use hypercache_config::setting::Live;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;
use hypercache_data::keyspace::{ByteSum, Keyspace, LockedShard};
use hypercache_data::value::limits::Limits;
use hypercache_data::value::number;
use hypercache_diagnosis_workload::prefixes;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::store::StoreWriteRefused;
use parking_lot::Mutex;

use crate::budgets::{HolderLimits, Ledger};
use crate::capacity::Capacity;
use crate::captures::Captures;
use crate::events::Interests;
use crate::feed::Feed;
use crate::following::Following;
use crate::reclaim::Reclaim;
use crate::recorder::Recorder;
use crate::streams::Streams;
use crate::{Pressure, ScriptGate, Selected, Store, defragmentation, eviction};

// The slot bitmaps are `u64`.
const _: () = assert!(STORES_MAX <= u64::BITS as usize);

/// A node's store slots. Create it with `new` or `in_partitions`: the default has no slots and no secret seed.
#[derive(Debug, Default)]
pub struct Registry {
    pub(super) slots: Box<[Store]>,
    /// One bit for each slot that has a store.
    live: AtomicU64,
    /// See `epoch`.
    epoch: AtomicU64,
    /// Held while a store is created, altered or dropped.
    pub(super) changing: Mutex<()>,
    /// Held while index definitions change or are persisted. No shard is locked under it.
    pub(super) editing_indexes: Mutex<()>,
    /// Held while two stores exchange their numbers; see `shared`.
    pub(super) renumbering: Mutex<()>,
    /// One bit for each slot that a resharding has restricted.
    pub(super) restricted: AtomicU64,
    /// Indexes below this become numbered databases on first use.
    pub(super) databases: usize,
    pub(super) shards: usize,
    /// Whether keys are sampled for miss-ratio curves.
    sampled: bool,
    /// How many times the sizes of all stores' `diagnostics` have been halved.
    pub(super) diagnostics_halvings: AtomicU32,
    seed: HashSeed,
    /// The number of leading hash bits that select a key's partition; 0 on a standalone node.
    partition_bits: u32,
    /// The `partition_bits` of the cluster node that may have written the WAL.
    wal_partition_bits: u32,
    /// `maxmemory`: the limit on all stores together; 0 means none.
    limit_bytes: AtomicU64,
    /// The value to which `CONFIG UNSET maxmemory` returns.
    pub configured_limit_bytes: AtomicU64,
    /// The approximate size of all stores, which every write compares with the limit.
    held: Arc<ByteSum>,
    pub(super) ledger: Ledger,
    limits: ArcSwap<Limits>,
    pub interests: Interests,
    /// Set by `CONFIG SET hz`.
    sweep_interval_ms: AtomicU64,
    /// The current values of the settings that are declared `changeable`.
    pub settings: Live,
    pub script_gate: ScriptGate,
    /// One bit for each slot whose flush is to be saved at once.
    pub flushed: AtomicU64,
    pub pressure: Pressure,
    pub(super) reclaim: Reclaim,
    pub defragmentation: defragmentation::Totals,
    /// The memory of the nodes that hold this node's partitions.
    pub capacity: Capacity,
    pub eviction: eviction::Settings,
    pub(super) is_compression_forced: AtomicBool,
    /// Data was restored, or loaded and compressed, and no other write has needed memory since.
    pub(super) is_as_loaded: AtomicBool,
    /// When admission last measured the process for a client's or a leader's writes.
    pub(super) written: crate::clock::Moment,
    recorder: OnceLock<Arc<dyn Recorder>>,
    streams: OnceLock<Arc<dyn Streams>>,
    /// A store whose cluster-wide id is below this, and which is not here, has been dropped.
    followed: AtomicU64,
    /// Whether the stores follow a Redis primary.
    pub following: Following,
    /// The stream for Redis replicas.
    pub feed: Feed,
    /// The owner of snapshots, full syncs and other capture work.
    pub captures: Captures,
    /// A restore holds a clone while it applies settings to stores whose keys it is about to delete.
    pub replacing: Arc<()>,
    pub(crate) is_recovering: AtomicBool,
    /// The settings of the statistics by key pattern.
    pub prefix_settings: prefixes::Settings,
    #[cfg(debug_assertions)]
    pub(super) pause_points: crate::pause_points::PausePoints,
}

impl Registry {
    /// The size of the smallest entry. A limit counts as reached when less than this is free.
    pub const ENTRY_BYTES_MIN: u64 = 64;

    /// Creates the configured stores. There must be a slot for each.
    pub fn new(stores: &[config::Store], cache: &config::Cache, seed: HashSeed) -> Self {
        Self::in_partitions(stores, cache, seed, 1)
    }

    /// As `new`, for a cluster node. `partitions` is a power of two, and each partition gets its own shards.
    pub fn in_partitions(
        stores: &[config::Store],
        cache: &config::Cache,
        seed: HashSeed,
        partitions: usize,
    ) -> Self {
        assert!(partitions.is_power_of_two(), "the configuration is validated");
        let interval = u64::try_from(cache.expiry_interval.as_millis()).unwrap_or(u64::MAX);
        let registry = Self {
            slots: (0..STORES_MAX).map(Store::vacant).collect(),
            databases: cache.databases,
            shards: cache.shards.max(partitions),
            sampled: cache.miss_ratio_curves,
            seed,
            partition_bits: partitions.trailing_zeros(),
            wal_partition_bits: partitions.trailing_zeros(),
            limit_bytes: cache.max_memory.into(),
            configured_limit_bytes: cache.max_memory.into(),
            sweep_interval_ms: interval.max(1).into(),
            ..Self::default()
        };
        for (slot, rules) in registry.slots.iter().zip(stores) {
            registry.fill(slot, rules.clone(), &mut []);
            slot.count_usage();
        }
        registry
    }

    /// Derives the keyspace's setup from a store's settings.
    pub(super) fn setup(&self, rules: &config::Store) -> Setup {
        self.within_share(Setup {
            seed: self.seed,
            partition_bits: self.partition_bits,
            by_session: rules.eviction == config::Eviction::Session,
            filter: rules.cuckoo_filter,
            miss_history: usize::try_from(rules.miss_history).unwrap_or(usize::MAX),
            key_journal: rules.key_journal,
        })
    }

    /// Sets the process's memory limit, which determines memory pressure and the budget for diagnostics.
    pub fn with_process_limit(self, limit: config::ProcessLimit) -> Self {
        self.pressure.set_limit(limit);
        self.apportion();
        self.share_diagnostics();
        self
    }

    /// For a node whose WAL may come from a cluster with this many partitions, a power of two.
    pub fn with_wal_partitions(self, partitions: usize) -> Self {
        Self { wal_partition_bits: partitions.trailing_zeros(), ..self }
    }

    /// How many leading bits of a slot are the partition number in a WAL record.
    pub fn wal_partition_bits(&self) -> u32 {
        self.wal_partition_bits
    }

    /// Returns `None` if nothing is persisted, or before the recorder is installed.
    pub fn recorder(&self) -> Option<&dyn Recorder> {
        self.recorder.get().map(|recorder| &**recorder)
    }

    /// Persists and replicates a deletion that no command made and that replay cannot derive from the key's TTL. The
    /// shard is locked.
    pub fn record_departure(&self, (store, shard): (&Store, usize), key: &[u8], now: UnixMillis) {
        self.feed.append_to(store, [b"DEL", key]);
        if let Some(streams) = self.streams_for(store, shard) {
            streams.commit_departure(self.section(store, shard), store, key, now);
        } else if store.wal_policy().is_some()
            && let Some(recorder) = self.recorder()
        {
            recorder.record_departure(store, key, now);
        }
    }

    /// Installs the recorder. Call it once, before clients connect.
    pub fn set_recorder(&self, recorder: Arc<dyn Recorder>) {
        self.recorder.get_or_init(|| recorder);
    }

    /// The replication streams, or `None` on a standalone node.
    #[inline]
    pub fn streams(&self) -> Option<&dyn Streams> {
        self.streams.get().map(|streams| &**streams)
    }

    /// Installs the replication streams. Call it once, before clients connect.
    pub fn set_streams(&self, streams: Arc<dyn Streams>) {
        self.streams.get_or_init(|| streams);
    }

    /// How many shards of each store a partition of a sharded group has.
    #[inline]
    pub fn shards_of_partition(&self) -> usize {
        self.shards >> self.partition_bits
    }

    /// The number of partitions of a sharded store; 1 on a standalone node.
    #[inline]
    pub fn partitions(&self) -> usize {
        1 << self.partition_bits
    }

    /// Notifies the other nodes if this node's data size or limits have changed significantly.
    pub fn note_memory_change(&self) {
        if let Some(streams) = self.streams() {
            streams.note_memory_change();
        }
    }

    /// An approximation of `used_bytes` that costs one load.
    #[inline]
    pub fn held_bytes(&self) -> u64 {
        self.held.get() as u64
    }

    /// The names of some stores, separated by commas.
    pub fn names_where(&self, is_wanted: impl Fn(&Store) -> bool) -> String {
        let stores = self.all().filter(|store| !store.is_shadow() && is_wanted(store));
        stores.map(Store::name).collect::<Vec<_>>().join(",")
    }

    /// All stores in the order of their indexes.
    pub fn all(&self) -> impl Iterator<Item = &Store> + Clone {
        let mut live = self.live.load(Acquire);
        std::iter::from_fn(move || {
            let index = live.trailing_zeros() as usize;
            live &= live.wrapping_sub(1);
            self.slots.get(index)
        })
        .filter(|store| store.is_live())
    }

    /// All possible store indexes.
    pub fn indexes(&self) -> std::ops::Range<usize> {
        0..self.slots.len()
    }

    pub fn count(&self) -> usize {
        self.live.load(Acquire).count_ones() as usize
    }

    #[inline]
    pub fn get(&self, index: usize) -> Option<&Store> {
        self.slots.get(index).filter(|store| store.is_live())
    }

    /// The selected store, unless it has been dropped since.
    #[inline]
    pub fn selected(&self, selected: Selected) -> Option<&Store> {
        let there = |store: &&Store| selected.is_of_a_store() && store.selected() == selected;
        self.slots.get(selected.index).filter(there)
    }

    /// The slot at `index` if it has ever held a store, for cleaning up its shards.
    pub fn slot(&self, index: usize) -> Option<&Store> {
        self.slots.get(index).filter(|store| store.try_keyspace().is_some())
    }

    /// All slots, also those without a store.
    pub fn slots(&self) -> &[Store] {
        &self.slots
    }

    /// The stores that clients can name, which are all but the shadow stores.
    pub fn named(&self) -> impl Iterator<Item = &Store> + Clone {
        self.all().filter(|store| !store.is_shadow())
    }

    /// Resolves a client's index or name.
    pub fn find(&self, index_or_name: &[u8]) -> Option<&Store> {
        self.find_any(index_or_name).filter(|store| !store.is_shadow())
    }

    /// As `find`, including the shadow stores.
    pub(super) fn find_any(&self, index_or_name: &[u8]) -> Option<&Store> {
        match number::decimal(index_or_name) {
            Some(index) => self.get(usize::try_from(index).ok()?),
            None => self.all().find(|store| store.rules.load().name.as_bytes() == index_or_name),
        }
    }

    /// The store of this name, which may look like an index.
    pub fn find_by_name(&self, name: &str) -> Option<&Store> {
        self.all().find(|store| store.rules.load().name == name)
    }

    /// The store that all nodes of a cluster know by this number.
    pub fn shared(&self, number: u64) -> Option<&Store> {
        // For most stores, the id equals the index.
        let usual = usize::try_from(number).ok().and_then(|index| self.get(index));
        let is_it = |store: &&Store| store.shared_as() == number;
        usual.filter(is_it).or_else(|| self.all().find(is_it)).or_else(|| {
            // A search that overlaps an exchange of numbers can miss the store at both indexes.
            let _renumbering = self.renumbering.lock();
            self.all().find(is_it)
        })
    }

    /// The cluster-wide numbers of all stores of a placement group.
    pub fn shared_numbers(&self, group: config::PlacementGroup) -> Vec<u64> {
        let _renumbering = self.renumbering.lock();
        self.all().filter(|store| store.group() == group).map(Store::shared_as).collect()
    }

    /// Exchanges the numbers by which the cluster knows two stores. All their shards must be locked, so a number that is
    /// checked under a shard's lock stays valid until that lock is released.
    pub fn exchange_numbers(&self, left: &Store, right: &Store) {
        let _renumbering = self.renumbering.lock();
        let numbers = (left.shared_as(), right.shared_as());
        left.share_as(Some(numbers.1));
        right.share_as(Some(numbers.0));
    }

    /// Whether this node has applied the creation of the store with this id, if there was one.
    pub fn has_followed(&self, number: u64) -> bool {
        number < self.followed.load(Acquire)
    }

    /// Records that this node has every store with an id below `number`, except for dropped stores.
    pub fn note_stores_applied(&self, number: u64) {
        self.followed.fetch_max(number, Release);
    }

    /// The secret seed of all key hashes.
    pub fn hash_seed(&self) -> HashSeed {
        self.seed
    }

    /// Incremented before a store is created, dropped or restructured, while all its shards are locked. A command reads
    /// it before choosing its shards and again after locking them, and retries if it has changed.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Acquire)
    }

    /// Increments the epoch.
    pub(super) fn advance(&self) {
        self.epoch.fetch_add(1, Release);
    }

    /// The slot at `index`, if it has no store.
    pub(super) fn vacancy_at(&self, index: usize) -> Option<&Store> {
        self.slots.get(index).filter(|store| !store.is_live())
    }

    /// Creates a store in a vacant slot. `held` has the slot's locked shards, if it has held a store before.
    pub(super) fn fill(&self, slot: &Store, rules: config::Store, held: &mut [LockedShard<'_>]) {
        let keyspace = slot
            .keyspace
            .get_or_init(|| Keyspace::new(self.shards, self.setup(&rules)).counted_in(&self.held));
        if self.sampled {
            keyspace.start_sample(held);
        }
        slot.traffic.clear();
        slot.prefixes.clear();
        slot.stampedes.clear();
        slot.conflicts.clear();
        slot.users.clear();
        slot.queues.clear();
        slot.locks.clear();
        slot.evictions.begin();
        slot.protect(&[&rules], held);
        slot.limit_bytes.store(rules.max_memory, Relaxed);
        slot.set_rules(rules);
        self.advance();
        slot.turn();
        self.live.fetch_or(1 << slot.index(), Release);
        self.apportion();
    }

    /// Marks a slot as vacant. All its shards are locked and empty.
    pub(super) fn empty(&self, slot: &Store) {
        let _editing = self.editing_indexes.lock();
        slot.indexes.store(Arc::default());
        slot.unclaimed_index_changes.lock().clear();
        self.advance();
        self.live.fetch_and(!(1 << slot.index()), Release);
        slot.note_layout();
        slot.turn();
        self.apportion();
    }

    /// The limit on all stores together; 0 means none.
    #[inline]
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    pub fn set_limit_bytes(&self, bytes: u64) {
        if self.limit_bytes.swap(bytes, Relaxed) != bytes {
            self.capacity.note_limit_change();
            self.set_holder_limits(HolderLimits::NONE);
            self.note_memory_change();
        }
    }

    /// The data size to evict down to: `limit_bytes`, or less under memory pressure. 0 means no limit.
    #[inline]
    pub fn eviction_target_bytes(&self) -> u64 {
        let own = Some(self.limit_bytes()).filter(|limit| *limit != 0);
        // A target of 0 would mean no limit.
        let pressure_limit = self.pressure.eviction_limit_bytes().map(|limit| limit.max(1));
        own.into_iter().chain(pressure_limit).min().unwrap_or(0)
    }

    /// The size limits of the compact encodings.
    #[inline]
    pub fn limits(&self) -> Limits {
        **self.limits.load()
    }

    /// Changes the limits of the compact encodings. Only later writes are affected.
    pub fn change_limits(&self, change: impl Fn(&mut Limits)) {
        self.limits.rcu(|limits| {
            let mut limits = **limits;
            change(&mut limits);
            limits
        });
    }

    /// The interval of the expiry sweep, at least 1 ms.
    pub fn sweep_interval(&self) -> Duration {
        Duration::from_millis(self.sweep_interval_ms.load(Relaxed))
    }

    /// The value of `hz`, at least 1.
    pub fn sweeps_per_second(&self) -> u64 {
        (1000 / self.sweep_interval_ms.load(Relaxed)).max(1)
    }

    /// Sets `hz`, clamped to the range from 1 to 1000.
    pub fn set_sweeps_per_second(&self, sweeps: u64) {
        self.sweep_interval_ms.store(1000 / sweeps.clamp(1, 1000), Relaxed);
    }

    /// The memory of all stores, including hash tables. Takes no lock.
    pub fn used_bytes(&self) -> u64 {
        self.all().map(|store| store.keyspace().total_bytes() as u64).sum()
    }

    /// The keys evicted since startup, including those of dropped stores.
    pub fn evicted_keys(&self) -> u64 {
        self.slots.iter().map(|slot| slot.evictions.evicted_keys_ever()).sum()
    }

    /// As `used_bytes`, precise enough to compare with `limit`; see `Store::approximate_bytes`.
    pub fn approximate_bytes(&self, limit: u64) -> u64 {
        if limit < super::EXACT_BELOW { self.used_bytes() } else { self.held.get() as u64 }
    }

    /// The process's limit, if memory pressure forbids any growth.
    #[inline(always)]
    pub fn pressure_limit(&self) -> Option<LimitReached> {
        let (used_bytes, limit_bytes) = self.pressure.refuses(|| self.used_bytes())?;
        Some(LimitReached { reason: LimitKind::Process, used_bytes, limit_bytes })
    }

    /// The limit that refuses a write to `store` because it is reached and nothing can be evicted.
    pub fn limit_reached(&self, store: &Store) -> Option<LimitReached> {
        if let Some(reached) = self.pressure_limit() {
            return Some(reached);
        }
        if store.has_budget() {
            let (used_bytes, limit_bytes) = (store.census().total_bytes() as u64, store.limit_bytes());
            let is_full = used_bytes + Self::ENTRY_BYTES_MIN > limit_bytes && !store.may_evict();
            return is_full.then_some(LimitReached { reason: LimitKind::Store, used_bytes, limit_bytes });
        }
        if let Some(reached) = self.shared_limit(store, 0) {
            return Some(reached);
        }
        let limit_bytes = self.limit_bytes();
        if limit_bytes == 0 {
            return None;
        }
        let used_bytes = self.used_bytes();
        let full = used_bytes + Self::ENTRY_BYTES_MIN > limit_bytes;
        let reached = LimitReached { reason: LimitKind::Node, used_bytes, limit_bytes };
        (full && !self.may_evict_for_node()).then_some(reached)
    }
}

named_enum! {
    /// The memory limit that refuses a write.
    pub enum LimitKind as label {
        Store = "store_limit",
        Shared = "shared_limit",
        Node = "node_limit",
        Replica = "replica_limit",
        Process = "memory_pressure",
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LimitReached {
    pub reason: LimitKind,
    pub used_bytes: u64,
    pub limit_bytes: u64,
}

impl LimitReached {
    /// Logs and counts a write to `store` that this limit has refused.
    pub fn report_refusal(self, store: &Store) {
        let Self { reason, used_bytes, limit_bytes } = self;
        StoreWriteRefused { store: &store.name(), reason: reason.label(), used_bytes, limit_bytes }.emit();
    }
}
