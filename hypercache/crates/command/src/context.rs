//! The context of a data handler: the locked shards, the time, a random source, and a record of the command's
//! effects.

pub mod ahead;
mod aside;
pub mod collection;
mod derived;
mod effects;
mod events;
mod everything;
mod expansion;
mod filter;
mod growth;
mod held;
mod lead;
mod lending;
mod listing;
mod locating;
mod locks;
pub mod memory;
#[cfg(test)]
pub(crate) mod mock_cluster;
mod past;
mod patch;
mod pending_writes;
mod primary;
mod queues;
mod recorded;
mod replica;
mod session;
mod shards;
mod stores;
mod usage;
pub mod wait;

use std::borrow::Cow;

pub use aside::Aside;
pub use effects::{Effects, Garbage};
pub use events::EventClass;
use hypercache_data::keyspace::compression::Damaged;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::{Entry, NewValue, UnixMillis};
use hypercache_data::keyspace::journal::Author;
use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::{Lookup, Shard, Stored};
use hypercache_data::keyspace::table::Spot;
use hypercache_data::value::string::{Str, StrRef};
use hypercache_data::value::view::ValueRef;
use hypercache_data::value::{Value, split_mix};
use hypercache_resp::Args;
use hypercache_store::events::Interest;
use hypercache_store::{Registry, Selected, Store};
pub use lead::{Lead, Pinned};
pub use listing::Listing;
pub use locks::{Hashes, Locks, Place, Places};
pub use past::Past;
pub use pending_writes::PendingWrites;
pub use queues::QueueEvent;
pub use recorded::Recorded;
use smallvec::SmallVec;
pub use stores::Swap;
pub use wait::Wait;

use crate::context::events::overwrite::Order;
use crate::context::held::Held;
use crate::context::locating::Known;
use crate::error::Cause;
use crate::{ReplyError, error};

/// A request's time and random seed. The same stamp gives the same result for a client, in WAL replay and on
/// a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The time of the request.
    pub now: UnixMillis,
    /// The seed of its random numbers.
    pub seed: u64,
}

/// An existing key, the index of its lock, and its place in the shard.
type Found<'k> = (HashedKey<'k>, usize, Spot);

/// Everything that one data command can access. `try_empty` must check every field that needs to be dropped.
pub struct Context<'a> {
    stamp: Stamp,
    registry: &'a Registry,
    store: &'a Store,
    /// The command fails if, once it holds locks, the store is no longer this one.
    pub selected: Selected,
    locks: Locks<'a>,
    /// Whether reads update access statistics. False for `CLIENT NO-TOUCH`.
    pub touches: bool,
    /// Whether the command may block. Otherwise a blocking command replies immediately.
    pub may_wait: bool,
    pub in_script: bool,
    /// Whether the command comes from a Redis primary. The store's default TTL does not apply to it.
    pub is_from_primary: bool,
    /// Whether the memory budget may refuse the command.
    pub budgeted: bool,
    /// The client that the journal records as the author of the command's changes.
    pub author: Option<Author>,
    /// Whether the command may reveal the authors of changes.
    pub shows_authors: bool,
    effects: Effects,
    recorded: Recorded,
    replayed_ttl_ms: Option<u64>,
    known: Known,
    /// Which notifications were wanted when the locks were acquired.
    interest: Interest,
    /// The last changed collection became empty and was removed, and its `del` event is still pending.
    emptied: bool,
    /// The last field, so that it is dropped after the locks.
    aside: Option<Box<Aside>>,
}

impl<'a> Context<'a> {
    /// Locks the shards of `keys`, which are pairs of store index and key. Each shard is locked once, in
    /// ascending order.
    pub fn lock<'k>(
        stamp: Stamp,
        registry: &'a Registry,
        store: &'a Store,
        keys: impl Iterator<Item = (usize, &'k [u8])>,
    ) -> Result<Self, ReplyError> {
        Ok(Self::with_locks(stamp, registry, store, Locks::of_keys(registry, keys)?))
    }

    /// Uses locks that are already held. They must cover every key that the command accesses.
    #[inline]
    pub fn with_locks(stamp: Stamp, registry: &'a Registry, store: &'a Store, locks: Locks<'a>) -> Self {
        let mut context = Self::unlocked(stamp, registry, store);
        context.locks = locks;
        match context.locks.pinned().and_then(|pinned| pinned.leased) {
            None => context.begin(),
            Some((_, time)) => context.begin_at(time),
        }
        context
    }

    /// A context without locks. The caller acquires them in place through `locks`, and then calls `begin`.
    #[inline(always)]
    pub fn unlocked(stamp: Stamp, registry: &'a Registry, store: &'a Store) -> Self {
        Self {
            stamp,
            registry,
            store,
            selected: store.selected(),
            locks: Locks::none(registry),
            touches: true,
            may_wait: false,
            in_script: false,
            is_from_primary: false,
            budgeted: false,
            author: None,
            shows_authors: false,
            effects: Effects::default(),
            recorded: Recorded::default(),
            replayed_ttl_ms: None,
            known: Known::Nothing,
            interest: registry.interests.now(),
            emptied: false,
            aside: None,
        }
    }

    /// Reads the state that is valid only under the locks: the shards' time, and which notifications are
    /// wanted.
    #[inline(always)]
    pub fn begin(&mut self) {
        self.stamp.now = self.locks.settle(self.registry, self.stamp.now);
        self.interest = self.registry.interests.now();
    }

    /// Returns the locks to the caller. If everything is locked, first publishes the shards' current sizes.
    // Without inlining, the whole context would be moved into the call although most of it is unused.
    #[inline(always)]
    pub fn into_locks(self) -> Locks<'a> {
        if self.locks.whole {
            self.locks.held.iter().for_each(|lock| lock.data.publish_sizes());
        }
        self.locks
    }

    /// Releases the command's only lock, if the context owns nothing else. Returns whether it did. The context may then
    /// be forgotten, which saves several nested calls of destructors.
    #[inline(always)]
    pub fn try_empty(&mut self) -> bool {
        let Self { locks: Locks { writes, held, changes, lead, .. }, recorded, aside, .. } = self;
        let owns_more = !writes.is_nothing()
            || changes.capacity() > 0
            || recorded.instead.is_some()
            || aside.is_some()
            || lead.is_some();
        if owns_more || !matches!(held, Held::One(_)) {
            return false;
        }
        if let Held::One(lock) = std::mem::take(held) {
            drop(lock);
        }
        true
    }

    /// The command's locks, for the code that commits its changes.
    #[inline]
    pub fn locks(&mut self) -> &mut Locks<'a> {
        &mut self.locks
    }

    /// The time of the request.
    pub fn now(&self) -> UnixMillis {
        self.stamp.now
    }

    /// The next random number from the request's seed.
    pub fn random(&mut self) -> u64 {
        split_mix::next(&mut self.stamp.seed)
    }

    /// Whether the shard of `key` in this store is locked. Locks that were taken earlier, even on everything,
    /// do not cover a store that was created since.
    pub fn covers(&self, store: usize, key: &[u8]) -> bool {
        Place::of(self.registry, store, key).is_some_and(|place| self.locks.cover(place))
    }

    /// The store that the client has selected.
    #[inline]
    pub fn store(&self) -> &'a Store {
        self.store
    }

    /// All stores. A command without keys holds no lock and may lock shards one at a time.
    pub fn registry(&self) -> &'a Registry {
        self.registry
    }

    /// The command's effects so far.
    pub fn effects(&self) -> &Effects {
        &self.effects
    }

    /// Adds what the engine has done for the command: eviction, and waiting for locks.
    pub fn add_effects(&mut self, effects: Effects) {
        self.effects.add(effects);
    }

    /// Counts changes to the data.
    pub fn changed(&mut self, changes: usize) {
        self.effects.changes =
            self.effects.changes.saturating_add(u32::try_from(changes).unwrap_or(u32::MAX));
    }

    /// Reads `key`, counts a hit or a miss, and records the access.
    pub fn read(&mut self, key: &[u8]) -> Option<Seen<'_>> {
        let found = self.look_up(key)?;
        self.read_at(found)
    }

    #[inline(always)]
    fn read_at(&mut self, (hashed, at, spot): Found<'_>) -> Option<Seen<'_>> {
        let data = &mut self.locks[at].data;
        if self.touches { Some(data.read_at(hashed, spot, self.stamp.now)) } else { data.look(hashed) }
    }

    /// Like `read`, but does not record the access.
    pub fn inspect(&mut self, key: &[u8]) -> Option<Seen<'_>> {
        let (hashed, at, _) = self.look_up(key)?;
        self.locks[at].data.look(hashed)
    }

    /// Like `inspect`, without the `keymiss` event.
    pub fn inspect_quietly(&mut self, key: &[u8]) -> Option<Seen<'_>> {
        let (hashed, at, _) = self.find(key)?;
        self.locks[at].data.look(hashed)
    }

    /// Like `read`, for a string. Fails if the key holds another type.
    #[inline]
    pub fn read_string(&mut self, key: &[u8]) -> Result<Option<StrRef<'_>>, ReplyError> {
        let Some(entry) = self.read(key) else { return Ok(None) };
        string(entry).map(Some)
    }

    /// Like `read_string`, for several keys that are needed together. A missing key reads as empty.
    pub fn read_strings(&mut self, keys: Args<'_>) -> Result<SmallVec<Cow<'_, [u8]>, 4>, ReplyError> {
        let mut places = SmallVec::<_, 4>::new();
        for key in keys.iter() {
            let place = self.look_up(key);
            if place.and_then(|found| self.read_at(found)).is_some_and(|entry| !entry.is_string()) {
                return Err(error::WRONG_TYPE);
            }
            places.push(place);
        }
        let mut strings = SmallVec::new();
        for place in &places {
            let entry = place.and_then(|(hashed, at, _)| self.locks[at].data.see(hashed));
            strings.push(entry.map(string_bytes).transpose()?.unwrap_or_default());
        }
        Ok(strings)
    }

    /// Looks up `key` for a write: counts no hit or miss, and does not record the access.
    pub fn peek(&mut self, key: &[u8]) -> Option<Seen<'_>> {
        self.peek_in(self.store.index(), key)
    }

    /// Like `peek`, in any store where the key is locked.
    pub fn peek_in(&mut self, store: usize, key: &[u8]) -> Option<Seen<'_>> {
        let (hashed, at) = self.locate(store, key);
        if self.is_live(hashed, at) { self.locks[at].data.look(hashed) } else { None }
    }

    /// Like `peek`, for a string. Fails if the key holds another type.
    pub fn peek_string(&mut self, key: &[u8]) -> Result<Option<StrRef<'_>>, ReplyError> {
        self.peek(key).map(string).transpose()
    }

    /// Sets the value of `key`. Without a `deadline`, the store's default TTL applies. Counts one change.
    pub fn set<'v>(&mut self, key: &[u8], value: impl Into<NewValue<'v>>, deadline: Option<UnixMillis>) {
        let deadline = deadline.or_else(|| self.default_deadline(key));
        self.put(self.store.index(), key, value, deadline);
    }

    /// Sets the value of a locked `key` in any store, with exactly this deadline. Counts one change.
    #[inline(always)]
    pub fn put<'v>(
        &mut self,
        store: usize,
        key: &[u8],
        value: impl Into<NewValue<'v>>,
        deadline: Option<UnixMillis>,
    ) {
        let now = self.stamp.now;
        let (hashed, at) = self.locate(store, key);
        if !self.interest.is_none() || self.locks[at].data.sessions().is_some() {
            // If the old value has expired, listeners must get its event, and the other keys of its session
            // must be removed.
            self.begin_overwrite(hashed, at, Order::BeforeEvent);
        }
        let mut value = value.into();
        if let Some(arrival) = self.aside.as_ref().and_then(|aside| aside.arrival.as_ref()) {
            value = value.or_part_of(arrival);
        }
        match self.locks[at].data.set(hashed, value, deadline, now) {
            Stored::Replaced(None) => {}
            Stored::Replaced(Some(old)) => self.discard_value(old),
            Stored::Created => self.note_new(store, key),
        }
        self.sign(hashed, at);
        self.changed(1);
    }

    /// Like `put`, but creates a new key: any existing one is removed first, without a `del` event.
    pub fn recreate(&mut self, store: usize, key: &[u8], value: Value, deadline: Option<UnixMillis>) {
        self.remove_silently(store, key);
        self.put(store, key, value, deadline);
    }

    /// Changes the string at `key` in place, starting from an empty one if the key does not exist. Fails if
    /// the key holds another type. Counts one change.
    pub fn change_string<R>(
        &mut self,
        key: &[u8],
        change: impl FnOnce(&mut Str) -> R,
    ) -> Result<R, ReplyError> {
        let now = self.stamp.now;
        let (hashed, at) = self.locate(self.store.index(), key);
        if !self.is_live(hashed, at) {
            let deadline = self.default_deadline(key);
            self.locks[at].data.set(hashed, StrRef::Growing(&[]).into(), deadline, now);
            self.note_new(self.store.index(), key);
        }
        self.charge_expansion(hashed, at)?;
        let changed = self.locks[at]
            .data
            .update(hashed, now, |value| value.as_str().is_some(), |value| value.as_str_mut().map(change))
            .flatten()
            .ok_or_else(|| self.refusal(hashed, at))?;
        self.sign(hashed, at);
        self.changed(1);
        Ok(changed)
    }

    /// Replaces the string at `key` with one that `make` computes from the old string, if any. Keeps the
    /// key's deadline. Counts one change.
    ///
    /// # Errors
    /// `make` fails, or the key holds another type. Nothing has changed then.
    pub fn remake_string<'v>(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<StrRef<'_>>) -> Result<StrRef<'v>, ReplyError>,
    ) -> Result<(), ReplyError> {
        let (index, now) = (self.store.index(), self.stamp.now);
        let (hashed, at) = self.locate(index, key);
        if self.is_live(hashed, at) {
            self.charge_expansion(hashed, at)?;
            let data = &mut self.locks[at].data;
            data.remake(hashed, now, |entry| {
                make(Some(entry.plain().ok_or(Damaged)?.as_str().ok_or(error::WRONG_TYPE)?))
            })
            .expect("the key is there: it was looked at above, under the same lock")?;
        } else {
            let (string, deadline) = (make(None)?, self.default_deadline(key));
            self.locks[at].data.set(hashed, string.into(), deadline, now);
            self.note_new(index, key);
        }
        self.sign(hashed, at);
        self.changed(1);
        Ok(())
    }

    /// Sets or removes the deadline of `key`. Returns whether the key exists, and counts one change if so.
    pub fn set_deadline(&mut self, key: &[u8], deadline: Option<UnixMillis>) -> bool {
        let (hashed, at) = self.locate(self.store.index(), key);
        let done =
            self.is_live(hashed, at) && self.locks[at].data.set_deadline(hashed, deadline, self.stamp.now);
        if done {
            self.note_retimed(hashed, at);
        }
        self.changed(usize::from(done));
        done
    }

    /// Removes `key` and returns its value, unless it is missing or expired. Counts one change if it returns a value.
    /// Fails without a change if the value is damaged.
    pub fn take(&mut self, key: &[u8]) -> Result<Option<Value>, ReplyError> {
        let (hashed, at) = self.locate(self.store.index(), key);
        if self.locks[at].data.compressed(hashed).is_some() {
            self.charge_expansion(hashed, at)?;
            self.locks[at].data.expand_for_write(hashed);
        }
        if self.peek(key).is_some_and(|entry| entry.is_compressed()) {
            return Err(Damaged.into());
        }
        Ok(self.take_entry(key).map(Entry::into_value))
    }

    fn take_entry(&mut self, key: &[u8]) -> Option<Entry> {
        let (hashed, at) = self.locate(self.store.index(), key);
        if !self.is_live(hashed, at) {
            return None;
        }
        self.changed(1);
        self.locks[at].data.touch_session(key, self.stamp.now);
        self.remove_at(hashed, at, Departure::Deleted)
    }

    /// Removes `key`. Returns whether it existed and had not expired, and counts one change if so.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        let taken = self.take_entry(key);
        let removed = taken.is_some();
        if let Some(entry) = taken {
            self.discard_entry(entry);
        }
        removed
    }

    /// Removes the expired keys among those that a scan found. The caller must hold no locks or all of them.
    /// Locks taken here are held until the command ends, so that the keys' events stay in order.
    pub fn expire(&mut self, keys: &[Box<[u8]>]) -> Result<(), ReplyError> {
        let index = self.store.index();
        if !self.locks.whole {
            assert!(self.locks.held.is_empty(), "who holds a lock must not wait");
            self.locks = Locks::of_keys(self.registry, keys.iter().map(|key| (index, &**key)))?;
            self.check_selected()?;
            self.begin();
        }
        for key in keys {
            let (hashed, at) = self.locate(index, key);
            self.is_live(hashed, at);
        }
        Ok(())
    }

    /// Sets shards aside to be dropped later, because dropping them is slow.
    pub fn discard(&mut self, shards: Vec<Shard>) {
        self.aside().garbage.shards.extend(shards);
    }

    /// The deadline for a `key` that is written without one.
    #[inline]
    fn default_deadline(&mut self, key: &[u8]) -> Option<UnixMillis> {
        let ttl = self.given_ttl_ms();
        self.recorded.default_ttl_ms = ttl;
        if ttl == 0 || self.joins_session(self.store.index(), key) {
            // A key that joins a session uses the session's TTL, if there is one.
            return None;
        }
        Some(self.stamp.now.saturating_add(ttl))
    }

    /// Like `find`, and emits `keymiss` for a missing key.
    #[inline(always)]
    fn look_up<'k>(&mut self, key: &'k [u8]) -> Option<Found<'k>> {
        let found = self.find(key);
        if found.is_none() {
            self.note_miss(key);
        }
        found
    }

    /// Returns `None` if the key does not exist. Counts a hit or a miss.
    #[inline(always)]
    fn find<'k>(&mut self, key: &'k [u8]) -> Option<Found<'k>> {
        let (hashed, at) = self.locate(self.store.index(), key);
        let (data, now) = (&mut self.locks[at].data, self.stamp.now);
        let (spot, has_lapsed) = match data.probe(hashed, now) {
            Lookup::Live(spot) => {
                data.looked_up(hashed, true, now);
                self.effects.hits += 1;
                return Some((hashed, at, spot));
            }
            Lookup::Absent if data.sessions().is_none() => (None, false),
            lookup => self.find_lapsed(hashed, at, lookup),
        };
        let data = &mut self.locks[at].data;
        data.looked_up(hashed, spot.is_some(), now);
        let Some(spot) = spot else {
            if self.touches {
                data.note_access(hashed.hash);
            }
            self.count_miss(hashed, at, has_lapsed);
            return None;
        };
        self.effects.hits += 1;
        Some((hashed, at, spot))
    }

    /// Like `remove_lapsed`. Returns the key's spot if it still exists, and whether anything was removed.
    #[cold]
    fn find_lapsed(&mut self, key: HashedKey<'_>, at: usize, lookup: Lookup) -> (Option<Spot>, bool) {
        let before = (self.effects.expired, self.effects.expired_fields);
        let spot = self.remove_lapsed(key, at, lookup).then(|| self.locks[at].data.spot_of(key)).flatten();
        (spot, before != (self.effects.expired, self.effects.expired_fields))
    }

    /// Whether the key exists and has not expired. Removes it if it has expired.
    fn is_live(&mut self, key: HashedKey<'_>, at: usize) -> bool {
        match self.locks[at].data.probe(key, self.stamp.now) {
            Lookup::Live(_) => true,
            lookup => self.remove_lapsed(key, at, lookup),
        }
    }

    /// Removes a key, its session or some of its hash fields if they have expired. Returns whether the key
    /// still exists.
    #[inline(never)]
    fn remove_lapsed(&mut self, key: HashedKey<'_>, at: usize, lookup: Lookup) -> bool {
        let (now, store) = (self.stamp.now, self.locks[at].store());
        match lookup {
            Lookup::Live(_) => return true,
            _ if self.leaves_expiry_to_primary(store) => return matches!(lookup, Lookup::FieldsExpired),
            Lookup::Absent => {
                // The key may be about to join an expired session.
                self.expire_session(key, at);
                return false;
            }
            Lookup::FieldsExpired => {
                let removed = self.remove_due_fields(key, at);
                self.effects.expired_fields += u32::try_from(removed).unwrap_or(u32::MAX);
                return true;
            }
            Lookup::Expired => {}
        }
        if self.expire_session(key, at) {
            return false;
        }
        if let Some(entry) = self.remove_at(key, at, Departure::Expired) {
            self.replicate_departure(key.bytes, at);
            match entry.plain().and_then(ValueRef::as_hash).filter(|hash| hash.lapsed(now)) {
                Some(hash) => {
                    self.effects.expired_fields += u32::try_from(hash.len()).unwrap_or(u32::MAX);
                    self.note_fields_expired(
                        store,
                        key.bytes,
                        hash.iter().map(|pair| pair.field.bytes()),
                        true,
                    );
                }
                None => {
                    self.effects.expired += 1;
                    self.count_expiry(store, &entry);
                    self.note_expired(store, key.bytes);
                }
            }
            self.discard_entry(entry);
        }
        false
    }

    /// Why a value could not be changed in place. A change expands a compressed value, so a value that is still
    /// compressed is damaged.
    #[cold]
    fn refusal(&self, key: HashedKey<'_>, at: usize) -> ReplyError {
        if self.locks[at].data.compressed(key).is_some() { Damaged.into() } else { error::WRONG_TYPE }
    }

    /// Counts an expired key for its pattern, and records its lag.
    #[inline(never)]
    fn count_expiry(&mut self, store: usize, entry: &Entry) {
        self.count_lag(entry.deadline());
        if let Some(store) = self.registry().get(store) {
            store.prefixes.expired(&self.registry().prefix_settings, entry.key(), self.stamp.now);
        }
    }

    /// Records how long after its `deadline` an expired key was removed.
    fn count_lag(&mut self, deadline: Option<UnixMillis>) {
        let lag = self.stamp.now.saturating_sub(deadline.unwrap_or(self.stamp.now));
        self.aside().lags.get_or_insert_default().count(lag);
    }
}

#[inline(always)]
fn string(entry: Seen<'_>) -> Result<StrRef<'_>, ReplyError> {
    entry.value()?.as_str().ok_or(error::WRONG_TYPE)
}

/// The bytes of a string. A compressed string is decompressed into a copy.
fn string_bytes(entry: Seen<'_>) -> Result<Cow<'_, [u8]>, ReplyError> {
    let bytes = match entry.plain() {
        Some(value) => value.as_str().map(StrRef::bytes),
        None => entry.with_value(|value| value.as_str().map(|string| string.bytes().into_owned().into()))?,
    };
    bytes.ok_or(error::WRONG_TYPE)
}

impl From<Damaged> for ReplyError {
    #[cold]
    fn from(damaged: Damaged) -> Self {
        Self::text(damaged.to_string()).caused_by(Cause::Server)
    }
}
