//! The plain or TLS socket of an open connection, which can move to another thread.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use hypercache_system::os;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::tls::{HandshakeCompleted, HandshakeFailed};
use hypercache_tls::acceptor::{Acceptor, Opened, negotiated};
use hypercache_tls::nodes::Connection as _;
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use crate::connection::{Admission, ConnectionState};
use crate::worker::Buffers;
use crate::{Shared, connection};

/// The error for a plaintext client where TLS is required.
const HINT: &[u8] = b"-ERR this port accepts only TLS connections (redis-cli --tls)\r\n";
/// How long to wait for the TLS `close_notify` to be sent.
const CLOSE_NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

enum Transport {
    Plain(TcpStream),
    Encrypted(Box<TlsStream<TcpStream>>),
}

impl Transport {
    fn socket(&mut self) -> &mut TcpStream {
        match self {
            Self::Plain(socket) => socket,
            Self::Encrypted(stream) => stream.get_mut().0,
        }
    }
}

/// A connection that is ready to be served, by any thread.
pub(super) struct Open {
    transport: Transport,
    pub state: Box<ConnectionState>,
}

impl Open {
    pub(super) fn plain(stream: TcpStream, admission: Admission, shared: &Shared) -> Self {
        Self { transport: Transport::Plain(stream), state: ConnectionState::begin(admission, shared) }
    }

    /// Detects TLS and completes the handshake. Returns none if the client has disconnected or is rejected.
    pub(super) async fn handshake(
        acceptor: Acceptor,
        stream: TcpStream,
        admission: Admission,
        shared: Arc<Shared>,
    ) -> Option<Self> {
        let client = Arc::clone(admission.registration.client());
        let mut stopping = shared.stopping.clone();
        let given_up = async {
            tokio::select! {
                _ = client.until_disconnected() => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        };
        match acceptor.open(stream, HINT, given_up).await {
            Ok(Opened::Plain(stream)) => Some(Self::plain(stream, admission, &shared)),
            Ok(Opened::Encrypted(stream)) => {
                let (version, cipher) = negotiated(&stream);
                HandshakeCompleted { protocol: "resp", client: client.address, version, cipher: &cipher }
                    .emit();
                let state = ConnectionState::begin(admission, &shared);
                Some(Self { transport: Transport::Encrypted(stream), state })
            }
            Ok(Opened::Nothing) => None,
            Err(failure) => {
                let (reason, message) = (failure.reason, &failure.message);
                HandshakeFailed { protocol: "resp", client: client.address, reason, message }.emit();
                shared.node.clients.note_handshake(client.address, reason);
                None
            }
        }
    }

    /// Registers the socket with the calling thread's runtime.
    ///
    /// # Errors
    /// No file descriptor is available. The previous thread then keeps polling the socket, and wakes this one.
    pub(super) fn listen_here(&mut self) -> io::Result<()> {
        self.transport.socket().listen_here()
    }

    /// Serves the connection until it ends, or returns it when it must move to another thread.
    pub(super) async fn serve(mut self, shared: Arc<Shared>, buffers: Rc<Buffers>) -> Option<Self> {
        loop {
            let (of_node, of_thread) = (Arc::clone(&shared), Rc::clone(&buffers));
            self.state = match &mut self.transport {
                Transport::Plain(stream) => connection::serve(stream, self.state, of_node, of_thread).await?,
                Transport::Encrypted(stream) => {
                    let remaining = connection::serve(&mut *stream, self.state, of_node, of_thread).await;
                    if remaining.is_none() {
                        // Without `close_notify`, the client cannot distinguish the close from a truncation attack. It
                        // may have disconnected already.
                        drop(timeout(CLOSE_NOTIFY_TIMEOUT, stream.shutdown()).await);
                    }
                    remaining?
                }
            };
            let socket = self.transport.socket();
            let cpu = || os::incoming_cpu(&*socket);
            if shared.assignments.renew(&mut self.state.assignment, cpu) {
                return Some(self);
            }
        }
    }
}
