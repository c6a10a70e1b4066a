//! Events about the HTTP listener. The module `http` writes each request's own log line.

use std::net::SocketAddr;

use crate::event::events;

events! {
    /// A handler failed with a server-side error.
    ERROR Node ["web"] ["error"] failure "request.failed"
    "{method} {route} failed with status {status}" [": {message}"]
    RequestFailed<'a> {
        method: &'a str as "http.request.method",
        /// The route's template, never the path.
        route: &'a str as "url.path",
        status: u16 as "http.response.status_code",
        message: &'a str as "error.message",
    };

    /// A node without a password rejected a browser request that may come from a foreign web page.
    WARN Node ["web"] ["denied"] failure "request.blocked"
    "A browser request from {client} was blocked" [": {message}"]
    RequestBlocked<'a> {
        client: SocketAddr as "client.address",
        /// One of: host, cross_site.
        reason: &'static str as "event.reason",
        message: &'a str as "error.message",
    };
}
