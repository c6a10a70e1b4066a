//! Divides a node's capacity among its stores.
//!
//! A store's `max_memory` is its budget, and the stores without one share the rest. They may also fill unused budget,
//! but only with keys that can be evicted when the owner needs it.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

pub use hypercache_base::memory_policy::Budgets;
use hypercache_base::memory_policy::{CAPACITY_EXCESS, NEGLIGIBLE, data_capacity};
use parking_lot::Mutex;

use crate::compression::or_unlimited;
use crate::registry::{LimitKind, LimitReached};
use crate::{EXACT_BELOW, Registry, Store};

/// The limits that follow from the nodes that hold this leader's partitions. `u64::MAX` is no limit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HolderLimits {
    /// The least configured capacity.
    pub capacity_bytes: u64,
    /// The least capacity under the present memory pressure.
    pub usable_bytes: u64,
    /// The `shared_fixed_bytes` of this node at which the shared memory of a holder is full.
    pub shared_bytes: u64,
}

impl HolderLimits {
    pub(crate) const NONE: Self =
        Self { capacity_bytes: u64::MAX, usable_bytes: u64::MAX, shared_bytes: u64::MAX };
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// See `Budgets::reserved_bytes`.
    reserved: AtomicU64,
    /// The fields of `HolderLimits`, inverted so that the default is no limit.
    of_holders: [AtomicU64; 3],
    apportioning: Mutex<()>,
}

impl Store {
    #[inline]
    pub fn has_budget(&self) -> bool {
        self.limit_bytes() != 0
    }

    /// Whether the store can have keys that its policy does not evict.
    pub(crate) fn may_hold_fixed(&self) -> bool {
        !self.evicts_any_key() || self.has_protection()
    }

    /// Whether its keys that cannot be evicted count against the shared memory.
    pub(crate) fn uses_shared_memory(&self) -> bool {
        !self.has_budget() && self.may_hold_fixed() && !self.is_shadow()
    }

    /// The number and the bytes of the keys in a shard that the store's policy can evict.
    pub(crate) fn evictable_in(&self, shard: usize) -> (u64, u64) {
        let census = self.keyspace().unprotected_of(shard);
        if census.keys == 0 || !self.evicts() {
            (0, 0)
        } else if census.expiring < census.keys && !self.evicts_any_key() {
            let table_bytes = census.table_bytes / census.keys * census.expiring;
            (census.expiring as u64, (census.expiring_bytes + table_bytes) as u64)
        } else {
            (census.keys as u64, census.total_bytes() as u64)
        }
    }

    /// The memory of the keys that the store's policy can evict. Takes no lock.
    pub fn evictable_bytes(&self) -> u64 {
        (0..self.keyspace().shards()).map(|shard| self.evictable_in(shard).1).sum()
    }

    /// The memory of the keys that the store's policy cannot evict. Takes no lock.
    pub fn fixed_bytes(&self) -> u64 {
        let fixed = |shard| {
            let bytes = self.keyspace().census_of(shard).total_bytes() as u64;
            bytes.saturating_sub(self.evictable_in(shard).1)
        };
        if self.may_hold_fixed() { (0..self.keyspace().shards()).map(fixed).sum() } else { 0 }
    }
}

impl Registry {
    /// The capacity is that of the smallest node that holds data of this one.
    pub fn budgets(&self) -> Budgets {
        let own = data_capacity(or_unlimited(self.limit_bytes()), self.pressure.limit().bytes);
        let limits = self.named().map(|store| store.rules.load().max_memory);
        Budgets::new(own.min(self.holder_limits().capacity_bytes), limits)
    }

    /// The sum of the budgets in force.
    #[inline(always)]
    pub(crate) fn budget_bytes(&self) -> u64 {
        self.ledger.reserved.load(Relaxed)
    }

    fn holder_limits(&self) -> HolderLimits {
        let [capacity_bytes, usable_bytes, shared_bytes] =
            self.ledger.of_holders.each_ref().map(|inverted| !inverted.load(Relaxed));
        HolderLimits { capacity_bytes, usable_bytes, shared_bytes }
    }

    pub(crate) fn set_holder_limits(&self, limits: HolderLimits) {
        let values = [limits.capacity_bytes, limits.usable_bytes, limits.shared_bytes];
        self.ledger.of_holders.iter().zip(values).for_each(|(cell, value)| cell.store(!value, Relaxed));
        self.apportion();
    }

    /// Puts the budgets in force, scaled down if they exceed the capacity. Call it when either has changed.
    pub fn apportion(&self) {
        let _apportioning = self.ledger.apportioning.lock();
        let budgets = self.budgets();
        for store in self.named() {
            store.limit_bytes.store(budgets.limit_of(store.rules.load().max_memory), Relaxed);
        }
        self.ledger.reserved.store(budgets.reserved_bytes, Relaxed);
        self.mark_fixed_bytes();
    }

    /// The memory that the stores without a budget hold and cannot evict. Takes no lock.
    pub fn shared_fixed_bytes(&self) -> u64 {
        self.all().filter(|store| store.uses_shared_memory()).map(Store::fixed_bytes).sum()
    }

    /// What `shared_fixed_bytes` may reach now. Without budgets, only the node's limits apply, and this is `u64::MAX`.
    pub fn shared_limit_bytes(&self) -> u64 {
        match (self.budget_bytes(), self.data_limit_bytes()) {
            (0, _) => u64::MAX,
            (_, u64::MAX) => self.holder_limits().shared_bytes,
            (reserved, limit) => limit.saturating_sub(reserved).min(self.holder_limits().shared_bytes),
        }
    }

    /// The limit that only applies to `store` and its like: its budget, or the shared memory. `u64::MAX` is no limit.
    pub(crate) fn own_limit_bytes(&self, store: &Store) -> u64 {
        if store.uses_shared_memory() { self.shared_limit_bytes() } else { or_unlimited(store.limit_bytes()) }
    }

    /// The shared memory, if it has no room for `wanted` more bytes that `store` cannot evict.
    #[inline(always)]
    pub fn shared_limit(&self, store: &Store, wanted: u64) -> Option<LimitReached> {
        if self.budget_bytes() == 0 {
            return None;
        }
        self.shared_limit_beside_budgets(store, wanted)
    }

    #[inline(never)]
    fn shared_limit_beside_budgets(&self, store: &Store, wanted: u64) -> Option<LimitReached> {
        let limit_bytes = store.uses_shared_memory().then(|| self.shared_limit_bytes())?;
        // As at any limit, the last write may exceed it, unless that write is large.
        let wanted = wanted.saturating_sub(CAPACITY_EXCESS.of(limit_bytes)).max(Self::ENTRY_BYTES_MIN);
        let sharing = || self.all().filter(|it| it.uses_shared_memory());
        let estimate = |it: &Store| it.keyspace().approximate_bytes() as u64;
        if sharing().map(|it| estimate(it) + it.keyspace().unpublished_bytes_max()).sum::<u64>() + wanted
            <= limit_bytes
        {
            return None;
        }
        let fixed = |it: &Store| {
            if it.evicts() || limit_bytes < EXACT_BELOW { it.fixed_bytes() } else { estimate(it) }
        };
        let used_bytes: u64 = sharing().map(fixed).sum();
        // Most writes do not show whether their key will have a TTL, so a store that evicts is judged by its result.
        let has_grown = || {
            let slack = NEGLIGIBLE.of(self.data_limit_bytes().min(self.holder_limits().usable_bytes));
            store.fixed_bytes() > store.fixed_mark.load(Relaxed).saturating_add(slack)
        };
        (used_bytes + wanted > limit_bytes && (!store.evicts() || has_grown())).then_some(LimitReached {
            reason: LimitKind::Shared,
            used_bytes,
            limit_bytes,
        })
    }

    /// Records what each store held while the shared memory still had room. The eviction thread repeats this.
    pub(crate) fn mark_fixed_bytes(&self) {
        let limit = self.shared_limit_bytes();
        for store in self.all().filter(|store| store.evicts() && store.uses_shared_memory()) {
            let is_led = || (0..store.keyspace().shards()).any(|shard| self.leads(store, shard));
            let fixed = if limit == u64::MAX { u64::MAX } else { store.fixed_bytes() };
            if limit != u64::MAX && self.shared_fixed_bytes() + Self::ENTRY_BYTES_MIN > limit && is_led() {
                store.fixed_mark.fetch_min(fixed, Relaxed);
            } else {
                store.fixed_mark.store(fixed, Relaxed);
            }
        }
    }

    /// Whether the node's limits may evict keys of a store. They may not if it has a budget, unless memory pressure
    /// leaves less than the budgets.
    pub(crate) fn yields(&self, store: &Store) -> bool {
        let room = || or_unlimited(self.eviction_target_bytes()).min(self.holder_limits().usable_bytes);
        !store.has_budget() || self.exceeds_share(store, room())
    }

    /// Whether a store has to shrink if all budgets have only `room` bytes. Borrowed memory is given back first.
    pub(crate) fn exceeds_share(&self, store: &Store, room: u64) -> bool {
        let (budget, reserved) = (store.limit_bytes(), self.budget_bytes());
        room < reserved
            && u128::from(store.approximate_bytes(budget)) * u128::from(reserved)
                > u128::from(budget) * u128::from(room)
            && !self.all().any(|other| !other.has_budget() && other.may_evict())
    }

    /// Whether any key can be evicted for the node's limits.
    pub(crate) fn may_evict_for_node(&self) -> bool {
        self.all().any(|store| self.yields(store) && store.may_evict())
    }
}
