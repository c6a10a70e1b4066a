//! The HTTP/1.1 client of the subcommands and the OTLP exporter, with or without TLS.

use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_body_util::Full;
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1;
use hyper::header::HeaderValue;
use hyper::{HeaderMap, Request, Response, Uri, header};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_util::either::Either;

use crate::client::Credentials;
use crate::explain;

/// A connection that was idle for longer is replaced, because the server may be about to close it.
const IDLE_TIME_MAX: Duration = Duration::from_secs(10);

/// Why a request got no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("expected http://host:port/path or https://host:port/path")]
    InvalidUrl,
    /// The credentials or the server's name cannot be used for TLS.
    #[error("{0}")]
    Tls(String),
    #[error("{0}")]
    Connect(String),
    #[error("the TLS handshake failed: {0}")]
    Handshake(String),
    /// The connection was closed or reset, or the peer does not speak HTTP.
    #[error("{0}{cause}", cause = cause(.0).map(|cause| format!(": {cause}")).unwrap_or_default())]
    Http(hyper::Error),
}

fn cause(error: &hyper::Error) -> Option<String> {
    std::error::Error::source(error).map(explain)
}

/// The host that an `http://` or `https://` URL names.
pub struct Server {
    /// The value of the `Host` header.
    authority: String,
    /// A name or an IP address, without brackets.
    host: String,
    port: u16,
    tls: Option<(TlsConnector, ServerName<'static>)>,
}

impl Server {
    /// Reads the credentials if the URL needs TLS. `protocols` are offered through ALPN.
    pub fn new(url: &str, credentials: &Credentials, protocols: &[&str]) -> Result<Self, Error> {
        let (mut server, is_encrypted) = Self::parse(url).ok_or(Error::InvalidUrl)?;
        if is_encrypted {
            let mut config = credentials.client().map_err(|error| Error::Tls(error.to_string()))?;
            Arc::make_mut(&mut config).alpn_protocols = protocols.iter().map(|it| (*it).into()).collect();
            let name = ServerName::try_from(server.host.clone())
                .map_err(|_| Error::Tls(format!("{} is not a valid TLS server name", server.host)))?;
            server.tls = Some((config.into(), name));
        }
        Ok(server)
    }

    fn parse(url: &str) -> Option<(Self, bool)> {
        let uri: Uri = url.parse().ok()?;
        let (is_encrypted, default_port) = match uri.scheme_str()? {
            "http" => (false, 80),
            "https" => (true, 443),
            _ => return None,
        };
        let (authority, host) = (uri.authority()?.as_str(), uri.host()?);
        if host.is_empty() || authority.contains('@') {
            return None;
        }
        // `Uri` reports an invalid port as a missing one.
        let port = if authority == host { default_port } else { uri.port_u16()? };
        let host = host.trim_matches(['[', ']']).to_owned();
        Some((Self { authority: authority.to_owned(), host, port, tls: None }, is_encrypted))
    }

    pub async fn connect(&self) -> Result<Either<TlsStream<TcpStream>, TcpStream>, Error> {
        let socket = TcpStream::connect((self.host.as_str(), self.port)).await;
        let socket = socket
            .and_then(|socket| socket.set_nodelay(true).map(|()| socket))
            .map_err(|error| Error::Connect(format!("cannot connect to {}: {error}", self.authority)))?;
        let Some((tls, name)) = &self.tls else { return Ok(Either::Right(socket)) };
        let failed = |error: io::Error| Error::Handshake(explain(&error));
        tls.connect(name.clone(), socket).await.map(Either::Left).map_err(failed)
    }
}

/// One keep-alive connection, opened on first use. It carries one request at a time.
pub struct Client {
    server: Server,
    /// The open connection, and when its last response began.
    connection: Option<(http1::SendRequest<Full<Bytes>>, Instant)>,
}

impl Client {
    pub fn new(url: &str, credentials: &Credentials) -> Result<Self, Error> {
        Ok(Self { server: Server::new(url, credentials, &[])?, connection: None })
    }

    /// Sends a request to the path of its URI, and waits for the response's headers. A task on the current runtime
    /// drives the connection.
    pub async fn send(&mut self, mut request: Request<Bytes>) -> Result<Response<Incoming>, Error> {
        let query = request.uri().query().map(|query| format!("?{query}")).unwrap_or_default();
        *request.uri_mut() =
            format!("{}{query}", request.uri().path()).parse().map_err(|_| Error::InvalidUrl)?;
        let host = HeaderValue::from_str(&self.server.authority).map_err(|_| Error::InvalidUrl)?;
        // `Host` comes first, as RFC 9110 recommends. One that the request has replaces it.
        let given = std::mem::replace(request.headers_mut(), HeaderMap::from_iter([(header::HOST, host)]));
        request.headers_mut().extend(given);
        let mut connection = self.connect().await?;
        let response = connection.send_request(request.map(Full::new)).await.map_err(Error::Http)?;
        self.connection = Some((connection, Instant::now()));
        Ok(response)
    }

    async fn connect(&mut self) -> Result<http1::SendRequest<Full<Bytes>>, Error> {
        if let Some((mut idle, used)) = self.connection.take()
            && used.elapsed() < IDLE_TIME_MAX
            && idle.ready().await.is_ok()
        {
            return Ok(idle);
        }
        let stream = TokioIo::new(self.server.connect().await?);
        let opened = http1::Builder::new().title_case_headers(true).handshake(stream).await;
        let (connection, driver) = opened.map_err(Error::Http)?;
        // The driver's errors are reported through the requests.
        tokio::spawn(driver);
        Ok(connection)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed() {
        for (url, authority, host, port, is_encrypted) in [
            ("http://127.0.0.1:9080/health/ready", "127.0.0.1:9080", "127.0.0.1", 9080, false),
            ("http://[::1]:9080", "[::1]:9080", "::1", 9080, false),
            ("http://node/x", "node", "node", 80, false),
            ("http://[::1]/x", "[::1]", "::1", 80, false),
            ("https://node/x", "node", "node", 443, true),
        ] {
            let (server, has_tls) = Server::parse(url).unwrap();
            assert_eq!(server.authority, authority);
            assert_eq!((&*server.host, server.port, has_tls), (host, port, is_encrypted));
        }
        for url in [
            "ftp://a:1/",
            "127.0.0.1:9080",
            "http://",
            "http://:80/",
            "http://a:x/",
            "http://a:65536/",
            "http://u@a/",
            "http://a/ b",
        ] {
            assert!(Server::parse(url).is_none(), "{url}");
        }
    }
}
