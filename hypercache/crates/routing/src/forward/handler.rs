//! Runs the commands that other nodes forward.
//!
//! The node that the client is connected to has checked its permissions. The handler checks each command's arity, and that this
//! node leads its keys in the map of the batch's arrival. Of several commands on one key, either all run or none.

use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_client::identity::Identity;
use hypercache_client::pause::Pause;
use hypercache_client::pubsub::Broker;
use hypercache_client::settings::Settings;
use hypercache_client::timing::BatchTimer;
use hypercache_client::{Client, Session, parked, pause};
use hypercache_cluster::host::Host;
use hypercache_cluster::peers::{Answer, Kind, Request, RespondShared};
use hypercache_cluster::{NodeId, View};
use hypercache_command::context::ahead;
use hypercache_command::context::wait::Unserved;
use hypercache_command::error::{Cause, NO_LONGER_LED, NOT_LED};
use hypercache_command::families::database::unused_databases;
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_command::table::Recent;
use hypercache_command::{Call, Command, Execution, Flow, ReplyError};
use hypercache_config::database;
use hypercache_durability::Durability;
use hypercache_engine::observed::blocks_on_request;
use hypercache_engine::{Executor, gate};
use hypercache_protocol::resp::request::{Limits, Parser};
use hypercache_protocol::resp::{Args, ReplyWriter};
use hypercache_store::Store;
use hypercache_store::streams::Partition;
use hypercache_telemetry::{Sent, Telemetry, TraceContext, nanoseconds};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::forward::answer::BatchAnswer;
use crate::forward::hosted_sessions::{Found, HostedSessions};
use crate::forward::memory;
use crate::forward::origin::{Forwarder, Leases};
use crate::forward::ownership::Ownership;
use crate::forward::protocol::{BatchHeader, ForwardRequest, Outcome, UNKNOWN_REQUEST, forwarded_client_id};
use crate::forward::remote_session::{STAY_INTERVAL, process_of};
use crate::relay::{RELAY, Relay};
use crate::routed::held;
use crate::store_wide::needs_planned_leaders;
use crate::tracking::follow_leaders;
use crate::unsharded::is_plain;
use crate::{Router, blocking, relay};

/// The stack size of a handler thread. A transaction may contain a script, whose data can be nested thousands of levels
/// deep.
const STACK_BYTES: usize = 32 << 20;

/// Up to this many commands in a row share one reading of the clocks, if each takes less than `QUICK_NS`.
const SAME_TIME_COMMANDS: u32 = 16;
const QUICK_NS: u64 = 50_000;

/// The refusal of a request that was not started.
///
/// Peers compare this text, [`NO_STORE`] and [`UNACKNOWLEDGED`], so they are part of the node protocol.
pub const STOPPED: &str = "the node stops";
/// The refusal of a request for a dropped store.
pub const NO_STORE: &str = "the store has been dropped";
/// The prefix of the refusal when a batch has run, but the WAL or the replicas have not confirmed it.
pub const UNACKNOWLEDGED: &str = "the write may be lost";

const SESSION_ENDED: ReplyError =
    ReplyError::err("the remote session on the node that owns the key has ended; try again")
        .caused_by(Cause::Server);

/// Resolves a user name on this node. The flag says whether the user is unrestricted on the client's node.
pub type Identify = Box<dyn Fn(&str, bool) -> Option<Arc<Identity>> + Send + Sync>;

pub struct Dependencies {
    /// Runs commands without checking permissions, and holds those whose partition is changing its leader.
    pub executor: Arc<dyn Executor>,
    pub broker: Arc<Broker>,
    /// Holds replies until their writes are persisted and replicated.
    pub durability: Arc<Durability>,
    /// Holds commands back while `CLIENT PAUSE` is in force.
    pub pause: Arc<Pause>,
    /// The request size limits.
    pub settings: Arc<Settings>,
    pub telemetry: Telemetry,
    pub identify: Identify,
    /// `cluster.election_timeout`, which determines how long a failover takes.
    pub election_timeout: Duration,
}

/// Serves forwarded requests on its own threads.
pub struct ForwardHandler {
    router: Arc<Router>,
    dependencies: Dependencies,
    relay: Arc<Relay>,
    hosted: HostedSessions,
    leases: Leases,
    /// The requests in flight.
    unanswered: TaskTracker,
    /// Cancelled when the handler stops accepting requests.
    closed: CancellationToken,
    hosts: Vec<Host>,
    /// The number of peer connections assigned to a thread so far, for round-robin assignment.
    assigned_connections: AtomicUsize,
}

impl ForwardHandler {
    /// Starts the handler with `threads` threads, at least one.
    pub fn start(router: Arc<Router>, dependencies: Dependencies, threads: usize) -> io::Result<Arc<Self>> {
        let thread =
            |number| std::thread::Builder::new().name(format!("forwarded-{number}")).stack_size(STACK_BYTES);
        let hosts = (0..threads.max(1)).map(thread).map(Host::start).collect::<io::Result<Vec<_>>>()?;
        let handle = hosts[0].runtime().clone();
        let relay = Arc::clone(router.relay.get_or_init(|| Relay::new(&router, handle.clone())));
        dependencies.broker.relay_to(Arc::clone(&relay) as _);
        if let Some(tracking) = router.tracking.get() {
            tracking.relay_to(Arc::clone(&relay) as _);
        }
        router.share_busy_state();
        handle.spawn(follow_leaders(Arc::clone(&router.tracking_clients), Arc::downgrade(&router)));
        handle.spawn(Router::probe_leaders(Arc::downgrade(&router), dependencies.election_timeout));
        let handler = Arc::new(Self {
            router,
            dependencies,
            relay,
            hosted: HostedSessions::default(),
            leases: Leases::default(),
            unanswered: TaskTracker::new(),
            closed: CancellationToken::new(),
            hosts,
            assigned_connections: AtomicUsize::new(0),
        });
        // A router has one handler; the first one registered stays.
        handler.router.handler.get_or_init(|| Arc::downgrade(&handler));
        handle.spawn(maintain_sessions(Arc::downgrade(&handler)));
        handle.spawn(report_leases(Arc::clone(handler.router.view()), Arc::downgrade(&handler.router)));
        Ok(handler)
    }

    /// Stops accepting requests, and waits up to `timeout` for those in flight. Blocked commands are returned as not
    /// executed, so that their senders retry elsewhere.
    pub async fn close(&self, timeout: Duration) {
        self.closed.cancel();
        self.unanswered.close();
        drop(tokio::time::timeout(timeout, self.unanswered.wait()).await);
    }

    /// Stops the threads, blocking for up to `timeout` while their tasks finish.
    pub fn stop(&self, timeout: Duration) {
        self.closed.cancel();
        let deadline = Instant::now() + timeout;
        for host in &self.hosts {
            host.stop(deadline);
        }
    }

    /// The runtime for a node's request: the handler thread that read it, or else a fixed thread for that node.
    fn runtime_for(&self, from: NodeId) -> &Handle {
        let here = Handle::try_current().ok().map(|runtime| runtime.id());
        let own = self.hosts.iter().find(|host| Some(host.runtime().id()) == here);
        own.unwrap_or(&self.hosts[from.0 as usize % self.hosts.len()]).runtime()
    }

    /// `withdrawn` is cancelled when the sender no longer waits for the answer.
    async fn serve(
        &self,
        from: NodeId,
        request: Request,
        withdrawn: &CancellationToken,
    ) -> Result<Bytes, String> {
        let mut parser = Parser::default();
        let limits = self.dependencies.settings.request_limits(true);
        let body = &request.body[..];
        if request.kind == Kind::Publish {
            return relay::receive(body, &limits, &self.dependencies.broker, &self.router);
        }
        let is_one = parser.advance(body, &limits).map_err(|error| error.to_string())?;
        let message = if is_one { ForwardRequest::read(parser.args(body)) } else { None };
        match message.ok_or(UNKNOWN_REQUEST)? {
            ForwardRequest::Run(head) => {
                self.run((from, withdrawn), &head, &mut parser, body, request.trace).await
            }
            ForwardRequest::Track => {
                // An equal id then tells the node that it has all events up to its request.
                self.relay.delivered_to(from).await;
                Ok(Bytes::copy_from_slice(&self.relay.subscribe(from).to_le_bytes()))
            }
            ForwardRequest::Scripts(digests) => Ok(self.router.scripts.export(&digests)),
            ForwardRequest::Fsync(writes) => {
                let fsynced =
                    self.dependencies.durability.replication().ok_or(STOPPED)?.fsync_writes(writes).await?;
                serde_json::to_vec(&fsynced).map(Bytes::from).map_err(|error| error.to_string())
            }
            ForwardRequest::Lease { process, left } => {
                self.leases.renew((from, process), left);
                Ok(Bytes::new())
            }
            ForwardRequest::Stay(remote_sessions) => {
                self.hosted.renew(from, &remote_sessions);
                Ok(Bytes::new())
            }
            ForwardRequest::Leave(session_id) => {
                self.hosted.end((from, session_id));
                Ok(Bytes::new())
            }
        }
    }

    /// The limits for clients do not apply to what a Redis primary has accepted.
    fn limits(&self, head: &BatchHeader, body: &[u8]) -> Limits {
        let mut limits = self.dependencies.settings.request_limits(true);
        if head.link != 0 {
            (limits.bulk_bytes, limits.arguments) = (body.len(), body.len());
        }
        limits
    }

    /// Runs the commands of a forwarded batch in order.
    async fn run(
        &self,
        (from, withdrawn): (NodeId, &CancellationToken),
        head: &BatchHeader,
        parser: &mut Parser,
        body: &[u8],
        trace: Option<TraceContext>,
    ) -> Result<Bytes, String> {
        let registry = &self.router.registry;
        catch_up(|| {
            registry.find_by_name(&head.store).is_some() || database::number_in(&head.store).is_none()
        })
        .await;
        let received = Instant::now();
        let map = Arc::clone(&self.router.view().map());
        let may_serve = self.router.view().may_serve_at(received);
        let limits = self.limits(head, body);
        // A node that is still starting may not have loaded the store yet.
        let store =
            registry.find_by_name(&head.store).ok_or(if may_serve { NO_STORE } else { STOPPED })?.selected();
        let ownership = Ownership { planner: self.router.planner(&map), may_serve };
        let mut elsewhere = head.together && !ownership.has_all(store.index, body, &limits)?;
        let mut session = self.find_session(from, head, withdrawn);
        if let Some(session) = &mut session {
            session.select(store);
            session.set_trace(trace);
            session.client.tracking.set(head.tracking_mode());
        }
        let (mut answer, mut reply, mut position) =
            (BatchAnswer::new(head.reports), ReplyWriter::new(head.protocol), 0);
        let (mut recent, relayed) = (Recent::default(), self.relay.queued());
        while parser.advance_ahead() || self.parse((parser, &mut recent), body, &limits, store.index)? {
            let args = parser.args(body);
            let command = recent.resolve(args);
            if matches!(command.spec.run, Run::Unknown) && !elsewhere && args.get(0) == Some(RELAY) {
                answer.relay(&self.relay, args.from(1));
                continue;
            }
            if command.spec.flags.has(Flags::NAMES_DATABASE) && !elsewhere {
                catch_up(|| unused_databases(command, args, registry).next().is_none()).await;
            }
            elsewhere |= head.together && answer.is_full();
            memory::begin_reply(&mut reply, head, command, answer.bytes());
            let is_as_planned = || {
                head.leadership == 0
                    || !needs_planned_leaders(command)
                    || self.router.leads_as_planned(head.leadership)
            };
            let mut has_run =
                !elsewhere && (head.together || ownership.has(command, args, store.index)) && is_as_planned();
            match &mut session {
                _ if !has_run => {}
                Some(session) => {
                    let out = (&mut reply, &mut answer);
                    has_run = self.execute((command, args), position, session, withdrawn, out).await?
                        && is_as_planned();
                    // What follows may be for the same key, and must not overtake it.
                    elsewhere = !has_run;
                }
                None => reply_for_ended_session(command, &mut reply),
            }
            if head.together {
                answer.follow_transaction(command, session.as_deref_mut(), &mut reply);
            }
            // All commands on an unsharded store keep their order, with or without keys.
            elsewhere |= !has_run && ownership.planner.unsharded(store.index).is_some();
            answer.push(&if has_run { Outcome::Ran(reply.bytes()) } else { Outcome::Elsewhere(map.version) });
            position += 1;
        }
        let has_relayed = self.relay.queued() != relayed;
        if let Some(session) = session {
            self.end_batch((from, head.session_id), session, position, &mut answer).await?;
        }
        // As on one node, the notifications and invalidations that a command causes are posted before its client has the reply.
        if has_relayed {
            self.relay.delivered_to(from).await;
        }
        Ok(answer.finish().await)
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
    ) -> Result<(), String> {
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
        committed.map_err(|failure| format!("{UNACKNOWLEDGED}: {failure}"))?;
        let group =
            self.router.registry.get(session.store).map(Store::group).filter(|group| !group.is_sharded());
        if let Some((replication, group)) = self.dependencies.durability.replication().zip(group) {
            answer.batch.confirmed = replication.confirmed_for_readers(Partition { group, number: 0 });
        }
        if key.1 != 0 {
            self.hosted.put_back(key, session);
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
        let view = self.router.view();
        let client = client(from, view.me(), head);
        if head.begins {
            let process = process_of(head.session_id).filter(|_| Some(from) != view.me());
            let lease = process.map(|process| self.leases.renew((from, process), head.lease));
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
        (session.for_peer, session.defers, session.link) = (true, true, head.link);
        session
    }

    /// Runs a command, waiting if it blocks, and writes its reply. Returns false if it did not run because its
    /// partition is changing its leader.
    async fn execute(
        &self,
        (command, args): (&'static Command, Args<'_>),
        position: u32,
        session: &mut Session,
        withdrawn: &CancellationToken,
        (reply, answer): (&mut ReplyWriter, &mut BatchAnswer),
    ) -> Result<bool, String> {
        let mut shares_time = !position.is_multiple_of(SAME_TIME_COMMANDS)
            && is_plain(command)
            && session.timer.total_ns() < QUICK_NS;
        if let Some(writes) = pause::concerns(command.spec)
            && self.dependencies.pause.holds(writes)
        {
            Box::pin(self.dependencies.pause.released(writes)).await;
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
            && withdrawn.is_cancelled()
        {
            return Ok(false);
        }
        let received = if shares_time { session.timer.last() } else { Instant::now() };
        if shares_time {
            session.timer = BatchTimer::new(received);
        } else {
            session.begin_batch(received);
        }
        let call = Call { command, args, received, position };
        reply.set_protocol(session.protocol());
        let mut result = gate::shape(command, args).map(|()| Execution::default());
        if result.is_ok() {
            result = self.dependencies.executor.execute(&call, session, reply);
        }
        answer.command.execution_ns = session.timer.total_ns();
        if matches!(result, Ok(Execution { flow: Flow::Wait, .. })) {
            result = Box::pin(self.wait(&call, session, withdrawn, (reply, answer))).await?;
            session.begin_batch(Instant::now());
        }
        if matches!(result, Ok(Execution { flow: Flow::Hold, .. })) {
            return Ok(false);
        }
        answer.command.effects = result.as_ref().map(|done| done.effects).unwrap_or_default();
        if let Some(deferred) = &mut session.deferred {
            answer.command.nested = std::mem::take(&mut deferred.nested);
        }
        if let Err(error) = result {
            reply.truncate(0);
            reply.error(error.prefix, &error.text);
        }
        Ok(true)
    }

    /// Waits for the reply to a request. A blocked command is returned as not executed if its client has gone or the node stops.
    async fn wait(
        &self,
        call: &Call<'_>,
        session: &mut Session,
        withdrawn: &CancellationToken,
        (reply, answer): (&mut ReplyWriter, &mut BatchAnswer),
    ) -> Result<Result<Execution, ReplyError>, String> {
        let waiting = session.unpark().ok_or("the remote session is not blocked")?;
        let client = Arc::clone(&session.client);
        tokio::select! {
            () = waiting.over() => {}
            _ = client.until_disconnected() => {}
            () = withdrawn.cancelled() => {}
            () = self.closed.cancelled() => {}
        }
        // This has no effect if the command has already been served.
        waiting.parked.refuse(&NO_LONGER_LED);
        waiting.over().await;
        let (result, took) = match waiting.parked.take() {
            Some(parked::Answer::Ran { reply: written, result, took, due }) => {
                session.await_commit(due);
                reply.raw(&written);
                (result, took)
            }
            Some(parked::Answer::Unserved) | None => {
                waiting.parked.unserved.unwrap_or(Unserved::Null).write(reply);
                (Ok(Execution::default()), Duration::ZERO)
            }
        };
        answer.command.execution_ns = nanoseconds(took);
        if blocks_on_request(call) {
            answer.batch.blocked_ns += nanoseconds(call.received.elapsed().saturating_sub(took));
        }
        if matches!(&result, Err(error) if blocking::can_resend(call, error)) {
            return Ok(Ok(held()));
        }
        let result = result.map_err(|error| if error == NOT_LED { NO_LONGER_LED } else { error });
        self.dependencies.executor.completed(call, session, &result, took, reply.len());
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

/// Periodically expires hosted sessions and relay subscriptions, and renews this node's state on the other nodes.
async fn maintain_sessions(handler: Weak<ForwardHandler>) {
    let mut interval = tokio::time::interval(STAY_INTERVAL);
    loop {
        interval.tick().await;
        let Some(handler) = handler.upgrade() else { return };
        handler.hosted.sweep(Instant::now());
        handler.relay.sweep();
        let router = Arc::clone(&handler.router);
        drop(handler);
        router.renew_busy_state();
        router.renew_monitors();
        router.renew_remote_sessions().await;
    }
}

/// Records when this node joins its cluster, and from then on reports its lease to the nodes where its clients are blocked.
async fn report_leases(view: Arc<View>, router: Weak<Router>) {
    view.newer_than(0).await;
    while let Some(router) = router.upgrade() {
        router.joined.get_or_init(Instant::now);
        let (pause, in_use) = (router.report_lease(), router.remote_sessions.in_use());
        drop(router);
        tokio::time::sleep(pause).await;
        in_use.await;
    }
}

impl RespondShared for ForwardHandler {
    fn respond(self: &Arc<Self>, from: NodeId, request: Request) -> Answer<String> {
        let handler = Arc::clone(self);
        // Count the request before checking `closed`, so that `close` waits for it.
        let unanswered = self.unanswered.token();
        let open = (!self.closed.is_cancelled()).then(|| self.runtime_for(from));
        let withdrawn = CancellationToken::new();
        let withdraw = withdrawn.clone().drop_guard();
        // A separate task finishes the request even if the sender stops waiting, and isolates a panic. Its future is
        // large, and the runtime would copy it several times.
        let serve = Box::pin(async move { handler.serve(from, request, &withdrawn).await });
        let running = open.map(|runtime| runtime.spawn(serve));
        Box::pin(async move {
            let _guards = (unanswered, withdraw);
            match running {
                // The panic hook has already logged any panic.
                Some(running) => running
                    .await
                    .unwrap_or_else(|_| Err("the forwarded request could not be executed".to_owned())),
                None => Err(STOPPED.to_owned()),
            }
        })
    }

    fn can_receive(&self, kind: Kind, bytes: usize) -> bool {
        kind != Kind::Forward || memory::can_receive(bytes)
    }

    fn home(&self, _: NodeId, _: Kind) -> Option<Handle> {
        Some(self.hosts[self.assigned_connections.fetch_add(1, Relaxed) % self.hosts.len()].runtime().clone())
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
