//! Admission for the tables that clients grow without writing data.
//!
//! A table may take a share of the memory limit, and grows only while the process has room for it to double. No key is
//! evicted here, so a caller may hold any lock. The pressure levels make room afterwards.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use super::{BUDGET, BYTES_MIN, Budget, Purpose, Refused};
use crate::memory_policy::{self, Share};

/// A client that holds at most this much of a table is admitted even if other clients have filled the table's share.
pub const SMALL_BYTES_MAX: usize = 16 << 10;

/// A kind of state that outlives the request that creates it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Table {
    /// The keys that tracking clients have read. The oldest are invalidated.
    Tracking,
    /// Scripts that only `EVAL` has sent. The least recently used are evicted.
    EvalScripts,
    /// Scripts from `SCRIPT LOAD`.
    LoadedScripts,
    /// Watched keys, blocked commands, broadcast prefixes, client names and the sessions of other nodes' clients.
    Sessions,
    Subscriptions,
    /// The subscriber counts of the other nodes.
    SubscriberMirror,
    /// The messages that wait to be relayed to the other nodes. When the table is full, new messages are dropped.
    RelayQueues,
    /// One command log, or the ACL log. The oldest entries are dropped.
    Log,
    /// Aggregation cursors.
    Cursors,
}

const TABLES: usize = Table::Cursors as usize + 1;

impl Table {
    const fn share(self) -> Share {
        match self {
            Self::Tracking => memory_policy::TRACKING,
            Self::EvalScripts => memory_policy::EVAL_SCRIPTS,
            Self::LoadedScripts => memory_policy::LOADED_SCRIPTS,
            Self::Sessions => memory_policy::SESSIONS,
            Self::Subscriptions => memory_policy::SUBSCRIPTIONS,
            Self::SubscriberMirror => memory_policy::SUBSCRIBER_MIRROR,
            Self::RelayQueues => memory_policy::RELAY_QUEUES,
            Self::Log => memory_policy::LOG,
            Self::Cursors => memory_policy::CURSORS,
        }
    }
}

/// The state of each `Table`.
#[derive(Debug, Default)]
pub(super) struct Tables {
    /// The sum of each table's `Held` values.
    held: [AtomicUsize; TABLES],
    /// Each table's size when free memory was last checked, or less if the table has shrunk since.
    checked: [AtomicUsize; TABLES],
}

impl Tables {
    pub(super) const fn new() -> Self {
        Self {
            held: [const { AtomicUsize::new(0) }; TABLES],
            checked: [const { AtomicUsize::new(0) }; TABLES],
        }
    }
}

impl Budget {
    /// The memory of a table whose owners use `Held`.
    pub fn table_bytes(&self, table: Table) -> usize {
        self.tables.held[table as usize].load(Relaxed)
    }

    /// The most that a table may take.
    pub fn share_bytes(&self, table: Table) -> usize {
        match self.limit_bytes() {
            0 => usize::MAX,
            limit => table.share().of_usize(limit),
        }
    }

    /// Checks that a table of `bytes` may grow by `more`, for a client whose part of the table is then `client_bytes`.
    pub fn admit(&self, table: Table, bytes: usize, more: usize, client_bytes: usize) -> Result<(), Refused> {
        if more == 0 {
            return Ok(());
        }
        let (after, is_small) = (bytes + more, client_bytes <= SMALL_BYTES_MAX);
        if !is_small && after > self.share_bytes(table) {
            return Err(self.refuse(Purpose::Table, more));
        }
        let step = if is_small { 2 * BYTES_MIN } else { BYTES_MIN };
        if after > self.checked(table, bytes) + step {
            // Hash maps and vectors take about half of a table, and any of them may double before the next check.
            self.check(Purpose::Table, more + step + after / 2)?;
            self.tables.checked[table as usize].store(after, Relaxed);
        }
        Ok(())
    }

    /// The bytes that an evicting table must free after growing to `bytes`. Such a table never takes memory that writes
    /// need.
    fn excess(&self, table: Table, bytes: usize) -> usize {
        let (share, allowed) = (self.share_bytes(table), self.checked(table, bytes) + BYTES_MIN);
        if bytes.min(share) > allowed {
            // The table's index is only a small part of its size.
            if self.free_bytes(Purpose::Write) < BYTES_MIN + bytes / 4 {
                return bytes - allowed;
            }
            self.tables.checked[table as usize].store(bytes, Relaxed);
        }
        bytes.saturating_sub(share)
    }

    fn checked(&self, table: Table, bytes: usize) -> usize {
        let checked = &self.tables.checked[table as usize];
        let known = checked.load(Relaxed);
        if bytes < known {
            checked.store(bytes, Relaxed);
        }
        known.min(bytes)
    }
}

/// One owner's part of a table in `BUDGET`. Dropping it releases that part.
#[derive(Debug)]
pub struct Held {
    table: Table,
    bytes: usize,
}

impl Held {
    #[inline]
    pub const fn new(table: Table) -> Self {
        Self { table, bytes: 0 }
    }

    /// Admits a new owner of `bytes`.
    pub fn admit(table: Table, bytes: usize) -> Result<Self, Refused> {
        let mut held = Self::new(table);
        held.resize(bytes).map(|()| held)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Admits a new size, before the owner allocates. A smaller size is never refused.
    pub fn resize(&mut self, bytes: usize) -> Result<(), Refused> {
        BUDGET.admit(self.table, BUDGET.table_bytes(self.table), bytes.saturating_sub(self.bytes), bytes)?;
        self.set(bytes);
        Ok(())
    }

    /// Records a new size without a check.
    pub fn set(&mut self, bytes: usize) {
        BUDGET.tables.held[self.table as usize].fetch_add(bytes.wrapping_sub(self.bytes), Relaxed);
        self.bytes = bytes;
    }

    /// The size to which an owner that can evict entries must shrink. Returns the current size if no eviction is
    /// needed.
    pub fn target_bytes(&self) -> usize {
        let total = BUDGET.table_bytes(self.table);
        // Owners shrink in proportion to their size, so that none can starve another.
        let excess =
            (BUDGET.excess(self.table, total) as u128 * self.bytes as u128).div_ceil(total.max(1) as u128);
        self.bytes.saturating_sub(excess as usize)
    }
}

impl Drop for Held {
    #[inline]
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.set(0);
        }
    }
}

/// Whether a hash map has lost so many entries that it should shrink.
pub fn is_sparse(len: usize, capacity: usize) -> bool {
    capacity > 4 * len + 64
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::budget::Process;

    const MB: usize = 1 << 20;

    struct Resident(Arc<AtomicUsize>);

    impl Process for Resident {
        fn resident_bytes(&self) -> usize {
            self.0.load(Relaxed)
        }

        fn reclaim(&self, _: usize) {}

        fn make_room(&self, _: usize, _: bool) {
            panic!("the caller may hold locks");
        }

        fn refused(&self, _: Purpose, _: usize) {}
    }

    /// A budget of 160 MB, and its resident memory.
    fn budget(resident_bytes: usize) -> (Budget, Arc<AtomicUsize>) {
        let (budget, resident) = (Budget::new(), Arc::new(AtomicUsize::new(resident_bytes)));
        budget.limit(160 * MB, Resident(Arc::clone(&resident)));
        (budget, resident)
    }

    #[test]
    fn a_table_that_has_its_share_admits_only_small_clients() {
        let (budget, _) = budget(0);
        assert_eq!(budget.admit(Table::Sessions, 19 * MB, MB, 20 * MB), Ok(()));
        assert_eq!(budget.admit(Table::Sessions, 20 * MB, 1, 20 * MB), Err(Refused));
        assert_eq!(budget.admit(Table::Sessions, 20 * MB, 1000, 1000), Ok(()));
        assert_eq!(budget.admit(Table::Sessions, 30 * MB, 0, 20 * MB), Ok(()));
        assert_eq!([10 * MB, 11 * MB].map(|bytes| budget.excess(Table::Tracking, bytes)), [0, MB]);
    }

    #[test]
    fn a_full_process_stops_a_table_within_a_step_of_its_current_size() {
        let (budget, resident) = budget(0);
        assert_eq!(
            (budget.admit(Table::Sessions, 0, 8 * MB, MB), budget.excess(Table::Tracking, 8 * MB)),
            (Ok(()), 0)
        );
        resident.store(160 * MB, Relaxed);
        for bytes in [8 * MB, 0] {
            assert_eq!(budget.admit(Table::Sessions, bytes, BYTES_MIN, MB), Ok(()));
            assert_eq!(budget.admit(Table::Sessions, bytes + BYTES_MIN, 1, MB), Err(Refused));
            assert_eq!(budget.admit(Table::Sessions, bytes + BYTES_MIN, 1, 1), Ok(()));
            assert_eq!(budget.admit(Table::Sessions, bytes + 2 * BYTES_MIN, 1, 1), Err(Refused));
            assert_eq!(budget.excess(Table::Tracking, bytes), 0);
            assert_eq!(budget.excess(Table::Tracking, bytes + BYTES_MIN + 7), 7);
        }
    }

    #[test]
    fn a_table_needs_room_to_double() {
        let (budget, _) = budget(150 * MB);
        assert_eq!(budget.admit(Table::Subscriptions, 4 * MB, 1, MB), Ok(()));
        assert_eq!(budget.admit(Table::Subscriptions, 16 * MB, 1, MB), Err(Refused));
    }
}
