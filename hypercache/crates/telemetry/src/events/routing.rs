//! Events about forwarding commands to other nodes.

use crate::event::events;

events! {
    /// A node has not answered requests for a second.
    WARN Node ["network"] ["error"] failure "peer.fails"
    "{node} has not answered forwarded commands for {duration_ns}" [": {message}"]
    PeerFails<'a> {
        node: &'a str as "hypercache.cluster.node",
        duration_ns: u64 as "event.duration",
        /// The outcome of the last request.
        message: &'a str as "error.message",
    };

    INFO Node ["network"] ["info"] success "peer.answers"
    "{node} answers again after {duration_ns}"
    PeerAnswers<'a> {
        node: &'a str as "hypercache.cluster.node",
        /// How long it did not respond.
        duration_ns: u64 as "event.duration",
    };
}
