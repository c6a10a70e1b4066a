//! The I/O threads. Each has its own runtime, buffers and connections.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use hypercache_command_script::STACK_BYTES;
use hypercache_resp::{Protocol, ReplyWriter};
use hypercache_session::overload::Overload;
use hypercache_system::os::ThreadId;
use tokio::net::TcpStream;
use tokio::runtime;
use tokio::runtime::LocalOptions;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::connection::Admission;
use crate::round::Round;
use crate::transport::Open;
use crate::{Shared, round};

/// The size of one read.
const READ_BYTES: usize = 64 * 1024;
/// The sockets are polled after this many task steps even if more work is ready. A request takes three steps, and a
/// round should not be split early.
const STEPS_BETWEEN_POLLS: u32 = 256;

/// A connection on its way to a thread.
pub(super) enum Arrival {
    /// From the listener.
    Accepted(std::net::TcpStream, Admission),
    /// From another thread.
    Moved(Open),
}

/// The state that a thread's connections share. They take turns with the buffers, so an idle connection holds none.
pub struct Buffers {
    pub input: RefCell<Box<[u8]>>,
    pub reply: RefCell<ReplyWriter>,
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

pub struct Worker {
    pub(super) connections: mpsc::UnboundedSender<Arrival>,
    /// The operating system's thread ID.
    pub(super) id: ThreadId,
    thread: JoinHandle<()>,
}

impl Worker {
    /// Starts `count` threads. `drain` is how long their connections may take to finish at shutdown.
    pub(super) fn start_all(count: usize, shared: &Arc<Shared>, drain: Duration) -> io::Result<Vec<Self>> {
        // Unbounded, but each entry has already been counted against the connection limit.
        let channels: Vec<_> = (0..count).map(|_| mpsc::unbounded_channel()).collect();
        let others: Others = channels.iter().map(|(sender, _)| sender.downgrade()).collect();
        let start =
            |(number, channel)| Self::start(number, channel, Arc::clone(&others), Arc::clone(shared), drain);
        channels.into_iter().enumerate().map(start).collect()
    }

    /// Starts an extra thread outside the assignment plan. Its connections move to `others` when their assignments are
    /// renewed.
    pub(super) fn start_spare(others: &[Self], shared: &Arc<Shared>, drain: Duration) -> io::Result<Self> {
        let senders = others.iter().map(|other| other.connections.downgrade()).collect();
        Self::start(others.len(), mpsc::unbounded_channel(), senders, Arc::clone(shared), drain)
    }

    /// Whether a long-running script holds the thread.
    pub(super) fn is_held(&self, shared: &Shared) -> bool {
        shared.node.registry.script_gate.held_thread() == Some(self.thread.thread().id())
    }

    fn start(
        number: usize,
        (connections, arrivals): (mpsc::UnboundedSender<Arrival>, mpsc::UnboundedReceiver<Arrival>),
        others: Others,
        shared: Arc<Shared>,
        drain: Duration,
    ) -> io::Result<Self> {
        let (started_sender, started) = std::sync::mpsc::sync_channel(1);
        let work = move || {
            // A local runtime must be built on the thread that runs it.
            let mut builder = runtime::Builder::new_current_thread();
            match builder
                .enable_all()
                .event_interval(STEPS_BETWEEN_POLLS)
                .on_thread_unpark(round::note_poll)
                .build_local(LocalOptions::default())
            {
                Ok(runtime) => {
                    drop(started_sender.send(Ok(ThreadId::current())));
                    let (buffers, tasks) = (Rc::new(Buffers::new()), JoinSet::new());
                    // Waking the future of `block_on` costs a poll of the sockets, and waking a task does not.
                    let serving = Serving { number, shared, buffers, others, tasks }.run(arrivals, drain);
                    drop(runtime.block_on(runtime.spawn_local(serving)));
                }
                Err(error) => drop(started_sender.send(Err(error))),
            }
        };
        let thread =
            std::thread::Builder::new().name(format!("io-{number}")).stack_size(STACK_BYTES).spawn(work)?;
        let id = started.recv().map_err(io::Error::other)??;
        Ok(Self { connections, id, thread })
    }

    /// Stops sending connections to the thread, and waits until it has drained or closed its existing ones.
    pub fn join(self) {
        drop(self.connections);
        // The panic hook has already logged any panic.
        drop(self.thread.join());
    }
}

/// The senders of all threads, by thread number. They are weak, so they do not keep a thread alive.
type Others = Arc<[mpsc::WeakUnboundedSender<Arrival>]>;

/// The state of an I/O thread's main task.
struct Serving {
    number: usize,
    shared: Arc<Shared>,
    buffers: Rc<Buffers>,
    others: Others,
    /// Each task ends with its connection, or returns the connection to be served again.
    tasks: JoinSet<Option<Open>>,
}

impl Serving {
    async fn run(mut self, mut arrivals: mpsc::UnboundedReceiver<Arrival>, drain: Duration) {
        if let Some(limit) = self.shared.node.settings.max_queue_delay() {
            let buffers = Rc::clone(&self.buffers);
            tokio::task::spawn_local(async move { buffers.overload.watch(limit).await });
        }
        loop {
            tokio::select! {
                next = arrivals.recv() => match next {
                    Some(arrival) => self.receive(arrival),
                    None => break,
                },
                Some(ended) = self.tasks.join_next() => if let Ok(Some(open)) = ended {
                    self.hand_over(open);
                },
            }
        }
        // At shutdown, connections finish their current work. Those that exceed `drain` are aborted.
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
        // Let this thread's links to other nodes report the disconnected clients, so that no list element is popped for
        // those clients.
        tokio::task::yield_now().await;
    }

    fn receive(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Accepted(stream, admission) => {
                let Ok(stream) = TcpStream::from_std(stream) else { return };
                let client = Arc::clone(admission.registration.client());
                // The Unix socket never uses TLS.
                let acceptor = self.shared.node.tls.now().resp_at(client.local_address.port()).cloned();
                let Some(acceptor) = acceptor.filter(|_| client.unix_socket.get().is_none()) else {
                    return self.serve(Open::plain(stream, admission, &self.shared));
                };
                let task = Open::handshake(acceptor, stream, admission, Arc::clone(&self.shared));
                client.note_task(size_of_val(&task));
                self.tasks.spawn_local(task);
            }
            Arrival::Moved(mut open) => {
                // On failure the connection still works, only more slowly.
                drop(open.listen_here());
                self.serve(open);
            }
        }
    }

    /// Passes a connection to its assigned thread. The connection stays here if that thread is exiting or may be held
    /// by a script.
    fn hand_over(&mut self, open: Open) {
        let thread = open.state.assignment.thread;
        let stays = thread == self.number || self.shared.node.registry.script_gate.overdue().is_some();
        match self.others[thread].upgrade().filter(|_| !stays) {
            // A thread keeps receiving as long as a sender exists.
            Some(other) => drop(other.send(Arrival::Moved(open))),
            None => self.serve(open),
        }
    }

    fn serve(&mut self, open: Open) {
        let client = Arc::clone(&open.state.session.client);
        let task = open.serve(Arc::clone(&self.shared), Rc::clone(&self.buffers));
        client.note_task(size_of_val(&task));
        self.tasks.spawn_local(task);
    }
}
