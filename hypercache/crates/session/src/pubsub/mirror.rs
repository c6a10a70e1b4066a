//! The subscriber counts of the other nodes, as read from their journals. `cluster_routing::subscribers` keeps them current.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Instant;

use hypercache_base::budget::{BUDGET, tables};
use hypercache_data::value::glob;
use parking_lot::RwLock;

use crate::pubsub::journal::{Count, Page};
use crate::topics::{TOPICS, Topic};

/// The overhead of a name: its place in the tree, and the rounding of its allocation.
const NAME_BYTES: usize = 64;

/// The limit on the mirror of a node that has no memory limit.
const BYTES_MAX: usize = 1 << 30;

/// The tables by node ID.
#[derive(Debug, Default)]
pub struct Mirror(RwLock<BTreeMap<u32, Table>>);

/// The subscriber counts of one node.
#[derive(Debug, Default)]
pub struct Table {
    counts: [BTreeMap<Box<[u8]>, usize>; TOPICS.len()],
    /// For each topic, whether a name is missing because it was too long or did not fit.
    is_partial: [bool; TOPICS.len()],
    /// Until this time, the other node confirms no subscription that this table lacks.
    lease: Option<Instant>,
    bytes: usize,
}

impl Table {
    pub fn subscribers(&self, topic: Topic, name: &[u8]) -> usize {
        self.counts[topic as usize].get(name).copied().unwrap_or(0)
    }

    /// The subscriptions to the patterns that match a channel.
    pub fn matches(&self, channel: &[u8]) -> usize {
        let patterns = self.counts[Topic::Pattern as usize].iter();
        patterns.filter(|(pattern, _)| glob::matches(pattern, channel)).map(|(_, count)| count).sum()
    }

    /// The names that have subscribers, optionally filtered by `pattern`.
    pub fn active(&self, topic: Topic, pattern: Option<&[u8]>) -> Vec<Box<[u8]>> {
        let names = self.counts[topic as usize].keys();
        names.filter(|name| pattern.is_none_or(|pattern| glob::matches(pattern, name))).cloned().collect()
    }

    /// Whether the table has every confirmed subscription of these topics.
    fn is_complete(&self, topics: &[Topic], now: Instant) -> bool {
        self.lease.is_some_and(|end| now < end)
            && !topics.iter().any(|topic| self.is_partial[*topic as usize])
    }

    fn set(&mut self, Count { topic, name, subscribers }: Count, bytes_max: usize) {
        let (counts, is_partial) = (&mut self.counts[topic as usize], &mut self.is_partial[topic as usize]);
        let Some(name) = name else {
            *is_partial |= subscribers > 0;
            return;
        };
        let weight = name.len() + NAME_BYTES;
        if subscribers == 0 {
            self.bytes -= counts.remove(&name).map_or(0, |_| weight);
        } else if let Some(count) = counts.get_mut(&name) {
            *count = subscribers;
        } else if self.bytes + weight <= bytes_max {
            self.bytes += weight;
            counts.insert(name, subscribers);
        } else {
            *is_partial = true;
        }
    }
}

impl Mirror {
    /// The total size to which the memory budget lets the tables grow when `page` is applied.
    pub fn admit(&self, page: &Page) -> usize {
        let names =
            page.counts.iter().filter(|count| count.subscribers > 0).filter_map(|it| it.name.as_ref());
        let (held, more) = (self.held_bytes(), names.map(|name| name.len() + NAME_BYTES).sum());
        let admitted = BUDGET.admit(tables::Table::SubscriberMirror, held, more, held + more);
        admitted.map_or(held, |()| BYTES_MAX.min(held + more))
    }

    /// Applies a page of a node's journal. A complete page extends the table's lease to `lease`. A new name is skipped
    /// if all tables together would exceed `bytes_max`. Returns whether the table lacks names.
    pub fn apply(&self, node: u32, page: Page, lease: Instant, bytes_max: usize) -> bool {
        let mut tables = self.0.write();
        let previous = tables.remove(&node);
        let mut table = previous.filter(|_| !page.is_first).unwrap_or_default();
        let room = bytes_max.saturating_sub(tables.values().map(|table| table.bytes).sum());
        page.counts.into_iter().for_each(|count| table.set(count, room));
        if page.is_complete {
            table.lease = Some(lease);
        }
        let is_partial = table.is_partial.contains(&true);
        tables.insert(node, table);
        is_partial
    }

    /// Records that a node has no subscribers until `lease`.
    pub fn clear(&self, node: u32, lease: Option<Instant>) {
        let previous = self.0.write().insert(node, Table { lease, ..Table::default() });
        drop(previous);
    }

    pub fn remove(&self, node: u32) {
        let previous = self.0.write().remove(&node);
        drop(previous);
    }

    /// Calls `see` with the table of each of these nodes.
    ///
    /// # Errors
    /// The ID of a node whose table may lack subscriptions of these topics. `see` is still called for every table.
    pub fn each(
        &self,
        nodes: impl Iterator<Item = u32>,
        topics: &[Topic],
        now: Instant,
        mut see: impl FnMut(&Table),
    ) -> Result<(), u32> {
        let (tables, mut result) = (self.0.read(), Ok(()));
        for node in nodes {
            let table = tables.get(&node).inspect(|table| see(table));
            if !table.is_some_and(|table| table.is_complete(topics, now)) {
                result = Err(node);
            }
        }
        result
    }

    /// The estimated memory of all tables.
    pub(super) fn held_bytes(&self) -> usize {
        self.0.read().values().map(|table| table.bytes).sum()
    }
}
