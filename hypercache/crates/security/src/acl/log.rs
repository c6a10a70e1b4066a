//! `ACL LOG`: recent denials, and denial counters.

use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use hypercache_base::budget::BUDGET;
use hypercache_base::budget::tables::Table;
use hypercache_base::size_class::size_class;
use hypercache_config::words;
use parking_lot::Mutex;

/// The default of `acllog-max-len`.
const ENTRIES_MAX: usize = 128;
/// A denial that repeats within this time increments its existing entry.
const SAME_WITHIN_MS: u64 = 60_000;
/// The number of recent entries that are searched for a repeat.
const ENTRIES_COMPARED: usize = 10;
/// Keys, channels and user names are truncated to this many bytes.
const OBJECT_BYTES_MAX: usize = 1024;
/// A client's description is truncated to this many bytes, because it includes the names that the client has set.
const CLIENT_BYTES_MAX: usize = 4096;

words! {
    /// What was denied. The names are Redis's, or Valkey's for `Database`.
    pub enum Reason {
        /// A login.
        Auth = "auth",
        /// A command.
        Command = "command",
        /// A key.
        Key = "key",
        /// A channel.
        Channel = "channel",
        /// A store.
        Database = "database",
    }

    /// The context of a denial, with Redis's names.
    pub enum DenialContext {
        /// Outside any transaction or script.
        TopLevel = "toplevel",
        /// Within a transaction.
        Multi = "multi",
        /// Within a script or function.
        Lua = "lua",
    }
}

/// A denial and its repeats.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The number of occurrences.
    pub count: u64,
    /// The kind of object that was denied.
    pub reason: Reason,
    /// The context of the denial.
    pub scene: DenialContext,
    /// The command, key, channel or store, truncated to 1,024 bytes.
    pub object: Box<[u8]>,
    /// The user's name.
    pub user: Box<[u8]>,
    /// The last client that was denied, in `CLIENT LIST` format.
    pub client: String,
    /// A unique entry ID, which is never reused.
    pub id: u64,
    /// When it was first denied, in Unix milliseconds.
    pub created_ms: u64,
    /// When it was last denied, in Unix milliseconds.
    pub updated_ms: u64,
}

impl Entry {
    fn bytes(&self) -> usize {
        size_of::<Self>()
            + [self.object.len(), self.user.len(), self.client.len()].map(size_class).iter().sum::<usize>()
    }
}

#[derive(Debug, Default)]
struct State {
    /// The newest first.
    entries: VecDeque<Entry>,
    bytes: usize,
    next_id: u64,
}

/// The log. It is bounded by its number of entries, and by a share of the memory limit.
#[derive(Debug)]
pub struct AclLog {
    state: Mutex<State>,
    entries_max: AtomicUsize,
    counts: [AtomicU64; 5],
}

impl Default for AclLog {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            entries_max: AtomicUsize::new(ENTRIES_MAX),
            counts: Default::default(),
        }
    }
}

impl AclLog {
    /// The maximum number of entries.
    pub fn entries_max(&self) -> usize {
        self.entries_max.load(Relaxed)
    }

    /// Sets the maximum number of entries. Excess entries are dropped when the next one is added.
    pub fn set_entries_max(&self, entries: usize) {
        self.entries_max.store(entries, Relaxed);
    }

    /// The number of denials for this reason.
    pub fn count(&self, reason: Reason) -> u64 {
        self.counts[reason as usize].load(Relaxed)
    }

    /// Resets the denial counters.
    pub fn reset_counts(&self) {
        self.counts.iter().for_each(|count| count.store(0, Relaxed));
    }

    /// Removes all entries.
    pub fn clear(&self) {
        let mut state = self.state.lock();
        *state = State { next_id: state.next_id, ..State::default() };
    }

    /// Up to `count` entries, newest first.
    pub fn newest(&self, count: usize) -> Vec<Entry> {
        self.state.lock().entries.iter().take(count).cloned().collect()
    }

    /// Records a denial at `now_ms`, in Unix milliseconds.
    pub fn add(
        &self,
        (reason, scene): (Reason, DenialContext),
        object: &[u8],
        user: &[u8],
        mut client: String,
        now_ms: u64,
    ) {
        client.truncate(client.floor_char_boundary(CLIENT_BYTES_MAX));
        client.shrink_to_fit();
        self.counts[reason as usize].fetch_add(1, Relaxed);
        let cut = |bytes: &[u8]| -> Box<[u8]> { bytes[..bytes.len().min(OBJECT_BYTES_MAX)].into() };
        let (object, user) = (cut(object), cut(user));
        let State { entries, bytes, next_id } = &mut *self.state.lock();
        let same = |entry: &Entry| {
            entry.reason == reason
                && entry.scene == scene
                && now_ms.abs_diff(entry.updated_ms) <= SAME_WITHIN_MS
                && entry.object == object
                && entry.user == user
        };
        let known = entries.iter().take(ENTRIES_COMPARED).position(same).and_then(|at| entries.remove(at));
        let entry = if let Some(entry) = known {
            *bytes -= entry.bytes();
            Entry { count: entry.count + 1, client, updated_ms: now_ms, ..entry }
        } else {
            let (id, created_ms, updated_ms) = (*next_id, now_ms, now_ms);
            *next_id += 1;
            Entry { count: 1, reason, scene, object, user, client, id, created_ms, updated_ms }
        };
        *bytes += entry.bytes();
        entries.push_front(entry);
        while entries.len() > self.entries_max() || *bytes > BUDGET.share_bytes(Table::Log) {
            *bytes -= entries.pop_back().map_or(0, |oldest| oldest.bytes());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(log: &AclLog, reason: Reason, object: &str, now_ms: u64) {
        log.add((reason, DenialContext::TopLevel), object.as_bytes(), b"u", "c".to_owned(), now_ms);
    }

    #[test]
    fn a_repeat_within_a_minute_increments_its_entry() {
        let log = AclLog::default();
        add(&log, Reason::Key, "a", 1_000);
        add(&log, Reason::Key, "b", 1_000);
        add(&log, Reason::Key, "a", 61_000);
        let entries = log.newest(9);
        assert_eq!((entries.len(), entries[0].count, entries[0].id), (2, 2, 0));
        assert_eq!((entries[0].created_ms, entries[0].updated_ms), (1_000, 61_000));
        add(&log, Reason::Key, "a", 200_000);
        add(&log, Reason::Command, "a", 200_000);
        assert_eq!(log.newest(9).len(), 4);
        assert_eq!((log.count(Reason::Key), log.count(Reason::Command), log.count(Reason::Auth)), (4, 1, 0));
        log.reset_counts();
        log.clear();
        assert_eq!((log.newest(9).len(), log.count(Reason::Key)), (0, 0));
        add(&log, Reason::Key, "z", 200_000);
        assert_eq!(log.newest(9)[0].id, 4);
    }

    #[test]
    fn entry_count_and_object_size_are_bounded() {
        let log = AclLog::default();
        log.set_entries_max(3);
        (0..10).for_each(|number| add(&log, Reason::Key, &number.to_string(), 0));
        let kept: Vec<_> = log.newest(9).iter().map(|entry| entry.object[0]).collect();
        assert_eq!(kept, b"987");
        add(&log, Reason::Key, &"x".repeat(5000), 0);
        assert_eq!(log.newest(1)[0].object.len(), OBJECT_BYTES_MAX);
    }
}
