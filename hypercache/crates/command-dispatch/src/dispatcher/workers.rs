//! Runs long commands and scripts on other threads, while their clients are parked.

use std::io;
use std::num::NonZeroUsize;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use hypercache_command::error::{Cause, Postponed};
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::observed::Recorder;
use hypercache_command_engine::{Executor, long};
use hypercache_command_script::STACK_BYTES;
use hypercache_resp::{OwnedArgs, ReplyWriter};
use hypercache_session::deferred::Remote;
use hypercache_session::hold::Hold;
use hypercache_session::overload::QueueOverload;
use hypercache_session::parked::{Answer, Parked, WITHDRAWN, Waiting};
use hypercache_session::session::Thread;
use hypercache_session::{Session, Slot, pause};
use hypercache_telemetry::{Sent, nanoseconds};
use parking_lot::Mutex;

use crate::Dispatch;

/// There is one worker per CPU, within these bounds. A worker may be waiting for a lock, so two are too few.
const WORKERS: (usize, usize) = (4, 16);
const PAUSE_POLL: Duration = Duration::from_millis(10);

const PANICKED: ReplyError =
    ReplyError::err("the command was aborted by an internal error; see the server log")
        .caused_by(Cause::Server);
const STOPPED: ReplyError = ReplyError::err("the worker threads have stopped").caused_by(Cause::Server);

struct Job {
    parked: Arc<Parked>,
    session: Session,
    reply: ReplyWriter,
    queued: Instant,
}

/// The receiving end of a queue.
struct Jobs(mpsc::Receiver<Job>, QueueOverload);

impl Jobs {
    /// Waits for a job. Data commands that have waited longer than `limit` during an overload are refused on the way.
    fn next(&mut self, limit: Option<Duration>) -> Option<Job> {
        let Self(jobs, overload) = self;
        loop {
            let wait = |_| jobs.recv_timeout(overload.rest(Instant::now()).unwrap_or(Duration::MAX));
            let job = match jobs.try_recv().or_else(wait) {
                Ok(job) => job,
                Err(RecvTimeoutError::Timeout) => continue,
                Err(RecvTimeoutError::Disconnected) => return None,
            };
            let limit = limit.filter(|_| matches!(job.parked.command.spec.run, Run::Data(_)));
            let Some(refusal) = limit.and_then(|it| overload.refusal((job.queued, Instant::now()), it))
            else {
                return Some(job);
            };
            job.parked.answer_if(|| Some(Answer::failed(refusal)));
        }
    }
}

/// The queues of the threads. The threads exit when all copies are dropped.
#[derive(Clone)]
pub(super) struct Workers {
    /// Only one script runs at a time, so scripts have one thread.
    scripts: mpsc::Sender<Job>,
    commands: mpsc::Sender<Job>,
}

impl Dispatch {
    /// Starts the script thread and the workers.
    pub fn start_workers(mut self) -> io::Result<Self> {
        let cpus = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let (scripts, commands) =
            (self.spawn("scripts", 1)?, self.spawn("worker", cpus.clamp(WORKERS.0, WORKERS.1))?);
        self.workers = Some(Workers { scripts, commands });
        Ok(self)
    }

    fn spawn(&self, name: &str, threads: usize) -> io::Result<mpsc::Sender<Job>> {
        let (sender, jobs) = mpsc::channel();
        let jobs = Arc::new(Mutex::new(Jobs(jobs, QueueOverload::default())));
        for _ in 0..threads {
            let (dispatch, jobs) = (self.clone(), Arc::clone(&jobs));
            let work = move || {
                let (mut annex, limit) = (None, dispatch.node.settings.max_queue_delay());
                for mut job in std::iter::from_fn(|| jobs.lock().next(limit)) {
                    if !matches!(job.parked.command.spec.run, Run::Script(_)) {
                        job.session.thread =
                            Thread::Worker(annex.get_or_insert_with(|| &*Box::leak(Box::default())));
                    }
                    dispatch.run_job(job);
                }
            };
            std::thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES).spawn(work)?;
        }
        Ok(sender)
    }

    /// Decides how a request goes on that must not run on this thread now. It has had no effect.
    #[cold]
    #[inline(never)]
    pub(super) fn postpone(
        &self,
        why: Postponed,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let held = Ok(Execution { flow: Flow::Hold, ..Execution::default() });
        // The replies to forwarded commands come first.
        if session.routing.outbox.is_some() {
            return held;
        }
        let can_move = self.workers.is_some() && can_move(call, session);
        // Several shards might never be free at the same time, so the second attempt queues for them on a worker.
        let has_waited = session.hold.take_if(|hold| hold.database == Hold::LOCK).is_some();
        if why == Postponed::Locked && !(can_move && has_waited && call.keys().take(2).count() != 1) {
            session.hold = Some(Box::new(self.engine.hold_for_lock(call.command, session)));
            return held;
        }
        // Another thread needs a copy of the arguments.
        if can_move && self.engine.admit_script_arguments(call.args).is_ok() {
            return self.hand_over(call, session, reply);
        }
        let thread = std::mem::replace(&mut session.thread, Thread::Own);
        let outcome = self.execute_here(call, session, reply);
        session.thread = thread;
        outcome
    }

    /// The only further copy of `execute`, which is inlined.
    #[inline(never)]
    fn execute_here(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        self.execute(call, session, reply)
    }

    /// Parks the client, and sends its request to the script thread or to a worker.
    pub(super) fn hand_over(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let workers = self.workers.as_ref().ok_or(STOPPED)?;
        let (queue, own) = match call.command.spec.run {
            Run::Script(_) => (&workers.scripts, session.for_script()),
            _ => (&workers.commands, session.for_worker()),
        };
        let parked = Arc::new(Parked::running(call));
        queue
            .send(Job {
                parked: Arc::clone(&parked),
                session: own,
                reply: reply.part(),
                queued: Instant::now(),
            })
            .map_err(|_| STOPPED)?;
        session.park(Waiting::new(parked, None, Slot::EMPTY));
        Ok(Execution { flow: Flow::Wait, ..Execution::default() })
    }

    fn run_job(&self, Job { parked, mut session, mut reply, .. }: Job) {
        let (call, began, costs) = (parked.call(), Instant::now(), &self.node.profiler.costs);
        costs.begin_job(&session.client, &parked);
        let run = || match call.command.spec.run {
            Run::Script(command) => self.run_in_turn(command, &call, &mut session, &mut reply),
            _ => self.run_command(&parked, &mut session, &mut reply),
        };
        // The panic hook logs a panic, and the thread continues with the next job.
        let result = catch_unwind(AssertUnwindSafe(run)).unwrap_or(Err(PANICKED));
        let took = began.elapsed();
        costs.end_job(&call, &session, nanoseconds(took));
        let due = session.take_pending_commit().unwrap_or_default();
        parked.answer_if(|| Some(Answer::Ran { reply: reply.take(), result, took, due }));
    }

    fn run_command(
        &self,
        parked: &Parked,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        // The job may have waited in the queue since before a `CLIENT PAUSE` or a `CLIENT KILL`.
        let writes = pause::concerns(parked.command.spec);
        while writes.is_some_and(|writes| self.node.pause.holds(writes))
            && session.client.close_reason().is_none()
        {
            std::thread::sleep(PAUSE_POLL);
        }
        if session.client.close_reason().is_some() {
            return Err(WITHDRAWN);
        }
        session.begin_batch(Instant::now());
        let (call, trace) = (parked.call(), session.trace().filter(|trace| trace.sampled).cloned());
        let result = match trace {
            Some(trace) => trace.scope(|| self.execute_here(&call, session, reply)),
            None => self.execute_here(&call, session, reply),
        };
        // The connection reports the request itself, but not the commands of a transaction.
        if let Some(deferred) = session.deferred.as_mut().filter(|_| session.for_peer) {
            let nested = deferred.nested.drain(..).map(|nested| (OwnedArgs::default(), nested)).collect();
            parked.remote.get_or_init(|| Remote { nested, ..Remote::default() });
        } else if session.deferred.is_some() {
            Recorder { telemetry: &self.node.telemetry, profiler: &self.node.profiler }.settle(session);
            session.end_batch(call.position + 1);
            session.emit_records(&self.node.telemetry, Sent::default());
        }
        // The connection no longer has a transaction that it could send to a new leader.
        result
            .map_err(|error| if session.transaction.is_some() { error.aborting_transaction() } else { error })
    }
}

/// Whether a request can run without its connection's session.
fn can_move(call: &Call<'_>, session: &Session) -> bool {
    match call.command.spec.run {
        Run::Data(_) => long::can_move(call),
        Run::Script(_) => true,
        Run::Session(SessionCommand::Exec) => {
            session.transaction.as_ref().is_some_and(|it| it.has_only_data())
        }
        _ => false,
    }
}
