//! Events about search indexes.

use std::net::SocketAddr;

use crate::changes::{ChangeKind, shorten};
use crate::event::events;

events! {
    INFO Audit ["configuration"] ["creation"] success "search.index_created"
    "Index {index} of store {store} was created by user {user}"
    IndexCreated<'a> {
        index: &'a str as "hypercache.search.index",
        store: &'a str as "hypercache.store",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    }
    changes |it| ChangeKind::Store.of("index", &format!("the creation of the index {}", shorten(it.index)))
        .in_store(it.store, "")
        .by(it.client, None, it.user);

    /// A client ran FT.DROPINDEX or flushed the store, or a temporary index was unused.
    INFO Audit ["configuration"] ["deletion"] success "search.index_dropped"
    "Index {index} of store {store} was dropped by a {reason} of user {user}"
    IndexDropped<'a> {
        index: &'a str as "hypercache.search.index",
        store: &'a str as "hypercache.store",
        /// One of: command, flush, timeout.
        reason: &'static str as "event.reason",
        user: &'a str as "user.name",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    }
    changes |it| (it.reason != "flush").then(|| {
        let detail = format!("the removal of the index {}", shorten(it.index));
        ChangeKind::Store.of("index", &detail).in_store(it.store, "").by(it.client, None, it.user)
    });

    INFO Node ["database"] ["end"] success "search.index_built"
    "Index {index} of store {store} was built with {documents:#} in {duration_ns}"
    IndexBuilt<'a> {
        index: &'a str as "hypercache.search.index",
        documents: u64 as "hypercache.search.documents",
        duration_ns: u64 as "event.duration",
        store: &'a str as "hypercache.store",
    };
}
