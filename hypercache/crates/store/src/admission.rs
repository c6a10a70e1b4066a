//! Keeps the data and the process within their limits, however the data arrives.
//!
//! Every path calls `Registry::admit` between two units of work. The calling thread compresses values and reclaims pages
//! itself, so a load is slowed down and never depends on a background thread. Only the evictor removes keys or refuses.

use std::cell::Cell;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_base::memory_policy::{RESCUE_EXCESS, RESTORED_EXCESS, TOLERATED_EXCESS, recovery_ceiling};
use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::compression::{Goal, Method};
use hypercache_telemetry::process;

use crate::compression::{Demand, Relief, Step, or_unlimited};
use crate::pressure::Level;
use crate::reclaim::Urgency;
use crate::registry::LimitReached;
use crate::{Registry, Store};

/// A thread measures the process when the data has changed by this much.
const CHECK_BYTES: u64 = 256 << 10;
/// Each call counts as a change of this size, because replacing values changes the process's size but not the data's.
const CALL_BYTES: u64 = 256;
/// The CPU time for reclaiming pages per check, below the critical level.
const RECLAIM_TIME: Duration = Duration::from_millis(5);
/// A store that evicts takes the slow steps of compression for a tolerated excess only after writes have paused for
/// this long. Until then, its leader evicts keys anyway.
const WRITE_PAUSE: Duration = Duration::from_secs(2);

thread_local! {
    /// The data size at this thread's last call, and the sum of the changes since its last check.
    static UNCHECKED: Cell<(u64, u64)> = const { Cell::new((0, 0)) };
}

/// How data reaches a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Arrival {
    /// A client's command.
    Write,
    /// A command that a leader has accepted.
    Replicated,
    /// A full sync or a restore.
    Copied,
    /// A snapshot, the WAL or an import, while no background thread runs.
    Recovered,
}

/// How much work `Registry::fit` does.
#[derive(Clone, Copy)]
enum Effort {
    /// A client or a leader is waiting. Frees at most this many bytes, with the compression steps of a client's write.
    Limited(u64),
    /// Takes the slow steps of compression only if the excess is above `TOLERATED_EXCESS`.
    Tolerant,
    /// As `Full`, but skips each limit that covers a store that evicts.
    UnlessEvicting,
    Full,
}

impl Arrival {
    /// The effort after the data has grown by `bytes`. The eviction thread works off any older excess.
    fn effort(self, bytes: u64) -> Effort {
        if self <= Self::Replicated { Effort::Limited(bytes) } else { Effort::Tolerant }
    }
}

impl Registry {
    /// Makes room after data has arrived. The caller holds no lock. Returns false if a recovery is out of memory, and
    /// only eviction can help.
    #[inline]
    pub fn admit(&self, arrival: Arrival) -> bool {
        let (held, (before, changed)) = (self.held_bytes(), UNCHECKED.get());
        let changed = changed + held.abs_diff(before) + CALL_BYTES;
        if changed >= CHECK_BYTES {
            let fits = self.check(arrival, changed.min(64 * CHECK_BYTES));
            UNCHECKED.set((self.held_bytes(), 0));
            return fits;
        }
        UNCHECKED.set((held, changed));
        if arrival != Arrival::Write && self.is_over_a_limit() {
            let effort = arrival.effort(held.saturating_sub(before) + CALL_BYTES);
            self.fit(arrival, effort, &mut HeldShards::default());
            UNCHECKED.set((self.held_bytes(), changed));
        }
        true
    }

    #[cold]
    fn check(&self, arrival: Arrival, changed: u64) -> bool {
        self.is_recovering.fetch_or(arrival == Arrival::Recovered, Relaxed);
        if arrival >= Arrival::Copied {
            self.compress_loaded(arrival, Step::Existing, 2 * changed);
        } else {
            self.written.note();
            self.pressure.end_protection();
        }
        if arrival != Arrival::Write {
            self.fit(arrival, arrival.effort(changed), &mut HeldShards::default());
        }
        let limit = self.pressure.limit().bytes;
        let time = if arrival == Arrival::Recovered { Duration::MAX } else { RECLAIM_TIME };
        if limit == 0 {
            return true;
        }
        let is_high = self.reclaim(Level::High.mark(limit), Urgency::Early, time) != Relief::Enough;
        if arrival == Arrival::Recovered {
            if is_high {
                // Compressing hot values too leaves room for the node's threads, and for the code that has yet to run.
                self.compress_loaded(arrival, Step::Hot, 2 * changed);
            }
            return !is_high || self.reclaim_for_recovery(0);
        }
        // For a client's write of new data, the evictor reclaims this memory instead.
        if is_high && arrival != Arrival::Write {
            self.reclaim(Level::Critical.mark(limit), Urgency::Full, time);
        }
        let (resident_bytes, data_bytes) = self.measure_process();
        self.pressure.note_resident(resident_bytes, data_bytes, 0);
        true
    }

    /// The size of the process, and the size of the data at the same time.
    pub(crate) fn measure_process(&self) -> (u64, u64) {
        self.with_data_bytes(|| process::footprint_bytes().unwrap_or(0))
    }

    /// Returns a measurement of the process, and a data size that the measurement includes. Data that is written
    /// meanwhile must not count as resident, or the node would accept that much beyond its limit.
    pub fn with_data_bytes<T>(&self, measure: impl FnOnce() -> T) -> (T, u64) {
        let (before, measurement) = (self.used_bytes(), measure());
        (measurement, before.min(self.used_bytes()))
    }

    /// Returns false if the process has no room to load `bytes` more, whatever it compresses and reclaims.
    pub fn reclaim_for_recovery(&self, bytes: u64) -> bool {
        let (pressure, limit) = (&self.pressure, self.pressure.limit().bytes);
        let goal = recovery_ceiling(limit).saturating_sub(bytes);
        let can_evict = || self.all().any(|it| !it.has_budget() && it.policy().is_some() && it.may_evict());
        limit == 0
            || self.reclaim(goal, Urgency::Full, Duration::MAX) == Relief::Enough
            || !can_evict() && self.measure_process().0.saturating_add(bytes) <= pressure.transfer_ceiling()
    }

    /// Compresses loaded values as they arrive. If they first filled the limit, they would leave sparse pages behind.
    fn compress_loaded(&self, arrival: Arrival, last: Step, wanted: u64) {
        let held = &mut HeldShards::default();
        if arrival == Arrival::Recovered {
            self.stores_to_compress().for_each(|store| self.start_compressing(store, Method::Trained, held));
        }
        let stores = self.all().filter(|store| store.keyspace().compression().encoder().is_some());
        self.compress(stores, &mut Demand { wanted, last: Some(last), held });
    }

    /// Compresses if a write that cannot be refused has left the store or the node over its limit. Such a write, like
    /// `HDEL` or `RENAME`, expands a compressed value. `MOVE` also takes it to another store.
    #[inline]
    pub fn admit_expanding_write(&self, store: &Store) {
        if store.keyspace().compression().goal() != Goal::Keep && self.is_over_a_limit() {
            self.fit(Arrival::Write, Effort::Limited(u64::MAX), &mut HeldShards::default());
        }
    }

    /// As `admit`, between two commands of a transaction, a script or a replicated entry. First compresses values to
    /// regain the bytes that the commands have `expanded`. Returns the bytes that it could not regain.
    #[cold]
    pub fn admit_under(&self, arrival: Arrival, expanded: u64, held: &mut HeldShards<'_, '_>) -> u64 {
        held.0.iter_mut().for_each(|shard| shard.publish());
        let mut freed = 0;
        if expanded > 0 {
            let stores = self.all().filter(|store| store.keyspace().compression().goal().compresses());
            freed = self.compress(stores, &mut Demand { wanted: expanded, last: Some(Step::Hot), held }).1;
        }
        // A new dictionary takes memory too, so one round of compression may not remove the excess.
        for _ in 0..2 {
            if !self.is_over_a_limit() || self.fit(arrival, arrival.effort(u64::MAX), held) != Relief::Enough
            {
                break;
            }
        }
        expanded.saturating_sub(freed)
    }

    /// Ends a recovery or an import: compresses until everything fits or nothing is left, and reclaims pages. The
    /// result has the same meaning as the result of `admit`.
    pub fn finish_loading(&self) -> bool {
        self.compress_loaded(Arrival::Recovered, Step::Existing, CHECK_BYTES);
        self.all().for_each(Store::allow_dense_walk);
        // A new dictionary takes memory too, so one round of compression may not remove the excess.
        let mut before = u64::MAX;
        while self.fit(Arrival::Recovered, Effort::Full, &mut HeldShards::default()) == Relief::Later
            || self.used_bytes() < before
        {
            before = self.used_bytes();
        }
        let fits = self.check(Arrival::Recovered, CHECK_BYTES);
        self.is_recovering.store(false, Relaxed);
        fits
    }

    /// Whether a recovery or an import has admitted data, and has not ended.
    pub fn is_recovering(&self) -> bool {
        self.is_recovering.load(Relaxed)
    }

    /// For the eviction thread: works off the excess that `admit` has tolerated. Returns whether more remains.
    pub(crate) fn fit_tolerated(&self) -> bool {
        let effort = if self.written.is_within(WRITE_PAUSE) { Effort::UnlessEvicting } else { Effort::Full };
        self.is_as_loaded.load(Relaxed)
            && self.is_over_a_limit()
            && self.fit(Arrival::Replicated, effort, &mut HeldShards::default()) == Relief::Later
    }

    #[inline]
    fn is_over_a_limit(&self) -> bool {
        self.held_bytes() > self.data_limit_bytes()
            || self.all().any(|it| it.keyspace().approximate_bytes() as u64 > or_unlimited(it.limit_bytes()))
    }

    /// Compresses values to free as many bytes as the stores and the node are over their limits.
    #[cold]
    fn fit(&self, arrival: Arrival, effort: Effort, held: &mut HeldShards<'_, '_>) -> Relief {
        let mut result = Relief::Enough;
        for only in self.all().filter(|store| store.limit_bytes() != 0).map(Some).chain([None]) {
            let limit = only.map_or_else(|| self.data_limit_bytes(), Store::limit_bytes);
            let bytes = only.map_or_else(|| self.approximate_bytes(limit), |it| it.approximate_bytes(limit));
            let Some(excess @ 1..) = bytes.checked_sub(limit) else { continue };
            let stores = || self.all().filter(|store| only.is_none_or(|only| only.index() == store.index()));
            let (wanted, last) = match effort {
                Effort::Limited(bytes) => (excess.min(bytes), None),
                Effort::Tolerant if excess <= TOLERATED_EXCESS.of(limit) => (excess, None),
                Effort::UnlessEvicting if stores().any(Store::evicts) => continue,
                Effort::Tolerant | Effort::UnlessEvicting | Effort::Full => (excess, Some(Step::Dense)),
            };
            let allowed = stores().filter(|store| self.allows_compression(store) || store.is_rescuing());
            let (mut relief, freed) = self.compress(allowed, &mut Demand { wanted, last, held });
            if relief == Relief::Exhausted && excess - freed > RESCUE_EXCESS.of(limit) {
                let rescued = stores().filter(|store| {
                    let has_expanded = store.keyspace().compression().goal() != Goal::Keep;
                    !self.allows_compression(store) && (arrival != Arrival::Write || has_expanded)
                });
                let rescued = rescued.inspect(|store| store.note_rescue());
                relief = self.compress(rescued, &mut Demand { wanted: excess - freed, last, held }).0;
            }
            if result != Relief::Later && relief != Relief::Enough {
                result = relief;
            }
        }
        // A replica can become the leader at any time, and then judges the other nodes by its own sizes.
        if arrival != Arrival::Write
            && !self.is_as_loaded.load(Relaxed)
            && self.all().any(|store| store.keyspace().compression_figures().keys > 0)
        {
            self.is_as_loaded.store(true, Relaxed);
        }
        result
    }

    /// By how much loaded data may exceed a limit. Data that filled the limit before can need slightly more when it is
    /// written in another order, or with this node's dictionaries. The dictionaries' size differs too, which matters
    /// under a small limit. A restore has deleted the old keys, so it completes even if its estimate was far too low.
    fn tolerance_bytes(&self, limit: u64, is_restore: bool) -> u64 {
        let dictionaries = self.all().map(|it| it.keyspace().compression_figures().dictionary_bytes);
        let share = if is_restore { RESTORED_EXCESS } else { TOLERATED_EXCESS };
        share.of(limit) + dictionaries.sum::<u64>()
    }

    /// Whether the background thread leaves `over` bytes beyond a limit for the next writes to evict.
    pub(crate) fn tolerates_loaded(&self, over: u64, limit: u64) -> bool {
        let is_restore = self.pressure.transfers.is_as_restored.load(Relaxed);
        if self.is_as_loaded.load(Relaxed) && over > self.tolerance_bytes(limit, is_restore) {
            self.end_tolerance();
        }
        self.is_as_loaded.load(Relaxed)
    }

    /// Whether a command that takes the data `over` bytes beyond a limit may do so, because it restores a key.
    pub fn tolerates_write(&self, arrival: Arrival, over: u64, limit: u64) -> bool {
        arrival == Arrival::Copied && over <= self.tolerance_bytes(limit, self.pressure.is_restoring())
    }

    /// Whether a command belongs to a restore, for which no key is evicted.
    pub(crate) fn is_restore(&self, arrival: Arrival) -> bool {
        arrival == Arrival::Copied && self.pressure.is_restoring()
    }

    /// Admits a client's `RESTORE`, before it takes its locks.
    pub fn admit_restore(&self, store: &Store) {
        store.note_restore();
        self.pressure.transfers.restored_key.note();
        self.is_as_loaded.store(true, Relaxed);
        self.admit(Arrival::Copied);
    }

    pub(crate) fn end_tolerance(&self) {
        if self.is_as_loaded.load(Relaxed) {
            self.is_as_loaded.store(false, Relaxed);
            self.pressure.transfers.is_as_restored.store(false, Relaxed);
        }
    }

    /// The limit, if any, that forbids decompressing a value of `store` that might never be compressed again.
    pub fn expansion_limit(&self, store: &Store) -> Option<LimitReached> {
        let is_beyond =
            |it: &LimitReached| it.used_bytes > it.limit_bytes + TOLERATED_EXCESS.of(it.limit_bytes);
        self.pressure_limit().or_else(|| self.limit_reached(store).filter(is_beyond))
    }

    /// Compresses until the node's data takes at most `bytes`, or the remaining shards are locked. Returns false if the
    /// data takes more and nothing is left to compress.
    pub fn compress_to(&self, bytes: u64) -> bool {
        loop {
            let Some(excess @ 1..) = self.used_bytes().checked_sub(bytes) else { return true };
            match self.compress_for(self.all(), excess) {
                (Relief::Exhausted, 0) => return false,
                (Relief::Enough, _) | (Relief::Later, 0) => return true,
                _ => {}
            }
        }
    }

    /// How many copies of a write exist at the same time on its way to the WAL and the replicas.
    pub fn record_copies(&self, store: &Store) -> usize {
        // The WAL has two copies: the record and the WAL buffer. Replication has four: the entry, the backlog and two
        // send buffers.
        2 * usize::from(store.wal_policy().is_some()) + 4 * usize::from(self.streams().is_some())
    }
}
