//! Runs a search, and selects the window of its matches.

use std::borrow::Cow;
use std::collections::{BinaryHeap, HashMap, HashSet};
use std::sync::Arc;

use roaring::RoaringBitmap;
use smallvec::SmallVec;

use crate::document::{Content, Document};
use crate::error::Error;
use crate::index::columns::SORTED_BYTES_MAX;
use crate::index::matching::Matcher;
use crate::index::{Entry, Index, ordered};
use crate::query::Clause;
use crate::request::{Request, SortKey};

/// Matches that sort by key alone are read from the key table if they are at least one in this many documents.
const DENSE_RATIO: usize = 8;

/// The result of a search.
#[derive(Debug, Clone, PartialEq)]
pub struct Matches {
    pub total: u64,
    /// The window, in order.
    pub hits: Vec<Hit>,
    /// The smallest vector distance among all matches.
    pub nearest: Option<f64>,
    /// The keys, with their shards, whose order depends on more text than the index has. If there are any, pass their
    /// documents to `Request::learn_text`, and search again.
    pub unsorted: Vec<KeyAndShard>,
}

type KeyAndShard = (Box<[u8]>, usize);

/// The whole `SORTBY` texts of documents, by fingerprint.
pub type WholeTexts = HashMap<u64, Box<[u8]>>;

/// A document in the window.
#[derive(Debug, Clone, PartialEq)]
pub struct Hit {
    pub key: Box<[u8]>,
    pub shard: usize,
    /// The fingerprint of the document as it was indexed.
    pub fingerprint: u64,
    /// The distance of KNN, which selects by distance and then by key.
    pub distance: Option<f64>,
    /// Hits sort by these bytes, also across nodes. They end with the key, so no two are equal.
    pub order: Vec<u8>,
    pub(crate) score: f64,
    /// The distance that each vector query found.
    pub(crate) distances: SmallVec<Option<f64>, 1>,
}

impl Hit {
    /// Bytes that order hits as KNN selects them.
    pub fn rank(&self) -> Vec<u8> {
        let distance = self.distance.into_iter().flat_map(|distance| ordered(distance).to_be_bytes());
        distance.chain(self.key.iter().copied()).collect()
    }
}

impl Index {
    /// Searches the documents of the selected shards. `stop` is polled about every millisecond, and ends the
    /// search with `Error::Stopped`.
    pub fn search(
        &self,
        request: &Request,
        shards: &dyn Fn(usize) -> bool,
        stop: &dyn Fn() -> bool,
    ) -> Result<Matches, Error> {
        let search = Search {
            request,
            texts: &request.whole_texts,
            matcher: Matcher::new(self, &request.query, stop),
        };
        let matches = search.matches(shards)?;
        let nearest = search.matcher.smallest_distance(&matches);
        let hits = search.window(&matches)?;
        Ok(Matches { total: matches.len(), unsorted: search.unsorted(&matches, &hits)?, hits, nearest })
    }
}

impl Request {
    /// For a hit whose key has changed since it was indexed, returns the hit for the new document, or `None`
    /// if that does not match. The hit keeps its score, which depends on the rest of the index.
    pub fn recheck(&self, hit: &Hit, document: Document) -> Option<Hit> {
        let texts = &WholeTexts::from_iter(self.whole_text(&document));
        let mut index = Index::new(Arc::clone(&self.definition));
        index.put(&hit.key, hit.shard, None, document);
        let search = Search { request: self, texts, matcher: Matcher::new(&index, &self.query, &|| false) };
        search.hit(search.matches(&|_| true).ok()?.min()?, hit.score)
    }

    /// Lets later searches sort a document by its whole text. Returns the size of that text.
    pub fn learn_text(&mut self, document: &Document) -> usize {
        let Some((fingerprint, text)) = self.whole_text(document) else { return 0 };
        let bytes = text.len();
        self.whole_texts.insert(fingerprint, text);
        bytes
    }

    fn whole_text(&self, document: &Document) -> Option<(u64, Box<[u8]>)> {
        let Content::Strings(strings) = &document.0.as_ref().ok()?[self.truncated_sort_field()?] else {
            return None;
        };
        Some((document.fingerprint(), strings.first()?.clone()))
    }

    /// The field of `SORTBY`, if the index has only the start of its values.
    fn truncated_sort_field(&self) -> Option<usize> {
        let SortKey::Field(at) = self.sort?.by else { return None };
        let field = &self.definition.fields[at];
        (field.is_text() && !field.sortable).then_some(at)
    }
}

struct Search<'a> {
    request: &'a Request,
    texts: &'a WholeTexts,
    matcher: Matcher<'a>,
}

impl Search<'_> {
    fn matches(&self, shards: &dyn Fn(usize) -> bool) -> Result<RoaringBitmap, Error> {
        let Matcher { index, query, meter, .. } = &self.matcher;
        meter.spend(1)?;
        let selection = index.shards.select(shards, meter)?;
        let mut found = selection.as_deref().map_or_else(|| index.shards.live.bitmap(), Cow::Borrowed);
        if let Some(keys) = &self.request.keys {
            let mut named = RoaringBitmap::new();
            for key in keys {
                meter.spend(4)?;
                named.extend(index.ids.get(&**key).filter(|id| found.contains(**id)));
            }
            found = Cow::Owned(named);
        }
        let root = (!matches!(query.root, Clause::All)).then_some(&query.root);
        for clause in self.request.filters.iter().chain(root) {
            found = Cow::Owned(self.matcher.matches(clause, &found)?);
        }
        match query.knn {
            Some(k) => self.matcher.nearest(k, Some(&found)),
            None => Ok(found.into_owned()),
        }
    }

    fn window(&self, matches: &RoaringBitmap) -> Result<Vec<Hit>, Error> {
        let Matcher { index, query, meter, .. } = &self.matcher;
        let Request { offset, count, sort, with_scores, .. } = *self.request;
        if count == 0 || offset as u64 >= matches.len() {
            return Ok(Vec::new());
        }
        let end = offset.saturating_add(count).min(matches.len() as usize);
        let constant = if matches!(query.root, Clause::All) { index.definition.score } else { 0.0 };
        let top = if query.root.is_scored() && (with_scores || sort.is_none()) {
            self.top(self.matcher.scores(matches)?.into_iter(), end)?
        } else if sort.is_none()
            && query.vectors.is_empty()
            && matches.len() as usize * DENSE_RATIO >= index.ids.len()
        {
            let mut top = Vec::new();
            for id in index.ids.values() {
                meter.spend(1)?;
                top.extend(matches.contains(*id).then_some((*id, constant)));
                if top.len() == end {
                    break;
                }
            }
            top
        } else {
            self.top(matches.iter().map(|id| (id, constant)), end)?
        };
        let mut hits = Vec::with_capacity(end - offset);
        for (id, score) in top.into_iter().skip(offset) {
            meter.spend(4)?;
            hits.extend(self.hit(id, score));
        }
        Ok(hits)
    }

    /// The matches whose whole text is unknown, and whose truncated text is that of a hit. No others can change the
    /// window.
    fn unsorted(&self, matches: &RoaringBitmap, hits: &[Hit]) -> Result<Vec<KeyAndShard>, Error> {
        let Matcher { index, meter, .. } = &self.matcher;
        let Some(at) = self.request.truncated_sort_field() else { return Ok(Vec::new()) };
        let truncated = |id: u32| {
            let entry = index.entries.get(id)?;
            let start = index.columns.sorted(&index.definition, at, &entry.fields()[at])?;
            (start.len() == SORTED_BYTES_MAX).then_some((start, entry))
        };
        let starts: HashSet<_> =
            hits.iter().filter_map(|hit| Some(truncated(*index.ids.get(&*hit.key)?)?.0)).collect();
        let mut unsorted = Vec::new();
        for id in matches.iter().take_while(|_| !starts.is_empty()) {
            meter.spend(16)?;
            if let Some((start, entry)) = truncated(id)
                && starts.contains(start)
                && !self.texts.contains_key(&entry.fingerprint)
            {
                unsorted.push(((*entry.key).into(), entry.shard));
            }
        }
        Ok(unsorted)
    }

    /// The first `count` documents in order, with their scores.
    fn top(&self, scored: impl Iterator<Item = (u32, f64)>, count: usize) -> Result<Vec<(u32, f64)>, Error> {
        let Matcher { index, meter, .. } = &self.matcher;
        let mut best = BinaryHeap::<(Vec<u8>, u32, u64)>::new();
        let mut order = Vec::new();
        for (id, score) in scored {
            let Some(entry) = index.entries.get(id) else { continue };
            order.clear();
            self.write_order(id, entry, score, &mut order);
            meter.spend(4 + order.len() / 16)?;
            if best.len() < count {
                best.push((order.clone(), id, score.to_bits()));
            } else if let Some(mut worst) = best.peek_mut().filter(|worst| order < worst.0) {
                *worst = (std::mem::replace(&mut order, std::mem::take(&mut worst.0)), id, score.to_bits());
            }
        }
        let mut top = Vec::with_capacity(best.len());
        while let Some((_, id, score)) = best.pop() {
            meter.spend(16)?;
            top.push((id, f64::from_bits(score)));
        }
        top.reverse();
        Ok(top)
    }

    fn hit(&self, id: u32, score: f64) -> Option<Hit> {
        let Matcher { index, query, .. } = &self.matcher;
        let entry = index.entries.get(id)?;
        let distances: SmallVec<_, 1> =
            (0..query.vectors.len()).map(|at| self.matcher.distance(at, id)).collect();
        let mut order = Vec::with_capacity(entry.key.len() + 24);
        self.write_order(id, entry, score, &mut order);
        Some(Hit {
            key: (*entry.key).into(),
            shard: entry.shard,
            fingerprint: entry.fingerprint,
            distance: query.knn.and(distances.last().copied().flatten()),
            order,
            score,
            distances,
        })
    }

    /// Writes the `SORTBY` value, or else the descending score and the distance, and then the key.
    fn write_order(&self, id: u32, entry: &Entry, score: f64, order: &mut Vec<u8>) {
        let Matcher { index, query, .. } = &self.matcher;
        let distance = |at| self.matcher.distance(at, id);
        let write_number = |number: Option<f64>, order: &mut Vec<u8>| {
            order.push(u8::from(number.is_none()));
            order.extend(number.into_iter().flat_map(|number| ordered(number).to_be_bytes()));
        };
        match self.request.sort.map(|sort| sort.by) {
            None => {
                write_number(Some(-score), order);
                write_number(query.vectors.len().checked_sub(1).and_then(distance), order);
            }
            Some(SortKey::Distance(at)) => write_number(distance(at), order),
            Some(SortKey::Field(at)) => {
                let stored = &entry.fields()[at];
                let whole = self.texts.get(&entry.fingerprint).map(|text| &**text);
                match whole.or_else(|| index.columns.sorted(&index.definition, at, stored)) {
                    Some(text) => write_text(text, order),
                    None => write_number(stored.numbers().first().copied(), order),
                }
            }
        }
        // The first byte marks a missing value, which sorts last in both directions.
        if self.request.sort.is_some_and(|sort| sort.is_descending) {
            order[1..].iter_mut().for_each(|byte| *byte = !*byte);
        }
        order.extend_from_slice(&entry.key);
    }
}

/// Writes text so that no encoding is a prefix of another, and the order of the bytes is preserved.
fn write_text(text: &[u8], order: &mut Vec<u8>) {
    order.push(0);
    for part in text.split_inclusive(|byte| *byte == 0) {
        order.extend_from_slice(part);
        order.extend(part.ends_with(&[0]).then_some(1));
    }
    order.extend([0, 0]);
}
