//! What a data handler works on: locked data, time, chance, and a note of what happened.

pub mod ahead;
mod aside;
pub mod collection;
mod deadlines;
mod effects;
mod events;
mod everything;
mod features;
mod filter;
mod locating;
mod locks;
pub mod memory;
mod past;
mod patch;
mod pending_writes;
mod primary;
mod recorded;
mod session;
mod shards;
mod stores;
#[cfg(test)]
mod upgrade_tests;
mod usage;
pub mod wait;

use std::borrow::Cow;

use smallvec::SmallVec;

pub use aside::Aside;
pub use effects::Effects;
pub use effects::Garbage;
pub use events::EventClass;
pub use locks::Hashes;
pub use locks::Locks;
pub use locks::Place;
pub use locks::Places;
pub use past::Past;
pub use pending_writes::PendingWrites;
pub use recorded::Recorded;
pub use wait::Wait;

use crate::command::ReplyError;
use crate::command::context::events::overwrite::Order;
use crate::command::context::locating::Known;
use crate::command::error;
use crate::keyspace::departure::Departure;
use crate::keyspace::entry::Entry;
use crate::keyspace::entry::Given;
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::journal::Author;
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Met;
use crate::keyspace::shard::Shard;
use crate::resp::Args;
use crate::store::Registry;
use crate::store::Selected;
use crate::store::Store;
use crate::store::events::Interest;
use crate::value::Value;
use crate::value::split_mix;
use crate::value::string::Str;
use crate::value::string::StrRef;

/// What a request is stamped with. The same stamp gives the same result, on a client's behalf, in a replay, on a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// The time of the request.
    pub now: UnixMillis,
    /// Where its chance begins.
    pub seed: u64,
}

/// The world of one data command.
pub struct Context<'a> {
    stamp: Stamp,
    registry: &'a Registry,
    store: &'a Store,
    selected: Selected,
    locks: Locks<'a>,
    touches: bool,
    may_wait: bool,
    in_script: bool,
    is_from_primary: bool,
    /// Whether the memory budget may refuse the command.
    budgeted: bool,
    author: Option<Author>,
    shows_authors: bool,
    effects: Effects,
    recorded: Recorded,
    replayed_ttl_ms: Option<u64>,
    known: Known,
    /// As it was once the locks were held.
    interest: Interest,
    /// The last collection that was changed is without elements and gone; its event has not been told yet.
    emptied: bool,
    /// Last, so that it is dropped after the locks.
    aside: Option<Box<Aside>>,
}

impl<'a> Context<'a> {
    /// Locks the shards of `keys`, pairs of store index and key, in ascending order and each once.
    pub fn lock<'k>(
        stamp: Stamp,
        registry: &'a Registry,
        store: &'a Store,
        keys: impl Iterator<Item = (usize, &'k [u8])>,
    ) -> Result<Self, ReplyError> {
        Ok(Self::with_locks(stamp, registry, store, Locks::of_keys(registry, keys)?))
    }

    /// Works under locks that are held already; they must cover all that the command touches.
    #[inline]
    pub fn with_locks(stamp: Stamp, registry: &'a Registry, store: &'a Store, locks: Locks<'a>) -> Self {
        let mut context = Self::unlocked(stamp, registry, store);
        context.locks = locks;
        context.begin();
        context
    }

    /// One whose `locks` are yet to be taken, where they stay; then it has to `begin`.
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
            interest: registry.interests().now(),
            emptied: false,
            aside: None,
        }
    }

    /// Takes note of what holds once the locks are held: the time in their shards, and who is interested in changes.
    #[inline(always)]
    pub fn begin(&mut self) {
        self.stamp.now = self.locks.settle(self.registry, self.stamp.now);
        self.interest = self.registry.interests().now();
    }

    /// Gives the locks back to whoever goes on with them; sizes are told as they are now.
    // Called, it would be handed all of the context to leave most of it alone.
    #[inline(always)]
    pub fn into_locks(self) -> Locks<'a> {
        if self.locks.whole {
            self.locks.held.iter().for_each(|lock| lock.data.publish_sizes());
        }
        self.locks
    }

    /// The locks under which the command runs, for whoever ends what it has done.
    #[inline]
    pub fn locks(&mut self) -> &mut Locks<'a> {
        &mut self.locks
    }

    /// Has the command fail where the store is not this one any more once it has locks.
    pub fn insist_on(&mut self, selected: Selected) {
        self.selected = selected;
    }

    /// Lets reads leave no trace in the access order, as `CLIENT NO-TOUCH` asks for.
    pub fn read_without_trace(&mut self) {
        self.touches = false;
    }

    /// Lets the command wait where there is nothing for it; else it is answered at once.
    pub fn let_wait(&mut self) {
        self.may_wait = true;
    }

    /// Has the command answer a script.
    pub fn serve_script(&mut self) {
        self.in_script = true;
    }

    /// Whether a script has called the command.
    pub fn in_script(&self) -> bool {
        self.in_script
    }

    /// Whether the command may wait.
    pub fn may_wait(&self) -> bool {
        self.may_wait
    }

    /// The time of the request.
    pub fn now(&self) -> UnixMillis {
        self.stamp.now
    }

    /// The next number of the request's chance.
    pub fn random(&mut self) -> u64 {
        split_mix::next(&mut self.stamp.seed)
    }

    /// Whether `key` of this store is locked, so that it may be touched: where all or some locks have been taken before, a
    /// store that has come since is out of their reach.
    pub fn covers(&self, store: usize, key: &[u8]) -> bool {
        Place::of(self.registry, store, key).is_some_and(|place| self.locks.cover(place))
    }

    /// The store that the client has selected.
    pub fn store(&self) -> &'a Store {
        self.store
    }

    /// All stores. A command without keys holds no lock and may lock shards one at a time.
    pub fn registry(&self) -> &'a Registry {
        self.registry
    }

    /// What happened so far.
    pub fn effects(&self) -> &Effects {
        &self.effects
    }

    /// Notes changes to data.
    pub fn changed(&mut self, changes: usize) {
        self.effects.changes =
            self.effects.changes.saturating_add(u32::try_from(changes).unwrap_or(u32::MAX));
    }

    /// Reads `key`, counts a hit or a miss and notes the access.
    pub fn read(&mut self, key: &[u8]) -> Option<&Entry> {
        let (hashed, at) = self.look_up(key)?;
        self.read_at(hashed, at)
    }

    #[inline(always)]
    fn read_at(&mut self, hashed: HashedKey<'_>, at: usize) -> Option<&Entry> {
        let data = &mut self.locks[at].data;
        if self.touches { data.read(hashed, self.stamp.now) } else { data.get(hashed) }
    }

    /// Reads about `key`: counts a hit or a miss, does not note the access.
    pub fn inspect(&mut self, key: &[u8]) -> Option<&Entry> {
        let (hashed, at) = self.look_up(key)?;
        self.locks[at].data.get(hashed)
    }

    /// As `inspect`, but nobody is told where there is no such key.
    pub fn inspect_quietly(&mut self, key: &[u8]) -> Option<&Entry> {
        let (hashed, at) = self.find(key)?;
        self.locks[at].data.get(hashed)
    }

    /// As `read`, for a string; an error where the key holds another type.
    pub fn read_string(&mut self, key: &[u8]) -> Result<Option<StrRef<'_>>, ReplyError> {
        self.read(key).map(string).transpose()
    }

    /// As `read_string`, for several keys that are needed together. A missing key reads as empty.
    pub fn read_strings(&mut self, keys: Args<'_>) -> Result<SmallVec<[Cow<'_, [u8]>; 4]>, ReplyError> {
        let mut places = SmallVec::<[_; 4]>::new();
        for key in keys.iter() {
            let place = self.look_up(key);
            place.and_then(|(hashed, at)| self.read_at(hashed, at)).map(string).transpose()?;
            places.push(place);
        }
        let mut strings = SmallVec::new();
        for place in &places {
            let entry = place.and_then(|(hashed, at)| self.locks[at].data.get(hashed));
            strings.push(entry.map(string).transpose()?.map(StrRef::bytes).unwrap_or_default());
        }
        Ok(strings)
    }

    /// Looks at `key` as a write does: counts nothing, does not note the access.
    pub fn peek(&mut self, key: &[u8]) -> Option<&Entry> {
        self.peek_in(self.store.index(), key)
    }

    /// As `peek`, in another store that is locked.
    pub fn peek_in(&mut self, store: usize, key: &[u8]) -> Option<&Entry> {
        let (hashed, at) = self.locate(store, key);
        if self.is_live(hashed, at) { self.locks[at].data.get(hashed) } else { None }
    }

    /// As `peek`, for a string; an error where the key holds another type.
    pub fn peek_string(&mut self, key: &[u8]) -> Result<Option<StrRef<'_>>, ReplyError> {
        self.peek(key).map(string).transpose()
    }

    /// Writes `key` whole, with the store's default time to live where `deadline` is none and the store has one. Counts
    /// one change.
    pub fn set<'v>(&mut self, key: &[u8], value: impl Into<Given<'v>>, deadline: Option<UnixMillis>) {
        let deadline = deadline.or_else(|| self.default_deadline(key));
        self.put(self.store.index(), key, value, deadline);
    }

    /// Writes `key` whole in a store that is locked, with exactly this deadline. Counts one change.
    pub fn put<'v>(
        &mut self,
        store: usize,
        key: &[u8],
        value: impl Into<Given<'v>>,
        deadline: Option<UnixMillis>,
    ) {
        let now = self.stamp.now;
        let (hashed, at) = self.locate(store, key);
        if !self.interest.is_none() || self.locks[at].data.sessions().is_some() {
            // Whoever listens hears of the end of what is overwritten, if its time was over; and with a session other keys
            // have to go.
            self.begin_overwrite(hashed, at, Order::BeforeEvent);
        }
        let mut value = value.into();
        if let Some(arrival) = self.aside.as_ref().and_then(|aside| aside.arrival.as_ref()) {
            value = value.or_part_of(arrival);
        }
        match self.locks[at].data.set(hashed, value, deadline, now) {
            Some(old) => self.discard_value(old),
            None => self.note_new(store, key),
        }
        self.sign(hashed, at);
        self.changed(1);
    }

    /// As `put`, as a key that was not there before: what is there is removed first and without a word.
    pub fn put_anew(&mut self, store: usize, key: &[u8], value: Value, deadline: Option<UnixMillis>) {
        self.remove_silently(store, key);
        self.put(store, key, value, deadline);
    }

    /// Lets `change` work on the string of `key` in place, a new empty one where there is none; an error where it holds
    /// another type. Counts one change.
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
        let changed = self.locks[at]
            .data
            .update(hashed, now, |value| value.as_str().is_some(), |value| value.as_str_mut().map(change))
            .flatten()
            .ok_or(error::WRONG_TYPE)?;
        self.sign(hashed, at);
        self.changed(1);
        Ok(changed)
    }

    /// Gives `key` the string that `make` makes of the one that it has, if any, and leaves its deadline as it is. Counts one change.
    ///
    /// # Errors
    /// That of `make`, or the key holds another type; then nothing has changed.
    pub fn remake_string<'v>(
        &mut self,
        key: &[u8],
        make: impl FnOnce(Option<StrRef<'_>>) -> Result<StrRef<'v>, ReplyError>,
    ) -> Result<(), ReplyError> {
        let (index, now) = (self.store.index(), self.stamp.now);
        let (hashed, at) = self.locate(index, key);
        if self.is_live(hashed, at) {
            let data = &mut self.locks[at].data;
            data.remake(hashed, now, |entry| make(Some(string(entry)?)))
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

    /// Gives `key` another deadline, or none. Whether there is such a key; counts one change if so.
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

    /// Removes `key` and hands its entry over, if it was there and had not expired. Counts one change if so.
    pub fn take(&mut self, key: &[u8]) -> Option<Entry> {
        let (hashed, at) = self.locate(self.store.index(), key);
        if !self.is_live(hashed, at) {
            return None;
        }
        self.changed(1);
        self.locks[at].data.touch_session(key, self.stamp.now);
        self.remove_at(hashed, at, Departure::Deleted)
    }

    /// Removes `key`; whether it was there and had not expired. Counts one change if so.
    pub fn remove(&mut self, key: &[u8]) -> bool {
        let taken = self.take(key);
        let removed = taken.is_some();
        if let Some(entry) = taken {
            self.discard_value(entry.into_value());
        }
        removed
    }

    /// Removes those of these keys, which a scan has met, whose time is over. No lock is held, or all are; those that are
    /// taken here are kept until the command ends, so that what is told of the keys is told in order.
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

    /// Puts aside what takes long to drop.
    pub fn discard(&mut self, shards: Vec<Shard>) {
        self.aside().garbage.add_shards(shards);
    }

    /// The deadline of `key`, which is written without one.
    #[inline]
    fn default_deadline(&mut self, key: &[u8]) -> Option<UnixMillis> {
        let ttl = self.given_ttl_ms();
        self.recorded.default_ttl_ms = ttl;
        if ttl == 0 || self.joins_session(self.store.index(), key) {
            // What the session has, which may be none.
            return None;
        }
        Some(self.stamp.now.saturating_add(ttl))
    }

    /// Where `key` lies, a hit or a miss counted and a miss told; none where there is no such key.
    #[inline(always)]
    fn look_up<'k>(&mut self, key: &'k [u8]) -> Option<(HashedKey<'k>, usize)> {
        let found = self.find(key);
        if found.is_none() {
            self.note_miss(key);
        }
        found
    }

    /// Where `key` lies, a hit or a miss counted; none where there is no such key.
    #[inline(always)]
    fn find<'k>(&mut self, key: &'k [u8]) -> Option<(HashedKey<'k>, usize)> {
        let (hashed, at) = self.locate(self.store.index(), key);
        let lapsed_before = self.lapsed();
        let live = self.is_live(hashed, at);
        self.locks[at].data.looked_up(hashed, live, self.stamp.now);
        if !live {
            self.count_miss(hashed, at, self.lapsed() != lapsed_before);
            if self.touches {
                self.locks[at].data.asked(hashed.hash);
            }
            return None;
        }
        self.effects.hits += 1;
        Some((hashed, at))
    }

    fn lapsed(&self) -> (u32, u32) {
        (self.effects.expired, self.effects.expired_fields)
    }

    /// Whether the key is there and its time is not over; one whose time is over is removed.
    #[inline]
    fn is_live(&mut self, key: HashedKey<'_>, at: usize) -> bool {
        match self.locks[at].data.meet(key, self.stamp.now) {
            Met::Live { part_over: false } => true,
            met => self.remove_lapsed(key, at, met),
        }
    }

    /// Removes what is over of a key that was met; whether the key is there then.
    #[inline(never)]
    fn remove_lapsed(&mut self, key: HashedKey<'_>, at: usize, met: Met) -> bool {
        let (now, store) = (self.stamp.now, self.locks[at].store());
        let part_over = match met {
            _ if self.leaves_expiry_to_primary() => return matches!(met, Met::Live { .. }),
            Met::Absent => {
                // It may be about to join others whose time is over.
                self.expire_session(key, at);
                return false;
            }
            Met::Over => None,
            Met::Live { part_over } => Some(part_over),
        };
        if let Some(part_over) = part_over {
            if part_over {
                let removed = self.remove_due_fields(key, at);
                self.effects.expired_fields += u32::try_from(removed).unwrap_or(u32::MAX);
            }
            return true;
        }
        if self.expire_session(key, at) {
            return false;
        }
        if let Some(entry) = self.remove_at(key, at, Departure::Expired) {
            self.pass_on_departure(key.bytes, at);
            match entry.value().as_hash().filter(|hash| hash.lapsed(now)) {
                Some(hash) => {
                    self.effects.expired_fields += u32::try_from(hash.len()).unwrap_or(u32::MAX);
                    self.note_fields_expired(store, key.bytes, hash.iter().map(|pair| pair.field), true);
                }
                None => {
                    self.effects.expired += 1;
                    self.count_lag(entry.deadline());
                    self.note_expired(store, key.bytes);
                }
            }
            self.discard_value(entry.into_value());
        }
        false
    }

    /// Counts how late a key was met whose time was over at `deadline`.
    fn count_lag(&mut self, deadline: Option<UnixMillis>) {
        let lag = self.stamp.now.saturating_sub(deadline.unwrap_or(self.stamp.now));
        self.aside().lags.get_or_insert_default().count(lag);
    }
}

fn string(entry: &Entry) -> Result<StrRef<'_>, ReplyError> {
    entry.value().as_str().ok_or(error::WRONG_TYPE)
}
