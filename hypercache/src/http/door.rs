//! Accepts HTTP connections and serves them until the node stops.

use std::convert::Infallible;
use std::future::poll_fn;
use std::io;
use std::io::Write;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::task::Poll;
use std::time::Duration;
use std::time::Instant;

use axum::Router;
use axum::body::Body;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::rt::TokioTimer;
use tokio::io::AsyncRead;
use tokio::io::AsyncWrite;
use tokio::net::TcpListener;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower::ServiceExt;

use crate::client::overload::Overload;
use crate::http::HttpState;
use crate::http::routes;
use crate::http::trace::Peer;
use crate::http::wire::Wire;
use crate::telemetry::Event;
use crate::telemetry::events::connection::ConnectionAcceptFailed;
use crate::telemetry::events::connection::ConnectionClosed;
use crate::telemetry::events::connection::ConnectionOpened;
use crate::telemetry::events::connection::ConnectionRefused;
use crate::telemetry::events::connection::ProtocolViolated;
use crate::telemetry::events::tls::HandshakeCompleted;
use crate::telemetry::events::tls::HandshakeFailed;
use crate::telemetry::nanoseconds;
use crate::tls::door::Opened;
use crate::tls::door::agreed;

/// How long a client may take to send its headers, and a connection may idle between two requests.
const HEADER_TIME_MAX: Duration = Duration::from_secs(30);
/// How long a client may take nothing of an answer that is ready.
const STALL_TIME_MAX: Duration = Duration::from_secs(30);
/// Bytes of headers at the most.
const HEADER_BYTES_MAX: usize = 64 * 1024;
/// Pause after an accept that failed for want of descriptors or memory.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);
/// What a client is told when there are too many.
const TOO_MANY_CLIENTS: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\nretry-after: 1\r\ncontent-length: 0\r\n\r\n";

/// What a client is told that does not encrypt where it has to.
const ENCRYPT: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-type: text/plain\r\ncontent-length: 44\r\n\r\n\
                         this port accepts only HTTPS; use https://.\n";

/// How much there is to do at a door.
#[derive(Debug, Default)]
pub struct Load {
    /// Connections that are open.
    pub open: AtomicUsize,
    /// Whether the threads refuse work.
    pub overload: Overload,
}

/// The open door.
pub struct Door {
    /// Never empty.
    sockets: Vec<TcpListener>,
    state: Arc<HttpState>,
    router: Router,
}

impl Door {
    /// A door at a socket that is bound already.
    pub fn new(socket: TcpListener, state: Arc<HttpState>) -> Self {
        let router = routes::router(Arc::clone(&state));
        Self { sockets: vec![socket], state, router }
    }

    /// Also serves these sockets.
    #[must_use]
    pub fn with_sockets(mut self, sockets: impl IntoIterator<Item = TcpListener>) -> Self {
        self.sockets.extend(sockets);
        self
    }

    /// Serves until the node stops; then requests under way have `drain` to finish.
    pub async fn serve(mut self, drain: Duration) {
        let mut stopping = self.state.stopping.clone();
        let mut open = JoinSet::new();
        let mut watch = JoinSet::new();
        if let Some(limit) = self.state.settings.max_queue_delay() {
            let state = Arc::clone(&self.state);
            // It ends with the door.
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
                    turn_away(stream);
                }
                Ok((stream, client)) => {
                    open.spawn(connection(stream, client, self.router.clone(), Arc::clone(&self.state)));
                }
                Err(error) => {
                    ConnectionAcceptFailed { protocol: "http", message: &error.to_string() }.emit();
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

/// Notes a connection for as long as it lives, also when what it serves panics.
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

/// Finds out whether a client encrypts, and serves it until it ends.
async fn connection(stream: TcpStream, client: SocketAddr, router: Router, state: Arc<HttpState>) {
    let local = stream.local_addr().unwrap_or(client);
    if let Err(error) = prepare(&stream) {
        ConnectionAcceptFailed { protocol: "http", message: &error.to_string() }.emit();
        return;
    }
    let Some(door) = state.tls.now().http().cloned() else {
        return serve(stream, (client, local), router, state).await;
    };
    let mut stopping = state.stopping.clone();
    let given_up = async {
        tokio::select! {
            () = tokio::time::sleep(HEADER_TIME_MAX) => {}
            () = stopped(&mut stopping) => {}
        }
    };
    match door.open(stream, ENCRYPT, given_up).await {
        Ok(Opened::Plain(stream)) => serve(stream, (client, local), router, state).await,
        Ok(Opened::Encrypted(stream)) => {
            let (version, cipher) = agreed(&stream);
            HandshakeCompleted { protocol: "http", client, version, cipher: &cipher }.emit();
            Box::pin(serve(stream, (client, local), router, state)).await;
        }
        Ok(Opened::Nothing) => {}
        Err(failure) => {
            HandshakeFailed { protocol: "http", client, reason: failure.reason, message: &failure.message }
                .emit();
        }
    }
}

async fn serve<S>(stream: S, (client, local): (SocketAddr, SocketAddr), router: Router, state: Arc<HttpState>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let mut stopping = state.stopping.clone();
    let mut open = Open::new(state, client);
    let peer = Peer { client, local, client_id: open.client_id, known: Arc::default() };
    let requests = Arc::clone(&open.requests);
    let service = service_fn(move |mut request: hyper::Request<Incoming>| {
        requests.fetch_add(1, Relaxed);
        request.extensions_mut().insert(peer.clone());
        let router = router.clone();
        async move {
            Ok::<_, Infallible>(
                router.oneshot(request.map(Body::new)).await.unwrap_or_else(|never| match never {}),
            )
        }
    });
    let wire = Wire::new(stream, Arc::clone(open.state.telemetry.meters()), STALL_TIME_MAX);
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIME_MAX)
        .max_buf_size(HEADER_BYTES_MAX)
        .serve_connection(TokioIo::new(wire), service);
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
    }
    if open.reason != "shutdown" {
        open.reason = ended.map_or_else(|error| why(&error), |()| "client");
    }
}

/// Why a connection ended, as a label of a metric.
fn why(error: &hyper::Error) -> &'static str {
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

/// Told if it can be told at once; nobody waits for a client that is turned away.
fn turn_away(stream: TcpStream) {
    if let Ok(mut stream) = stream.into_std() {
        drop(stream.write(TOO_MANY_CLIENTS));
    }
}

/// Waits until the node stops. The guard that the wait yields must not be held across other waits.
async fn stopped(stopping: &mut watch::Receiver<bool>) {
    drop(stopping.wait_for(|stopping| *stopping).await);
}

fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)
}
