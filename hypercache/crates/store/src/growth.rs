//! Admits the growth of a write that was not refused before it ran, such as a TTL or a pending entry.
//!
//! Only under its locks does such a write learn whether it adds data. It may exceed the limits of other writes, as in
//! Redis, and is refused only at a higher limit. The thread's next write evicts for that growth before taking any
//! locks.

use std::cell::Cell;

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Reservation};
use hypercache_base::memory_policy::{BOOKKEEPING, DRAINING_EXCESS, FULL_RECLAIM, bookkeeping_ceiling};

use crate::admission::Arrival;
use crate::capacity::Holder;
use crate::pressure::Level;
use crate::registry::{LimitKind, LimitReached};
use crate::streams::Partition;
use crate::{Registry, Store};

thread_local! {
    /// The data size at this thread's last growth.
    static HELD: Cell<u64> = const { Cell::new(0) };
    /// This thread's growth since all replicas were last found to have room.
    static UNCHECKED_ON_REPLICAS: Cell<usize> = const { Cell::new(0) };
    /// Whether this thread has admitted growth that it has not evicted for.
    static HAS_GROWN: Cell<bool> = const { Cell::new(false) };
}

impl LimitReached {
    /// The bytes that bookkeeping may still add. The result can be negative after the limit was lowered.
    fn bookkeeping_room(self) -> i128 {
        i128::from(bookkeeping_ceiling(self.limit_bytes)) - i128::from(self.used_bytes)
    }
}

impl Registry {
    /// Admits the allocation of about `bytes` in a locked shard. Only `Purpose::Bookkeeping` is subject to the limits on
    /// data.
    pub fn admit_growth(
        &self,
        (store, shard): (&Store, usize),
        purpose: Purpose,
        bytes: usize,
    ) -> Result<Reservation<'static>, LimitReached> {
        HAS_GROWN.set(true);
        if purpose == Purpose::Bookkeeping {
            admit_to_budget(store, bytes)?;
            if let Some(limit) = self.node_limit(store).filter(|it| it.bookkeeping_room() < bytes as i128)
                && !self.may_evict_for_node()
            {
                return Err(limit);
            }
        }
        // An estimate that is too low must not delay the next measurement.
        let held = self.held_bytes();
        let grown = held.saturating_sub(HELD.get()).min(BYTES_MIN as u64);
        let bytes = bytes.max(grown as usize);
        if self.streams().is_some() {
            self.admit_on_replicas((store, self.section(store, shard).partition), purpose, bytes)?;
        }
        BUDGET.charge(purpose, bytes).inspect(|_| HELD.set(held)).map_err(|_| LimitReached {
            reason: LimitKind::Process,
            used_bytes: self.pressure.reading().resident_bytes,
            limit_bytes: self.pressure.limit().bytes,
        })
    }

    /// The part of `admit_growth` that applies to data from another store.
    pub fn admit_to_store(&self, store: &Store, bytes: usize) -> Result<(), LimitReached> {
        HAS_GROWN.set(true);
        self.shared_limit(store, bytes as u64).map_or_else(|| admit_to_budget(store, bytes), Err)
    }

    fn admit_on_replicas(
        &self,
        (store, partition): (&Store, Partition),
        purpose: Purpose,
        bytes: usize,
    ) -> Result<(), LimitReached> {
        let unchecked = UNCHECKED_ON_REPLICAS.get().saturating_add(bytes).min(BYTES_MIN);
        UNCHECKED_ON_REPLICAS.set(unchecked);
        let Some(layout) = (unchecked == BYTES_MIN).then(|| self.capacity.layout()).flatten() else {
            return Ok(());
        };
        let (sizes, mut all_have_room) = (layout.sizes(self), true);
        for holder in layout.holders.iter().filter(|holder| !holder.is_local) {
            let limit_bytes = match purpose {
                Purpose::Bookkeeping if store.has_budget() => holder.ceiling,
                Purpose::Bookkeeping => holder.bookkeeping_ceiling(),
                _ => holder.ceiling.saturating_add(DRAINING_EXCESS.of(holder.process_capacity)),
            };
            let used_bytes = layout.load(holder, &sizes).fixed();
            if used_bytes + bytes as u64 > limit_bytes {
                if layout.leads_on(holder, partition) {
                    return Err(LimitReached { reason: LimitKind::Replica, used_bytes, limit_bytes });
                }
                all_have_room = false;
            }
        }
        if all_have_room {
            UNCHECKED_ON_REPLICAS.set(0);
        }
        Ok(())
    }

    /// The node's limit, unless the store has a budget.
    fn node_limit(&self, store: &Store) -> Option<LimitReached> {
        let (used_bytes, limit_bytes) = (self.held_bytes(), self.limit_bytes());
        (limit_bytes != 0 && !store.has_budget()).then_some(LimitReached {
            reason: LimitKind::Node,
            used_bytes,
            limit_bytes,
        })
    }

    /// How much bookkeeping a store has room for, and the limit that determines this. `None` if the store evicts keys.
    pub fn bookkeeping_room(&self, store: &Store) -> Option<(i128, LimitKind)> {
        if store.evicts() {
            return None;
        }
        let evictable: i128 =
            self.all().filter(|it| self.yields(it)).map(|it| i128::from(it.evictable_bytes())).sum();
        // An entry that gets a TTL may move, and its old memory is reclaimed only once `FULL_RECLAIM` has accumulated.
        let limit = self.pressure.limit().bytes;
        let taken =
            self.measure_process().0 + (BUDGET.reserved_bytes() + BYTES_MIN) as u64 + FULL_RECLAIM.of(limit);
        let ceiling = if limit == 0 { u64::MAX } else { BOOKKEEPING.of(limit) };
        let of_process = (i128::from(ceiling) - i128::from(taken), LimitKind::Process);
        let of_node = self.node_limit(store).map(|it| (it.bookkeeping_room(), it.reason));
        let shared = of_node.into_iter().chain([of_process]).map(|(room, kind)| (room + evictable, kind));
        shared
            .chain(store_limit(store).map(|it| (it.bookkeeping_room(), it.reason)))
            .chain(self.bookkeeping_room_on_replicas(store).map(|room| (room, LimitKind::Replica)))
            .min_by_key(|(room, _)| *room)
    }

    /// The least room on the replicas of an unsharded store. Nodes of a sharded store report their own room, as
    /// leaders.
    fn bookkeeping_room_on_replicas(&self, store: &Store) -> Option<i128> {
        let layout = self.capacity.layout().filter(|_| !store.group().is_sharded())?;
        let (sizes, partition) = (layout.sizes(self), self.section(store, 0).partition);
        let replicas = layout.holders.iter().filter(|it| !it.is_local && layout.leads_on(it, partition));
        let ceiling = |it: &Holder| if store.has_budget() { it.ceiling } else { it.bookkeeping_ceiling() };
        replicas.map(|it| i128::from(ceiling(it)) - i128::from(layout.load(it, &sizes).fixed())).min()
    }

    /// Prepares for a write that is not refused before it runs. The caller holds no lock. Returns whether the caller
    /// must evict for the growth of earlier writes.
    #[inline]
    pub fn prepare_for_growth(&self, store: &Store) -> bool {
        self.admit_expanding_write(store);
        // A value that shrinks moves to another size class, so it can enlarge the process too.
        if self.pressure.level() >= Level::High {
            self.admit(Arrival::Write);
        }
        HAS_GROWN.take() && self.all().any(Store::evicts)
    }
}

fn admit_to_budget(store: &Store, bytes: usize) -> Result<(), LimitReached> {
    store_limit(store)
        .filter(|it| it.bookkeeping_room() < bytes as i128 && !store.may_evict())
        .map_or(Ok(()), Err)
}

fn store_limit(store: &Store) -> Option<LimitReached> {
    let (used_bytes, limit_bytes) = (store.keyspace().approximate_bytes() as u64, store.limit_bytes());
    (limit_bytes != 0).then_some(LimitReached { reason: LimitKind::Store, used_bytes, limit_bytes })
}
