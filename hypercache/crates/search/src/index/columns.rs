//! The per-field structures of an index, and what each document stores to be removed from them.

use std::borrow::Cow;
use std::collections::BTreeSet;

use hypercache_base::size_class::size_class;
use smallvec::SmallVec;

use crate::definition::Definition;
use crate::definition::field::{Field, Kind};
use crate::document::Content;
use crate::index::dictionary::Dictionary;
use crate::index::postings::{Postings, list_bytes};
use crate::index::{ordered, tree_bytes};
use crate::text;
use crate::vector::VectorIndex;

/// Separates the values of a text field, so that no phrase spans two.
const BREAK: u32 = u32::MAX;
/// The index has only this many bytes of a `TEXT` field that is not `SORTABLE`. A search reads the rest from the store.
pub const SORTED_BYTES_MAX: usize = 256;

/// A field of an indexed document.
#[derive(Debug)]
pub enum Stored {
    /// The field has no value, or is a vector.
    Nothing,
    Terms {
        /// The words in order, or the tags.
        ids: SmallVec<u32, 4>,
        /// The value for `SORTBY`, unless it equals the first term.
        sorted: Option<Box<[u8]>>,
    },
    Numbers(SmallVec<f64, 1>),
}

impl Stored {
    pub fn terms(&self) -> &[u32] {
        if let Self::Terms { ids, .. } = self { ids } else { &[] }
    }

    pub fn numbers(&self) -> &[f64] {
        if let Self::Numbers(numbers) = self { numbers } else { &[] }
    }

    pub fn term_count(&self) -> usize {
        self.terms().iter().filter(|id| **id != BREAK).count()
    }

    pub fn bytes(&self) -> usize {
        match self {
            Self::Nothing => 0,
            Self::Terms { ids, sorted } => {
                list_bytes(ids) + sorted.as_ref().map_or(0, |text| size_class(text.len()))
            }
            Self::Numbers(numbers) => list_bytes(numbers),
        }
    }
}

/// The index of one field. A field uses only the members for its type.
#[derive(Debug, Default)]
pub struct Column {
    /// The documents without the field, with `INDEXMISSING`.
    pub missing: Postings,
    /// The documents that this field keeps from being indexed.
    pub failed: Postings,
    /// The number of terms in all documents.
    pub term_count: usize,
    pub tags: Dictionary,
    /// Each number, encoded by `ordered`, with its document.
    pub numbers: BTreeSet<(u64, u32)>,
    pub vectors: Option<VectorIndex>,
}

#[derive(Debug)]
pub struct Columns {
    /// The words of all text fields.
    pub words: Dictionary,
    pub fields: Vec<Column>,
}

impl Columns {
    pub fn new(definition: &Definition) -> Self {
        let column = |field: &Field| {
            let Kind::Vector(vector) = field.kind else { return Column::default() };
            let vectors = VectorIndex::new(vector.algorithm, vector.metric, vector.element, vector.dimension);
            Column { vectors: Some(vectors), ..Column::default() }
        };
        Self {
            words: Dictionary::new(definition.fields.iter().any(Field::stems).then_some(definition.language)),
            fields: definition.fields.iter().map(column).collect(),
        }
    }

    /// Indexes a field of a document, and replaces the document's vectors in it.
    pub fn add(&mut self, definition: &Definition, at: usize, document: u32, content: Content) -> Stored {
        let (field, column) = (&definition.fields[at], &mut self.fields[at]);
        match (&mut column.vectors, &content) {
            (Some(vectors), Content::Vectors(elements)) if !elements.is_empty() => {
                vectors.put(document, elements)
            }
            (Some(vectors), _) => vectors.remove(document),
            (None, _) => {}
        }
        match content {
            Content::Missing if field.index_missing => {
                column.missing.insert(document);
                Stored::Nothing
            }
            Content::Strings(strings) if !strings.is_empty() => {
                self.add_strings(definition, at, document, &strings)
            }
            Content::Numbers(numbers) => {
                if !field.no_index {
                    column.numbers.extend(numbers.iter().map(|number| (ordered(*number), document)));
                }
                Stored::Numbers(numbers)
            }
            _ => Stored::Nothing,
        }
    }

    fn add_strings(
        &mut self,
        definition: &Definition,
        at: usize,
        document: u32,
        strings: &[Box<[u8]>],
    ) -> Stored {
        let (field, column) = (&definition.fields[at], &mut self.fields[at]);
        let dictionary = if field.is_text() { &mut self.words } else { &mut column.tags };
        let mut ids = SmallVec::new();
        for string in strings.iter().filter(|_| !field.no_index) {
            if let Kind::Tag { separator, case_sensitive } = field.kind {
                for tag in string.split(|byte| Some(*byte) == separator) {
                    let tag = if separator.is_some() { tag.trim_ascii() } else { tag };
                    if !tag.is_empty() || field.index_empty {
                        let tag = if case_sensitive { tag.into() } else { text::fold(tag) };
                        ids.push(dictionary.add(&tag, at, document));
                    }
                }
                continue;
            }
            if !ids.is_empty() {
                ids.push(BREAK);
            }
            let words = text::words(string).filter(|word| !definition.stop_words.contains(word));
            let empty = (string.is_empty() && field.index_empty).then(Cow::default);
            ids.extend(words.chain(empty).map(|word| dictionary.add(&word, at, document)));
        }
        ids.shrink_to_fit();
        let sorted = sorted_form(field, &strings[0]);
        let is_first_term = ids.first().and_then(|id| dictionary.text(*id)) == Some(&*sorted);
        let stored = Stored::Terms { ids, sorted: (!is_first_term).then(|| sorted.into()) };
        column.term_count += stored.term_count();
        stored
    }

    /// Undoes `add`, except for vectors.
    pub fn remove(&mut self, definition: &Definition, at: usize, document: u32, stored: &Stored) {
        let column = &mut self.fields[at];
        column.missing.remove(document);
        column.term_count -= stored.term_count();
        let dictionary = if definition.fields[at].is_text() { &mut self.words } else { &mut column.tags };
        stored.terms().iter().for_each(|id| dictionary.remove(*id, at, document));
        for number in stored.numbers() {
            column.numbers.remove(&(ordered(*number), document));
        }
    }

    /// The value by which a text or tag field sorts.
    pub fn sorted<'a>(&'a self, definition: &Definition, at: usize, stored: &'a Stored) -> Option<&'a [u8]> {
        let Stored::Terms { ids, sorted } = stored else { return None };
        let dictionary = if definition.fields[at].is_text() { &self.words } else { &self.fields[at].tags };
        sorted.as_deref().or_else(|| dictionary.text(*ids.first()?))
    }

    pub fn vectors(&self) -> impl Iterator<Item = &VectorIndex> {
        self.fields.iter().filter_map(|column| column.vectors.as_ref())
    }

    pub fn vectors_mut(&mut self) -> impl Iterator<Item = &mut VectorIndex> {
        self.fields.iter_mut().filter_map(|column| column.vectors.as_mut())
    }

    pub fn bytes(&self) -> usize {
        let column_bytes = |column: &Column| {
            size_of::<Column>()
                + column.missing.bytes()
                + column.failed.bytes()
                + column.tags.bytes()
                + tree_bytes(column.numbers.len(), size_of::<(u64, u32)>())
                + column.vectors.as_ref().map_or(0, VectorIndex::bytes)
        };
        self.words.bytes() + self.fields.iter().map(column_bytes).sum::<usize>()
    }
}

fn sorted_form<'a>(field: &Field, value: &'a [u8]) -> Cow<'a, [u8]> {
    if field.folds_case() {
        text::fold(value)
    } else if field.is_text() && !field.sortable {
        value[..value.len().min(SORTED_BYTES_MAX)].into()
    } else {
        value.into()
    }
}
