//! Accepts RESP connections and assigns them to the I/O threads round-robin.

use std::future::poll_fn;
use std::io;
use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hypercache_config as config;
use hypercache_session::session::Port;
use hypercache_telemetry::events::connection::{ConnectionAcceptFailed, ConnectionRefused};
use hypercache_telemetry::{Event, Peer};
use socket2::{Domain, Protocol, SockRef, Socket, TcpKeepalive, Type};
use tokio::io::Interest;
use tokio::net::TcpListener;

use crate::assignments::Assignment;
use crate::connection::Admission;
use crate::unix_socket::{SocketFile, UnixSocket};
use crate::worker::{Arrival, Worker};
use crate::{Shared, adaptation};

/// The pause after `accept` fails for lack of descriptors or memory. Retrying sooner only wastes CPU time.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// Redis's error for a remote client in protected mode, with HyperCache's remedies.
const PROTECTED_MODE: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is enabled and no password is set \
for the default user. In this mode connections are only accepted from the loopback interface. If you want to connect from \
external computers you may adopt one of the following solutions: 1) Set a password: with security.requirepass_file in the \
configuration, HYPERCACHE_REQUIREPASS_FILE or --requirepass-file, or with 'CONFIG SET requirepass' from the loopback interface. \
2) Disable protected mode with 'CONFIG SET protected-mode no' from the loopback interface, or with '--protected-mode no' at the \
next start, however MAKE SURE the node is not publicly accessible from internet if you do so.\r\n";

/// A listening socket.
struct Source {
    /// It only reports readiness. Tokio's listeners would register each connection with the accepting thread.
    socket: tokio::net::TcpStream,
    port: Port,
    unix: Option<SocketFile>,
}

impl Source {
    /// The next connection and its peer. A client of the Unix socket is local, and has the address 127.0.0.1:0.
    ///
    /// That client also gets a `TcpStream`. A connection is only read, written and shut down, which are the same system
    /// calls for both families. Sharing the type avoids another instantiation of the connection loop.
    fn poll_accept(&self, cx: &mut Context<'_>) -> Poll<io::Result<(TcpStream, SocketAddr)>> {
        loop {
            ready!(self.socket.poll_read_ready(cx))?;
            match self.socket.try_io(Interest::READABLE, || SockRef::from(&self.socket).accept()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                accepted => {
                    let (socket, peer) = accepted?;
                    let (stream, peer) =
                        (TcpStream::from(socket), peer.as_socket().unwrap_or(Peer::UNIX_SOCKET_ADDRESS));
                    return Poll::Ready(stream.set_nonblocking(true).map(|()| (stream, peer)));
                }
            }
        }
    }
}

/// The listening sockets and their I/O threads.
pub struct Listener {
    /// Must not be empty when `serve` runs.
    sockets: Vec<Source>,
    workers: Vec<Worker>,
    /// Whether connections are rebalanced between threads.
    adapts: bool,
    /// How long connections may take to finish when the node stops.
    drain: Duration,
    shared: Arc<Shared>,
}

impl Listener {
    /// Starts the I/O threads. Connections are accepted only by `serve`.
    pub fn new(
        network: &config::Network,
        shared: Arc<Shared>,
        tcp: impl IntoIterator<Item = (TcpListener, Port)>,
        unix: Option<UnixSocket>,
    ) -> io::Result<Self> {
        let source = |socket: Socket, port, unix| {
            Ok(Source { socket: tokio::net::TcpStream::from_std(socket.into())?, port, unix })
        };
        let tcp = tcp.into_iter().map(|(socket, port)| source(socket.into_std()?.into(), port, None));
        let unix = unix.map(|(socket, file)| source(socket, Port::Ordinary, Some(file)));
        let sockets = tcp.chain(unix).collect::<io::Result<_>>()?;
        let workers = Worker::start_all(network.io_threads, &shared, network.shutdown_timeout)?;
        let adapts = network.adaptive_io_threads && workers.len() > 1;
        Ok(Self { sockets, workers, adapts, drain: network.shutdown_timeout, shared })
    }

    /// The next connection, and the index of its socket. The sockets take turns at being polled first, so that a busy
    /// socket cannot starve another.
    async fn accept(&self, turn: usize) -> (usize, io::Result<(TcpStream, SocketAddr)>) {
        poll_fn(|cx| {
            let order = (0..self.sockets.len()).map(|step| (turn + step) % self.sockets.len());
            let mut polled = order.map(|at| self.sockets[at].poll_accept(cx).map(|accepted| (at, accepted)));
            polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
        })
        .await
    }

    /// Accepts connections until the node stops. Returns the I/O threads, which the caller joins.
    pub async fn serve(mut self) -> Vec<Worker> {
        let mut stopping = self.shared.stopping.clone();
        // The tasks in this set are aborted when this function returns.
        let mut tasks = tokio::task::JoinSet::new();
        if self.adapts {
            let threads = self.workers.iter().map(|worker| worker.id).collect();
            tasks.spawn(adaptation::watch(Arc::clone(&self.shared.assignments), threads));
        }
        for number in 0.. {
            let (source, accepted) = tokio::select! {
                accepted = self.accept(number) => accepted,
                _ = stopping.wait_for(|stopping| *stopping) => break,
            };
            match accepted {
                Ok(accepted) => self.admit(source, accepted, self.shared.assignments.assign(number)),
                Err(error) => {
                    self.report_failure(&error);
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
        // A connection checks for a shutdown when it is woken, and a new connection checks before it does anything
        // else.
        self.shared.node.clients.all().iter().for_each(|client| client.wake());
        self.workers
    }

    fn report_failure(&self, error: &io::Error) {
        let message = &error.to_string();
        ConnectionAcceptFailed { protocol: "resp", message }.emit();
        self.shared.node.clients.note_refusal(None, "accept_failed", message);
    }

    fn admit(&mut self, source: usize, (stream, address): (TcpStream, SocketAddr), assignment: Assignment) {
        let Source { port, unix, .. } = &self.sockets[source];
        let limit = self.shared.node.settings.max_connections();
        let local = if unix.is_some() { address } else { stream.local_addr().unwrap_or(address) };
        let refused = |reason| {
            ConnectionRefused { client: address, reason, limit, protocol: "resp" }.emit();
            self.shared.node.clients.note_refusal(Some(address), reason, "");
        };
        if self.shared.node.authenticator.rejects_address(address.ip()) {
            refused("protected_mode");
            drop((&stream).write(PROTECTED_MODE));
            return;
        }
        let Some(registration) = self.shared.node.clients.register(address, local, limit) else {
            refused("max_connections");
            // Best effort: the listener never waits for a rejected client.
            drop((&stream).write(TOO_MANY_CLIENTS));
            return;
        };
        if let Some(file) = unix {
            registration.client().unix_socket.get_or_init(|| file.path.to_string_lossy().into());
        } else if let Err(error) = self.prepare(&stream) {
            ConnectionAcceptFailed { protocol: "resp", message: &error.to_string() }.emit();
            return;
        }
        let admission = Admission { registration, port: *port, assignment };
        // If the thread has exited, this drops the registration.
        drop(self.free_worker(assignment.thread).connections.send(Arrival::Accepted(stream, admission)));
    }

    /// The thread with this number, or another thread if a long-running script occupies that thread. A new client must
    /// still get `BUSY` and be able to stop the node.
    fn free_worker(&mut self, number: usize) -> &Worker {
        if !self.workers[number].is_held(&self.shared) {
            return &self.workers[number];
        }
        if self.workers.len() == 1 {
            match Worker::start_spare(&self.workers, &self.shared, self.drain) {
                Ok(spare) => self.workers.push(spare),
                Err(error) => self.report_failure(&error),
            }
        }
        &self.workers[(number + 1) % self.workers.len()]
    }

    fn prepare(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        if let Some(interval) = self.shared.node.settings.tcp_keepalive() {
            // Linux accepts 1 to 32767 whole seconds for both.
            let [idle, retry] =
                [interval, interval / 3].map(|it| Duration::from_secs(it.as_secs().clamp(1, 32_767)));
            let probes = TcpKeepalive::new().with_time(idle).with_interval(retry);
            SockRef::from(stream).set_tcp_keepalive(&probes)?;
        }
        Ok(())
    }
}

/// Binds a listening socket with `SO_REUSEADDR` and the given backlog.
pub fn bind(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    bind_with(address, backlog, false)
}

/// As [`bind`]. With `only_v6`, an IPv6 wildcard leaves IPv4 to another socket on the same port.
pub fn bind_with(address: SocketAddr, backlog: u32, only_v6: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if only_v6 && address.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    TcpListener::from_std(socket.into())
}
