//! Divides the memory for per-store diagnostics among the stores.
//!
//! The stores get equal shares of a fixed part of the process's limit. If a share is too small for a store's
//! diagnostics, all their sizes are halved until they fit, so that creating a store seldom changes the sizes.

use std::sync::atomic::Ordering::Relaxed;

use hypercache_base::memory_policy;
use hypercache_config as config;
use hypercache_data::keyspace::setup::Setup;

use crate::Registry;

/// About what the diagnostics of one store can grow to, at their default sizes.
const FULL_BYTES: u64 = 4 << 20;
/// The minimum memory of a shard's miss history. With less, the shard would have no history.
const HISTORY_BYTES_MIN: usize = 64;
/// A value of `Registry::diagnostics_halvings` that means that some shards do not have their share yet.
const UNAPPLIED: u32 = u32::MAX;

impl Registry {
    /// How many times the default sizes are halved.
    fn halvings(&self) -> u32 {
        let budget = memory_policy::DIAGNOSTICS.of(self.pressure.limit().bytes);
        if budget == 0 {
            return 0;
        }
        (FULL_BYTES * self.count() as u64).div_ceil(budget).next_power_of_two().ilog2()
    }

    /// Reduces the miss history and the key journal to a store's share. A size above the default is the operator's
    /// choice, and stays.
    pub(super) fn within_share(&self, setup: Setup) -> Setup {
        let (defaults, halvings) = (config::Store::named(String::new()), self.halvings());
        let reduce = |size: usize, default: usize, least: usize| {
            if size > default { size } else { size.min((default >> halvings).max(least)) }
        };
        let history_min = HISTORY_BYTES_MIN * self.shards;
        Setup {
            miss_history: reduce(setup.miss_history, defaults.miss_history as usize, history_min),
            key_journal: reduce(setup.key_journal, defaults.key_journal, self.shards),
            ..setup
        }
    }

    /// Gives every store its share. The caller holds `changing` and may hold shard locks, so this waits for no shard.
    pub(super) fn share_diagnostics(&self) {
        let (halvings, mut is_complete) = (self.halvings(), true);
        for store in self.all() {
            is_complete &= store.keyspace().limit_diagnostics(self.setup(&store.rules()), halvings);
            store.traffic.limit(halvings);
            store.queues.limit(halvings);
            store.locks.limit(halvings);
        }
        self.diagnostics_halvings.store(if is_complete { halvings } else { UNAPPLIED }, Relaxed);
    }
}

/// Applies the shares to shards that were locked, and raises the shares after a store was dropped. Call it once per
/// second.
pub fn tick(registry: &Registry) {
    if registry.diagnostics_halvings.load(Relaxed) != registry.halvings()
        && let Some(_changing) = registry.changing.try_lock()
    {
        registry.share_diagnostics();
    }
}

#[cfg(test)]
mod tests;
