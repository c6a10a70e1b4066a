//! An index in memory, and the steps that bring it up to date with its store.
//!
//! A thread takes changes from a shard's tracker only while it holds the index's write lock, and applies them before it
//! releases that lock. A thread that finds a tracker empty and then takes the read lock therefore sees all its changes.
//! No thread waits for a shard while it holds the index, because a transaction locks them in the opposite order.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_data::keyspace::Keyspace;
use hypercache_data::keyspace::compression::Damaged;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::shard::changes::{Indexed, TrackerId};
use hypercache_data::keyspace::table::Position;
use hypercache_data::value::view::{TYPE_NAMES, ValueRef};
use hypercache_search::{Definition, Document, Index, Stats};
use hypercache_store::clock::unix_millis;
use hypercache_store::indexes::StoredIndex;
use hypercache_telemetry::nanoseconds;
use parking_lot::{Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};

use crate::search::Failure;
use crate::search::cursors::Cursors;
use crate::search::metrics::Measurements;
use crate::search::shards::Shards;

/// The longest wait for a lock, after which the caller checks its timeout.
pub(super) const LOCK_WAIT: Duration = Duration::from_millis(2);
/// The most changed keys that one step reads.
const CHANGES_PER_STEP: usize = 16;
/// The existing keys that one step of a build scans.
const SCANNED_PER_STEP: usize = 32;
/// The most documents that one step removes while it clears a shard.
const CLEARED_PER_STEP: usize = 256;
/// A step stops reading changed keys after this many bytes.
const BYTES_PER_STEP: usize = 64 << 10;
/// Existing keys are indexed only while the node has this much free memory.
pub(super) const FREE_BYTES_MIN: usize = 1 << 20;

/// What one step has achieved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing was left to do.
    Done,
    Worked,
    /// A lock was not free.
    Blocked,
    NoMemory,
}

/// How far the existing keys of a shard are indexed.
#[derive(Clone, Copy)]
enum Build {
    /// The index may still have the keys from before a flush or a swap.
    Clearing,
    From(Position),
    Complete,
}

/// A key as it was read from the store.
struct Update {
    key: Box<[u8]>,
    /// None if the key does not belong in the index.
    document: Result<Option<Document>, Damaged>,
    /// When expiry may change the document.
    due: Option<UnixMillis>,
}

pub(super) struct State {
    pub index: Index,
    builds: Box<[Build]>,
    /// The keys that the index lacks because their values are damaged, with their shards.
    damaged: BTreeMap<Box<[u8]>, usize>,
    /// The time spent on updates.
    indexing: Duration,
}

impl State {
    pub fn stats(&self, selects: impl Fn(usize) -> bool) -> Stats {
        Stats { indexing_ns: nanoseconds(self.indexing), ..self.index.stats(&selects) }
    }

    /// Fails if the index lacks a damaged key of one of the selected shards.
    pub fn require_whole(&self, selects: impl Fn(usize) -> bool) -> Result<(), Failure> {
        let damaged = self.damaged.iter().find(|(_, shard)| selects(**shard));
        damaged.map_or(Ok(()), |(key, _)| Err(Failure::Damaged(key.clone())))
    }

    fn apply(&mut self, shard: usize, Update { key, document, due }: Update) {
        self.damaged.remove(&key);
        match document {
            Ok(Some(document)) => self.index.put(&key, shard, due, document),
            Ok(None) => self.index.remove(&key),
            Err(Damaged) => {
                self.index.remove(&key);
                self.damaged.insert(key, shard);
            }
        }
    }
}

pub(super) struct LiveIndex {
    pub definition: Arc<Definition>,
    pub measurements: Mutex<Measurements>,
    pub cursors: Cursors,
    pub last_used: Mutex<Instant>,
    tracker: TrackerId,
    keys: Arc<Indexed>,
    state: RwLock<State>,
    /// Whether each shard's build is complete. Changing a flag needs the index's write lock. Clearing a flag also needs
    /// the shard's lock.
    built: Box<[AtomicBool]>,
    /// The index size that was last charged to all shards. `None` if the index has been updated since.
    charged_bytes: Mutex<Option<usize>>,
    is_dropped: AtomicBool,
    /// Determines the share of the memory limit that a build may fill.
    purpose: Purpose,
}

impl LiveIndex {
    /// Creates an empty index. If `is_recovered`, the build may exceed the memory limit for writes, because the index
    /// may have filled the process up to that limit before the restart.
    pub fn new(stored: &StoredIndex, shards: usize, is_recovered: bool) -> Result<Arc<Self>, Failure> {
        let invalid =
            |error| Failure::Invalid(format!("the stored definition of the index is invalid: {error}"));
        let definition = Arc::new(Definition::parse(stored.arguments().view()).map_err(invalid)?);
        let type_name = definition.key_type.type_name();
        let type_index = TYPE_NAMES.iter().position(|name| *name == type_name).expect("both types exist");
        let (index, builds) = (Index::new(Arc::clone(&definition)), vec![Build::Clearing; shards].into());
        Ok(Arc::new(Self {
            measurements: Mutex::default(),
            cursors: Cursors::default(),
            last_used: Mutex::new(Instant::now()),
            tracker: TrackerId::unique(),
            keys: Arc::new(Indexed { prefixes: definition.prefixes.clone(), type_index }),
            state: RwLock::new(State { index, builds, damaged: BTreeMap::new(), indexing: Duration::ZERO }),
            built: (0..shards).map(|_| AtomicBool::new(false)).collect(),
            charged_bytes: Mutex::default(),
            is_dropped: AtomicBool::new(false),
            purpose: if is_recovered { Purpose::Reply } else { Purpose::Write },
            definition,
        }))
    }

    pub fn mark_dropped(&self) {
        self.is_dropped.store(true, Relaxed);
    }

    pub fn is_dropped(&self) -> bool {
        self.is_dropped.load(Relaxed)
    }

    /// Returns none if the lock is not free within `LOCK_WAIT`.
    pub fn read(&self) -> Option<RwLockReadGuard<'_, State>> {
        self.state.try_read_for(LOCK_WAIT)
    }

    /// The share of the selected shards whose existing keys are indexed.
    pub fn progress(&self, selects: impl Fn(usize) -> bool) -> f64 {
        let selected = (0..self.built.len()).filter(|shard| selects(*shard));
        let (all, built) = selected.fold((0, 0), |(all, built), shard| {
            (all + 1, built + u32::from(self.built[shard].load(Relaxed)))
        });
        if all == built { 1.0 } else { f64::from(built) / f64::from(all) }
    }

    /// Calls `read` with the document and the value of a key, unless the key does not belong in the index.
    pub fn with_document<R>(
        &self,
        entry: Option<Seen<'_>>,
        now: UnixMillis,
        read: impl FnOnce(Document, ValueRef<'_>) -> Option<R>,
    ) -> Result<Option<R>, Damaged> {
        match entry.filter(|entry| entry.type_index() == self.keys.type_index && !entry.expired(now)) {
            Some(entry) => entry.with_value(|value| read(self.definition.read(value, now)?, value)),
            None => Ok(None),
        }
    }

    fn update_from(&self, key: Box<[u8]>, entry: Option<Seen<'_>>, now: UnixMillis) -> Update {
        let document = self.with_document(entry, now, |document, _| Some(document));
        // An expired field hides the later field deadlines until the field is removed, so check the key again soon.
        let fields_due = entry.and_then(|entry| entry.earliest_part()).map(|due| due.max(now + 1));
        Update { key, document, due: entry.and_then(Seen::deadline).into_iter().chain(fields_due).min() }
    }

    /// Reads the update of a key. Also returns the uncompressed size of the key's entry.
    fn update_of(&self, keyspace: &Keyspace, data: &Shard, key: Box<[u8]>) -> (Update, usize) {
        let entry = data.see(keyspace.hashed(&key));
        let bytes = entry.map_or(0, |entry| entry.plain_footprint());
        (self.update_from(key, entry, data.time(unix_millis())), bytes)
    }

    /// Whether the index has taken all of a shard's keys and changes.
    pub fn is_current(&self, data: &Shard, shard: usize) -> bool {
        data.is_tracked_by(self.tracker)
            && data.pending_changes(self.tracker) == 0
            && self.built[shard].load(Relaxed)
    }

    /// Adds the valid documents among the next few keys of a shard to `documents`. Returns where to continue.
    pub fn count_from(&self, data: &Shard, position: Position, documents: &mut u64) -> Option<Position> {
        let now = data.time(unix_millis());
        data.scan(position, SCANNED_PER_STEP, |entry| {
            let entry = self.keys.covers(entry.key()).then_some(entry);
            let is_valid = self.with_document(entry, now, |document, _| Some(document.is_valid()));
            *documents += u64::from(matches!(is_valid, Ok(Some(true))));
        })
    }

    /// Indexes some of a shard's changed or existing keys.
    pub fn follow_shard(&self, shards: &mut Shards<'_>, shard: usize) -> Step {
        match shards.read(shard, LOCK_WAIT, |data| self.is_current(data, shard)) {
            None => return Step::Blocked,
            Some(true) => return Step::Done,
            Some(false) => {}
        }
        self.with_write_lock(|state| {
            let (keyspace, build) = (shards.keyspace, &mut state.builds[shard]);
            if matches!(build, Build::From(_)) && BUDGET.free_bytes(self.purpose) < FREE_BYTES_MIN {
                return Step::NoMemory;
            }
            let collect = |data: &mut Shard| self.collect(keyspace, (data, shard), build);
            let Some(updates) = shards.write(shard, Duration::ZERO, collect) else { return Step::Blocked };
            updates.into_iter().for_each(|update| state.apply(shard, update));
            match state.builds[shard] {
                Build::Clearing if !state.index.remove_shard(shard, CLEARED_PER_STEP) => {
                    state.damaged.retain(|_, of_key| *of_key != shard);
                    state.builds[shard] = Build::From(keyspace.first_position(shard));
                }
                Build::Complete => self.built[shard].store(true, Relaxed),
                _ => {}
            }
            Step::Worked
        })
    }

    fn collect(
        &self,
        keyspace: &Keyspace,
        (data, shard): (&mut Shard, usize),
        build: &mut Build,
    ) -> Vec<Update> {
        if !data.is_tracked_by(self.tracker) {
            // The indexer may already have removed the trackers of a dropped index.
            if !self.is_dropped() {
                data.track_index(self.tracker, &self.keys);
            }
            self.built[shard].store(false, Relaxed);
            *build = Build::Clearing;
        }
        let (mut updates, mut bytes) = (Vec::new(), 0);
        match *build {
            Build::Clearing => {}
            Build::From(position) => {
                let now = data.time(unix_millis());
                let next = data.scan(position, SCANNED_PER_STEP, |entry| {
                    if self.keys.covers(entry.key()) && entry.type_index() == self.keys.type_index {
                        updates.push(self.update_from(entry.key().into(), Some(entry), now));
                    }
                });
                *build = next.map_or(Build::Complete, Build::From);
            }
            Build::Complete => {
                while updates.len() < CHANGES_PER_STEP
                    && bytes < BYTES_PER_STEP
                    && let Some(keys) = data.take_change(self.tracker)
                {
                    for (update, size) in keys.into_iter().map(|key| self.update_of(keyspace, data, key)) {
                        updates.push(update);
                        bytes += size;
                    }
                }
            }
        }
        updates
    }

    /// Rereads one key that may have expired, in whole or in part, by `now`.
    pub fn follow_expiry(&self, shards: &Shards<'_>, now: UnixMillis) -> Step {
        let Some(due) = self.read().map(|state| state.index.first_due(now).map(|(_, shard)| shard)) else {
            return Step::Blocked;
        };
        let Some(shard) = due else { return Step::Done };
        if shards.read(shard, LOCK_WAIT, |_| ()).is_none() {
            return Step::Blocked;
        }
        self.with_write_lock(|state| {
            let Some((key, shard)) = state.index.first_due(now) else { return Step::Done };
            let read = |data: &Shard| self.update_of(shards.keyspace, data, key.into());
            let Some((update, _)) = shards.read(shard, Duration::ZERO, read) else { return Step::Blocked };
            state.apply(shard, update);
            Step::Worked
        })
    }

    /// Links or repairs a part of a vector graph. Searches are correct without it, but slower.
    pub fn maintain(&self) -> Step {
        match self.read().map(|state| state.index.needs_maintenance()) {
            None => Step::Blocked,
            Some(false) => Step::Done,
            Some(true) => self.with_write_lock(|state| {
                state.index.maintain();
                Step::Worked
            }),
        }
    }

    fn with_write_lock(&self, work: impl FnOnce(&mut State) -> Step) -> Step {
        let Some(mut state) = self.state.try_write_for(LOCK_WAIT) else { return Step::Blocked };
        let began = Instant::now();
        let step = work(&mut state);
        state.indexing += began.elapsed();
        *self.charged_bytes.lock() = None;
        RwLockWriteGuard::unlock_fair(state);
        step
    }

    /// Divides the index's memory among the shards, where it counts towards the limits.
    pub fn charge(&self, shards: &mut Shards<'_>) {
        let Some(state) = self.read() else { return };
        let (bytes, mut charged_bytes) = (state.index.bytes(), self.charged_bytes.lock());
        if charged_bytes.replace(bytes) == Some(bytes) {
            return;
        }
        let documents = |shard| state.index.documents_in(shard);
        let total: usize = (0..self.built.len()).map(documents).sum();
        let document_bytes = bytes.checked_div(total).unwrap_or(0);
        for shard in 0..self.built.len() {
            let charged = shards.write(shard, Duration::ZERO, |data| {
                // With pending changes, the shard's own document count is more recent than the index's count. During a
                // build, the index's count is used anyway, because the shard's count lacks the keys that the build
                // adds.
                let is_current = data.pending_changes(self.tracker) == 0 || !self.built[shard].load(Relaxed);
                data.charge_index(self.tracker, is_current.then(|| documents(shard)), document_bytes);
            });
            if charged.is_none() {
                *charged_bytes = None;
            }
        }
    }

    /// Removes the trackers of a dropped index. Returns false if a lock was not free.
    pub fn release(&self, shards: &mut Shards<'_>) -> bool {
        (0..self.built.len())
            .all(|shard| shards.write(shard, LOCK_WAIT, |data| data.stop_tracking(self.tracker)).is_some())
    }
}
