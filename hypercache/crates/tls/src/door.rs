//! Where clients come in: by one port with encryption or without, which their first byte tells apart.

use std::fmt;
use std::future::Future;
use std::io;
use std::time::Duration;

use rustls::ProtocolVersion;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

/// With which a connection by TLS begins, and no request of RESP or HTTP: the record of a handshake.
const HANDSHAKE: u8 = 22;
/// Most bytes that are read of a client that is turned away, so that it gets to see why.
const DRAINED_BYTES_MAX: usize = 64 << 10;

/// How clients connect at one door.
#[derive(Clone)]
pub struct Door {
    acceptor: TlsAcceptor,
    is_required: bool,
    patience: Duration,
}

impl fmt::Debug for Door {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Door").field("is_required", &self.is_required).finish_non_exhaustive()
    }
}

/// What a connection has turned out to be.
pub enum Opened {
    /// As it came.
    Plain(TcpStream),
    /// Encrypted.
    Encrypted(Box<TlsStream<TcpStream>>),
    /// Gone before it was anything.
    Nothing,
}

/// Why a connection was not encrypted.
#[derive(Debug)]
pub struct Failure {
    /// One of `REASONS`.
    pub reason: &'static str,
    /// In words.
    pub message: String,
}

/// Why connections are not encrypted.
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

impl Door {
    pub(super) fn new(acceptor: TlsAcceptor, is_required: bool, patience: Duration) -> Self {
        Self { acceptor, is_required, patience }
    }

    /// Encrypts a connection if its client begins to, and waits for that until it is `given_up`. A client that does not encrypt where it has to
    /// is sent `hint`.
    ///
    /// # Errors
    /// It could not be encrypted.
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
                encrypted = timeout(self.patience, self.acceptor.accept(stream)) => match encrypted {
                    Ok(Ok(encrypted)) => Ok(Opened::Encrypted(Box::new(encrypted))),
                    Ok(Err(error)) => Err(Failure::of(&error)),
                    Err(_) => Err(Failure::late()),
                },
                () = &mut given_up => Ok(Opened::Nothing),
            },
            // Whoever serves it notices that it is over.
            _ if !self.is_required => Ok(Opened::Plain(stream)),
            Some(_) => {
                turn_away(&mut stream, hint).await;
                let message =
                    "the client connected without TLS, which this port requires (security.tls.require)"
                        .to_owned();
                Err(Failure { reason: "plaintext", message })
            }
            None => Ok(Opened::Nothing),
        }
    }

    /// The first byte that the client sends, which stays to be read; none: it has gone. Who need not encrypt may take as long as it likes.
    async fn first(&self, stream: &TcpStream) -> Result<Option<u8>, Failure> {
        let mut first = [0];
        let peeked = stream.peek(&mut first);
        let peeked = match self.is_required {
            true => timeout(self.patience, peeked).await.map_err(|_| Failure::late())?,
            false => peeked.await,
        };
        // What is wrong with a socket is no matter of encryption.
        Ok(peeked.is_ok_and(|bytes| bytes > 0).then_some(first[0]))
    }
}

/// The version of TLS and the cipher suite of a connection.
pub fn agreed(stream: &TlsStream<TcpStream>) -> (&'static str, String) {
    let connection = stream.get_ref().1;
    let version = if connection.protocol_version() == Some(ProtocolVersion::TLSv1_2) { "1.2" } else { "1.3" };
    let suite = connection.negotiated_cipher_suite().and_then(|suite| suite.suite().as_str());
    (version, suite.unwrap_or_default().replacen("TLS13_", "TLS_", 1))
}

/// What was sent is read first: a socket with unread input is closed in a way that takes the answer from the client.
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
        Self { reason, message: error.to_string() }
    }
}
