//! Accepts TLS and plaintext clients on the same port, distinguishing them by their first byte.

use std::future::Future;
use std::io;
use std::time::Duration;

use rustls::ProtocolVersion;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// The TLS handshake record type. It is the first byte of a TLS connection, and never of a RESP or HTTP
/// request.
const HANDSHAKE: u8 = 22;
/// Maximum number of bytes drained from a rejected client so that it receives the error.
const DRAINED_BYTES_MAX: usize = 64 << 10;

/// The TLS acceptor and policy of one listener.
#[derive(Clone, derive_more::Debug)]
#[debug("Acceptor(is_required: {is_required:?})")]
pub struct Acceptor {
    pub(super) acceptor: TlsAcceptor,
    pub(super) is_required: bool,
    pub(super) handshake_timeout: Duration,
}

/// The result of accepting a connection.
pub enum Opened {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
    /// The connection was closed or cancelled before it was established.
    Nothing,
}

/// A failure to establish TLS.
#[derive(Debug)]
pub struct Failure {
    /// One of `REASONS`.
    pub reason: &'static str,
    /// A human-readable description.
    pub message: String,
}

/// All values of `Failure::reason`.
pub const REASONS: [&str; 8] = [
    "timeout",
    "plaintext",
    "no_certificate",
    "bad_certificate",
    "refused_by_client",
    "incompatible",
    "protocol_error",
    "io_error",
];

impl Acceptor {
    /// Performs the TLS handshake if the client starts one. Stops waiting when `given_up` completes. If TLS
    /// is required, a plaintext client is sent `hint` and disconnected.
    ///
    /// # Errors
    /// The handshake failed or timed out, or the client used plaintext where TLS is required.
    pub async fn open(
        &self,
        mut stream: TcpStream,
        hint: &[u8],
        given_up: impl Future<Output = ()>,
    ) -> Result<Opened, Failure> {
        let mut given_up = std::pin::pin!(given_up);
        let first = tokio::select! {
            biased;
            first = self.first(&stream) => first?,
            () = &mut given_up => None,
        };
        match first {
            Some(HANDSHAKE) => tokio::select! {
                biased;
                encrypted = timeout(self.handshake_timeout, self.acceptor.accept(stream)) => match encrypted {
                    Ok(Ok(encrypted)) => Ok(Opened::Encrypted(Box::new(encrypted))),
                    Ok(Err(error)) => Err(Failure::of(&error)),
                    Err(_) => Err(Failure::late()),
                },
                () = &mut given_up => Ok(Opened::Nothing),
            },
            // The connection handler detects a disconnect or cancellation itself.
            _ if !self.is_required => Ok(Opened::Plain(stream)),
            Some(_) => {
                turn_away(&mut stream, hint).await;
                let message =
                    "the client connected without TLS, which this port requires (security.tls)".to_owned();
                Err(Failure { reason: "plaintext", message })
            }
            None => Ok(Opened::Nothing),
        }
    }

    /// Peeks at the client's first byte. Returns `None` if the client disconnected. The timeout applies only
    /// if TLS is required.
    async fn first(&self, stream: &TcpStream) -> Result<Option<u8>, Failure> {
        let mut first = [0];
        let peeked = stream.peek(&mut first);
        let peeked = match self.is_required {
            true => timeout(self.handshake_timeout, peeked).await.map_err(|_| Failure::late())?,
            false => peeked.await,
        };
        // A socket error is not a TLS failure.
        Ok(peeked.is_ok_and(|bytes| bytes > 0).then_some(first[0]))
    }
}

/// The negotiated TLS version and cipher suite.
pub fn negotiated(stream: &TlsStream<TcpStream>) -> (&'static str, String) {
    let connection = stream.get_ref().1;
    let version = if connection.protocol_version() == Some(ProtocolVersion::TLSv1_2) { "1.2" } else { "1.3" };
    let suite = connection.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str());
    (version, suite.unwrap_or_default().replacen("TLS13_", "TLS_", 1))
}

/// Drains the input first: closing a socket with unread input resets the connection, and the client would
/// lose the reply.
async fn turn_away(stream: &mut TcpStream, hint: &[u8]) {
    let mut input = vec![0; DRAINED_BYTES_MAX];
    drop(stream.try_read(&mut input));
    drop(stream.try_write(hint));
    drop(stream.shutdown().await);
}

impl Failure {
    fn late() -> Self {
        Self {
            reason: "timeout",
            message: "the TLS handshake timed out (security.tls.handshake_timeout)".to_owned(),
        }
    }

    fn of(error: &io::Error) -> Self {
        use rustls::Error;
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>());
        let reason = match cause {
            Some(Error::NoCertificatesPresented) => "no_certificate",
            Some(Error::InvalidCertificate(_)) => "bad_certificate",
            Some(Error::AlertReceived(_)) => "refused_by_client",
            Some(Error::PeerIncompatible(_) | Error::NoApplicationProtocol) => "incompatible",
            Some(_) => "protocol_error",
            None => "io_error",
        };
        Self { reason, message: crate::explain(error) }
    }
}
