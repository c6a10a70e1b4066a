//! Keeps other writes from taking the memory that a restore still needs, and from evicting its keys.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use arc_swap::ArcSwap;

use crate::pressure::Pressure;
use crate::registry::{LimitKind, LimitReached};
use crate::{Registry, Store};

/// The bytes that a restore has yet to write to a node, by store index.
pub type Reserved = BTreeMap<usize, u64>;

#[derive(Debug, Default)]
pub(super) struct Reservation {
    stores: ArcSwap<Reserved>,
    /// The sum of `stores`; at least 1 unless `stores` is empty.
    bytes: AtomicU64,
}

impl Reservation {
    pub(super) fn set(&self, reserved: Reserved) {
        let bytes = reserved.values().fold(0, |sum: u64, bytes| sum.saturating_add(*bytes));
        self.bytes.store(bytes.max(u64::from(!reserved.is_empty())), Relaxed);
        self.stores.store(Arc::new(reserved));
    }

    pub(super) fn equals(&self, reserved: &Reserved) -> bool {
        **self.stores.load() == *reserved
    }
}

impl Pressure {
    /// What a restore has reserved in all stores. It is not 0 until the restore has ended.
    #[inline(always)]
    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.transfers.reservation.bytes.load(Relaxed)
    }
}

impl Registry {
    /// What a restore has reserved of the node's limit, for a write to `store`. A budget is set aside already, and is
    /// never short of memory.
    pub(crate) fn reserved_of_node(&self, store: &Store) -> u64 {
        if store.has_budget() || self.pressure.reserved_bytes() == 0 {
            return 0;
        }
        let stores = self.pressure.transfers.reservation.stores.load();
        let shared = stores.iter().filter(|(index, _)| !self.get(**index).is_some_and(Store::has_budget));
        shared.fold(0, |sum: u64, (_, bytes)| sum.saturating_add(*bytes).max(1))
    }

    /// The limit that a client's write of `wanted` bytes would exceed, together with what a restore has reserved.
    pub(crate) fn reserved_limit(&self, store: &Store, wanted: u64) -> Option<LimitReached> {
        let (pressure, wanted) = (&self.pressure, wanted.max(Self::ENTRY_BYTES_MIN));
        let all = Some(pressure.reserved_bytes()).filter(|bytes| *bytes != 0)?;
        let check =
            |reason, bytes: u64, reserved: u64, limit_bytes: u64| {
                let used_bytes = bytes.saturating_add(reserved);
                (limit_bytes != 0 && used_bytes.saturating_add(wanted) > limit_bytes)
                    .then_some(LimitReached { reason, used_bytes, limit_bytes })
            };
        let (own, node) = (store.limit_bytes(), self.limit_bytes());
        let in_store = pressure.transfers.reservation.stores.load().get(&store.index()).copied();
        let of_process = || {
            let ceiling = (pressure.limit().bytes != 0).then(|| pressure.data_ceiling.load(Relaxed))?;
            check(LimitKind::Process, self.held_bytes(), all, ceiling.max(1))
        };
        in_store
            .and_then(|reserved| check(LimitKind::Store, store.approximate_bytes(own), reserved, own))
            .or_else(|| {
                let reserved = Some(self.reserved_of_node(store)).filter(|bytes| *bytes != 0)?;
                check(LimitKind::Node, self.approximate_bytes(node), reserved, node)
            })
            .or_else(of_process)
    }
}
