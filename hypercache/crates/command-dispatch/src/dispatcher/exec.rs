//! Runs a transaction.

use hypercache_base::budget::Reservation;
use hypercache_command::context::{Effects, Locks, Places, Swap};
use hypercache_command::error::Cause;
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_command::{Call, Execution, Flow, ReplyError, propagate};
use hypercache_command_engine::transaction;
use hypercache_command_script::Interpreters;
use hypercache_resp::ReplyWriter;
use hypercache_security::acl::log::DenialContext;
use hypercache_session::Session;
use hypercache_session::timing::Stopwatch;
use hypercache_session::transaction::{Queued, Transaction};
use hypercache_session::watch::WatchList;
use hypercache_store::pause_points::Point;

use crate::Dispatch;

/// The Lua states, and the keys that must not be evicted for a script, if a transaction has scripts.
type Scripts<'i> = Option<(&'i mut Interpreters, Option<Places>)>;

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
        let runs_scripts = self.admit_queued(&transaction)?;
        // Take the script lock before any shard lock, in the same order as the script thread.
        let mut interpreters = runs_scripts.then(|| self.node.scripting.enter()).transpose()?;
        let lock = || self.lock_queued(session.store, &transaction, watched.as_ref());
        let places = || transaction::places(registry, session.store, &transaction.queued, watched.as_ref());
        let mut locks = match self.engine.lock_or_yield(session, lock, places) {
            Err(refusal) if refusal.postponed().is_some() => {
                return not_run(refusal, session, transaction, watched, reply);
            }
            locks => locks?,
        };
        let lock_wait_ns = self.engine.note_lock_wait(&locks);
        let named = (&transaction.queued[..], watched.as_ref());
        let pinned = self.engine.pin_transaction(session.store, named, &mut locks);
        let trial = match pinned
            .and_then(|()| self.engine.begin_transaction_trial(call, &transaction, session, &mut locks))
        {
            Ok(trial) => trial,
            Err(refusal) => {
                drop(locks);
                return not_run(refusal, session, transaction, watched, reply);
            }
        };
        registry.pause_at(Point::Locked);
        if let Some(changed) = watched.as_ref().and_then(|it| it.changed(&mut locks, session.now())) {
            reply.null_array();
            drop(locks);
            self.node.profiler.costs.aborted(call, session, changed);
            return Ok(Execution::default());
        }
        let used = || transaction::written_places(registry, session.store, &transaction.queued);
        let scripts = interpreters.as_deref_mut().map(|interpreters| (interpreters, used()));
        let mut done =
            Execution { effects: Effects { lock_wait_ns, ..eviction_effects }, ..Execution::default() };
        self.engine.lend_to_transaction(call, (&transaction, watched.as_ref()), session, &mut locks);
        session.in_transaction = true;
        let outcome =
            self.run_queued((call, &transaction.queued), session, (&mut locks, scripts), &mut done, reply);
        session.in_transaction = false;
        trial.into_iter().for_each(|trial| self.engine.end_trial(trial));
        locks.take_back();
        // Release the locks before dropping the watches, which takes locks itself.
        self.engine.finish(locks, session);
        watched.into_iter().for_each(|watched| watched.committed(session.now()));
        drop(interpreters);
        registry.script_gate.do_deferred();
        self.finish_flushes(session);
        outcome.map(|()| done)
    }

    /// Checks that each queued `SWAPDB` will succeed. Returns whether the transaction has scripts.
    fn admit_queued(&self, transaction: &Transaction) -> Result<bool, ReplyError> {
        let mut runs_scripts = false;
        for queued in &transaction.queued {
            runs_scripts |= matches!(queued.command.spec.run, Run::Script(_));
            if queued.command.spec.flags.has(Flags::SWAPS_STORES) {
                self.admit_swap(queued).map_err(|refusal| refusal.aborting_transaction())?;
            }
        }
        Ok(runs_scripts)
    }

    /// `EXEC` of reads. Returns none, and leaves the transaction open, unless this node's replica serves them all.
    pub(super) fn exec_on_replica(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Option<Result<Execution, ReplyError>> {
        let open = session.transaction.as_ref()?;
        let calls = open.queued.iter().map(|it| Call { command: it.command, args: it.args.view(), ..*call });
        let mut locks =
            self.engine.lock_on_replica(&Vec::from_iter(calls.flat_map(|it| it.keys())), session).ok()?;
        // The leader has workers for a transaction that may take long.
        self.engine.begin_transaction_trial(call, open, session, &mut locks).ok().filter(Option::is_none)?;
        let (transaction, mut done) = (session.transaction.take()?, Execution::default());
        session.in_transaction = true;
        let ran = self.run_queued((call, &transaction.queued), session, (&mut locks, None), &mut done, reply);
        (session.in_transaction, session.transaction) = (false, Some(transaction));
        self.engine.finish(locks, session);
        ran.ok().map(|()| session.end_transaction()).map(|()| Ok(done))
    }

    /// Runs the queued commands, and adds their results to `done`.
    ///
    /// Some refusals cannot be foreseen, such as that of a reply for which there is no memory. Redis would have run the
    /// command, so the writes after it do not run either: they may remove the data that it should have read or moved. If
    /// the transaction has only read so far, it aborts.
    #[inline(always)]
    fn run_queued<'a>(
        &'a self,
        (call, queued): (&Call<'_>, &[Queued]),
        session: &mut Session,
        (locks, mut scripts): (&mut Locks<'a>, Scripts<'_>),
        done: &mut Execution,
        reply: &mut ReplyWriter,
    ) -> Result<(), ReplyError> {
        let (start, mut refusal, mut has_acted) = (reply.len(), None::<ReplyError>, false);
        reply.array(queued.len());
        for queued in queued {
            let (inner, spec) =
                (Call { command: queued.command, args: queued.args.view(), ..*call }, queued.command.spec);
            let (mark, began, store) = (reply.len(), Stopwatch::start(), session.store);
            if let Some(refusal) = &refusal
                && spec.flags.has_any(Flags::WRITE.and(Flags::MAY_REPLICATE))
            {
                if !has_acted {
                    reply.truncate(start);
                    return Err(refusal.aborting_transaction());
                }
                reply.error(refusal.prefix, NOT_EXECUTED);
                continue;
            }
            let allowed = self.node.authenticator.check(&inner, session, DenialContext::Multi);
            let outcome = match (allowed, spec.run, &mut scripts) {
                (Err((denied, user)), ..) => Err(denied.reply_in_exec(&user, &inner)),
                (_, Run::Session(SessionCommand::Monitor), _) => Err(NO_MONITOR),
                (_, Run::Data(_), _) => {
                    self.run_queued_data(&inner, session, locks, done.effects.changes > 0, reply)
                }
                (_, Run::Script(command), Some((interpreters, used))) => {
                    let (held, outcome);
                    let taken = (std::mem::take(locks), used);
                    (held, outcome) =
                        self.script_locked(command, &inner, (session, None), interpreters, taken, reply);
                    *locks = held;
                    outcome
                }
                _ => self
                    .answer_queued(&inner, session, reply)
                    .inspect(|_| propagate::message(&self.engine.registry, locks, spec, inner.args)),
            };
            self.measure(&inner, session, (began, reply.len().saturating_sub(mark)), &outcome);
            self.show(&inner, store, || session.origin());
            let is_data = matches!(spec.run, Run::Data(_));
            match outcome {
                Ok(ran) => {
                    done.effects.add(ran.effects);
                    done.flow = if ran.flow == Flow::Close { Flow::Close } else { done.flow };
                }
                Err(error) => {
                    reply.truncate(mark);
                    reply.error(error.prefix, &error.text);
                    refusal = refusal.or(Some(error).filter(|error| is_data && is_refusal(error)));
                }
            }
            has_acted |= !is_data || done.effects.changes > 0;
        }
        // The leader may not refuse what this replica has refused.
        refusal.filter(|_| session.routing.on_replica).inspect(|_| reply.truncate(start)).map_or(Ok(()), Err)
    }

    /// Runs a data command of a transaction. A write without `DENYOOM` is admitted only when it runs, so once the
    /// transaction `has_written`, it gets the headroom of a script.
    #[inline(always)]
    fn run_queued_data<'a>(
        &'a self,
        call: &Call<'_>,
        session: &mut Session,
        locks: &mut Locks<'a>,
        has_written: bool,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let needs_headroom =
            has_written && !call.command.spec.flags.has_any(Flags::DENYOOM.and(Flags::READONLY));
        if needs_headroom {
            locks.use_headroom_of(self.engine.registry.get(session.store));
        }
        let outcome = self.run_locked(call, session, locks, reply);
        if needs_headroom {
            locks.use_headroom_of(None);
        }
        outcome
    }

    /// Checks that a queued `SWAPDB` will succeed. As in Redis, an invalid index is reported only when the command runs.
    #[cold]
    fn admit_swap(&self, queued: &Queued) -> Result<(), ReplyError> {
        let (registry, args) = (&self.engine.registry, queued.args.view());
        if let (Some(left), Some(right)) = (registry.find(&args[1]), registry.find(&args[2]))
            && left.index() != right.index()
            && Swap::Local.admit(registry, left, right)?
            && let Some(storage) = self.node.durability.storage()
        {
            storage.check_manifest().map_err(Swap::disk_failed)?;
        }
        Ok(())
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
        let mut selected = session.selected();
        let mut eviction_effects =
            transaction.queued.iter().try_fold(Effects::default(), |mut eviction_effects, queued| {
                let inner = Call { command: queued.command, args: queued.args.view(), ..*call };
                selected = crate::transaction::selected_by(&self.engine.registry, &inner).unwrap_or(selected);
                let evicted = self.engine.evict_in(selected, &inner, session);
                let evicted = evicted.map_err(|error| error.aborting_transaction())?;
                eviction_effects.add(evicted.unwrap_or_default());
                Ok::<_, ReplyError>(eviction_effects)
            })?;
        let reserved = self.engine.reserve_transaction(transaction, session.store, &mut eviction_effects);
        Ok((eviction_effects, reserved.map_err(|error| error.aborting_transaction())?))
    }
}

/// Whether a data command has failed because of the node's state, and not because of its arguments or its keys.
fn is_refusal(error: &ReplyError) -> bool {
    error.prefix == "OOM" || matches!(error.cause(), Cause::Server | Cause::ReplyTooLong)
}

const NOT_EXECUTED: &str = "not executed, because an earlier command of the transaction was refused";
const NO_MONITOR: ReplyError = ReplyError::err("MONITOR isn't allowed for DENY BLOCKING client");
const EXEC_ABORTED: ReplyError =
    ReplyError::new("EXECABORT", "Transaction discarded because of previous errors.");

/// Handles an `EXEC` that the engine has refused. If its keys are changing leader, another node can run the transaction
/// unchanged, unless the client watches keys here. Any other refusal discards the transaction, unless it only
/// postpones it.
fn not_run(
    refusal: ReplyError,
    session: &mut Session,
    transaction: Transaction,
    watched: Option<WatchList>,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    if refusal.postponed().is_some() {
        (session.transaction, session.watched) = (Some(transaction), watched);
        return Err(refusal);
    }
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
