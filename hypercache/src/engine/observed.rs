//! The outermost executor: whatever happens to a request further in, it is measured, and told where somebody wants it.

use std::hint::cold_path;
use std::sync::Arc;
use std::time::Duration;

use crate::client::Session;
use crate::command::Call;
use crate::command::Execution;
use crate::command::Flow;
use crate::command::ReplyError;
use crate::command::context::Effects;
use crate::diagnostics::Diagnostics;
use crate::diagnostics::Measured;
use crate::engine::Executor;
use crate::keyspace::departure::Departure;
use crate::resp::ReplyWriter;
use crate::telemetry::CommandError;
use crate::telemetry::CommandRecord;
use crate::telemetry::CommandSample;
use crate::telemetry::CommandTelemetry;
use crate::telemetry::Keep;
use crate::telemetry::MadeRoom;
use crate::telemetry::Telemetry;
use crate::telemetry::TraceContext;
use crate::telemetry::meters::MISS_REASONS;
use crate::telemetry::nanoseconds;

/// Measures what goes through it.
pub struct Observed<E> {
    inner: E,
    telemetry: Telemetry,
    diagnostics: Arc<Diagnostics>,
}

/// How long a request took, in nanoseconds. It ended with the last of its session's laps.
struct Took {
    service_ns: u64,
    execution_ns: u64,
}

impl<E> Observed<E> {
    /// Measures what goes to `inner`.
    pub fn new(inner: E, telemetry: Telemetry, diagnostics: Arc<Diagnostics>) -> Self {
        Self { inner, telemetry, diagnostics }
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
        // What others do for a command of a client who keeps its own span belongs to that trace, too.
        let trace = session.trace().filter(|trace| trace.sampled);
        let result = if let Some(trace) = trace.cloned() {
            cold_path();
            trace.scope(|| self.inner.execute(call, session, reply))
        } else {
            self.inner.execute(call, session, reply)
        };
        let (service_ns, execution_ns) = session.laps.end();
        let took = Took { service_ns, execution_ns };
        if result.is_err() {
            cold_path();
            reply.truncate(mark);
        }
        // What waits, here or for other nodes, is measured when it has ended.
        if !matches!(result, Ok(Execution { flow: Flow::Wait | Flow::Later | Flow::Hold, .. })) {
            self.measure(call, session, &result, &took, reply.len() - mark);
        }
        result
    }

    fn completed(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        result: &Result<Execution, ReplyError>,
        took: Duration,
        reply_bytes: usize,
    ) {
        // Who loses a permission while waiting is refused before the command runs again.
        let refused = took.is_zero() && result.as_ref().is_err_and(|error| error.prefix == "NOPERM");
        session.called &= !refused;
        // How long it waited is its client's wish and not this node's doing.
        let took_ns = nanoseconds(took);
        let took = Took { service_ns: took_ns, execution_ns: took_ns };
        session.laps.restart();
        self.measure(call, session, result, &took, reply_bytes);
    }
}

impl<E> Observed<E> {
    #[inline(always)]
    fn measure(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        result: &Result<Execution, ReplyError>,
        took: &Took,
        reply_bytes: usize,
    ) {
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
            cold_path();
            self.telemetry.meters().error(command, error.prefix);
            if !session.called {
                self.telemetry.meters().refused(command);
            }
        }
        // What is refused or only queued is not executed.
        if session.called {
            let measured = Measured { execution_ns: took.execution_ns, reply_bytes };
            self.diagnostics.executed(call, session, measured);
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
            tell(commands, (keep, parent), call, session, took, result, reply_bytes);
        }
    }
}

/// Why a key was not there; of several the reason that says most: that a key had to make room, that its time was over, that
/// somebody has deleted it, and only then that nothing is known of it.
fn miss_reason(effects: Effects) -> Option<&'static str> {
    let [deleted, expired, evicted] = effects.departed;
    let counts =
        [(evicted, Departure::Evicted), (expired, Departure::Expired), (deleted, Departure::Deleted)];
    let known = counts.into_iter().find(|(count, _)| *count > 0).map(|(_, why)| why.word());
    known.or_else(|| (effects.misses > 0).then_some(MISS_REASONS[0]))
}

#[cold]
fn tell(
    commands: &CommandTelemetry,
    (keep, parent): (Keep, Option<TraceContext>),
    call: &Call<'_>,
    session: &mut Session,
    took: &Took,
    result: &Result<Execution, ReplyError>,
    reply_bytes: usize,
) {
    let error = result
        .as_ref()
        .err()
        .map(|error| CommandError { kind: error.prefix.into(), message: error.text.as_ref().into() })
        .map(Box::new);
    let effects = result.as_ref().map(|execution| execution.effects).unwrap_or_default();
    let key = call.command.spec.keys.positions(call.args).next().and_then(|at| call.args.get(at));
    let room =
        MadeRoom { keys: effects.evicted, bytes: effects.evicted_bytes, took_ns: effects.making_room_ns };
    let record = CommandRecord {
        keep,
        command: call.command.id,
        store: session.store as u16,
        service_ns: took.service_ns,
        queue_ns: took.service_ns.saturating_sub(took.execution_ns),
        execution_ns: took.execution_ns,
        ended: session.time_of(session.laps.last()),
        error,
        peer: session.peer(),
        batch_position: call.position,
        batch_size: call.position + 1,
        request_bytes: call.args.bytes() as u64,
        reply_bytes: reply_bytes as u64,
        key: commands.shown_key(key),
        parent: parent.map(Box::new),
        hit: (effects.hits + effects.misses > 0).then_some(effects.misses == 0),
        made_room: (room != MadeRoom::default()).then(|| Box::new(room)),
        lock_wait_ns: effects.lock_wait_ns,
        miss_reason: miss_reason(effects),
    };
    session.keep(record);
}
