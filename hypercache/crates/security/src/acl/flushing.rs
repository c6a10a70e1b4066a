//! The right to flush. A user who may run neither `FLUSHDB` nor `FLUSHALL` cannot empty a store with another command.

use hypercache_command::Command;
use hypercache_command::table::table;
use hypercache_resp::Args;
use hypercache_store::Registry;

use crate::acl::Selector;
use crate::acl::budgets::requested_limits;

/// Whether a command removes all keys of a store, or makes the store evict any number of them. `BULK` jobs check their own
/// patterns.
pub(super) fn empties_store(command: &Command, args: Args<'_>, registry: Option<&Registry>) -> bool {
    match command.name.as_str() {
        "STORE|DROP" => true,
        "STORE|ALTER" => registry.is_some_and(|registry| is_below_data(args, registry)),
        // A replica's data is its primary's already, so a Sentinel needs no right to flush.
        "REPLICAOF" | "SLAVEOF" => {
            args.get(2).is_some_and(|port| !port.eq_ignore_ascii_case(b"ONE"))
                && !registry.is_some_and(|registry| registry.following.covers_all())
        }
        _ => false,
    }
}

/// Whether a `STORE ALTER` sets a memory limit below the size of the store's data.
fn is_below_data(args: Args<'_>, registry: &Registry) -> bool {
    let Some(store) = args.get(2).and_then(|name| registry.find(name)) else { return false };
    requested_limits(args).any(|limit| limit != 0 && limit < store.census().total_bytes() as u64)
}

impl Selector {
    /// Whether the selector allows `FLUSHDB` or `FLUSHALL`.
    pub fn may_flush(&self) -> bool {
        ["FLUSHDB", "FLUSHALL"]
            .iter()
            .filter_map(|name| table().find(name.as_bytes()))
            .any(|it| self.allows(it.id, None))
    }
}
