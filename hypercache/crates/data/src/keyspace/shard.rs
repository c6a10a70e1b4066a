//! One shard of a keyspace: its entries, expiry indexes and memory accounting.

mod big_keys;
mod capturing;
pub mod changes;
pub(super) mod compressing;
mod evict;
pub mod filtering;
mod freezing;
pub(super) mod lending;
mod noted;
pub mod protection;
pub mod relocating;
mod sampling;
mod session;
mod sweep;

use crate::keyspace::biggest::Biggest;
use crate::keyspace::capture::Capture;
use crate::keyspace::departure::Departure;
use crate::keyspace::entry::{Entry, NewValue, UnixMillis};
use crate::keyspace::expiry::FieldDeadlines;
use crate::keyspace::journal::Journal;
use crate::keyspace::key::HashedKey;
use crate::keyspace::key_stats::KeyStats;
use crate::keyspace::lag::Lags;
use crate::keyspace::miss_ratio::Touches;
use crate::keyspace::removals::Removals;
use crate::keyspace::seen::Seen;
use crate::keyspace::sessions::Sessions;
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::changes::Tracker;
use crate::keyspace::shard::compressing::Compressing;
use crate::keyspace::shard::filtering::Filtering;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::shard::protection::Protection;
use crate::keyspace::table::ahead::Ahead;
use crate::keyspace::table::{Position, Spot, Table};
use crate::keyspace::waits::Waits;
use crate::keyspace::watch::Watches;
use crate::value::Value;
use crate::value::hash::Shapes;
use crate::value::string::StrRef;
use crate::value::view::ValueRef;

/// Clock readings of different threads differ by less than this many milliseconds.
const SET_BACK_MIN: u64 = 10_000;

/// What a sweep for expired keys removed.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Swept {
    /// Expired keys removed.
    pub keys: u64,
    /// Hash fields removed. A hash is removed with its last field.
    pub fields: u64,
    /// Sessions removed, with all their keys.
    pub sessions: u64,
    /// Bytes freed.
    pub bytes: u64,
    /// How late the keys were removed.
    pub lags: Lags,
    /// The maximum expiry lag of a key or field, in milliseconds.
    pub lag_max: u64,
    /// Whether more is due.
    pub more: bool,
}

impl Swept {
    /// Adds the counts of another sweep, leaving `more` unchanged.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.fields += other.fields;
        self.sessions += other.sessions;
        self.bytes += other.bytes;
        self.lags.add(&other.lags);
        self.lag_max = self.lag_max.max(other.lag_max);
    }

    /// Counts a key removed `lag` milliseconds after its deadline.
    fn expired(&mut self, entry: &Entry, lag: u64) {
        self.keys += 1;
        self.bytes += entry.footprint() as u64;
        self.lags.count(lag);
        self.lag_max = self.lag_max.max(lag);
    }
}

/// What a sweep removed from a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiration {
    /// The key itself expired.
    Key,
    /// Hash fields expired.
    Fields {
        /// No field is left, so the key was removed too.
        emptied: bool,
    },
}

/// The result of a key lookup.
#[derive(Debug, Clone, Copy)]
pub enum Lookup {
    /// There is no such key.
    Absent,
    /// The key or its session has expired.
    Expired,
    /// The key exists, but at least one of its fields has expired.
    FieldsExpired,
    /// The key exists at this spot.
    Live(Spot),
}

/// What `Shard::set` did.
#[derive(Debug)]
pub enum Stored {
    /// The key is new.
    Created,
    /// The key existed. An old value with memory of its own is left for the caller to drop.
    Replaced(Option<Value>),
}

/// The shard.
// Field order matters: the fields that even reads modify follow the lock, so that few cache lines move
// between cores.
#[derive(Debug)]
#[repr(C)]
pub struct Shard {
    /// The latest time passed in by a caller.
    clock: UnixMillis,
    /// The pending accesses to sampled keys.
    pub(super) touches: Touches,
    pub(super) table: Table,
    field_deadlines: FieldDeadlines,
    watches: Watches,
    waits: Waits,
    biggest: Biggest,
    /// Set in session mode, where entries have no deadlines of their own.
    sessions: Option<Box<Sessions>>,
    /// Access frequencies, if the eviction policy needs them.
    usage: Option<Box<evict::Usage>>,
    /// Set while any value is compressed or is queued for compression.
    pub(super) compressing: Option<Box<Compressing>>,
    filtering: Filtering,
    removals: Removals,
    journal: Journal,
    entry_bytes: usize,
    /// The part of `entry_bytes` that has a deadline.
    pub(super) expiring_bytes: usize,
    /// Set if keys with some prefixes are never evicted.
    protection: Option<Box<Protection>>,
    /// The point-in-time capture in progress.
    capture: Option<Box<Capture>>,
    /// The keys that a migration or a search index has to read again.
    trackers: Vec<Tracker>,
    frozen: Vec<freezing::FrozenKey>,
    key_stats: KeyStats,
    shapes: Shapes,
    /// The sorted hashes of the keys on loan.
    lent: Vec<u64>,
    /// The hash of the key that an unfinished sweep reached last.
    last_swept: Option<u64>,
}

impl Shard {
    /// An empty shard for keys that share `prefix_bits` leading bits of their hash.
    pub fn new(setup: Setup, prefix_bits: u32) -> Self {
        let hasher = setup.hasher(prefix_bits);
        Self {
            table: Table::new(hasher, prefix_bits),
            field_deadlines: FieldDeadlines::default(),
            watches: Watches::default(),
            waits: Waits::default(),
            touches: Touches::default(),
            biggest: Biggest::default(),
            sessions: setup.by_session.then(|| Box::new(Sessions::new(hasher))),
            usage: None,
            compressing: None,
            filtering: Filtering::new(setup, prefix_bits),
            removals: Removals::new(setup.miss_history_of_shard(prefix_bits)),
            journal: Journal::new(setup.key_journal_of_shard(prefix_bits)),
            entry_bytes: 0,
            expiring_bytes: 0,
            protection: None,
            clock: 0,
            capture: None,
            trackers: Vec::new(),
            frozen: Vec::new(),
            key_stats: KeyStats::new(),
            shapes: Shapes::default(),
            lent: Vec::new(),
            last_swept: None,
        }
    }

    /// The shard's time for a caller whose clock reads `now`. Threads can arrive with readings out of order,
    /// but shard time does not go backwards. An expired key therefore never reappears, and replaying the same
    /// changes at the same times finds the same keys. A step back of `SET_BACK_MIN` or more is accepted as a
    /// clock adjustment.
    #[inline]
    pub fn time(&self, now: UnixMillis) -> UnixMillis {
        if self.clock.saturating_sub(now) < SET_BACK_MIN { now.max(self.clock) } else { now }
    }

    /// The time of the latest command. During WAL replay and on a replica, this time is the leader's time.
    pub fn clock(&self) -> UnixMillis {
        self.clock
    }

    /// Sets the shard's time.
    pub fn set_time(&mut self, now: UnixMillis) {
        self.clock = now;
    }

    /// Whether a read can change the published session or filter statistics.
    #[inline]
    pub fn reads_change_stats(&self) -> bool {
        self.sessions.is_some() || self.filtering.is_on()
    }

    /// The number of keys, including expired keys that are not removed yet.
    pub fn len(&self) -> usize {
        self.table.entries()
    }

    pub fn is_empty(&self) -> bool {
        self.table.entries() == 0
    }

    /// Keys with a deadline.
    pub fn expiring(&self) -> usize {
        self.table.expiring() + self.sessions.as_ref().map_or(0, |sessions| sessions.expiring)
    }

    /// Hashes with fields that have a deadline.
    pub fn expiring_in_part(&self) -> usize {
        self.field_deadlines.count()
    }

    /// Bytes of the entries, excluding the table.
    pub fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// Bytes of the table itself, of deadlines, of sessions, of the filter, of dictionaries and of search indexes.
    #[inline(always)]
    pub fn overhead_bytes(&self) -> usize {
        self.table.overhead_bytes()
            + self.field_deadlines.bytes()
            + self.usage_bytes()
            + self.sessions.as_ref().map_or(0, |sessions| sessions.bytes())
            + self.filtering.heap_bytes()
            + self.compressing.as_ref().map_or(0, |state| state.dictionary_bytes())
            + self.index_bytes()
    }

    /// Bytes of the removal history, the journal, the shapes of hashes and the queues for compression and indexes.
    /// These bytes do not count toward the memory limit, because eviction cannot free them.
    pub fn recall_bytes(&self) -> usize {
        self.removals.bytes()
            + self.journal.bytes()
            + self.shapes.heap_bytes()
            + self.compressing.as_ref().map_or(0, |state| state.queue_bytes())
            + self.pending_index_bytes()
    }

    /// The entry of `key`, even if it has expired.
    pub fn get(&self, key: HashedKey<'_>) -> Option<&Entry> {
        self.table.find(key.hash, key.bytes)
    }

    /// Returns the entry of `key` and records a read at `now`.
    #[inline]
    pub fn read(&mut self, key: HashedKey<'_>, now: UnixMillis) -> Option<Seen<'_>> {
        let spot = self.spot_of(key)?;
        Some(self.read_at(key, spot, now))
    }

    /// The location of `key`, valid until the next insertion or removal.
    pub fn spot_of(&self, key: HashedKey<'_>) -> Option<Spot> {
        self.table.spot_of(key.hash, key.bytes)
    }

    /// Like `read`, for a key that was just found at `spot`.
    #[inline(always)]
    pub fn read_at(&mut self, key: HashedKey<'_>, spot: Spot, now: UnixMillis) -> Seen<'_> {
        self.touch_session(key.bytes, now);
        self.note_access(key.hash);
        self.table.at_mut(spot).hit(now);
        self.see_at(spot)
    }

    /// The entry that was just found at `spot`.
    #[inline(always)]
    pub fn see_at(&self, spot: Spot) -> Seen<'_> {
        Seen { entry: self.table.at(spot), shard: self }
    }

    /// Returns the entry of `key` and sets its access time to `now`.
    pub fn touch(&mut self, key: HashedKey<'_>, now: UnixMillis) -> Option<&Entry> {
        let entry = self.table.find_mut(key.hash, key.bytes)?;
        entry.touch(now);
        Some(entry)
    }

    /// Creates or overwrites `key`. In session mode `deadline` applies to the session, and `None` preserves the
    /// session's TTL.
    pub fn set(
        &mut self,
        key: HashedKey<'_>,
        value: NewValue<'_>,
        deadline: Option<UnixMillis>,
        now: UnixMillis,
    ) -> Stored {
        self.about_to_change(key.hash);
        let deadline = self.begin_session(key.bytes, deadline, now);
        let Some(entry) = self.table.find_mut(key.hash, key.bytes) else {
            self.create(key, value, deadline, now);
            return Stored::Created;
        };
        let before = Noted::of(entry);
        if let Some(usage) = &mut self.usage {
            usage.popularity.note(key.hash);
        }
        let old = entry.take_own();
        let keeps_size = entry.rewrite(value, deadline, now);
        entry.share_names(&mut self.shapes, key.hash);
        if let Some(compressing) = &mut self.compressing {
            compressing.written(key.hash, entry, before.plain_bytes != 0);
        }
        let after = if keeps_size { before.with_deadline(entry.deadline()) } else { Noted::of(entry) };
        debug_assert_eq!(after.bytes, entry.footprint());
        protection::note(&mut self.protection, (key.hash, entry), before, after);
        self.note_change(key.hash, before, after);
        self.journal.written(key.hash, after.bytes, deadline, false, now);
        Stored::Replaced(old)
    }

    #[inline(never)]
    fn create(
        &mut self,
        key: HashedKey<'_>,
        value: NewValue<'_>,
        deadline: Option<UnixMillis>,
        now: UnixMillis,
    ) {
        let mut entry = Entry::new(key.bytes, value, deadline, now);
        self.arrived(key.hash, &mut entry, now);
        self.journal.written(key.hash, entry.footprint(), deadline, true, now);
        self.table.insert(key.hash, entry);
    }

    /// Applies `change` to the value of `key` in place. Returns `None`, without recording an access, if the key is
    /// missing, `fits` rejects the value, or the value is damaged.
    pub fn update<R>(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        fits: impl FnOnce(ValueRef<'_>) -> bool,
        change: impl FnOnce(&mut Value) -> R,
    ) -> Option<R> {
        let plan = |entry: &Entry| entry.plain().is_some_and(fits).then_some(()).ok_or(());
        self.update_entry(key, now, plan, |entry, ()| entry.change(change))?.ok()
    }

    /// Replaces the value of `key` with the string that `make` computes. Returns `None` if the key is missing. `make`
    /// gets a compressed entry only if the entry is damaged.
    ///
    /// # Errors
    /// Returns the error from `make`, without recording an access.
    pub fn remake<'v, E>(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        make: impl FnOnce(&Entry) -> Result<StrRef<'v>, E>,
    ) -> Option<Result<(), E>> {
        self.update_entry(key, now, make, |entry, string| entry.replace(string))
    }

    /// Runs `plan` on the entry of `key` and passes the result to `change`, with a single lookup.
    fn update_entry<P, R, E>(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        plan: impl FnOnce(&Entry) -> Result<P, E>,
        change: impl FnOnce(&mut Entry, P) -> R,
    ) -> Option<Result<R, E>> {
        let spot = self.table.spot_of(key.hash, key.bytes)?;
        let is_expanded = self.table.at(spot).is_compressed();
        if is_expanded {
            self.expand_for_write(key);
        }
        let plan = match plan(self.table.at(spot)) {
            Ok(plan) => plan,
            Err(error) => return Some(Err(error)),
        };
        self.touch_session(key.bytes, now);
        self.about_to_change(key.hash);
        let entry = self.table.at_mut(spot);
        let before = Noted::of(entry);
        let result = change(entry, plan);
        entry.share_names(&mut self.shapes, key.hash);
        entry.touch(now);
        if let Some(compressing) = &mut self.compressing {
            compressing.changed(key.hash, entry, is_expanded);
        }
        let after = Noted::of(entry);
        protection::note(&mut self.protection, (key.hash, entry), before, after);
        self.note_change(key.hash, before, after);
        self.note_access(key.hash);
        self.journal.changed(key.hash, after.bytes, after.deadline, now);
        Some(Ok(result))
    }

    /// Removes the fields of `key` that have expired at `now` and returns their number. At least one field
    /// must be unexpired. Does not count as an access.
    pub fn remove_due_fields(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        names: Option<&mut Vec<Vec<u8>>>,
    ) -> usize {
        self.about_to_change(key.hash);
        let Some(entry) = self.table.find_mut(key.hash, key.bytes) else { return 0 };
        let before = Noted::of(entry);
        let removed = entry
            .change(|value| value.as_hash_mut().map_or(0, |hash| hash.remove_due(now, usize::MAX, names)));
        let after = Noted::of(entry);
        protection::note(&mut self.protection, (key.hash, entry), before, after);
        self.note_change(key.hash, before, after);
        removed
    }

    /// Sets or clears the deadline of `key`, or of its session in session mode. Returns whether the key
    /// exists.
    pub fn set_deadline(
        &mut self,
        key: HashedKey<'_>,
        deadline: Option<UnixMillis>,
        now: UnixMillis,
    ) -> bool {
        if self.sessions.is_some() {
            return self.set_session_deadline(key, deadline, now);
        }
        self.about_to_change(key.hash);
        let Some(entry) = self.table.find_mut(key.hash, key.bytes) else { return false };
        let before = Noted::of(entry);
        entry.set_deadline(deadline);
        let after = Noted::of(entry);
        protection::note(&mut self.protection, (key.hash, entry), before, after);
        self.note_change(key.hash, before, after);
        true
    }

    /// Records the current deadline of `key` in the journal as a TTL change.
    pub fn note_retimed(&mut self, key: HashedKey<'_>, now: UnixMillis) {
        if let Some(entry) = self.table.find(key.hash, key.bytes) {
            let (bytes, deadline) = (entry.footprint(), self.deadline(entry));
            self.journal.retimed(key.hash, bytes, deadline, now);
        }
    }

    /// Removes `key`.
    pub fn remove(&mut self, key: HashedKey<'_>, why: Departure) -> Option<Entry> {
        self.remove_by(key.hash, why, |entry| entry.key() == key.bytes)
    }

    /// Starts a prefetch for a key hash.
    #[inline]
    pub fn ahead(&self, hash: u64) -> Ahead<'_> {
        self.table.ahead(hash, &self.removals)
    }

    /// The entry of `key`, in the form that a scan yields.
    #[inline]
    pub fn see(&self, key: HashedKey<'_>) -> Option<Seen<'_>> {
        Some(Seen { entry: self.get(key)?, shard: self })
    }

    /// Visits entries in hash order; see `Table::scan`.
    pub fn scan(&self, from: Position, count: usize, mut visit: impl FnMut(Seen<'_>)) -> Option<Position> {
        self.table.scan(from, count, |entry| visit(Seen { entry, shard: self }))
    }

    /// An entry chosen by `random`.
    pub fn sample(&self, random: u64) -> Option<&Entry> {
        self.table.sample(random)
    }

    fn remove_by(&mut self, hash: u64, why: Departure, wanted: impl Fn(&Entry) -> bool) -> Option<Entry> {
        self.removals.prefetch(hash);
        self.about_to_change(hash);
        let entry = self.table.remove_by(hash, wanted)?;
        self.departed(hash, &entry, why);
        Some(entry)
    }

    /// Removes an entry outside a command, notifies its watchers and records the removal in the journal.
    fn let_go(
        &mut self,
        hash: u64,
        why: Departure,
        now: UnixMillis,
        wanted: impl Fn(&Entry) -> bool,
    ) -> Option<Entry> {
        let entry = self.remove_by(hash, why, wanted)?;
        self.watches.note(hash);
        self.journal.left(hash, &entry, why, now);
        Some(entry)
    }

    /// Bookkeeping before an entry is inserted into the table.
    fn arrived(&mut self, hash: u64, entry: &mut Entry, now: UnixMillis) {
        entry.share_names(&mut self.shapes, hash);
        if let Some(compressing) = &mut self.compressing {
            compressing.written(hash, entry, false);
        }
        if !self.trackers.is_empty() {
            self.track_presence(hash, entry, 1);
        }
        self.removals.remove(hash);
        let noted = Noted::of(entry);
        protection::note(&mut self.protection, (hash, entry), Noted::NOTHING, noted);
        self.note(hash, Noted::NOTHING, noted);
        self.join_session(hash, entry.key());
        self.note_arrival(hash, now);
        self.filtering.arrived(hash, &self.table);
    }

    /// Bookkeeping after an entry is removed from the table.
    fn departed(&mut self, hash: u64, entry: &Entry, why: Departure) {
        if !self.trackers.is_empty() {
            self.track_presence(hash, entry, -1);
        }
        self.removals.insert(hash, why);
        if why != Departure::Evicted {
            self.touches.removed(hash);
        }
        let noted = Noted::of(entry);
        protection::note(&mut self.protection, (hash, entry), noted, Noted::NOTHING);
        self.note(hash, noted, Noted::NOTHING);
        self.leave_session(hash, entry.key());
        self.filtering.departed(hash, &self.table);
    }

    /// The watched keys.
    pub fn watches(&mut self) -> &mut Watches {
        &mut self.watches
    }

    /// The clients blocked on keys.
    pub fn waits(&mut self) -> &mut Waits {
        &mut self.waits
    }

    /// Why a missing key was removed. `None` if it never existed or its record was dropped.
    pub fn departure(&self, hash: u64) -> Option<Departure> {
        self.removals.reason(hash)
    }

    /// The journal of recent key events.
    pub fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    /// Applies the history and journal limits of `setup`, for one of `2^prefix_bits` shards.
    pub fn limit_memory(&mut self, setup: Setup, prefix_bits: u32) {
        self.removals.limit(setup.miss_history_of_shard(prefix_bits));
        self.journal.limit(setup.key_journal_of_shard(prefix_bits));
    }

    /// Clears the removal history and the journal.
    pub fn forget(&mut self) {
        self.removals.clear();
        self.journal.clear();
    }

    /// Takes all keys, along with any capture in progress. Watchers and blocked clients stay and are
    /// notified. The history and journal also stay, but do not record each key, which would take O(n) time.
    pub fn take(&mut self, empty: Self) -> Self {
        let mut taken = std::mem::replace(self, empty);
        self.clock = taken.clock;
        self.key_stats.invalidate(&mut taken.key_stats);
        self.removals = std::mem::take(&mut taken.removals);
        self.journal = std::mem::take(&mut taken.journal);
        self.watches = std::mem::take(&mut taken.watches);
        self.watches.note_all(|hash| taken.holds(hash));
        self.waits = std::mem::take(&mut taken.waits);
        self.waits.note_all(|hash| taken.holds(hash));
        self.touches = std::mem::take(&mut taken.touches);
        self.touches.emptied();
        self.count_usage(taken.usage.is_some());
        self.set_protected_prefixes(taken.protected_prefixes());
        self.retain_filter(&taken);
        self.note_replaced();
        taken.note_flushed();
        taken
    }

    /// Whether a flush would change nothing but the journal: it has no keys, nothing follows its changes, and it has no
    /// more overhead than `new_bytes`, which is that of a new shard.
    pub(super) fn is_like_new(&self, new_bytes: usize) -> bool {
        let is_followed = self.capture.is_some() || !self.trackers.is_empty() || !self.frozen.is_empty();
        let has_state = self.usage.is_some() || self.sessions.is_some() || self.compressing.is_some();
        self.is_empty() && !is_followed && !has_state && self.overhead_bytes() <= new_bytes
    }

    /// Swaps keys, history, journal and captures with the corresponding shard of another keyspace. Watchers and blocked
    /// clients stay and are notified. A missing key replaced by a key that has expired at `now` counts as unchanged.
    pub fn exchange(&mut self, other: &mut Self, now: UnixMillis) {
        std::mem::swap(self, other);
        self.key_stats.invalidate(&mut other.key_stats);
        self.stop_tracking_indexes();
        other.stop_tracking_indexes();
        // Time must not go backwards for either set of keys.
        let clock = self.clock.max(other.clock);
        (self.clock, other.clock) = (clock, clock);
        std::mem::swap(&mut self.watches, &mut other.watches);
        std::mem::swap(&mut self.waits, &mut other.waits);
        std::mem::swap(&mut self.touches, &mut other.touches);
        self.touches.emptied();
        other.touches.emptied();
        // Frequency tracking follows the store's policy. If the policies differ, counting restarts.
        let counts = (self.usage.is_some(), other.usage.is_some());
        if counts.0 != counts.1 {
            self.count_usage(counts.1);
            other.count_usage(counts.0);
        }
        self.retain_protection(other);
        self.retain_filters(other);
        self.removals.exchange_limits(&mut other.removals);
        self.journal.exchange_limits(&mut other.journal);
        self.note_replaced();
        other.note_replaced();
        self.note_exchanged(other, now);
        other.note_exchanged(self, now);
    }

    /// Notifies watchers and blocked clients after a swap. `other` holds this shard's previous keys.
    fn note_exchanged(&mut self, other: &Self, now: UnixMillis) {
        let (mut watches, mut waits) = (std::mem::take(&mut self.watches), std::mem::take(&mut self.waits));
        let here = |hash| self.table.find_by(hash, |entry| !self.expired(entry, now)).is_some();
        watches.note_all(|hash| other.holds(hash) || here(hash));
        waits.note_all(|hash| other.holds(hash) || here(hash));
        (self.watches, self.waits) = (watches, waits);
    }

    fn holds(&self, hash: u64) -> bool {
        self.table.find_by(hash, |_| true).is_some()
    }
}
