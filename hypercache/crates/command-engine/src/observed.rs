//! The outermost executor, which measures every command.
//!
//! A command whose reply is sent immediately is reported when it ends. Other commands are reported once their batch's
//! waits are over (`recorder`).

mod failure;
pub mod fault;
mod recorder;

use std::hint::cold_path;
use std::sync::Arc;

use hypercache_command::context::Effects;
use hypercache_command::error::Cause;
use hypercache_command::spec::{NodeCommand, Run};
use hypercache_command::table::table;
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_session::deferred::{Observation, Remote, Stage};
use hypercache_telemetry::{CommandSample, Keep, Telemetry, TraceContext, Waited, nanoseconds};
pub use recorder::Recorder;

use crate::observed::recorder::Arguments;
use crate::profiler::{EXPENSIVE_NS, Measured, Profiler};
use crate::{Completion, Executor};

pub struct Observed<E> {
    inner: E,
    telemetry: Telemetry,
    profiler: Arc<Profiler>,
}

/// A request's times, in nanoseconds. It ended at `BatchTimer::last`.
struct Timing {
    service_ns: u64,
    execution_ns: u64,
    /// See `Effects::own_ns`.
    own_ns: u64,
}

impl Timing {
    #[inline(always)]
    fn new(service_ns: u64, execution_ns: u64, result: &Result<Execution, ReplyError>) -> Self {
        let own_ns = result.as_ref().map_or(execution_ns, |done| done.effects.own_ns(execution_ns));
        Self { service_ns, execution_ns, own_ns }
    }

    #[inline(always)]
    fn measured(&self, reply_bytes: usize) -> Measured {
        Measured { elapsed_ns: self.execution_ns, ..Measured::new(self.own_ns, reply_bytes) }
    }
}

impl<E> Observed<E> {
    pub fn new(inner: E, telemetry: Telemetry, profiler: Arc<Profiler>) -> Self {
        Self { inner, telemetry, profiler }
    }
}

impl<E: Executor> Executor for Observed<E> {
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let mark = reply.len();
        session.called = false;
        if session.defers && !matches!(call.command.spec.run, Run::Data(_)) {
            cold_path();
            self.before_admin_command(call, session);
        }
        // If the client's trace is sampled, the work done for this command belongs to that trace too.
        let trace = session.trace().filter(|trace| trace.sampled);
        let result = if let Some(trace) = trace.cloned() {
            cold_path();
            trace.scope(|| self.inner.execute(call, session, reply))
        } else {
            self.inner.execute(call, session, reply)
        };
        let (service_ns, execution_ns) = session.timer.end();
        let took = Timing::new(service_ns, execution_ns, &result);
        if let Err(error) = &result {
            cold_path();
            reply.truncate(mark);
            if session.for_peer && error.not_run().is_some() {
                // The node that forwarded the command sends it again, so this error is not a failure yet.
                return result;
            }
        }
        // A parked or forwarded command is measured when it ends.
        if !matches!(result, Ok(Execution { flow: Flow::Wait | Flow::Later | Flow::Hold, .. })) {
            if execution_ns >= EXPENSIVE_NS {
                self.judge(call, session, &result, execution_ns);
            }
            self.measure(call, session, &result, &took, reply.len() - mark);
        } else if matches!(result, Ok(Execution { flow: Flow::Later, .. })) {
            self.defer_forwarded(call, session, service_ns);
        } else if matches!(result, Ok(Execution { flow: Flow::Hold, .. })) {
            session.rules.note_held();
        }
        result
    }

    fn completed(&self, call: &Call<'_>, session: &mut Session, completion: Completion<'_>) {
        let Completion { result, took, remote, reply_bytes } = completion;
        if let Some(remote) = remote {
            return self.forwarded(call, session, result, remote, reply_bytes);
        }
        // A client that loses a permission while blocked is rejected before its command runs again. A worker refuses a
        // command as an I/O thread does.
        let refused = result.as_ref().is_err_and(|error| {
            took.is_zero() && (error.prefix == "NOPERM" || error.is(Cause::Overloaded))
                || error.is(Cause::StoreFull) && matches!(call.command.spec.run, Run::Data(_))
        });
        session.called &= !refused;
        let execution_ns = nanoseconds(took);
        let took = Timing::new(latency_after_wait(call, session, execution_ns), execution_ns, result);
        if let Ok(done) = result {
            // The command ran on another thread, so all of its time may have been CPU time.
            self.profiler.stalls.judge(call.command, &done.effects, execution_ns, execution_ns);
        }
        self.profiler.log.note_stalled(call, session, result, execution_ns);
        self.measure(call, session, result, &took, reply_bytes);
    }

    fn settle(&self, session: &mut Session) {
        self.recorder().settle(session);
        session.defers = session.for_peer;
    }
}

impl<E> Observed<E> {
    /// Measures a request that other nodes have answered.
    fn forwarded(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        result: &Result<Execution, ReplyError>,
        remote: &Remote,
        reply_bytes: usize,
    ) {
        // As on the leader, an out-of-memory error counts as rejected rather than failed.
        session.called = !result.as_ref().is_err_and(|error| error.cause() == Cause::StoreFull);
        let stage = if session.called { Stage::Executed } else { Stage::Refused };
        let own_ns = Timing::new(0, remote.execution_ns, result).own_ns;
        session.client.meter.executed(own_ns);
        session.rules.charge(call, own_ns);
        if remote.execution_ns >= EXPENSIVE_NS {
            self.profiler.log.note_stalled(call, session, result, remote.execution_ns);
        }
        let report_nested = |session: &mut Session| {
            for (args, nested) in &remote.nested {
                let inner = Call { command: table().resolve(args.view()), args: args.view(), ..*call };
                self.recorder().forwarded_nested(&inner, session, nested.clone());
            }
        };
        let (deferred, execution_ns) = (session.defer(), remote.execution_ns);
        deferred.waited.extend(remote.waited);
        if let Some(observed) = deferred.next_forwarded() {
            (observed.stage, observed.execution_ns, observed.reply_bytes) =
                (stage, execution_ns, reply_bytes);
            match result {
                Ok(done) => observed.effects = done.effects,
                Err(error) => observed.error = Some(Box::new(error.clone())),
            }
            report_nested(session);
            let measured = Measured::new(own_ns, reply_bytes).forwarded();
            return self.profiler.executed(call, session, measured, || changes(result));
        }
        // The command was parked and forwarded alone.
        let took = Timing {
            service_ns: latency_after_wait(call, session, remote.waited.total_ns()),
            execution_ns,
            own_ns,
        };
        report_nested(session);
        if session.called {
            self.profiler.executed(call, session, took.measured(reply_bytes).forwarded(), || changes(result));
        }
        self.defer_report(call, session, result, &took, reply_bytes);
    }

    /// Finds out why a command on this thread took long: it was expensive, or it stalled.
    #[cold]
    #[inline(never)]
    fn judge(
        &self,
        call: &Call<'_>,
        session: &Session,
        result: &Result<Execution, ReplyError>,
        elapsed_ns: u64,
    ) {
        let effects = match result {
            Ok(done) => done.effects,
            // An error carries no effects, but an out-of-memory error has spent its time trying to evict.
            Err(error) if error.is(Cause::StoreFull) => {
                Effects { eviction_ns: elapsed_ns, ..Effects::default() }
            }
            Err(_) => Effects::default(),
        };
        // Neither another client's lock nor the node's lack of memory is this client's cost.
        let cpu_ns = self.profiler.costs.judge(call, session, elapsed_ns.saturating_sub(effects.delay_ns()));
        self.profiler.stalls.judge(call.command, &effects, elapsed_ns, cpu_ns);
        self.profiler.log.note_stalled(call, session, result, elapsed_ns);
    }

    #[inline(always)]
    fn measure(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        result: &Result<Execution, ReplyError>,
        took: &Timing,
        reply_bytes: usize,
    ) {
        session.client.meter.executed(took.own_ns);
        session.rules.charge(call, took.own_ns);
        if session.defers {
            return self.defer(call, session, result, took, reply_bytes);
        }
        let (command, store) = (call.command.id, session.store as u16);
        if !result.as_ref().is_ok_and(|execution| execution.queued) {
            self.telemetry.meters().command(CommandSample {
                command,
                store,
                failed: result.is_err(),
                service_ns: took.service_ns,
                execution_ns: took.execution_ns,
            });
        }
        if let Err(error) = result {
            self.recorder().count_error(
                (call.command, Arguments::Whole(call.args)),
                error,
                !session.called,
                session,
            );
        }
        // A rejected or queued command has not executed.
        if session.called {
            self.profiler.executed(call, session, took.measured(reply_bytes), || changes(result));
        }
        let parent = session.use_trace();
        let (failed, service_ns) = (result.is_err(), took.service_ns);
        let evicts = result.as_ref().is_ok_and(|done| done.effects.evicted > 0);
        let commands = self.telemetry.commands();
        let keep = if evicts {
            cold_path();
            commands.keep_evicting(command, service_ns, parent.as_ref())
        } else {
            commands.keep(command, failed, service_ns, parent.as_ref())
        };
        if let Some(keep) = keep {
            self.record_sample((keep, parent), call, session, took, result, reply_bytes);
        }
    }

    #[cold]
    #[inline(never)]
    fn record_sample(
        &self,
        (keep, parent): (Keep, Option<TraceContext>),
        call: &Call<'_>,
        session: &mut Session,
        took: &Timing,
        result: &Result<Execution, ReplyError>,
        reply_bytes: usize,
    ) {
        let mut observed = observe(call, session, result, took, reply_bytes, parent);
        self.recorder().record_sample(
            keep,
            &mut observed,
            Arguments::Whole(call.args),
            Waited::default(),
            session,
        );
    }

    #[inline(never)]
    fn defer(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        result: &Result<Execution, ReplyError>,
        took: &Timing,
        reply_bytes: usize,
    ) {
        if session.called {
            self.profiler.executed(call, session, took.measured(reply_bytes), || changes(result));
        }
        self.defer_report(call, session, result, took, reply_bytes);
    }

    #[inline(always)]
    fn defer_report(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        result: &Result<Execution, ReplyError>,
        took: &Timing,
        reply_bytes: usize,
    ) {
        let parent = session.use_trace();
        if session.for_peer {
            if !result.as_ref().is_ok_and(|done| done.queued) {
                self.telemetry.meters().peer_command(
                    session.store as u16,
                    result.is_err(),
                    took.execution_ns,
                );
            }
            if !parent.as_ref().is_some_and(|parent| parent.sampled) {
                return;
            }
        }
        self.recorder().defer(observe(call, session, result, took, reply_bytes, parent), call.args, session);
    }

    /// Defers a command before it is forwarded, so that it is counted even if its client leaves meanwhile.
    #[inline(never)]
    fn defer_forwarded(&self, call: &Call<'_>, session: &mut Session, service_ns: u64) {
        let (took, parent) = (Timing { service_ns, execution_ns: 0, own_ns: 0 }, session.use_trace());
        let mut observed = observe(call, session, &Ok(Execution::default()), &took, 0, parent);
        observed.stage = Stage::Forwarded;
        self.recorder().defer(observed, call.args, session);
        session.defer().is_delayed = true;
    }

    /// Prepares for a command that may read the statistics, like `INFO`, or change the client's identity, like `AUTH`.
    #[inline(never)]
    fn before_admin_command(&self, call: &Call<'_>, session: &mut Session) {
        if session.deferred.as_ref().is_none_or(|deferred| deferred.commands.is_empty()) {
            return;
        }
        match call.command.spec.run {
            Run::Node(_) if !session.is_delayed() => self.recorder().settle(session),
            Run::Session(_) => {
                let peer = session.peer();
                let newest = session.defer().commands.iter_mut().rev();
                newest
                    .take_while(|(it, _)| it.peer.is_none())
                    .for_each(|(it, _)| it.peer = Some(Arc::clone(&peer)));
            }
            _ => {}
        }
    }

    fn recorder(&self) -> Recorder<'_> {
        Recorder { telemetry: &self.telemetry, profiler: &self.profiler }
    }
}

/// Whether a command waits at its client's request. Such a wait is not latency.
#[inline]
pub fn blocks_on_request(call: &Call<'_>) -> bool {
    let spec = call.command.spec;
    spec.timeout.is_some_and(|timeout| timeout.position(call.args).is_some())
        || matches!(spec.run, Run::Node(NodeCommand::Wait | NodeCommand::WaitAof))
}

#[inline(always)]
fn changes(result: &Result<Execution, ReplyError>) -> u32 {
    result.as_ref().map_or(0, |done| done.effects.changes)
}

/// The latency of a parked command that ends now, and was not blocked for `active_ns` of its wait.
#[inline]
fn latency_after_wait(call: &Call<'_>, session: &mut Session, active_ns: u64) -> u64 {
    if blocks_on_request(call) {
        session.timer.restart();
        session.timer.total_ns().saturating_add(active_ns)
    } else {
        session.timer.resume();
        session.timer.total_ns().max(active_ns)
    }
}

#[inline]
fn observe(
    call: &Call<'_>,
    session: &Session,
    result: &Result<Execution, ReplyError>,
    took: &Timing,
    reply_bytes: usize,
    parent: Option<TraceContext>,
) -> Observation {
    Observation {
        command: call.command,
        store: session.store as u16,
        position: call.position,
        stage: match result {
            Ok(done) if done.queued => Stage::Queued,
            Err(_) if !session.called => Stage::Refused,
            _ => Stage::Executed,
        },
        ended: session.timer.last(),
        service_ns: took.service_ns,
        execution_ns: took.execution_ns,
        queue_ns: took.service_ns.saturating_sub(took.execution_ns),
        reply_bytes,
        effects: result.as_ref().map(|done| done.effects).unwrap_or_default(),
        on_replica: result.as_ref().is_ok_and(|done| done.on_replica),
        error: result.as_ref().err().cloned().map(Box::new),
        parent: parent.map(Box::new),
        peer: None,
    }
}
