//! Evicts keys before a write, and in the background if that is not enough.

mod process;
mod replicas;
mod script;
mod victims;

use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy::{FREED_AHEAD, WAITING_EXCESS};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::Value;
use hypercache_telemetry::nanoseconds;

use crate::admission::Arrival;
use crate::compression::Relief;
use crate::events::Listener;
use crate::eviction::overtime;
use crate::registry::{LimitKind, LimitReached};
use crate::{Registry, Store};

/// The bytes that a write evicts in addition to twice its own size, if the excess is that large. This brings usage back
/// under the limit even with small writes. The amount is only about ten small keys, because slow writes would queue up.
const QUOTA_BYTES_MIN: u64 = 1024;
/// A command evicts more than its own quota only if usage exceeds the limit by more than this.
const BATCH_BYTES: u64 = 1 << 20;
/// Without memory pressure, the process has room for a write of this size.
const UNMEASURED_BYTES_MAX: u64 = 1 << 20;
/// The minimum excess that is tolerated while compression is postponed, if `WAITING_EXCESS` of the limit is less.
const WAITING_BYTES_MIN: u64 = 64 << 10;
/// Beyond `WAITING_EXCESS`, a write that would be refused waits this long for locked shards with values to compress.
const WAITING_TIME_MAX: Duration = Duration::from_millis(100);
const WAITING_PAUSE: Duration = Duration::from_micros(100);
/// What the background thread frees by compression between two clock checks.
const COMPRESSION_STEP_BYTES: u64 = 16 << 10;
/// Steps between two clock checks.
const STEPS_PER_CLOCK_CHECK: u32 = 16;

fn tolerated_excess(limit: u64) -> u64 {
    WAITING_BYTES_MIN.max(WAITING_EXCESS.of(limit)).min(limit)
}

/// The result of an eviction.
#[derive(Debug, Default)]
pub struct Freed {
    pub keys: u64,
    pub bytes: u64,
    pub took: Duration,
    /// Large values, for the caller to free in the background.
    pub garbage: Vec<Value>,
}

/// Why eviction stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// Enough memory is free.
    Enough,
    /// More must be evicted, but not by this caller.
    Later,
    /// No evictable key is left.
    Nothing,
}

/// The stores that a limit applies to.
#[derive(Clone, Copy)]
enum Scope<'a> {
    One(&'a Store),
    /// The node. Only the stores that `Registry::yields` names lose keys for it.
    All,
}

impl Scope<'_> {
    fn covers(self, store: &Store) -> bool {
        match self {
            Self::One(only) => only.index() == store.index(),
            Self::All => true,
        }
    }
}

/// What a write at a limit frees for the next few writes of its size. They then share the cost of finding the work, and
/// zstd's tables stay in the CPU's cache.
fn bytes_ahead(wanted: u64, limit: u64) -> u64 {
    const WRITES: u64 = 7;
    const BYTES_MAX: u64 = 32 << 10;
    wanted.saturating_mul(WRITES).min(BYTES_MAX).min(FREED_AHEAD.of(limit))
}

/// Selects stores.
type Stores<'a> = &'a dyn Fn(&Store) -> bool;

pub struct Evictor {
    registry: Arc<Registry>,
    audience: Audience,
}

/// Receives the store and the key of each eviction during recovery. The key's shard is locked.
pub type OnEviction = Box<dyn Fn(&Store, &[u8]) + Send + Sync>;

/// The recipients of eviction notices.
enum Audience {
    /// The WAL, the replicas and this listener.
    Node(Arc<dyn Listener>),
    Recovery(OnEviction),
}

impl Evictor {
    /// `listener` is notified of the evicted keys.
    pub fn new(registry: Arc<Registry>, listener: Arc<dyn Listener>) -> Self {
        Self { registry, audience: Audience::Node(listener) }
    }

    /// An evictor for data that is being loaded. It also evicts from partitions that this node does not lead.
    pub fn for_recovery(registry: Arc<Registry>, on_eviction: OnEviction) -> Self {
        Self { registry, audience: Audience::Recovery(on_eviction) }
    }

    /// Evicts about `bytes` of single keys. Returns the bytes freed, which are 0 only if no key is evictable.
    pub fn evict_loaded(&self, bytes: u64, now: UnixMillis) -> u64 {
        let (mut freed, has_policy) = (Freed::default(), |store: &Store, _: usize| store.policy().is_some());
        let registry = &*self.registry;
        let budgets = registry.budgets();
        // The budgets shrink as the capacity does, unless other stores hold more than their part.
        let room = if registry.shared_fixed_bytes() > budgets.shared_bytes() {
            budgets.reserved_bytes
        } else {
            let kept = registry.used_bytes().saturating_sub(bytes) as f64 / budgets.capacity_bytes as f64;
            (kept * budgets.reserved_bytes as f64) as u64
        };
        // This includes the stores without a budget.
        let is_over = |store: &Store| store.census().total_bytes() as u64 > store.limit_bytes();
        while freed.bytes < bytes {
            let shares = self.shares_where(|store| is_over(store) || registry.exceeds_share(store, room));
            let left = bytes - freed.bytes;
            if self.free_from((&shares, Some(&has_policy)), left, u32::MAX, now, &mut freed) != End::Later {
                break;
            }
        }
        freed.bytes
    }

    /// Frees memory for a write of `wanted` bytes, under the store's limit and the node's. The work is proportional to
    /// `wanted`, so heavy writers pay for it. Returns the limit that refuses the write, if eviction cannot satisfy it.
    /// A restored key arrives as `Arrival::Copied`, and may slightly exceed the limits.
    #[inline(always)]
    pub fn evict_for_write(
        &self,
        store: &Store,
        (wanted, arrival): (u64, Arrival),
        now: UnixMillis,
    ) -> (Option<Freed>, Option<LimitReached>) {
        match self.exceeded_limits(store, wanted) {
            (false, false) if self.is_process_normal() => (None, None),
            exceeded => self.evict_over_limit(store, exceeded, (wanted, arrival), now),
        }
    }

    /// Whether `evict_for_write` and `make_room` would do nothing.
    #[inline(always)]
    pub fn has_room(&self, store: &Store, wanted: u64) -> bool {
        self.exceeded_limits(store, wanted) == (false, false)
            && self.fits_in_process(wanted)
            && self.registry.shared_limit(store, wanted).is_none()
    }

    /// Whether the store or the node exceeds its limit by more than is tolerated while shards are locked.
    #[cold]
    pub fn is_behind(&self, store: &Store) -> bool {
        let (own, all) = (store.limit_bytes(), self.registry.eviction_target_bytes());
        own != 0 && store.approximate_bytes(own) > own + tolerated_excess(own)
            || all != 0 && self.registry.approximate_bytes(all) > all + tolerated_excess(all)
    }

    /// Compresses values for a write that the shared memory has no room for. Returns its limit if that is not enough.
    #[cold]
    pub fn compress_shared(&self, store: &Store, wanted: u64) -> Option<LimitReached> {
        let LimitReached { used_bytes, limit_bytes, .. } = self.registry.shared_limit(store, wanted)?;
        let over = (used_bytes + wanted.max(Registry::ENTRY_BYTES_MIN)).saturating_sub(limit_bytes);
        let is_sharing = |store: &Store| store.uses_shared_memory();
        let (may_proceed, _) = self.compress_for_write(&is_sharing, (over, limit_bytes), over);
        self.registry.shared_limit(store, wanted).filter(|_| !may_proceed)
    }

    #[inline(always)]
    fn fits_in_process(&self, wanted: u64) -> bool {
        self.is_process_normal() && wanted < UNMEASURED_BYTES_MAX
    }

    #[inline(always)]
    fn is_process_normal(&self) -> bool {
        let pressure = &self.registry.pressure;
        pressure.is_normal(self.registry.held_bytes()) && pressure.reserved_bytes() == 0
    }

    /// Whether a write would exceed the store's limit, and the node's.
    #[inline(always)]
    fn exceeded_limits(&self, store: &Store, wanted: u64) -> (bool, bool) {
        let (own, all) = (store.limit_bytes(), self.registry.eviction_target_bytes());
        let wanted = wanted.max(Registry::ENTRY_BYTES_MIN);
        (
            own != 0 && store.approximate_bytes(own) + wanted > own,
            all != 0 && self.registry.approximate_bytes(all) + wanted > all,
        )
    }

    #[cold]
    fn evict_over_limit(
        &self,
        store: &Store,
        (own_over, all_over): (bool, bool),
        write @ (wanted, arrival): (u64, Arrival),
        now: UnixMillis,
    ) -> (Option<Freed>, Option<LimitReached>) {
        if arrival == Arrival::Write {
            self.registry.pressure.note_write();
            if let Some(reached) = self.registry.reserved_limit(store, wanted) {
                return (None, Some(reached));
            }
            if (own_over || all_over) && self.registry.pressure.reserved_bytes() == 0 {
                self.registry.end_tolerance();
            }
        }
        let mut freed = Freed::default();
        let began = Instant::now();
        let mut reached = None;
        if own_over && !(arrival == Arrival::Copied && store.tolerates_restore()) {
            let limit = store.limit_bytes();
            reached = self.clear(Scope::One(store), (LimitKind::Store, limit), write, now, &mut freed);
        }
        // A store with a budget only takes back what others have borrowed.
        if all_over && reached.is_none() && (!store.has_budget() || self.registry.may_evict_for_node()) {
            let target = self.registry.eviction_target_bytes();
            let blocking = self.clear(Scope::All, (LimitKind::Node, target), write, now, &mut freed);
            // Missing a target that comes from memory pressure does not refuse the write; only the configured limit
            // does.
            let own = self.registry.limit_bytes();
            let passes = |blocking: &LimitReached| {
                let after = blocking.used_bytes + wanted.max(Registry::ENTRY_BYTES_MIN);
                !store.has_budget() && (target == own || own != 0 && after > own)
            };
            reached = blocking.filter(passes).map(|blocking| LimitReached { limit_bytes: own, ..blocking });
        }
        reached = self.clear_process((store, arrival), now, &mut freed).or(reached);
        freed.took = began.elapsed();
        if freed.keys > 0 {
            store.evictions.stripe().tally.worked(nanoseconds(freed.took));
        }
        (Some(freed), reached)
    }

    /// Evicts toward all limits for about `time`. Returns whether more remains.
    pub fn relieve(&self, now: UnixMillis, time: Duration) -> (Freed, bool) {
        self.registry.all().for_each(|store| store.train_if_provisional(&self.registry.pressure));
        let (mut freed, mut more) = (Freed::default(), self.registry.fit_tolerated());
        self.registry.mark_fixed_bytes();
        let until = Instant::now() + time;
        for store in self.registry.all() {
            let limit = store.limit_bytes();
            if limit != 0 && !store.tolerates_restore() {
                more |= self.work(Scope::One(store), limit, until, now, &mut freed) == End::Later;
            }
        }
        let limit = self.registry.eviction_target_bytes();
        if limit != 0 {
            more |= self.work(Scope::All, limit, until, now, &mut freed) == End::Later;
        }
        more |= self.relieve_replicas(until, now, &mut freed);
        (freed, more)
    }

    fn work(&self, scope: Scope<'_>, limit: u64, until: Instant, now: UnixMillis, freed: &mut Freed) -> End {
        let began = Instant::now();
        let before = freed.keys;
        let end = loop {
            let over = self.used(scope, limit).saturating_sub(limit);
            if over == 0 {
                break End::Enough;
            }
            match self.compress(&|store| scope.covers(store), over.min(COMPRESSION_STEP_BYTES)) {
                (Relief::Exhausted, 0) if self.registry.tolerates_loaded(over, limit) => break End::Enough,
                (Relief::Exhausted, 0) => {}
                (_, 1..) if Instant::now() < until => continue,
                _ => break End::Later,
            }
            match self.free((scope, None), over.min(BATCH_BYTES), STEPS_PER_CLOCK_CHECK, now, freed) {
                End::Nothing => break End::Nothing,
                _ if Instant::now() >= until => break End::Later,
                _ => {}
            }
        };
        if freed.keys > before {
            let took = began.elapsed();
            let store = match scope {
                Scope::One(store) => Some(store),
                Scope::All => self.registry.get(0),
            };
            store.inspect(|store| store.evictions.stripe().tally.worked(nanoseconds(took)));
        }
        end
    }

    fn compress(&self, among: Stores<'_>, bytes: u64) -> (Relief, u64) {
        self.registry.compress_for(self.registry.all().filter(|store| among(store)), bytes)
    }

    /// Compresses values for a write that would exceed `limit` by `over` bytes. Returns whether the write may then
    /// proceed without eviction, and the bytes freed. A `quota` of the whole excess means that the write would be refused.
    fn compress_for_write(&self, among: Stores<'_>, (over, limit): (u64, u64), quota: u64) -> (bool, u64) {
        let (mut freed, mut waited) = (0, Duration::ZERO);
        let tolerance = tolerated_excess(limit);
        loop {
            let (relief, bytes) = self.compress(among, quota - freed);
            freed += bytes;
            match relief {
                Relief::Enough => return (true, freed),
                Relief::Later if over - freed <= tolerance => return (true, freed),
                Relief::Later if quota == over && bytes > 0 => {}
                Relief::Later if quota == over && waited < WAITING_TIME_MAX => {
                    std::thread::sleep(WAITING_PAUSE);
                    waited += WAITING_PAUSE;
                }
                Relief::Later | Relief::Exhausted => return (false, freed),
            }
        }
    }

    /// The bytes that count against a limit.
    fn used(&self, scope: Scope<'_>, limit: u64) -> u64 {
        match scope {
            Scope::One(store) => {
                let beyond = self.registry.replica_bytes_beyond_share(std::iter::once(store), limit);
                store.approximate_bytes(limit).saturating_sub(beyond)
            }
            Scope::All => {
                let beyond = self.registry.replica_bytes_beyond_share(self.registry.all(), limit);
                let others = beyond.max(self.registry.bytes_of_other_leaders());
                self.registry.approximate_bytes(limit).saturating_sub(others)
            }
        }
    }

    /// Evicts a write's quota for one limit. Returns the limit if it refuses the write.
    fn clear(
        &self,
        scope: Scope<'_>,
        (reason, limit_bytes): (LimitKind, u64),
        (wanted, arrival): (u64, Arrival),
        now: UnixMillis,
        freed: &mut Freed,
    ) -> Option<LimitReached> {
        let may_evict = match scope {
            Scope::One(store) => store.evicts(),
            Scope::All => self.registry.all().any(|store| store.evicts() && self.registry.yields(store)),
        };
        let excess = |used_bytes: u64| {
            (used_bytes + wanted.max(Registry::ENTRY_BYTES_MIN)).saturating_sub(limit_bytes)
        };
        let quota = wanted.saturating_mul(2).saturating_add(QUOTA_BYTES_MIN);
        let mut used_bytes = self.used(scope, limit_bytes);
        let over = excess(used_bytes);
        let ahead = if may_evict && arrival == Arrival::Write { bytes_ahead(wanted, limit_bytes) } else { 0 };
        if over > 0 && wanted <= limit_bytes {
            // A write that would be refused has to free all of the excess.
            let quota = if may_evict { over.min(quota) } else { over };
            let (among, need) = (&|store: &Store| scope.covers(store), (over + ahead, limit_bytes));
            let (may_proceed, compressed) = self.compress_for_write(among, need, quota + ahead);
            if may_proceed || compressed >= over {
                if quota < over {
                    self.registry.eviction.wake();
                }
                return None;
            }
            used_bytes = used_bytes.saturating_sub(compressed);
        }
        let is_full = |used_bytes: u64| used_bytes + Registry::ENTRY_BYTES_MIN > limit_bytes;
        let reached = LimitReached { reason, used_bytes, limit_bytes };
        if !may_evict {
            return is_full(used_bytes).then_some(reached);
        }
        if wanted > limit_bytes {
            // The write would not fit even in an empty store, so evict nothing.
            return Some(reached);
        }
        let over = excess(used_bytes);
        if self.registry.tolerates_write(arrival, over, limit_bytes) {
            return None;
        }
        let quota = if over > 0 { over.min(quota) + ahead } else { 0 };
        let before = freed.bytes;
        let mut end = self.free((scope, None), quota, u32::MAX, now, freed);
        let left = |freed: &Freed| over.saturating_sub(freed.bytes - before);
        if left(freed) > BATCH_BYTES {
            overtime::work(self.registry.eviction.time_limit(), Instant::now, || {
                let should_continue = end == End::Enough && left(freed) > BATCH_BYTES;
                if should_continue
                    && self.free((scope, None), left(freed), STEPS_PER_CLOCK_CHECK, now, freed)
                        == End::Nothing
                {
                    end = End::Nothing;
                }
                should_continue
            });
        }
        if left(freed) > 0 {
            self.registry.eviction.wake();
        }
        (end == End::Nothing && is_full(used_bytes.saturating_sub(freed.bytes - before))).then_some(reached)
    }
}
