//! The shard locks of a command or a whole transaction.

use std::num::NonZeroU64;
use std::ops::{Index, IndexMut};
use std::time::Duration;

use hypercache_data::keyspace::LockedShard;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::shard::Shard;
use hypercache_resp::OwnedArgs;
use hypercache_store::script_gate::Denied;
use hypercache_store::{Registry, Store};
use smallvec::SmallVec;

use crate::context::expansion::Expansion;
use crate::context::held::Held;
use crate::context::lead::{Lead, led};
use crate::context::pending_writes::PendingWrites;
use crate::context::{ahead, recorded};
use crate::{ReplyError, error};

/// How often a command releases its locks to wait for a long command, before it keeps them so as not to starve.
const RETREATS_MAX: u32 = 3;

/// A set of shard locks, sorted by store and shard. `Context::try_empty` must check every field that needs to be
/// dropped.
#[derive(Default)]
pub struct Locks<'a> {
    /// The writes made under these locks. The first field, so that they are submitted before the locks are
    /// released.
    pub writes: PendingWrites<'a>,
    pub(super) held: Held<'a>,
    /// Whether the locks cover all stores that existed when they were taken.
    pub(super) whole: bool,
    pub(super) expansion: Expansion,
    /// The registry's epoch when the needed shards were determined.
    epoch: u64,
    /// The time spent waiting for the locks, in nanoseconds.
    pub waited_ns: u64,
    /// The hashes of the keys that were locked, for the command that runs next.
    pub hashes: Hashes,
    /// The keys changed under these locks, each with the ID of the client that changed it. They are broadcast
    /// to tracking clients together.
    pub changes: Vec<(Box<[u8]>, u64)>,
    /// What was decided about leadership when the locks were taken.
    pub lead: Option<Box<Lead>>,
}

/// The hashes of a command's first two keys, if known. A key whose hash is 0 is hashed again.
pub type Hashes = [Option<NonZeroU64>; 2];

/// The location of a key.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The index of its store.
    pub store: usize,
    /// The index of its shard in that store.
    pub shard: usize,
    /// The hash of the key.
    pub hash: u64,
}

/// The locations of several keys. Most commands have few.
pub type Places = SmallVec<Place, 4>;

impl Place {
    /// The location of `key`, or `None` if the store does not exist.
    pub fn of(registry: &Registry, store: usize, key: &[u8]) -> Option<Self> {
        registry.get(store).map(|store| Self::within(store, key))
    }

    /// The location of `key` in a store.
    #[inline(always)]
    pub fn within(store: &Store, key: &[u8]) -> Self {
        let keyspace = store.keyspace();
        let hash = keyspace.hashed(key).hash;
        let shard = keyspace.shard_of(hash);
        // The caller is about to lock the shard, and may have other keys to hash first.
        keyspace.prefetch(shard);
        Self { store: store.index(), shard, hash }
    }
}

/// A locked shard.
pub struct Lock<'a> {
    /// The store and shard indexes. They are `u32` to keep the struct small, because every command moves its
    /// locks several times.
    place: (u32, u32),
    pub(super) data: LockedShard<'a>,
}

impl<'a> Lock<'a> {
    #[inline]
    pub(super) fn new(store: usize, shard: usize, data: LockedShard<'a>) -> Self {
        debug_assert!(u32::try_from(store.max(shard)).is_ok(), "both are limited by the configuration");
        Self { place: (store as u32, shard as u32), data }
    }

    #[inline]
    pub(super) fn store(&self) -> usize {
        self.place.0 as usize
    }

    #[inline]
    pub(super) fn shard(&self) -> usize {
        self.place.1 as usize
    }
}

impl<'a> Locks<'a> {
    /// Locks the shards of `keys`, which are pairs of store index and key. Each shard is locked once, in
    /// ascending order.
    pub fn of_keys<'k>(
        registry: &'a Registry,
        keys: impl Iterator<Item = (usize, &'k [u8])>,
    ) -> Result<Self, ReplyError> {
        let keys: SmallVec<_, 4> = keys.collect();
        let places = || keys.iter().filter_map(|(store, key)| Place::of(registry, *store, key)).collect();
        unchanged(registry, || Self::of_places(registry, places()))
    }

    /// An empty set that records the current epoch. Determine the shards to lock after calling this.
    #[inline]
    pub fn none(registry: &Registry) -> Self {
        Self { epoch: registry.epoch(), ..Self::default() }
    }

    /// Records the registry epoch in which the needed shards were determined.
    #[must_use]
    pub fn found_in(mut self, epoch: u64) -> Self {
        self.epoch = epoch;
        self
    }

    /// Whether no store was created, dropped or restructured since the needed shards were determined.
    #[inline]
    pub fn are_current(&self, registry: &Registry) -> bool {
        self.epoch == registry.epoch()
    }

    /// Whether the shard of a place is locked.
    pub fn cover(&self, place: Place) -> bool {
        self.position((place.store, place.shard)).is_ok()
    }

    /// Whether all shards of a store are locked.
    pub fn cover_store(&self, store: &Store) -> bool {
        let held = self.held.iter().filter(|lock| lock.store() == store.index()).count();
        held == store.keyspace().shards()
    }

    /// Whether no shard is locked.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// The stores that have locked shards. If everything is locked, these stores are locked completely.
    pub(super) fn stores(&self) -> impl Iterator<Item = usize> {
        let mut last = None;
        self.held.iter().map(|lock| lock.store()).filter(move |store| last.replace(*store) != Some(*store))
    }

    /// Locks the shards of these places, each once and in ascending order. Fails if an overdue script holds
    /// one of them.
    pub fn of_places(registry: &'a Registry, wanted: Places) -> Result<Self, ReplyError> {
        let epoch = registry.epoch();
        let (held, waited_ns) = lock_in_order(registry, distinct_shards(&wanted).iter().copied())?;
        let locks = Self { held, waited_ns, epoch, ..Self::default() };
        // A command with one or two keys had them prefetched earlier, together with the keys of other requests.
        if wanted.len() > 2 {
            ahead::prefetch_keys(&locks, &wanted);
        }
        Ok(locks)
    }

    /// Locks the shard of one place. Fails if an overdue script holds it.
    #[inline]
    pub fn of_place(registry: &'a Registry, place: Place) -> Result<Self, ReplyError> {
        let epoch = registry.epoch();
        let (held, waited_ns) = lock_in_order(registry, std::iter::once((place.store, place.shard)))?;
        Ok(Self { held, waited_ns, epoch, ..Self::default() })
    }

    /// Tries to lock the shard of a command's only key without waiting, and returns the key's hash if it succeeded.
    /// No lock may be held yet.
    #[inline(always)]
    pub(super) fn try_only(&mut self, store: &'a Store, key: &[u8]) -> Option<u64> {
        debug_assert!(self.is_empty(), "locks are taken in order");
        let keyspace = store.keyspace();
        let hash = keyspace.hashed(key).hash;
        let shard = keyspace.shard_of(hash);
        keyspace.prefetch(shard);
        let data = keyspace.try_lock_for(shard, Duration::ZERO)?;
        // The old list is empty, and an assignment would call its destructor.
        std::mem::forget(std::mem::replace(&mut self.held, Held::One(Lock::new(store.index(), shard, data))));
        Some(hash)
    }

    /// Like `try_only`, for two keys. After a failure, one of the shards may be locked.
    pub(super) fn try_pair(&mut self, store: &'a Store, keys: [&[u8]; 2]) -> Option<Hashes> {
        debug_assert!(self.is_empty(), "locks are taken in order");
        let places = keys.map(|key| Place::within(store, key));
        let [one, other] = places.map(|place| place.shard);
        let shards = &[one.min(other), one.max(other)][usize::from(one == other)..];
        self.held = Held::with_capacity(shards.len());
        for &shard in shards {
            let data = store.keyspace().try_lock_for(shard, Duration::ZERO)?;
            self.held.push(Lock::new(store.index(), shard, data));
        }
        Some(places.map(|place| NonZeroU64::new(place.hash)))
    }

    /// The shard of a place, if it is locked.
    pub fn shard(&mut self, place: Place) -> Option<&mut Shard> {
        self.find(place.store, place.shard).map(|lock| &mut *lock.data)
    }

    /// Records an access to the session of a locked key, if its store uses session eviction.
    pub fn touch_session(&mut self, registry: &Registry, store: usize, key: &[u8], now: UnixMillis) {
        if let Some(lock) = Place::of(registry, store, key).and_then(|place| self.shard(place)) {
            lock.touch_session(key, now);
        }
    }

    /// Passes the keys that changed while clients were blocked on them to `take`.
    pub fn take_changed(&mut self, mut take: impl FnMut(Place)) {
        for lock in &mut *self.held {
            let (store, shard) = (lock.store(), lock.shard());
            while let Some(hash) = lock.data.waits().changed.pop_first() {
                take(Place { store, shard, hash });
            }
        }
    }

    /// Whether a client that is blocked on a locked shard touches several keys.
    pub fn have_waiters_of_several_keys(&mut self) -> bool {
        self.held.iter_mut().any(|lock| lock.data.waits().has_sets())
    }

    /// Locks all shards of one store. Fails if an overdue script holds one.
    pub fn of_store(registry: &'a Registry, store: usize) -> Result<Self, ReplyError> {
        Self::of_stores(registry, &[store])
    }

    /// Locks all shards of these stores, which must be in ascending order. Fails if an overdue script holds
    /// one.
    pub fn of_stores(registry: &'a Registry, stores: &[usize]) -> Result<Self, ReplyError> {
        unchanged(registry, || {
            let epoch = registry.epoch();
            let (held, waited_ns) = lock_in_order(registry, shards_of(registry, stores.iter().copied()))?;
            let mut locks = Self { held, waited_ns, epoch, ..Self::default() };
            locks.decide_stores(registry, stores.iter().copied());
            Ok(locks)
        })
    }

    /// The locked shards of a store, in order.
    pub fn shards_of(&mut self, store: usize) -> impl Iterator<Item = &mut Shard> {
        self.held.iter_mut().filter(move |lock| lock.store() == store).map(|lock| &mut *lock.data)
    }

    /// Locks all shards of all stores. Fails if an overdue script holds one.
    pub fn of_all(registry: &'a Registry) -> Result<Self, ReplyError> {
        unchanged(registry, || {
            let epoch = registry.epoch();
            let all = registry.all().map(Store::index);
            let (held, waited_ns) = lock_in_order(registry, shards_of(registry, all.clone()))?;
            let mut locks = Self { held, waited_ns, whole: true, epoch, ..Self::default() };
            locks.decide_stores(registry, all);
            Ok(locks)
        })
    }

    /// Returns the effective time of a command that arrives at `now`, and records it in the locked shards.
    #[inline(always)]
    pub(super) fn settle(&mut self, registry: &Registry, now: UnixMillis) -> UnixMillis {
        if let Held::One(only) = &mut self.held
            && !self.whole
        {
            let now = only.data.time(now);
            only.data.set_time(now);
            return now;
        }
        self.settle_all(registry, now)
    }

    fn settle_all(&mut self, registry: &Registry, now: UnixMillis) -> UnixMillis {
        if !self.whole {
            // The commands of a transaction have one time, so only the first visits every shard.
            if let Held::List(locks, time @ 1..) = &self.held
                && locks.first().is_some_and(|lock| lock.data.time(now) == *time)
            {
                return *time;
            }
            let now = self.held.iter().fold(now, |now, lock| lock.data.time(now));
            self.held.set_time(now);
            return now;
        }
        // A replica's shards take their time from the leader, even while everything is locked.
        let lead = self.lead.as_deref();
        let is_own = |lock: &Lock<'_>| {
            registry.get(lock.store()).is_none_or(|store| led(lead, registry, store, lock.shard()))
        };
        let now = self.held.iter().filter(|lock| is_own(lock)).fold(now, |now, lock| lock.data.time(now));
        self.held.iter_mut().filter(|lock| is_own(lock)).for_each(|lock| lock.data.set_time(now));
        now
    }

    /// Sets the locked shards' time to the original time of a command that is about to be replayed.
    pub fn set_time(&mut self, now: UnixMillis) {
        self.held.set_time(now);
    }

    /// The locked shards, as pairs of store and shard index.
    pub fn places(&self) -> impl Iterator<Item = (usize, usize)> {
        self.held.iter().map(|lock| (lock.store(), lock.shard()))
    }

    /// The index of the locked shard, if there is exactly one and it belongs to `store`.
    pub fn only_shard_of(&self, store: &Store) -> Option<usize> {
        match &*self.held {
            [only] if only.store() == store.index() => Some(only.shard()),
            _ => None,
        }
    }

    /// A request that recreates the current state of a locked key.
    pub fn remake(&mut self, registry: &Registry, store: usize, key: &[u8]) -> Option<OwnedArgs> {
        let place = Place::of(registry, store, key)?;
        let data = self.shard(place)?;
        Some(recorded::remake(data, HashedKey { bytes: key, hash: place.hash }))
    }

    /// Whether everything is locked.
    pub fn are_whole(&self) -> bool {
        self.whole
    }

    /// Also locks the shards of these places, for the running script. Only that script may lock out of order.
    pub fn escalate(&mut self, registry: &'a Registry, places: &[Place]) {
        if places.iter().all(|place| self.cover(*place)) {
            return;
        }
        self.add_out_of_order(registry, distinct_shards(places).into_iter());
    }

    /// Locks all shards of a store for the running script.
    pub fn escalate_to_store(&mut self, registry: &'a Registry, store: usize) {
        self.add_out_of_order(registry, shards_of(registry, std::iter::once(store)));
        self.decide_stores(registry, std::iter::once(store));
    }

    /// Locks everything for the running script.
    pub fn escalate_to_all(&mut self, registry: &'a Registry) {
        if !self.whole {
            self.add_out_of_order(registry, shards_of(registry, registry.all().map(Store::index)));
            self.decide_stores(registry, registry.all().map(Store::index));
            self.whole = true;
            // Commands that read sizes must see the script's changes so far.
            self.held.iter().for_each(|lock| lock.data.publish_sizes());
        }
    }

    fn add_out_of_order(&mut self, registry: &'a Registry, wanted: impl Iterator<Item = (usize, usize)>) {
        let missing: Vec<_> = wanted.filter(|shard| self.position(*shard).is_err()).collect();
        if missing.is_empty() {
            return;
        }
        registry.script_gate.escalate(|| {
            for (store, shard) in missing {
                let Some(found) = registry.get(store) else { continue };
                let lock = Lock::new(store, shard, found.keyspace().lock(shard));
                let at = self.position((store, shard)).unwrap_or_else(|at| at);
                self.held.insert(at, lock);
            }
        });
    }

    /// The index of a shard's lock, or the index at which it would be inserted.
    pub(super) fn position(&self, wanted: (usize, usize)) -> Result<usize, usize> {
        // If a whole store is locked, the index is the shard's number.
        if self.held.get(wanted.1).is_some_and(|lock| (lock.store(), lock.shard()) == wanted) {
            return Ok(wanted.1);
        }
        // Comparing one number needs no branch, which random keys would mispredict.
        let rank = |store: usize, shard: usize| (store as u64) << 32 | shard as u64;
        self.held.binary_search_by_key(&rank(wanted.0, wanted.1), |lock| rank(lock.store(), lock.shard()))
    }

    /// Starts watching a locked key. Returns its current change count, and whether it exists.
    pub fn watch(&mut self, registry: &Registry, store: usize, key: &[u8]) -> (u64, bool) {
        let Some(keyspace) = registry.slot(store).map(|found| found.keyspace()) else { return (0, false) };
        let hashed = keyspace.hashed(key);
        let lock = self.find(store, keyspace.shard_of(hashed.hash));
        lock.map_or((0, false), |lock| {
            (lock.data.watches().begin(hashed.hash), lock.data.get(hashed).is_some())
        })
    }

    /// The change count of a watched key, and whether the key has expired by `now`.
    pub fn changes(
        &mut self,
        registry: &Registry,
        store: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<(u64, bool)> {
        let keyspace = registry.get(store)?.keyspace();
        let hashed = keyspace.hashed(key);
        let data = &mut self.find(store, keyspace.shard_of(hashed.hash))?.data;
        let lapsed = data.get(hashed).is_some_and(|entry| data.expired(entry, now));
        Some((data.watches().changes(hashed.hash), lapsed))
    }

    fn find(&mut self, store: usize, shard: usize) -> Option<&mut Lock<'a>> {
        let at = self.position((store, shard)).ok()?;
        self.held.get_mut(at)
    }

    /// Locks all shards of these stores, which must be in ascending order. No lock may be held yet.
    pub(super) fn take_stores(
        &mut self,
        registry: &'a Registry,
        stores: impl Iterator<Item = usize> + Clone,
    ) -> Result<(), ReplyError> {
        let lock = || lock_in_order(registry, shards_of(registry, stores.clone()));
        let (held, waited_ns) = unchanged(registry, lock)?;
        self.held = held;
        self.waited_ns += waited_ns;
        // Leadership that was decided without locks may be out of date.
        self.lead = None;
        self.decide_stores(registry, stores);
        Ok(())
    }
}

/// Repeats `lock` until no store was created, dropped or restructured while it ran.
fn unchanged<L>(registry: &Registry, lock: impl Fn() -> Result<L, ReplyError>) -> Result<L, ReplyError> {
    loop {
        let epoch = registry.epoch();
        let locks = lock()?;
        if registry.epoch() == epoch {
            return Ok(locks);
        }
    }
}

/// The shards of these places, each once and in ascending order. Many keys share few shards, so only those are sorted.
fn distinct_shards(places: &[Place]) -> SmallVec<(usize, usize), 16> {
    // A store, a group of 64 shards, and a bit for each of them.
    let mut groups = SmallVec::<((usize, usize), u64), 4>::new();
    for &Place { store, shard, .. } in places {
        match groups.iter_mut().find(|(group, _)| *group == (store, shard / 64)) {
            Some((_, bits)) => *bits |= 1 << (shard % 64),
            None => groups.push(((store, shard / 64), 1 << (shard % 64))),
        }
    }
    groups.sort_unstable();
    let mut shards = SmallVec::with_capacity(groups.iter().map(|(_, bits)| bits.count_ones() as usize).sum());
    for ((store, group), mut bits) in groups {
        while bits != 0 {
            shards.push((store, group * 64 + bits.trailing_zeros() as usize));
            bits &= bits - 1;
        }
    }
    shards
}

/// All shards of these stores.
fn shards_of(
    registry: &Registry,
    stores: impl Iterator<Item = usize> + Clone,
) -> impl Iterator<Item = (usize, usize)> + Clone {
    stores.flat_map(|store| {
        let shards = registry.get(store).map_or(0, |store| store.keyspace().shards());
        (0..shards).map(move |shard| (store, shard))
    })
}

/// Locks shards that are given in ascending order, and returns the wait time. If a script needs one of the shards out
/// of order, or a long command has one, this function releases all its locks and starts again.
fn lock_in_order<'a>(
    registry: &'a Registry,
    wanted: impl Iterator<Item = (usize, usize)> + Clone,
) -> Result<(Held<'a>, u64), ReplyError> {
    let gate = &registry.script_gate;
    let (mut waited, mut retreats) = (Duration::ZERO, 0);
    'again: loop {
        let mut held = Held::with_capacity(wanted.size_hint().0);
        for (store, shard) in wanted.clone() {
            let Some(keyspace) = registry.get(store).map(Store::keyspace) else { continue };
            let is_long = keyspace.is_lent(shard) || keyspace.is_stuck(shard);
            let retreats_now = is_long && retreats < RETREATS_MAX && !held.is_empty();
            if retreats_now {
                retreats += 1;
                held.clear();
            }
            match gate.lock_timed(keyspace, shard, !held.is_empty(), &mut waited) {
                Ok(_) if retreats_now => continue 'again,
                Ok(data) => held.push(Lock::new(store, shard, data)),
                Err(Denied::Busy(overdue)) => return Err(ReplyError::busy(overdue)),
                Err(Denied::Held) => return Err(error::LOCKED),
                Err(Denied::GiveWay) => {
                    drop(held);
                    gate.wait();
                    continue 'again;
                }
            }
        }
        return Ok((held, u64::try_from(waited.as_nanos()).unwrap_or(u64::MAX)));
    }
}

impl<'a> Index<usize> for Locks<'a> {
    type Output = Lock<'a>;

    #[inline(always)]
    fn index(&self, at: usize) -> &Lock<'a> {
        match &self.held {
            Held::One(only) => {
                debug_assert_eq!(at, 0);
                only
            }
            held => &held[at],
        }
    }
}

impl<'a> IndexMut<usize> for Locks<'a> {
    #[inline(always)]
    fn index_mut(&mut self, at: usize) -> &mut Lock<'a> {
        match &mut self.held {
            Held::One(only) => {
                debug_assert_eq!(at, 0);
                only
            }
            held => &mut held[at],
        }
    }
}

#[cfg(test)]
proptest::proptest! {
    #[test]
    fn shards_are_locked_once_and_in_order(mut shards in proptest::collection::vec((0..3_usize, 0..200_usize), 0..300)) {
        let places: Places = shards.iter().map(|&(store, shard)| Place { store, shard, hash: 0 }).collect();
        shards.sort_unstable();
        shards.dedup();
        assert_eq!(distinct_shards(&places)[..], shards[..]);
    }
}
