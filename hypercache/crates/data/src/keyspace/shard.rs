//! One shard of a keyspace: entries, their deadlines and their bytes, kept in step.

mod big_keys;
mod capturing;
mod changes;
mod evict;
pub mod filtering;
mod freezing;
mod noted;
pub mod relocating;
mod sampling;
mod session;
mod sweep;

use crate::keyspace::biggest::Biggest;
use crate::keyspace::capture::Capture;
use crate::keyspace::departure::Departure;
use crate::keyspace::entry::Entry;
use crate::keyspace::entry::Given;
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::expiry::FieldDeadlines;
use crate::keyspace::history::History;
use crate::keyspace::journal::Journal;
use crate::keyspace::key::HashedKey;
use crate::keyspace::key_stats::KeyStats;
use crate::keyspace::lag::Lags;
use crate::keyspace::miss_ratio::Touches;
use crate::keyspace::seen::Seen;
use crate::keyspace::sessions::Sessions;
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::changes::Changes;
use crate::keyspace::shard::filtering::Filtering;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::table::Position;
use crate::keyspace::table::Table;
use crate::keyspace::table::ahead::Ahead;
use crate::keyspace::waits::Waits;
use crate::keyspace::watch::Watches;
use crate::value::Value;
use crate::value::string::Str;
use crate::value::string::StrRef;
use crate::value::view::ValueRef;

/// Threads do not disagree about the time by so many milliseconds.
const SET_BACK_MIN: u64 = 10_000;

/// What a sweep for expired keys removed.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Swept {
    /// Keys removed because their own time was over.
    pub keys: u64,
    /// Fields of hashes removed; a hash that lost its last one went with it.
    pub fields: u64,
    /// Sessions that went with all their keys.
    pub sessions: u64,
    /// Bytes that they took.
    pub bytes: u64,
    /// How late the keys were removed.
    pub lags: Lags,
    /// How long the longest overdue of keys and fields had been overdue, in milliseconds.
    pub lag_max: u64,
    /// Whether more is due.
    pub more: bool,
}

impl Swept {
    /// Adds what another sweep removed; whether more is due stays as it was.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.fields += other.fields;
        self.sessions += other.sessions;
        self.bytes += other.bytes;
        self.lags.add(&other.lags);
        self.lag_max = self.lag_max.max(other.lag_max);
    }

    /// Adds a key that was so many milliseconds late.
    fn expired(&mut self, entry: &Entry, lag: u64) {
        self.keys += 1;
        self.bytes += entry.footprint() as u64;
        self.lags.count(lag);
        self.lag_max = self.lag_max.max(lag);
    }
}

/// What of a key a sweep has removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lapse {
    /// The key, because its own time was over.
    Key,
    /// Fields of a hash; whether the key went with its last field.
    Fields {
        /// No field is left.
        emptied: bool,
    },
}

/// How it stands with a key that is looked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Met {
    /// There is no such key.
    Absent,
    /// Its time is over, or that of its session.
    Over,
    /// It is there.
    Live {
        /// The time of a part of its value is over.
        part_over: bool,
    },
}

/// The shard.
// In this order: what even reads write lies right behind the lock, so that few cache lines go from one processor to the next.
#[derive(Debug)]
#[repr(C)]
pub struct Shard {
    /// The latest time that anybody has come with.
    clock: UnixMillis,
    touches: Touches,
    table: Table,
    field_deadlines: FieldDeadlines,
    watches: Watches,
    waits: Waits,
    biggest: Biggest,
    /// Where keys live and go by session; their entries have no deadlines then.
    sessions: Option<Box<Sessions>>,
    /// How often keys are asked for; none: nobody needs to know.
    usage: Option<Box<evict::Usage>>,
    filtering: Filtering,
    history: History,
    journal: Journal,
    entry_bytes: usize,
    /// Somebody who wants its keys as they were at one moment.
    capture: Option<Box<Capture>>,
    /// The keys that a migration has to copy again.
    changes: Option<Box<Changes>>,
    frozen: Vec<freezing::FrozenKey>,
    key_stats: KeyStats,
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
            filtering: Filtering::new(setup, prefix_bits),
            history: History::new(setup.miss_history_of_shard(prefix_bits)),
            journal: Journal::new(setup.key_journal_of_shard(prefix_bits)),
            entry_bytes: 0,
            clock: 0,
            capture: None,
            changes: None,
            frozen: Vec::new(),
            key_stats: KeyStats::new(),
        }
    }

    /// The time for whoever comes at `now`: threads read their clocks one after the other, and here time does not go back
    /// for that. So a key whose time was over for one is not there again for the next, and whoever makes the same changes
    /// again at the same times meets the same keys. A clock that was set back by more than `SET_BACK_MIN` is believed.
    #[inline]
    pub fn time(&self, now: UnixMillis) -> UnixMillis {
        if self.clock.saturating_sub(now) < SET_BACK_MIN { now.max(self.clock) } else { now }
    }

    /// Notes that somebody has come at this time.
    pub fn set_time(&mut self, now: UnixMillis) {
        self.clock = now;
    }

    /// Whether reading a key may change what is told of the shard: of its sessions, or of how its filter does.
    #[inline]
    pub fn tells_of_reads(&self) -> bool {
        self.sessions.is_some() || self.filtering.is_on()
    }

    /// Keys in it, expired ones that nobody has met yet among them.
    pub fn len(&self) -> usize {
        self.table.entries()
    }

    /// Whether it has no key.
    pub fn is_empty(&self) -> bool {
        self.table.entries() == 0
    }

    /// Keys with a deadline.
    pub fn expiring(&self) -> usize {
        self.table.expiring() + self.sessions.as_ref().map_or(0, |sessions| sessions.expiring())
    }

    /// Hashes with fields that have a deadline.
    pub fn expiring_in_part(&self) -> usize {
        self.field_deadlines.count()
    }

    /// Bytes of the entries; the table itself not counted.
    pub fn entry_bytes(&self) -> usize {
        self.entry_bytes
    }

    /// Bytes of the table itself, of deadlines, of sessions and of the filter.
    pub fn overhead_bytes(&self) -> usize {
        self.table.overhead_bytes()
            + self.field_deadlines.bytes()
            + self.usage_bytes()
            + self.sessions.as_ref().map_or(0, |sessions| sessions.bytes())
            + self.filtering.heap_bytes()
    }

    /// Bytes of what it remembers of keys beside them. They do not count against a limit: eviction does not free them.
    pub fn recall_bytes(&self) -> usize {
        self.history.bytes() + self.journal.bytes()
    }

    /// The entry of `key`, be it expired or not.
    pub fn get(&self, key: HashedKey<'_>) -> Option<&Entry> {
        self.table.find(key.hash, key.bytes)
    }

    /// The entry of `key`, noted as read at `now`.
    #[inline]
    pub fn read(&mut self, key: HashedKey<'_>, now: UnixMillis) -> Option<&Entry> {
        self.touch_session(key.bytes, now);
        self.asked(key.hash);
        let entry = self.table.find_mut(key.hash, key.bytes)?;
        entry.hit(now);
        Some(entry)
    }

    /// The entry of `key`, noted as used at `now`.
    pub fn touch(&mut self, key: HashedKey<'_>, now: UnixMillis) -> Option<&Entry> {
        let entry = self.table.find_mut(key.hash, key.bytes)?;
        entry.touch(now);
        Some(entry)
    }

    /// Writes `key` whole. What is left to drop of what it held before: of a string that lay in the entry itself, an empty
    /// one. Where keys go by session `deadline` is the session's, which keeps its own where there is none.
    pub fn set(
        &mut self,
        key: HashedKey<'_>,
        value: Given<'_>,
        deadline: Option<UnixMillis>,
        now: UnixMillis,
    ) -> Option<Value> {
        self.about_to_change(key.hash);
        let deadline = self.begin_session(key.bytes, deadline, now);
        let Some(entry) = self.table.find_mut(key.hash, key.bytes) else {
            let entry = Entry::new(key.bytes, value, deadline, now);
            self.arrived(key.hash, &entry, now);
            self.journal.written(key.hash, entry.footprint(), deadline, true, now);
            self.table.insert(key.hash, entry);
            return None;
        };
        let before = Noted::of(entry);
        if let Some(usage) = &mut self.usage {
            usage.note(key.hash);
        }
        let old = entry.take_own().unwrap_or_else(|| Str::Fixed(Box::default()).into());
        entry.rewrite(value, deadline, now);
        let after = Noted::of(entry);
        self.note_change(key.hash, before, after);
        self.journal.written(key.hash, after.bytes, deadline, false, now);
        Some(old)
    }

    /// Lets `change` work on the value of `key` in place if `fits` takes it; none, and nobody has used it then, where it does
    /// not or there is no such key.
    pub fn update<R>(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        fits: impl FnOnce(ValueRef<'_>) -> bool,
        change: impl FnOnce(&mut Value) -> R,
    ) -> Option<R> {
        let plan = |entry: &Entry| fits(entry.value()).then_some(()).ok_or(());
        self.update_entry(key, now, plan, |entry, ()| entry.change(change))?.ok()
    }

    /// Gives `key` the string that `make` makes of its value in the place of that; none where there is no such key.
    ///
    /// # Errors
    /// That of `make`; nobody has used the key then.
    pub fn remake<'v, E>(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        make: impl FnOnce(&Entry) -> Result<StrRef<'v>, E>,
    ) -> Option<Result<(), E>> {
        self.update_entry(key, now, make, |entry, string| entry.replace(string))
    }

    /// Lets `change` carry out what `plan` makes of the entry of `key`. It is looked for once.
    fn update_entry<P, R, E>(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        plan: impl FnOnce(&Entry) -> Result<P, E>,
        change: impl FnOnce(&mut Entry, P) -> R,
    ) -> Option<Result<R, E>> {
        let spot = self.table.spot_of(key.hash, key.bytes)?;
        let plan = match plan(self.table.at(spot)) {
            Ok(plan) => plan,
            Err(error) => return Some(Err(error)),
        };
        self.touch_session(key.bytes, now);
        self.about_to_change(key.hash);
        let entry = self.table.at_mut(spot);
        let before = Noted::of(entry);
        let result = change(entry, plan);
        entry.touch(now);
        let after = Noted::of(entry);
        self.note_change(key.hash, before, after);
        self.asked(key.hash);
        self.journal.changed(key.hash, after.bytes, after.deadline, now);
        Some(Ok(result))
    }

    /// Removes fields of `key` whose time is over at `now`, which are not all; how many. That is no access.
    pub fn remove_due_fields(
        &mut self,
        key: HashedKey<'_>,
        now: UnixMillis,
        names: Option<&mut Vec<Vec<u8>>>,
    ) -> usize {
        self.about_to_change(key.hash);
        let Some(entry) = self.table.find_mut(key.hash, key.bytes) else { return 0 };
        let before = Noted::of(entry);
        let removed = entry.change(|value| {
            value.as_hash_mut().map_or(0, |hash| hash.remove_due_naming(now, usize::MAX, names))
        });
        let after = Noted::of(entry);
        self.note_change(key.hash, before, after);
        removed
    }

    /// Gives `key` another deadline, or none; where keys go by session, the session. Whether there is such a key.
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
        self.note_change(key.hash, before, after);
        true
    }

    /// Notes in the journal that `key` was given the deadline that it has.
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

    /// Where a key with this hash lies, to be brought into the caches.
    #[inline]
    pub fn ahead(&self, hash: u64) -> Ahead<'_> {
        self.table.ahead(hash, &self.history)
    }

    /// An entry as a scan shows it.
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
        self.history.prefetch(hash);
        self.about_to_change(hash);
        let entry = self.table.remove_by(hash, wanted)?;
        self.departed(hash, &entry, why);
        Some(entry)
    }

    /// Takes an entry out that leaves beside commands: those who watch its key are told, and it is remembered.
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

    /// Notes an entry that is about to be put into the table.
    fn arrived(&mut self, hash: u64, entry: &Entry, now: UnixMillis) {
        self.history.remove(hash);
        self.note(hash, Noted::NOTHING, Noted::of(entry));
        self.join_session(hash, entry.key());
        self.note_arrival(hash, now);
        self.filtering.arrived(hash, &self.table);
    }

    /// Notes an entry that was taken out of the table.
    fn departed(&mut self, hash: u64, entry: &Entry, why: Departure) {
        self.history.insert(hash, why);
        if why != Departure::Evicted {
            self.touches.removed(hash);
        }
        self.note(hash, Noted::of(entry), Noted::NOTHING);
        self.leave_session(hash, entry.key());
        self.filtering.departed(hash, &self.table);
    }

    /// Who watches which keys here.
    pub fn watches(&mut self) -> &mut Watches {
        &mut self.watches
    }

    /// Who waits for which keys here.
    pub fn waits(&mut self) -> &mut Waits {
        &mut self.waits
    }

    /// Why a key that is not here has left; none: it never was here, or is forgotten.
    pub fn departure(&self, hash: u64) -> Option<Departure> {
        self.history.reason(hash)
    }

    /// What has lately happened to keys here.
    pub fn journal(&mut self) -> &mut Journal {
        &mut self.journal
    }

    /// Lets what it remembers take up to as much as a setup has it, for keys that share `prefix_bits`.
    pub fn limit_memory(&mut self, setup: Setup, prefix_bits: u32) {
        self.history.limit(setup.miss_history_of_shard(prefix_bits));
        self.journal.limit(setup.key_journal_of_shard(prefix_bits));
    }

    /// Forgets what it remembers of keys that have been here.
    pub fn forget(&mut self) {
        self.history.clear();
        self.journal.clear();
    }

    /// Takes all keys out, and with them who captures them; who watches or waits stays with the shard and is told, and so
    /// does what it remembers. It does not remember each of the keys that go: that would take as long as they are many.
    pub fn take(&mut self, empty: Self) -> Self {
        let mut taken = std::mem::replace(self, empty);
        self.clock = taken.clock;
        self.key_stats.invalidate();
        self.history = std::mem::take(&mut taken.history);
        self.journal = std::mem::take(&mut taken.journal);
        self.watches = std::mem::take(&mut taken.watches);
        self.watches.note_all(|hash| taken.holds(hash));
        self.waits = std::mem::take(&mut taken.waits);
        self.waits.note_all(|hash| taken.holds(hash));
        self.keep_touches(&mut taken);
        self.count_usage(taken.usage.is_some());
        self.filter_stays(&taken);
        taken
    }

    /// Exchanges all keys with another shard of the same place, and what is remembered of those that were there, and who
    /// captures them; who watches or waits stays where it is and is told. A key that was not there and whose time is over at `now` where it is put in its place is still not there.
    pub fn exchange(&mut self, other: &mut Self, now: UnixMillis) {
        std::mem::swap(self, other);
        self.key_stats.invalidate();
        other.key_stats.invalidate();
        // For the keys of both both times have passed.
        let clock = self.clock.max(other.clock);
        (self.clock, other.clock) = (clock, clock);
        std::mem::swap(&mut self.watches, &mut other.watches);
        std::mem::swap(&mut self.waits, &mut other.waits);
        self.exchange_touches(other);
        // Whether usage is counted is the store's policy; what was counted begins anew with other keys.
        let counts = (self.usage.is_some(), other.usage.is_some());
        if counts.0 != counts.1 {
            self.count_usage(counts.1);
            other.count_usage(counts.0);
        }
        self.filters_stay(other);
        self.history.exchange_limits(&mut other.history);
        self.journal.exchange_limits(&mut other.journal);
        self.note_exchanged(other, now);
        other.note_exchanged(self, now);
    }

    /// Notes what has become different for who watches or waits here; `other` has what was here.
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
