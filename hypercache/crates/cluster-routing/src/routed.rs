//! The executor that routes each command to the nodes that must run it. On a standalone node it costs two branches.

mod admission;
mod parking;

use std::hint::cold_path;
use std::sync::Arc;

use arc_swap::Guard;
use hypercache_base::budget::tables::{Held, Table};
use hypercache_cluster::ClusterMap;
use hypercache_command::context::Effects;
use hypercache_command::error::NotRun;
use hypercache_command::spec::{Flags, Merge, ReadKind, Run, SessionCommand};
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_command_engine::{Executor, transaction};
use hypercache_resp::{OwnedArgs, ReplyWriter};
use hypercache_session::session::ReplyMode;
use hypercache_session::timing::Stopwatch;
use hypercache_session::{CloseReason, Session};
use hypercache_store::streams::ForwardReason;
use hypercache_telemetry::catalogue;
pub(crate) use parking::park;
pub use parking::{closes_connection, resend};

use crate::forward::command::ForwardedCommand;
use crate::forward::memory;
use crate::plan::{Anchor, Join, Part, Plan, with_cross_slot_advice};
use crate::relay::RELAY;
use crate::routed::parking::{allow_resend, blocked_bytes, wait};
use crate::store_wide::is_store_wide;
use crate::transactions::{can_pipeline, exec, exec_later, watch};
use crate::unsharded::is_plain;
use crate::waits::is_wait;
use crate::{Outbox, Router};

/// The parts of a command, and the map that they were planned with.
type Planned = (Guard<Arc<ClusterMap>>, Vec<Part>, Join);

/// Makes the command run again later, after the forwarded commands have their replies, or on another node.
pub(super) fn held() -> Execution {
    Execution { flow: Flow::Hold, ..Execution::default() }
}

/// Whether a command has not run on this node, but can on the leader of its keys.
fn is_leader_changing(error: &ReplyError) -> bool {
    error.not_run() == Some(NotRun::LeaderChanging)
}

/// Forwards commands for other nodes' keys, and passes the rest to `inner`.
pub struct Routed<E> {
    inner: E,
    router: Option<Arc<Router>>,
}

impl<E> Routed<E> {
    /// Without a router, every command runs locally.
    pub fn new(inner: E, router: Option<Arc<Router>>) -> Self {
        Self { inner, router }
    }
}

impl<E: Executor> Executor for Routed<E> {
    #[inline(always)]
    fn execute(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if let Some(router) = &self.router
            && !is_led_in_batch(call, session)
        {
            return self.route_with_advice(router, call, session, reply);
        }
        let mut outcome = self.inner.execute(call, session, reply);
        if let Some(router) = &self.router {
            cold_path();
            match &outcome {
                Err(error) if is_leader_changing(error) => {
                    outcome = self.route_with_advice(router, call, session, reply)
                }
                Ok(done) if done.flow == Flow::Wait => allow_resend(router, call, session),
                _ => {}
            }
        }
        outcome
    }
}

/// Whether an earlier command of the batch has found that this node leads this command's keys. Like a forwarded batch, the
/// batch then relies on that map and lease. The engine still checks the leadership under each command's locks.
#[inline]
fn is_led_in_batch(call: &Call<'_>, session: &Session) -> bool {
    session.routing.led == Some((call.received, session.selected()))
        && session.routing.outbox.is_none()
        && session.transaction.is_none()
        && is_plain(call.command)
}

impl<E: Executor> Routed<E> {
    #[inline(never)]
    fn route_with_advice(
        &self,
        router: &Arc<Router>,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        self.route(router, call, session, reply).map_err(|error| {
            with_cross_slot_advice(
                error,
                router.registry.get(session.store).filter(|_| !session.redirected()),
            )
        })
    }

    #[inline(always)]
    fn route(
        &self,
        router: &Arc<Router>,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if session.transaction.is_some() && !transaction::runs_immediately(call.command) {
            return self.queue(router, call, session, reply);
        }
        if let Run::Session(command) = call.command.spec.run {
            return self.about_session(router, command, call, session, reply);
        }
        // A replica read of an unsharded store needs no plan to know that another node leads its keys.
        let mut refusal = None;
        if router.reads_from_unsharded_replica(call, session) {
            match router.serve_read(&self.inner, call, session, reply) {
                Ok(outcome) => return outcome,
                Err(reason) => refusal = Some(reason),
            }
        }
        if let Some(leader) = session.routing.outbox.get().and_then(Outbox::leader)
            && is_plain(call.command)
            && !session.redirected()
            && (refusal.is_some() || call.command.read_kind == ReadKind::Other)
            && !session.client.tracking.caching()
        {
            memory::check_request(call.args)?;
            refusal.into_iter().for_each(|reason| router.count_forwarded_read(reason));
            let forwarded =
                ForwardedCommand::new(call, vec![Part::new(Some(leader), Anchor::Keys)], Join::One);
            return Ok(forward_later(router, None, session, forwarded, reply));
        }
        self.plan_and_run(router, refusal, call, session, reply)
    }

    /// Routes any command. `refusal` is why this node's replica has not served it.
    #[inline(never)]
    fn plan_and_run(
        &self,
        router: &Arc<Router>,
        refusal: Option<ForwardReason>,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        let map = match session.routing.outbox.get::<Outbox>() {
            Some(outbox) => {
                reply.expect_copies(memory::COPIES);
                Guard::from_inner(Arc::clone(outbox.map()))
            }
            None => router.view.map(),
        };
        let plan = match router.plan(&map, call, session) {
            Err(refusal) if router.expects_leader(&map, &refusal) => return Ok(router.hold(&map, session)),
            plan => plan?,
        };
        let is_led = matches!(plan, Plan::Here)
            && is_plain(call.command)
            && !session.redirected()
            && !session.routing.reads_replicas
            && router.planner(&map).unsharded(session.store).is_some();
        session.routing.led = is_led.then(|| (call.received, session.selected()));
        if matches!((call.command.spec.run, &plan), (Run::Script(_), Plan::Here))
            && router.is_unsharded(session.store)
            && let Some(held) =
                router.await_scripts(router.scripts.missing(call.command, call.args).collect(), session)
        {
            return Ok(held);
        }
        let (parts, join) = match plan {
            Plan::Here
                if session
                    .routing
                    .outbox
                    .get::<Outbox>()
                    .is_some_and(|outbox| !outbox.may_overtake(call)) =>
            {
                return Ok(held());
            }
            Plan::Here => match self.inner.execute(call, session, reply) {
                // The command did not run because its partition is changing its leader. Forward it to the new leader.
                Err(error) if is_leader_changing(&error) && session.may_forward(call) => {
                    (vec![Part::new(router.view.me(), Anchor::Keys)], Join::One)
                }
                Ok(done) if done.flow == Flow::Wait => {
                    allow_resend(router, call, session);
                    return Ok(done);
                }
                done => return done,
            },
            Plan::Ask(parts, join) => {
                return self.ask(router, ((map, parts, join), refusal), call, session, reply);
            }
        };
        self.forward(router, (map, parts, join), call, session, reply)
    }

    /// Forwards a command, unless it is a read that this node's replica can serve. `refusal` is why the replica refused
    /// an earlier attempt, if there was one.
    fn ask(
        &self,
        router: &Arc<Router>,
        (plan, refusal): (Planned, Option<ForwardReason>),
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if call.command.read_kind == ReadKind::Other {
            if matches!(call.command.spec.run, Run::Script(_)) {
                if let Ok(outcome) = router.serve_read(&self.inner, call, session, reply) {
                    return outcome;
                } else if router.is_unsharded(session.store) {
                    router.scripts.record(call.command, call.args);
                }
            }
            return self.forward(router, plan, call, session, reply);
        }
        let reason = match refusal.map_or_else(|| router.serve_read(&self.inner, call, session, reply), Err) {
            Ok(outcome) => return outcome,
            Err(reason) => reason,
        };
        let forwarded = self.forward(router, plan, call, session, reply)?;
        if forwarded.flow != Flow::Hold {
            router.count_forwarded_read(reason);
        }
        Ok(forwarded)
    }

    /// Runs this node's parts of a command, and forwards the others.
    fn forward(
        &self,
        router: &Arc<Router>,
        (map, mut parts, join): Planned,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if session.redirected()
            && let Some(held) = router.prepare_tracking(call, session)
        {
            return Ok(held);
        }
        // `CLIENT CACHING` applies to one command, and a forwarded batch has one setting for all.
        let waits = session.may_wait() && (may_wait(call, &parts) || session.client.tracking.caching());
        let leadership = is_store_wide(call.command).then(|| map.leadership());
        if session
            .routing
            .outbox
            .get::<Outbox>()
            .is_some_and(|outbox| waits || leadership.is_some() || outbox.is_full())
        {
            return Ok(held());
        }
        memory::check_request(call.args)?;
        if waits {
            let held = Held::admit(Table::Sessions, blocked_bytes(call))?;
            return Ok(wait(router, call, session, (parts, join), held));
        }
        if parts.len() > 1 {
            catalogue::CLUSTER_SPLITS.of(&[]).increment(1);
        }
        let (me, mut effects) = (router.view.me(), Effects::default());
        let mut execution_ns = 0;
        let would_overtake = matches!(call.command.spec.run, Run::Data(_))
            && session.routing.outbox.get().is_some_and(Outbox::has_own);
        let sent_on = would_overtake || matches!(join, Join::One | Join::Merge(Merge::Combined));
        let runs_here = |part: &&mut Part| !sent_on && part.to.is_some() && part.to == me && !is_relay(part);
        for part in parts.iter_mut().filter(runs_here) {
            let is_as_planned = || leadership.is_none_or(|leadership| router.leads_as_planned(leadership));
            if !is_as_planned() {
                continue;
            }
            let began = Stopwatch::start();
            effects.add(self.run_part(call, part, session, reply));
            execution_ns += began.elapsed_ns();
            if !is_as_planned() {
                (part.reply, part.error) = (None, None);
            }
        }
        let mut forwarded = ForwardedCommand::new(call, parts, join);
        forwarded.effects = effects;
        forwarded.remote.execution_ns = execution_ns;
        if forwarded.is_settled() {
            forwarded.finish(reply.protocol());
            reply.raw(&forwarded.reply?);
            return Ok(Execution { effects, ..Execution::default() });
        }
        Ok(forward_later(router, Some(map), session, forwarded, reply))
    }

    /// Queues a command for `EXEC`.
    fn queue(
        &self,
        router: &Router,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        router.check_leader_not_busy(call, session).inspect_err(|_| session.fail_transaction())?;
        let map = router.view.map();
        match router.admit_queued(&map, call, session).map(|()| router.prepare_tracking(call, session)) {
            Ok(Some(held)) => Ok(held),
            Ok(None) => self.inner.execute(call, session, reply),
            Err(refusal) if router.expects_leader(&map, &refusal) => Ok(router.hold(&map, session)),
            Err(refusal) => {
                session.fail_transaction();
                Err(refusal)
            }
        }
    }

    /// Runs this node's part of a command. The part stays unanswered if its partition is changing its leader, or if it
    /// would hold up this thread. It is then forwarded like the others, perhaps to this node.
    fn run_part(
        &self,
        call: &Call<'_>,
        part: &mut Part,
        session: &mut Session,
        reply: &ReplyWriter,
    ) -> Effects {
        let args = part.requests.first().map_or(call.args, OwnedArgs::view);
        let mut own = ReplyWriter::new(reply.protocol());
        own.expect_copies(memory::COPIES);
        session.routing.runs_part = true;
        let outcome = self.inner.execute(&Call { args, ..*call }, session, &mut own);
        session.routing.runs_part = false;
        match outcome {
            Ok(execution) => {
                if execution.flow == Flow::Close {
                    // A `CLIENT KILL` has matched its caller, which still gets the merged reply.
                    session.client.disconnect(CloseReason::Killed);
                }
                part.reply = Some(own.take().into());
                return execution.effects;
            }
            Err(error) if is_leader_changing(&error) || error.postponed().is_some() => {}
            Err(error) => part.fail(error),
        }
        Effects::default()
    }

    /// Routes a command that concerns the connection.
    fn about_session(
        &self,
        router: &Arc<Router>,
        command: SessionCommand,
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if command == SessionCommand::Exec {
            if let Ok(outcome) = router.serve_read(&self.inner, call, session, reply) {
                return outcome;
            } else if let Some(forwarded) = exec_later(router, call, session, reply) {
                return Ok(forwarded);
            }
        }
        let may_overtake = |outbox: &Outbox| match command {
            SessionCommand::Ping | SessionCommand::Echo => true,
            SessionCommand::Multi => outbox.leader().is_some() && can_pipeline(router, session),
            _ => false,
        };
        if !session.routing.outbox.get().is_none_or(may_overtake) {
            return Ok(held());
        }
        match command {
            SessionCommand::Exec => {
                if session.transaction.is_some()
                    && let Err(busy) = router.check_leader_not_busy(call, session)
                {
                    session.end_transaction();
                    return Err(busy.aborting_transaction());
                }
                if let Some(execution) = exec(router, call, session, false, reply)? {
                    return Ok(execution);
                }
                return match self.inner.execute(call, session, reply) {
                    // The transaction did not run because its partition is changing its leader. Forward it to the new
                    // leader.
                    Err(error) if is_leader_changing(&error) => {
                        exec(router, call, session, true, reply)?.ok_or_else(|| error.aborting_transaction())
                    }
                    done => done,
                };
            }
            SessionCommand::Watch if session.transaction.is_none() => {
                if let Some(execution) = watch(router, call, session, reply)? {
                    return Ok(execution);
                }
            }
            // The check applies only without an outbox. A `PING` that follows forwarded commands waits with them until
            // any script on the leader has ended.
            SessionCommand::Ping if session.routing.outbox.is_none() => {
                router.check_leader_not_busy(call, session)?
            }
            SessionCommand::Monitor => {
                if let Some(held) = router.prepare_monitor(session) {
                    return Ok(held);
                }
            }
            SessionCommand::Unwatch => session.routing.remote.clear(),
            SessionCommand::ClientTracking => {
                if let Some(held) = router.prepare_tracking(call, session) {
                    return Ok(held);
                }
            }
            _ => {}
        }
        self.inner.execute(call, session, reply)
    }
}

/// Whether the client must be parked: the command can block, or its local part runs on a script thread.
fn may_wait(call: &Call<'_>, parts: &[Part]) -> bool {
    let spec = call.command.spec;
    spec.flags.has(Flags::BLOCKING)
        || matches!(spec.run, Run::Script(_)) && parts.len() > 1
        || is_wait(call.command)
}

/// Whether a part is one that only the forward handler understands.
fn is_relay(part: &Part) -> bool {
    part.requests.first().is_some_and(|request| request.view().get(0) == Some(RELAY))
}

/// Adds a command to the outbox, which is forwarded at the end of the batch. The first command supplies the outbox's
/// map.
#[inline(always)]
pub(super) fn forward_later(
    router: &Arc<Router>,
    map: Option<Guard<Arc<ClusterMap>>>,
    session: &mut Session,
    mut forwarded: ForwardedCommand,
    reply: &ReplyWriter,
) -> Execution {
    forwarded.mark = reply.len();
    forwarded.wanted = session.reply_mode == ReplyMode::On;
    session.reply_mode = session.reply_mode.next();
    let mut outbox = match session.routing.outbox.take::<Outbox>() {
        Some(outbox) => outbox,
        None => Box::new(Outbox::new(
            router,
            Guard::into_inner(map.unwrap_or_else(|| router.view.map())),
            session,
        )),
    };
    outbox.push(forwarded);
    session.routing.outbox.set(outbox);
    Execution { flow: Flow::Later, ..Execution::default() }
}
