//! Serves the requests of other nodes' routers, on its own threads. `batch` runs the forwarded commands.

mod batch;

use std::io;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_cluster::host::Host;
use hypercache_cluster::peers::{Answer, Kind, Request, RespondShared};
use hypercache_cluster::refusal::{NOT_SERVING, Reason, Refusal, UNKNOWN_REQUEST};
use hypercache_cluster::{NodeId, View};
use hypercache_command_engine::Executor;
use hypercache_persistence::durability::Durability;
use hypercache_resp::request::Parser;
use hypercache_session::identity::Identity;
use hypercache_session::pause::Pause;
use hypercache_session::pubsub::Broker;
use hypercache_session::settings::Settings;
use hypercache_telemetry::Telemetry;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::forward::hosted_sessions::HostedSessions;
use crate::forward::memory;
use crate::forward::origin::Leases;
use crate::forward::protocol::ForwardRequest;
use crate::forward::remote_session::STAY_INTERVAL;
use crate::relay::Relay;
use crate::subscribers::SubscriberCounts;
use crate::tracking::follow_leaders;
use crate::{Router, relay};

/// The stack size of a handler thread. A transaction may contain a script, whose data can be nested thousands of levels
/// deep.
const STACK_BYTES: usize = 32 << 20;

/// Resolves a user name on this node. The flag says whether the user is unrestricted on the client's node.
pub type Identify = Box<dyn Fn(&str, bool) -> Option<Arc<Identity>> + Send + Sync>;

pub struct Dependencies {
    /// Runs the commands.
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
    subscribers: Arc<SubscriberCounts>,
    /// Runs the tasks of `subscribers`, because a command can block the other threads.
    subscribers_host: Host,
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
        let handle = hosts[0].runtime.clone();
        let relay = Arc::clone(router.relay.get_or_init(|| Relay::new(&router, handle.clone())));
        dependencies.broker.relay_to(Arc::clone(&relay) as _);
        dependencies.durability.relay_to(Arc::clone(&relay) as _);
        if let Some(tracking) = router.tracking.get() {
            tracking.relay_to(Arc::clone(&relay) as _);
        }
        let subscribers_host = Host::start(std::thread::Builder::new().name("subscribers".to_owned()))?;
        let subscribers = router.mirror_subscribers(&dependencies.broker, &relay, &subscribers_host.runtime);
        router.share_busy_state();
        handle.spawn(follow_leaders(Arc::clone(&router.tracking_clients), Arc::downgrade(&router)));
        handle.spawn(Router::probe_leaders(Arc::downgrade(&router), dependencies.election_timeout));
        let handler = Arc::new(Self {
            router,
            dependencies,
            relay,
            subscribers,
            subscribers_host,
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
        handle.spawn(report_leases(Arc::clone(&handler.router.view), Arc::downgrade(&handler.router)));
        Ok(handler)
    }

    /// Stops accepting requests, and waits up to `timeout` for the requests in flight. Blocked commands are returned as
    /// not executed, so that their senders retry elsewhere.
    pub async fn close(&self, timeout: Duration) {
        self.closed.cancel();
        self.unanswered.close();
        drop(tokio::time::timeout(timeout, self.unanswered.wait()).await);
        self.subscribers.leave().await;
    }

    /// Stops the threads, blocking for up to `timeout` while their tasks finish.
    pub fn stop(&self, timeout: Duration) {
        self.closed.cancel();
        let deadline = Instant::now() + timeout;
        for host in self.hosts.iter().chain([&self.subscribers_host]) {
            host.stop(deadline);
        }
    }

    /// The number of a node's remote sessions that are running a command here.
    pub(crate) fn busy_sessions_of(&self, node: NodeId) -> usize {
        self.hosted.count_busy(node)
    }

    /// The runtime for a node's request: the handler thread that read it, or else a fixed thread for that node.
    fn runtime_for(&self, from: NodeId) -> &Handle {
        let here = Handle::try_current().ok().map(|runtime| runtime.id());
        let own = self.hosts.iter().find(|host| Some(host.runtime.id()) == here);
        &own.unwrap_or(&self.hosts[from.0 as usize % self.hosts.len()]).runtime
    }

    /// `withdrawn` is cancelled when the sender no longer waits for the answer.
    async fn serve(
        &self,
        from: NodeId,
        request: Request,
        withdrawn: &CancellationToken,
    ) -> Result<Bytes, Refusal> {
        let mut parser = Parser::default();
        let limits = self.dependencies.settings.request_limits(true);
        let body = &request.body[..];
        if request.kind == Kind::Publish {
            return Ok(relay::receive(body, &limits, &self.dependencies.broker, &self.router)?);
        }
        let is_one = parser.advance(body, &limits).map_err(|error| error.to_string())?;
        let message = if is_one { ForwardRequest::read(parser.args(body)) } else { None };
        match message.ok_or_else(|| Refusal::new(Reason::Unsupported, UNKNOWN_REQUEST))? {
            ForwardRequest::Run(head) => {
                self.run((from, withdrawn), &head, &mut parser, body, request.trace).await
            }
            ForwardRequest::Track => {
                // Pending events are delivered first, so an unchanged ID proves that the node has all events up to its
                // request.
                self.relay.delivered_to(from).await;
                Ok(Bytes::copy_from_slice(&self.relay.subscribe(from).to_le_bytes()))
            }
            ForwardRequest::Scripts(digests) => Ok(self.router.scripts.export(&digests)),
            ForwardRequest::Fsync(writes) => {
                let fsynced = self
                    .dependencies
                    .durability
                    .replication()
                    .ok_or_else(not_serving)?
                    .fsync_writes(writes)
                    .await?;
                Ok(serde_json::to_vec(&fsynced).map_err(|error| error.to_string())?.into())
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
    fn respond(self: Arc<Self>, from: NodeId, request: Request) -> Answer<Refusal> {
        if request.kind == Kind::Subscribers {
            let answer = Arc::clone(&self.subscribers).answer(from, request.body);
            return Box::pin(async { answer.await.map_err(|error| error.to_string().into()) });
        }
        let handler = Arc::clone(&self);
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
                    .unwrap_or_else(|_| Err("the forwarded request could not be executed".into())),
                None => Err(not_serving()),
            }
        })
    }

    fn can_receive(&self, kind: Kind, bytes: usize) -> bool {
        kind != Kind::Forward || memory::can_receive(bytes)
    }

    fn home(&self, _: NodeId, _: Kind) -> Option<Handle> {
        Some(self.hosts[self.assigned_connections.fetch_add(1, Relaxed) % self.hosts.len()].runtime.clone())
    }
}

/// The refusal of a node that is starting or stopping.
fn not_serving() -> Refusal {
    Refusal::new(Reason::NotServing, NOT_SERVING)
}
