//! The division of a node's capacity into the stores' budgets and the shared memory.

use super::{Fill, SCALED_BUDGETS};

/// The data that a node may hold. `max_memory` is `u64::MAX` without a limit, and `process_limit` is 0.
#[inline]
pub fn data_capacity(max_memory: u64, process_limit: u64) -> u64 {
    if process_limit == 0 { max_memory } else { max_memory.min(Fill::CAPACITY.data_within(process_limit)) }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Budgets {
    /// `u64::MAX` without a limit.
    pub capacity_bytes: u64,
    /// The sum of the stores' `max_memory`.
    pub configured_bytes: u64,
    /// The sum of the budgets in force.
    pub reserved_bytes: u64,
    /// As `configured_bytes`, which can overflow.
    sum: u128,
}

impl Budgets {
    /// `limits` has the `max_memory` of every store, which is 0 for a store without a budget.
    pub fn new(capacity_bytes: u64, limits: impl IntoIterator<Item = u64>) -> Self {
        let add = |(sum, is_shared), bytes| (sum + u128::from(bytes), is_shared || bytes == 0);
        let (sum, is_shared) = limits.into_iter().fold((0, false), add);
        let configured_bytes = u64::try_from(sum).unwrap_or(u64::MAX);
        let reserved_bytes = match () {
            () if configured_bytes <= capacity_bytes => configured_bytes,
            () if is_shared => SCALED_BUDGETS.of(capacity_bytes),
            () => capacity_bytes,
        };
        Self { capacity_bytes, configured_bytes, reserved_bytes, sum }
    }

    /// The budget in force for one of the limits. Only 0, which means none, gives 0.
    pub fn limit_of(self, max_memory: u64) -> u64 {
        if !self.is_scaled() || max_memory == 0 {
            return max_memory;
        }
        ((u128::from(max_memory) * u128::from(self.reserved_bytes) / self.sum) as u64).max(1)
    }

    /// What the budgets leave for the stores without one.
    pub fn shared_bytes(self) -> u64 {
        self.capacity_bytes - self.reserved_bytes
    }

    pub fn is_scaled(self) -> bool {
        self.reserved_bytes < self.configured_bytes
    }
}
