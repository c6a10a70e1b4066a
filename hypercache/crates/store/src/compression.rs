//! Decides when a store's values are compressed, and by which thread.
//!
//! `background` does the work while there is room. At a limit, the thread that needs the memory does (`shortage`).
//! Both use `training` for dictionaries. The mechanism is in `keyspace::compression`.

mod background;
mod figures;
mod reporter;
mod shortage;
mod training;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

pub use background::Compressor;
use hypercache_base::memory_policy::data_capacity;
use hypercache_config::ValueCompression;
use hypercache_data::keyspace::compression::{Goal, Pass};
pub use hypercache_data::keyspace::compression::{Sample, Trial};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_telemetry::nanoseconds;
use parking_lot::Mutex;
pub use reporter::report;
pub use shortage::Relief;
pub(crate) use shortage::{Demand, Step};

use crate::{Registry, Store};

/// The most changes that wait to be reported.
const CHANGES_MAX: usize = 64;

/// The figures of a store, or the sum of several.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Stats {
    /// Whether values are being compressed now.
    pub is_active: bool,
    /// Keys with a compressed value.
    pub keys: u64,
    /// The memory of the keys with a compressed value.
    pub bytes: u64,
    /// The memory that the same keys would take with raw values.
    pub plain_bytes: u64,
    pub dictionaries: u64,
    pub dictionary_bytes: u64,
    /// Values that were written and have not been examined yet.
    pub backlog: u64,
    /// This counter and the following ones run from the node's startup, and include earlier stores in the slot.
    pub compressions: u64,
    pub compression_ns: u64,
    pub decompressions: u64,
    pub decompression_ns: u64,
    pub trainings: u64,
    pub training_ns: u64,
    /// Decompressions that failed.
    pub damaged: u64,
    /// What compression would save beyond `saved_bytes`; 0 while it is active, or the store is small.
    pub estimated_saved_bytes: u64,
}

impl Stats {
    pub fn saved_bytes(&self) -> u64 {
        self.plain_bytes.saturating_sub(self.bytes + self.dictionary_bytes)
    }

    pub fn add(&mut self, other: Self) {
        self.is_active |= other.is_active;
        self.keys += other.keys;
        self.bytes += other.bytes;
        self.plain_bytes += other.plain_bytes;
        self.dictionaries += other.dictionaries;
        self.dictionary_bytes += other.dictionary_bytes;
        self.backlog += other.backlog;
        self.compressions += other.compressions;
        self.compression_ns += other.compression_ns;
        self.decompressions += other.decompressions;
        self.decompression_ns += other.decompression_ns;
        self.trainings += other.trainings;
        self.training_ns += other.training_ns;
        self.damaged += other.damaged;
        self.estimated_saved_bytes += other.estimated_saved_bytes;
    }
}

/// An event to report.
#[derive(Debug, Clone, PartialEq)]
pub enum Change {
    Started,
    Stopped,
    Trained { dictionary_bytes: u64, samples: u64, ratio: f64, is_adopted: bool, took: Duration },
    Damaged { key: Box<[u8]> },
}

/// A count of operations, and their time.
#[derive(Debug, Default)]
struct Work {
    count: AtomicU64,
    ns: AtomicU64,
}

impl Work {
    fn add(&self, count: usize, took: Duration) {
        self.count.fetch_add(count as u64, Relaxed);
        self.ns.fetch_add(nanoseconds(took), Relaxed);
    }
}

/// A store's state of compression.
#[derive(Debug, Default)]
pub(crate) struct Compression {
    shortage: shortage::State,
    schedule: Mutex<training::Schedule>,
    /// Held while a thread that needs memory makes a dictionary. No background thread takes it.
    urgent_training: Mutex<()>,
    /// Keeps two background threads from training at the same time. No thread waits for this lock.
    background_training: Mutex<()>,
    estimate: Mutex<Option<training::Estimate>>,
    /// When the background thread last saw a full sync begin, until it has replaced the dictionary.
    resynced: Mutex<Option<UnixMillis>>,
    compressions: Work,
    trainings: Work,
    changes: Mutex<Vec<Change>>,
}

impl Compression {
    fn report(&self, change: Change) {
        let mut changes = self.changes.lock();
        if changes.len() < CHANGES_MAX {
            changes.push(change);
        }
    }
}

impl Store {
    pub fn compression_stats(&self) -> Stats {
        let (state, figures) = (&self.compression, self.keyspace().compression_figures());
        let mut stats = Stats {
            is_active: self.keyspace().compression().goal().compresses(),
            keys: figures.keys,
            bytes: figures.bytes,
            plain_bytes: figures.plain_bytes,
            dictionaries: figures.dictionaries,
            dictionary_bytes: figures.dictionary_bytes,
            backlog: figures.backlog,
            compressions: state.compressions.count.load(Relaxed),
            compression_ns: state.compressions.ns.load(Relaxed),
            decompressions: figures.decompressions,
            decompression_ns: figures.decompression_ns,
            trainings: state.trainings.count.load(Relaxed),
            training_ns: state.trainings.ns.load(Relaxed),
            damaged: figures.damaged,
            estimated_saved_bytes: 0,
        };
        if let Some(estimate) = self.estimate() {
            let plain_bytes = self.census().total_bytes() as u64 + stats.saved_bytes();
            stats.estimated_saved_bytes = estimate.saved_of(plain_bytes).saturating_sub(stats.saved_bytes());
        }
        stats
    }

    /// The sample behind `Stats::estimated_saved_bytes`.
    pub fn compression_trial(&self) -> Option<Arc<Trial>> {
        self.estimate().map(|estimate| estimate.trial)
    }

    /// Returns the changes since the last call.
    pub fn take_compression_events(&self) -> Vec<Change> {
        let mut changes = std::mem::take(&mut *self.compression.changes.lock());
        let damaged = self.keyspace().compression().take_damaged_keys();
        changes.extend(damaged.into_iter().map(|key| Change::Damaged { key }));
        changes
    }

    /// The memory that the store would use without compression.
    fn plain_bytes(&self) -> u64 {
        let figures = self.keyspace().compression_figures();
        (self.census().total_bytes() as u64 + figures.plain_bytes).saturating_sub(figures.bytes)
    }

    /// Whether values are being compressed despite the setting, because the data would not fit otherwise.
    pub(crate) fn is_rescuing(&self) -> bool {
        self.compression.shortage.rescued.is_within(shortage::LOADING)
    }

    pub(crate) fn note_rescue(&self) {
        self.compression.shortage.rescued.note();
    }

    fn set_goal(&self, goal: Goal) {
        let before = self.keyspace().compression().set_goal(goal);
        if before.compresses() != goal.compresses() {
            self.compression.shortage.exhausted.forget();
            self.compression.report(if goal.compresses() { Change::Started } else { Change::Stopped });
        }
    }
}

impl Registry {
    /// The sum over all stores. The counters include dropped stores.
    pub fn compression_stats(&self) -> Stats {
        let mut sum = Stats::default();
        self.indexes()
            .filter_map(|index| self.slot(index))
            .for_each(|store| sum.add(store.compression_stats()));
        Stats { is_active: self.all().any(|store| store.keyspace().compression().goal().compresses()), ..sum }
    }

    /// For tests: makes every store compress values of any size as soon as they are written.
    pub fn force_compression(&self) {
        self.is_compression_forced.store(true, Relaxed);
        for store in self.all() {
            store.set_goal(Goal::Force);
            let keyspace = store.keyspace();
            (0..keyspace.shards()).for_each(|shard| drop(keyspace.lock(shard).take_batch(Pass::Queued, 0)));
        }
    }

    /// Whether the store's setting lets it compress for memory.
    pub fn allows_compression(&self, store: &Store) -> bool {
        store.rules.load().value_compression != ValueCompression::No
    }

    /// The most data that this node can hold; `u64::MAX` without a limit.
    #[inline]
    pub fn data_limit_bytes(&self) -> u64 {
        data_capacity(or_unlimited(self.eviction_target_bytes()), self.pressure.limit().bytes)
    }
}

#[inline]
pub(crate) fn or_unlimited(limit: u64) -> u64 {
    if limit == 0 { u64::MAX } else { limit }
}

#[cfg(test)]
mod tests;
