//! Tracks which keys of a shard change, for a copy to another store, a search index, a listing or a loan.
//!
//! A flush ends every tracker. A swap moves a copy's tracker with the keys, and ends those of indexes and listings.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};

use crate::keyspace::entry::Entry;
use crate::keyspace::shard::Shard;

/// What a pending key costs in addition to its length.
const PENDING_KEY_BYTES: usize = 96;

/// The keys that share a hash.
type Keys = Vec<Box<[u8]>>;

/// Identifies the trackers of one copy or one index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TrackerId(u64);

impl TrackerId {
    pub(super) const LOAN: Self = Self(u64::MAX);

    pub fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Relaxed))
    }
}

/// The keys that belong to a search index.
#[derive(Debug)]
pub struct Indexed {
    pub prefixes: Vec<Box<[u8]>>,
    /// The position of their type in `TYPE_NAMES`.
    pub type_index: usize,
}

impl Indexed {
    /// Whether a key of the right type would belong to the index.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }
}

#[derive(Debug)]
pub(super) struct Tracker {
    id: TrackerId,
    /// The changed keys that have not been taken yet, by hash.
    pending: BTreeMap<u64, Keys>,
    index: Option<IndexShare>,
    /// The owner of a listing's tracker.
    owner: Option<Weak<()>>,
}

/// A shard's share of an index's memory. It changes as soon as a key comes or goes, before the index does, so that
/// eviction stops in time.
#[derive(Debug)]
struct IndexShare {
    keys: Arc<Indexed>,
    documents: usize,
    document_bytes: usize,
    pending_bytes: usize,
}

impl Tracker {
    fn is_of_copy(&self) -> bool {
        self.index.is_none() && self.owner.is_none()
    }

    fn add(&mut self, hash: u64, key: &[u8]) {
        if self.index.as_ref().is_some_and(|index| !index.keys.covers(key)) {
            return;
        }
        let keys = self.pending.entry(hash).or_insert_with(|| Vec::with_capacity(1));
        if !keys.iter().any(|known| **known == *key) {
            keys.push(key.into());
            self.index.iter_mut().for_each(|index| index.pending_bytes += PENDING_KEY_BYTES + key.len());
        }
    }

    fn share_of(&mut self, entry: &Entry) -> Option<&mut IndexShare> {
        self.index
            .as_mut()
            .filter(|it| it.keys.type_index == entry.type_index() && it.keys.covers(entry.key()))
    }
}

impl Shard {
    /// Starts tracking all keys under this id, in place of any earlier tracker of a copy.
    pub fn track_changes(&mut self, id: TrackerId) {
        self.trackers.retain(|tracker| !tracker.is_of_copy());
        self.trackers.push(Tracker { id, pending: BTreeMap::new(), index: None, owner: None });
    }

    /// Starts tracking all keys under this id, until `owner` is dropped at the latest.
    pub fn track_listing(&mut self, id: TrackerId, owner: &Arc<()>) {
        self.drop_abandoned_trackers();
        let owner = Some(Arc::downgrade(owner));
        self.trackers.push(Tracker { id, pending: BTreeMap::new(), index: None, owner });
    }

    fn drop_abandoned_trackers(&mut self) {
        self.trackers.retain(|tracker| tracker.owner.as_ref().is_none_or(|owner| owner.strong_count() > 0));
    }

    /// Starts tracking the keys under the prefixes of an index.
    pub fn track_index(&mut self, id: TrackerId, keys: &Arc<Indexed>) {
        let index = IndexShare { keys: Arc::clone(keys), documents: 0, document_bytes: 0, pending_bytes: 0 };
        self.stop_tracking(id);
        self.trackers.push(Tracker { id, pending: BTreeMap::new(), index: Some(index), owner: None });
    }

    /// Whether the tracker with this id has seen every change since it started.
    pub fn is_tracked_by(&self, id: TrackerId) -> bool {
        self.trackers.iter().any(|tracker| tracker.id == id)
    }

    /// Ends the tracker with this id, if the shard has it.
    pub fn stop_tracking(&mut self, id: TrackerId) {
        self.trackers.retain(|tracker| tracker.id != id);
    }

    /// The number of changes that `take_change` has left.
    pub fn pending_changes(&self, id: TrackerId) -> usize {
        self.trackers.iter().find(|tracker| tracker.id == id).map_or(0, |tracker| tracker.pending.len())
    }

    /// Takes the next keys that were written or removed. Returns none if no change is pending.
    pub fn take_change(&mut self, id: TrackerId) -> Option<Keys> {
        let tracker = self.trackers.iter_mut().find(|tracker| tracker.id == id)?;
        let (_, keys) = tracker.pending.pop_first()?;
        if let Some(index) = &mut tracker.index {
            index.pending_bytes -= keys.iter().map(|key| PENDING_KEY_BYTES + key.len()).sum::<usize>();
        }
        Some(keys)
    }

    /// Sets the memory that an index uses per document, and corrects the number of this shard's documents if it is given.
    pub fn charge_index(&mut self, id: TrackerId, documents: Option<usize>, document_bytes: usize) {
        let tracker = self.trackers.iter_mut().find(|tracker| tracker.id == id);
        if let Some(index) = tracker.and_then(|tracker| tracker.index.as_mut()) {
            (index.documents, index.document_bytes) = (documents.unwrap_or(index.documents), document_bytes);
        }
    }

    /// The memory of the indexes that counts as this shard's.
    #[inline(always)]
    pub fn index_bytes(&self) -> usize {
        if self.trackers.is_empty() {
            0
        } else {
            self.sum_over_indexes(|index| index.documents * index.document_bytes)
        }
    }

    /// The memory of the keys that indexes have yet to take. An eviction adds to it.
    #[inline(always)]
    pub(super) fn pending_index_bytes(&self) -> usize {
        if self.trackers.is_empty() { 0 } else { self.sum_over_indexes(|index| index.pending_bytes) }
    }

    #[cold]
    fn sum_over_indexes(&self, bytes: fn(&IndexShare) -> usize) -> usize {
        self.trackers.iter().flat_map(|tracker| &tracker.index).map(bytes).sum()
    }

    /// Notes that an entry with this hash is about to change.
    #[cold]
    pub(super) fn track(&mut self, hash: u64) {
        self.drop_abandoned_trackers();
        let trackers = &mut self.trackers;
        self.table.visit_hash(hash, |entry| trackers.iter_mut().for_each(|it| it.add(hash, entry.key())));
    }

    /// Notes an entry that is inserted (1) or removed (-1).
    #[cold]
    pub(super) fn track_presence(&mut self, hash: u64, entry: &Entry, sign: isize) {
        for tracker in &mut self.trackers {
            tracker.add(hash, entry.key());
            if let Some(index) = tracker.share_of(entry) {
                index.documents = index.documents.saturating_add_signed(sign);
            }
        }
    }

    /// Notes a change to all keys of a session, which share its TTL.
    #[cold]
    pub(super) fn track_session(&mut self, session: u64) {
        let hashes = self.sessions.as_ref().map(|sessions| sessions.keys(session));
        hashes.into_iter().flatten().for_each(|hash| self.track(hash));
    }

    pub(super) fn stop_tracking_indexes(&mut self) {
        self.trackers.retain(Tracker::is_of_copy);
    }
}
