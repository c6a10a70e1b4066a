//! Command inputs and outputs that few commands have.

use std::sync::Arc;

use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::lag::Lags;
use hypercache_data::value::Value;
use hypercache_store::events::Notices;

use crate::Context;
use crate::context::events::overwrite::Overwrite;
use crate::context::{Garbage, Wait};

/// A command's rare inputs and outputs. Most commands have none, so the context boxes this.
#[derive(Debug, Default)]
pub struct Aside {
    /// The buffer that the command arrived in, if the values that it writes may stay there.
    pub arrival: Option<Arc<Vec<u8>>>,
    /// What the command blocks on, if it blocks.
    pub wait: Option<Wait>,
    /// The key events that have listeners. They must be delivered while the locks are still held.
    pub notices: Notices,
    /// A replaced value whose events are not in `notices` yet.
    pub(super) overwrite: Option<Overwrite>,
    /// What `confirm_derived` has to check.
    pub(super) visits: Option<super::derived::Visits>,
    /// How late expired keys were removed, if any were.
    pub lags: Option<Lags>,
    /// The hashes of the streams that `XREAD` has read, each with the number of entries.
    pub followed: Vec<(u64, usize)>,
    /// The indexes of the stores, other than the selected one, that the command has changed.
    pub changed_stores: Vec<usize>,
    /// Data that is slow to drop, and should be dropped where it delays no client.
    pub garbage: Garbage,
}

impl Context<'_> {
    /// Takes the command's rare outputs, if any. If they are not taken, they are dropped with the context,
    /// after its locks.
    #[inline]
    pub fn take_aside(&mut self) -> Option<Box<Aside>> {
        self.aside.take()
    }

    /// Allows long strings to stay in the buffer that the command arrived in, instead of being copied.
    pub fn keep_in(&mut self, arrival: &Arc<Vec<u8>>) {
        self.aside().arrival = Some(Arc::clone(arrival));
    }

    pub(super) fn aside(&mut self) -> &mut Aside {
        self.aside.get_or_insert_default()
    }

    /// Makes a store due for a snapshot. The selected store is due if the command has any change.
    pub(super) fn note_changed_store(&mut self, index: usize) {
        if index != self.store().index() {
            self.aside().changed_stores.push(index);
        }
    }

    /// Drops a value, or sets it aside if dropping it is slow.
    #[inline]
    pub fn discard_value(&mut self, value: Value) {
        if value.view().takes_long_to_drop() {
            self.aside().garbage.values.push(value);
        }
    }

    /// As `discard_value`, for the value of a removed entry.
    pub(super) fn discard_entry(&mut self, entry: Entry) {
        if let Some(value) = entry.into_garbage() {
            self.aside().garbage.values.push(value);
        }
    }
}
