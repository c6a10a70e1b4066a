//! Accepts HTTP connections and serves them until the node stops.

use std::future::poll_fn;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::Poll;
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hypercache_session::Client;
use hypercache_session::overload::Overload;
use hypercache_telemetry::events::connection::{
    ConnectionAcceptFailed, ConnectionClosed, ConnectionOpened, ConnectionRefused, ProtocolViolated,
};
use hypercache_telemetry::events::tls::{HandshakeCompleted, HandshakeFailed};
use hypercache_telemetry::{Event, nanoseconds};
use hypercache_tls::acceptor::{Opened, negotiated};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower::ServiceExt;

use crate::HttpState;
use crate::metered_stream::MeteredStream;
use crate::trace::Peer;

/// How long a client may take to send its headers, and how long a connection may idle between requests.
const HEADER_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a client may go without reading any of a pending response.
const STALL_TIME_MAX: Duration = Duration::from_secs(30);
const HEADER_BYTES_MAX: usize = 64 * 1024;
/// The pause after `accept` fails for lack of file descriptors or memory.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// The response when the connection limit is reached.
const TOO_MANY_CLIENTS: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";

/// The response to a plaintext request when TLS is required.
const HTTPS_REQUIRED: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\ncontent-length: 44\r\n\r\n\
                         this port accepts only HTTPS; use https://.\n";

/// The number of open connections and the overload state of the HTTP server.
#[derive(Debug, Default)]
pub struct Load {
    pub open: AtomicUsize,
    pub overload: Overload,
}

pub struct HttpServer {
    /// Never empty.
    sockets: Vec<TcpListener>,
    state: Arc<HttpState>,
    router: Router,
}

impl HttpServer {
    pub fn new(socket: TcpListener, state: Arc<HttpState>, router: Router) -> Self {
        Self { sockets: vec![socket], state, router }
    }

    /// Also serves these sockets.
    #[must_use]
    pub fn with_sockets(mut self, sockets: impl IntoIterator<Item = TcpListener>) -> Self {
        self.sockets.extend(sockets);
        self
    }

    /// Serves until the node stops, and then gives in-flight requests `drain` to finish.
    #[inline(never)]
    pub fn spawn(self, drain: Duration) -> tokio::task::JoinHandle<()> {
        tokio::spawn(self.serve(drain))
    }

    async fn serve(mut self, drain: Duration) {
        let mut stopping = self.state.stopping.clone();
        let mut open = JoinSet::new();
        let mut watch = JoinSet::new();
        if let Some(limit) = self.state.settings.max_queue_delay() {
            let state = Arc::clone(&self.state);
            // The task is aborted when `serve` returns.
            watch.spawn(async move { state.load.overload.watch(limit).await });
        }
        loop {
            // The sockets take turns at being polled first, so that a busy one starves no other.
            self.sockets.rotate_left(1);
            let accept = poll_fn(|cx| {
                let mut polled = self.sockets.iter().map(|socket| socket.poll_accept(cx));
                polled.find(Poll::is_ready).unwrap_or(Poll::Pending)
            });
            let accepted = tokio::select! {
                accepted = accept => accepted,
                Some(_) = open.join_next() => continue,
                () = stopped(&mut stopping) => break,
            };
            let limit = self.state.settings.max_connections();
            match accepted {
                Ok((stream, client)) if open.len() >= limit => {
                    ConnectionRefused { client, reason: "max_connections", limit, protocol: "http" }.emit();
                    self.state.clients.note_refusal(Some(client), "max_http_connections", "");
                    reject(stream);
                }
                Ok((stream, client)) => {
                    open.spawn(connection(stream, client, self.router.clone(), Arc::clone(&self.state)));
                }
                Err(error) => {
                    let message = &error.to_string();
                    ConnectionAcceptFailed { protocol: "http", message }.emit();
                    self.state.clients.note_refusal(None, "accept_failed", message);
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
        drop(self.sockets);
        let all = async { while open.join_next().await.is_some() {} };
        if tokio::time::timeout(drain, all).await.is_err() {
            open.shutdown().await;
        }
    }
}

/// Counts and logs a connection for its lifetime, even if a handler panics.
struct Open {
    state: Arc<HttpState>,
    client: SocketAddr,
    client_id: u64,
    since: Instant,
    reason: &'static str,
    requests: Arc<AtomicU64>,
}

impl Open {
    fn new(state: Arc<HttpState>, client: SocketAddr) -> Self {
        let client_id = state.clients.next_id();
        state.load.open.fetch_add(1, Relaxed);
        ConnectionOpened { protocol: "http", client, client_id }.emit();
        Self { state, client, client_id, since: Instant::now(), reason: "io_error", requests: Arc::default() }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.state.load.open.fetch_sub(1, Relaxed);
        ConnectionClosed {
            protocol: "http",
            client: self.client,
            client_id: self.client_id,
            reason: self.reason,
            duration_ns: nanoseconds(self.since.elapsed()),
            commands: self.requests.load(Relaxed),
        }
        .emit();
    }
}

/// Detects whether the client uses TLS, and serves the connection until it closes.
async fn connection(stream: TcpStream, client: SocketAddr, router: Router, state: Arc<HttpState>) {
    let local = stream.local_addr().unwrap_or(client);
    if let Err(error) = stream.set_nodelay(true) {
        ConnectionAcceptFailed { protocol: "http", message: &error.to_string() }.emit();
        return;
    }
    let Some(acceptor) = state.tls.now().http().cloned() else {
        return serve(Box::new(stream), (client, local), false, router, state).await;
    };
    let mut stopping = state.stopping.clone();
    let deadline = async {
        tokio::select! {
            () = tokio::time::sleep(HEADER_TIME_MAX) => {}
            () = stopped(&mut stopping) => {}
        }
    };
    match acceptor.open(stream, HTTPS_REQUIRED, deadline).await {
        Ok(Opened::Plain(stream)) => serve(Box::new(stream), (client, local), false, router, state).await,
        Ok(Opened::Encrypted(stream)) => {
            let (version, cipher) = negotiated(&stream);
            HandshakeCompleted { protocol: "http", client, version, cipher: &cipher }.emit();
            serve(Box::new(stream), (client, local), true, router, state).await;
        }
        Ok(Opened::Nothing) => {}
        Err(failure) => {
            HandshakeFailed { protocol: "http", client, reason: failure.reason, message: &failure.message }
                .emit();
            state.clients.note_handshake(client, failure.reason);
        }
    }
}

/// A plain or encrypted connection. With a trait object, hyper's server is compiled only once.
trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

async fn serve(
    stream: Box<dyn Stream>,
    (client, local): (SocketAddr, SocketAddr),
    is_tls: bool,
    router: Router,
    state: Arc<HttpState>,
) {
    let mut stopping = state.stopping.clone();
    let mut open = Open::new(state, client);
    let peer = Peer { client, local, client_id: open.client_id, is_tls, logged: Arc::default() };
    let requests = Arc::clone(&open.requests);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        requests.fetch_add(1, Relaxed);
        request.extensions_mut().insert(peer.clone());
        router.clone().oneshot(request.map(Body::new))
    });
    let metered = MeteredStream::new(stream, Arc::clone(open.state.telemetry.meters()), STALL_TIME_MAX);
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIME_MAX)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(TokioIo::new(metered), service);
    let mut serving = std::pin::pin!(serving);
    let ended = tokio::select! {
        ended = serving.as_mut() => ended,
        () = stopped(&mut stopping) => {
            open.reason = "shutdown";
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = &ended
        && error.is_parse()
    {
        let (client_id, message) = (open.client_id, error.to_string());
        ProtocolViolated { protocol: "http", client, client_id, message: &message }.emit();
        open.state.clients.note_end(&Client::new(client_id, client, local), "protocol_error");
    }
    if open.reason != "shutdown" {
        open.reason = ended.map_or_else(|error| close_reason(&error), |()| "client");
    }
}

/// The close reason, as a metric label.
fn close_reason(error: &hyper::Error) -> &'static str {
    if error.is_parse() {
        "protocol_error"
    } else if error.is_timeout() {
        "idle"
    } else if error.is_incomplete_message() {
        "client"
    } else {
        "io_error"
    }
}

/// Sends the 503 response if that is possible without blocking, and closes the connection.
fn reject(stream: TcpStream) {
    if let Ok(mut stream) = stream.into_std() {
        drop(stream.write(TOO_MANY_CLIENTS));
    }
}

/// Waits until the node stops. Drops the channel's guard, which must not be held across an `await`.
async fn stopped(stopping: &mut watch::Receiver<bool>) {
    drop(stopping.wait_for(|stopping| *stopping).await);
}
