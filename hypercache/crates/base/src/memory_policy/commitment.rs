//! Decides whether a node can honour its budgets after a change to its stores or its limits.

use super::{Budgets, data_capacity};
use crate::human;

/// A node's budgets, and the data that it cannot evict to honour them.
#[derive(Debug, Clone, Copy)]
pub struct Commitment {
    pub budgets: Budgets,
    /// What the stores without a budget hold and cannot evict.
    pub shared_fixed_bytes: u64,
    /// What the other stores hold beyond their budgets and cannot evict.
    excess_bytes: u64,
    /// The setting that determines the capacity.
    setting: &'static str,
}

impl Commitment {
    /// `stores` has each store's `max_memory`, and its bytes that cannot be evicted. A limit of 0 is no limit.
    pub fn new(max_memory: u64, process_limit: u64, stores: &[(u64, u64)]) -> Self {
        let capacity = data_capacity(if max_memory == 0 { u64::MAX } else { max_memory }, process_limit);
        let budgets = Budgets::new(capacity, stores.iter().map(|(limit, _)| *limit));
        let beyond = |is_shared: bool| {
            let stores = stores.iter().filter(|(limit, _)| (*limit == 0) == is_shared);
            stores.map(|(limit, fixed)| fixed.saturating_sub(budgets.limit_of(*limit))).sum()
        };
        let setting = if capacity == max_memory { "maxmemory" } else { "node.memory_limit" };
        Self { budgets, shared_fixed_bytes: beyond(true), excess_bytes: beyond(false), setting }
    }

    /// Refuses a change from `before` that the node cannot honour, unless the change makes nothing worse.
    pub fn check(self, before: Self) -> Result<(), String> {
        let (size, setting) = (|bytes: u64| human::bytes(bytes as f64), self.setting);
        let Budgets { capacity_bytes, configured_bytes, .. } = self.budgets;
        let (budgets, capacity) = (size(configured_bytes), size(capacity_bytes));
        let over = |it: Self| it.budgets.configured_bytes.saturating_sub(it.budgets.capacity_bytes);
        if over(self) > over(before) {
            return Err(format!(
                "the stores' budgets would be {budgets}, which is {} more than the capacity of {capacity}; lower a \
                 store's MAXMEMORY, or raise {setting}",
                size(over(self))
            ));
        }
        let fixed = |it: Self| it.shared_fixed_bytes + it.excess_bytes;
        let lacking = |it: Self| fixed(it).saturating_sub(it.budgets.shared_bytes());
        let asks_more = configured_bytes > before.budgets.configured_bytes
            || capacity_bytes < before.budgets.capacity_bytes
            || self.shared_fixed_bytes > before.shared_fixed_bytes;
        if configured_bytes > 0 && asks_more && lacking(self) > lacking(before) {
            return Err(format!(
                "the stores' budgets of {budgets} would leave {} of shared memory, but {} of data outside the budgets \
                 could not be evicted; delete {} of that data, lower a store's MAXMEMORY, or raise {setting}",
                size(self.budgets.shared_bytes()),
                size(fixed(self)),
                size(lacking(self))
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_that_harms_a_budget_is_refused() {
        for (before, after, is_accepted) in [
            ((64, [(0, 0), (0, 0)]), (64, [(0, 0), (64, 0)]), true),
            ((64, [(0, 0), (0, 0)]), (64, [(0, 0), (65, 0)]), false),
            ((64, [(0, 60), (0, 0)]), (10, [(0, 60), (0, 0)]), true),
            ((64, [(0, 60), (4, 0)]), (64, [(0, 60), (5, 0)]), false),
            ((64, [(0, 60), (4, 0)]), (63, [(0, 60), (4, 0)]), false),
            ((64, [(0, 0), (8, 0)]), (64, [(0, 60), (8, 0)]), false),
            // A store that exceeds a lowered budget still has that memory.
            ((64, [(0, 60), (4, 0)]), (64, [(1, 60), (4, 0)]), true),
            ((64, [(1, 60), (4, 0)]), (64, [(1, 60), (5, 0)]), false),
            // The budgets are scaled down.
            ((64, [(60, 30), (60, 0)]), (64, [(4, 30), (60, 0)]), true),
            ((64, [(60, 30), (60, 0)]), (70, [(60, 30), (60, 0)]), true),
            ((64, [(60, 30), (60, 0)]), (64, [(61, 30), (60, 0)]), false),
            ((64, [(60, 30), (60, 0)]), (64, [(0, 30), (60, 0)]), false),
        ] {
            let [old, new] = [before, after].map(|(limit, stores)| Commitment::new(limit, 0, &stores));
            assert_eq!(new.check(old).is_ok(), is_accepted, "{before:?} to {after:?}");
        }
    }
}
