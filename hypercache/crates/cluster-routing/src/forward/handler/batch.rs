//! Runs the commands that another node forwards.
//!
//! The client's own node has already checked the client's permissions. The handler checks each command's arity, and
//! that this node leads the command's keys in the map that was current when the batch arrived. Of several commands on
//! one key, either all run or none.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_cluster::NodeId;
use hypercache_cluster::refusal::{Reason, Refusal};
use hypercache_command::context::ahead;
use hypercache_command::error::{Cause, NO_LONGER_LED, NotRun};
use hypercache_command::families::database::unused_databases;
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_command::table::Recent;
use hypercache_command::{Call, Command, Execution, Flow, ReplyError};
use hypercache_command_engine::observed::blocks_on_request;
use hypercache_command_engine::{Completion, gate};
use hypercache_config::database;
use hypercache_resp::request::{Limits, Parser};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::hold::Hold;
use hypercache_session::identity::Identity;
use hypercache_session::session::Thread;
use hypercache_session::timing::BatchTimer;
use hypercache_session::{Client, Session, pause};
use hypercache_store::Store;
use hypercache_store::streams::Partition;
use hypercache_telemetry::{Sent, TraceContext, nanoseconds};
use tokio_util::sync::CancellationToken;

use crate::blocking;
use crate::forward::answer::BatchAnswer;
use crate::forward::failure::unacknowledged;
use crate::forward::handler::{ForwardHandler, not_serving};
use crate::forward::hosted_sessions::Found;
use crate::forward::memory;
use crate::forward::origin::Forwarder;
use crate::forward::ownership::Ownership;
use crate::forward::protocol::{BatchHeader, Outcome, forwarded_client_id};
use crate::forward::remote_session::process_of;
use crate::relay::RELAY;
use crate::store_wide::needs_planned_leaders;
use crate::unsharded::is_plain;

/// Up to this many consecutive commands share one reading of the clocks, if each takes less than `QUICK_NS`.
const SAME_TIME_COMMANDS: u32 = 16;
const QUICK_NS: u64 = 50_000;

const SESSION_ENDED: ReplyError =
    ReplyError::err("the remote session on the node that owns the key has ended; try again")
        .caused_by(Cause::Server);

impl ForwardHandler {
    /// The request limits for a batch. Client limits do not apply to commands that a Redis primary has accepted.
    fn limits(&self, head: &BatchHeader, body: &[u8]) -> Limits {
        let mut limits = self.dependencies.settings.request_limits(true);
        if head.link != 0 {
            (limits.bulk_bytes, limits.arguments) = (body.len(), body.len());
        }
        limits
    }

    /// Runs the commands of a forwarded batch in order.
    pub(super) async fn run(
        &self,
        (from, withdrawn): (NodeId, &CancellationToken),
        head: &BatchHeader,
        parser: &mut Parser,
        body: &[u8],
        trace: Option<TraceContext>,
    ) -> Result<Bytes, Refusal> {
        let registry = &self.router.registry;
        let has_store = || registry.find_by_name(&head.store).is_some();
        catch_up(|| has_store() || database::number_in(&head.store).is_none()).await;
        let (received, map) = (Instant::now(), Arc::clone(&self.router.view.map()));
        let (may_serve, limits) = (self.router.view.may_serve_at(received), self.limits(head, body));
        // A node that is still starting may not have loaded the store yet.
        let dropped = || Refusal::new(Reason::NoStore, "the store has been dropped");
        let missing = || if may_serve { dropped() } else { not_serving() };
        let store = registry.find_by_name(&head.store).ok_or_else(missing)?.selected();
        let ownership = Ownership { planner: self.router.planner(&map), may_serve };
        // Why the rest of the batch does not run.
        let mut skipped = (head.together && !ownership.has_all(store.index, body, &limits)?)
            .then_some(NotRun::LeaderChanging);
        let mut session = self.find_session(from, head, withdrawn);
        if let Some(session) = &mut session {
            session.select(store);
            session.set_trace(trace);
            session.client.tracking.set(head.tracking_mode());
        }
        let (mut answer, mut reply, mut position) = (BatchAnswer::new(), ReplyWriter::new(head.protocol), 0);
        let (mut recent, relayed) = (Recent::default(), self.relay.queued());
        while parser.advance_ahead() || self.parse((parser, &mut recent), body, &limits, store.index)? {
            let args = parser.args(body);
            let command = recent.resolve(args);
            if matches!(command.spec.run, Run::Unknown) && skipped.is_none() && args.get(0) == Some(RELAY) {
                answer.relay(&self.relay, args.from(1));
                continue;
            }
            if command.spec.flags.has(Flags::NAMES_DATABASE) && skipped.is_none() {
                catch_up(|| unused_databases(command, args, registry).next().is_none()).await;
            }
            if head.together && answer.is_full() {
                skipped.get_or_insert(NotRun::Delayed);
            }
            memory::begin_reply(&mut reply, head, command, answer.bytes());
            let is_as_planned = || self.is_as_planned(head, command);
            let is_led = || (head.together || ownership.has(command, args, store.index)) && is_as_planned();
            let not_run = match &mut session {
                _ if skipped.is_some() => skipped,
                _ if !is_led() => Some(NotRun::LeaderChanging),
                Some(session) => {
                    let out = (&mut reply, &mut answer);
                    let not_run = self.execute((command, args), position, session, withdrawn, out).await;
                    // A later command may be for the same key, and must not overtake a command that has not run.
                    skipped = not_run.or_else(|| (!is_as_planned()).then_some(NotRun::LeaderChanging));
                    skipped
                }
                None => {
                    reply_for_ended_session(command, &mut reply);
                    None
                }
            };
            if head.together {
                answer.follow_transaction(command, session.as_deref_mut(), &mut reply);
            }
            // All commands on an unsharded store keep their order, with or without keys.
            skipped = skipped.or(not_run.filter(|_| ownership.planner.unsharded(store.index).is_some()));
            // A blocking command has a remote session of its own, and `EXEC` ends the watches.
            let is_last = command.spec.flags.has(Flags::BLOCKING)
                || matches!(command.spec.run, Run::Session(SessionCommand::Exec));
            (answer.command.not_run, answer.batch.ends_session) = (not_run, is_last && not_run.is_none());
            answer.push(&not_run.map_or(Outcome::Ran(reply.bytes()), |_| Outcome::Elsewhere(map.version)));
            position += 1;
        }
        let has_relayed = self.relay.queued() != relayed;
        if let Some(session) = session {
            self.end_batch((from, head.session_id), session, position, &mut answer).await?;
        }
        // As on one node, the notifications and invalidations that a command causes are posted before its client has the reply.
        if has_relayed || head.tracks {
            self.relay.delivered_to(from).await;
            answer.batch.subscription = self.relay.subscription_of(from).unwrap_or(0);
        }
        Ok(answer.finish().await)
    }

    /// Whether this node leads the partitions that the sender planned with. Always true if the command does not depend
    /// on them.
    #[inline]
    fn is_as_planned(&self, head: &BatchHeader, command: &Command) -> bool {
        head.leadership == 0
            || !needs_planned_leaders(command)
            || self.router.leads_as_planned(head.leadership)
    }

    /// Parses the next request and some that follow it, and prefetches their keys. Returns false at the end of the batch.
    fn parse(
        &self,
        (parser, recent): (&mut Parser, &mut Recent),
        body: &[u8],
        limits: &Limits,
        store: usize,
    ) -> Result<bool, String> {
        let is_complete = parser.advance(body, limits).map_err(|error| error.to_string())?;
        if is_complete && parser.unread(body) > 0 {
            let command = recent.resolve(parser.args(body));
            ahead::parse_and_prefetch(command, (parser, body, limits), &self.router.registry, store);
        }
        Ok(is_complete)
    }

    /// Waits until the writes of a batch of `size` commands are acknowledged, and stores its remote session, if it has one.
    async fn end_batch(
        &self,
        key: (NodeId, u64),
        mut session: Box<Session>,
        size: u32,
        answer: &mut BatchAnswer,
    ) -> Result<(), Refusal> {
        // A failed command may still have written something.
        let mut committed = Ok(());
        if let Some(due) = session.take_pending_commit() {
            committed = self
                .dependencies
                .durability
                .commit_batch(&due, &mut session, self.dependencies.telemetry.meters())
                .await;
            let waited = session.defer().waited;
            (answer.batch.log_ns, answer.batch.replication_ns) = (waited.log_ns, waited.replication_ns);
        }
        self.dependencies.executor.settle(&mut session);
        session.end_batch(size);
        session.emit_records(&self.dependencies.telemetry, Sent::default());
        committed.map_err(|failure| unacknowledged(&failure))?;
        let group =
            self.router.registry.get(session.store).map(Store::group).filter(|group| !group.is_sharded());
        if let Some((replication, group)) = self.dependencies.durability.replication().zip(group) {
            answer.batch.confirmed = replication.confirmed_for_readers(Partition { group, number: 0 });
        }
        if key.1 != 0 {
            if answer.batch.ends_session { self.hosted.end(key) } else { self.hosted.put_back(key, session) }
        }
        Ok(())
    }

    /// The session that a batch runs in. None if it belongs to a remote session that has ended.
    fn find_session(
        &self,
        from: NodeId,
        head: &BatchHeader,
        withdrawn: &CancellationToken,
    ) -> Option<Box<Session>> {
        let view = &self.router.view;
        let client = client(from, view.me(), head);
        if head.begins {
            let process = (from, process_of(head.session_id));
            let lease = (Some(from) != view.me()).then(|| self.leases.renew(process, head.lease));
            let forwarder =
                Forwarder { node: from, view: Arc::clone(view), lease, withdrawn: withdrawn.clone() };
            client.forwarder.get_or_init(|| Box::new(forwarder));
        }
        let found = if head.session_id == 0 {
            Found::New
        } else {
            self.hosted.take((from, head.session_id), head.begins, &client)
        };
        match found {
            Found::New => Some(Box::new(self.session(client, head))),
            Found::Session(session) => Some(session),
            Found::Over => None,
        }
    }

    fn session(&self, client: Arc<Client>, head: &BatchHeader) -> Session {
        let primary = (head.link != 0).then(Identity::of_primary);
        let user = primary.or_else(|| (self.dependencies.identify)(&head.user, head.unrestricted));
        let mut session = Session::new(client, head.frontend, user, rand::random());
        session.set_protocol(head.protocol);
        session.thread = Thread::Shared;
        (session.for_peer, session.defers, session.link) = (true, true, head.link);
        session
    }

    /// Runs a command, waiting if it blocks, and writes its reply. Returns the reason if it has not run.
    async fn execute(
        &self,
        request: (&'static Command, Args<'_>),
        position: u32,
        session: &mut Session,
        withdrawn: &CancellationToken,
        (reply, answer): (&mut ReplyWriter, &mut BatchAnswer),
    ) -> Option<NotRun> {
        loop {
            let not_run = self.attempt(request, position, session, withdrawn, (reply, answer)).await;
            // Waiting here for a lock is quicker than returning the command to its sender.
            let Some(hold) = session
                .hold
                .as_mut()
                .filter(|hold| hold.database == Hold::LOCK && not_run == Some(NotRun::Delayed))
            else {
                session.hold = None;
                return not_run;
            };
            tokio::select! {
                () = Box::pin(hold.released()) => session.begin_batch(Instant::now()),
                reason = Box::pin(self.wait_is_over(&session.client, withdrawn)) => return Some(reason),
            }
        }
    }

    async fn attempt(
        &self,
        (command, args): (&'static Command, Args<'_>),
        position: u32,
        session: &mut Session,
        withdrawn: &CancellationToken,
        (reply, answer): (&mut ReplyWriter, &mut BatchAnswer),
    ) -> Option<NotRun> {
        let mut shares_time = !position.is_multiple_of(SAME_TIME_COMMANDS)
            && is_plain(command)
            && session.timer.total_ns() < QUICK_NS;
        if let Some(writes) = pause::concerns(command.spec)
            && self.dependencies.pause.holds(writes)
        {
            let paused = async {
                tokio::select! {
                    biased;
                    reason = self.wait_is_over(&session.client, withdrawn) => Some(reason),
                    () = self.dependencies.pause.released(writes) => None,
                }
            };
            if let Some(reason) = Box::pin(paused).await {
                return Some(reason);
            }
            shares_time = false;
        }
        if matches!(command.spec.run, Run::Script(_)) {
            let missing: Vec<_> = self.router.scripts.missing(command, args).collect();
            if !missing.is_empty() && self.router.is_unsharded(session.store) {
                Box::pin(self.router.fetch_scripts(missing)).await;
            }
        }
        if command.spec.flags.has(Flags::BLOCKING)
            && session.transaction.is_none()
            && (withdrawn.is_cancelled() || session.client.close_reason().is_some())
        {
            return Some(NotRun::Withdrawn);
        }
        let received = if shares_time { session.timer.last() } else { Instant::now() };
        if shares_time {
            session.timer = BatchTimer::new(received);
        } else {
            session.begin_batch(received);
        }
        let call = Call { command, args, received, position };
        reply.set_protocol(session.protocol());
        let executor = &self.dependencies.executor;
        let mut result = gate::shape(command, args).and_then(|()| executor.execute(&call, session, reply));
        answer.command.execution_ns = session.timer.total_ns();
        let not_run = match &result {
            Ok(Execution { flow: Flow::Wait, .. }) => {
                let waited = Box::pin(self.wait(&call, session, withdrawn, (reply, answer))).await;
                session.begin_batch(Instant::now());
                waited.map(|ended| result = ended).err()
            }
            Ok(Execution { flow: Flow::Hold, .. }) => Some(NotRun::Delayed),
            Ok(_) => None,
            Err(error) => error.not_run(),
        };
        if not_run.is_some() {
            return not_run;
        }
        answer.command.effects = result.as_ref().map(|done| done.effects).unwrap_or_default();
        if let Some(deferred) = &mut session.deferred {
            answer.command.nested = std::mem::take(&mut deferred.nested);
        }
        if let Err(error) = result {
            reply.truncate(0);
            reply.error(error.prefix, &error.text);
            answer.command.cause = error.declared_cause();
        }
        None
    }

    /// Completes when a request must stop waiting: its sender has recalled it or gone, or this node stops.
    async fn wait_is_over(&self, client: &Client, withdrawn: &CancellationToken) -> NotRun {
        tokio::select! {
            _ = client.until_disconnected() => NotRun::Withdrawn,
            () = withdrawn.cancelled() => NotRun::Withdrawn,
            () = self.closed.cancelled() => NotRun::Unreachable,
        }
    }

    /// Waits for the reply to a request. A blocked command that has not been served when the wait is over has not run.
    async fn wait(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        withdrawn: &CancellationToken,
        (reply, answer): (&mut ReplyWriter, &mut BatchAnswer),
    ) -> Result<Result<Execution, ReplyError>, NotRun> {
        let waiting = session.unpark().expect("a command that waits is parked");
        tokio::select! {
            () = waiting.over() => {}
            _ = self.wait_is_over(&session.client, withdrawn) => {}
        }
        // This has no effect if the command has already been served.
        waiting.parked.refuse(&NO_LONGER_LED);
        waiting.over().await;
        let (result, took) = session.take_answer(&waiting.parked, reply);
        answer.command.execution_ns = nanoseconds(took);
        if let Some(worker) = waiting.parked.remote.get() {
            session.defer().nested.extend(worker.nested.iter().map(|(_, nested)| nested.clone()));
        }
        if blocks_on_request(call) {
            answer.batch.blocked_ns += nanoseconds(call.received.elapsed().saturating_sub(took));
        }
        let result = match result.as_ref().err().and_then(ReplyError::not_run) {
            // A resent command would miss entries, so the client must learn of the interruption.
            Some(_) if blocking::reads_from_stream_end(call.command, call.args) => Err(NO_LONGER_LED),
            Some(reason) => return Err(reason),
            None => result,
        };
        let completion = Completion { result: &result, took, remote: None, reply_bytes: reply.len() };
        self.dependencies.executor.completed(call, session, completion);
        Ok(result)
    }
}

/// The local stand-in for another node's client. It is not in the client registry.
fn client(from: NodeId, me: Option<NodeId>, head: &BatchHeader) -> Arc<Client> {
    let id = if Some(from) == me { head.client } else { forwarded_client_id(from, head.client) };
    let client = Client::new(id, head.address, head.address);
    if !head.name.is_empty() {
        client.set_name(Some(head.name.as_str().into()));
    }
    client.set_no_touch(head.no_touch);
    Arc::new(client)
}

/// Writes the reply for a remote session that has ended, whose watched keys may have changed.
fn reply_for_ended_session(command: &Command, reply: &mut ReplyWriter) {
    match command.spec.run {
        Run::Session(SessionCommand::Exec) => reply.null_array(),
        Run::Session(SessionCommand::Watch) => reply.ok(),
        _ => reply.error(SESSION_ENDED.prefix, &SESSION_ENDED.text),
    }
}

/// Waits briefly for a database that the forwarding node already has: nodes apply its creation at different times.
async fn catch_up(has_database: impl Fn() -> bool) {
    const POLL_INTERVAL: Duration = Duration::from_millis(5);
    const POLLS: u32 = 400;
    for _ in 0..POLLS {
        if has_database() {
            return;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
