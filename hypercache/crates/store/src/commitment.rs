//! Measures what a change of the stores' settings would commit this node to.

use hypercache_base::memory_policy::Commitment;
use hypercache_config as config;

use crate::{Registry, Store};

impl Store {
    /// How much `fixed_bytes` would grow with other settings. Reads every key, one locked shard at a time.
    fn fixed_growth(&self, after: &config::Store) -> i64 {
        let (before, keyspace, mut growth) = (self.rules(), self.keyspace(), 0);
        for shard in 0..keyspace.shards() {
            let census = keyspace.census_of(shard);
            let table_bytes = census.table_bytes / census.keys.max(1);
            keyspace.lock(shard).scan(0, usize::MAX, |entry| {
                let evicts =
                    |it: &config::Store| i64::from(it.evicts(entry.key(), entry.deadline().is_some()));
                growth += (evicts(&before) - evicts(after)) * (entry.footprint() + table_bytes) as i64;
            });
        }
        growth
    }
}

impl Registry {
    /// Checks that the budgets can be honoured if `changed` are created or replace the stores of their names.
    /// `max_memory` has the node's limit before and after the change. The keys count only if `keeps_data`.
    pub fn check_budgets(
        &self,
        changed: &[config::Store],
        (max_memory, process_limit): ([u64; 2], u64),
        keeps_data: bool,
    ) -> Result<(), String> {
        let check = |growth: fn(&Store, &config::Store) -> i64| {
            let new = changed.iter().filter(|it| self.find_by_name(&it.name).is_none());
            let (mut before, mut after) = (Vec::new(), Vec::from_iter(new.map(|it| (it.max_memory, 0))));
            for store in self.named() {
                let (old, has_data) = (store.rules(), keeps_data && store.census().keys > 0);
                let new = changed.iter().find(|it| it.name == old.name).unwrap_or(&old);
                let fixed = if has_data { store.fixed_bytes() } else { 0 };
                let growth = if has_data && !new.evicts_like(&old) { growth(store, new) } else { 0 };
                before.push((old.max_memory, fixed));
                after.push((new.max_memory, fixed.saturating_add_signed(growth)));
            }
            let before = Commitment::new(max_memory[0], process_limit, &before);
            Commitment::new(max_memory[1], process_limit, &after).check(before)
        };
        // The keys are read only if it matters which of them could still be evicted.
        check(|store, _| store.evictable_bytes() as i64).or_else(|_| check(Store::fixed_growth))
    }
}
