//! The executor that dispatches each command to the engine, the script runner or a handler.

mod exec;
mod scripting;
mod workers;

use std::hint::cold_path;
use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster::Cluster;
use hypercache_command::context::Locks;
use hypercache_command::error::{Cause, LOADING};
use hypercache_command::spec::{Flags, Keys, Run, SessionCommand};
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::observed::Recorder;
use hypercache_command_engine::replica_read::ReplicaRead;
use hypercache_command_engine::{Engine, Executor, transaction};
use hypercache_config::DebugCommand;
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_session::deferred::Nested;
use hypercache_session::monitors::Origin;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::timing::Stopwatch;
use hypercache_session::transaction::Transaction;
use hypercache_store::Store;
use hypercache_store::streams::ForwardReason;

use crate::dispatcher::workers::Workers;
use crate::handler::{Context, Handler};
use crate::transaction::queue;
use crate::{Admin, Services, read_only};

#[derive(Clone)]
pub struct Dispatch {
    engine: Arc<Engine>,
    node: Arc<Services>,
    pub(crate) admin: Arc<dyn Admin>,
    /// If none, scripts and long commands run on the calling thread.
    workers: Option<Workers>,
}

impl Dispatch {
    /// A dispatcher that runs everything on the calling thread. It connects the node's client-side caching and monitors to its
    /// router.
    pub fn new(engine: Arc<Engine>, node: Services, admin: Arc<dyn Admin>) -> Self {
        if let Some(router) = &node.router {
            router.set_tracking(Arc::clone(&node.notifier.tracking));
            router.share_monitors(&node.profiler);
            router.set_clients(Arc::clone(&node.clients));
        }
        Self { engine, node: Arc::new(node), admin, workers: None }
    }

    pub fn services(&self) -> &Arc<Services> {
        &self.node
    }
}

impl Executor for Dispatch {
    #[inline(always)]
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if call.command.spec.flags.has(Flags::PROTECTED) && !self.may_debug(session) {
            cold_path();
            session.fail_transaction();
            return Err(NO_DEBUG);
        }
        if let Some(overdue) = self.engine.registry.script_gate.overdue()
            && !call.command.spec.flags.has(Flags::ALLOW_BUSY)
        {
            return Err(reject(call, session, ReplyError::busy(overdue)));
        }
        if let Err(refusal) = self.admit_now(call, session) {
            cold_path();
            self.admin.note_refusal(session);
            return Err(reject(call, session, refusal));
        }
        if session.transaction.is_some() && !transaction::runs_immediately(call.command) {
            cold_path();
            // Queued commands count as unprocessed input.
            let bytes_max = self.node.settings.max_query_buffer();
            return queue(call, session, (&self.engine, &*self.admin), bytes_max, reply);
        }
        session.called = true;
        let store = session.store;
        let is_data =
            matches!(call.command.spec.run, Run::Data(_)) && !call.command.spec.flags.has(Flags::WRAPPED);
        let outcome = if is_data {
            self.engine.execute(call, session, reply)
        } else {
            self.run_other(call, session, reply)
        };
        if is_data {
            self.note_read(session);
        }
        if let Some(why) = outcome.as_ref().err().and_then(ReplyError::postponed) {
            cold_path();
            if session.routing.runs_part {
                return outcome;
            }
            return self.postpone(why, call, session, reply);
        } else if outcome.as_ref().is_err_and(|error| error.is(Cause::StoreFull)) {
            cold_path();
            session.called = false;
        } else if self.node.profiler.monitors.any() {
            self.show_unless_sender_has(call, store, session);
        }
        // `CLIENT CACHING` applies to one command or transaction. A parked command has not run yet.
        let tracking = &session.client.tracking;
        if tracking.caching()
            && session.transaction.is_none()
            && !matches!(outcome, Ok(Execution { flow: Flow::Wait, .. }))
            && !call.command.has_or_inherits(Flags::KEEPS_CACHING)
        {
            cold_path();
            tracking.set_caching(false);
        }
        outcome
    }

    #[inline]
    fn read_replica(&self, call: &Call<'_>, session: &mut Session, reply: &mut ReplyWriter) -> ReplicaRead {
        if !self.node.settings.replica_reads() {
            return Err(ForwardReason::Disabled);
        }
        if !matches!(call.command.spec.run, Run::Data(_)) {
            return self.try_on_replica(call, session, reply);
        }
        let outcome = self.engine.run_on_replica(call, session, reply)?;
        session.called = true;
        if !call.command.has_one_key(call.args) {
            // This node may lead some of the keys.
            self.note_read(session);
        }
        self.show(call, session.store, || session.origin());
        Ok(outcome)
    }
}

/// Fails an open transaction because of a request that is rejected, and returns the request's error.
#[cold]
fn reject(call: &Call<'_>, session: &mut Session, refusal: ReplyError) -> ReplyError {
    if session.transaction.is_some() && matches!(call.command.spec.run, Run::Session(SessionCommand::Exec)) {
        session.end_transaction();
        return refusal.aborting_transaction();
    }
    session.fail_transaction();
    refusal
}

impl Dispatch {
    /// Runs a command that the engine does not handle.
    #[inline(never)]
    fn run_other(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        match call.command.spec.run {
            Run::Data(_) => {
                let outcome = self.admin.run_wrapped(call, session, None, reply);
                self.note_read(session);
                outcome
            }
            Run::Session(SessionCommand::Exec) => self.exec(call, session, reply),
            Run::Script(command) => self.script(command, call, session, reply),
            _ => self.answer(call, session, reply),
        }
    }

    /// Runs a script call or an `EXEC` on this node's replica. It is forwarded if it does not complete here.
    #[inline(never)]
    fn try_on_replica(&self, call: &Call<'_>, session: &mut Session, reply: &mut ReplyWriter) -> ReplicaRead {
        self.engine.admit_script_arguments(call.args).map_err(|_| ForwardReason::Command)?;
        session.routing.on_replica = true;
        let outcome = match call.command.spec.run {
            Run::Script(command) => self.try_script(command, call, session, reply),
            _ => self.exec_on_replica(call, session, reply),
        };
        session.routing.on_replica = false;
        let is_final = |it: &Result<_, ReplyError>| !it.as_ref().is_err_and(|it| it.not_run().is_some());
        let outcome = outcome.filter(is_final).ok_or(ForwardReason::Command)?;
        session.called = true;
        session.client.note_command(call.command.id);
        Ok(outcome.map(|done| Execution { on_replica: true, ..done }))
    }

    #[cold]
    fn show_unless_sender_has(&self, call: &Call<'_>, store: usize, session: &Session) {
        if !self.is_shown_by_sender(call, session) {
            self.show(call, store, || session.origin());
        }
    }

    /// Checks that the data is loaded and writable, as far as the request requires.
    #[inline(always)]
    fn admit_now(&self, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
        let durability = &self.node.durability;
        if durability.loading.is_active() && !call.command.spec.flags.has(Flags::LOADING) {
            cold_path();
            return Err(LOADING);
        }
        match &session.transaction {
            Some(transaction) => self.admit_in_transaction(transaction, call, session),
            None => self.admit(call, session),
        }
    }

    #[cold]
    fn admit_in_transaction(
        &self,
        transaction: &Transaction,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<(), ReplyError> {
        if matches!(call.command.spec.run, Run::Session(SessionCommand::Exec)) && !transaction.has_failed {
            return self.admit_all(transaction, call, session);
        }
        // `EXEC` checks the queued commands again, on the node that runs them.
        match read_only::admit(&self.engine.registry, call, session) {
            Ok(()) => self.admit_to_disk(call, session),
            Err(_) if self.may_have_missed_cut_over() => Ok(()),
            Err(refusal) => Err(refusal),
        }
    }

    /// Whether this node may not have applied a cut-over yet. `REPLICAOF NO ONE` does not wait for a node without a
    /// lease, such as a node that has just restarted. With its next lease the node has the new metadata, but may not
    /// have applied it yet.
    fn may_have_missed_cut_over(&self) -> bool {
        let is_behind = |cluster: &Cluster| {
            !cluster.view().may_serve_at(Instant::now()) || self.admin.has_stopped_following(cluster)
        };
        self.node.cluster.as_deref().is_some_and(is_behind)
    }

    #[inline(never)]
    fn admit_all(
        &self,
        transaction: &Transaction,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<(), ReplyError> {
        let (registry, mut selected) = (&self.engine.registry, None);
        for queued in &transaction.queued {
            let inner = Call { command: queued.command, args: queued.args.view(), ..*call };
            if matches!(queued.command.spec.run, Run::Session(SessionCommand::Select)) {
                selected =
                    registry.find(&inner.args[1]).map(Store::index).or(selected).or(Some(session.store));
            }
            if selected.is_some() && session.link == 0 {
                read_only::admit_other(registry, &inner, session, selected)?;
            }
            if selected.is_some() && queued.command.spec.flags.has(Flags::WRITE) {
                self.node.durability.admit_to_any(registry)?;
            }
            self.admit(&inner, session)?;
        }
        Ok(())
    }

    /// Rejects a command that cannot run because the node follows a Redis primary or its disk is failing.
    #[inline(always)]
    fn admit(&self, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
        read_only::admit(&self.engine.registry, call, session)?;
        self.admit_to_disk(call, session)
    }

    /// Rejects a write if it could not be persisted. As in Redis, `PING` also fails then.
    #[inline(always)]
    fn admit_to_disk(&self, call: &Call<'_>, session: &Session) -> Result<(), ReplyError> {
        let (spec, durability, registry) = (call.command.spec, &self.node.durability, &self.engine.registry);
        let pings = matches!(spec.run, Run::Session(SessionCommand::Ping));
        if !spec.flags.has(Flags::WRITE) && !pings {
            return Ok(());
        }
        if pings || spec.keys == Keys::None || spec.other_store.is_some() {
            return durability.admit_to_any(registry);
        }
        match registry.selected(session.selected()) {
            Some(store) => durability.admit_to(store),
            None => Ok(()),
        }
    }

    /// Makes a reply wait for the writes that it may have read, if the store's durability policy requires that.
    #[inline(always)]
    fn note_read(&self, session: &mut Session) {
        if self.node.durability.log().is_some()
            && let Some(store) = self.engine.registry.selected(session.selected())
        {
            self.node.durability.note_read(store, session);
        }
    }

    /// Sends an executed command to the monitors. A script was already sent, before the commands that it calls.
    #[inline]
    fn show(&self, call: &Call<'_>, store: usize, origin: impl FnOnce() -> Origin) {
        let monitors = &self.node.profiler.monitors;
        if monitors.any() && !matches!(call.command.spec.run, Run::Script(_)) {
            cold_path();
            monitors.show(call.command, call.args, store, origin());
        }
    }

    /// Whether the node that forwarded a command has already shown it to the monitors of all nodes.
    #[cold]
    fn is_shown_by_sender(&self, call: &Call<'_>, session: &Session) -> bool {
        session.for_peer
            && matches!(call.command.spec.run, Run::Session(SessionCommand::Multi))
            && self.node.router.as_ref().is_some_and(|router| router.is_unsharded(session.store))
    }

    fn may_debug(&self, session: &Session) -> bool {
        match self.node.debug_command {
            DebugCommand::No => false,
            DebugCommand::Local => session.client.address.ip().is_loopback(),
            DebugCommand::Yes => true,
        }
    }

    /// Runs a command about the connection or the node.
    #[inline(never)]
    fn answer(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        session.client.note_command(call.command.id);
        let flow = match Handler::of(call.command.spec) {
            Some(handler) => {
                handler.run(&mut Context { call, session, node: &self.node, admin: &*self.admin }, reply)
            }
            None => self.admin.run(call, session, reply),
        }?;
        Ok(Execution { flow, ..Execution::default() })
    }

    /// Runs a data command of a transaction or a script.
    #[inline(always)]
    fn run_locked<'a>(
        &'a self,
        call: &Call<'_>,
        session: &mut Session,
        locks: &mut Locks<'a>,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let outcome = if call.command.spec.flags.has(Flags::WRAPPED) {
            self.admin.run_wrapped(call, session, Some(locks), reply)
        } else {
            self.engine.run_locked(call, session, locks, reply)
        };
        self.note_read(session);
        if call.command.spec.flags.has(Flags::FLUSHES) && outcome.is_ok() {
            self.admin.note_flush(call, session);
            session.await_commit(PendingCommit::of_flush(call.command));
        }
        outcome
    }

    /// Drops the indexes of the stores that a transaction or a script has flushed. The caller must have released the
    /// locks.
    #[inline]
    fn finish_flushes(&self, session: &mut Session) {
        if !session.flushed_indexes.is_empty() {
            self.admin.drop_flushed_indexes(session);
        }
    }

    /// Reports a command inside `EXEC` or a script under its own name.
    fn measure(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        (began, reply_bytes): (Stopwatch, usize),
        outcome: &Result<Execution, ReplyError>,
    ) {
        let (store, error) = (session.store as u16, outcome.as_ref().err().cloned());
        let changes = outcome.as_ref().map_or(0, |done| done.effects.changes);
        let nested = Nested { changes, store, execution_ns: began.elapsed_ns(), reply_bytes, error };
        let recorder = Recorder { telemetry: &self.node.telemetry, profiler: &self.node.profiler };
        // Whether a transaction's reply has to wait is known only at the commit, so defer the reports if any reply can
        // wait.
        session.defers |= !session.in_script && self.node.durability.can_delay();
        recorder.nested(call, session, nested);
    }
}

const NO_DEBUG: ReplyError = ReplyError::err(
    "DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.",
);
