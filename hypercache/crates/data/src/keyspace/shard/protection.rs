//! Counts the keys that eviction must spare, and finds unprotected keys in a shard that has few of them.

use std::collections::VecDeque;

use crate::keyspace::Census;
use crate::keyspace::entry::Entry;
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::table::Position;

/// A shard remembers this many of its newest unprotected keys.
const NEWEST_MAX: usize = 16;
/// The entries that one step of a search examines.
const SEARCH_STEP: usize = 96;

/// The protected keys of a shard or a keyspace.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Protected {
    pub keys: usize,
    /// Keys with a deadline.
    pub expiring: usize,
    /// Bytes of the entries.
    pub bytes: usize,
    /// Bytes of the entries with a deadline.
    pub expiring_bytes: usize,
}

impl Protected {
    fn add(&mut self, bytes: usize, has_deadline: bool) {
        self.keys += usize::from(bytes > 0);
        self.expiring += usize::from(has_deadline);
        self.bytes += bytes;
        self.expiring_bytes += bytes * usize::from(has_deadline);
    }

    fn remove(&mut self, bytes: usize, has_deadline: bool) {
        self.keys -= usize::from(bytes > 0);
        self.expiring -= usize::from(has_deadline);
        self.bytes -= bytes;
        self.expiring_bytes -= bytes * usize::from(has_deadline);
    }
}

/// The state of a shard that has protected prefixes.
#[derive(Debug)]
pub(super) struct Protection {
    prefixes: Vec<Box<[u8]>>,
    protected: Protected,
    /// The hashes of unprotected keys that were created or got a deadline, oldest first. The keys may be gone.
    newest: VecDeque<u64>,
    /// Where the next search begins. A random start would cross the same evicted ranges again and again.
    cursor: Position,
}

impl Protection {
    fn new(prefixes: Vec<Box<[u8]>>) -> Box<Self> {
        Box::new(Self { prefixes, protected: Protected::default(), newest: VecDeque::new(), cursor: 0 })
    }

    fn covers(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// `before` and `after` each hold the entry's size and whether the entry has a deadline. A size of 0 means that the
    /// key does not exist.
    #[cold]
    #[inline(never)]
    fn count(&mut self, hash: u64, entry: &Entry, before: (usize, bool), after: (usize, bool)) {
        if before == after {
            return;
        }
        if self.covers(entry.key()) {
            self.protected.remove(before.0, before.1);
            self.protected.add(after.0, after.1);
        } else if before.0 == 0 || after.1 && !before.1 {
            self.newest.retain(|known| *known != hash);
            if self.newest.len() == NEWEST_MAX {
                self.newest.pop_front();
            }
            self.newest.push_back(hash);
        }
    }
}

/// Counts a change of `entry`. Every change of an entry's size or deadline must call this method.
#[inline(always)]
pub(super) fn note(
    protection: &mut Option<Box<Protection>>,
    (hash, entry): (u64, &Entry),
    before: Noted,
    after: Noted,
) {
    if let Some(protection) = protection {
        let size = |noted: Noted| (noted.bytes, noted.deadline.is_some());
        protection.count(hash, entry, size(before), size(after));
    }
}

impl Shard {
    /// Sets the prefixes of the keys that are never evicted. If the prefixes have changed, the call reads every key.
    pub(in crate::keyspace) fn set_protected_prefixes(&mut self, prefixes: &[Box<[u8]>]) {
        let present = self.protected_prefixes();
        if prefixes.iter().all(|it| present.contains(it)) && present.iter().all(|it| prefixes.contains(it)) {
            return;
        }
        self.protection = (!prefixes.is_empty()).then(|| Protection::new(prefixes.to_vec()));
        let Some(protection) = &mut self.protection else { return };
        self.table.scan(0, usize::MAX, |entry| {
            if protection.covers(entry.key()) {
                protection.protected.add(entry.footprint(), entry.deadline().is_some());
            }
        });
    }

    pub(super) fn protected_prefixes(&self) -> &[Box<[u8]>] {
        self.protection.as_ref().map_or(&[], |protection| &protection.prefixes)
    }

    /// Gives each shard its own store's protected prefixes back, after two shards have swapped all their fields.
    pub(super) fn retain_protection(&mut self, other: &mut Self) {
        let (own, others) = (other.protected_prefixes().to_vec(), self.protected_prefixes().to_vec());
        self.set_protected_prefixes(&own);
        other.set_protected_prefixes(&others);
    }

    /// Whether `key` has a protected prefix. The key need not exist.
    #[inline]
    pub fn protects(&self, key: &[u8]) -> bool {
        self.protection.as_ref().is_some_and(|protection| protection.covers(key))
    }

    /// The protected keys, or `None` if the shard has no protected prefixes.
    #[inline]
    pub fn protected(&self) -> Option<Protected> {
        self.protection.as_ref().map(|protection| protection.protected)
    }

    /// The sizes of the keys other than `protected`, with their share of `table_bytes`.
    pub(in crate::keyspace) fn unprotected(&self, protected: Protected, table_bytes: usize) -> Census {
        let keys = self.len() - protected.keys;
        Census {
            keys,
            expiring: self.expiring() - protected.expiring,
            bytes: self.entry_bytes - protected.bytes,
            expiring_bytes: self.expiring_bytes - protected.expiring_bytes,
            table_bytes: (table_bytes as f64 * keys as f64 / self.len().max(1) as f64) as usize,
            ..Census::default()
        }
    }

    /// Finds unprotected keys after a sample has found none. Returns the hashes of 1 to `count` such keys, unless the
    /// shard has no such key or no protected prefixes.
    #[cold]
    pub(super) fn search_unprotected(&mut self, expiring_only: bool, count: usize) -> Vec<u64> {
        let (table, mut found) = (&self.table, Vec::new());
        let Some(protection) = &mut self.protection else { return found };
        let eligible = if expiring_only {
            table.expiring() - protection.protected.expiring
        } else {
            table.entries() - protection.protected.keys
        };
        if eligible == 0 {
            return found;
        }
        let is_eligible =
            |entry: &Entry| (!expiring_only || entry.deadline().is_some()) && !protection.covers(entry.key());
        // Try the newest keys first. Otherwise, in a store that is full of protected keys, each write would search a
        // whole shard for the key of the previous write.
        if eligible <= NEWEST_MAX {
            let newest = protection.newest.iter().filter(|hash| table.find_by(**hash, is_eligible).is_some());
            found.extend(newest.take(count));
        }
        let (mut cursor, mut wraps) = (protection.cursor, 0);
        while found.is_empty() && wraps < 2 {
            let next = table.scan(cursor, SEARCH_STEP, |entry| {
                if found.len() < count && is_eligible(entry) {
                    found.push(table.hash_of(entry));
                }
            });
            // The cursor stays where keys were found, because the caller may evict a key of another shard instead.
            if found.is_empty() {
                wraps += usize::from(next.is_none());
                cursor = next.unwrap_or(0);
            }
        }
        protection.cursor = cursor;
        found
    }
}

#[cfg(test)]
mod tests;
