use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use super::*;

const METRICS: [Metric; 3] = [Metric::Cosine, Metric::InnerProduct, Metric::L2];
const PLAIN: Options<'static> =
    Options { filter: None, ef_runtime: None, epsilon: None, policy: None, stop: &|| false };
const GRAPH: Options<'static> = Options { policy: Some(HybridPolicy::Batches), ..PLAIN };

fn hnsw(m: usize, ef_construction: usize) -> Algorithm {
    Algorithm::Hnsw { m, ef_construction, ef_runtime: 10, epsilon: 0.01 }
}

/// An index, and a brute-force model of it.
struct Pair {
    index: VectorIndex,
    model: BTreeMap<u32, Vec<f32>>,
    metric: Metric,
    dimension: usize,
    draws: u64,
}

impl Pair {
    fn new(algorithm: Algorithm, metric: Metric, dimension: usize) -> Self {
        let index = VectorIndex::new(algorithm, metric, ElementType::Float32, dimension);
        Self { index, model: BTreeMap::new(), metric, dimension, draws: 0 }
    }

    fn below(&mut self, limit: u32) -> u32 {
        self.draws += 1;
        xxhash_rust::xxh3::xxh3_64_with_seed(&self.draws.to_le_bytes(), 1) as u32 % limit
    }

    fn random(&mut self, vectors: usize) -> Vec<f32> {
        (0..vectors * self.dimension).map(|_| self.below(1 << 20) as f32 / (1 << 19) as f32 - 1.0).collect()
    }

    fn put(&mut self, document: u32, vectors: Vec<f32>) {
        self.index.put(document, &vectors);
        self.model.insert(document, vectors);
        self.model.retain(|_, vectors| !vectors.is_empty());
    }

    fn put_random(&mut self, document: u32) {
        let vector = self.random(1);
        self.index.put(document, &vector);
        self.model.insert(document, vector);
    }

    fn remove(&mut self, document: u32) {
        self.index.remove(document);
        self.model.remove(&document);
    }

    fn fill(mut self, documents: u32) -> Self {
        (0..documents).for_each(|document| self.put_random(document));
        self.settle();
        self
    }

    fn settle(&mut self) {
        while self.index.needs_maintenance() {
            self.index.maintain();
        }
        assert_eq!(self.index.unlinked(), 0);
    }

    fn distance(&self, document: u32, query: &[f32]) -> f64 {
        let dot =
            |a: &[f32], b: &[f32]| a.iter().zip(b).map(|(&a, &b)| f64::from(a) * f64::from(b)).sum::<f64>();
        let distance = |vector| match self.metric {
            Metric::Cosine => 1.0 - dot(vector, query) / (dot(vector, vector) * dot(query, query)).sqrt(),
            Metric::InnerProduct => 1.0 - dot(vector, query),
            Metric::L2 => dot(vector, vector) + dot(query, query) - 2.0 * dot(vector, query),
        };
        self.model[&document].chunks(self.dimension).map(distance).fold(f64::INFINITY, f64::min)
    }

    /// The distances of all matching documents, in ascending order.
    fn expected(&self, query: &[f32], options: &Options<'_>) -> Vec<f64> {
        let matching =
            self.model.keys().filter(|&&id| options.filter.is_none_or(|filter| filter.contains(id)));
        let mut distances: Vec<_> = matching.map(|&document| self.distance(document, query)).collect();
        distances.sort_by(f64::total_cmp);
        distances
    }

    /// Checks what holds for approximate results, too.
    fn check(&self, found: &[Neighbor], query: &[f32], options: &Options<'_>) {
        assert!(found.is_sorted_by_key(|one| (one.distance, one.document)));
        assert_eq!(found.iter().map(|one| one.document).collect::<BTreeSet<_>>().len(), found.len());
        for one in found {
            assert!((one.distance - self.distance(one.document, query)).abs() < 1e-4);
            assert!(options.filter.is_none_or(|filter| filter.contains(one.document)));
        }
    }

    /// The share of the results of random queries that are among the k nearest.
    fn recall(&mut self, queries: usize, k: usize, options: &Options<'_>) -> f64 {
        let (mut right, mut all) = (0, 0);
        for _ in 0..queries {
            let query = self.random(1);
            let (found, expected) =
                (self.index.nearest(&query, k, options).unwrap(), self.expected(&query, options));
            assert_eq!(found.len(), k.min(expected.len()));
            self.check(&found, &query, options);
            right += found.iter().filter(|one| one.distance < expected[found.len() - 1] + 1e-4).count();
            all += found.len();
        }
        if all == 0 { 1.0 } else { right as f64 / all as f64 }
    }

    /// The same for ranges that hold `size` documents.
    fn range_recall(&mut self, queries: usize, size: usize, options: &Options<'_>) -> f64 {
        let (mut right, mut all) = (0, 0);
        for _ in 0..queries {
            let query = self.random(1);
            let expected = self.expected(&query, options);
            let radius = expected.get(size - 1).map_or(1e9, |distance| distance + 1e-4);
            let found = self.index.within(&query, radius, options).unwrap();
            self.check(&found, &query, options);
            assert!(found.iter().all(|one| one.distance <= f64::from(radius as f32)));
            right += found.len().min(size);
            all += expected.len().min(size);
        }
        if all == 0 { 1.0 } else { right as f64 / all as f64 }
    }

    fn graph_recall(&mut self) -> f64 {
        self.recall(100, 10, &Options { ef_runtime: Some(20), ..GRAPH })
    }
}

#[test]
fn elements_are_decoded_or_refused() {
    let cases: [(ElementType, &[u8], [f32; 2]); 6] = [
        (ElementType::Float32, &[0, 0, 0xc0, 0x3f, 0, 0, 0, 0xc0], [1.5, -2.0]),
        (ElementType::Float64, &[0, 0, 0, 0, 0, 0, 0xf8, 0x3f, 0, 0, 0, 0, 0, 0, 0, 0xc0], [1.5, -2.0]),
        (ElementType::Float16, &[0, 0x3e, 0, 0xc0], [1.5, -2.0]),
        (ElementType::BFloat16, &[0xc0, 0x3f, 0, 0xc0], [1.5, -2.0]),
        (ElementType::Int8, &[1, 0xfe], [1.0, -2.0]),
        (ElementType::Uint8, &[1, 0xfe], [1.0, 254.0]),
    ];
    for (element, blob, vector) in cases {
        let mut words = Vec::new();
        vector.iter().for_each(|value| element.push((*value).into(), &mut words).unwrap());
        assert_eq!(element.decode(blob, 2).unwrap(), words);
        assert_eq!(element.decode(&blob[1..], 2), None);
        assert_eq!(element.decode(blob, usize::MAX), None);
    }
    assert_eq!(ElementType::Float32.decode(&f32::NAN.to_le_bytes(), 1), None);
    assert_eq!(ElementType::Float64.decode(&f64::INFINITY.to_le_bytes(), 1), None);
}

#[test]
fn flat_is_exact_for_every_metric_and_dimension() {
    for metric in METRICS {
        for dimension in [1, 7, 8, 31, 32, 45, 100] {
            let mut pair = Pair::new(Algorithm::Flat, metric, dimension).fill(100);
            assert_eq!(pair.recall(5, 10, &PLAIN), 1.0, "{metric:?} {dimension}");
            assert_eq!(pair.range_recall(5, 10, &PLAIN), 1.0, "{metric:?} {dimension}");
        }
    }
}

#[test]
fn doubles_that_differ_beyond_single_precision_have_their_own_distances() {
    let step = 0.5_f64.powi(40);
    // The first and the last element differ, so that both the blocks and the rest of a sum count.
    let vector = |steps: u32| {
        let ends = 1.0 + f64::from(steps) * step;
        let elements = [&[ends][..], &[1.0; 9], &[ends]].concat();
        ElementType::Float64
            .decode(&Vec::from_iter(elements.iter().flat_map(|it| it.to_le_bytes())), 11)
            .unwrap()
    };
    for (algorithm, metric) in
        [Algorithm::Flat, Algorithm::HNSW].into_iter().flat_map(|a| METRICS.map(|m| (a, m)))
    {
        let mut index = VectorIndex::new(algorithm, metric, ElementType::Float64, 11);
        (0..8).for_each(|document| index.put(document, &vector(document)));
        while index.needs_maintenance() {
            index.maintain();
        }
        let found = index.nearest(&vector(7), 3, &GRAPH).unwrap();
        assert_eq!(Vec::from_iter(found.iter().map(|one| one.document)), [7, 6, 5], "{metric:?}");
        assert_eq!(index.within(&vector(7), found[1].distance, &GRAPH).unwrap(), found[..2], "{metric:?}");
        if metric == Metric::L2 {
            assert_eq!(found[1].distance, 2.0 * step * step);
        }
    }
}

#[test]
fn extreme_vectors_have_a_distance() {
    let distance = |metric, stored: [f32; 2], query: [f32; 2]| {
        let mut index = VectorIndex::new(Algorithm::HNSW, metric, ElementType::Float32, 2);
        index.put(0, &stored);
        index.maintain();
        index.nearest(&query, 1, &GRAPH).unwrap()[0].distance
    };
    assert_eq!(distance(Metric::Cosine, [0.3, 0.7], [0.3, 0.7]), 0.0);
    assert_eq!(distance(Metric::Cosine, [0.0, 0.0], [0.3, 0.7]), 1.0);
    assert_eq!(distance(Metric::Cosine, [0.3, 0.7], [0.0, 0.0]), 1.0);
    assert_eq!(distance(Metric::Cosine, [1e-44, 0.0], [-f32::MAX, 0.0]), 2.0);
    assert_eq!(distance(Metric::InnerProduct, [f32::MAX, f32::MAX], [f32::MAX, -f32::MAX]), f64::INFINITY);
    assert_eq!(distance(Metric::InnerProduct, [f32::MAX, 0.0], [f32::MAX, 0.0]), f64::NEG_INFINITY);
    assert_eq!(distance(Metric::L2, [f32::MAX, 0.0], [-f32::MAX, 0.0]), f64::INFINITY);
}

/// With a beam as wide as the graph, a search is exact if and only if it can reach every node. The steps of
/// `maintain` are short, so that writes and searches fall into every phase of a sweep.
#[test]
fn every_document_is_reachable_between_any_two_steps() {
    for (algorithm, metric) in [Algorithm::Flat, hnsw(2, 4)].into_iter().flat_map(|a| METRICS.map(|m| (a, m)))
    {
        let mut pair = Pair::new(algorithm, metric, 6);
        pair.index.storage.distances_per_step = 40;
        for step in 0..3000 {
            let (document, shrinking) = (pair.below(150), step / 500 % 2 == 1);
            let vectors = match pair.below(10) {
                _ if shrinking && pair.below(20) > 0 => Vec::new(),
                0 => Vec::new(),
                1 => pair.random(3),
                2 => pair
                    .model
                    .range(document / 2..)
                    .take(2)
                    .flat_map(|(_, other)| other[..6].to_vec())
                    .collect(),
                3 => pair.model.values().next().cloned().unwrap_or_default(),
                _ => pair.random(1),
            };
            pair.put(document, vectors);
            if step % 1000 < 800 && step % 2000 < 1500 {
                pair.index.maintain();
            }
            if step % 10 == 0 {
                let filter: RoaringBitmap = (0..200).filter(|_| pair.below(3) == 0).collect();
                let filter = (pair.below(2) == 0).then_some(&filter);
                let policy =
                    [None, Some(HybridPolicy::Batches), Some(HybridPolicy::AdHoc)][pair.below(3) as usize];
                let wide = Options { filter, policy, ef_runtime: Some(1000), ..PLAIN };
                assert_eq!(pair.recall(1, 7, &wide), 1.0);
                assert_eq!(pair.range_recall(1, 7, &wide), 1.0);
                pair.recall(1, 200, &Options { filter, ..GRAPH });
                pair.recall(1, 7, &Options { filter, ..GRAPH });
            }
        }
    }
}

#[test]
fn recall_holds_when_every_vector_is_replaced() {
    let mut pair = Pair::new(hnsw(8, 50), Metric::Cosine, 16).fill(2000);
    let fresh = pair.graph_recall();
    assert!(fresh > 0.85, "{fresh}");
    for batch in [1, 700, 2000] {
        for document in 0..2000 {
            pair.put_random(document);
            if document % batch == 0 {
                pair.settle();
            }
        }
        pair.settle();
        let recall = pair.graph_recall();
        assert!(recall > fresh - 0.03, "{recall} against {fresh} with batches of {batch}");
    }
}

#[test]
fn recall_holds_when_most_vectors_are_removed() {
    for (batch, kept) in [(1, 10), (4000, 10), (4000, 4)] {
        let mut pair = Pair::new(hnsw(6, 30), Metric::L2, 12).fill(4000);
        let fresh = Pair::new(hnsw(6, 30), Metric::L2, 12).fill(4000 / kept).graph_recall();
        for document in (0..4000).filter(|document| document % kept != 0) {
            pair.remove(document);
            if document % batch == 0 {
                pair.settle();
            }
        }
        let unrepaired = pair.graph_recall();
        pair.settle();
        let recall = pair.graph_recall();
        assert!(recall.min(unrepaired) > fresh - 0.03, "{unrepaired}, then {recall}, against {fresh}");
    }
}

#[test]
fn duplicates_do_not_trap_searches() {
    let mut pair = Pair::new(hnsw(8, 50), Metric::L2, 8).fill(500);
    for document in 500..3000 {
        pair.put(document, pair.model[&(document % 10)].clone());
    }
    assert!(!pair.index.needs_maintenance());
    assert!(pair.graph_recall() > 0.95);
    pair.remove(3);
    let found = pair.index.nearest(&pair.model[&503], 3, &GRAPH).unwrap();
    assert_eq!(found, [503, 513, 523].map(|document| Neighbor { document, distance: 0.0 }));
}

#[test]
fn the_graph_answers_filters_and_ranges() {
    for metric in METRICS {
        let mut pair = Pair::new(hnsw(8, 50), metric, 8).fill(2000);
        for one_in in [1, 2, 20, 500] {
            let filter: RoaringBitmap = (0..2000).step_by(one_in).collect();
            let options = Options { filter: Some(&filter), ..GRAPH };
            assert!(pair.recall(20, 10, &options) > 0.9, "{metric:?} {one_in}");
            assert!(pair.range_recall(20, 1, &options) >= 0.95, "{metric:?} {one_in}");
            assert!(pair.range_recall(10, 100, &options) > 0.95, "{metric:?} {one_in}");
        }
    }
}

#[test]
fn a_small_filter_is_searched_exactly() {
    let mut pair = Pair::new(hnsw(2, 2), Metric::L2, 16).fill(2000);
    let filter: RoaringBitmap = (0..2000).step_by(10).collect();
    assert!(pair.recall(20, 10, &Options { filter: Some(&filter), ..GRAPH }) < 1.0);
    assert_eq!(pair.recall(20, 10, &Options { filter: Some(&filter), ..PLAIN }), 1.0);
}

#[test]
fn an_unchanged_vector_is_not_linked_again() {
    let mut pair = Pair::new(Algorithm::HNSW, Metric::Cosine, 4).fill(10);
    pair.put(1, pair.model[&1].clone());
    assert!(!pair.index.needs_maintenance());
    pair.put_random(1);
    assert_eq!(pair.index.unlinked(), 1);
}

#[test]
fn memory_falls_with_each_removal_and_is_freed() {
    for algorithm in [Algorithm::Flat, hnsw(4, 8)] {
        let mut pair = Pair::new(algorithm, Metric::L2, 256).fill(1000);
        assert!((1_024_000..1_200_000).contains(&pair.index.bytes()));
        for document in 0..1000 {
            let before = pair.index.bytes();
            pair.remove(document);
            assert!(pair.index.bytes() + 1024 <= before);
            pair.settle();
            assert!(pair.index.storage.rows() <= pair.model.len() * 17 / 16);
        }
        assert_eq!(pair.index.bytes(), 0);
    }
}

#[test]
fn a_search_polls_and_obeys_stop() {
    let mut pair = Pair::new(hnsw(4, 8), Metric::L2, 4).fill(1000);
    pair.index.storage.distances_per_step = 100;
    let (all, polls) = ((0..1000).collect(), Cell::new(0));
    let stop = || polls.replace(polls.get() + 1) == 5;
    for policy in [HybridPolicy::Batches, HybridPolicy::AdHoc] {
        for filter in [None, Some(&all)] {
            let options = Options { filter, policy: Some(policy), stop: &stop, ..PLAIN };
            assert!(pair.index.nearest(&[0.0; 4], 1000, &options).is_err());
            assert_eq!(polls.take(), 6);
            assert!(pair.index.within(&[0.0; 4], 100.0, &options).is_err());
            assert_eq!(polls.take(), 6);
        }
    }
}
