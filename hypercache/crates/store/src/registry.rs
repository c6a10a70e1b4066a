//! The stores of a node, by index and by name.

use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Acquire;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::Ordering::Release;
use std::time::Duration;

use arc_swap::ArcSwap;
use hypercache_config as config;
use hypercache_config::STORES_MAX;
use hypercache_data::keyspace::ByteSum;
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::LockedShard;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::setup::Setup;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::number;
use parking_lot::Mutex;

use crate::Pressure;
use crate::ScriptGate;
use crate::Selected;
use crate::Store;
use crate::bulk::Bulk;
use crate::capacity::Capacity;
use crate::events::Interests;
use crate::eviction;
use crate::feed::Feed;
use crate::following::Following;
use crate::prefixes;
use crate::recorder::Recorder;
use crate::streams::Streams;

// One bit of a word for each.
const _: () = assert!(STORES_MAX <= u64::BITS as usize);

/// All stores of a node, and the slots for those that may come.
#[derive(Debug)]
pub struct Registry {
    pub(super) slots: Box<[Store]>,
    /// One bit for each slot that has a store.
    live: AtomicU64,
    /// Grows before a store is made, dropped, or has its keys laid out anew; see `epoch`.
    epoch: AtomicU64,
    /// Held by whoever changes which stores there are, or their rules.
    pub(super) changing: Mutex<()>,
    /// Held while two stores exchange their numbers; see `shared`.
    pub(super) renumbering: Mutex<()>,
    /// One bit for each slot that a migration has restricted.
    pub(super) restricted: AtomicU64,
    /// Indexes below this become numbered databases on first use.
    pub(super) databases: usize,
    pub(super) shards: usize,
    /// Whether keys are sampled for miss-ratio curves.
    sampled: bool,
    seed: HashSeed,
    /// Leading bits of a hash that tell the key's partition; 0: this is no cluster.
    partition_bits: u32,
    /// The same for the cluster node that may have written the WAL.
    wal_partition_bits: u32,
    /// Bytes all stores together may hold; 0: no limit. Behind `CONFIG SET maxmemory`.
    limit_bytes: AtomicU64,
    /// What they hold, which every write compares with that.
    held: Arc<ByteSum>,
    limits: ArcSwap<Limits>,
    interests: Interests,
    /// Behind `CONFIG SET hz`.
    sweep_interval_ms: AtomicU64,
    script_gate: ScriptGate,
    pressure: Pressure,
    capacity: Capacity,
    eviction: eviction::Settings,
    recorder: OnceLock<Arc<dyn Recorder>>,
    streams: OnceLock<Arc<dyn Streams>>,
    /// Stores of numbers below this that are not here were dropped.
    followed: AtomicU64,
    following: Following,
    feed: Feed,
    bulk: Bulk,
    prefix_settings: prefixes::Settings,
}

impl Registry {
    /// Bytes that even the smallest entry takes: a limit that has no room for them is reached.
    pub const ROOM_BYTES: u64 = 64;

    /// The stores that the configuration names, which are not more than there are slots.
    pub fn new(stores: &[config::Store], cache: &config::Cache, seed: HashSeed) -> Self {
        Self::in_partitions(stores, cache, seed, 1)
    }

    /// The same for a node of a cluster, where the keys of each of so many partitions, a power of two, have shards of their own.
    pub fn in_partitions(
        stores: &[config::Store],
        cache: &config::Cache,
        seed: HashSeed,
        partitions: usize,
    ) -> Self {
        assert!(partitions.is_power_of_two(), "the configuration is checked before it gets here");
        let interval = u64::try_from(cache.expiry_interval.as_millis()).unwrap_or(u64::MAX);
        let registry = Self {
            slots: (0..STORES_MAX).map(Store::vacant).collect(),
            live: AtomicU64::new(0),
            epoch: AtomicU64::new(0),
            changing: Mutex::new(()),
            renumbering: Mutex::new(()),
            restricted: AtomicU64::new(0),
            databases: cache.databases,
            shards: cache.shards.max(partitions),
            sampled: cache.miss_ratio_curves,
            seed,
            partition_bits: partitions.trailing_zeros(),
            wal_partition_bits: partitions.trailing_zeros(),
            limit_bytes: cache.max_memory.into(),
            held: Arc::default(),
            limits: ArcSwap::default(),
            interests: Interests::default(),
            sweep_interval_ms: interval.max(1).into(),
            script_gate: ScriptGate::default(),
            pressure: Pressure::default(),
            capacity: Capacity::default(),
            eviction: eviction::Settings::default(),
            recorder: OnceLock::new(),
            streams: OnceLock::new(),
            followed: AtomicU64::new(0),
            following: Following::default(),
            feed: Feed::default(),
            bulk: Bulk::default(),
            prefix_settings: prefixes::Settings::default(),
        };
        for (slot, rules) in registry.slots.iter().zip(stores) {
            registry.fill(slot, rules.clone(), &mut []);
            slot.count_usage();
        }
        registry
    }

    /// What a keyspace needs to know of a store's rules.
    pub(super) fn setup(&self, rules: &config::Store) -> Setup {
        super::setup(rules, self.seed, self.partition_bits)
    }

    /// With this limit of the process, which its pressure is told by.
    pub fn under(self, limit: config::ProcessLimit) -> Self {
        Self { pressure: Pressure::new(limit), ..self }
    }

    /// For a node whose WAL may come from a cluster with this many partitions, a power of two.
    pub fn with_wal_partitions(self, partitions: usize) -> Self {
        Self { wal_partition_bits: partitions.trailing_zeros(), ..self }
    }

    /// How many leading bits of a slot are the partition number in a WAL record.
    pub fn wal_partition_bits(&self) -> u32 {
        self.wal_partition_bits
    }

    /// Who keeps changes on disk; none: nobody does, or not yet.
    pub fn recorder(&self) -> Option<&dyn Recorder> {
        self.recorder.get().map(|recorder| &**recorder)
    }

    /// Has kept that a key has left a shard, which is locked, beside commands, where its deadline alone does not tell it; see `Recorder`.
    pub fn keep_departure(&self, (store, shard): (&Store, usize), key: &[u8], now: UnixMillis) {
        self.feed.append_to(store, [b"DEL", key]);
        if let Some(streams) = self.passes_on(store, shard) {
            streams.commit_departure(self.section(store, shard), store, key, now);
        } else if store.promise().is_some()
            && let Some(recorder) = self.recorder()
        {
            recorder.keep_departure(store, key, now);
        }
    }

    /// Whether the stores follow a Redis primary.
    #[inline]
    pub fn following(&self) -> &Following {
        &self.following
    }

    /// The stream for Redis replicas.
    #[inline]
    pub fn feed(&self) -> &Feed {
        &self.feed
    }

    /// The owner of snapshots, full syncs and other bulk work.
    pub fn bulk(&self) -> &Bulk {
        &self.bulk
    }

    /// Has changes kept from now on; to be called once, before there are clients.
    pub fn record_by(&self, recorder: Arc<dyn Recorder>) {
        self.recorder.get_or_init(|| recorder);
    }

    /// Who passes changes on to other nodes; none: this one stands for itself.
    #[inline]
    pub fn streams(&self) -> Option<&dyn Streams> {
        self.streams.get().map(|streams| &**streams)
    }

    /// Has changes passed on from now on; to be called once, before there are clients.
    pub fn pass_on_by(&self, streams: Arc<dyn Streams>) {
        self.streams.get_or_init(|| streams);
    }

    /// How many shards of each store a partition of a sharded group has.
    #[inline]
    pub fn shards_of_partition(&self) -> usize {
        self.shards >> self.partition_bits
    }

    /// How many partitions the keys of a store are cut into if it is sharded; 1 outside of a cluster.
    #[inline]
    pub fn partitions(&self) -> usize {
        1 << self.partition_bits
    }

    /// How near the process is to its memory limit.
    pub fn pressure(&self) -> &Pressure {
        &self.pressure
    }

    /// The memory of the nodes that hold this node's partitions.
    #[inline]
    pub fn capacity(&self) -> &Capacity {
        &self.capacity
    }

    /// Has the other nodes of a cluster notified if this node's data or limits have changed significantly.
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

    /// Where whoever locks shards agrees with scripts.
    pub fn script_gate(&self) -> &ScriptGate {
        &self.script_gate
    }

    /// What holds for evicting from all stores.
    pub fn eviction(&self) -> &eviction::Settings {
        &self.eviction
    }

    /// The settings of the statistics by key pattern.
    #[inline]
    pub fn prefix_settings(&self) -> &prefixes::Settings {
        &self.prefix_settings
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

    /// The indexes that stores may have.
    pub fn indexes(&self) -> std::ops::Range<usize> {
        0..self.slots.len()
    }

    /// How many stores there are.
    pub fn count(&self) -> usize {
        self.live.load(Acquire).count_ones() as usize
    }

    /// The store at `index`.
    #[inline]
    pub fn get(&self, index: usize) -> Option<&Store> {
        self.slots.get(index).filter(|store| store.is_live())
    }

    /// The store that somebody has selected, unless it has been dropped since.
    #[inline]
    pub fn selected(&self, selected: Selected) -> Option<&Store> {
        let there = |store: &&Store| selected.is_of_a_store() && store.selected() == selected;
        self.slots.get(selected.index).filter(there)
    }

    /// The slot at `index` that has or has had a store: for whoever puts the shards there in order.
    pub fn slot(&self, index: usize) -> Option<&Store> {
        self.slots.get(index).filter(|store| store.keyspace_if_made().is_some())
    }

    /// The stores that clients can name, which are all but the shadow stores.
    pub fn named(&self) -> impl Iterator<Item = &Store> + Clone {
        self.all().filter(|store| !store.is_shadow())
    }

    /// The store that a client means by an index or a name.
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
        // Most have the same number here as everywhere.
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

    /// Whether a store of this number was here, if there ever was one.
    pub fn has_followed(&self, number: u64) -> bool {
        number < self.followed.load(Acquire)
    }

    /// Notes that all stores of numbers below this are here which the cluster has not dropped.
    pub fn note_followed(&self, number: u64) {
        self.followed.fetch_max(number, Release);
    }

    /// The secret start of the hashes of all keys.
    pub fn hash_seed(&self) -> HashSeed {
        self.seed
    }

    /// Grows before a store is made, is dropped, or has its keys laid out anew, while all its shards are locked. So whoever
    /// finds it the same after taking locks as before finding out which, has the right ones; whoever finds it changed looks
    /// again.
    #[inline]
    pub fn epoch(&self) -> u64 {
        self.epoch.load(Acquire)
    }

    /// Notes that what was known of which stores there are, and where keys lie in them, is over.
    pub(super) fn advance(&self) {
        self.epoch.fetch_add(1, Release);
    }

    /// The slot with the lowest index that has no store.
    pub(super) fn vacancy(&self) -> Option<&Store> {
        self.slots.iter().find(|store| !store.is_live())
    }

    /// The slot at `index`, if it has no store.
    pub(super) fn vacancy_at(&self, index: usize) -> Option<&Store> {
        self.slots.get(index).filter(|store| !store.is_live())
    }

    /// Lets a store begin in a slot without one, under these rules; `held` are its shards, where it has had a store.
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
        slot.evictions.begin();
        slot.set_rules(rules);
        self.advance();
        slot.turn();
        self.live.fetch_or(1 << slot.index(), Release);
    }

    /// Lets the store in a slot end; all its shards are locked and without keys.
    pub(super) fn empty(&self, slot: &Store) {
        self.advance();
        self.live.fetch_and(!(1 << slot.index()), Release);
        slot.note_layout();
        slot.turn();
    }

    /// Bytes all stores together may hold; 0: no limit.
    #[inline]
    pub fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// Changes the limit of all stores together.
    pub fn set_limit_bytes(&self, bytes: u64) {
        if self.limit_bytes.swap(bytes, Relaxed) != bytes {
            self.capacity.note_limit_change();
            self.note_memory_change();
        }
    }

    /// Bytes that stores which may evict are to bring the data down to: the limit of all stores, or less while the process
    /// is near its own; 0: no limit.
    #[inline]
    pub fn eviction_target_bytes(&self) -> u64 {
        let own = Some(self.limit_bytes()).filter(|limit| *limit != 0);
        // One byte is as good as nothing, and is not taken for no limit.
        let pressed = self.pressure.eviction_limit_bytes().map(|limit| limit.max(1));
        own.into_iter().chain(pressed).min().unwrap_or(0)
    }

    /// Who wants to hear of changes.
    pub fn interests(&self) -> &Interests {
        &self.interests
    }

    /// Up to which size collections are kept in their compact forms.
    #[inline]
    pub fn limits(&self) -> Limits {
        **self.limits.load()
    }

    /// Changes the limits of the compact forms, for what is written from here on.
    pub fn change_limits(&self, change: impl Fn(&mut Limits)) {
        self.limits.rcu(|limits| {
            let mut limits = **limits;
            change(&mut limits);
            limits
        });
    }

    /// Time between two sweeps for expired keys, at least a millisecond.
    pub fn sweep_interval(&self) -> Duration {
        Duration::from_millis(self.sweep_interval_ms.load(Relaxed))
    }

    /// Sweeps for expired keys in a second, at least one, as `hz` tells it.
    pub fn sweeps_per_second(&self) -> u64 {
        (1000 / self.sweep_interval_ms.load(Relaxed)).max(1)
    }

    /// Changes how many sweeps for expired keys there are in a second, from 1 to 1000.
    pub fn set_sweeps_per_second(&self, sweeps: u64) {
        self.sweep_interval_ms.store(1000 / sweeps.clamp(1, 1000), Relaxed);
    }

    /// Bytes that all stores hold, their tables among them; takes no lock.
    pub fn used_bytes(&self) -> u64 {
        self.all().map(|store| store.census().total_bytes() as u64).sum()
    }

    /// Keys that had to go since the start, those of stores that have been dropped among them.
    pub fn evicted_keys(&self) -> u64 {
        self.slots.iter().map(|slot| slot.evictions().evicted_keys_ever()).sum()
    }

    /// As `used_bytes`, as exactly as a limit of so many bytes needs it; see `Store::about_bytes`.
    pub fn about_bytes(&self, limit: u64) -> u64 {
        if limit < super::EXACT_BELOW { self.used_bytes() } else { self.held.get() as u64 }
    }

    /// The limit of the process, where it is so near that nothing is to grow.
    #[inline(always)]
    pub fn pressed(&self) -> Option<LimitReached> {
        let (used_bytes, limit_bytes) = self.pressure.refuses(|| self.used_bytes())?;
        Some(LimitReached { reason: "memory_pressure", used_bytes, limit_bytes })
    }

    /// The limit that a write which needs memory would pass in `store` and for which nothing may give way, if there is one.
    pub fn limit_reached(&self, store: &Store) -> Option<LimitReached> {
        if let Some(reached) = self.pressed() {
            return Some(reached);
        }
        if store.limit_bytes() != 0 {
            let (used_bytes, limit_bytes) = (store.census().total_bytes() as u64, store.limit_bytes());
            if used_bytes + Self::ROOM_BYTES > limit_bytes && !store.may_evict() {
                return Some(LimitReached { reason: "store_limit", used_bytes, limit_bytes });
            }
        }
        let limit_bytes = self.limit_bytes();
        if limit_bytes == 0 {
            return None;
        }
        let used_bytes = self.used_bytes();
        let full = used_bytes + Self::ROOM_BYTES > limit_bytes;
        let reached = LimitReached { reason: "node_limit", used_bytes, limit_bytes };
        (full && !self.all().any(|store| store.may_evict())).then_some(reached)
    }
}

/// A memory limit that is reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LimitReached {
    /// Which limit: `store_limit`, `node_limit`, `replica_limit`, or that of the process: `memory_pressure`.
    pub reason: &'static str,
    /// Bytes in use.
    pub used_bytes: u64,
    /// Bytes allowed.
    pub limit_bytes: u64,
}
