//! The metrics of value compression. They are collected, because a counter of the facade has no fractions of a second.

use hypercache_store::Registry;
use hypercache_store::compression::Stats;
use hypercache_telemetry::{Page, catalogue};

/// The figures of each store, by name.
pub(super) fn read(registry: &Registry) -> Vec<(String, Stats)> {
    registry.all().map(|store| (store.name(), store.compression_stats())).collect()
}

pub(super) fn write(stores: &[(String, Stats)], page: &mut Page) {
    let each = || stores.iter().map(|(name, stats)| (name.as_str(), stats));
    let of = |figure: fn(&Stats) -> u64| each().map(move |(store, stats)| ([store], figure(stats) as f64));
    page.metric(catalogue::COMPRESSION_ACTIVE.info(), of(|it| it.is_active.into()));
    page.metric(catalogue::COMPRESSION_SAVED.info(), of(Stats::saved_bytes));
    page.metric(catalogue::COMPRESSION_ESTIMATE.info(), of(|it| it.estimated_saved_bytes));
    page.metric(catalogue::COMPRESSION_DICTIONARIES.info(), of(|it| it.dictionaries));
    page.metric(catalogue::COMPRESSION_DAMAGED.info(), of(|it| it.damaged));
    let keys = each().flat_map(|(store, it)| {
        [("compressed", it.keys), ("queued", it.backlog)].map(|(state, keys)| ([store, state], keys as f64))
    });
    page.metric(catalogue::COMPRESSION_KEYS.info(), keys);
    let bytes = each().flat_map(|(store, it)| {
        [("compressed", it.bytes), ("uncompressed", it.plain_bytes), ("dictionaries", it.dictionary_bytes)]
            .map(|(kind, bytes)| ([store, kind], bytes as f64))
    });
    page.metric(catalogue::COMPRESSION_BYTES.info(), bytes);
    let operations = each().flat_map(|(store, it)| {
        it.operations().map(|(name, count, seconds)| ([store, name], count as f64, seconds))
    });
    page.metric(
        catalogue::COMPRESSION_OPERATIONS.info(),
        operations.clone().map(|(labels, count, _)| (labels, count)),
    );
    page.metric(catalogue::COMPRESSION_CPU.info(), operations.map(|(labels, _, seconds)| (labels, seconds)));
}
