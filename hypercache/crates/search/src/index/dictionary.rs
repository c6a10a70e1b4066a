//! The inverted index: terms, and for each the documents that contain it, by field.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64;

use crate::error::Error;
use crate::index::postings::{Postings, list_bytes};
use crate::index::slab::Slab;
use crate::index::{shared_bytes, tree_bytes};
use crate::meter::Meter;
use crate::pattern::Pattern;
use crate::text::Language;

/// The most terms that one pattern may match.
const EXPANSIONS_MAX: usize = 100_000;

/// A term exists as long as a document contains it.
#[derive(Debug, Default)]
pub struct Dictionary {
    ids: BTreeMap<Arc<[u8]>, u32>,
    terms: Slab<Term>,
    /// Set if terms are also found by their stems.
    language: Option<Language>,
    /// The hash of a stem, and a term that has it.
    stems: BTreeSet<(u64, u32)>,
    /// What the terms point to.
    term_bytes: usize,
}

#[derive(Debug)]
struct Term {
    text: Arc<[u8]>,
    fields: SmallVec<(usize, Postings), 1>,
}

impl Term {
    fn bytes(&self) -> usize {
        shared_bytes(&self.text)
            + list_bytes(&self.fields)
            + self.fields.iter().map(|(_, postings)| postings.bytes()).sum::<usize>()
    }
}

impl Dictionary {
    pub fn new(language: Option<Language>) -> Self {
        Self { language, ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    /// Records that a field of a document contains a term, and returns the term's id.
    pub fn add(&mut self, text: &[u8], field: usize, document: u32) -> u32 {
        let id = self.find(text).unwrap_or_else(|| self.create(text));
        if let Some(term) = self.terms.get_mut(id) {
            self.term_bytes -= term.bytes();
            let at = term.fields.iter().position(|(known, _)| *known == field).unwrap_or_else(|| {
                term.fields.push((field, Postings::default()));
                term.fields.len() - 1
            });
            term.fields[at].1.insert(document);
            self.term_bytes += term.bytes();
        }
        id
    }

    /// Undoes `add`. A repeated call does nothing.
    pub fn remove(&mut self, id: u32, field: usize, document: u32) {
        let Some(term) = self.terms.get_mut(id) else { return };
        let Some(at) = term.fields.iter().position(|(known, _)| *known == field) else { return };
        self.term_bytes -= term.bytes();
        term.fields[at].1.remove(document);
        if term.fields[at].1.is_empty() {
            term.fields.remove(at);
            term.fields.shrink_to_fit();
        }
        if !term.fields.is_empty() {
            self.term_bytes += term.bytes();
        } else if let Some(term) = self.terms.remove(id) {
            self.ids.remove(&term.text);
            if let Some(hash) = self.stem_hash(&term.text) {
                self.stems.remove(&(hash, id));
            }
        }
    }

    pub fn find(&self, text: &[u8]) -> Option<u32> {
        self.ids.get(text).copied()
    }

    pub fn text(&self, id: u32) -> Option<&[u8]> {
        self.terms.get(id).map(|term| &*term.text)
    }

    /// The fields that contain a term, each with its documents.
    pub fn postings(&self, id: u32) -> &[(usize, Postings)] {
        self.terms.get(id).map_or(&[], |term| &term.fields)
    }

    /// The terms other than `stem` that have this stem.
    pub fn inflections(&self, stem: &[u8]) -> Vec<u32> {
        let hash = xxh3_64(stem);
        let has_stem = |id: &u32| {
            self.language.zip(self.text(*id)).is_some_and(|(language, text)| *language.stem(text) == *stem)
        };
        self.stems.range((hash, 0)..=(hash, u32::MAX)).map(|(_, id)| *id).filter(has_stem).collect()
    }

    /// The terms that match a pattern and occur in one of `fields`.
    pub fn expand(&self, pattern: &Pattern, fields: &[usize], meter: &Meter<'_>) -> Result<Vec<u32>, Error> {
        let prefix = pattern.prefix();
        meter.scan(prefix.len())?;
        let candidates = self.ids.range::<[u8], _>((Bound::Included(&prefix[..]), Bound::Unbounded));
        let mut found = Vec::new();
        for (text, id) in candidates.take_while(|(text, _)| text.starts_with(&prefix)) {
            if pattern.matches(text, meter)? && self.postings(*id).iter().any(|(at, _)| fields.contains(at)) {
                found.push(*id);
                Error::check_limit(
                    "The number of terms that a pattern matches",
                    found.len(),
                    EXPANSIONS_MAX,
                )?;
            }
        }
        Ok(found)
    }

    pub fn bytes(&self) -> usize {
        tree_bytes(self.ids.len(), size_of::<Arc<[u8]>>() + size_of::<u32>())
            + tree_bytes(self.stems.len(), size_of::<(u64, u32)>())
            + self.terms.bytes()
            + self.term_bytes
    }

    fn create(&mut self, text: &[u8]) -> u32 {
        let shared = Arc::<[u8]>::from(text);
        let term = Term { text: Arc::clone(&shared), fields: SmallVec::new() };
        self.term_bytes += term.bytes();
        let id = self.terms.insert(term);
        self.ids.insert(shared, id);
        self.stems.extend(self.stem_hash(text).map(|hash| (hash, id)));
        id
    }

    fn stem_hash(&self, text: &[u8]) -> Option<u64> {
        self.language?.indexed_stem(text).map(|stem| xxh3_64(&stem))
    }
}
