//! Mutual TLS between cluster nodes. A node's certificate must be valid for the name that the node claims.

use std::fmt::Debug;
use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, InvalidMessage, RootCertStore};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::client::Verifier;
use crate::{Identity, Tls, TlsError, explain, provider};

/// A placeholder server name. A peer is verified against the name it claims after the handshake, not against
/// its address.
const ANY_NAME: &str = "node";

/// The TLS acceptor and connector for connections between nodes.
#[derive(Clone, derive_more::Debug)]
#[debug("Nodes")]
pub struct Nodes {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl Nodes {
    pub(super) fn new(identity: &Identity, roots: Arc<RootCertStore>) -> Result<Self, TlsError> {
        let wrong = |error: String| TlsError::Keys(format!("cannot set up TLS between nodes: {error}"));
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let verifier = verifier.map_err(|error| wrong(error.to_string()))?;
        let server = identity.server(verifier, &[]).map_err(|error| wrong(error.to_string()))?;
        let client = Verifier::of_any_name(roots).into_config(Some(identity));
        let client = client.map_err(|error| wrong(error.to_string()))?;
        Ok(Self { acceptor: TlsAcceptor::from(server), connector: TlsConnector::from(client) })
    }
}

/// The underlying transport between two nodes.
pub trait Connection: AsyncRead + AsyncWrite + Debug + Send + Unpin {
    /// Registers the connection with the current runtime's I/O driver, if the transport uses one.
    ///
    /// # Errors
    /// No file descriptor is available. The connection then stays registered with the previous runtime, which
    /// wakes the current one.
    fn listen_here(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Connection for TcpStream {
    fn listen_here(&mut self) -> io::Result<()> {
        // The socket cannot be moved out of a TLS stream, but it can be replaced.
        *self = Self::from_std(self.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }
}

/// A connection between nodes.
#[derive(Debug)]
pub enum NodeStream {
    Plain(Box<dyn Connection>),
    /// A mutually authenticated TLS connection.
    Encrypted(Box<TlsStream<Box<dyn Connection>>>),
}

impl Tls {
    /// Accepts an inbound peer connection, with a handshake if TLS between nodes is enabled.
    ///
    /// # Errors
    /// The peer does not use TLS or has no certificate signed by the cluster's CA.
    pub async fn accept_node(&self, stream: Box<dyn Connection>) -> io::Result<NodeStream> {
        let Some(Nodes { acceptor, .. }) = self.now().nodes().cloned() else {
            return Ok(NodeStream::Plain(stream));
        };
        let encrypted = acceptor.accept(stream).await.map_err(explained)?;
        Ok(NodeStream::Encrypted(Box::new(encrypted.into())))
    }

    /// Sets up an outbound peer connection, with a handshake if TLS between nodes is enabled.
    ///
    /// # Errors
    /// The same as for `accept_node`.
    pub async fn call_node(&self, stream: Box<dyn Connection>) -> io::Result<NodeStream> {
        let Some(Nodes { connector, .. }) = self.now().nodes().cloned() else {
            return Ok(NodeStream::Plain(stream));
        };
        let name = ServerName::try_from(ANY_NAME).map_err(io::Error::other)?;
        let encrypted = connector.connect(name, stream).await.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => io::Error::other(
                "the peer does not use TLS; security.tls.cluster must be the same on all nodes",
            ),
            _ => explained(error),
        })?;
        Ok(NodeStream::Encrypted(Box::new(encrypted.into())))
    }
}

/// A human-readable description of a TLS error between nodes.
#[derive(Debug, Error)]
#[error("{0}")]
struct Explained(String);

/// Whether `error` is a TLS error rather than a transport failure.
pub fn is_of_tls(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<Explained>())
}

fn explained(error: io::Error) -> io::Error {
    let Some(cause) = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) else {
        return error;
    };
    let words = match cause {
        rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the peer does not use TLS; security.tls.cluster must be the same on all nodes".to_owned()
        }
        // `BadSignature` means that the issuer has the name of a trusted CA but a different key.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the peer's certificate is not signed by a CA in security.tls.ca_cert_file".to_owned(),
        other => explain(other),
    };
    io::Error::other(Explained(words))
}

impl NodeStream {
    pub fn connection(&mut self) -> &mut dyn Connection {
        match self {
            Self::Plain(connection) => &mut **connection,
            Self::Encrypted(encrypted) => &mut **encrypted.get_mut().0,
        }
    }

    /// Checks that the peer's certificate is valid for `name`. A plaintext connection always passes.
    ///
    /// # Errors
    /// A message that explains why the certificate is not valid for `name`.
    pub fn certifies(&self, name: &str) -> Result<(), String> {
        let Self::Encrypted(encrypted) = self else { return Ok(()) };
        let chain = encrypted.get_ref().1.peer_certificates().unwrap_or_default();
        is_for(chain, name)
            .map_err(|reason| format!("the certificate of {name} is not valid for that name: {reason}"))
    }
}

fn is_for(chain: &[CertificateDer<'_>], name: &str) -> Result<(), String> {
    let certificate = chain.first().ok_or("no certificate was presented")?;
    let parsed = ParsedCertificate::try_from(certificate).map_err(|error| explain(&error))?;
    let name = ServerName::try_from(name).map_err(|_| "the name is not a valid DNS name")?;
    verify_server_name(&parsed, &name).map_err(|error| explain(&error))
}

impl AsyncRead for NodeStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_read(cx, buffer),
            Self::Encrypted(stream) => Pin::new(stream).poll_read(cx, buffer).map_err(explained),
        }
    }
}

impl AsyncWrite for NodeStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_write(cx, bytes),
            Self::Encrypted(stream) => Pin::new(stream).poll_write(cx, bytes),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_flush(cx),
            Self::Encrypted(stream) => Pin::new(stream).poll_flush(cx),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream).poll_shutdown(cx),
            Self::Encrypted(stream) => Pin::new(stream).poll_shutdown(cx),
        }
    }
}
