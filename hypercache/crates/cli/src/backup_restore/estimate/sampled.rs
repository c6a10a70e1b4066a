//! Estimates the search indexes and the session table of one store from a sample of its keys.

use std::collections::HashSet;
use std::sync::Arc;

use hypercache_config::index::StoredIndex;
use hypercache_data::keyspace::key::{HashSeed, session_of};
use hypercache_persistence_files::backup::Key;
use hypercache_search::{Definition, Index};

use crate::backup_restore::survey::has_expired;

/// The sample index is built up to this size. Later documents share more terms, so the extrapolation overestimates.
const SAMPLE_BYTES: usize = 8 << 20;
/// One session in this many is counted.
const SESSION_STEP: u64 = 16;
/// The most bytes that a session takes, which is when its tables have just doubled.
const SESSION_BYTES: u64 = 176;
/// The bytes that each further key adds to its session's list.
const MEMBER_BYTES: u64 = 16;

pub(super) struct Sampled {
    keys: u64,
    indexes: Vec<SampledIndex>,
    sessions: Option<HashSet<u64>>,
}

struct SampledIndex {
    definition: Arc<Definition>,
    index: Index,
    /// The memory of the keys in `index`, and of all keys that the definition covers.
    indexed_bytes: u64,
    covered_bytes: u64,
}

impl Sampled {
    /// Returns none if there is nothing to estimate.
    pub(super) fn new(indexes: &[&StoredIndex], has_sessions: bool) -> Option<Self> {
        let sample = |stored: &&StoredIndex| {
            let definition = Arc::new(Definition::parse(stored.arguments().view()).ok()?);
            let index = Index::new(Arc::clone(&definition));
            Some(SampledIndex { definition, index, indexed_bytes: 0, covered_bytes: 0 })
        };
        let indexes: Vec<_> = indexes.iter().filter_map(sample).collect();
        let sessions = has_sessions.then(HashSet::new);
        (has_sessions || !indexes.is_empty()).then_some(Self { keys: 0, indexes, sessions })
    }

    pub(super) fn add(&mut self, key: &Key<'_>, now: u64) {
        if has_expired(key, now) {
            return;
        }
        self.keys += 1;
        self.indexes.iter_mut().for_each(|index| index.add(key, now));
        if let Some(sessions) = &mut self.sessions {
            let hash = HashSeed(0).hash(session_of(key.name));
            sessions.extend(hash.is_multiple_of(SESSION_STEP).then_some(hash));
        }
    }

    pub(super) fn bytes_per_key(&self) -> f64 {
        let of_sessions = self.sessions.as_ref().map_or(0, |sessions| {
            let count = (sessions.len() as u64 * SESSION_STEP).min(self.keys);
            count * SESSION_BYTES + (self.keys - count) * MEMBER_BYTES
        });
        let of_indexes: f64 = self.indexes.iter().map(SampledIndex::bytes).sum();
        (of_sessions as f64 + of_indexes) / self.keys.max(1) as f64
    }
}

impl SampledIndex {
    fn add(&mut self, key: &Key<'_>, now: u64) {
        if !self.definition.prefixes.iter().any(|prefix| key.name.starts_with(prefix)) {
            return;
        }
        let Some(document) = self.definition.read(key.value, now) else { return };
        self.covered_bytes += key.bytes;
        if self.index.bytes() < SAMPLE_BYTES {
            self.index.put(key.name, 0, key.deadline, document);
            self.indexed_bytes += key.bytes;
        }
    }

    fn bytes(&self) -> f64 {
        self.index.bytes() as f64 * self.covered_bytes as f64 / self.indexed_bytes.max(1) as f64
    }
}
