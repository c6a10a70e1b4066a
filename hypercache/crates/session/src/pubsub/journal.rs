//! This node's subscriber counts in the order of their changes, from which the other nodes update their mirrors.
//!
//! Each name has one entry, under the version of its last change. A reader therefore needs only a cursor, whether it
//! reads the whole table or the latest changes, and a lost page is simply read again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use hypercache_base::budget::BUDGET;
use hypercache_base::budget::tables::Table;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::topics::{TOPICS, Topic};

/// A page ends when its entries reach this estimated size.
const PAGE_BYTES: usize = 128 << 10;
/// A longer name is not sent, because it would delay the urgent messages on its connection.
pub(super) const NAME_BYTES_MAX: usize = 64 << 10;
/// The most memory for removals (entries of names without subscribers), unless the subscriptions' share of memory is
/// less. A reader that misses a removal restarts from the first page.
const REMOVED_BYTES_MAX: usize = 8 << 20;
/// The overhead of an entry: its places in the trees, and the header of its name.
const ENTRY_BYTES: usize = 160;

/// A reader's position in the journal. The default is the start.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Identifies the journal, which does not survive a restart.
    epoch: u64,
    /// The next page has the entries with higher versions.
    after: u64,
    /// The version of the last complete page, or the one at which the reader started. 0 before the first page.
    base: u64,
}

impl Cursor {
    /// The start of the same journal.
    #[must_use]
    pub fn restarted(self) -> Self {
        Self { epoch: self.epoch, ..Self::default() }
    }

    /// The version up to which the reader no longer needs the journal's removals.
    fn position(self) -> u64 {
        self.after.max(self.base)
    }
}

/// The number of subscribers that a name has now.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Count {
    pub topic: Topic,
    /// None if the name is longer than `NAME_BYTES_MAX`.
    pub name: Option<Box<[u8]>>,
    pub subscribers: usize,
}

/// The changes that follow a cursor.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Page {
    /// The reader must discard what it has read before.
    pub(super) is_first: bool,
    /// With this page, the reader has all changes so far.
    pub(super) is_complete: bool,
    pub(super) counts: Vec<Count>,
    pub next: Cursor,
}

#[derive(Debug)]
pub struct Journal {
    epoch: u64,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    version: u64,
    entries: BTreeMap<u64, (Topic, Arc<[u8]>, usize)>,
    versions: [BTreeMap<Arc<[u8]>, u64>; TOPICS.len()],
    /// The versions of the entries without subscribers.
    removed: BTreeSet<u64>,
    /// The highest version among the removals that were dropped.
    forgotten: u64,
    bytes: usize,
    removed_bytes: usize,
}

fn weight(name: &[u8]) -> usize {
    name.len() + ENTRY_BYTES
}

impl State {
    /// Deletes an entry, and returns its name.
    fn delete(&mut self, version: u64) -> Option<Arc<[u8]>> {
        let (topic, name, _) = self.entries.remove(&version)?;
        self.versions[topic as usize].remove(&name);
        self.bytes -= weight(&name);
        if self.removed.remove(&version) {
            self.removed_bytes -= weight(&name);
        }
        Some(name)
    }

    /// Drops the removals up to `version`, and then the oldest removals until the memory limit is met.
    fn forget(&mut self, version: u64) {
        let bytes_max = REMOVED_BYTES_MAX.min(BUDGET.share_bytes(Table::Subscriptions));
        while let Some(&oldest) = self.removed.first()
            && (oldest <= version || self.removed_bytes > bytes_max)
        {
            self.delete(oldest);
            self.forgotten = oldest;
        }
    }
}

impl Default for Journal {
    fn default() -> Self {
        let state = State { version: 1, ..State::default() };
        Self { epoch: rand::random::<u64>().max(1), state: Mutex::new(state), changed: Notify::new() }
    }
}

impl Journal {
    pub(super) fn record(&self, topic: Topic, name: &[u8], subscribers: usize) {
        let mut state = self.state.lock();
        let previous = state.versions[topic as usize].get(name).copied();
        let name = previous.and_then(|version| state.delete(version)).unwrap_or_else(|| name.into());
        state.version += 1;
        let version = state.version;
        state.bytes += weight(&name);
        if subscribers == 0 {
            state.removed.insert(version);
            state.removed_bytes += weight(&name);
        }
        state.versions[topic as usize].insert(Arc::clone(&name), version);
        state.entries.insert(version, (topic, name, subscribers));
        state.forget(0);
        drop(state);
        self.changed.notify_waiters();
    }

    /// The version of the last change.
    pub fn version(&self) -> u64 {
        self.state.lock().version
    }

    /// Whether the cursor comes from this journal, and not from the journal of an earlier process.
    pub fn has_issued(&self, cursor: Cursor) -> bool {
        cursor.epoch == self.epoch
    }

    /// Whether a reader at `cursor` either has the changes up to `version`, or knows that its table is incomplete.
    pub fn has_reached(&self, cursor: Cursor, version: u64) -> bool {
        self.has_issued(cursor) && cursor.base >= version
    }

    /// Waits until there is something to read at `cursor`.
    pub async fn changed_since(&self, cursor: Cursor) {
        loop {
            let changed = self.changed.notified();
            if !self.has_issued(cursor) || cursor.after != self.version() {
                return;
            }
            changed.await;
        }
    }

    /// The page at `cursor`, or the first page if the reader cannot continue there.
    pub fn read(&self, cursor: Cursor) -> Page {
        let state = self.state.lock();
        let is_first = !self.has_issued(cursor) || cursor.base == 0 || cursor.position() < state.forgotten;
        let mut next =
            if is_first { Cursor { epoch: self.epoch, after: 0, base: state.version } } else { cursor };
        let (mut counts, mut bytes) = (Vec::new(), 0);
        for (version, (topic, name, subscribers)) in state.entries.range((Excluded(next.after), Unbounded)) {
            if bytes >= PAGE_BYTES {
                return Page { is_first, is_complete: false, counts, next };
            }
            let name = (name.len() <= NAME_BYTES_MAX).then(|| Box::<[u8]>::from(&**name));
            bytes += weight(name.as_deref().unwrap_or_default());
            counts.push(Count { topic: *topic, name, subscribers: *subscribers });
            next.after = *version;
        }
        (next.after, next.base) = (state.version, state.version);
        Page { is_first, is_complete: true, counts, next }
    }

    /// Drops the removals that none of these readers needs.
    pub fn trim(&self, readers: impl Iterator<Item = Cursor>) {
        let oldest = readers.map(|cursor| if self.has_issued(cursor) { cursor.position() } else { 0 }).min();
        self.state.lock().forget(oldest.unwrap_or(u64::MAX));
    }

    /// The estimated memory of its entries.
    pub(super) fn held_bytes(&self) -> usize {
        self.state.lock().bytes
    }
}
