//! Events about the node's startup and shutdown.

use std::net::SocketAddr;

use crate::catalogue;
use crate::changes::ChangeKind;
use crate::event::events;

events! {
    WARN Node ["process"] ["info"] unknown "debug.logged"
    "A client sent DEBUG LOG" [": {message}"]
    DebugLogged<'a> {
        message: &'a str as "error.message",
    };

    /// The process has started, and telemetry is initialized.
    INFO Node ["process"] ["start"] success "node.started"
    "HyperCache {version} started with {stores:#}"
    NodeStarted<'a> {
        version: &'a str as "hypercache.version",
        config_file: Option<&'a str> as "hypercache.config.file",
        stores: usize as "hypercache.stores",
        io_threads: usize as "hypercache.io_threads",
    } => |e| catalogue::BUILD_INFO.of(&[e.version]).set(1.0);

    INFO Node ["network"] ["start"] success "listener.bound"
    "This node listens for {protocol} on {address}"
    ListenerBound<'a> {
        protocol: &'a str as "network.protocol",
        address: SocketAddr as "server.address",
    };

    /// All listeners are open, and the node serves commands.
    INFO Node ["process"] ["start"] success "node.ready"
    "This node is ready after {duration_ns}"
    NodeReady {
        /// Since the process started.
        duration_ns: u64 as "event.duration",
    }
    changes |_it| ChangeKind::Start.of("", "");

    INFO Node ["process"] ["end"] success "node.stopping"
    "This node is stopping ({reason}) with {connections:#} open"
    NodeStopping<'a> {
        /// The signal or command that requested it.
        reason: &'a str as "event.reason",
        connections: usize as "hypercache.connections",
    };

    /// The last line of a clean shutdown.
    INFO Node ["process"] ["end"] success "node.stopped"
    "This node stopped in {duration_ns}"
    NodeStopped {
        /// Since the shutdown began.
        duration_ns: u64 as "event.duration",
        connections_cut: usize as "hypercache.connections_cut",
    };

    ERROR Node ["process"] ["error"] failure "node.start_failed"
    "This node failed to start" [": {message}"]
    NodeStartFailed<'a> {
        message: &'a str as "error.message",
    };

    /// The request that the thread was serving fails, and the node continues.
    ERROR Node ["process"] ["error"] failure "panic.caught"
    "Thread {thread} panicked at {location}" [": {message}"]
    PanicCaught<'a> {
        message: &'a str as "error.message",
        /// File and line.
        location: &'a str as "error.location",
        thread: &'a str as "process.thread.name",
    } => |_e| catalogue::PANICS.of(&[]).increment(1);
}
