//! Nearest-neighbor and range search over vectors, exact or through an HNSW graph. See docs/design/vectors.md.

mod distance;
mod element;
mod graph;
mod query;
mod rows;
mod storage;
#[cfg(test)]
mod tests;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

pub use self::distance::Metric;
pub use self::element::ElementType;
use self::graph::Graph;
use self::query::Query;
use self::storage::Storage;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Algorithm {
    Flat,
    Hnsw { m: usize, ef_construction: usize, ef_runtime: usize, epsilon: f64 },
}

impl Algorithm {
    /// HNSW with Redis's defaults.
    pub const HNSW: Self = Self::Hnsw { m: 16, ef_construction: 200, ef_runtime: 10, epsilon: 0.01 };
}

pub struct Options<'a> {
    /// The documents that may match.
    pub filter: Option<&'a RoaringBitmap>,
    pub ef_runtime: Option<usize>,
    pub epsilon: Option<f64>,
    /// `None` chooses the cheaper one.
    pub policy: Option<HybridPolicy>,
    /// Polled about every millisecond. True ends the search.
    pub stop: &'a dyn Fn() -> bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HybridPolicy {
    /// Searches the graph and skips the documents outside the filter.
    Batches,
    /// Compares every document of the filter.
    AdHoc,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Neighbor {
    pub document: u32,
    pub distance: f64,
}

#[derive(Debug)]
pub struct Stopped;

/// The vectors of one field. A document may have several; its distance is the smallest of theirs.
#[derive(Debug)]
pub struct VectorIndex {
    storage: Storage,
    graph: Option<Graph>,
}

impl VectorIndex {
    pub fn new(algorithm: Algorithm, metric: Metric, element: ElementType, dimension: usize) -> Self {
        let graph = match algorithm {
            Algorithm::Flat => None,
            Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } => {
                Some(Graph::new(m, ef_construction, ef_runtime, epsilon))
            }
        };
        Self { storage: Storage::new(metric, element, dimension), graph }
    }

    /// Replaces a document's vectors, which are concatenated in `vectors`. Unchanged ones keep their place in
    /// the graph. New ones are scanned by every search until `maintain` has linked them.
    pub fn put(&mut self, document: u32, vectors: &[f32]) {
        let mut nodes = SmallVec::<u32, 4>::new();
        for vector in vectors.chunks_exact(self.storage.width()) {
            let (node, is_new) = self.storage.intern(vector);
            if is_new && let Some(graph) = &mut self.graph {
                graph.add(node);
            }
            nodes.push(node);
        }
        nodes.sort_unstable();
        nodes.dedup();
        for unused in self.storage.assign(document, &nodes) {
            match &mut self.graph {
                Some(graph) => graph.remove(&mut self.storage, unused),
                None => self.storage.free(unused),
            }
        }
    }

    pub fn remove(&mut self, document: u32) {
        self.put(document, &[]);
    }

    pub fn needs_maintenance(&self) -> bool {
        self.graph.as_ref().is_some_and(Graph::needs_maintenance)
    }

    /// Links or repairs for about a millisecond, or for one insertion if that takes longer.
    pub fn maintain(&mut self) {
        if let Some(graph) = &mut self.graph {
            graph.maintain(&mut self.storage);
        }
    }

    /// The number of distinct vectors that are not in the graph yet.
    pub fn unlinked(&self) -> usize {
        self.graph.as_ref().map_or(0, |graph| graph.pending.len() as usize)
    }

    /// The heap memory, without the removed vectors that `maintain` has yet to free.
    pub fn bytes(&self) -> usize {
        self.storage.bytes() + self.graph.as_ref().map_or(0, |graph| graph.bytes(self.storage.used()))
    }

    /// The `k` nearest documents, or all that match if there are fewer, ordered by distance and then by id.
    pub fn nearest(&self, query: &[f32], k: usize, options: &Options<'_>) -> Result<Vec<Neighbor>, Stopped> {
        Query::new(&self.storage, query, k, None, options).run(self.graph.as_ref())
    }

    /// The documents at a distance of `radius` or less, in the order of `nearest`.
    pub fn within(
        &self,
        query: &[f32],
        radius: f64,
        options: &Options<'_>,
    ) -> Result<Vec<Neighbor>, Stopped> {
        Query::new(&self.storage, query, usize::MAX, Some(radius), options).run(self.graph.as_ref())
    }
}
