//! Locks on the shards that a command, or a whole transaction, works on.

use std::num::NonZeroU64;
use std::ops::Index;
use std::ops::IndexMut;
use std::time::Duration;

use smallvec::SmallVec;

use crate::command::ReplyError;
use crate::command::context::ahead;
use crate::command::context::pending_writes::PendingWrites;
use crate::command::context::recorded;
use crate::keyspace::LockedShard;
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Shard;
use crate::resp::OwnedArgs;
use crate::store::Registry;
use crate::store::Store;
use crate::store::script_gate::Denied;

/// Locks on shards, in the order of store and shard.
#[derive(Default)]
pub struct Locks<'a> {
    /// What was done under them and is to be kept on disk. First, so that it is handed over before they are given back.
    pub writes: PendingWrites<'a>,
    pub(super) held: SmallVec<[Lock<'a>; 1]>,
    /// All shards of all stores that there were when they were taken are among them.
    pub(super) whole: bool,
    /// The registry's epoch when it was found out which ones are needed.
    epoch: u64,
    /// How long they were waited for, in nanoseconds.
    pub waited_ns: u64,
    /// The hashes of the keys for which they were taken; for the command that runs next.
    pub hashes: Hashes,
    /// Keys that were changed under them, each with the client that did it: what is yet to be told of them all together.
    pub changes: Vec<(Box<[u8]>, u64)>,
}

/// The hashes of a command's first key and its second, as far as they are known. A key whose hash is 0 is hashed again.
pub type Hashes = [Option<NonZeroU64>; 2];

/// Where a key belongs.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// Index of its store.
    pub store: usize,
    /// Its shard there.
    pub shard: usize,
    /// The hash of the key.
    pub hash: u64,
}

/// Where some keys belong; most commands have few.
pub type Places = SmallVec<[Place; 4]>;

impl Place {
    /// Where `key` belongs, unless there is no such store.
    pub fn of(registry: &Registry, store: usize, key: &[u8]) -> Option<Self> {
        registry.get(store).map(|store| Self::within(store, key))
    }

    /// Where `key` belongs in a store.
    #[inline(always)]
    pub fn within(store: &Store, key: &[u8]) -> Self {
        let keyspace = store.keyspace();
        let hash = keyspace.hashed(key).hash;
        let shard = keyspace.shard_of(hash);
        // Who asks is about to lock it, and may have other keys to hash first.
        keyspace.prefetch(shard);
        Self { store: store.index(), shard, hash }
    }
}

/// One of them.
pub struct Lock<'a> {
    /// Half as wide as an index may be: locks are handed from one function to the next with each command.
    place: (u32, u32),
    pub(super) data: LockedShard<'a>,
}

impl<'a> Lock<'a> {
    fn new(store: usize, shard: usize, data: LockedShard<'a>) -> Self {
        debug_assert!(u32::try_from(store.max(shard)).is_ok(), "both are limited by the configuration");
        Self { place: (store as u32, shard as u32), data }
    }

    /// Index of its store.
    #[inline]
    pub(super) fn store(&self) -> usize {
        self.place.0 as usize
    }

    /// Its shard there.
    #[inline]
    pub(super) fn shard(&self) -> usize {
        self.place.1 as usize
    }
}

impl<'a> Locks<'a> {
    /// Locks the shards of `keys`, pairs of store index and key, in ascending order and each once.
    pub fn of_keys<'k>(
        registry: &'a Registry,
        keys: impl Iterator<Item = (usize, &'k [u8])>,
    ) -> Result<Self, ReplyError> {
        let keys: SmallVec<[_; 4]> = keys.collect();
        let places = || keys.iter().filter_map(|(store, key)| Place::of(registry, *store, key)).collect();
        unchanged(registry, || Self::of_places(registry, places()))
    }

    /// None yet; what is locked is found out from here on.
    pub fn none(registry: &Registry) -> Self {
        Self { epoch: registry.epoch(), ..Self::default() }
    }

    /// Notes that what is needed was found out in this epoch of the registry.
    #[must_use]
    pub fn found_in(mut self, epoch: u64) -> Self {
        self.epoch = epoch;
        self
    }

    /// Whether no store has come, gone or been laid out anew since it was found out which locks are needed.
    pub fn are_current(&self, registry: &Registry) -> bool {
        self.epoch == registry.epoch()
    }

    /// Whether a place is among them.
    pub fn cover(&self, place: Place) -> bool {
        self.position((place.store, place.shard)).is_ok()
    }

    /// Whether all shards of a store are among them.
    pub fn cover_store(&self, store: &Store) -> bool {
        let held = self.held.iter().filter(|lock| lock.store() == store.index()).count();
        held == store.keyspace().shards()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// The stores of which all shards are among them, where everything is locked.
    pub(super) fn stores(&self) -> impl Iterator<Item = usize> {
        let mut last = None;
        self.held.iter().map(|lock| lock.store()).filter(move |store| last.replace(*store) != Some(*store))
    }

    /// Locks the shards of these places, in ascending order and each once. An error where a script that holds one of them
    /// runs for too long.
    pub fn of_places(registry: &'a Registry, mut wanted: Places) -> Result<Self, ReplyError> {
        let epoch = registry.epoch();
        wanted.sort_unstable();
        let mut shards: SmallVec<[(usize, usize); 16]> =
            wanted.iter().map(|place| (place.store, place.shard)).collect();
        shards.dedup();
        let (held, waited_ns) = lock_in_order(registry, shards.iter().copied())?;
        // Two were brought with those of other requests.
        if wanted.len() > 2 {
            ahead::bring(&held, &wanted);
        }
        Ok(Self { held, waited_ns, epoch, ..Self::default() })
    }

    /// Locks the shard of one place. An error where a script that holds it runs for too long.
    #[inline]
    pub fn of_place(registry: &'a Registry, place: Place) -> Result<Self, ReplyError> {
        let epoch = registry.epoch();
        let (held, waited_ns) = lock_in_order(registry, std::iter::once((place.store, place.shard)))?;
        Ok(Self { held, waited_ns, epoch, ..Self::default() })
    }

    /// Locks the shard of a command's only key, unless somebody else has it; whether it has. Nothing is held yet.
    #[inline(always)]
    pub fn try_only(&mut self, store: &'a Store, key: &[u8]) -> bool {
        debug_assert!(self.is_empty(), "locks are taken in order");
        let Place { shard, hash, .. } = Place::within(store, key);
        let Some(data) = store.keyspace().try_lock_for(shard, Duration::ZERO) else { return false };
        self.held.push(Lock::new(store.index(), shard, data));
        self.hashes[0] = NonZeroU64::new(hash);
        true
    }

    /// The same for two keys. Where it has not, it may hold one of the shards.
    pub fn try_pair(&mut self, store: &'a Store, keys: [&[u8]; 2]) -> bool {
        debug_assert!(self.is_empty(), "locks are taken in order");
        let places = keys.map(|key| Place::within(store, key));
        let [one, other] = places.map(|place| place.shard);
        let shards = &[one.min(other), one.max(other)][usize::from(one == other)..];
        self.held = SmallVec::with_capacity(shards.len());
        for &shard in shards {
            let Some(data) = store.keyspace().try_lock_for(shard, Duration::ZERO) else { return false };
            self.held.push(Lock::new(store.index(), shard, data));
        }
        self.hashes = places.map(|place| NonZeroU64::new(place.hash));
        true
    }

    /// The shard of a place, if it is among them.
    pub fn shard(&mut self, place: Place) -> Option<&mut Shard> {
        self.find(place.store, place.shard).map(|lock| &mut *lock.data)
    }

    /// Restarts the clocks of the session of a key whose shard is locked, where keys live by session.
    pub fn touch_session(&mut self, registry: &Registry, store: usize, key: &[u8], now: UnixMillis) {
        if let Some(lock) = Place::of(registry, store, key).and_then(|place| self.shard(place)) {
            lock.touch_session(key, now);
        }
    }

    /// Takes the keys that have changed while somebody waited for them.
    pub fn take_changed(&mut self) -> Vec<Place> {
        let mut changed = Vec::new();
        for lock in &mut self.held {
            let (store, shard) = (lock.store(), lock.shard());
            let hashes = lock.data.waits().take_changed();
            changed.extend(hashes.into_iter().map(|hash| Place { store, shard, hash }));
        }
        changed
    }

    /// Locks all shards of one store. An error where a script runs for too long.
    pub fn of_store(registry: &'a Registry, store: usize) -> Result<Self, ReplyError> {
        Self::of_stores(registry, &[store])
    }

    /// Locks all shards of these stores, which are named in ascending order. An error where a script runs for too long.
    pub fn of_stores(registry: &'a Registry, stores: &[usize]) -> Result<Self, ReplyError> {
        unchanged(registry, || {
            let epoch = registry.epoch();
            let (held, waited_ns) = lock_in_order(registry, shards_of(registry, stores.iter().copied()))?;
            Ok(Self { held, waited_ns, epoch, ..Self::default() })
        })
    }

    /// The shards of a store that are locked, in order.
    pub fn shards_of(&mut self, store: usize) -> impl Iterator<Item = &mut Shard> {
        self.held.iter_mut().filter(move |lock| lock.store() == store).map(|lock| &mut *lock.data)
    }

    /// Locks everything. An error where a script runs for too long.
    pub fn of_all(registry: &'a Registry) -> Result<Self, ReplyError> {
        unchanged(registry, || {
            let epoch = registry.epoch();
            let all = registry.all().map(Store::index);
            let (held, waited_ns) = lock_in_order(registry, shards_of(registry, all))?;
            Ok(Self { held, waited_ns, whole: true, epoch, ..Self::default() })
        })
    }

    /// The time for whoever comes at `now` and works under them; their shards take note of it.
    #[inline(always)]
    pub(super) fn settle(&mut self, registry: &Registry, now: UnixMillis) -> UnixMillis {
        if let [only] = self.held.as_mut_slice()
            && !self.whole
        {
            let now = only.data.time(now);
            only.data.set_time(now);
            return now;
        }
        self.settle_all(registry, now)
    }

    fn settle_all(&mut self, registry: &Registry, now: UnixMillis) -> UnixMillis {
        let whole = self.whole;
        // In a copy time goes by what its leader tells, also where somebody has locked everything.
        let is_own = |lock: &Lock<'_>| {
            !whole || registry.get(lock.store()).is_none_or(|store| registry.leads(store, lock.shard()))
        };
        let now = self.held.iter().filter(|lock| is_own(lock)).fold(now, |now, lock| lock.data.time(now));
        self.held.iter_mut().filter(|lock| is_own(lock)).for_each(|lock| lock.data.set_time(now));
        now
    }

    /// Gives their shards the time at which somebody else has done what is about to be done again.
    pub fn set_time(&mut self, now: UnixMillis) {
        self.held.iter_mut().for_each(|lock| lock.data.set_time(now));
    }

    /// The shards that are locked, each with the index of its store.
    pub fn places(&self) -> impl Iterator<Item = (usize, usize)> {
        self.held.iter().map(|lock| (lock.store(), lock.shard()))
    }

    /// The shard of a store that is locked, where it is the only one.
    pub fn only_shard_of(&self, store: &Store) -> Option<usize> {
        match self.held.as_slice() {
            [only] if only.store() == store.index() => Some(only.shard()),
            _ => None,
        }
    }

    /// A request that makes a key what it is now, its shard being locked.
    pub fn remake(&mut self, registry: &Registry, store: usize, key: &[u8]) -> Option<OwnedArgs> {
        let place = Place::of(registry, store, key)?;
        let data = self.shard(place)?;
        Some(recorded::remake(data, HashedKey { bytes: key, hash: place.hash }))
    }

    /// Whether everything is locked.
    pub fn are_whole(&self) -> bool {
        self.whole
    }

    /// Locks the shards of these places, too, for the script that is running: only it may lock in any order.
    pub fn escalate(&mut self, registry: &'a Registry, places: &[Place]) {
        if places.iter().all(|place| self.cover(*place)) {
            return;
        }
        let mut missing: Vec<(usize, usize)> =
            places.iter().map(|place| (place.store, place.shard)).collect();
        missing.sort_unstable();
        missing.dedup();
        missing.retain(|wanted| self.position(*wanted).is_err());
        self.add_out_of_order(registry, missing);
    }

    /// Locks all shards of a store for the script that is running.
    pub fn escalate_to_store(&mut self, registry: &'a Registry, store: usize) {
        let missing =
            shards_of(registry, std::iter::once(store)).filter(|wanted| self.position(*wanted).is_err());
        let missing = missing.collect();
        self.add_out_of_order(registry, missing);
    }

    /// Locks everything for the script that is running.
    pub fn escalate_to_all(&mut self, registry: &'a Registry) {
        if !self.whole {
            let all = shards_of(registry, registry.all().map(Store::index));
            let missing = all.filter(|wanted| self.position(*wanted).is_err()).collect();
            self.add_out_of_order(registry, missing);
            self.whole = true;
            // Whoever asks for sizes is to see what the script has done so far.
            self.held.iter().for_each(|lock| lock.data.publish_sizes());
        }
    }

    fn add_out_of_order(&mut self, registry: &'a Registry, missing: Vec<(usize, usize)>) {
        if missing.is_empty() {
            return;
        }
        registry.script_gate().escalate(|| {
            for (store, shard) in missing {
                let Some(found) = registry.get(store) else { continue };
                let lock = Lock::new(store, shard, found.keyspace().lock(shard));
                let at = self.position((store, shard)).unwrap_or_else(|at| at);
                self.held.insert(at, lock);
            }
        });
    }

    /// The number of the lock on a shard of a store, or where it would stand.
    pub(super) fn position(&self, wanted: (usize, usize)) -> Result<usize, usize> {
        self.held.binary_search_by_key(&wanted, |lock| (lock.store(), lock.shard()))
    }

    /// Begins to watch a key, whose shard is locked; what `changes` tells now, and whether the key is there.
    pub fn watch(&mut self, registry: &Registry, store: usize, key: &[u8]) -> (u64, bool) {
        let Some(keyspace) = registry.slot(store).map(|found| found.keyspace()) else { return (0, false) };
        let hashed = keyspace.hashed(key);
        let lock = self.find(store, keyspace.shard_of(hashed.hash));
        lock.map_or((0, false), |lock| {
            (lock.data.watches().begin(hashed.hash), lock.data.get(hashed).is_some())
        })
    }

    /// Changes of a watched key, counted since somebody began to watch, and whether its time is over by `now`.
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

    /// Locks all shards of these stores, which are named in ascending order; nothing is held yet.
    pub(super) fn take_stores(
        &mut self,
        registry: &'a Registry,
        stores: impl Iterator<Item = usize> + Clone,
    ) -> Result<(), ReplyError> {
        let lock = || lock_in_order(registry, shards_of(registry, stores.clone()));
        let (held, waited_ns) = unchanged(registry, lock)?;
        self.held = held;
        self.waited_ns += waited_ns;
        Ok(())
    }
}

/// What `lock` returns, found out and taken while no store has come, gone or been laid out anew.
fn unchanged<L>(registry: &Registry, lock: impl Fn() -> Result<L, ReplyError>) -> Result<L, ReplyError> {
    loop {
        let epoch = registry.epoch();
        let locks = lock()?;
        if registry.epoch() == epoch {
            return Ok(locks);
        }
    }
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

/// Locks shards that are named in ascending order, and tells how long that was waited for. Whenever a script wants one of them
/// out of order, all are given up and locked anew.
fn lock_in_order<'a>(
    registry: &'a Registry,
    wanted: impl Iterator<Item = (usize, usize)> + Clone,
) -> Result<(SmallVec<[Lock<'a>; 1]>, u64), ReplyError> {
    let gate = registry.script_gate();
    let mut waited = Duration::ZERO;
    'again: loop {
        let mut held = SmallVec::with_capacity(wanted.size_hint().0);
        for (store, shard) in wanted.clone() {
            let Some(found) = registry.get(store) else { continue };
            match gate.lock_timed(found.keyspace(), shard, !held.is_empty(), &mut waited) {
                Ok(data) => held.push(Lock::new(store, shard, data)),
                Err(Denied::Busy(overdue)) => return Err(ReplyError::busy(overdue)),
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

    fn index(&self, at: usize) -> &Lock<'a> {
        &self.held[at]
    }
}

impl<'a> IndexMut<usize> for Locks<'a> {
    fn index_mut(&mut self, at: usize) -> &mut Lock<'a> {
        &mut self.held[at]
    }
}
