//! A blocking HTTP client that reuses its connection, streams responses and retries during a failover.

use std::io;
use std::io::Read;
use std::time::Duration;
use std::time::Instant;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http_body_util::BodyExt as _;
use http_body_util::Full;
use hyper::StatusCode;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::client::conn::http1::SendRequest;
use hyper::header;
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::io::AsyncRead;
use tokio::io::AsyncWrite;
use tokio::runtime::Runtime;
use tokio::time::timeout;

use crate::cli::remote::Node;
use crate::cli::request::Place;
use crate::persistence::backup::inventory::Inventory;

/// The pause before another attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait for a snapshot, which can take minutes on a busy node.
const BUSY_TIMEOUT: Duration = Duration::from_secs(3600);
/// A connection that was idle for longer is replaced, because the node may be about to close it.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);
/// The most that is read of an error response.
const PROBLEM_BYTES_MAX: u64 = 64 << 10;

/// Why a request failed.
#[derive(Debug)]
pub enum Failure {
    /// Another attempt would fail too.
    Permanent(String),
    /// The cluster or the network may recover.
    Transient(String),
    /// A snapshot, full sync or backup must finish first.
    Busy(String),
}

impl Failure {
    /// The explanation for the operator.
    pub fn into_message(self) -> String {
        let (Self::Permanent(message) | Self::Transient(message) | Self::Busy(message)) = self;
        message
    }
}

/// A connection to one node.
pub struct Client {
    runtime: Runtime,
    place: Place,
    authorization: Option<String>,
    timeout: Duration,
    wait: Duration,
    /// The open connection, and when its last request began.
    connection: Option<(SendRequest<Full<Bytes>>, Instant)>,
    /// Until the node has responded once, a network error probably means a wrong address and is not retried.
    has_responded: bool,
}

impl Client {
    /// Reads the password. The first request connects.
    pub fn new(node: &Node) -> Result<Self, String> {
        let access = &node.access;
        let url = node.url.as_deref().map(|url| url.trim_end_matches('/'));
        let authorization = match &access.password_file {
            None => None,
            Some(file) => {
                let text = std::fs::read_to_string(file).map_err(super::about(file))?;
                let credentials = format!("{}:{}", access.user, text.trim_end_matches(['\r', '\n']));
                Some(format!("Basic {}", BASE64_STANDARD.encode(credentials)))
            }
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Ok(Self {
            runtime: runtime.map_err(|error| format!("cannot start the runtime: {error}"))?,
            place: Place::new(url, "", &access.tls).map_err(|errors| errors.to_string())?,
            authorization,
            timeout: access.timeout,
            wait: access.wait,
            connection: None,
            has_responded: false,
        })
    }

    /// Fetches the inventory.
    pub fn inventory(&mut self) -> Result<Inventory, String> {
        self.retry("cannot list the stores", |client| {
            let mut json = Vec::new();
            let mut response = client.send("GET", "/api/admin/inventory", Bytes::new())?;
            response.read_to_end(&mut json).map_err(|error| Failure::Transient(error.to_string()))?;
            serde_json::from_slice(&json).map_err(|_| Failure::Permanent(UNEXPECTED.to_owned()))
        })
    }

    /// Repeats an idempotent operation until it succeeds or `--wait` has passed since its first failure.
    pub fn retry<T>(
        &mut self,
        context: &str,
        mut attempt: impl FnMut(&mut Self) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let (mut failing_since, mut busy_since, mut reported) = (None, None, String::new());
        loop {
            let (message, since, limit) = match attempt(self) {
                Ok(value) => return Ok(value),
                Err(Failure::Permanent(message)) => return Err(format!("{context}: {message}")),
                Err(Failure::Transient(message)) => {
                    self.connection = None;
                    (message, &mut failing_since, self.wait)
                }
                Err(Failure::Busy(message)) => (message, &mut busy_since, self.wait.max(BUSY_TIMEOUT)),
            };
            if since.get_or_insert_with(Instant::now).elapsed() >= limit {
                return Err(format!("{context}: {message}"));
            }
            if reported != message {
                eprintln!("retrying: {context}: {message}");
                reported = message;
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    /// Sends a request and returns the body of a successful response.
    pub fn send(&mut self, method: &str, path: &str, body: Bytes) -> Result<ResponseBody<'_>, Failure> {
        let response = self.exchange(method, path, body).map_err(|reason| {
            let message = format!("{}: {reason}", self.place.url);
            if self.has_responded { Failure::Transient(message) } else { Failure::Permanent(message) }
        })?;
        self.has_responded = true;
        let status = response.status();
        let body = ResponseBody { client: self, incoming: response.into_body(), chunk: Bytes::new() };
        if status.is_success() { Ok(body) } else { Err(refusal(status, body)) }
    }

    fn exchange(
        &mut self,
        method: &str,
        path: &str,
        body: Bytes,
    ) -> Result<hyper::Response<Incoming>, String> {
        let (host, prefix) = self.place.host_and_path()?;
        let mut request = hyper::Request::builder()
            .method(method)
            .uri(format!("{}{path}", prefix.trim_end_matches('/')))
            .header(header::HOST, host)
            .header(header::USER_AGENT, "hypercache");
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
        let open = self.connection.take().filter(|(_, used)| used.elapsed() < IDLE_TIME_MAX);
        let exchange = async {
            let mut open = open.map(|(sender, _)| sender);
            if let Some(sender) = &mut open
                && sender.ready().await.is_err()
            {
                open = None;
            }
            let mut sender = match open {
                Some(sender) => sender,
                None => self.connect().await?,
            };
            let response = sender.send_request(request).await.map_err(|error| explain(&error))?;
            Ok::<_, String>((sender, response))
        };
        let exchanged = self.runtime.block_on(async { timeout(self.timeout, exchange).await });
        let (sender, response) = exchanged.map_err(|_| "the request timed out".to_owned())??;
        self.connection = Some((sender, Instant::now()));
        Ok(response)
    }

    async fn connect(&self) -> Result<SendRequest<Full<Bytes>>, String> {
        let (socket, tls) = self.place.connect(self.timeout)?;
        let configured = socket.set_nonblocking(true).and_then(|()| socket.set_nodelay(true));
        let socket = configured.and_then(|()| tokio::net::TcpStream::from_std(socket));
        let socket = socket.map_err(|error| error.to_string())?;
        let Some((config, name)) = tls else { return handshake(socket).await };
        let stream = tokio_rustls::TlsConnector::from(config).connect(name, socket).await;
        handshake(stream.map_err(|error| format!("the TLS handshake failed: {error}"))?).await
    }
}

const UNEXPECTED: &str = "unexpected response; is this the HTTP port of a HyperCache node?";

async fn handshake<S>(stream: S) -> Result<SendRequest<Full<Bytes>>, String>
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) =
        http1::handshake(TokioIo::new(stream)).await.map_err(|error| explain(&error))?;
    // Its errors reach the requests.
    tokio::spawn(connection);
    Ok(sender)
}

fn explain(error: &hyper::Error) -> String {
    match std::error::Error::source(error) {
        _ if error.is_parse() => UNEXPECTED.to_owned(),
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}

fn refusal(status: StatusCode, body: ResponseBody<'_>) -> Failure {
    let mut text = Vec::new();
    // The status is enough if the body is unreadable.
    drop(body.take(PROBLEM_BYTES_MAX).read_to_end(&mut text));
    let problem: Value = serde_json::from_slice(&text).unwrap_or_default();
    let detail = problem["detail"].as_str().map_or_else(|| String::from_utf8_lossy(&text), Into::into);
    let detail: String = detail.chars().filter(|character| !character.is_control()).take(500).collect();
    let message = format!("{detail} (HTTP {})", status.as_u16());
    match (status.as_u16(), problem["code"].as_str()) {
        (401, _) => Failure::Permanent("authentication failed; check --user and --password-file".to_owned()),
        (404, Some("NOT_FOUND")) => Failure::Permanent("the node runs an older build; upgrade it".to_owned()),
        (409, Some("RUNNING")) => Failure::Busy(detail),
        (408 | 502..=504, _) => Failure::Transient(message),
        _ => Failure::Permanent(message),
    }
}

/// The body of a response, read as it arrives.
pub struct ResponseBody<'a> {
    client: &'a Client,
    incoming: Incoming,
    chunk: Bytes,
}

impl Read for ResponseBody<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let (client, incoming) = (self.client, &mut self.incoming);
            let next = client.runtime.block_on(async { timeout(client.timeout, incoming.frame()).await })?;
            let Some(frame) = next else { return Ok(0) };
            self.chunk =
                frame.map_err(|error| io::Error::other(explain(&error)))?.into_data().unwrap_or_default();
        }
        let part = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}
