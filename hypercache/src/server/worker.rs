//! I/O threads: each has its own runtime, its own buffers, and the connections it was given.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::runtime;
use tokio::runtime::LocalOptions;
use tokio::sync::mpsc;

use crate::engine::client::Registration;
use crate::engine::overload::Overload;
use crate::resp::Protocol;
use crate::resp::ReplyWriter;
use crate::server::Shared;
use crate::server::connection;
use crate::server::encrypted;
use crate::server::round::Round;
use crate::server::scripting::STACK_BYTES;

/// Bytes read at once.
const READ_BYTES: usize = 64 * 1024;
/// Steps of connections after which the sockets are looked at although there is more to do. A request takes three, and a round is not to be
/// broken up soon.
const STEPS_BETWEEN_LOOKS: u32 = 256;

/// An accepted connection on its way to its thread.
pub struct Accepted {
    /// The socket.
    pub stream: std::net::TcpStream,
    /// Its place among the connected.
    pub registration: Registration,
    /// It came by the cluster port.
    pub redirected: bool,
}

/// What the connections of a thread share: buffers that they use in turn, so that one that waits holds none, and the thread's load.
pub struct Buffers {
    /// What was just read.
    pub input: RefCell<Box<[u8]>>,
    /// The replies to it.
    pub reply: RefCell<ReplyWriter>,
    /// Whether the thread refuses work.
    pub overload: Overload,
    pub(super) round: Round,
}

impl Buffers {
    pub(super) fn new() -> Self {
        Self {
            input: RefCell::new(vec![0; READ_BYTES].into_boxed_slice()),
            reply: RefCell::new(ReplyWriter::sharing(Protocol::Resp2)),
            overload: Overload::default(),
            round: Round::default(),
        }
    }
}

/// A running I/O thread.
pub struct Worker {
    /// Takes connections for it.
    pub connections: mpsc::UnboundedSender<Accepted>,
    thread: JoinHandle<()>,
}

impl Worker {
    /// Starts a thread.
    pub fn start(number: usize, shared: Arc<Shared>, drain: Duration) -> io::Result<Self> {
        // Unbounded, but what is in it is counted against the limit of connections before it gets there.
        let (connections, accepted) = mpsc::unbounded_channel();
        let (tell, started) = std::sync::mpsc::sync_channel(1);
        let work = move || {
            // Such a runtime cannot leave the thread that has made it.
            let mut builder = runtime::Builder::new_current_thread();
            match builder
                .enable_all()
                .event_interval(STEPS_BETWEEN_LOOKS)
                .build_local(LocalOptions::default())
            {
                Ok(runtime) => {
                    drop(tell.send(Ok(())));
                    runtime.block_on(serve(accepted, shared, drain));
                }
                Err(error) => drop(tell.send(Err(error))),
            }
        };
        let thread =
            std::thread::Builder::new().name(format!("io-{number}")).stack_size(STACK_BYTES).spawn(work)?;
        started.recv().map_err(io::Error::other)??;
        Ok(Self { connections, thread })
    }

    /// Lets no more connections in and waits until those there are have ended; the thread sees to it that they do.
    pub fn join(self) {
        drop(self.connections);
        // The thread's own panic has been told by the hook already; there is nothing to add here.
        drop(self.thread.join());
    }
}

async fn serve(mut accepted: mpsc::UnboundedReceiver<Accepted>, shared: Arc<Shared>, drain: Duration) {
    let buffers = Rc::new(Buffers::new());
    let mut open = tokio::task::JoinSet::new();
    if let Some(limit) = shared.settings.max_queue_delay() {
        let buffers = Rc::clone(&buffers);
        // It ends with the thread.
        tokio::task::spawn_local(async move { buffers.overload.watch(limit).await });
    }
    loop {
        tokio::select! {
            next = accepted.recv() => {
                let Some(Accepted { stream, registration, redirected }) = next else { break };
                let Ok(stream) = TcpStream::from_std(stream) else { continue };
                let client = Arc::clone(registration.client());
                let (arrival, shared, buffers) = ((registration, redirected), Arc::clone(&shared), Rc::clone(&buffers));
                match shared.tls.now().resp() {
                    None => {
                        let task = connection::serve(stream, arrival, shared, buffers);
                        client.note_task(size_of_val(&task));
                        open.spawn_local(task)
                    }
                    Some(door) => {
                        let task = encrypted::serve(stream, door.clone(), arrival, shared, buffers);
                        client.note_task(size_of_val(&task));
                        open.spawn_local(task)
                    }
                };
            }
            Some(_) = open.join_next() => {}
        }
    }
    // Connections finish what they have begun when the node stops; whoever does not within the time is cut off.
    let all = async { while open.join_next().await.is_some() {} };
    if tokio::time::timeout(drain, all).await.is_err() {
        open.shutdown().await;
    }
}
