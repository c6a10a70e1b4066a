//! The open cursors of an index. Each holds the rest of an aggregation's result, on the node that computed it.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use hypercache_base::budget::tables::Held;
use hypercache_base::budget::{BUDGET, tables};
use hypercache_base::memory_policy::CURSORS;
use hypercache_search::{CursorOptions, Table};
use parking_lot::Mutex;

use crate::search::Failure;

/// The most cursors of one index, as in Redis.
pub(super) const CURSORS_MAX: usize = 128;

static OPEN: AtomicUsize = AtomicUsize::new(0);

/// The cursors of all indexes.
pub(super) fn count_all() -> usize {
    OPEN.load(Relaxed)
}

pub(super) struct Cursor {
    pub id: u32,
    pub table: Table,
    pub options: CursorOptions,
    /// The cursor's memory, as of the cursor's creation.
    _held: Held,
    used: Instant,
}

impl Cursor {
    fn has_expired(&self) -> bool {
        self.used.elapsed() > self.options.idle_max
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Relaxed);
    }
}

#[derive(Default)]
pub(super) struct Cursors(Mutex<BTreeMap<u32, Cursor>>);

impl Cursors {
    pub fn count(&self) -> usize {
        self.0.lock().len()
    }

    /// Removes a cursor, so that one client at a time reads it.
    pub fn take(&self, id: u32) -> Option<Cursor> {
        let cursor = self.0.lock().remove(&id);
        cursor.filter(|cursor| !cursor.has_expired())
    }

    pub fn put(&self, mut cursor: Cursor) {
        cursor.used = Instant::now();
        self.0.lock().insert(cursor.id, cursor);
    }

    /// Creates a cursor if the limits allow another.
    pub fn admit(&self, table: Table, options: CursorOptions) -> Result<Cursor, Failure> {
        let bytes = if table.len() > options.count { table.bytes() } else { 0 };
        self.expire();
        let open = self.0.lock();
        if open.len() >= CURSORS_MAX {
            return Err(Failure::Invalid(format!(
                "INDEX_CURSOR_LIMIT of {CURSORS_MAX} has been reached for an index"
            )));
        }
        let cursors = tables::Table::Cursors;
        let held = Held::admit(cursors, bytes).map_err(|refused| {
            if BUDGET.table_bytes(cursors) + bytes <= BUDGET.share_bytes(cursors) {
                return Failure::Refused(refused);
            }
            Failure::Invalid(format!(
                "The cursors of this node would hold more than {CURSORS} of node.memory_limit; load fewer fields or \
                 rows, or close other cursors"
            ))
        })?;
        OPEN.fetch_add(1, Relaxed);
        let mut id = rand::random_range(1..1 << 31);
        while open.contains_key(&id) {
            id += 1;
        }
        Ok(Cursor { id, table, options, _held: held, used: Instant::now() })
    }

    pub fn expire(&self) {
        let expired: Vec<_> = self.0.lock().extract_if(.., |_, cursor| cursor.has_expired()).collect();
        // The rows of the expired cursors are freed without the lock.
        drop(expired);
    }
}
