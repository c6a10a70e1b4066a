//! Linking a node to its neighbors. The functions return or count the distances that they compute.

use roaring::RoaringBitmap;
use xxhash_rust::xxh3::xxh3_64;

use super::Graph;
use super::walk::{Beam, Walk};
use crate::vector::distance::Ranked;
use crate::vector::storage::Storage;

impl Graph {
    pub(super) fn link(&mut self, storage: &Storage, node: u32) -> usize {
        let level = self.draw_level();
        self.links.reset(storage, node, level);
        let distances = self.relink(storage, node);
        self.layers.resize_with(self.layers.len().max(level + 1), RoaringBitmap::new);
        self.layers[..=level].iter_mut().for_each(|layer| _ = layer.insert(node));
        distances
    }

    /// Each layer has one in `m` of the nodes of the layer below.
    fn draw_level(&mut self) -> usize {
        self.draws += 1;
        (u64::MAX / xxh3_64(&self.draws.to_le_bytes()).max(1)).ilog(self.m as u64) as usize
    }

    /// Replaces a node's links with the results of a search.
    pub(super) fn relink(&mut self, storage: &Storage, node: u32) -> usize {
        let mut distances = 0;
        for (layer, candidates) in self.candidates(storage, node, &mut distances) {
            let mut neighbors = Vec::new();
            select(storage, &mut neighbors, &candidates, self.links.capacity(layer), &mut distances);
            self.links.set(storage, node, layer, &neighbors);
            for &neighbor in &neighbors {
                self.link_back(storage, neighbor, layer, node, &mut distances);
            }
            if let (0, Some(&nearest)) = (layer, neighbors.first()) {
                self.links.join_ring(storage, node, nearest);
            }
        }
        *self.links.lost(storage, node) = 0;
        distances
    }

    /// The nearest other nodes in each of a node's layers, in ascending order.
    fn candidates(&self, storage: &Storage, node: u32, distances: &mut usize) -> Vec<(usize, Vec<Ranked>)> {
        let mut count = |more| {
            *distances += more;
            true
        };
        let mut walk = Walk::new(self, storage, storage.vector(node), &mut count);
        let admits = |other| other != node && storage.is_used(other);
        let beam = Beam { ef: self.ef_construction, reach: Ranked::FIRST, admits };
        let level = self.links.level(node);
        let mut starts = walk.descend(level);
        let search = |layer| {
            // A node that is linked again starts from its present neighbors, too.
            starts.push(Ranked::new(0.0, node));
            starts = walk.search(layer, &starts, &beam);
            starts.sort_unstable();
            (layer, starts.clone())
        };
        (0..self.layers.len().min(level + 1)).rev().map(search).collect()
    }

    /// Offers `node` a link to `new`. A full list is selected again.
    fn link_back(&mut self, storage: &Storage, node: u32, layer: usize, new: u32, distances: &mut usize) {
        if self.links.try_add(storage, node, layer, new) {
            return;
        }
        let present = self.links.get(storage, node, layer).iter().copied();
        let candidates = ranked(storage, node, present.filter(|&other| storage.is_used(other)).chain([new]));
        *distances += candidates.len();
        let mut neighbors = Vec::new();
        select(storage, &mut neighbors, &candidates, self.links.capacity(layer), distances);
        self.links.set(storage, node, layer, &neighbors);
    }
}

/// `others` in ascending order of their distance from `node`.
pub(super) fn ranked(storage: &Storage, node: u32, others: impl Iterator<Item = u32>) -> Vec<Ranked> {
    let mut ranked: Vec<_> = others.map(|other| Ranked::new(storage.between(node, other), other)).collect();
    ranked.sort_unstable();
    ranked
}

/// Extends a node's neighbors to `limit` at most. A candidate is skipped if it is nearer to a neighbor than to the
/// node, so the links point in different directions.
pub(super) fn select(
    storage: &Storage,
    neighbors: &mut Vec<u32>,
    candidates: &[Ranked],
    limit: usize,
    distances: &mut usize,
) {
    for candidate in candidates {
        if neighbors.len() >= limit {
            return;
        }
        let covers = |&neighbor: &u32| {
            *distances += 1;
            storage.between(neighbor, candidate.id()) < candidate.distance()
        };
        if !neighbors.iter().any(covers) {
            neighbors.push(candidate.id());
        }
    }
}
