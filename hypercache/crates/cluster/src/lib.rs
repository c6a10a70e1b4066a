//! Cluster membership, the partition map, leases and the node-to-node protocol.
//!
//! Nodes find each other by `gossip`, and the `controller` forms them into a Raft group (`raft`). The group replicates the
//! `metadata`: the members, each partition's leader and replicas, and the stores. Every node reads its own `ClusterMap`.

mod blocking;
pub mod capacity;
pub mod controller;
pub mod features;
#[cfg(test)]
mod fixture;
pub mod founding;
pub mod gossip;
pub mod host;
pub mod identity;
pub mod lease;
pub mod life_cycle;
pub mod map;
pub mod metadata;
mod names;
pub mod network;
pub mod news;
pub mod peers;
pub mod placement;
pub mod raft;
pub mod recovery;
mod responders;
pub mod ring;
pub mod secret;
#[cfg(test)]
mod simulation;
pub mod stores;
mod tasks;
#[cfg(test)]
mod tests;
pub mod view;
pub mod wire;

pub use map::ClusterMap;
pub use map::NodeId;
pub use peers::Peers;
pub use view::View;

use std::io;
use std::net::TcpListener;
use std::net::UdpSocket;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use hypercache_config::PlacementGroup;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::controller::Controller;
use crate::controller::JoinHandler;
use crate::controller::Memory;
use crate::founding::Founder;
use crate::gossip::Announcement;
use crate::gossip::Gossip;
use crate::gossip::Sighted;
use crate::identity::Identity;
use crate::identity::IdentityError;
use crate::identity::Pledge;
use crate::lease::Terms;
use crate::lease::grantor::Grantor;
use crate::lease::holder::Holder;
use crate::map::Endpoint;
use crate::map::Endpoints;
use crate::metadata::Change;
use crate::metadata::ClusterMetadata;
use crate::metadata::Refused;
use crate::network::Network;
#[cfg(test)]
use crate::peers::Answer;
use hypercache_config as config;
use hypercache_persistence::disk::Disk;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::GossipFailed;
use hypercache_telemetry::operation;
use hypercache_tls::Tls;

use crate::peers::Kind;
use crate::peers::Request;
use crate::peers::Respond;
use crate::raft::ProposeError;
use crate::raft::RaftGroup;
use crate::raft::RaftGroupError;
use crate::raft::network::RaftTransport;
use crate::raft::vote_guard::VoteGuard;
use crate::responders::Followed;
use crate::responders::Reader;
use crate::secret::Key;
use crate::stores::Common;
use crate::wire::Speaker;
use crate::wire::Wire;

/// Threads that serve other nodes.
const THREADS: usize = 2;

/// How long a node that stops waits until the others know what it has not begun.
const FAREWELL: Duration = Duration::from_secs(1);
/// How long the first lease waits for the feature level to rise after a restart.
const UPGRADE_TIME: Duration = Duration::from_secs(3);

/// Why a node cannot be in a cluster.
#[derive(Debug, Error)]
pub enum ClusterError {
    /// It cannot be told who it is.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// It cannot take part in what is agreed on.
    #[error(transparent)]
    Raft(#[from] RaftGroupError),
    /// A socket or a thread cannot be used.
    #[error("cannot start the cluster runtime: {0}")]
    System(#[from] io::Error),
}

/// What a node brings.
pub struct Setup {
    /// The section of the configuration.
    pub config: config::Cluster,
    /// What all nodes must have in common.
    pub common: Common,
    /// Whether it may persist stores (`persistence.enabled`).
    pub can_persist: bool,
    /// The node's name.
    pub name: String,
    /// Version of the program.
    pub version: &'static str,
    /// The commit that the program was built from.
    pub commit: &'static str,
    /// Goes up at each start of the node, such as the time.
    pub generation: u64,
    /// Its doors, as others reach them.
    pub endpoints: Endpoints,
    /// Its gossip, as others reach it.
    pub gossip_endpoint: Endpoint,
    /// Where its files are.
    pub disk: Arc<dyn Disk>,
    /// The folder for them.
    pub folder: PathBuf,
    /// How connections to them are encrypted.
    pub tls: Arc<Tls>,
}

/// How the cluster stands, as this node sees it.
#[derive(Debug, Clone)]
pub struct Status {
    /// This node.
    pub me: NodeId,
    /// The cluster that it has promised to belong to.
    pub pledge: Option<Pledge>,
    /// Why keys cannot be served, in words; none: all can.
    pub fault: Option<&'static str>,
    /// The group that agrees.
    pub view: raft::View,
    /// What is agreed on.
    pub agreement: Arc<ClusterMetadata>,
    /// Nodes that live.
    pub sighted: Arc<Sighted>,
}

/// A node's place in its cluster.
pub struct Cluster {
    shared: Arc<Shared>,
    runtime: Mutex<Option<Runtime>>,
}

struct Shared {
    identity: Arc<Identity>,
    founder: Arc<Founder>,
    wire: Wire,
    meta: Arc<RaftGroup>,
    view: Arc<View>,
    /// The addresses that this process advertises. The map has those of an earlier process until the controller updates it.
    endpoints: Endpoints,
    gossip: OnceLock<Arc<Gossip>>,
    is_ready: Arc<AtomicBool>,
    /// Whether the node had kept everything, once it has loaded its data.
    returned: watch::Sender<Option<bool>>,
    lease: Arc<Holder>,
    /// See `Cluster::hold_lease`.
    is_lease_held: watch::Sender<bool>,
    /// Up to which version of the agreement the stores are as agreed.
    followed: watch::Sender<u64>,
}

impl Cluster {
    /// Begins to look for the others, which ask this node at `rpc` and send their gossip to `gossip`. Clients are not sent here before `ready`.
    ///
    /// # Errors
    /// What the node has on disk cannot be used, or the system refuses.
    pub fn start(setup: Setup, rpc: TcpListener, gossip: UdpSocket) -> Result<Arc<Self>, ClusterError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("cluster")
            .enable_all()
            .build()?;
        // Whoever starts a node may be on a runtime, which must not be blocked by another one.
        let handle = runtime.handle().clone();
        let starting = async move { Shared::start(setup, Network::new(rpc, gossip)?).await };
        let starting = std::thread::spawn(move || handle.block_on(starting)).join();
        let shared = match starting {
            Ok(Ok(shared)) => shared,
            Ok(Err(error)) => {
                runtime.shutdown_background();
                return Err(error);
            }
            Err(panic) => std::panic::resume_unwind(panic),
        };
        Ok(Arc::new(Self { shared, runtime: Mutex::new(Some(runtime)) }))
    }

    /// This node's number.
    pub fn me(&self) -> NodeId {
        self.shared.identity.node()
    }

    /// What requests need to know: the map, and whether this node may answer for its keys. Without members until the cluster has formed and
    /// knows that this process has started: by an older map it could take itself for a leader whose data is gone.
    pub fn view(&self) -> &Arc<View> {
        &self.shared.view
    }

    /// What is agreed on, as it changes.
    pub fn agreed(&self) -> watch::Receiver<Arc<ClusterMetadata>> {
        self.shared.meta.agreed()
    }

    /// The data that this node had before it became a member.
    pub fn founder(&self) -> &Founder {
        &self.shared.founder
    }

    /// The way to other nodes.
    pub fn peers(&self) -> Arc<dyn Peers> {
        Arc::new(self.shared.wire.clone())
    }

    /// Has requests of a kind answered from now on.
    pub fn answer(&self, kind: Kind, responder: Arc<dyn Respond>) {
        self.shared.wire.answer(kind, responder);
    }

    /// Lets the others know that this node has loaded its data and can serve clients, and whether it has `kept` all that it had confirmed before
    /// it was started. It answers for no key, and must take part in no replication, before the cluster has agreed on what follows from that:
    /// `View::may_serve_at` tells when.
    pub fn ready(&self, kept: bool) {
        self.shared.ready(kept);
    }

    /// Has a change made; the version of the agreement from which on it holds. Other nodes may hear of it before this one does.
    ///
    /// # Errors
    /// The cluster refuses it, or no leader has answered `within` this time. Then it may still be made, even later.
    pub fn decide(
        &self,
        change: Change,
        within: Duration,
    ) -> impl Future<Output = Result<u64, ProposeError>> + Send + use<> {
        let meta = Arc::clone(&self.shared.meta);
        async move {
            let running = operation::CLUSTER_CHANGE.start();
            let proposed = running.instrument(propose(&meta, change, within)).await;
            match &proposed {
                // Somebody else was faster; who has asked looks what there is left to do.
                Err(ProposeError::Refused(Refused::Changed(_) | Refused::Superseded)) => drop(running),
                _ => running.finish(&proposed, |_| "not_changed"),
            }
            proposed
        }
    }

    /// As `decide`, and waits until `view` has what it has led to, or what it was refused for.
    ///
    /// # Errors
    /// As `decide`.
    pub fn settle(
        &self,
        change: Change,
        within: Duration,
    ) -> impl Future<Output = Result<u64, ProposeError>> + Send + use<> {
        let (deciding, shared) = (self.decide(change, within), Arc::clone(&self.shared));
        async move {
            let decided = deciding.await;
            shared.catch_up(&decided).await;
            decided
        }
    }

    /// Whether every member supports the features of a level.
    pub fn support(&self, level: features::Level) -> features::Support {
        let agreement = Arc::clone(&self.shared.meta.agreed().borrow());
        features::support(level, &agreement, &self.shared.sighted())
    }

    /// Notes up to which version of the agreement this node's stores are as agreed.
    pub fn note_followed(&self, version: u64) {
        self.shared.followed.send_replace(version);
    }

    /// How the cluster stands.
    pub fn status(&self) -> Status {
        let (view, agreement) = (self.shared.meta.view(), Arc::clone(&self.shared.meta.agreed().borrow()));
        let own = agreement.map.members.get(&self.me());
        let fault = match () {
            () if !agreement.map.has_formed() && self.shared.founder.has_conflict() => {
                Some("the cluster cannot form because the nodes hold conflicting data; see the log")
            }
            () if !agreement.map.has_formed() => Some("the cluster has not formed yet"),
            () if !self.shared.view.may_serve_at(Instant::now().into_std()) => {
                Some("a quorum is unreachable")
            }
            () if agreement.map.unserved() > 0 => Some("some partitions have no leader"),
            () if own.is_some_and(|own| own.endpoints != self.shared.endpoints) => {
                Some("the cluster map still has this node's previous addresses")
            }
            () => None,
        };
        let (me, pledge) = (self.me(), self.shared.identity.pledge());
        Status { me, pledge, fault, view, agreement, sighted: self.shared.sighted() }
    }

    /// What became of requests to other nodes.
    pub fn tally(&self) -> &wire::tally::Tally {
        self.shared.wire.tally()
    }

    /// Phi of another node, by which gossip takes it for dead: the time since its last sign of life, in mean times between two. None: it was never
    /// heard of.
    pub fn phi(&self, node: NodeId) -> Option<f64> {
        self.shared.gossip.get()?.pulses().phi(node)
    }

    /// Datagrams of gossip so far: sent, received, and dropped because strangers had sent them.
    pub fn datagrams(&self) -> [u64; 3] {
        self.shared.gossip.get().map_or([0; 3], |gossip| {
            let counts = gossip.counts();
            [&counts.sent, &counts.received, &counts.dropped].map(|count| count.load(Relaxed))
        })
    }

    /// Leaves without a word of farewell being needed: the others take over what they can.
    pub async fn stop(&self) {
        let Some(runtime) = self.runtime.lock().take() else { return };
        let shared = Arc::clone(&self.shared);
        let leaving = runtime.spawn(async move { shared.leave().await });
        // A panic in there has been told by the hook.
        drop(leaving.await);
        runtime.shutdown_background();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.get_mut().take() {
            runtime.shutdown_background();
        }
    }
}

impl Shared {
    /// Waits until the view has what led to the outcome of a change, if there is one.
    async fn catch_up(&self, decided: &Result<u64, ProposeError>) {
        let version = match decided {
            Ok(version) => *version,
            Err(ProposeError::Refused(_)) => 0,
            Err(ProposeError::NoLeader) => return,
        };
        let mut agreed = self.meta.agreed();
        let known = agreed.wait_for(|agreement| agreement.version >= version).await;
        // It fails only where the node ends.
        let map = known.map_or(0, |agreement| agreement.map.version);
        self.view.newer_than(map.saturating_sub(1)).await;
    }

    fn ready(&self, kept: bool) {
        self.is_ready.store(true, Relaxed);
        self.returned.send_replace(Some(kept));
    }

    async fn leave(&self) {
        self.is_ready.store(false, Relaxed);
        self.lease.give_back().await;
        if let Some(gossip) = self.gossip.get() {
            gossip.announce(|own| own.is_ready = false).await;
        }
        self.meta.hand_over().await;
        self.wire.take_leave(FAREWELL).await;
        self.meta.stop().await;
        self.wire.close();
    }

    /// Waits until the stores of all nodes are as agreed in a version.
    async fn followed_by_all(&self, version: u64, within: Duration) {
        // The first to know who the others are now is this node itself.
        let mut followed = self.followed.subscribe();
        drop(followed.wait_for(|seen| *seen >= version).await);
        let (agreement, me) = (Arc::clone(&self.meta.agreed().borrow()), self.identity.node());
        let others =
            agreement.map.members.keys().filter(|node| **node != me && agreement.map.is_there(**node));
        let asked = others.map(|node| {
            let body = Bytes::copy_from_slice(&version.to_le_bytes());
            self.wire.call(*node, Request { kind: Kind::Follow, body, deadline: within, trace: None })
        });
        // One that is down by now follows when it is back.
        drop(futures_util::future::join_all(asked).await);
    }

    fn sighted(&self) -> Arc<Sighted> {
        self.gossip.get().map(|gossip| Arc::clone(&gossip.sighted().borrow())).unwrap_or_default()
    }

    /// After a full-stop upgrade, waits until the feature level has risen, so that this node's restart is recorded by the new
    /// rules. It does not wait long for a member that stays down, and not at all once it sees an older build.
    async fn await_upgrade(&self) {
        let mut agreed = self.meta.agreed();
        drop(agreed.wait_for(|agreement| agreement.version > 0).await);
        let until = Instant::now() + UPGRADE_TIME;
        while Instant::now() < until {
            let agreement = Arc::clone(&agreed.borrow());
            let support = features::support(features::SUPPORTED, &agreement, &self.sighted());
            if !agreement.map.has_formed() || support != features::Support::Pending {
                return;
            }
            drop(tokio::time::timeout(UPGRADE_TIME / 100, agreed.changed()).await);
        }
    }

    async fn start(setup: Setup, network: Network) -> Result<Arc<Self>, ClusterError> {
        let Setup { config, common, name, endpoints, disk, folder, .. } = setup;
        let identity = Arc::new(Identity::open(Arc::clone(&disk), &folder, rand::random)?);
        raft::stored::discard_if_incomplete(&*disk, &folder, &identity)?;
        let key = Key::new(&config.name, config.secret.as_ref());
        let speaker = Speaker {
            version: setup.version,
            cluster: config.name.clone(),
            name: name.clone(),
            identity: Arc::clone(&identity),
            key: key.clone(),
            tls: setup.tls,
        };
        let wire = Wire::start(speaker, network.connector, network.listener);
        let silence = VoteGuard::new(Arc::clone(&identity), config.election_timeout);
        let post = RaftTransport::new(Arc::new(wire.clone()), Arc::clone(&identity), silence);
        let meta = RaftGroup::start(raft::Setup { disk, folder, config: config.clone(), post }).await?;
        wire.answer(Kind::Meta, Arc::new(Reader(Arc::clone(&meta))));
        let view = Arc::<View>::default();
        view.join(identity.node());
        view.end_lease();
        let terms = Terms::of(&config);
        let grantor = Arc::new(Grantor::new(identity.node(), Arc::clone(&meta), terms));
        wire.answer(Kind::Lease, Arc::clone(&grantor) as Arc<dyn Respond>);
        let (peers, was_member) = (Arc::new(wire.clone()), meta.has_formed().await);
        let (asked, told) = (Arc::clone(&meta), Arc::clone(&view));
        let lease = Holder::new(identity.node(), setup.generation, was_member, terms, peers, asked, told);
        let shared = Arc::new(Self {
            identity: Arc::clone(&identity),
            founder: Arc::new(Founder::new(config.keep_fullest)),
            wire: wire.clone(),
            meta: Arc::clone(&meta),
            view,
            endpoints: endpoints.clone(),
            gossip: OnceLock::new(),
            is_ready: Arc::default(),
            returned: watch::Sender::new(None),
            lease: Arc::new(lease),
            is_lease_held: watch::Sender::new(false),
            followed: watch::Sender::new(0),
        });
        shared.serve(common.clone(), setup.can_persist, was_member);
        tokio::spawn(grantor.run());
        let own = Announcement {
            id: identity.node(),
            name,
            zone: config.zone,
            endpoints,
            pledge: identity.pledge(),
            has_formed: false,
            is_ready: false,
            feature_level: features::SUPPORTED,
            version: Some(setup.version.to_owned()),
            commit: Some(setup.commit.to_owned()),
        };
        let gossip = gossip::Setup {
            socket: network.datagrams,
            at: setup.gossip_endpoint,
            seeds: config.seeds,
            expect: config.expect,
            cluster: config.name,
            key,
            generation: setup.generation,
        };
        // The names by which others reach this node may mean nothing yet; all else goes on.
        tokio::spawn(Arc::clone(&shared).meet(gossip, own, common));
        Ok(shared)
    }

    /// Answers the requests that need the node's state, and starts to ask for leases.
    fn serve(self: &Arc<Self>, common: Common, can_persist: bool, was_member: bool) {
        let guest = JoinHandler {
            identity: Arc::clone(&self.identity),
            common,
            can_persist,
            founder: Arc::clone(&self.founder),
            is_ready: Arc::clone(&self.is_ready),
            meta: Arc::clone(&self.meta),
        };
        self.wire.answer(Kind::Join, Arc::new(guest));
        self.wire.answer(Kind::Follow, Arc::new(Followed(self.followed.subscribe())));
        let shared = Arc::clone(self);
        tokio::spawn(async move {
            if was_member && !shared.identity.is_upgraded() {
                shared.await_upgrade().await;
            }
            shared.await_stores().await;
            Arc::clone(&shared.lease).run(shared.returned.subscribe()).await;
        });
    }

    async fn meet(self: Arc<Self>, setup: gossip::Setup, own: Announcement, common: Common) {
        let expect = setup.expect;
        let gossip = match Gossip::start(setup, own).await {
            Ok(gossip) => gossip,
            Err(reason) => return GossipFailed { message: &reason }.emit(),
        };
        self.gossip.get_or_init(|| Arc::clone(&gossip));
        let controller = Controller {
            identity: Arc::clone(&self.identity),
            common,
            founder: Arc::clone(&self.founder),
            expect,
            wire: self.wire.clone(),
            gossip,
            meta: Arc::clone(&self.meta),
            is_ready: Arc::clone(&self.is_ready),
            view: Arc::clone(&self.view),
            memory: Memory::default(),
        };
        tokio::spawn(tasks::give_up_on_the_lost(self.meta.agreed(), self.wire.clone()));
        tokio::spawn(controller.run());
    }
}

/// Proposes a change. The first store of a placement group needs that group's partitions before it.
async fn propose(meta: &RaftGroup, change: Change, within: Duration) -> Result<u64, ProposeError> {
    let Change::MakeStore(rules) = &change else { return meta.propose(change, within).await };
    let agreement = Arc::clone(&meta.agreed().borrow());
    if !rules.is_sharded()
        && agreement.map.has_formed()
        && agreement.feature_level < features::PLACEMENT_GROUPS
    {
        return Err(ProposeError::Refused(Refused::Outdated));
    }
    // The group depends on the store's index, which a concurrent change can take.
    loop {
        match meta.propose(change.clone(), within).await {
            Err(ProposeError::Refused(Refused::NotLaid(group))) => lay(meta, group, within).await?,
            outcome => return outcome,
        }
    }
}

/// Gives a placement group its partitions, unless it has them.
async fn lay(meta: &RaftGroup, group: PlacementGroup, within: Duration) -> Result<(), ProposeError> {
    let agreement = Arc::clone(&meta.agreed().borrow());
    let replicas = placement::first(&agreement.map, group, agreement.founded_on.partitions);
    match meta.propose(Change::Lay { group, replicas }, within).await {
        Ok(_) | Err(ProposeError::Refused(Refused::Laid(_))) => Ok(()),
        Err(error) => Err(error),
    }
}
