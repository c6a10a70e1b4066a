//! Accepts RESP connections and hands them to the I/O threads in turn.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use socket2::Domain;
use socket2::Protocol;
use socket2::SockRef;
use socket2::Socket;
use socket2::TcpKeepalive;
use socket2::Type;
use tokio::net::TcpListener;
use tokio::net::TcpStream;

use crate::config;
use crate::server::Shared;
use crate::server::adaptation;
use crate::server::connection::Admission;
use crate::server::seating::Seat;
use crate::server::worker::Arrival;
use crate::server::worker::Worker;
use crate::telemetry::Event;
use crate::telemetry::events::connection::ConnectionAcceptFailed;
use crate::telemetry::events::connection::ConnectionRefused;

/// Pause after an accept that failed for want of descriptors or memory; anything shorter only burns the processor.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// What Redis says when there are too many clients.
const TOO_MANY_CLIENTS: &[u8] = b"-ERR max number of clients reached\r\n";

/// What Redis says to a client of another machine while anybody could do anything, with our ways out.
const PROTECTED_MODE: &[u8] = b"-DENIED Redis is running in protected mode because protected mode is enabled and no password is set \
for the default user. In this mode connections are only accepted from the loopback interface. If you want to connect from \
external computers you may adopt one of the following solutions: 1) Set a password: with security.requirepass_file in the \
configuration, HYPERCACHE_REQUIREPASS_FILE or --requirepass-file, or with 'CONFIG SET requirepass' from the loopback interface. \
2) Disable protected mode with 'CONFIG SET protected-mode no' from the loopback interface, or with '--protected-mode no' at the \
next start, however MAKE SURE the node is not publicly accessible from internet if you do so.\r\n";

/// The open door.
pub struct Listener {
    socket: TcpListener,
    /// For clients that know clusters.
    cluster: Option<TcpListener>,
    workers: Vec<Worker>,
    /// Whether connections change threads.
    adapts: bool,
    /// How long connections may take to finish when the node stops.
    drain: Duration,
    shared: Arc<Shared>,
}

impl Listener {
    /// Starts the I/O threads for a socket that is bound already; nobody is accepted yet.
    pub fn new(socket: TcpListener, network: &config::Network, shared: Arc<Shared>) -> io::Result<Self> {
        let workers = Worker::start_all(network.io_threads, &shared, network.shutdown_timeout)?;
        let adapts = network.adaptive_io_threads && workers.len() > 1;
        Ok(Self { socket, cluster: None, workers, adapts, drain: network.shutdown_timeout, shared })
    }

    /// Has clients that know clusters come in by another socket, where there is one.
    #[must_use]
    pub fn with_cluster_port(mut self, socket: Option<TcpListener>) -> Self {
        self.cluster = socket;
        self
    }

    /// The next connection, and whether it came by the cluster port.
    async fn accept(&self) -> io::Result<((TcpStream, SocketAddr), bool)> {
        let Some(cluster) = &self.cluster else { return Ok((self.socket.accept().await?, false)) };
        tokio::select! {
            accepted = self.socket.accept() => Ok((accepted?, false)),
            accepted = cluster.accept() => Ok((accepted?, true)),
        }
    }

    /// Accepts until the node stops; the I/O threads, to be joined.
    pub async fn serve(mut self) -> Vec<Worker> {
        let mut stopping = self.shared.stopping.clone();
        // What is in it ends with this function.
        let mut beside = tokio::task::JoinSet::new();
        if self.adapts {
            let threads = self.workers.iter().map(|worker| worker.id).collect();
            beside.spawn(adaptation::watch(Arc::clone(&self.shared.seating), threads));
        }
        for number in 0.. {
            let accepted = tokio::select! {
                accepted = self.accept() => accepted,
                _ = stopping.wait_for(|stopping| *stopping) => break,
            };
            match accepted {
                Ok(((stream, address), redirected)) => {
                    self.admit(stream, (address, redirected), self.shared.seating.seat(number));
                }
                Err(error) => {
                    ConnectionAcceptFailed { protocol: "resp", message: &error.to_string() }.emit();
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
        // They look whether the node stops when they are woken. Whoever has yet to be served looks first of all.
        self.shared.clients.all().iter().for_each(|client| client.wake());
        self.workers
    }

    fn admit(&mut self, stream: TcpStream, (address, redirected): (SocketAddr, bool), seat: Seat) {
        let limit = self.shared.settings.max_connections();
        let local = stream.local_addr().unwrap_or(address);
        if self.shared.authenticator.turns_away(address.ip()) {
            ConnectionRefused { client: address, reason: "protected_mode", limit, protocol: "resp" }.emit();
            drop(stream.try_write(PROTECTED_MODE));
            return;
        }
        let Some(registration) = self.shared.clients.register(address, local, limit) else {
            ConnectionRefused { client: address, reason: "max_connections", limit, protocol: "resp" }.emit();
            // Told if it can be told at once; nobody waits for a client that is turned away.
            drop(stream.try_write(TOO_MANY_CLIENTS));
            return;
        };
        if let Err(error) = self.prepare(&stream) {
            ConnectionAcceptFailed { protocol: "resp", message: &error.to_string() }.emit();
            return;
        }
        if let Ok(stream) = stream.into_std() {
            let worker = self.free_worker(seat.thread);
            // A thread that is gone takes none: the registration then ends here.
            drop(
                worker
                    .connections
                    .send(Arrival::Accepted(stream, Admission { registration, redirected, seat })),
            );
        }
    }

    /// That of this number, unless a script keeps it for too long: whoever comes then is to hear `BUSY`, and may stop the node.
    fn free_worker(&mut self, number: usize) -> &Worker {
        if !self.workers[number].is_held(&self.shared) {
            return &self.workers[number];
        }
        if self.workers.len() == 1 {
            match Worker::start_spare(&self.workers, &self.shared, self.drain) {
                Ok(spare) => self.workers.push(spare),
                Err(error) => ConnectionAcceptFailed { protocol: "resp", message: &error.to_string() }.emit(),
            }
        }
        &self.workers[(number + 1) % self.workers.len()]
    }

    fn prepare(&self, stream: &TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        if let Some(interval) = self.shared.settings.tcp_keepalive() {
            let probes = TcpKeepalive::new().with_time(interval).with_interval(interval / 3);
            SockRef::from(stream).set_tcp_keepalive(&probes)?;
        }
        Ok(())
    }
}

/// A listening socket with the given accept queue; an address that was just given up can be taken at once.
pub fn bind(address: SocketAddr, backlog: u32) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    TcpListener::from_std(socket.into())
}
