//! Sweeps, which replace the links to tombstones and then free them.
//!
//! Links have no back references, so a sweep reads every list. It starts only when the tombstones are a fixed
//! share of the graph, which keeps the cost per removal constant. No link to a tombstone is ever added.

use std::mem::take;

use super::insert::{ranked, select};
use super::{Graph, pop};
use crate::vector::storage::Storage;

/// A sweep starts at one tombstone for this many linked nodes.
const LINKED_PER_TOMBSTONE: u64 = 16;
/// At this many tombstones per linked node, too few paths are left to repair, and the graph is built again.
const TOMBSTONES_TO_REBUILD: u64 = 4;
/// The cost of freeing a node, in distances.
const FREE_COST: usize = 4;

impl Graph {
    pub(super) fn sweep_is_due(&self) -> bool {
        self.removed.len() * LINKED_PER_TOMBSTONE > self.linked()
    }

    /// Repairs or frees one node. Returns the cost in distances.
    pub(super) fn sweep(&mut self, storage: &mut Storage) -> usize {
        if self.doomed.is_empty() {
            self.doomed = take(&mut self.removed);
            self.cursor = Some(0);
        }
        let Some(cursor) = self.cursor else {
            if let Some(node) = pop(&mut self.doomed) {
                self.free(storage, node);
            }
            if self.doomed.is_empty() {
                *self.scratch.get_mut() = Vec::new();
            }
            return FREE_COST;
        };
        if self.doomed.len() + self.removed.len() >= self.linked() * TOMBSTONES_TO_REBUILD {
            self.unlink_all();
            return 0;
        }
        self.cursor = (cursor < storage.id_limit()).then_some(cursor + 1);
        let layers = 0..=self.links.level(cursor);
        if self.layers[0].contains(cursor) {
            layers.map(|layer| self.repair(storage, cursor, layer)).sum()
        } else if self.removed.contains(cursor) {
            layers.map(|layer| self.drop_doomed_links(storage, cursor, layer)).sum()
        } else {
            0
        }
    }

    fn unlink_all(&mut self) {
        self.pending |= take(&mut self.layers).into_iter().next().unwrap_or_default();
        self.doomed |= take(&mut self.removed);
        self.weakened.clear();
        self.cursor = None;
    }

    /// For a tombstone that outlives this sweep.
    fn drop_doomed_links(&mut self, storage: &Storage, node: u32, layer: usize) -> usize {
        let mut neighbors = self.links.get(storage, node, layer).to_vec();
        neighbors.retain(|&neighbor| !self.doomed.contains(neighbor));
        self.links.set(storage, node, layer, &neighbors);
        neighbors.len() / 4
    }

    /// Replaces a node's links to tombstones with links to their neighbors.
    fn repair(&mut self, storage: &Storage, node: u32, layer: usize) -> usize {
        let present = self.links.get(storage, node, layer);
        let degree = present.len();
        let (mut neighbors, lost): (Vec<u32>, Vec<u32>) =
            present.iter().partition(|&&other| storage.is_used(other));
        let mut distances = degree / 4;
        if lost.is_empty() {
            return distances;
        }
        let beyond = lost.iter().flat_map(|&tombstone| self.links.get(storage, tombstone, layer)).copied();
        let is_new = |&other: &u32| other != node && storage.is_used(other) && !neighbors.contains(&other);
        let mut beyond: Vec<u32> = beyond.filter(is_new).take(4 * self.ef_construction).collect();
        beyond.sort_unstable();
        beyond.dedup();
        distances += beyond.len();
        let kept = neighbors.len();
        select(storage, &mut neighbors, &ranked(storage, node, beyond.into_iter()), degree, &mut distances);
        self.links.set(storage, node, layer, &neighbors);
        for &neighbor in &neighbors[kept..] {
            self.links.try_add(storage, neighbor, layer, node);
        }
        let total = self.links.lost(storage, node);
        *total += lost.len() as u32;
        if *total as usize > neighbors.len() {
            self.weakened.insert(node);
        }
        distances
    }
}
