//! Events about search indexes.

use crate::event::events;

events! {
    INFO Node ["database"] ["end"] success "search.index_built" "search index built"
    IndexBuilt<'a> {
        index: &'a str as "hypercache.search.index",
        documents: u64 as "hypercache.search.documents",
        duration_ns: u64 as "event.duration",
        store: &'a str as "hypercache.store",
    } => |_e| {};
}
