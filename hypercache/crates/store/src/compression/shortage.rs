//! Compresses values on the thread that needs their memory: before a write evicts keys or is refused, and while data
//! is loaded or replicated.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::clock::unix_millis;
use hypercache_config::ValueCompression;
use hypercache_data::keyspace::compression::Goal;
use hypercache_data::keyspace::compression::Pass;
use hypercache_data::keyspace::entry::UnixMillis;

use crate::Registry;
use crate::Store;
use crate::compression::Moment;
use crate::compression::or_unlimited;
use crate::compression::stopwatch;
use crate::registry::LimitReached;

/// The most steps for one caller, and two more for each shard. Each examines at most about 100 entries.
const STEPS_MAX: usize = 1024;
/// A store counts as evicting for this long after nothing was left to compress.
const EVICTING: Duration = Duration::from_secs(2);
/// The dense level stays available for this long after data was loaded, and a finished dense walk is not repeated.
const LOADING: Duration = Duration::from_secs(10);
/// Loaded data is compressed despite the setting if it exceeds a limit by this fraction, which is more than a replica
/// does in normal operation.
const RESCUE_DIVISOR: u64 = 16;
/// Data may exceed a limit by this fraction after a restart or a failover, until a write needs memory, and through values
/// that stay expanded.
const LOADED_DIVISOR: u64 = 64;

/// The outcome of compressing for a number of bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Relief {
    /// Nothing is left to compress.
    Exhausted,
    /// There is more, but its shards are locked or it takes too long to find.
    Later,
    Enough,
}

#[derive(Debug, Default)]
pub(super) struct State {
    /// The shard to continue with.
    next_shard: AtomicUsize,
    exhausted: Moment,
    /// The keyspace's generation at that time.
    exhausted_generation: AtomicU64,
    /// When data arrived that has fitted before.
    loaded: Moment,
    /// When that data was compressed despite the setting.
    rescued: Moment,
    /// When the dense walk was last advanced.
    dense: Moment,
}

impl State {
    pub(super) fn reset(&self) {
        self.exhausted.forget();
    }

    pub(super) fn is_rescuing(&self) -> bool {
        self.rescued.is_within(LOADING)
    }
}

/// The work of one caller.
struct Effort {
    wanted: u64,
    freed: u64,
    steps: usize,
    is_blocked: bool,
    now: UnixMillis,
}

impl Effort {
    fn is_over(&self) -> bool {
        self.freed >= self.wanted || self.steps == 0
    }
}

impl Store {
    /// Notes that data is arriving which has fitted into the same limits before. A new dictionary can be a little worse
    /// than the old one, so the dense level is kept in reserve for such data.
    pub fn note_loading(&self) {
        self.compression.shortage.loaded.note();
    }

    /// Whether writes are evicting keys because nothing is left to compress.
    pub(super) fn is_evicting(&self) -> bool {
        let state = &self.compression.shortage;
        state.exhausted.is_within(EVICTING)
            && state.exhausted_generation.load(Relaxed) == self.keyspace().compression().generation()
            && self.evicts()
    }

    /// Compresses until `wanted` bytes are freed. Never waits for a shard. Returns the bytes freed too.
    fn compress_for(&self, registry: &Registry, wanted: u64, now: UnixMillis) -> (Relief, u64) {
        let (state, control) = (&self.compression.shortage, self.keyspace().compression());
        let (is_evicting, is_loading) = (self.is_evicting(), state.loaded.is_within(LOADING));
        if is_evicting && !is_loading && !self.keyspace().has_queued_values() {
            state.exhausted.note();
            return (Relief::Exhausted, 0);
        }
        if !control.goal().compresses() {
            self.set_goal(Goal::Compress);
            registry.limit_expansion(self);
        }
        self.ensure_dictionary();
        let steps = STEPS_MAX + 2 * self.keyspace().shards();
        let mut effort = Effort { wanted, freed: 0, steps, is_blocked: false, now };
        self.run(Pass::Queued, &mut effort);
        // Once writes evict anyway, the slower passes are left to the background.
        if !is_evicting || is_loading {
            self.run(Pass::Existing, &mut effort);
        }
        if !is_evicting {
            self.run(Pass::Hot, &mut effort);
        }
        let is_spent = |effort: &Effort| !effort.is_over() && !effort.is_blocked;
        if is_spent(&effort) && (!is_evicting || is_loading) && self.retrain_for_room() {
            self.run(Pass::Existing, &mut effort);
        }
        if is_spent(&effort) && is_loading {
            self.run_dense(&mut effort);
        }
        if is_spent(&effort) {
            state.exhausted_generation.store(control.generation(), Relaxed);
            state.exhausted.note();
            return (Relief::Exhausted, effort.freed);
        }
        (if effort.freed >= wanted { Relief::Enough } else { Relief::Later }, effort.freed)
    }

    fn run_dense(&self, effort: &mut Effort) {
        let (state, steps) = (&self.compression.shortage, effort.steps);
        if !state.dense.is_within(LOADING) {
            self.keyspace().compression().restart_dense();
        }
        self.run(Pass::Dense, effort);
        if effort.steps != steps {
            state.dense.note();
            state.loaded.note();
        }
    }

    fn run(&self, pass: Pass, effort: &mut Effort) {
        let (keyspace, next_shard) = (self.keyspace(), &self.compression.shortage.next_shard);
        let first = next_shard.load(Relaxed);
        for index in (first..first + keyspace.shards()).map(|index| index % keyspace.shards()) {
            while !effort.is_over() && keyspace.has_work(index, pass) {
                let Some(mut shard) = keyspace.try_lock_for(index, Duration::ZERO) else {
                    effort.is_blocked = true;
                    break;
                };
                let mut batch = shard.take_batch(pass, effort.now);
                let has_more = batch.has_more;
                self.compression.compress(&mut batch, || Duration::from_nanos(stopwatch()));
                effort.freed += shard.put_batch(batch) as u64;
                effort.steps -= 1;
                if effort.is_over() && has_more {
                    next_shard.store(index, Relaxed);
                }
                if !has_more {
                    break;
                }
            }
            if effort.is_over() {
                return;
            }
        }
    }
}

impl Registry {
    /// Frees `wanted` bytes by compressing values of those stores whose setting allows it. Returns the bytes freed too.
    pub(crate) fn compress_for<'a>(
        &self,
        stores: impl Iterator<Item = &'a Store>,
        wanted: u64,
        now: UnixMillis,
    ) -> (Relief, u64) {
        self.compress_stores(stores.filter(|store| self.allows_compression(store)), wanted, now)
    }

    /// Whether the store's setting and the cluster let it compress for memory.
    pub fn allows_compression(&self, store: &Store) -> bool {
        self.compression_mode(store).is_some_and(|mode| mode != ValueCompression::No)
    }

    fn compress_stores<'a>(
        &self,
        stores: impl Iterator<Item = &'a Store>,
        wanted: u64,
        now: UnixMillis,
    ) -> (Relief, u64) {
        let (mut left, mut best) = (wanted, Relief::Exhausted);
        for store in stores {
            let (relief, freed) = store.compress_for(self, left, now);
            (left, best) = (left.saturating_sub(freed), best.max(relief));
            if relief == Relief::Enough {
                break;
            }
        }
        (best, wanted - left)
    }

    /// Compresses if a write that cannot be refused has left the store or the node over its limit. Such a write, like
    /// `HDEL` or `RENAME`, expands a compressed value. `MOVE` also takes it to another store.
    #[inline]
    pub fn compress_excess(&self, store: &Store) {
        if store.keyspace().compression().goal() != Goal::Keep && self.is_over_limit(store) {
            for store in std::iter::once(store).chain(self.all().filter(|it| it.index() != store.index())) {
                self.fit(store, false);
            }
        }
    }

    /// The limit that forbids expanding a value of `store` that might never be compressed again.
    pub fn expansion_limit(&self, store: &Store) -> Option<LimitReached> {
        self.limit_reached(store).filter(|it| {
            it.reason == "memory_pressure" || it.used_bytes > it.limit_bytes + it.limit_bytes / LOADED_DIVISOR
        })
    }

    /// Compresses until the node's data takes at most `bytes`, or the remaining shards are locked. Returns false if the
    /// data takes more and nothing is left to compress.
    pub fn compress_to(&self, bytes: u64) -> bool {
        loop {
            let Some(excess @ 1..) = self.used_bytes().checked_sub(bytes) else { return true };
            match self.compress_for(self.all(), excess, unix_millis()) {
                (Relief::Exhausted, 0) => return false,
                (Relief::Enough, _) | (Relief::Later, 0) => return true,
                _ => {}
            }
        }
    }

    /// Compresses if data that is loaded or replicated has left a store or the node over its limit.
    #[inline]
    pub fn compress_loaded(&self) {
        for store in self.all().filter(|store| self.is_over_limit(store)) {
            self.fit(store, true);
        }
    }

    /// As `compress_loaded`, until everything fits or nothing is left to compress. No shard may stay locked.
    pub fn compress_all_loaded(&self) {
        for store in self.all() {
            // Compressing by the excess is not enough if it adds a dictionary.
            let mut before = usize::MAX;
            while self.fit(store, true) == Relief::Later || store.census().total_bytes() < before {
                before = store.census().total_bytes();
            }
        }
        self.is_as_loaded.store(self.compression_stats().keys > 0, Relaxed);
    }

    /// Whether the background thread leaves `over` bytes beyond a limit for the next writes to evict. Data that filled
    /// the limit before can need slightly more with this node's dictionary, even at the dense level.
    pub(crate) fn tolerates_loaded(&self, over: u64, limit: u64) -> bool {
        if over > limit / LOADED_DIVISOR {
            self.end_tolerance();
        }
        self.is_as_loaded.load(Relaxed)
    }

    pub(crate) fn end_tolerance(&self) {
        if self.is_as_loaded.load(Relaxed) {
            self.is_as_loaded.store(false, Relaxed);
        }
    }

    #[inline]
    fn is_over_limit(&self, store: &Store) -> bool {
        store.keyspace().approximate_bytes() as u64 > or_unlimited(store.limit_bytes())
            || self.held_bytes() > self.data_limit_bytes()
    }

    /// Compresses a store by as much as it or the node exceeds a limit.
    #[cold]
    fn fit(&self, store: &Store, is_loading: bool) -> Relief {
        let (own, all) = (or_unlimited(store.limit_bytes()), self.data_limit_bytes());
        let sizes = [(store.approximate_bytes(own), own), (self.approximate_bytes(all), all)];
        let excess = sizes.iter().map(|(bytes, limit)| bytes.saturating_sub(*limit)).max().unwrap_or(0);
        if excess == 0 {
            return Relief::Enough;
        }
        if !self.allows_compression(store) {
            let state = &store.compression.shortage;
            let is_far =
                sizes.iter().any(|(bytes, limit)| bytes.saturating_sub(*limit) > limit / RESCUE_DIVISOR);
            if !(is_far && self.may_rescue(store, is_loading, sizes[0]) || state.is_rescuing()) {
                return Relief::Exhausted;
            }
            if is_far {
                state.rescued.note();
            }
        }
        if is_loading {
            store.note_loading();
        }
        let relief = self.compress_stores(std::iter::once(store), excess, unix_millis()).0;
        // A replica can become the leader at any time.
        if is_loading && !self.is_as_loaded.load(Relaxed) && store.keyspace().compression_figures().keys > 0 {
            self.is_as_loaded.store(true, Relaxed);
        }
        relief
    }

    /// Whether a store may compress despite its setting. For the node's limit, the other stores come first.
    fn may_rescue(&self, store: &Store, is_loading: bool, (bytes, limit): (u64, u64)) -> bool {
        let is_spent = |other: &Store| {
            !self.allows_compression(other) || other.compression.shortage.exhausted.is_within(EVICTING)
        };
        (is_loading || store.keyspace().compression().goal() != Goal::Keep)
            && (bytes > limit || self.all().all(is_spent))
    }
}
