//! Reports commands to the meters, the slow log and the sampler, after the waits of their batch.

use std::time::Instant;

use hypercache_command::context::Effects;
use hypercache_command::error::Cause;
use hypercache_command::spec::{Group, Run, ScriptCommand, SessionCommand};
use hypercache_command::{Call, Command, ReplyError};
use hypercache_data::keyspace::departure::Departure;
use hypercache_diagnosis_workload::activity::{Event, Measure, Stream};
use hypercache_resp::Args;
use hypercache_session::Session;
use hypercache_session::deferred::{Deferred, Excerpt, Nested, Observation, SavedArgs, Stage};
use hypercache_telemetry::meters::MISS_REASONS;
use hypercache_telemetry::{
    CommandError, CommandRecord, CommandSample, EvictionCost, Fault, Keep, ShownKey, Telemetry, Waited,
    nanoseconds,
};

use crate::observed::{failure, fault};
use crate::profiler::command_log::excerpt;
use crate::profiler::{Measured, Profiler, script_name};

/// The arguments of a deferred command are copied up to this size. Beyond this size, an excerpt is cheaper.
const COPIED_BYTES_MAX: usize = 4096;
/// A longer index name is truncated in a span.
const INDEX_BYTES_MAX: usize = 128;

/// The arguments of a command that is being reported.
#[derive(Clone, Copy)]
pub(super) enum Arguments<'a> {
    Whole(Args<'a>),
    Excerpt(&'a Excerpt),
}

impl<'a> Arguments<'a> {
    #[inline]
    fn saved(saved: &'a SavedArgs, all: Args<'a>) -> Self {
        match saved {
            SavedArgs::Whole(at) => Self::Whole(all.first(at.end).from(at.start)),
            SavedArgs::Excerpt(excerpt) => Self::Excerpt(excerpt),
        }
    }

    /// An argument, which may be truncated.
    pub(super) fn get(self, index: usize) -> Option<&'a [u8]> {
        match self {
            Self::Whole(args) => args.get(index),
            Self::Excerpt(excerpt) => excerpt.args.get(index).map(|argument| &**argument),
        }
    }

    /// The first key. In an excerpt, the key is known only if it is the first argument.
    fn key(self, command: &Command) -> Option<&'a [u8]> {
        match self {
            Self::Whole(args) if command.accepts(args) => args.get(command.spec.keys.positions(args).next()?),
            Self::Whole(_) => None,
            Self::Excerpt(excerpt) => self.get(1).filter(|_| excerpt.starts_with_key),
        }
    }

    /// The search index that the arguments name.
    fn index(self, command: &Command) -> Option<Box<str>> {
        if command.spec.group != Group::Search {
            return None;
        }
        let name = self.get(if command.spec.name == "FT.CURSOR" { 2 } else { 1 })?;
        Some(String::from_utf8_lossy(&name[..name.len().min(INDEX_BYTES_MAX)]).into())
    }

    /// The script or function that the arguments call.
    pub(super) fn script(self, command: &Command) -> Option<String> {
        match self {
            Self::Whole(args) => script_name(command, args),
            Self::Excerpt(excerpt) => excerpt.script.clone(),
        }
    }
}

/// Where a node reports its commands.
#[derive(Clone, Copy)]
pub struct Recorder<'a> {
    /// Metrics, log lines and spans.
    pub telemetry: &'a Telemetry,
    /// The command logs and other profiling data.
    pub profiler: &'a Profiler,
}

impl Recorder<'_> {
    /// Reports a command that `EXEC` or a script ran.
    pub fn nested(self, call: &Call<'_>, session: &mut Session, nested: Nested) {
        let Nested { execution_ns, reply_bytes, .. } = nested;
        self.profiler.costs.judge_nested(call, execution_ns);
        self.profiler.executed(call, session, Measured::new(execution_ns, reply_bytes), || nested.changes);
        self.report_nested(call, session, nested);
    }

    /// As `nested`, for a command of a transaction that this node has forwarded.
    pub(super) fn forwarded_nested(self, call: &Call<'_>, session: &mut Session, nested: Nested) {
        let Nested { execution_ns, reply_bytes, .. } = nested;
        let measured = Measured::new(execution_ns, reply_bytes).forwarded();
        self.profiler.executed(call, session, measured, || nested.changes);
        self.report_nested(call, session, nested);
    }

    #[inline(always)]
    fn report_nested(self, call: &Call<'_>, session: &mut Session, nested: Nested) {
        let Nested { store, execution_ns, reply_bytes, .. } = nested;
        let (meters, command, failed) = (self.telemetry.meters(), call.command.id, nested.error.is_some());
        if session.in_script {
            meters.script_command(command, execution_ns, nested.error.as_ref().map(ReplyError::code));
        } else if session.for_peer {
            meters.peer_command(store, failed, execution_ns);
            session.defer().nested.push(nested);
        } else if session.defers {
            let observed = Observation {
                command: call.command,
                store,
                position: call.position,
                stage: Stage::InTransaction,
                ended: session.timer.last(),
                service_ns: execution_ns,
                execution_ns,
                queue_ns: 0,
                reply_bytes,
                effects: Effects::default(),
                on_replica: false,
                error: nested.error.map(Box::new),
                parent: session.trace().cloned().map(Box::new),
                peer: None,
            };
            self.defer(observed, call.args, session);
        } else {
            meters.command(CommandSample { command, store, failed, service_ns: execution_ns, execution_ns });
            if let Some(error) = &nested.error {
                self.count_error((call.command, Arguments::Whole(call.args)), error, false, session);
            }
        }
    }

    /// Saves a command for `settle`.
    #[inline]
    pub(super) fn defer(self, mut observed: Observation, args: Args<'_>, session: &mut Session) {
        let deferred = session.defer();
        // The outbox limits the number of forwarded commands.
        if deferred.is_full() && observed.stage != Stage::Forwarded {
            return self.report(&mut observed, Arguments::Whole(args), (Waited::default(), 0), session);
        }
        let bytes = args.extent() + args.len() * size_of::<u64>();
        deferred.bytes += bytes.min(COPIED_BYTES_MAX);
        let saved = if bytes <= COPIED_BYTES_MAX {
            let first = deferred.args.view().len();
            deferred.args.extend(args);
            SavedArgs::Whole(first..first + args.len())
        } else {
            let key = self.first_key(observed.command, args);
            SavedArgs::Excerpt(Box::new(Excerpt {
                args: excerpt(observed.command, args),
                key,
                starts_with_key: observed.command.has_one_key(args),
                script: script_name(observed.command, args),
                bytes: args.bytes(),
            }))
        };
        deferred.commands.push((observed, saved));
    }

    /// Reports the deferred commands. If their replies were delayed, their latency ends now.
    pub fn settle(self, session: &mut Session) {
        let Some(mut deferred) = session.deferred.take() else { return };
        let released = deferred.is_delayed.then(Instant::now);
        let executions = deferred.commands.iter().filter(|(it, _)| it.stage != Stage::InTransaction);
        let is_long = deferred.waited.forward_ns > 0 && self.profiler.log.is_long(deferred.waited.forward_ns);
        let batch_ns: u64 = if is_long { executions.map(|(it, _)| it.execution_ns).sum() } else { 0 };
        for (observed, saved) in &mut deferred.commands {
            let others_ns = batch_ns.saturating_sub(observed.execution_ns);
            if observed.stage == Stage::InTransaction {
                observed.service_ns = observed.execution_ns.saturating_add(deferred.waited.total_ns());
            } else if let Some(released) = released {
                observed.service_ns += nanoseconds(released.saturating_duration_since(observed.ended));
                observed.ended = released;
            }
            // The parts of a split command run concurrently.
            observed.execution_ns = observed.execution_ns.min(observed.service_ns);
            let idle_ns = observed.service_ns - observed.execution_ns;
            let waited = deferred.waited.within(idle_ns);
            observed.queue_ns = observed.queue_ns.min(idle_ns - waited.total_ns());
            let args = Arguments::saved(saved, deferred.args.view());
            self.report(observed, args, (waited, others_ns), session);
        }
        let waited_ns = deferred.waited.total_ns().saturating_mul(deferred.commands.len() as u64);
        if waited_ns > 0
            && !session.for_peer
            && let Some(weight) = Stream::Waits.sample(waited_ns, 1.0, session.now())
        {
            self.count_wait(
                &deferred,
                session,
                Event { amounts: &[(Measure::Waited, waited_ns as f64 / 1e9)], weight },
            );
        }
        deferred.release();
    }

    /// All commands of a batch wait together, so a random command represents the batch.
    #[cold]
    fn count_wait(self, deferred: &Deferred, session: &Session, event: Event<'_>) {
        let (observed, saved) = &deferred.commands[rand::random_range(..deferred.commands.len())];
        let key = Arguments::saved(saved, deferred.args.view()).key(observed.command);
        let key = key.filter(|_| observed.stage != Stage::Refused);
        let source = session.client.source(Some(observed.command));
        self.profiler.costs.add_event(source, (observed.store.into(), key), event);
    }

    /// `others_ns` is the execution time of the other commands of a forwarded batch.
    fn report(
        self,
        observed: &mut Observation,
        args: Arguments<'_>,
        (waited, others_ns): (Waited, u64),
        session: &mut Session,
    ) {
        let Observation { command, store, stage, service_ns, execution_ns, .. } = *observed;
        let (meters, commands) = (self.telemetry.meters(), self.telemetry.commands());
        if session.for_peer {
            if let Some(keep) = commands.keep_for_peer() {
                self.record_sample(keep, observed, args, waited, session);
            }
            return;
        }
        let failed = observed.error.is_some();
        if stage != Stage::Queued {
            meters.command_waited(waited);
            meters.command(CommandSample { command: command.id, store, failed, service_ns, execution_ns });
        }
        if let Some(error) = &observed.error {
            self.count_error((command, args), error, stage == Stage::Refused, session);
        }
        // Exclude the other commands of the batch: one slow command must not make its whole pipeline look slow.
        let waited_ns = waited.total_ns() - waited.forward_ns.min(others_ns);
        let elapsed_ns = execution_ns + waited_ns;
        if !matches!(stage, Stage::Refused | Stage::Queued) && self.profiler.log.is_slow(command, elapsed_ns)
        {
            let args = match args {
                Arguments::Whole(args) => excerpt(command, args),
                Arguments::Excerpt(excerpt) => excerpt.args.clone(),
            };
            let peer = observed.peer.clone().unwrap_or_else(|| session.peer());
            if self.profiler.log.is_long(observed.effects.own_ns(execution_ns) + waited_ns) {
                session.client.meter.was_slow();
            }
            self.profiler.log.note_slow(observed, elapsed_ns, args, &peer);
        }
        let parent = observed.parent.as_deref();
        let keep = match stage {
            // The command was sampled when it was queued.
            Stage::InTransaction => None,
            _ if !failed && observed.effects.evicted > 0 => {
                commands.keep_evicting(command.id, service_ns, parent)
            }
            _ => commands.keep(command.id, failed, service_ns, parent),
        };
        if let Some(keep) = keep {
            self.record_sample(keep, observed, args, waited, session);
        }
    }

    #[cold]
    pub(super) fn count_error(
        self,
        (command, args): (&Command, Arguments<'_>),
        error: &ReplyError,
        refused: bool,
        session: &Session,
    ) {
        session.client.meter.failed();
        if let Some(clients) = self.profiler.costs.clients()
            && failure::note(clients, (command, args), error, session)
            && let Some(weight) = Stream::Failures.sample(0, 1.0, session.now())
        {
            // A client without access to a key must not teach the store new patterns.
            let key = args.key(command).filter(|_| !refused || error.code() == "OOM");
            let event = Event { amounts: &[(Measure::Errors, 1.0)], weight };
            self.profiler.costs.add_event(session.client.source(Some(command)), (session.store, key), event);
        }
        self.telemetry.meters().error(command.id, error.code(), fault::of(command, error));
        if refused {
            self.telemetry.meters().refused(command.id);
        }
    }

    /// Builds the record for a sampled command's log line and span.
    #[cold]
    pub(super) fn record_sample(
        self,
        keep: Keep,
        observed: &mut Observation,
        args: Arguments<'_>,
        waited: Waited,
        session: &mut Session,
    ) {
        let Observation { command, effects, service_ns, .. } = *observed;
        let error = observed.error.as_deref().map(|error| {
            let (kind, message) = (error.code().into(), failure::fixed_text(command, error).into());
            Box::new(CommandError { kind, message, fault: fault::of(command, error) })
        });
        let mut parent = observed.parent.take();
        if let Some(request) = parent.as_mut().filter(|parent| !parent.remote) {
            // The command's HTTP request will be sampled as failed or slow too, and both spans belong in one trace.
            request.sampled |= error.as_ref().is_some_and(|error| error.fault == Fault::Server)
                || service_ns >= nanoseconds(self.telemetry.commands().slow_threshold());
        }
        let (key, request_bytes) = match args {
            Arguments::Whole(args) => (self.first_key(command, args), args.bytes()),
            Arguments::Excerpt(excerpt) => (excerpt.key.clone(), excerpt.bytes),
        };
        let spanned_key = keep.span_ratio.and_then(|_| args.key(command));
        let key_outline = spanned_key.and_then(|key| self.telemetry.redaction().outline(key));
        let eviction = EvictionCost {
            keys: effects.evicted,
            bytes: effects.evicted_bytes,
            took_ns: effects.eviction_ns,
        };
        // The name in an invalid request may be any misplaced argument. A script's own errors have no declared cause.
        let is_invalid = observed.error.as_deref().is_some_and(|error| match command.spec.run {
            Run::Script(ScriptCommand::FCall | ScriptCommand::FCallRo) => error.is(Cause::Client),
            _ => command.spec.group == Group::Search && error.cause() == Cause::Client,
        });
        let has_names = !is_invalid && observed.stage != Stage::Refused;
        let record = CommandRecord {
            keep,
            command: command.id,
            store: observed.store,
            service_ns,
            queue_ns: observed.queue_ns,
            execution_ns: observed.execution_ns,
            ended: session.time_of(observed.ended),
            error,
            peer: observed.peer.take().unwrap_or_else(|| session.peer()),
            batch_position: observed.position,
            batch_size: observed.position + 1,
            request_bytes: request_bytes as u64,
            reply_bytes: observed.reply_bytes as u64,
            key,
            key_outline: key_outline.map(String::into_boxed_str),
            script: args.script(command).filter(|_| has_names).map(String::into_boxed_str),
            parent,
            hit: (effects.hits > 0 || effects.misses > 0).then_some(effects.misses == 0),
            eviction_cost: (eviction != EvictionCost::default()).then(|| Box::new(eviction)),
            lock_wait_ns: effects.lock_wait_ns,
            miss_reason: miss_reason(effects),
            is_aborted: is_aborted(observed),
            on_replica: observed.on_replica,
            index: args.index(command).filter(|_| has_names && !session.for_peer),
            waited: (waited != Waited::default()).then(|| Box::new(waited)),
            rule: session.rules.effect(observed.position).map(Box::new),
            flush_ns: 0,
            for_peer: session.for_peer,
        };
        session.push_record(record);
    }

    fn first_key(self, command: &Command, args: Args<'_>) -> ShownKey {
        self.telemetry.redaction().key(command.spec.keys.positions(args).next().and_then(|at| args.get(at)))
    }
}

/// Whether `EXEC` returned null. The reply's size shows this, because no array has the size of a null. The size is
/// known even if another node has run the transaction.
fn is_aborted(observed: &Observation) -> bool {
    matches!(observed.command.spec.run, Run::Session(SessionCommand::Exec))
        && observed.error.is_none()
        && ["*-1\r\n".len(), "_\r\n".len()].contains(&observed.reply_bytes)
}

/// Why a key was missing. Of several reasons, the most informative: evicted, then expired, then deleted, then never seen.
fn miss_reason(effects: Effects) -> Option<&'static str> {
    let [deleted, expired, evicted] = effects.departed;
    let counts =
        [(evicted, Departure::Evicted), (expired, Departure::Expired), (deleted, Departure::Deleted)];
    let known = counts.into_iter().find(|(count, _)| *count > 0).map(|(_, why)| why.word());
    known.or_else(|| (effects.misses > 0).then_some(MISS_REASONS[0]))
}
