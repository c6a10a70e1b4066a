//! Compares the index with the model, under writes, removals and expiry.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use super::model::{CENTER, Node, Random, Record};
use super::*;
use crate::Hit;
use crate::index::postings::Postings;

const SHARDS: usize = 3;

struct World {
    fixture: Fixture,
    /// Each key's record and due time.
    records: BTreeMap<String, (Record, Option<u64>)>,
    random: Random,
    is_json: bool,
}

#[derive(Debug)]
struct Search {
    node: Node,
    dialect: usize,
    knn: Option<(usize, [f32; 2])>,
    sort: Option<(&'static str, bool)>,
    offset: usize,
    count: usize,
    /// One bit for each selected shard.
    shards: usize,
}

fn shard_of(key: &str) -> usize {
    key.bytes().map(usize::from).sum::<usize>() % SHARDS
}

impl Search {
    fn random(random: &mut Random) -> Self {
        let dialect = 1 + random.below(2);
        let knn = (dialect == 2 && random.below(2) == 0).then(|| (random.below(8), random.point()));
        let sort = random.pick(&[None, None, Some("t"), Some("u"), Some("g"), Some("n"), knn.map(|_| "d")]);
        Self {
            node: if random.below(8) == 0 { Node::All } else { Node::random(random, 2, dialect) },
            dialect,
            knn,
            sort: sort.map(|field| (field, random.below(2) == 0)),
            offset: random.pick(&[0, 0, 1, 5]),
            count: random.pick(&[0, 3, 10, 1000]),
            shards: random.pick(&[0b111, 0b111, 0b101, 0b101, 0b010]),
        }
    }

    fn request(&self, fixture: &Fixture) -> Request {
        let mut query = self.node.print(self.dialect);
        let [x, y] = self.knn.map_or(CENTER, |(_, point)| point);
        if let Some((k, _)) = self.knn {
            query = format!("({query})=>[KNN {k} @v $point AS d]");
        }
        let sort =
            self.sort.map(|(field, down)| format!("SORTBY {field} {}", if down { "DESC" } else { "ASC" }));
        let Self { dialect, offset, count, .. } = self;
        let options = format!(
            "WITHSCORES DIALECT {dialect} LIMIT {offset} {count} PARAMS 4 center <{},{}> point <{x},{y}> {}",
            CENTER[0],
            CENTER[1],
            sort.unwrap_or_default()
        );
        fixture.request(&query, &options).unwrap_or_else(|error| panic!("{query}: {error}"))
    }

    fn distance(&self, record: &Record) -> Option<f64> {
        record.distance(self.knn?.1)
    }

    /// The order by `SORTBY`.
    fn compare(&self, (field, is_descending): (&str, bool), left: &Record, right: &Record) -> Ordering {
        let value = |record: &Record| match field {
            "n" => record.numbers.first().map(|number| (*number, String::new())),
            "d" => self.distance(record).map(|distance| (distance, String::new())),
            _ => record.sort_text(field).map(|text| (0.0, text)),
        };
        match (value(left), value(right)) {
            (Some(left), Some(right)) if is_descending => right.partial_cmp(&left).unwrap(),
            (Some(left), Some(right)) => left.partial_cmp(&right).unwrap(),
            (left, right) => left.is_none().cmp(&right.is_none()),
        }
    }
}

impl World {
    fn write(&mut self, keys: usize) {
        let key = format!("k{}", self.random.below(keys));
        let index = &mut self.fixture.index;
        match self.random.below(60) {
            0 => {
                while index.remove_shard(shard_of(&key), 2) {}
                self.records.retain(|other, _| shard_of(other) != shard_of(&key));
            }
            1..=3 => {
                let now = self.random.below(30) as u64;
                while let Some((key, shard)) = index.first_due(now).map(|(key, shard)| (text(key), shard)) {
                    assert_eq!(shard, shard_of(&key));
                    index.remove(key.as_bytes());
                }
                self.records.retain(|_, (_, due)| due.is_none_or(|due| due > now));
            }
            4..=10 => {
                index.remove(key.as_bytes());
                self.records.remove(&key);
            }
            choice => {
                let unchanged =
                    self.records.get(&key).filter(|_| choice < 20).map(|(record, _)| record.clone());
                let record = unchanged.unwrap_or_else(|| Record::random(&mut self.random, self.is_json));
                let due = (choice % 2 == 0).then(|| self.random.below(100) as u64);
                let document = self.fixture.definition.read(record.value().view(), NOW).unwrap();
                index.put(key.as_bytes(), shard_of(&key), due, document);
                self.records.insert(key, (record, due));
            }
        }
    }

    fn run(&self, request: &Request, shards: usize) -> Matches {
        self.fixture.index.search(request, &|shard| shards >> shard & 1 == 1, &|| false).unwrap()
    }

    /// The matching keys with their scores.
    fn expected(&self, search: &Search) -> BTreeMap<&str, f64> {
        let live = || self.records.iter().filter(|(_, (record, _))| !record.is_broken);
        let all: Vec<_> = live().map(|(_, (record, _))| record).collect();
        let selected = live().filter(|(key, _)| search.shards >> shard_of(key) & 1 == 1);
        let mut found: Vec<_> = selected
            .filter_map(|(key, (record, _))| Some((&**key, search.node.score(record, &all)?)))
            .collect();
        if let Some((k, _)) = search.knn {
            let distance = |key: &str| search.distance(&self.records[key].0).map(f64::to_bits);
            found.retain(|(key, _)| distance(key).is_some());
            found.sort_by_key(|(key, _)| distance(key));
            found.truncate(k);
        }
        found.into_iter().collect()
    }

    /// Checks the complete result against the model, and returns it.
    fn check_all(&self, search: &Search) -> Vec<Hit> {
        let mut request = search.request(&self.fixture);
        (request.offset, request.count) = (0, 1000);
        let (found, expected) = (self.run(&request, search.shards), self.expected(search));
        let keys: BTreeSet<_> = found.hits.iter().map(|hit| text(&hit.key)).collect();
        assert!(keys.iter().eq(expected.keys()), "{search:?}: {keys:?}, not {expected:?}");
        assert_eq!((found.total as usize, found.hits.len()), (expected.len(), expected.len()));
        let record = |hit: &Hit| &self.records[&text(&hit.key)].0;
        for hit in &found.hits {
            assert!(
                (hit.score - expected[&*text(&hit.key)]).abs() < 1e-9,
                "{search:?}: {hit:?}, not {expected:?}"
            );
            assert_eq!((hit.distance, hit.shard), (search.distance(record(hit)), shard_of(&text(&hit.key))));
        }
        for pair in found.hits.windows(2) {
            let distance = |hit: &Hit| hit.distances.last().copied().flatten().unwrap_or(f64::MAX);
            let order = match search.sort {
                Some(sort) => search.compare(sort, record(&pair[0]), record(&pair[1])),
                None => (pair[1].score, distance(&pair[0]))
                    .partial_cmp(&(pair[0].score, distance(&pair[1])))
                    .unwrap(),
            };
            assert!(
                order.then(pair[0].key.cmp(&pair[1].key)).is_lt() && pair[0].order < pair[1].order,
                "{search:?}"
            );
        }
        if search.knn.is_some() || matches!(search.node, Node::Near(_)) {
            let point = search.knn.map_or(CENTER, |(_, point)| point);
            let distances = found.hits.iter().filter_map(|hit| record(hit).distance(point));
            assert_eq!(found.nearest, distances.min_by(f64::total_cmp), "{search:?}");
        }
        found.hits
    }

    /// Checks that one search, and the merged searches of each shard, return the window of `all`.
    fn check_window(&self, search: &Search, all: &[Hit]) {
        let window = |hits: &[Hit]| -> Vec<_> {
            hits.iter().skip(search.offset).take(search.count).map(|hit| hit.order.clone()).collect()
        };
        let mut request = search.request(&self.fixture);
        let found = self.run(&request, search.shards);
        assert_eq!(
            found.hits.into_iter().map(|hit| hit.order).collect::<Vec<_>>(),
            window(all),
            "{search:?}"
        );
        assert_eq!(found.total as usize, all.len());
        request.widen();
        let mut merged: Vec<_> =
            (0..SHARDS).flat_map(|shard| self.run(&request, search.shards & 1 << shard).hits).collect();
        if let Some(k) = request.knn() {
            merged.sort_by_key(|hit| (hit.distance.map(f64::to_bits), hit.key.clone()));
            merged.truncate(k);
        }
        merged.sort_by(|left, right| left.order.cmp(&right.order));
        assert_eq!(window(&merged), window(all), "{search:?}");
    }

    fn check_recheck(&mut self, search: &Search, hit: &Hit) {
        let request = search.request(&self.fixture);
        let read = |record: &Record| self.fixture.definition.read(record.value().view(), NOW).unwrap();
        let same = read(&self.records[&text(&hit.key)].0);
        assert_eq!(request.recheck(hit, same).as_ref(), Some(hit), "{search:?}");
        let other = Record::random(&mut self.random, self.is_json);
        let matches = !other.is_broken
            && search.node.score(&other, &[&other]).is_some()
            && search.knn.is_some() == search.distance(&other).is_some();
        let found = request.recheck(hit, read(&other)).map(|hit| (hit.distance, hit.fingerprint));
        assert_eq!(
            found,
            matches.then(|| (search.distance(&other), read(&other).fingerprint())),
            "{search:?}"
        );
    }

    fn check_counts(&self) {
        for shard in 0..SHARDS {
            let records = || self.records.iter().filter(|(key, _)| shard_of(key) == shard);
            let failures = records().filter(|(_, (record, _))| record.is_broken).count() as u64;
            let stats = self.fixture.index.stats(&|selected| selected == shard);
            assert_eq!((stats.documents + failures, stats.failures), (records().count() as u64, failures));
            assert_eq!(self.fixture.index.documents_in(shard), records().count());
        }
    }
}

#[test]
fn searches_agree_with_the_model() {
    let mut hits = 0;
    for seed in 0..12 {
        let is_json = seed % 2 == 0;
        let fixture = Fixture::new(&model::definition(is_json));
        let empty = fixture.index.bytes();
        let mut world = World { fixture, records: BTreeMap::new(), random: Random(seed), is_json };
        for _ in 0..60 {
            let search = Search::random(&mut world.random);
            // The first search leaves a cached selection for the writes to update.
            world.run(&search.request(&world.fixture), search.shards);
            (0..5).for_each(|_| world.write(30));
            let all = world.check_all(&search);
            world.check_window(&search, &all);
            all.first().into_iter().for_each(|hit| world.check_recheck(&search, hit));
            world.check_counts();
            hits += all.len();
        }
        world.records.keys().for_each(|key| world.fixture.index.remove(key.as_bytes()));
        assert_eq!(world.fixture.index.bytes(), empty, "seed {seed}");
    }
    assert!(hits > 2000, "only {hits} hits");
}

#[test]
fn postings_agree_with_a_set_while_they_grow_and_shrink() {
    let (mut random, mut postings, mut model) = (Random(1), Postings::default(), BTreeSet::new());
    for step in 0..12_000 {
        let id = random.below(600) as u32 * 300;
        if step % 4000 < 1000 {
            postings.insert(id);
            model.insert(id);
        } else {
            assert_eq!(postings.remove(id), model.remove(&id));
        }
        if step % 1700 == 0 {
            postings.truncate(id);
            model.retain(|other| *other < id);
        }
        assert_eq!((postings.len(), postings.first()), (model.len(), model.first().copied()));
        assert!(step % 100 != 0 || postings.bitmap().iter().eq(model.iter().copied()));
    }
}
