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
use tokio::task::JoinSet;

use crate::client::overload::Overload;
use crate::os::ThreadId;
use crate::resp::Protocol;
use crate::resp::ReplyWriter;
use crate::server::Shared;
use crate::server::connection::Admission;
use crate::server::round;
use crate::server::round::Round;
use crate::server::scripting::STACK_BYTES;
use crate::server::transport::Open;

/// Bytes read at once.
const READ_BYTES: usize = 64 * 1024;
/// Steps of connections after which the sockets are looked at although there is more to do. A request takes three, and a round is not to be
/// broken up soon.
const STEPS_BETWEEN_LOOKS: u32 = 256;

/// A connection on its way to a thread.
pub(super) enum Arrival {
    /// From the listener.
    Accepted(std::net::TcpStream, Admission),
    /// From the Unix socket, which never uses TLS.
    Unix(std::net::TcpStream, Admission),
    /// From another thread.
    Moved(Open),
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
    pub(super) connections: mpsc::UnboundedSender<Arrival>,
    /// What the system knows it by.
    pub(super) id: ThreadId,
    thread: JoinHandle<()>,
}

impl Worker {
    /// Starts so many threads. `drain`: how long their connections may take to finish when the node stops.
    pub(super) fn start_all(count: usize, shared: &Arc<Shared>, drain: Duration) -> io::Result<Vec<Self>> {
        // Unbounded, but what is in them is counted against the limit of connections before it gets there.
        let channels: Vec<_> = (0..count).map(|_| mpsc::unbounded_channel()).collect();
        let others: Others = channels.iter().map(|(sender, _)| sender.downgrade()).collect();
        let start =
            |(number, channel)| Self::start(number, channel, Arc::clone(&others), Arc::clone(shared), drain);
        channels.into_iter().enumerate().map(start).collect()
    }

    /// Starts one more, which no seat names. Its connections go to these others when their seats change.
    pub(super) fn start_spare(others: &[Self], shared: &Arc<Shared>, drain: Duration) -> io::Result<Self> {
        let ways = others.iter().map(|other| other.connections.downgrade()).collect();
        Self::start(others.len(), mpsc::unbounded_channel(), ways, Arc::clone(shared), drain)
    }

    /// Whether a script keeps it that has run for too long.
    pub(super) fn is_held(&self, shared: &Shared) -> bool {
        shared.registry.script_gate().held_thread() == Some(self.thread.thread().id())
    }

    fn start(
        number: usize,
        (connections, arrivals): (mpsc::UnboundedSender<Arrival>, mpsc::UnboundedReceiver<Arrival>),
        others: Others,
        shared: Arc<Shared>,
        drain: Duration,
    ) -> io::Result<Self> {
        let (tell, started) = std::sync::mpsc::sync_channel(1);
        let work = move || {
            // Such a runtime cannot leave the thread that has made it.
            let mut builder = runtime::Builder::new_current_thread();
            match builder
                .enable_all()
                .event_interval(STEPS_BETWEEN_LOOKS)
                .on_thread_unpark(round::note_look)
                .build_local(LocalOptions::default())
            {
                Ok(runtime) => {
                    drop(tell.send(Ok(ThreadId::current())));
                    let (buffers, tasks) = (Rc::new(Buffers::new()), JoinSet::new());
                    runtime.block_on(Serving { number, shared, buffers, others, tasks }.run(arrivals, drain));
                }
                Err(error) => drop(tell.send(Err(error))),
            }
        };
        let thread =
            std::thread::Builder::new().name(format!("io-{number}")).stack_size(STACK_BYTES).spawn(work)?;
        let id = started.recv().map_err(io::Error::other)??;
        Ok(Self { connections, id, thread })
    }

    /// Lets no more connections in and waits until those there are have ended; the thread sees to it that they do.
    pub fn join(self) {
        drop(self.connections);
        // The thread's own panic has been told by the hook already; there is nothing to add here.
        drop(self.thread.join());
    }
}

/// The ways to all threads by their numbers, which keep none of them from ending.
type Others = Arc<[mpsc::WeakUnboundedSender<Arrival>]>;

/// A thread from within.
struct Serving {
    number: usize,
    shared: Arc<Shared>,
    buffers: Rc<Buffers>,
    others: Others,
    /// Each ends with its connection, or gives it back to be served on.
    tasks: JoinSet<Option<Open>>,
}

impl Serving {
    async fn run(mut self, mut arrivals: mpsc::UnboundedReceiver<Arrival>, drain: Duration) {
        if let Some(limit) = self.shared.settings.max_queue_delay() {
            let buffers = Rc::clone(&self.buffers);
            // It ends with the thread.
            tokio::task::spawn_local(async move { buffers.overload.watch(limit).await });
        }
        loop {
            tokio::select! {
                next = arrivals.recv() => match next {
                    Some(arrival) => self.receive(arrival),
                    None => break,
                },
                Some(ended) = self.tasks.join_next() => if let Ok(Some(open)) = ended {
                    self.hand_on(open);
                },
            }
        }
        // Connections finish what they have begun when the node stops; whoever does not within the time is cut off.
        let all = async {
            while let Some(ended) = self.tasks.join_next().await {
                if let Ok(Some(open)) = ended {
                    self.serve(open);
                }
            }
        };
        if tokio::time::timeout(drain, all).await.is_err() {
            self.tasks.shutdown().await;
        }
        // This thread's lines to other nodes tell there who has gone, so that nothing is taken from a list for them.
        tokio::task::yield_now().await;
    }

    fn receive(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Accepted(stream, admission) => {
                let Ok(stream) = TcpStream::from_std(stream) else { return };
                let Some(door) = self.shared.tls.now().resp().cloned() else {
                    return self.serve(Open::plain(stream, admission, &self.shared));
                };
                let client = Arc::clone(admission.registration.client());
                let task = Open::through(door, stream, admission, Arc::clone(&self.shared));
                client.note_task(size_of_val(&task));
                self.tasks.spawn_local(task);
            }
            Arrival::Unix(stream, admission) => {
                let Ok(stream) = TcpStream::from_std(stream) else { return };
                self.serve(Open::plain(stream, admission, &self.shared));
            }
            Arrival::Moved(mut open) => {
                // Where that fails it is slower, and nothing is lost.
                drop(open.listen_here());
                self.serve(open);
            }
        }
    }

    /// Has a connection served by the thread whose turn it is; by this one where that is ending, or may be kept by a script.
    fn hand_on(&mut self, open: Open) {
        let thread = open.conversation.seat.thread;
        let stays = thread == self.number || self.shared.registry.script_gate().overdue().is_some();
        match self.others[thread].upgrade().filter(|_| !stays) {
            // A thread receives for as long as anybody can send.
            Some(other) => drop(other.send(Arrival::Moved(open))),
            None => self.serve(open),
        }
    }

    fn serve(&mut self, open: Open) {
        let client = Arc::clone(&open.conversation.session.client);
        let task = open.serve(Arc::clone(&self.shared), Rc::clone(&self.buffers));
        client.note_task(size_of_val(&task));
        self.tasks.spawn_local(task);
    }
}
