//! The socket of an open connection, encrypted or not, and how it is taken to another thread.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

use crate::os;
use crate::server::Shared;
use crate::server::connection;
use crate::server::connection::Admission;
use crate::server::connection::Conversation;
use crate::server::worker::Buffers;
use crate::telemetry::Event;
use crate::telemetry::events::tls::HandshakeCompleted;
use crate::telemetry::events::tls::HandshakeFailed;
use crate::tls::door::Door;
use crate::tls::door::Opened;
use crate::tls::door::agreed;
use crate::tls::nodes::Connection as _;

/// What a client is told that does not encrypt where it has to.
const HINT: &[u8] = b"-ERR this port accepts only TLS connections (redis-cli --tls)\r\n";
/// How long a client may take to hear that the connection ends.
const FAREWELL_TIME: Duration = Duration::from_secs(1);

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
    pub conversation: Box<Conversation>,
}

impl Open {
    /// One that is not encrypted.
    pub(super) fn plain(stream: TcpStream, admission: Admission, shared: &Shared) -> Self {
        Self { transport: Transport::Plain(stream), conversation: Conversation::begin(admission, shared) }
    }

    /// Finds out whether a client encrypts; none where it has gone or is refused.
    pub(super) async fn through(
        door: Door,
        stream: TcpStream,
        admission: Admission,
        shared: Arc<Shared>,
    ) -> Option<Self> {
        let client = Arc::clone(admission.registration.client());
        let mut stopping = shared.stopping.clone();
        let given_up = async {
            tokio::select! {
                _ = client.until_cut() => {}
                _ = stopping.wait_for(|stopping| *stopping) => {}
            }
        };
        match door.open(stream, HINT, given_up).await {
            Ok(Opened::Plain(stream)) => Some(Self::plain(stream, admission, &shared)),
            Ok(Opened::Encrypted(stream)) => {
                let (version, cipher) = agreed(&stream);
                HandshakeCompleted { protocol: "resp", client: client.address, version, cipher: &cipher }
                    .emit();
                let conversation = Conversation::begin(admission, &shared);
                Some(Self { transport: Transport::Encrypted(stream), conversation })
            }
            Ok(Opened::Nothing) => None,
            Err(failure) => {
                let (reason, message) = (failure.reason, &failure.message);
                HandshakeFailed { protocol: "resp", client: client.address, reason, message }.emit();
                None
            }
        }
    }

    /// Has the calling thread hear of the socket from now on.
    ///
    /// # Errors
    /// No descriptor is left. The thread that did so before goes on with it then, and wakes this one.
    pub(super) fn listen_here(&mut self) -> io::Result<()> {
        self.transport.socket().listen_here()
    }

    /// Serves it until it ends, or comes back because it is another thread's turn.
    pub(super) async fn serve(mut self, shared: Arc<Shared>, buffers: Rc<Buffers>) -> Option<Self> {
        loop {
            let (of_node, of_thread) = (Arc::clone(&shared), Rc::clone(&buffers));
            self.conversation = match &mut self.transport {
                Transport::Plain(stream) => {
                    connection::serve(stream, self.conversation, of_node, of_thread).await?
                }
                Transport::Encrypted(stream) => {
                    let goes_on =
                        connection::serve(&mut *stream, self.conversation, of_node, of_thread).await;
                    if goes_on.is_none() {
                        // Without a farewell the client could not tell the end from an attack. It may have gone already.
                        drop(timeout(FAREWELL_TIME, stream.shutdown()).await);
                    }
                    goes_on?
                }
            };
            let socket = self.transport.socket();
            let processor = || os::incoming_cpu(&*socket);
            if shared.seating.renew(&mut self.conversation.seat, processor) {
                return Some(self);
            }
        }
    }
}
