//! The statistics of value compression, for a store or a node.

use hypercache_store::compression::{Figure, Stats};
use serde_json::Value;

/// The name of the JSON member that holds the statistics.
pub(super) const MEMBER: &str = "value_compression_stats";

pub(super) fn describe(stats: &Stats) -> Value {
    let value = |figure| match figure {
        Figure::Count(count) => Value::from(count),
        Figure::Seconds(seconds) => seconds.into(),
        Figure::Ratio(ratio) => ratio.into(),
    };
    Value::Object(stats.figures().into_iter().map(|(name, it)| (name.to_owned(), value(it))).collect())
}

/// Computes the ratio of a sum over nodes.
pub(super) fn recompute_ratio(sum: &mut Value) {
    let [bytes, plain_bytes, dictionary_bytes] =
        ["bytes", "uncompressed_bytes", "dictionary_bytes"].map(|name| sum[name].as_u64().unwrap_or(0));
    sum["ratio"] = Stats { bytes, plain_bytes, dictionary_bytes, ..Stats::default() }.ratio().into();
}
