//! The reply of `FT.INFO`.

pub mod stats;

use hypercache_resp::{Protocol, ReplyWriter};

use crate::definition::field::{Field, Kind};
use crate::definition::{Definition, KeyType};
use crate::info::stats::Stats;
use crate::text::StopWords;
use crate::vector::Algorithm;

/// What an index is doing on the node that replies.
#[derive(Debug, Clone, Copy, Default)]
pub struct Activity {
    /// From 0 to 1. It is below 1 while the figures lack some keys or changes.
    pub progress: f64,
    /// The open cursors of this index and of all, and the most that one index may have.
    pub cursors: usize,
    pub all_cursors: usize,
    pub cursors_max: usize,
}

/// The figures of Redis's garbage collector. This index frees its entries immediately.
const COLLECTOR: [&str; 7] = [
    "bytes_collected",
    "total_ms_run",
    "total_cycles",
    "average_cycle_time_ms",
    "last_run_time_ms",
    "gc_numeric_trees_missed",
    "gc_blocks_denied",
];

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
    /// Writes the reply of `FT.INFO`. Some clients read its fields by position, so they are in Redis's order.
    pub fn write_info(&self, stats: &Stats, activity: Activity, reply: &mut ReplyWriter) {
        let definition = vec![
            ("key_type", Item::word(if self.key_type == KeyType::Hash { "HASH" } else { "JSON" })),
            ("prefixes", Item::List(self.prefixes.iter().map(|prefix| Item::Text(prefix)).collect())),
            ("default_score", Item::Number(self.score)),
            // Redis omits English, and go-redis expects the score as the third pair.
            ("default_language", Item::word(self.language.name())),
        ];
        let mut info = vec![
            ("index_name", Item::Text(&self.name)),
            ("index_options", Item::List(Vec::new())),
            ("index_definition", Item::Map(definition)),
            ("attributes", Item::List(self.fields.iter().map(attribute).collect())),
        ];
        info.extend(sizes(stats));
        let count = |count: usize| Item::Count(count as u64);
        let cursors = vec![
            ("global_idle", count(activity.all_cursors)),
            ("global_total", count(activity.all_cursors)),
            ("index_capacity", count(activity.cursors_max)),
            ("index_total", count(activity.cursors)),
        ];
        info.extend([
            ("hash_indexing_failures", Item::Count(stats.failures)),
            ("total_indexing_time", Item::Number(stats.indexing_ns as f64 / 1e6)),
            ("indexing", Item::Count(u64::from(activity.progress < 1.0))),
            ("percent_indexed", Item::Number(activity.progress)),
            ("number_of_uses", Item::Count(stats.queries.iter().sum())),
            ("cleaning", Item::Count(0)),
            ("gc_stats", Item::Map(COLLECTOR.map(|name| (name, Item::Number(0.0))).into())),
            ("cursor_stats", Item::Map(cursors)),
        ]);
        if let StopWords::Custom(words) = &self.stop_words {
            info.push(("stopwords_list", Item::List(words.iter().map(|word| Item::Text(word)).collect())));
        }
        let dialects = ["dialect_1", "dialect_2", "dialect_3", "dialect_4"].into_iter().zip(stats.queries);
        let fields = self.fields.iter().enumerate().map(|(at, field)| {
            let failures = stats.field_failures.get(at).copied().unwrap_or(0);
            let key = stats.failed_keys.get(at).filter(|_| failures > 0);
            Item::Map(names(field).into_iter().chain([errors(failures, key)]).collect())
        });
        let failed = stats.field_failures.iter().zip(&stats.failed_keys).find(|(failures, _)| **failures > 0);
        info.extend([
            (
                "dialect_stats",
                Item::Map(dialects.map(|(name, uses)| (name, Item::Count(uses.min(1)))).collect()),
            ),
            errors(stats.failures, failed.map(|(_, key)| key)),
            ("field statistics", Item::List(fields.collect())),
            ("vectors_pending", Item::Count(stats.vectors_pending)),
        ]);
        Item::Map(info).write(reply);
    }
}

/// The structures that only Redis has are reported as empty.
fn sizes(stats: &Stats) -> [(&'static str, Item<'static>); 19] {
    let megabytes = |bytes: u64| Item::Number(bytes as f64 / f64::from(1 << 20));
    let mean = |sum: u64, count: u64| Item::Number(sum as f64 / count.max(1) as f64);
    [
        ("num_docs", Item::Count(stats.documents)),
        ("max_doc_id", Item::Count(stats.ids)),
        ("num_terms", Item::Count(stats.terms)),
        ("num_records", Item::Count(stats.records)),
        ("inverted_sz_mb", megabytes(stats.inverted_bytes)),
        ("vector_index_sz_mb", megabytes(stats.vector_bytes)),
        ("total_inverted_index_blocks", Item::Count(0)),
        ("offset_vectors_sz_mb", megabytes(0)),
        ("doc_table_size_mb", megabytes(stats.document_bytes)),
        ("sortable_values_size_mb", megabytes(0)),
        ("key_table_size_mb", megabytes(stats.key_bytes)),
        ("tag_overhead_sz_mb", megabytes(0)),
        ("text_overhead_sz_mb", megabytes(0)),
        ("total_index_memory_sz_mb", megabytes(stats.bytes)),
        ("geoshapes_sz_mb", megabytes(0)),
        ("records_per_doc_avg", mean(stats.records, stats.documents)),
        ("bytes_per_record_avg", mean(stats.inverted_bytes, stats.records)),
        ("offsets_per_term_avg", Item::Number(0.0)),
        ("offset_bits_per_record_avg", Item::Number(0.0)),
    ]
}

/// `key` is one of the keys that could not be indexed.
fn errors(failures: u64, key: Option<&Vec<u8>>) -> (&'static str, Item<'_>) {
    let error = if failures == 0 { "N/A" } else { "A value does not fit the type of its field" };
    let errors = vec![
        ("indexing failures", Item::Count(failures)),
        ("last indexing error", Item::word(error)),
        ("last indexing error key", key.map_or(Item::word("N/A"), |key| Item::Text(key))),
    ];
    ("Index Errors", Item::Map(errors))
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
        Kind::Numeric | Kind::Geo => {}
        Kind::Vector(vector) => {
            pairs.extend([
                ("algorithm", Item::word(if vector.algorithm == Algorithm::Flat { "FLAT" } else { "HNSW" })),
                ("data_type", Item::word(vector.element.name())),
                ("dim", Item::Count(vector.dimension as u64)),
                ("distance_metric", Item::word(vector.metric.name())),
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
