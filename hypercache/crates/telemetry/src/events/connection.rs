//! Events about client connections and I/O threads.

use std::net::SocketAddr;

use crate::catalogue;
use crate::event::events;

events! {
    DEBUG Node ["network" "session"] ["start"] success "connection.opened"
    "Client {client} connected over {protocol}"
    ConnectionOpened<'a> {
        /// `resp` or `http`.
        protocol: &'a str as "network.protocol",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    } => |e| catalogue::CONNECTIONS_OPENED.of(&[e.protocol]).increment(1);

    DEBUG Node ["network" "session"] ["end"] success "connection.closed"
    "Client {client} disconnected after {commands:#} and {duration_ns} ({reason:#})"
    ConnectionClosed<'a> {
        protocol: &'a str as "network.protocol",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        /// One of: client, quit, idle, unauthenticated, protocol_error, query_buffer, output_limit, evicted,
        /// killed, log_failed, not_replicated, shutdown, io_error.
        reason: &'static str as "event.reason",
        duration_ns: u64 as "event.duration",
        commands: u64 as "hypercache.commands",
    } => |e| catalogue::CONNECTIONS_CLOSED.of(&[e.protocol, e.reason]).increment(1);

    /// Its unsent replies and messages are lost.
    WARN Node ["network" "session"] ["end"] failure "client.disconnected"
    "Client" [" {name} at"] " {client} was disconnected for exceeding a buffer limit ({reason:#})"
    ClientDisconnected<'a> {
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        name: Option<&'a str> as "hypercache.client.name",
        user: Option<&'a str> as "user.name",
        /// One of: output_limit, evicted, query_buffer.
        reason: &'static str as "event.reason",
        /// A subscriber's channel, redacted like a key.
        channel: Option<&'a str> as "hypercache.channel",
    };

    WARN Node ["network"] ["connection" "denied"] failure "connection.refused"
    "A connection from {client} was refused ({reason:#})"
    ConnectionRefused<'a> {
        client: SocketAddr as "client.address",
        /// One of: max_connections, protected_mode.
        reason: &'static str as "event.reason",
        /// The connection limit.
        limit: usize as "hypercache.connections_limit",
        protocol: &'a str as "network.protocol",
    } => |e| catalogue::CONNECTIONS_REJECTED.of(&[e.reason]).increment(1);

    ERROR Node ["network"] ["connection" "error"] failure "connection.accept_failed"
    "The {protocol} listener cannot accept connections" [": {message}"]
    ConnectionAcceptFailed<'a> {
        protocol: &'a str as "network.protocol",
        message: &'a str as "error.message",
    } => |_e| catalogue::CONNECTIONS_REJECTED.of(&["accept_failed"]).increment(1);

    WARN Node ["network"] ["denied"] failure "limit.reached"
    "Client {client} reached its {reason} limit"
    LimitReached<'a> {
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        /// One of: subscriptions, transaction.
        reason: &'a str as "event.reason",
    } => |e| catalogue::LIMIT_REFUSALS.of(&[e.reason]).increment(1);

    WARN Node ["process"] ["change"] unknown "overload.began"
    "Thread {thread} is overloaded and rejects commands; requests waited {duration_ns}"
    OverloadBegan<'a> {
        thread: &'a str as "process.thread.name",
        /// How long requests have waited for the thread.
        duration_ns: u64 as "event.duration",
    };

    /// A thread has rejected nothing for a second.
    INFO Node ["process"] ["change"] success "overload.ended"
    "Thread {thread} is no longer overloaded; it rejected {commands:#}"
    OverloadEnded<'a> {
        thread: &'a str as "process.thread.name",
        /// The commands that it rejected.
        commands: u64 as "hypercache.commands",
    };

    /// Some I/O threads were suspended for lack of CPU, or have resumed.
    INFO Node ["process"] ["change"] success "threads.adjusted"
    "The number of active I/O threads changed to {active} ({reason:#})"
    ThreadsAdjusted<'a> {
        active: usize as "hypercache.io_threads",
        /// One of: crowded, still_waiting, saturated, calm, retry, uneven.
        reason: &'a str as "event.reason",
    };

    WARN Node ["network"] ["protocol" "error"] failure "protocol.violated"
    "Client {client} was disconnected for a protocol error" [": {message}"]
    ProtocolViolated<'a> {
        protocol: &'a str as "network.protocol",
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
        /// The violated rule, without the client's input.
        message: &'a str as "error.message",
    };

    /// An HTTP request arrived on the RESP port, from a misconfigured client or from a web page.
    WARN Node ["network"] ["protocol" "denied"] failure "cross_protocol.blocked"
    "Client {client} was disconnected for sending HTTP (such as POST or Host:) to the RESP port; this may be a \
     cross-protocol attack"
    CrossProtocolBlocked {
        client: SocketAddr as "client.address",
        client_id: u64 as "hypercache.client.id",
    };
}
