//! The node-to-node protocol: framed requests and responses over TCP. A node opens one connection per lane to each peer
//! that it sends requests to. To avoid waking other threads, each runtime has its own connection on the data lane, and
//! the replication lane's connection moves between runtimes.

pub mod conversation;
pub mod frame;
pub mod hello;
mod hosting;
pub mod line;
pub mod pending;
pub mod stream;
pub mod tally;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use hypercache_base::backoff::Backoff;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{PeerConnected, PeerLost, PeerRefused, PeerRefuses};
use hypercache_tls::Tls;
use hypercache_tls::nodes::{Connection, is_of_tls};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::claim::{Admission, Claim};
use crate::host::RoamingTasks;
use crate::identity::Identity;
use crate::network::{Connector, Listener};
use crate::peers::{Answer, CallError, Kind, Lane, Request, RespondShared};
use crate::secret::Key;
use crate::wire::conversation::{InboundConnection, Responders};
use crate::wire::hello::{HANDSHAKE_TIMEOUT, HelloError, Introduction, PROTOCOLS};
use crate::wire::line::Line;
use crate::wire::stream::FramedStream;
use crate::wire::tally::Tally;
use crate::{Endpoint, NodeId, Peers};

/// The connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The initial and the maximum delay between connection attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// The pause after an accept error, in which resources may become free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// The limit of open incoming connections.
const CONNECTIONS_MAX: usize = 4096;
/// The number of runtimes that get their own connection per peer and lane. Further runtimes share the connection of the
/// cluster's runtime.
pub const OWN_LINES_MAX: usize = 16;
/// The error for a node that neither the metadata nor gossip has an address for.
const UNKNOWN_ADDRESS: &str = "the node's address is not known yet";

/// This node's identity and credentials for handshakes.
#[derive(Debug)]
pub struct LocalNode {
    pub version: &'static str,
    /// The cluster's name.
    pub cluster: String,
    /// The node's name.
    pub name: String,
    pub identity: Arc<Identity>,
    pub key: Key,
    pub tls: Arc<Tls>,
}

impl LocalNode {
    fn introduction(&self, to: Option<NodeId>, lane: Option<Lane>, claim: Option<Claim>) -> Introduction {
        Introduction {
            protocol: *PROTOCOLS.start(),
            protocol_max: Some(*PROTOCOLS.end()),
            version: self.version.to_owned(),
            cluster: self.cluster.clone(),
            belongs_to: self.identity.join_promise().map(|join_promise| join_promise.cluster),
            node: self.identity.node(),
            name: self.name.clone(),
            nonce: rand::random(),
            to,
            lane,
            claim,
            takes_two_proofs: true,
        }
    }
}

/// What `Wire::probe` finds at an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Occupant {
    /// Another process with this node's ID.
    Duplicate,
    /// A process that accepts connections but does not answer.
    Stalled,
    /// Nothing, this process, or another node.
    None,
}

type Lines = BTreeMap<(NodeId, Lane), Vec<Arc<Line>>>;

/// Closes a line when its task ends, because its runtime may stop before the callers' runtimes.
struct Served(Arc<Line>);

impl Drop for Served {
    fn drop(&mut self) {
        self.0.close();
    }
}

struct Inner {
    local: LocalNode,
    connector: Arc<dyn Connector>,
    /// The address of each node.
    known: Mutex<BTreeMap<NodeId, Endpoint>>,
    admission: Mutex<Option<Box<dyn Admission>>>,
    lines: ArcSwap<Lines>,
    responders: Arc<Responders>,
    tally: Arc<Tally>,
    /// The incoming connections.
    conversations: TaskTracker,
    /// Cancelled when the node stops accepting requests.
    leaving: CancellationToken,
    runtime: Handle,
    /// Serves the lines of the replication lane.
    replication: OnceLock<Arc<RoamingTasks>>,
}

/// The client and the server of the node protocol. Clones share all state.
#[derive(Clone, derive_more::Debug)]
#[debug("Wire({:?})", inner.local)]
pub struct Wire {
    inner: Arc<Inner>,
}

impl Wire {
    /// Starts to listen. Without an `admission`, every peer that has the secret is accepted. The current runtime serves
    /// every connection that has no runtime of its own.
    pub fn start(
        local: LocalNode,
        admission: Option<Box<dyn Admission>>,
        connector: Arc<dyn Connector>,
        listener: Box<dyn Listener>,
    ) -> Self {
        let runtime = Handle::current();
        let wire = Self {
            inner: Arc::new(Inner {
                local,
                connector,
                known: Mutex::default(),
                admission: Mutex::new(admission),
                lines: ArcSwap::default(),
                responders: Arc::default(),
                tally: Arc::default(),
                conversations: TaskTracker::new(),
                leaving: CancellationToken::new(),
                runtime: runtime.clone(),
                replication: OnceLock::new(),
            }),
        };
        runtime.spawn(wire.clone().listen(listener));
        wire
    }

    /// Registers the handler for a kind of request.
    pub fn answer(&self, kind: Kind, responder: Arc<dyn RespondShared>) {
        self.inner.responders.set(kind, responder);
    }

    /// Records a node's address.
    pub fn learn(&self, node: NodeId, endpoint: Endpoint) {
        self.inner.known.lock().insert(node, endpoint);
    }

    /// Whether a node's address is recorded.
    pub fn knows(&self, node: NodeId) -> bool {
        self.inner.known.lock().contains_key(&node)
    }

    /// Sets this process's claim, and the rules for new connections.
    pub fn admit(&self, admission: Box<dyn Admission>) {
        *self.inner.admission.lock() = Some(admission);
    }

    /// Finds out whether another process with this node's ID listens at an address.
    pub async fn probe(&self, endpoint: &Endpoint) -> Occupant {
        let (local, me) = (&self.inner.local, self.introduction(None, None));
        let Ok(Ok(connected)) = timeout(CONNECT_TIMEOUT, self.inner.connector.connect(endpoint)).await else {
            return Occupant::None;
        };
        let greeting = async {
            let encrypted = local.tls.call_node(connected).await.ok()?;
            hello::call(&mut FramedStream::new(encrypted), &me, &local.key).await.err()
        };
        match timeout(HANDSHAKE_TIMEOUT, greeting).await {
            Ok(Some(HelloError::Duplicate)) => Occupant::Duplicate,
            Ok(_) => Occupant::None,
            Err(_) => Occupant::Stalled,
        }
    }

    fn introduction(&self, to: Option<NodeId>, lane: Option<Lane>) -> Introduction {
        let claim = self.inner.admission.lock().as_ref().map(|own| own.claim().clone());
        self.inner.local.introduction(to, lane, claim)
    }

    /// Checks that a peer is the process that this node expects for the peer's ID, and records the peer's claimed
    /// address.
    fn check_claim(&self, peer: &Introduction) -> Result<(), String> {
        let mut known = self.inner.known.lock();
        if let Some(admission) = &*self.inner.admission.lock() {
            let claim = peer.claim.as_ref().ok_or("the peer sent no claim")?;
            admission.check(claim, known.get(&peer.node))?;
            known.insert(peer.node, claim.rpc.clone());
        }
        Ok(())
    }

    /// The outcome counters of outgoing requests.
    pub fn tally(&self) -> &Tally {
        &self.inner.tally
    }

    /// Stops handling requests. Informs each peer which of its requests were not started, and waits up to `wait_max`
    /// for the peers to disconnect.
    pub async fn shut_down(&self, wait_max: Duration) {
        self.inner.leaving.cancel();
        self.inner.conversations.close();
        drop(timeout(wait_max, self.inner.conversations.wait()).await);
    }

    /// Closes all outgoing connections and fails their pending requests.
    pub fn close(&self) {
        self.inner.lines.load().values().flatten().for_each(|line| line.close());
    }

    /// Fails the pending requests to a node and discards those not yet sent, except on the control lane.
    pub fn abandon(&self, node: NodeId) {
        self.for_lines_to(node, |line| {
            if line.lane != Lane::Control {
                line.abandon_node();
            }
        });
    }

    /// Ends the reconnect backoff, because a node that has connected to this one is reachable.
    fn wake_lines(&self, node: NodeId) {
        self.for_lines_to(node, |line| line.peer_is_up.notify_waiters());
    }

    fn for_lines_to(&self, node: NodeId, act: impl Fn(&Line)) {
        self.inner.lines.load().values().flatten().filter(|line| line.to == node).for_each(|line| act(line));
    }

    /// The line that the calling runtime uses for a node and lane.
    fn line(&self, to: NodeId, lane: Lane) -> Arc<Line> {
        let own = (lane == Lane::Data).then(Handle::try_current).and_then(Result::ok);
        // Returns the existing line, or else the runtime that should serve a new line.
        let find = |lines: &Lines| {
            let lines = lines.get(&(to, lane)).map_or(&[][..], Vec::as_slice);
            let on = |runtime: &Handle| lines.iter().find(|line| line.runtime == runtime.id());
            let own = own.as_ref().filter(|own| lines.len() < OWN_LINES_MAX || on(own).is_some());
            let runtime = own.unwrap_or(&self.inner.runtime);
            on(runtime).cloned().ok_or_else(|| runtime.clone())
        };
        find(&self.inner.lines.load()).unwrap_or_else(|_| {
            // The lock serializes creation, so that each line has exactly one task.
            let _known = self.inner.known.lock();
            let mut lines = Lines::clone(&self.inner.lines.load());
            find(&lines).unwrap_or_else(|runtime| {
                let line = Arc::new(Line::new(to, lane, runtime.id(), Arc::clone(&self.inner.tally)));
                lines.entry((to, lane)).or_default().push(Arc::clone(&line));
                self.inner.lines.store(Arc::new(lines));
                let serving = self.clone().serve(Served(Arc::clone(&line)));
                if let Some(tasks) = self.inner.replication.get().filter(|_| lane == Lane::Replication) {
                    let line = Arc::clone(&line);
                    tasks.spawn(Arc::clone(tasks).follow_home(move |home| line.move_to(home)));
                    tasks.spawn(serving);
                } else {
                    runtime.spawn(serving);
                }
                line
            })
        })
    }

    /// Connects a line on demand, and reconnects it after a failure.
    async fn serve(self, served: Served) {
        let line = &served.0;
        let mut backoff = BACKOFF;
        let mut last_reason = String::new();
        loop {
            line.wanted().await;
            let dialled = tokio::select! {
                dialled = self.dial(line.to, line.lane) => dialled,
                // The node has just come up, so the attempt in progress would only time out.
                () = line.peer_is_up.notified() => self.dial(line.to, line.lane).await,
            };
            let (reason, was_open) = match dialled {
                Ok(stream) => {
                    let began = Instant::now();
                    (last_reason, backoff) = (String::new(), BACKOFF);
                    PeerConnected { name: &line.to.name(), node: line.to.0, lane: line.lane.word() }.emit();
                    let ended = line.exchange(stream).await;
                    (ended.reason, ended.is_given_up || began.elapsed() >= BACKOFF.limit())
                }
                Err(reason) => (reason, false),
            };
            // Log neither a repeated error nor an unknown address, which is normal after startup.
            if reason != last_reason && reason != UNKNOWN_ADDRESS {
                PeerLost { name: &line.to.name(), node: line.to.0, lane: line.lane.word(), message: &reason }
                    .emit();
                last_reason = reason;
            }
            if !was_open {
                line.shut();
                drop(timeout(backoff.next_delay(), line.peer_is_up.notified()).await);
                line.reopen();
            }
        }
    }

    async fn dial(&self, to: NodeId, lane: Lane) -> Result<FramedStream, String> {
        let endpoint = self.inner.known.lock().get(&to).cloned();
        let endpoint = endpoint.ok_or(UNKNOWN_ADDRESS)?;
        let connecting = timeout(CONNECT_TIMEOUT, self.inner.connector.connect(&endpoint));
        let connected = connecting.await.map_err(|_| format!("connection to {endpoint} timed out"))?;
        let connected = connected.map_err(|error| format!("{endpoint}: {error}"))?;
        let local = &self.inner.local;
        let encrypted = timeout(HANDSHAKE_TIMEOUT, local.tls.call_node(connected)).await;
        let encrypted = encrypted.map_err(|_| format!("TLS handshake with {endpoint} timed out"))?;
        let encrypted = encrypted.map_err(|error| format!("{endpoint}: {error}"))?;
        let mut stream = FramedStream::new(encrypted);
        let me = self.introduction(Some(to), Some(lane));
        let met = timeout(HANDSHAKE_TIMEOUT, hello::call(&mut stream, &me, &local.key)).await;
        match met.map_err(|_| format!("cluster handshake with {endpoint} timed out"))? {
            Ok(other) if other.node == to => self.check_claim(&other).map(|()| stream),
            Ok(other) => {
                Err(format!("{endpoint} belongs to a different node: {} ({})", other.node, other.name))
            }
            Err(error) => {
                if !matches!(error, HelloError::Connection(_)) {
                    PeerRefuses {
                        name: &to.name(),
                        node: to.0,
                        address: &endpoint.to_string(),
                        message: &error.to_string(),
                    }
                    .emit();
                }
                Err(format!("{endpoint}: {error}"))
            }
        }
    }

    async fn listen(self, mut listener: Box<dyn Listener>) {
        loop {
            match listener.accept().await {
                Ok((stream, address)) if self.inner.conversations.len() < CONNECTIONS_MAX => {
                    let wire = self.clone();
                    self.inner.conversations.spawn(async move {
                        if let Err(reason) = wire.serve_incoming(stream).await {
                            PeerRefused { address, message: &reason }.emit();
                        }
                    });
                }
                // The connection exceeds the limit, and is closed.
                Ok(_) => {}
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    /// Serves a connection until it closes. Returns an error if the peer was rejected.
    async fn serve_incoming(&self, stream: Box<dyn Connection>) -> Result<(), String> {
        let local = &self.inner.local;
        let stream = match timeout(HANDSHAKE_TIMEOUT, local.tls.accept_node(stream)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) if is_of_tls(&error) => return Err(error.to_string()),
            Ok(Err(_)) => return Ok(()),
            Err(_) => return Err("TLS handshake timed out".to_owned()),
        };
        let mut stream = FramedStream::new(stream);
        let me = self.introduction(None, None);
        let answering = hello::answer(&mut stream, &me, &local.key, |peer| self.check_claim(peer));
        let answered = timeout(HANDSHAKE_TIMEOUT, answering).await;
        match answered {
            Ok(Ok(other)) => {
                other.node.record_name(&other.name);
                self.wake_lines(other.node);
                let responders = &self.inner.responders;
                let conversation = InboundConnection::new(stream, other.node, Arc::clone(responders));
                let home = responders.home(other.node, other.lane);
                hosting::hold(conversation, home, self.inner.leaving.clone()).await;
                Ok(())
            }
            Ok(Err(HelloError::Connection(_))) => Ok(()),
            Ok(Err(HelloError::Refuses(reason))) if reason == hello::SELF => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("cluster handshake timed out".to_owned()),
        }
    }
}

impl Peers for Wire {
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError> {
        if to == self.inner.local.identity.node() {
            let answer = self.inner.responders.respond(to, request);
            return Box::pin(async move { answer.await.map_err(CallError::Refused) });
        }
        if request.body.len() > frame::FRAME_BYTES_MAX / 2 {
            let reason =
                format!("a request of {} bytes exceeds the size limit between nodes", request.body.len());
            return Box::pin(std::future::ready(Err(CallError::Refused(reason.into()))));
        }
        self.line(to, request.kind.lane()).call(&request)
    }

    fn replicate_on(&self, tasks: &Arc<RoamingTasks>) {
        self.inner.replication.get_or_init(|| Arc::clone(tasks));
    }
}
