//! Events about value compression.

use crate::event::events;

events! {
    INFO Node ["database"] ["start"] success "compression.started"
    "Store {store} started to compress values at {used_bytes}"
    CompressionStarted<'a> {
        store: &'a str as "hypercache.store",
        used_bytes: u64 as "hypercache.used_bytes",
        /// The store's limit; 0 if only the node's limit applies.
        limit_bytes: u64 as "hypercache.limit_bytes",
    };

    INFO Node ["database"] ["end"] success "compression.stopped"
    "Store {store} stopped compressing values, with {keys:#} still compressed"
    CompressionStopped<'a> {
        store: &'a str as "hypercache.store",
        /// The keys that are still compressed.
        keys: u64 as "hypercache.keys",
    };

    INFO Node ["database"] ["change"] success "compression.trained"
    "Store {store} trained a compression dictionary with a ratio of {ratio} in {duration_ns}"
    [", and adopted it{is_adopted}"]
    CompressionTrained<'a> {
        store: &'a str as "hypercache.store",
        bytes: u64 as "hypercache.bytes",
        samples: u64 as "hypercache.compression.samples",
        /// The compression ratio on a sample of values.
        ratio: f64 as "hypercache.compression.ratio",
        /// Whether new values are compressed with it.
        is_adopted: bool as "hypercache.compression.adopted",
        duration_ns: u64 as "event.duration",
    };

    /// A value failed its checksum, because it or its dictionary has changed in memory.
    ERROR Node ["database"] ["error"] failure "compression.value_damaged"
    "A compressed value in store {store} is damaged" [": key {key_text}"] [": key hash {key_hash}"]
    [": key prefix {key_prefix}"]
    ValueDamaged<'a> {
        store: &'a str as "hypercache.store",
        /// Set with `telemetry.log.keys: plain`.
        key_text: Option<&'a str> as "hypercache.key.text",
        /// Set with `hashed`.
        key_hash: Option<&'a str> as "hypercache.key.hash",
        /// Set with `prefix`.
        key_prefix: Option<&'a str> as "hypercache.key.prefix",
    };
}
