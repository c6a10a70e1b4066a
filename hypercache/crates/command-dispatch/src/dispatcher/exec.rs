//! Runs a transaction.

use hypercache_base::budget::Reservation;
use hypercache_command::context::{Effects, Locks};
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::transaction;
use hypercache_resp::ReplyWriter;
use hypercache_security::acl::log::DenialContext;
use hypercache_session::Session;
use hypercache_session::timing::Stopwatch;
use hypercache_session::transaction::Transaction;
use hypercache_session::watch::WatchList;
use hypercache_store::pause_points::Point;

use crate::Dispatch;

impl Dispatch {
    /// `EXEC`: takes all locks once, and runs the queued commands under them.
    #[inline(never)]
    pub(super) fn exec(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let Some(transaction) = session.transaction.take() else {
            return Err(ReplyError::err("EXEC without MULTI"));
        };
        session.client.note_command(call.command.id);
        let watched = session.watched.take();
        session.end_transaction();
        if transaction.has_failed {
            return Err(EXEC_ABORTED);
        }
        let (eviction_effects, _reserved) = self.reserve_memory(&transaction, call, session)?;
        let registry = &self.engine.registry;
        // Take the script lock before any shard lock, in the same order as the script thread.
        let runs_scripts = transaction.queued.iter().any(|it| matches!(it.command.spec.run, Run::Script(_)));
        let mut interpreters = runs_scripts.then(|| self.node.scripting.enter()).transpose()?;
        let mut locks = self.lock_queued(session.store, &transaction, watched.as_ref())?;
        let lock_wait_ns = self.engine.note_lock_wait(&locks);
        let named = (&transaction.queued[..], watched.as_ref());
        if let Err(refusal) = self.engine.pin_transaction(session.store, named, &mut locks) {
            drop(locks);
            return not_run(refusal, session, transaction, watched, reply);
        }
        registry.pause_at(Point::Locked);
        if let Some(changed) = watched.as_ref().and_then(|it| it.changed(&mut locks, session.now())) {
            reply.null_array();
            drop(locks);
            self.node.profiler.costs.aborted(call, session, changed);
            return Ok(Execution::default());
        }
        reply.array(transaction.queued.len());
        let (mut effects, mut flow) = (Effects { lock_wait_ns, ..eviction_effects }, Flow::Continue);
        session.in_transaction = true;
        for queued in &transaction.queued {
            let inner = Call { command: queued.command, args: queued.args.view(), ..*call };
            let (mark, began, store) = (reply.len(), Stopwatch::start(), session.store);
            let allowed = self.node.authenticator.check(&inner, session, DenialContext::Multi);
            let outcome = if let Err((denied, user)) = allowed {
                Err(denied.reply_in_exec(&user, &inner))
            } else if matches!(inner.command.spec.run, Run::Session(SessionCommand::Monitor)) {
                Err(NO_MONITOR)
            } else if matches!(inner.command.spec.run, Run::Data(_)) {
                self.run_locked(&inner, session, &mut locks, reply)
            } else if let (Run::Script(command), Some(interpreters)) =
                (inner.command.spec.run, interpreters.as_deref_mut())
            {
                let (back, outcome) =
                    self.script_locked(command, &inner, (session, None), interpreters, locks, reply);
                locks = back;
                outcome
            } else {
                self.answer_queued(&inner, session, reply)
            };
            self.measure(&inner, session, (began, reply.len().saturating_sub(mark)), &outcome);
            self.show(&inner, store, || session.origin());
            match outcome {
                Ok(done) => {
                    effects.add(done.effects);
                    flow = if done.flow == Flow::Close { Flow::Close } else { flow };
                }
                Err(error) => {
                    reply.truncate(mark);
                    reply.error(error.prefix, &error.text);
                }
            }
        }
        session.in_transaction = false;
        // Release the locks before dropping the watches, which takes locks itself.
        self.engine.finish(locks, session);
        watched.into_iter().for_each(|watched| watched.committed(session.now()));
        drop(interpreters);
        registry.script_gate.do_deferred();
        self.finish_flushes(session);
        Ok(Execution { flow, effects, ..Execution::default() })
    }

    /// Runs a command about the connection or the node in a transaction. The reply is guarded, because a transaction's
    /// replies accumulate in memory.
    fn answer_queued(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let mark = reply.len();
        reply.guard(true);
        let outcome = self.answer(call, session, reply);
        reply.end_guard(mark).map_err(ReplyError::from).and(outcome)
    }

    /// Locks the shards of the queued commands and watched keys. `store` is the selected store.
    fn lock_queued(
        &self,
        store: usize,
        transaction: &Transaction,
        watched: Option<&WatchList>,
    ) -> Result<Locks<'_>, ReplyError> {
        let registry = &self.engine.registry;
        let mut epoch = registry.epoch();
        loop {
            let locks = match transaction::places(registry, store, &transaction.queued, watched) {
                Some((places, writes)) => self.engine.lock(places, writes)?,
                None => Locks::of_all(registry)?,
            };
            let now = registry.epoch();
            if now == epoch {
                return Ok(locks.found_in(epoch));
            }
            epoch = now;
        }
    }

    /// Frees and reserves memory for all queued commands. If that fails, none of them runs.
    fn reserve_memory(
        &self,
        transaction: &Transaction,
        call: &Call<'_>,
        session: &Session,
    ) -> Result<(Effects, Reservation<'static>), ReplyError> {
        let mut eviction_effects =
            transaction.queued.iter().try_fold(Effects::default(), |mut eviction_effects, queued| {
                let inner = Call { command: queued.command, args: queued.args.view(), ..*call };
                let evicted =
                    self.engine.evict_for(&inner, session).map_err(|error| error.aborting_transaction())?;
                eviction_effects.add(evicted.unwrap_or_default());
                Ok::<_, ReplyError>(eviction_effects)
            })?;
        let reserved = self.engine.reserve_transaction(transaction, session.store, &mut eviction_effects);
        Ok((eviction_effects, reserved.map_err(|error| error.aborting_transaction())?))
    }
}

const NO_MONITOR: ReplyError = ReplyError::err("MONITOR isn't allowed for DENY BLOCKING client");
const EXEC_ABORTED: ReplyError =
    ReplyError::new("EXECABORT", "Transaction discarded because of previous errors.");

/// Handles an `EXEC` that the engine has refused. If its keys are changing leader, another node can run the transaction
/// unchanged, unless the client watches keys here. Any other refusal discards the transaction.
fn not_run(
    refusal: ReplyError,
    session: &mut Session,
    transaction: Transaction,
    watched: Option<WatchList>,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    if refusal.not_run().is_none() {
        return Err(refusal.aborting_transaction());
    }
    if watched.is_some_and(|watched| !watched.is_empty()) {
        reply.null_array();
        return Ok(Execution::default());
    }
    session.transaction = Some(transaction);
    Err(refusal)
}
