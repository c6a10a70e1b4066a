//! The beam search, for queries and insertions.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use hypercache_data::prefetch::{prefetch, prefetch_all};

use super::Graph;
use crate::vector::distance::Ranked;
use crate::vector::storage::Storage;

/// Buffers that a search has grown beyond this many nodes are not kept for the next.
const SCRATCH_NODES: usize = 1 << 13;

/// What a search returns: of the nodes that it `admits`, all up to `reach` and the `ef` nearest beyond it. It passes
/// through the other nodes.
pub(in crate::vector) struct Beam<F> {
    pub ef: usize,
    pub reach: Ranked,
    pub admits: F,
}

/// A set of nodes that is cleared in time proportional to its size, not to the graph's.
#[derive(Debug, Default)]
struct Visited {
    bits: Vec<u64>,
    nodes: Vec<u32>,
}

impl Visited {
    fn reset(&mut self, id_limit: u32) {
        self.nodes.drain(..).for_each(|node| self.bits[node as usize / 64] = 0);
        self.bits.resize(id_limit.div_ceil(64) as usize, 0);
    }

    #[inline]
    fn insert(&mut self, node: u32) {
        let (word, bit) = (&mut self.bits[node as usize / 64], 1 << (node % 64));
        if *word & bit == 0 {
            *word |= bit;
            self.nodes.push(node);
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Scratch {
    visited: Visited,
    candidates: BinaryHeap<Reverse<Ranked>>,
}

pub(super) struct Walk<'a> {
    graph: &'a Graph,
    storage: &'a Storage,
    target: &'a [f32],
    /// Takes the number of distances since the last call. False ends the search early.
    proceed: &'a mut dyn FnMut(usize) -> bool,
    scratch: Scratch,
}

impl Drop for Walk<'_> {
    fn drop(&mut self) {
        let Scratch { visited, candidates } = &mut self.scratch;
        visited.reset(self.storage.id_limit());
        visited.nodes.shrink_to(SCRATCH_NODES);
        candidates.clear();
        candidates.shrink_to(SCRATCH_NODES);
        self.graph.scratch.lock().push(std::mem::take(&mut self.scratch));
    }
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        graph: &'a Graph,
        storage: &'a Storage,
        target: &'a [f32],
        proceed: &'a mut dyn FnMut(usize) -> bool,
    ) -> Self {
        let scratch = graph.scratch.lock().pop().unwrap_or_default();
        Self { graph, storage, target, proceed, scratch }
    }

    /// Descends greedily from the entry. Returns the nodes from which to search `layer`.
    pub(super) fn descend(&mut self, layer: usize) -> Vec<Ranked> {
        let greedy = Beam { ef: 1, reach: Ranked::FIRST, admits: |_| true };
        (layer + 1..self.graph.layers.len())
            .rev()
            .fold(Vec::new(), |starts, layer| self.search(layer, &starts, &greedy))
    }

    /// Returns the nodes in no particular order.
    pub(super) fn search(
        &mut self,
        layer: usize,
        starts: &[Ranked],
        beam: &Beam<impl Fn(u32) -> bool>,
    ) -> Vec<Ranked> {
        let (storage, links) = (self.storage, &self.graph.links);
        let Scratch { visited, candidates } = &mut self.scratch;
        visited.reset(storage.id_limit());
        candidates.clear();
        // The entry is in the ring, even if the descent has ended among tombstones.
        starts.iter().map(|start| start.id()).chain(self.graph.entry()).for_each(|node| visited.insert(node));
        let mut found = BinaryHeap::with_capacity(beam.ef.min(SCRATCH_NODES) + 1);
        let (mut inside, mut bound, mut compared) = (Vec::new(), Ranked::LAST, 0);
        loop {
            let fresh = &visited.nodes[compared..];
            compared = visited.nodes.len();
            fresh.iter().for_each(|&node| prefetch::<2>(storage.vector(node).as_ptr()));
            for (at, &node) in fresh.iter().enumerate() {
                if let Some(&next) = fresh.get(at + 1) {
                    prefetch_all(storage.vector(next));
                }
                let ranked = Ranked::new(storage.space.distance(self.target, storage.vector(node)), node);
                if ranked > bound {
                    continue;
                }
                links.prefetch(storage, node);
                candidates.push(Reverse(ranked));
                if !(beam.admits)(node) {
                    continue;
                }
                if ranked <= beam.reach {
                    inside.push(ranked);
                    continue;
                }
                found.push(ranked);
                if found.len() > beam.ef {
                    found.pop();
                }
                if found.len() == beam.ef {
                    bound = found.peek().copied().unwrap_or(bound);
                }
            }
            let proceed = (self.proceed)(fresh.len());
            let Some(Reverse(nearest)) = candidates.pop().filter(|nearest| proceed && nearest.0 <= bound)
            else {
                let mut found = found.into_vec();
                found.append(&mut inside);
                return found;
            };
            links.get(storage, nearest.id(), layer).iter().for_each(|&node| visited.insert(node));
            if layer == 0 {
                visited.insert(links.next(storage, nearest.id()));
            }
        }
    }
}

impl Graph {
    /// Searches the linked nodes. See `Walk::proceed`.
    pub(in crate::vector) fn search(
        &self,
        storage: &Storage,
        target: &[f32],
        beam: &Beam<impl Fn(u32) -> bool>,
        proceed: &mut dyn FnMut(usize) -> bool,
    ) -> Vec<Ranked> {
        let mut walk = Walk::new(self, storage, target, proceed);
        let starts = walk.descend(0);
        walk.search(0, &starts, beam)
    }
}
