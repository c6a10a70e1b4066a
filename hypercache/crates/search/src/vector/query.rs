//! One search: the choice between a scan and the graph, and the collection of results.

use std::collections::BTreeSet;

use hashbrown::HashSet;
use hypercache_data::prefetch::prefetch_all;

use super::distance::Ranked;
use super::graph::{Beam, Graph};
use super::storage::{Owners, Storage};
use super::{HybridPolicy, Neighbor, Options, Stopped};

/// The smallest beam of a range search. A narrower one often ends before it has reached a small range.
const RANGE_EF: usize = 32;

pub(super) struct Query<'a> {
    storage: &'a Storage,
    options: &'a Options<'a>,
    vector: Vec<f32>,
    k: usize,
    radius: Option<f64>,
    found: BTreeSet<Ranked>,
    /// A document that ranks after this cannot be a result.
    bound: Ranked,
    /// The documents with several vectors that have been compared.
    compared: HashSet<u32>,
    /// The number of distances until `stop` is polled.
    until_poll: usize,
}

impl<'a> Query<'a> {
    pub(super) fn new(
        storage: &'a Storage,
        vector: &[f32],
        k: usize,
        radius: Option<f64>,
        options: &'a Options<'a>,
    ) -> Self {
        Self {
            storage,
            options,
            vector: storage.space.prepare(vector),
            k,
            radius: radius.map(|radius| storage.space.round(radius)),
            found: BTreeSet::new(),
            bound: Ranked::LAST,
            compared: HashSet::new(),
            until_poll: 0,
        }
    }

    pub(super) fn run(mut self, graph: Option<&Graph>) -> Result<Vec<Neighbor>, Stopped> {
        if self.k == 0 || self.radius.is_some_and(f64::is_nan) {
            return Ok(Vec::new());
        }
        let storage = self.storage;
        match graph {
            Some(graph) if self.search_graph(graph)? => {
                self.scan_rows(graph.pending.iter().map(|node| storage.row(node)))?
            }
            _ => self.scan()?,
        }
        Ok(self
            .found
            .iter()
            .map(|found| Neighbor { document: found.id(), distance: found.distance() })
            .collect())
    }

    fn restart(&mut self) {
        self.found.clear();
        self.compared.clear();
        self.bound = self.radius.map_or(Ranked::LAST, |radius| Ranked::new(radius, u32::MAX));
    }

    #[inline]
    fn spend(&mut self, distances: usize) -> Result<(), Stopped> {
        self.until_poll = self.until_poll.saturating_sub(distances);
        if self.until_poll == 0 {
            self.until_poll = self.storage.distances_per_step;
            if (self.options.stop)() {
                return Err(Stopped);
            }
        }
        Ok(())
    }

    /// Collects results from the linked nodes. Returns false if a scan is cheaper or was asked for.
    fn search_graph(&mut self, graph: &Graph) -> Result<bool, Stopped> {
        let (storage, options) = (self.storage, self.options);
        let documents = storage.documents();
        let matching = options.filter.map_or(documents, |filter| documents.min(filter.len() as usize));
        let ef = options.ef_runtime.unwrap_or(graph.ef_runtime);
        let epsilon = options.epsilon.unwrap_or(graph.epsilon).max(0.0);
        // A range is searched without the filter, because its size does not depend on what matches.
        let (mut ef, reach, filter) = match self.radius {
            Some(radius) => {
                let reach = radius.max(radius + radius.abs() * epsilon);
                (ef.max(RANGE_EF), Ranked::new(reach, u32::MAX), None)
            }
            None => (ef.max(self.k), Ranked::FIRST, options.filter),
        };
        // Both costs are in distances. The beam passes the documents outside the filter, too.
        let scan_cost = matching * storage.used() / documents.max(1);
        let dilution = if filter.is_some() { documents as f64 / matching.max(1) as f64 } else { 1.0 };
        let mut budget = match options.policy {
            Some(HybridPolicy::Batches) => usize::MAX,
            None if graph.cost(ef) * dilution < scan_cost as f64 => scan_cost,
            _ => return Ok(false),
        };
        let vector = self.vector.clone();
        loop {
            let mut outcome = Ok(());
            let beam = Beam { ef, reach, admits: |node| storage.owners(node).any_in(filter) };
            let nodes = graph.search(storage, &vector, &beam, &mut |distances| {
                budget = budget.saturating_sub(distances);
                outcome = self.spend(distances + 1);
                outcome.is_ok() && budget > 0
            });
            outcome?;
            if budget == 0 {
                return Ok(false);
            }
            self.restart();
            for node in &nodes {
                self.offer_node(storage.row(node.id()), node.distance())?;
            }
            // The nodes may belong to fewer than k documents. A beam that is not full has seen the whole graph.
            if self.radius.is_some() || self.found.len() == self.k || nodes.len() < ef {
                return Ok(true);
            }
            ef = ef.saturating_mul(2);
        }
    }

    fn scan(&mut self) -> Result<(), Stopped> {
        self.restart();
        let storage = self.storage;
        let Some(filter) = self.options.filter else { return self.scan_rows(0..storage.rows()) };
        let mut documents = filter.iter().map(|document| (document, storage.nodes_of(document))).peekable();
        while let Some((document, nodes)) = documents.next() {
            if let Some((_, [next, ..])) = documents.peek() {
                prefetch_all(storage.vector(*next));
            }
            self.spend(1)?;
            if !nodes.is_empty() {
                let distance = self.smallest_distance(nodes)?;
                self.keep(Ranked::new(distance, document));
            }
        }
        Ok(())
    }

    fn scan_rows(&mut self, rows: impl Iterator<Item = usize>) -> Result<(), Stopped> {
        let storage = self.storage;
        let mut rows = rows.peekable();
        while let Some(row) = rows.next() {
            if let Some(&next) = rows.peek() {
                prefetch_all(storage.vector_at(next));
            }
            self.spend(1)?;
            let distance = storage.space.distance(&self.vector, storage.vector_at(row));
            if Ranked::new(distance, 0) <= self.bound {
                self.offer_node(row, distance)?;
            }
        }
        Ok(())
    }

    fn smallest_distance(&mut self, nodes: &[u32]) -> Result<f64, Stopped> {
        let mut smallest = f64::INFINITY;
        for &node in nodes {
            self.spend(1)?;
            smallest = smallest.min(self.storage.space.distance(&self.vector, self.storage.vector(node)));
        }
        Ok(smallest)
    }

    fn offer_node(&mut self, row: usize, distance: f64) -> Result<(), Stopped> {
        match self.storage.owners_at(row) {
            Owners::None => Ok(()),
            Owners::One(document) => self.offer(*document, distance),
            Owners::Many(documents) => {
                for document in &**documents {
                    if Ranked::new(distance, document) > self.bound {
                        break;
                    }
                    self.offer(document, distance)?;
                }
                Ok(())
            }
        }
    }

    /// `distance` is that of one of the document's vectors.
    fn offer(&mut self, document: u32, distance: f64) -> Result<(), Stopped> {
        self.spend(1)?;
        if self.options.filter.is_some_and(|filter| !filter.contains(document)) {
            return Ok(());
        }
        let nodes = self.storage.nodes_of(document);
        if nodes.len() == 1 {
            self.keep(Ranked::new(distance, document));
        } else if self.compared.insert(document) {
            let distance = self.smallest_distance(nodes)?;
            self.keep(Ranked::new(distance, document));
        }
        Ok(())
    }

    fn keep(&mut self, document: Ranked) {
        if document > self.bound {
            return;
        }
        self.found.insert(document);
        if self.found.len() > self.k {
            self.found.pop_last();
        }
        if self.found.len() == self.k {
            self.bound = self.found.last().copied().unwrap_or(self.bound);
        }
    }
}
