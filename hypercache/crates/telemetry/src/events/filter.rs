//! Events about the stores' cuckoo filters.

use crate::event::events;

events! {
    /// A store's filter was enabled, or its false positive rate has changed.
    INFO Node ["database"] ["creation"] success "filter.built"
    "The cuckoo filter of store {store} was built with {items:#} in {duration_ns}"
    FilterBuilt<'a> {
        store: &'a str as "hypercache.store",
        items: u64 as "hypercache.keys",
        segments: u64 as "hypercache.filter.segments",
        bytes: u64 as "hypercache.bytes",
        /// From the first segment to the last, including pauses.
        duration_ns: u64 as "event.duration",
    };

    /// A filter has doubled in size since the last such event.
    INFO Node ["database"] ["change"] success "filter.grown"
    "The cuckoo filter of store {store} grew to {bytes}"
    FilterGrown<'a> {
        store: &'a str as "hypercache.store",
        items: u64 as "hypercache.keys",
        slots_before: u64 as "hypercache.filter.slots_before",
        slots: u64 as "hypercache.filter.slots",
        bytes: u64 as "hypercache.bytes",
    };

    /// A filter has halved in size since the last such event.
    INFO Node ["database"] ["change"] success "filter.compacted"
    "The cuckoo filter of store {store} was compacted to {bytes}"
    FilterCompacted<'a> {
        store: &'a str as "hypercache.store",
        items: u64 as "hypercache.keys",
        slots_before: u64 as "hypercache.filter.slots_before",
        slots: u64 as "hypercache.filter.slots",
        bytes: u64 as "hypercache.bytes",
    };
}
