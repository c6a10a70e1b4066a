//! `STORE LIST TEXT`.

use hypercache_base::human::{bytes, count, percent, rounded_percent, utc};
use hypercache_base::table::Align;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::coverage::MissingNode;
use crate::names::{name, or_empty};
use crate::page::Page;
use crate::table::Table;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Usage {
    /// In index order.
    pub stores: Vec<StoreUsage>,
    /// The memory that the stores without a budget share, on the node that has least. Null if it is unlimited.
    pub shared_bytes: Option<u64>,
    pub node_count: usize,
    /// When the latest node started. Each node counts from its own start.
    pub since: u64,
}

/// Sizes are those of the node where the store is fullest, because a budget applies on each node. Counts are sums.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct StoreUsage {
    pub name: String,
    pub index: usize,
    /// The budget in force, or 0 if the store uses the shared memory.
    pub budget_bytes: u64,
    /// `max_memory`, which exceeds the budget if that is scaled down.
    pub configured_bytes: u64,
    pub used_bytes: u64,
    pub hits: u64,
    pub misses: u64,
    pub evictions: u64,
    /// Without connection, server and cluster commands, such as `PING` and `INFO`.
    pub commands: u64,
    /// The ACL user that has sent the most of them, by a sample. `(hidden)` if the caller may not see its name.
    pub busiest_user: Option<String>,
}

impl StoreUsage {
    pub fn fill(&self) -> Option<f64> {
        (self.budget_bytes > 0).then(|| self.used_bytes as f64 / self.budget_bytes as f64)
    }

    fn hit_ratio(&self) -> Option<f64> {
        (self.hits + self.misses > 0).then(|| self.hits as f64 / (self.hits + self.misses) as f64)
    }

    fn is_scaled(&self) -> bool {
        self.budget_bytes < self.configured_bytes
    }

    fn budget(&self) -> String {
        match [self.budget_bytes, self.configured_bytes].map(|size| bytes(size as f64)) {
            _ if self.budget_bytes == 0 => "shared".to_owned(),
            [budget, configured] if self.is_scaled() => format!("{budget} of {configured}"),
            [budget, _] => budget,
        }
    }
}

impl Usage {
    pub fn lines(&self, missing: &[MissingNode]) -> Vec<String> {
        let rows = &self.stores;
        let Some(largest) = rows.iter().rev().max_by_key(|row| row.used_bytes) else {
            return Page::answering("This user may not use any store.", missing).0;
        };
        let (store, size) = (name(&largest.name), bytes(largest.used_bytes as f64));
        let mut page = Page::answering(&format!("The largest store is {store}, with {size}."), missing);
        if rows.iter().any(StoreUsage::is_scaled) {
            page.wrap("", "The budgets exceed the capacity, so they are scaled down.");
        }
        if let Some(shared) = self.shared_bytes.filter(|_| rows.iter().any(|row| row.budget_bytes == 0)) {
            let shared = bytes(shared as f64);
            page.wrap("", &format!("Stores without a budget share {shared}, and may borrow unused budget."));
        }
        let table = Table::of(rows)
            .names("STORE", |row| &row.name)
            .column("BUDGET", Align::Right, StoreUsage::budget)
            .figures("USED", |row| row.used_bytes as f64, bytes)
            .figures("FULL", StoreUsage::fill, rounded_percent)
            .figures("HIT RATIO", StoreUsage::hit_ratio, percent)
            .figures("EVICTIONS", |row| row.evictions as f64, count)
            .figures("COMMANDS", |row| row.commands as f64, count)
            .names("BUSIEST USER", |row| or_empty(&row.busiest_user));
        page.section(table.lines());
        let since = utc(self.since);
        let period = match self.node_count {
            1 => format!("Counts are totals since the node started, at {since} UTC."),
            nodes => format!(
                "Sizes are those of each store's fullest node. Counts are totals of {nodes} nodes since each started, \
                 the latest at {since} UTC."
            ),
        };
        page.line("");
        page.wrap("", &period);
        page.0
    }
}
