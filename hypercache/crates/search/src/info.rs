//! The reply of `FT.INFO`.

use hypercache_protocol::resp::Protocol;
use hypercache_protocol::resp::ReplyWriter;

use crate::definition::Definition;
use crate::definition::KeyType;
use crate::definition::field::ELEMENT_TYPES;
use crate::definition::field::Field;
use crate::definition::field::Kind;
use crate::definition::field::METRICS;
use crate::text::StopWords;
use crate::vector::Algorithm;

/// The figures of an index, or of its part in some shards.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Stats {
    /// The documents that can match.
    pub documents: u64,
    /// The documents with a value that does not fit its field.
    pub failures: u64,
    pub bytes: u64,
    /// The part of `bytes` in vector indexes.
    pub vector_bytes: u64,
    /// The vectors that are not in their graph yet.
    pub vectors_pending: u64,
    /// The distinct words. A sum counts a word once for each node that has it.
    pub terms: u64,
    /// `failures` by the position of the field.
    pub field_failures: Vec<u64>,
}

impl Stats {
    /// Adds the figures of other shards.
    pub fn add(&mut self, other: &Self) {
        self.field_failures.resize(self.field_failures.len().max(other.field_failures.len()), 0);
        self.numbers().zip(other.clone().numbers()).for_each(|(sum, part)| *sum = sum.saturating_add(*part));
    }

    /// The form that nodes exchange.
    pub fn encode(&self) -> Vec<u8> {
        self.clone().numbers().flat_map(|number| number.to_le_bytes()).collect()
    }

    /// The inverse of `encode`.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (numbers, []) = bytes.as_chunks() else { return None };
        let mut stats = Self::default();
        stats.field_failures = vec![0; numbers.len().checked_sub(stats.numbers().count())?];
        stats.numbers().zip(numbers).for_each(|(number, bytes)| *number = u64::from_le_bytes(*bytes));
        Some(stats)
    }

    fn numbers(&mut self) -> impl Iterator<Item = &mut u64> {
        let Self { documents, failures, bytes, vector_bytes, vectors_pending, terms, field_failures } = self;
        [documents, failures, bytes, vector_bytes, vectors_pending, terms].into_iter().chain(field_failures)
    }
}

enum Item<'a> {
    Text(&'a [u8]),
    Count(u64),
    Number(f64),
    List(Vec<Self>),
    Map(Vec<(&'static str, Self)>),
    /// A map with flags, which RESP2 appends as bare words.
    Flagged(Vec<(&'static str, Self)>, Vec<Self>),
}

impl<'a> Item<'a> {
    fn word(word: &'a str) -> Self {
        Self::Text(word.as_bytes())
    }

    fn write(self, reply: &mut ReplyWriter) {
        match self {
            Self::Text(text) => reply.bulk(text),
            Self::Count(count) => reply.count(count as usize),
            Self::Number(number) => reply.double(number),
            Self::List(items) => {
                reply.array(items.len());
                items.into_iter().for_each(|item| item.write(reply));
            }
            Self::Map(pairs) => {
                reply.map(pairs.len());
                for (name, item) in pairs {
                    reply.simple(name);
                    item.write(reply);
                }
            }
            Self::Flagged(mut pairs, flags) if reply.protocol() == Protocol::Resp3 => {
                pairs.push(("flags", Self::List(flags)));
                Self::Map(pairs).write(reply);
            }
            Self::Flagged(pairs, flags) => {
                let pairs = pairs.into_iter().flat_map(|(name, item)| [Self::word(name), item]);
                Self::List(pairs.chain(flags).collect()).write(reply);
            }
        }
    }
}

impl Definition {
    /// Writes the reply of `FT.INFO`. `progress` runs from 0 to 1, and is below 1 while existing keys are
    /// being indexed.
    pub fn write_info(&self, stats: &Stats, progress: f64, reply: &mut ReplyWriter) {
        let megabytes = |bytes: u64| Item::Number(bytes as f64 / f64::from(1 << 20));
        let errors = |count| ("Index Errors", Item::Map(vec![("indexing failures", Item::Count(count))]));
        let definition = vec![
            ("key_type", Item::word(if self.key_type == KeyType::Hash { "HASH" } else { "JSON" })),
            ("prefixes", Item::List(self.prefixes.iter().map(|prefix| Item::Text(prefix)).collect())),
            ("default_language", Item::word(self.language.name())),
            ("default_score", Item::Number(self.score)),
        ];
        let mut info = vec![
            ("index_name", Item::Text(&self.name)),
            ("index_options", Item::List(Vec::new())),
            ("index_definition", Item::Map(definition)),
            ("attributes", Item::List(self.fields.iter().map(attribute).collect())),
            ("num_docs", Item::Count(stats.documents)),
            ("num_terms", Item::Count(stats.terms)),
            ("vector_index_sz_mb", megabytes(stats.vector_bytes)),
            ("total_index_memory_sz_mb", megabytes(stats.bytes)),
            ("hash_indexing_failures", Item::Count(stats.failures)),
            ("indexing", Item::Count(u64::from(progress < 1.0))),
            ("percent_indexed", Item::Number(progress)),
            ("vectors_pending", Item::Count(stats.vectors_pending)),
        ];
        if let StopWords::Custom(words) = &self.stop_words {
            info.push(("stopwords_list", Item::List(words.iter().map(|word| Item::Text(word)).collect())));
        }
        let fields = self.fields.iter().enumerate().map(|(at, field)| {
            let failures = stats.field_failures.get(at).copied().unwrap_or(0);
            Item::Map(names(field).into_iter().chain([errors(failures)]).collect())
        });
        info.extend([errors(stats.failures), ("field statistics", Item::List(fields.collect()))]);
        Item::Map(info).write(reply);
    }
}

fn names(field: &Field) -> [(&'static str, Item<'_>); 2] {
    [("identifier", Item::Text(&field.identifier)), ("attribute", Item::Text(&field.name))]
}

fn attribute(field: &Field) -> Item<'_> {
    let mut pairs = Vec::from(names(field));
    pairs.push(("type", Item::word(field.kind.name())));
    match &field.kind {
        Kind::Text { weight, .. } => pairs.push(("WEIGHT", Item::Number(*weight))),
        Kind::Tag { separator, .. } => pairs.push(("SEPARATOR", Item::Text(separator.as_slice()))),
        Kind::Numeric => {}
        Kind::Vector(vector) => {
            pairs.extend([
                ("algorithm", Item::word(if vector.algorithm == Algorithm::Flat { "FLAT" } else { "HNSW" })),
                ("data_type", name_of(&ELEMENT_TYPES, &vector.element)),
                ("dim", Item::Count(vector.dimension as u64)),
                ("distance_metric", name_of(&METRICS, &vector.metric)),
            ]);
            if let Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } = vector.algorithm {
                let counts = [("M", m), ("ef_construction", ef_construction), ("ef_runtime", ef_runtime)];
                pairs.extend(counts.map(|(name, count)| (name, Item::Count(count as u64))));
                pairs.push(("epsilon", Item::Number(epsilon)));
            }
        }
    }
    let flags = [
        ("CASESENSITIVE", matches!(field.kind, Kind::Tag { case_sensitive: true, .. })),
        ("SORTABLE", field.sortable),
        ("UNF", field.unnormalized),
        ("NOSTEM", field.is_text() && !field.stems()),
        ("NOINDEX", field.no_index),
        ("WITHSUFFIXTRIE", field.suffix_trie),
        ("INDEXEMPTY", field.index_empty),
        ("INDEXMISSING", field.index_missing),
    ];
    Item::Flagged(
        pairs,
        flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| Item::word(name)).collect(),
    )
}

fn name_of<T: PartialEq>(table: &[(&'static str, T)], value: &T) -> Item<'static> {
    Item::word(table.iter().find(|(_, known)| known == value).map_or("", |(name, _)| name))
}
