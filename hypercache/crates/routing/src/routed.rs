//! The executor that routes each command to the nodes that must run it. On a standalone node it costs two branches.

mod admission;

use std::hint::cold_path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::Guard;
use bytes::Bytes;
use hypercache_client::parked::{Answer, Parked, Waiting};
use hypercache_client::pending_commit::PendingCommit;
use hypercache_client::session::ReplyMode;
use hypercache_client::timing::Stopwatch;
use hypercache_client::{Session, Slot};
use hypercache_cluster::ClusterMap;
use hypercache_command::context::Effects;
use hypercache_command::context::wait::Unserved;
use hypercache_command::error::NOT_LED;
use hypercache_command::spec::{Flags, Merge, ReadKind, Run, SessionCommand};
use hypercache_command::{Call, Execution, Flow, ReplyError};
use hypercache_engine::{Executor, transaction};
use hypercache_protocol::resp::{OwnedArgs, ReplyWriter};
use hypercache_store::streams::ForwardReason;
use hypercache_store::{Registry, Selected};
use hypercache_telemetry::catalogue;

use crate::forward::command::ForwardedCommand;
use crate::forward::failure::is_outcome_unknown;
use crate::forward::memory;
use crate::plan::{Anchor, Join, Part, Plan, with_cross_slot_advice};
use crate::relay::RELAY;
use crate::store_wide::is_store_wide;
use crate::transactions::{can_pipeline, exec, exec_later, watch};
use crate::unsharded::is_plain;
use crate::waits::is_wait;
use crate::{Outbox, RemoteSession, Router, blocking, merge};

/// The parts of a command, and the map that they were planned with.
type Planned = (Guard<Arc<ClusterMap>>, Vec<Part>, Join);

/// What happens when the wait of a session ends; the type in `Waiting::router`.
enum AfterWait {
    /// A command that has not run is forwarded.
    Resend(Arc<Router>),
    /// The connection selects the store in which its forwarded transaction ended, which is set once that has run.
    Select(Arc<OnceLock<Selected>>),
}

/// Makes the command run again later, after the forwarded commands have their replies, or on another node.
pub(super) fn held() -> Execution {
    Execution { flow: Flow::Hold, ..Execution::default() }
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
        if let Err(error) = &outcome
            && let Some(router) = &self.router
            && *error == NOT_LED
        {
            cold_path();
            outcome = self.route_with_advice(router, call, session, reply);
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
        // Such a read needs no plan to know that another node leads its keys.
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
            None => router.view().map(),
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
        if matches!(call.command.spec.run, Run::Script(_)) && router.is_unsharded(session.store) {
            if !matches!(plan, Plan::Here) {
                router.scripts.record(call.command, call.args);
            } else if let Some(held) =
                router.await_scripts(router.scripts.missing(call.command, call.args).collect(), session)
            {
                return Ok(held);
            }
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
                // It did not run because its partition is changing its leader. Forward it to the next one.
                Err(error) if error == NOT_LED && session.may_forward(call) => {
                    (vec![Part::new(router.view().me(), Anchor::Keys)], Join::One)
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

    /// Forwards a command, unless it is a read that this node's replica can serve. `refusal` is the result of an earlier attempt.
    fn ask(
        &self,
        router: &Arc<Router>,
        (plan, refusal): (Planned, Option<ForwardReason>),
        call: &Call<'_>,
        session: &mut Session,
        reply: &mut ReplyWriter,
    ) -> Result<Execution, ReplyError> {
        if call.command.read_kind == ReadKind::Other {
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
            && let Some(held) = router.prepare_tracking(call, session)?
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
            return Ok(wait(router, call, session, parts, join));
        }
        if parts.len() > 1 {
            catalogue::CLUSTER_SPLITS.of(&[]).increment(1);
        }
        let (me, mut effects) = (router.view().me(), Effects::default());
        let mut execution_ns = 0;
        let sent_on = matches!(join, Join::One | Join::Merge(Merge::Combined));
        let runs_here = |part: &&mut Part| !sent_on && part.to.is_some() && part.to == me && !is_relay(part);
        for part in parts.iter_mut().filter(runs_here) {
            let is_as_planned = || leadership.is_none_or(|leadership| router.leads_as_planned(leadership));
            if !is_as_planned() {
                continue;
            }
            let began = Stopwatch::start();
            let (written, done) = self.run_part(call, part, session, reply);
            execution_ns += began.elapsed_ns();
            part.reply = written.filter(|_| is_as_planned());
            effects.add(done);
        }
        let mut forwarded = ForwardedCommand::new(call, parts, join);
        forwarded.effects = effects;
        forwarded.remote.execution_ns = execution_ns;
        if forwarded.is_settled() {
            let delivered = forwarded.finish(reply.protocol());
            reply.raw(&delivered.reply?);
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
        let map = router.view().map();
        match router.admit_queued(&map, call, session).and_then(|()| router.prepare_tracking(call, session)) {
            Ok(Some(held)) => Ok(held),
            Ok(None) => self.inner.execute(call, session, reply),
            Err(refusal) if router.expects_leader(&map, &refusal) => Ok(router.hold(&map, session)),
            Err(refusal) => {
                session.fail_transaction();
                Err(refusal)
            }
        }
    }

    /// Runs this node's part of a command. There is no reply if its partition is changing its leader.
    fn run_part(
        &self,
        call: &Call<'_>,
        part: &Part,
        session: &mut Session,
        reply: &ReplyWriter,
    ) -> (Option<Bytes>, Effects) {
        let args = part.requests.first().map_or(call.args, OwnedArgs::view);
        let mut own = ReplyWriter::new(reply.protocol());
        own.expect_copies(memory::COPIES);
        match self.inner.execute(&Call { args, ..*call }, session, &mut own) {
            Ok(execution) => (Some(own.take().into()), execution.effects),
            Err(error) if error == NOT_LED => (None, Effects::default()),
            Err(error) => (Some(merge::written(&error).into()), Effects::default()),
        }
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
        if command == SessionCommand::Exec
            && let Some(forwarded) = exec_later(router, call, session, reply)
        {
            return Ok(forwarded);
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
                    // The transaction did not run because its partition is changing its leader. Forward it to the next
                    // one.
                    Err(error) if error == NOT_LED => {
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
            // After forwarded commands of the same batch, it is answered when their script has ended.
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
                if let Some(held) = router.prepare_tracking(call, session)? {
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

/// Adds a command to those that are forwarded at the end of the batch. The first one brings the map of its plan.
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
            Guard::into_inner(map.unwrap_or_else(|| router.view().map())),
            session,
        )),
    };
    let me = router.view().me();
    outbox.note_own(forwarded.parts.iter().any(|part| part.to == me && part.reply.is_none()));
    outbox.push(forwarded);
    session.routing.outbox.set(outbox);
    Execution { flow: Flow::Later, ..Execution::default() }
}

/// Lets `resend` forward the command that the session now waits for on this node.
#[cold]
fn allow_resend(router: &Arc<Router>, call: &Call<'_>, session: &mut Session) {
    if session.may_forward(call)
        && let Some(mut waiting) = session.unpark()
    {
        waiting.router = Slot::new(AfterWait::Resend(Arc::clone(router)));
        session.park(waiting);
    }
}

/// Completes the routing of a command whose wait has ended. It forwards a blocked command or a queued script that has not
/// run, because this node stopped leading its keys. Returns whether the session waits again; if not, `ended` has the reply.
#[inline]
pub fn resend(ended: &Waiting, session: &mut Session) -> bool {
    let router = match ended.router.get::<AfterWait>() {
        Some(AfterWait::Resend(router)) => router,
        Some(AfterWait::Select(selected)) => {
            selected.get().into_iter().for_each(|store| session.select(*store));
            return false;
        }
        None => return false,
    };
    let call = ended.parked.call();
    if !ended.parked.error().is_some_and(|error| blocking::can_resend(&call, &error)) {
        return false;
    }
    let mut part = Part::new(router.view().me(), Anchor::Keys);
    part.requests.extend(blocking::with_remaining_timeout(call.command, call.args, call.received.elapsed()));
    wait(router, &call, session, vec![part], Join::One);
    true
}

/// Whether a connection is closed instead of getting this error. On an unsharded store, a command with an unknown outcome
/// ends its connection, as the crash of a single server would. Client libraries recover from that, but not from an error reply.
pub fn closes_connection(error: &ReplyError, session: &Session, registry: &Registry) -> bool {
    is_outcome_unknown(error) && registry.get(session.store).is_some_and(|store| !store.group().is_sharded())
}

/// Parks the client until the other nodes have replied.
fn wait(
    router: &Arc<Router>,
    call: &Call<'_>,
    session: &mut Session,
    parts: Vec<Part>,
    join: Join,
) -> Execution {
    let outbox = Outbox::new(router, Arc::clone(&router.view().map()), session);
    // Without a leader, the remote session moves to the one that is elected.
    let node = parts.first().and_then(|part| part.to).or(router.view().me());
    let Some(node) = node.filter(|_| call.command.spec.flags.has(Flags::BLOCKING)) else {
        let outbox = if is_wait(call.command) { outbox.blocking() } else { outbox };
        return park(call, session, outbox, ForwardedCommand::new(call, parts, join), None, None);
    };
    let outbox = outbox.with_remote_session(RemoteSession::new(router, node), true).blocking();
    let unserved = call.command.spec.unserved;
    let blocked = Arc::clone(&router.blocked);
    park(call, session, outbox, ForwardedCommand::new(call, parts, join), Some((unserved, blocked)), None)
}

/// Parks the client until the forwarded command has its reply. If that is a transaction that has run, the connection
/// then selects the store `selects`.
/// A blocking command has its reply to a timeout, and a reference to `Router::blocked`.
pub(super) fn park(
    call: &Call<'_>,
    session: &mut Session,
    mut outbox: Outbox,
    forwarded: ForwardedCommand,
    blocking: Option<(Unserved, Arc<()>)>,
    selects: Option<Selected>,
) -> Execution {
    let (unserved, blocked) = blocking.unzip();
    let selection = selects.map(|store| (store, Arc::new(OnceLock::new())));
    let after = selection.as_ref().map(|(_, selected)| AfterWait::Select(Arc::clone(selected)));
    let parked = Arc::new(Parked::new(call, unserved));
    let waited_for = Arc::clone(&parked);
    outbox.push(forwarded);
    tokio::spawn(async move {
        tokio::select! {
            delivered = outbox.deliver() => {
                drop(blocked);
                waited_for.answer_if(|| {
                    let mut delivered = delivered.into_iter().next()?;
                    waited_for.remote.get_or_init(|| delivered.take_remote());
                    let (result, took) = (delivered.result(), Duration::ZERO);
                    let has_run = |reply: &Bytes| reply.starts_with(b"*") && !reply.starts_with(b"*-");
                    if let Some((store, selected)) = selection.filter(|_| delivered.reply.as_ref().is_ok_and(has_run)) {
                        selected.get_or_init(|| store);
                    }
                    Some(Answer::Ran { reply: delivered.reply.unwrap_or_default().into(), result, took, due: PendingCommit::default() })
                });
            }
            // The client has disconnected or was unblocked.
            () = waited_for.answered() => {}
        }
    });
    session.called = true;
    let mut waiting = Waiting::new(parked, None, Slot::EMPTY);
    waiting.router = after.map_or(Slot::EMPTY, Slot::new);
    session.park(waiting);
    Execution { flow: Flow::Wait, ..Execution::default() }
}
