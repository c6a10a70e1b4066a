//! Finds the documents that match a clause.

use std::cell::OnceCell;
use std::ops::RangeInclusive;

use hypercache_data::value::geo::Place;
use hypercache_data::value::geo::shape::Shape;
use roaring::RoaringBitmap;

use crate::error::Error;
use crate::geo;
use crate::index::dictionary::Dictionary;
use crate::index::{Index, ordered};
use crate::meter::Meter;
use crate::query::{Clause, Query, Tag, Text, VectorQuery};
use crate::vector::{Neighbor, Options};

type Matched = Result<RoaringBitmap, Error>;

/// The state of one search.
pub struct Matcher<'a> {
    pub index: &'a Index,
    pub query: &'a Query,
    pub meter: Meter<'a>,
    /// The results of each vector query that has run, sorted by document.
    neighbors: Vec<OnceCell<Vec<Neighbor>>>,
}

/// Words that count as one term of a text clause.
pub struct Variant {
    pub words: Vec<u32>,
    /// Whether it was found by stemming, and so does not apply to `NOSTEM` fields.
    pub is_stemmed: bool,
}

impl<'a> Matcher<'a> {
    pub fn new(index: &'a Index, query: &'a Query, stop: &'a dyn Fn() -> bool) -> Self {
        Self { index, query, meter: Meter::new(stop), neighbors: vec![OnceCell::new(); query.vectors.len()] }
    }

    /// The documents of `within` that match. A clause may be evaluated again, but only within a subset.
    pub fn matches(&self, clause: &Clause, within: &RoaringBitmap) -> Matched {
        self.meter.scan(within.len() as usize / 16)?;
        let mut found = RoaringBitmap::new();
        match clause {
            _ if within.is_empty() => {}
            Clause::All => found.clone_from(within),
            Clause::And(children) => {
                let mut children: Vec<_> = children.iter().collect();
                children.sort_by_key(|child| cost(child));
                for (at, child) in children.into_iter().enumerate() {
                    found = self.matches(child, if at == 0 { within } else { &found })?;
                }
            }
            Clause::Or(children) => {
                for child in children {
                    found |= self.matches(child, within)?;
                }
            }
            Clause::Not(child) => found = within - self.matches(child, within)?,
            Clause::Optional(child) => {
                // An optional range still yields its distances.
                if !self.query.vectors.is_empty() {
                    self.matches(child, within)?;
                }
                found.clone_from(within);
            }
            Clause::Weighted(_, child) => return self.matches(child, within),
            Clause::Text(scope, text) => return self.text(scope, text, within),
            Clause::HasWords(scope) => {
                let has_words = |id| scope.iter().any(|at| !self.index.stored(id, *at).terms().is_empty());
                return self.filter(within, |id| self.meter.spend(1 + scope.len()).map(|()| has_words(id)));
            }
            Clause::Tags(field, tags) => return self.tags(*field, tags, within),
            Clause::Range(field, range) => return self.range(*field, range, within),
            Clause::Near(field, circle) => return self.near(*field, circle, within),
            Clause::Missing(field) => self.index.columns.fields[*field].missing.add_to(&mut found, within),
            Clause::VectorRange(at) => return self.vector_range(*at, within),
        }
        Ok(found)
    }

    /// The terms of a text clause that the index has.
    pub fn variants(&self, scope: &[usize], text: &Text) -> Result<Vec<Variant>, Error> {
        let dictionary = &self.index.columns.words;
        let exact = |id| Variant { words: vec![id], is_stemmed: false };
        Ok(match text {
            Text::Word(word, stem) => {
                let mut variants = Vec::from_iter(dictionary.find(word).map(exact));
                if let Some(stem) = stem {
                    variants.push(Variant { words: dictionary.inflections(stem), is_stemmed: true });
                    let stem = dictionary.find(stem).filter(|_| stem != word);
                    variants.extend(stem.map(|id| Variant { words: vec![id], is_stemmed: true }));
                }
                variants
            }
            Text::Phrase(words) => words.iter().filter_map(|word| dictionary.find(word)).map(exact).collect(),
            Text::Pattern(pattern) => {
                dictionary.expand(pattern, scope, &self.meter)?.into_iter().map(exact).collect()
            }
        })
    }

    /// Adds to `found` the documents of `within` that have a variant in a field of `scope`.
    pub fn add_variant(
        &self,
        variant: &Variant,
        scope: &[usize],
        found: &mut RoaringBitmap,
        within: &RoaringBitmap,
    ) -> Result<(), Error> {
        let applies =
            |at| scope.contains(&at) && (!variant.is_stemmed || self.index.definition.fields[at].stems());
        variant
            .words
            .iter()
            .try_for_each(|id| self.add_term(&self.index.columns.words, *id, applies, found, within))
    }

    fn add_term(
        &self,
        dictionary: &Dictionary,
        id: u32,
        applies: impl Fn(usize) -> bool,
        found: &mut RoaringBitmap,
        within: &RoaringBitmap,
    ) -> Result<(), Error> {
        for (_, postings) in dictionary.postings(id).iter().filter(|(field, _)| applies(*field)) {
            self.meter.spend(postings.len())?;
            postings.add_to(found, within);
        }
        Ok(())
    }

    fn text(&self, scope: &[usize], text: &Text, within: &RoaringBitmap) -> Matched {
        let variants = self.variants(scope, text)?;
        let mut found = RoaringBitmap::new();
        match text {
            Text::Phrase(words) if variants.len() < words.len() => {}
            Text::Phrase(_) => {
                let phrase: Vec<_> = variants.iter().map(|variant| variant.words[0]).collect();
                for field in scope {
                    found |= self.phrase(*field, &phrase, within)?;
                }
            }
            _ => variants
                .iter()
                .try_for_each(|variant| self.add_variant(variant, scope, &mut found, within))?,
        }
        Ok(found)
    }

    fn phrase(&self, field: usize, phrase: &[u32], within: &RoaringBitmap) -> Matched {
        let mut candidates = RoaringBitmap::new();
        for (at, id) in phrase.iter().enumerate() {
            let mut found = RoaringBitmap::new();
            let within = if at == 0 { within } else { &candidates };
            self.meter.spend(1)?;
            self.add_term(&self.index.columns.words, *id, |at| at == field, &mut found, within)?;
            candidates = found;
        }
        self.filter(&candidates, |id| {
            let words = self.index.stored(id, field).terms();
            self.meter.scan(words.len())?;
            for window in words.windows(phrase.len()).filter(|window| window[0] == phrase[0]) {
                self.meter.scan(phrase.len())?;
                if window == phrase {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    fn tags(&self, field: usize, tags: &[Tag], within: &RoaringBitmap) -> Matched {
        let dictionary = &self.index.columns.fields[field].tags;
        let mut found = RoaringBitmap::new();
        for tag in tags {
            self.meter.spend(4)?;
            let ids = match tag {
                Tag::Exact(tag) => Vec::from_iter(dictionary.find(tag)),
                Tag::Pattern(pattern) => dictionary.expand(pattern, &[field], &self.meter)?,
            };
            ids.into_iter().try_for_each(|id| self.add_term(dictionary, id, |_| true, &mut found, within))?;
        }
        Ok(found)
    }

    /// Walks the range, or checks each document of `within` if that turns out to be fewer.
    fn range(&self, field: usize, range: &RangeInclusive<f64>, within: &RoaringBitmap) -> Matched {
        let mut found = RoaringBitmap::new();
        if range.is_empty() {
            return Ok(found);
        }
        let bounds = (ordered(*range.start()), 0)..=(ordered(*range.end()), u32::MAX);
        let mut numbers = self.index.columns.fields[field].numbers.range(bounds);
        for (_, id) in numbers.by_ref().take(within.len() as usize) {
            self.meter.spend(1)?;
            if within.contains(*id) {
                found.insert(*id);
            }
        }
        if numbers.next().is_none() {
            return Ok(found);
        }
        self.filter(within, |id| {
            let numbers = self.index.stored(id, field).numbers();
            self.meter.scan(numbers.len()).map(|()| numbers.iter().any(|number| range.contains(number)))
        })
    }

    fn near(&self, field: usize, circle: &Shape, within: &RoaringBitmap) -> Matched {
        if self.index.definition.fields[field].no_index {
            return Ok(RoaringBitmap::new());
        }
        let mut candidates = RoaringBitmap::new();
        for (low, high) in geo::cover(circle) {
            candidates |= self.range(field, &(low..=high), within)?;
        }
        self.filter(&candidates, |id| {
            let scores = self.index.stored(id, field).numbers();
            self.meter.spend(scores.len())?;
            Ok(scores.iter().any(|score| circle.distance(Place::of_score(*score)).is_some()))
        })
    }

    fn filter(&self, ids: &RoaringBitmap, keeps: impl Fn(u32) -> Result<bool, Error>) -> Matched {
        ids.iter().filter_map(|id| keeps(id).map(|keeps| keeps.then_some(id)).transpose()).collect()
    }

    fn vector_range(&self, at: usize, within: &RoaringBitmap) -> Matched {
        let query = &self.query.vectors[at];
        if self.neighbors[at].get().is_none() {
            let found = self.within(query, query.radius.unwrap_or_default(), Some(within))?;
            self.record(at, found);
        }
        let neighbors = self.neighbors[at].get().map_or(&[][..], Vec::as_slice);
        self.meter.scan(neighbors.len())?;
        Ok(neighbors.iter().map(|neighbor| neighbor.document).filter(|id| within.contains(*id)).collect())
    }

    /// The `k` nearest documents of `filter`, by distance and then by key.
    pub fn nearest(&self, k: usize, filter: Option<&RoaringBitmap>) -> Matched {
        let at = self.query.vectors.len() - 1;
        let query = &self.query.vectors[at];
        let Some(vectors) = self.index.columns.fields[query.field].vectors.as_ref().filter(|_| k > 0) else {
            return Ok(RoaringBitmap::new());
        };
        // One more result shows whether the last place is tied.
        let wanted = (k + 1).min(self.index.shards.live.len().max(1));
        let found = vectors.nearest(&query.vector, wanted, &self.options(query, filter));
        let mut found = found.map_err(|_| Error::Stopped)?;
        if found.len() > k && found[k].distance == found[k - 1].distance {
            found.extend(self.within(query, found[k].distance, filter)?);
            found.sort_unstable_by_key(|neighbor| neighbor.document);
            found.dedup_by_key(|neighbor| neighbor.document);
            let mut ranked = Vec::with_capacity(found.len());
            for neighbor in found {
                self.meter.spend(1)?;
                let key = self.index.entries.get(neighbor.document).map(|entry| &*entry.key);
                ranked.push(((ordered(neighbor.distance), key), neighbor));
            }
            ranked.select_nth_unstable_by_key(k, |(rank, _)| *rank);
            found = ranked.into_iter().map(|(_, neighbor)| neighbor).collect();
        }
        found.truncate(k);
        Ok(self.record(at, found).iter().map(|neighbor| neighbor.document).collect())
    }

    /// The distance that a vector query found for a document.
    pub fn distance(&self, query: usize, id: u32) -> Option<f64> {
        let neighbors = self.neighbors.get(query)?.get()?;
        neighbors
            .binary_search_by_key(&id, |neighbor| neighbor.document)
            .ok()
            .map(|at| neighbors[at].distance)
    }

    /// The smallest distance among the matches: of KNN, or else of any range.
    pub fn smallest_distance(&self, matches: &RoaringBitmap) -> Option<f64> {
        let queries = if self.query.knn.is_some() { 1 } else { usize::MAX };
        let neighbors = self.neighbors.iter().rev().take(queries).filter_map(OnceCell::get).flatten();
        neighbors
            .filter(|found| matches.contains(found.document))
            .map(|found| found.distance)
            .min_by(f64::total_cmp)
    }

    fn within(
        &self,
        query: &VectorQuery,
        radius: f64,
        filter: Option<&RoaringBitmap>,
    ) -> Result<Vec<Neighbor>, Error> {
        let Some(vectors) = &self.index.columns.fields[query.field].vectors else { return Ok(Vec::new()) };
        vectors.within(&query.vector, radius, &self.options(query, filter)).map_err(|_| Error::Stopped)
    }

    fn options<'o>(&'o self, query: &VectorQuery, filter: Option<&'o RoaringBitmap>) -> Options<'o> {
        let filter = filter.filter(|filter| filter.len() < self.index.shards.live.len() as u64);
        let VectorQuery { ef_runtime, epsilon, policy, .. } = *query;
        Options { filter, ef_runtime, epsilon, policy, stop: self.meter.stop }
    }

    fn record(&self, query: usize, mut found: Vec<Neighbor>) -> &[Neighbor] {
        found.sort_unstable_by_key(|neighbor| neighbor.document);
        self.neighbors[query].get_or_init(|| found)
    }
}

/// The order in which an intersection is evaluated: clauses whose cost depends on the candidates come last.
fn cost(clause: &Clause) -> u8 {
    match clause {
        Clause::Tags(..) | Clause::Missing(_) | Clause::Text(_, Text::Word(..)) => 0,
        Clause::And(_) | Clause::Or(_) | Clause::Text(..) => 1,
        Clause::Range(..) | Clause::Near(..) | Clause::HasWords(_) | Clause::Not(_) => 2,
        Clause::VectorRange(_) => 3,
        Clause::All | Clause::Optional(_) => 4,
        Clause::Weighted(_, child) => cost(child),
    }
}
