//! Connections between nodes of a cluster: each shows its certificate, and it has to be for the name that the node says it has.

use std::fmt::Debug;
use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::task::Poll;

use rustls::CertificateError;
use rustls::ClientConfig;
use rustls::InvalidMessage;
use rustls::RootCertStore;
use rustls::client::verify_server_name;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::ServerName;
use rustls::server::ParsedCertificate;
use rustls::server::WebPkiClientVerifier;
use thiserror::Error;
use tokio::io::AsyncRead;
use tokio::io::AsyncWrite;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::TlsConnector;
use tokio_rustls::TlsStream;

use crate::Identity;
use crate::Tls;
use crate::TlsError;
use crate::client::Verifier;
use crate::provider;

/// Nodes are known by what they say of themselves later, and not by where they are reached.
const ANY_NAME: &str = "node";

/// How nodes connect to each other.
#[derive(Clone)]
pub struct Nodes {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
}

impl std::fmt::Debug for Nodes {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Nodes")
    }
}

impl Nodes {
    pub(super) fn new(identity: &Identity, roots: Arc<RootCertStore>) -> Result<Self, TlsError> {
        let wrong = |error: String| TlsError::Keys(format!("cannot set up TLS between nodes: {error}"));
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider()).build();
        let verifier = verifier.map_err(|error| wrong(error.to_string()))?;
        let server = identity.server(verifier, &[]).map_err(|error| wrong(error.to_string()))?;
        let client = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .and_then(|builder| {
                let verifier = Verifier::of_any_name(roots);
                let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
                builder.with_client_auth_cert(identity.chain.clone(), identity.key.clone_key())
            })
            .map_err(|error| wrong(error.to_string()))?;
        Ok(Self { acceptor: TlsAcceptor::from(server), connector: TlsConnector::from(Arc::new(client)) })
    }
}

/// What carries the bytes between two nodes.
pub trait Connection: AsyncRead + AsyncWrite + Debug + Send + Unpin {
    /// Has the runtime that this is called on hear of it from now on, where that makes a difference.
    ///
    /// # Errors
    /// No descriptor is left. The runtime that did so before goes on with it then, and wakes this one.
    fn listen_here(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Connection for TcpStream {
    fn listen_here(&mut self) -> io::Result<()> {
        // An encrypted stream does not give its socket back, but lets it be replaced.
        *self = Self::from_std(self.as_fd().try_clone_to_owned()?.into())?;
        Ok(())
    }
}

/// A connection between nodes.
#[derive(Debug)]
pub enum NodeStream {
    /// As it is.
    Plain(Box<dyn Connection>),
    /// Encrypted, and both have shown their certificates.
    Encrypted(Box<TlsStream<Box<dyn Connection>>>),
}

impl Tls {
    /// Takes a connection of another node, and encrypts it where nodes do.
    ///
    /// # Errors
    /// The other one does not encrypt, or has no certificate of the cluster's authority.
    pub async fn accept_node(&self, stream: Box<dyn Connection>) -> io::Result<NodeStream> {
        let Some(Nodes { acceptor, .. }) = self.now().nodes().cloned() else {
            return Ok(NodeStream::Plain(stream));
        };
        let encrypted = acceptor.accept(stream).await.map_err(explained)?;
        Ok(NodeStream::Encrypted(Box::new(encrypted.into())))
    }

    /// Goes on with a connection to another node, and encrypts it where nodes do.
    ///
    /// # Errors
    /// As `accept_node`.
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

/// What went wrong with the encryption between two nodes, in words.
#[derive(Debug, Error)]
#[error("{0}")]
struct Explained(String);

/// Whether an error tells of encryption, and not of a connection that has failed.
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
        rustls::Error::NoCertificatesPresented => "the peer presented no certificate".to_owned(),
        // An authority of the same name has another key.
        rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => "the peer's certificate is not signed by a CA in security.tls.ca_cert_file".to_owned(),
        rustls::Error::AlertReceived(alert) => format!("the peer rejected the TLS handshake: {alert:?}"),
        other => other.to_string(),
    };
    io::Error::other(Explained(words))
}

impl NodeStream {
    /// What carries it.
    pub fn connection(&mut self) -> &mut dyn Connection {
        match self {
            Self::Plain(connection) => &mut **connection,
            Self::Encrypted(encrypted) => &mut **encrypted.get_mut().0,
        }
    }

    /// Whether the other node may call itself so.
    ///
    /// # Errors
    /// In words: its certificate is for others.
    pub fn certifies(&self, name: &str) -> Result<(), String> {
        let Self::Encrypted(encrypted) = self else { return Ok(()) };
        let chain = encrypted.get_ref().1.peer_certificates().unwrap_or_default();
        is_for(chain, name)
            .map_err(|reason| format!("the certificate of {name} is not valid for that name: {reason}"))
    }
}

fn is_for(chain: &[CertificateDer<'_>], name: &str) -> Result<(), String> {
    let certificate = chain.first().ok_or("no certificate was presented")?;
    let parsed = ParsedCertificate::try_from(certificate).map_err(|error| error.to_string())?;
    let name = ServerName::try_from(name).map_err(|_| "the name is not a valid DNS name")?;
    verify_server_name(&parsed, &name).map_err(|error| error.to_string())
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
