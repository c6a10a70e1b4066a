//! Runs the slow part of an admin command on its own thread, while the client is parked.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_command::context::wait::Unserved;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::hold::Hold;
use hypercache_session::parked::{Answer, Parked, Waiting};
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::{Session, Slot};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;

use crate::{Context, NodeState, Outcome};

const PANICKED: ReplyError = ReplyError::err("internal error; see the node's log");

/// The reply that a parked client waits for.
pub(super) struct ParkedReply {
    pub parked: Arc<Parked>,
    pub reply: ReplyWriter,
}

impl ParkedReply {
    /// Parks the client. `unserved` is the reply after `CLIENT UNBLOCK`, if that may end the wait.
    pub fn park(call: &Call<'_>, session: &mut Session, unserved: Option<Unserved>) -> Self {
        let parked = Arc::new(Parked::new(call, unserved));
        session.park(Waiting::new(Arc::clone(&parked), None, Slot::EMPTY));
        Self { parked, reply: ReplyWriter::new(session.protocol()) }
    }

    /// Sends the reply or the error, unless the client has stopped waiting. `took` is the execution time.
    pub fn finish(mut self, outcome: Outcome, took: Duration) {
        let reply = if outcome.is_ok() { self.reply.take() } else { Vec::new() };
        let result = outcome.map(|flow| Execution { flow, ..Execution::default() });
        self.parked.answer_if(|| Some(Answer::Ran { reply, result, took, due: PendingCommit::default() }));
    }
}

/// Parks the client, and passes the job that answers it to `spawn`.
fn start(
    call: &Call<'_>,
    session: &mut Session,
    spawn: impl FnOnce(Box<dyn FnOnce() + Send>) -> io::Result<()>,
    work: impl FnOnce(&Parked, &mut ReplyWriter) -> Outcome + Send + 'static,
) -> Outcome {
    let mut answer = ParkedReply::park(call, session, None);
    let spawned = spawn(Box::new(move || {
        let began = Instant::now();
        let outcome = work(&answer.parked, &mut answer.reply);
        answer.finish(outcome, began.elapsed());
    }));
    spawned.map(|()| Flow::Wait).map_err(no_thread).inspect_err(|_| drop(session.unpark()))
}

/// Starts a detached thread.
fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}

fn no_thread(error: io::Error) -> ReplyError {
    ReplyError::with_prefix("TRYAGAIN", error.to_string())
}

/// Runs `work` on a new thread while the client is parked, or on this thread for a session that cannot be parked. Unlike
/// `park`, it does not wait for forwarded commands.
pub(super) fn on_thread(
    name: &str,
    call: &Call<'_>,
    session: &mut Session,
    reply: &mut ReplyWriter,
    work: impl FnOnce(&Call<'_>, &mut ReplyWriter) -> Outcome + Send + 'static,
) -> Outcome {
    if !session.may_wait() {
        return block_in_place(|| work(call, reply));
    }
    start(call, session, |job| spawn(name, job), |parked, reply| work(&parked.call(), reply))
}

/// Runs `work` on a new thread. A command that has the result as its hold runs again when `work` has ended.
pub(super) fn hold(
    name: &str,
    database: usize,
    node: &Arc<NodeState>,
    work: impl FnOnce(&NodeState) -> Result<(), ReplyError> + Send + 'static,
) -> Result<Hold, ReplyError> {
    let (sender, progress) = watch::channel(None);
    let node = Arc::clone(node);
    let run = move || drop(sender.send_replace(Some(node.telemetry.scope(|| work(&node)))));
    spawn(name, run).map_err(no_thread)?;
    Ok(Hold { database, progress })
}

/// Replies with what `work` writes, given the command's arguments.
pub(super) fn run(
    cx: &mut Context<'_>,
    work: impl FnOnce(Args<'_>, &mut ReplyWriter) -> Result<(), ReplyError> + Send + 'static,
) -> Outcome {
    require_wait(cx)?;
    park(cx, work)
}

/// As `run`, for a command that is already refused in transactions and scripts.
pub(super) fn park(
    cx: &mut Context<'_>,
    work: impl FnOnce(Args<'_>, &mut ReplyWriter) -> Result<(), ReplyError> + Send + 'static,
) -> Outcome {
    let name = cx.call.command.name.to_ascii_lowercase();
    run_with(cx, |job| spawn(&name, job), |parked, reply| work(parked.args.view(), reply))
}

/// As `park`, on the thread that `spawn` provides. `work` can see whether the client still waits.
pub(super) fn run_with(
    cx: &mut Context<'_>,
    spawn: impl FnOnce(Box<dyn FnOnce() + Send>) -> io::Result<()>,
    work: impl FnOnce(&Parked, &mut ReplyWriter) -> Result<(), ReplyError> + Send + 'static,
) -> Outcome {
    if cx.session.routing.outbox.is_some() {
        // The forwarded commands before it in the pipeline finish first.
        return Ok(Flow::Hold);
    }
    let telemetry = cx.node.telemetry.clone();
    start(cx.call, cx.session, spawn, move |parked, reply| {
        let run = AssertUnwindSafe(|| work(parked, reply));
        telemetry.scope(|| catch_unwind(run).unwrap_or(Err(PANICKED))).map(|()| Flow::Continue)
    })
}

/// Blocks this thread with work that waits for another task.
pub(super) fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    // The awaited task may be queued on this worker thread, so the runtime must move it to another thread.
    if Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread) {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Runs a future on a thread of its own, because the caller's thread may belong to a runtime.
pub(super) fn block_on<T: Send>(future: impl Future<Output = T> + Send) -> Result<T, ReplyError> {
    let run = || Ok(tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(future));
    let result: io::Result<T> = std::thread::scope(|threads| {
        threads.spawn(run).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });
    result.map_err(|error| ReplyError::relayed("ERR", error.to_string()))
}

/// Whether a session can wait for work that ends by itself. Transactions and scripts hold locks, so they cannot.
pub(super) fn can_park(session: &Session) -> bool {
    !session.in_transaction && !session.in_script
}

/// Whether a session can wait without a time limit, which an HTTP request cannot.
pub(super) fn can_wait(session: &Session) -> bool {
    session.may_wait() && can_park(session)
}

pub(super) fn require_wait(cx: &Context<'_>) -> Result<(), ReplyError> {
    if can_park(cx.session) {
        return Ok(());
    }
    Err(ReplyError::text(format!("{} cannot be used in a transaction or a script", cx.call.command.name)))
}
