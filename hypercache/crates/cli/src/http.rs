//! The HTTP client of the subcommands: a blocking wrapper around `tls::http`, with a timeout on every step.

mod endpoint;
#[cfg(test)]
pub(super) mod tests;

use std::io;
use std::io::Read;
use std::time::{Duration, Instant};

use bytes::Bytes;
pub use endpoint::{AuthFlags, Endpoint, TlsFlags};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::{Request, StatusCode, header};
use hypercache_tls::{explain, http};
use tokio::runtime::Runtime;
use tokio::time::{timeout, timeout_at};

/// The message for a response that cannot have come from a node.
pub const UNEXPECTED: &str = "unexpected response; is this the HTTP port of a HyperCache node?";
/// The message for status 401.
pub const UNAUTHORIZED: &str = "authentication failed; check --user and --password-file";

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the request timed out")]
    TimedOut,
    #[error("{0}; is the node running?")]
    Unreachable(String),
    /// The peer does not speak HTTP.
    #[error("{UNEXPECTED}")]
    NotHttp,
    #[error("this node accepts only TLS; use https:// in --url")]
    NeedsTls,
    #[error(transparent)]
    Other(http::Error),
}

impl From<http::Error> for Error {
    fn from(error: http::Error) -> Self {
        match error {
            http::Error::Connect(reason) => Self::Unreachable(reason),
            http::Error::Http(error) if error.is_parse() => Self::NotHttp,
            other => Self::Other(other),
        }
    }
}

/// A client for one endpoint. It connects on the first request and reuses the connection.
pub struct Client {
    runtime: Runtime,
    endpoint: Endpoint,
    timeout: Duration,
    connection: Option<http::Client>,
}

impl Client {
    pub fn new(endpoint: Endpoint, timeout: Duration) -> Result<Self, String> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| format!("cannot start the runtime: {error}"))?;
        Ok(Self { runtime, endpoint, timeout, connection: None })
    }

    pub fn url(&self) -> &str {
        &self.endpoint.url
    }

    /// Makes the next request use a new connection.
    pub fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Sends a request to the endpoint's URL followed by `path`, and waits for the response's headers.
    pub fn send(&mut self, method: &str, path: &str, body: Bytes) -> Result<Response<'_>, Error> {
        let deadline = Instant::now() + self.timeout;
        let Endpoint { url, tls, authorization } = &self.endpoint;
        let mut request = Request::builder()
            .method(method)
            .uri(format!("{url}{path}"))
            .header(header::USER_AGENT, "hypercache");
        if let Some(authorization) = authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(body).map_err(|_| http::Error::InvalidUrl)?;
        // After an error, the next request reads the certificates again.
        let mut connection = self.connection.take().map_or_else(|| http::Client::new(url, tls), Ok)?;
        let sent =
            self.runtime.block_on(async { timeout_at(deadline.into(), connection.send(request)).await });
        let response = sent.map_err(|_| Error::TimedOut)??;
        self.connection = Some(connection);
        let status = response.status();
        // A node's other errors are JSON.
        let needs_tls = status == StatusCode::BAD_REQUEST
            && url.starts_with("http://")
            && response.headers().get(header::CONTENT_TYPE).is_some_and(|it| it == "text/plain");
        let response =
            Response { status, client: self, deadline, body: response.into_body(), chunk: Bytes::new() };
        match needs_tls {
            false => Ok(response),
            true if response.body_prefix(100).ends_with(b"use https://.\n") => Err(Error::NeedsTls),
            true => Err(Error::NotHttp),
        }
    }

    /// Sends a request without a body to the endpoint's URL. Returns `Ok(Err(_))` with a description
    /// if the peer accepted the connection but is not an HTTP server.
    ///
    /// # Errors
    /// The node is unreachable, or did not respond within the timeout.
    pub fn probe(&mut self, method: &str) -> Result<Result<Response<'_>, &'static str>, String> {
        match self.send(method, "", Bytes::new()) {
            Ok(response) => Ok(Ok(response)),
            Err(Error::NotHttp) => Ok(Err("the response is not HTTP")),
            Err(Error::Other(http::Error::Http(error))) => match std::error::Error::source(&error) {
                Some(cause) if cause.is::<io::Error>() => {
                    Err(format!("cannot read the response: {}", explain(cause)))
                }
                _ => Ok(Err("the connection closed without a response")),
            },
            Err(error) => Err(error.to_string()),
        }
    }
}

/// A response whose body is still arriving. [`Read`] streams the body, and applies the timeout to each read.
pub struct Response<'a> {
    pub status: StatusCode,
    client: &'a Client,
    /// When the request's timeout expires.
    deadline: Instant,
    body: Incoming,
    /// Received bytes that have not been read yet.
    chunk: Bytes,
}

impl Response<'_> {
    /// Returns up to `limit` bytes of the body. If the connection fails or the request's timeout expires,
    /// returns what has arrived, because the status may be all that the caller needs.
    pub fn body_prefix(mut self, limit: usize) -> Vec<u8> {
        let mut bytes = self.chunk.to_vec();
        self.client.runtime.block_on(async {
            while bytes.len() < limit
                && Instant::now() < self.deadline
                && let Ok(Some(Ok(frame))) = timeout_at(self.deadline.into(), self.body.frame()).await
            {
                bytes.extend_from_slice(&frame.into_data().unwrap_or_default());
            }
        });
        bytes.truncate(limit);
        bytes
    }
}

impl Read for Response<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty() {
            let (client, body) = (self.client, &mut self.body);
            let next = client.runtime.block_on(async { timeout(client.timeout, body.frame()).await })?;
            let Some(frame) = next else { return Ok(0) };
            let frame = frame.map_err(|error| io::Error::other(http::Error::Http(error)))?;
            self.chunk = frame.into_data().unwrap_or_default();
        }
        let part = self.chunk.split_to(buffer.len().min(self.chunk.len()));
        buffer[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}
