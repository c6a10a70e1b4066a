//! Cluster membership, the partition map, leases and the node-to-node protocol.
//!
//! Nodes find each other by `gossip`, and the `controller` forms them into a Raft group (`raft`). The group replicates
//! the `metadata`: the members, each partition's leader and replicas, and the stores. Every node reads its own
//! `ClusterMap`.

mod admission;
mod blocking;
pub mod capacity;
pub mod clock;
pub mod controller;
mod duplicates;
pub mod failback;
pub mod features;
#[cfg(test)]
mod fixture;
pub mod founding;
pub mod gossip;
mod label;
pub mod lease;
mod leaving;
pub mod life_cycle;
pub mod map;
pub mod map_events;
pub mod metadata;
mod newcomers;
pub mod next_step;
pub mod placement;
pub mod progress;
pub mod raft;
pub mod recovery;
mod responders;
pub mod ring;
#[cfg(test)]
mod simulation;
mod startup;
pub mod stores;
pub mod survey;
mod tasks;
#[cfg(test)]
mod tests;
pub mod view;

use std::io;
use std::net::{TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::join_all;
pub use hypercache_cluster_transport::{claim, host, identity, network, peers, refusal, secret, wire};
use hypercache_config as config;
use hypercache_config::PlacementGroup;
use hypercache_persistence_files::disk::Disk;
use hypercache_telemetry::operation;
use hypercache_tls::Tls;
pub use map::{ClusterMap, NodeId};
use parking_lot::Mutex;
pub use peers::Peers;
use thiserror::Error;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::Instant;
pub use view::View;

use crate::founding::Founder;
use crate::gossip::{Gossip, LiveNodes};
use crate::identity::{Identity, IdentityError, JoinPromise};
use crate::lease::holder::Holder;
use crate::map::{Endpoint, Endpoints};
use crate::metadata::{Change, ClusterMetadata, Refused};
use crate::network::Network;
use crate::next_step::Advisor;
#[cfg(test)]
use crate::peers::Answer;
use crate::peers::{Kind, Request, RespondShared};
use crate::raft::{ProposeError, RaftGroup, RaftGroupError};
use crate::stores::FoundingConfig;
use crate::wire::Wire;

/// The number of worker threads of the cluster's runtime. Its tasks are short, and a second thread would be woken for
/// most of them.
const THREADS: usize = 1;

/// Why the cluster module cannot start.
#[derive(Debug, Error)]
pub enum ClusterError {
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Raft(#[from] RaftGroupError),
    #[error("cannot start the cluster runtime: {0}")]
    System(#[from] io::Error),
}

pub struct Setup {
    pub config: config::Cluster,
    /// The settings that all nodes must share.
    pub common: FoundingConfig,
    /// Whether it may persist stores (`persistence.enabled`).
    pub can_persist: bool,
    pub name: String,
    pub version: &'static str,
    /// The commit that the program was built from.
    pub commit: &'static str,
    /// Must increase with each start of the node. The current time works.
    pub generation: u64,
    /// The advertised listener addresses.
    pub endpoints: Endpoints,
    /// The advertised gossip address.
    pub gossip_endpoint: Endpoint,
    pub disk: Arc<dyn Disk>,
    pub directory: PathBuf,
    /// TLS for connections between nodes.
    pub tls: Arc<Tls>,
}

/// The state of the cluster, as this node sees it.
#[derive(Debug, Clone)]
pub struct Status {
    pub me: NodeId,
    /// The cluster that it has promised to join.
    pub join_promise: Option<JoinPromise>,
    /// Why some keys cannot be served, if any cannot.
    pub fault: Option<&'static str>,
    pub view: raft::View,
    pub metadata: Arc<ClusterMetadata>,
    pub live_nodes: Arc<LiveNodes>,
}

/// This node's handle to its cluster.
pub struct Cluster {
    shared: Arc<Shared>,
    runtime: Mutex<Option<Runtime>>,
}

struct Shared {
    identity: Arc<Identity>,
    founder: Arc<Founder>,
    wire: Wire,
    raft_group: Arc<RaftGroup>,
    view: Arc<View>,
    /// The addresses that this process advertises. The map has the addresses of an earlier process until the controller
    /// updates the map.
    endpoints: Endpoints,
    gossip: OnceLock<Arc<Gossip>>,
    /// See `Announcement::reported_zone`. It may be set before gossip starts.
    reported_zone: watch::Sender<Option<String>>,
    is_ready: Arc<AtomicBool>,
    /// Set once the data is loaded.
    returned: watch::Sender<bool>,
    lease: Arc<Holder>,
    /// See `Cluster::hold_lease`.
    is_lease_held: watch::Sender<bool>,
    /// Set once no other process with this node's ID was found. Set from the start if the node is at its recorded
    /// address.
    is_cleared: watch::Sender<bool>,
    /// The metadata version up to which the local stores have been updated.
    followed: watch::Sender<u64>,
    /// See `Cluster::next_awaited_version`; 0 if there is none.
    awaited: watch::Sender<u64>,
    advisor: Advisor,
}

impl Cluster {
    /// Starts the cluster runtime and node discovery on the given sockets. No client is routed to this node before
    /// `ready`.
    pub fn start(setup: Setup, rpc: TcpListener, gossip: UdpSocket) -> Result<Arc<Self>, ClusterError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("cluster")
            .enable_all()
            .build()?;
        // Use a separate thread, because the caller may be on a runtime, where `block_on` is not allowed.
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

    pub fn me(&self) -> NodeId {
        self.shared.identity.node()
    }

    /// The map and the lease, for request handling. The map is empty until the cluster has formed and recorded this
    /// process's start: an older map could name this node as the leader of data that it has lost.
    pub fn view(&self) -> &Arc<View> {
        &self.shared.view
    }

    /// The latest cluster metadata on this node.
    pub fn metadata(&self) -> Arc<ClusterMetadata> {
        self.shared.raft_group.metadata()
    }

    /// Subscribes to the cluster metadata.
    pub fn metadata_updates(&self) -> watch::Receiver<Arc<ClusterMetadata>> {
        self.shared.raft_group.metadata_updates()
    }

    /// Whether this node has returned with metadata that the other nodes have forgotten in a rollback. They may then
    /// have used the same generations for other leaders.
    pub fn has_returned_from_fork(&self) -> bool {
        self.metadata().has_rolled_back_member() && self.shared.raft_group.has_replaced_entries()
    }

    /// The data that this node had before it became a member.
    pub fn founder(&self) -> &Founder {
        &self.shared.founder
    }

    pub fn peers(&self) -> Arc<dyn Peers> {
        Arc::new(self.shared.wire.clone())
    }

    /// Registers the handler for a kind of request.
    pub fn answer(&self, kind: Kind, responder: Arc<dyn RespondShared>) {
        self.shared.wire.answer(kind, responder);
    }

    /// Announces that this node has loaded its data and can serve clients. The node must neither serve keys nor
    /// replicate until the cluster has recorded this; see `View::may_serve_at`.
    pub fn ready(&self) {
        self.shared.ready();
    }

    /// Proposes a change, and returns the first metadata version that includes it. Other nodes may apply the change
    /// before this node does.
    ///
    /// After `ProposeError::NoLeader`, the change may still commit later.
    pub fn decide(
        &self,
        change: Change,
        within: Duration,
    ) -> impl Future<Output = Result<u64, ProposeError>> + Send + use<> {
        let raft_group = Arc::clone(&self.shared.raft_group);
        async move {
            let running = operation::CLUSTER_CHANGE.start();
            let proposed = running.instrument(propose(&raft_group, change, within)).await;
            match &proposed {
                // The change is invalid, or a concurrent change won. The caller reports that, or re-evaluates.
                Err(ProposeError::Refused(_)) => running.refuse(),
                _ => running.finish(&proposed, |_| "not_changed"),
            }
            proposed
        }
    }

    /// Like `decide`, then waits until `view` reflects the change, or the state that caused its refusal.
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

    /// Whether this node has the metadata of a cluster that has formed. After a restart, that takes a quorum.
    pub fn has_metadata(&self) -> bool {
        self.metadata().map.has_formed()
    }

    /// Records that the local stores match this metadata version.
    pub fn note_stores_applied(&self, version: u64) {
        self.shared.followed.send_replace(version);
    }

    /// The metadata version that the local stores match.
    pub fn stores_applied(&self) -> u64 {
        *self.shared.followed.borrow()
    }

    /// Waits until the local stores match this metadata version.
    pub async fn await_applied(&self, version: u64) {
        drop(self.shared.followed.subscribe().wait_for(|seen| *seen >= version).await);
    }

    /// Waits until a command on any node has committed a change, and returns its metadata version. Only one task may
    /// call this.
    pub async fn next_awaited_version(&self) -> u64 {
        drop(self.shared.awaited.subscribe().wait_for(|version| *version > 0).await);
        self.shared.awaited.send_replace(0)
    }

    /// Stops or resumes the renewal of the lease. Once the lease expires, other nodes take over this node's partitions.
    pub fn pause_lease(&self, is_paused: bool) {
        self.shared.lease.pause(is_paused);
    }

    pub fn status(&self) -> Status {
        let (view, metadata) = (self.shared.raft_group.view(), self.metadata());
        let own = metadata.map.members.get(&self.me());
        let live_nodes = self.shared.live_nodes();
        let is_forming = !metadata.map.has_formed() && !self.shared.advisor.had_cluster();
        let fault = match () {
            () if self.shared.raft_group.old_level().is_some() => {
                Some("the cluster's feature level has not been raised yet")
            }
            () if is_forming && self.shared.founder.conflict().is_some() => {
                Some("the cluster cannot form because the nodes hold conflicting data; see the log")
            }
            () if is_forming && live_nodes.values().any(|node| node.claim.lineage.is_some()) => {
                Some("this node has not joined the cluster yet")
            }
            () if is_forming => Some("the cluster has not formed yet"),
            () if !self.shared.view.may_serve_at(Instant::now().into_std()) => {
                Some("a quorum is unreachable")
            }
            () if metadata.map.unserved() > 0 => Some("some partitions have no leader"),
            () if own.is_some_and(|own| own.endpoints != self.shared.endpoints) => {
                Some("the cluster map still has this node's previous addresses")
            }
            () => None,
        };
        let (me, join_promise) = (self.me(), self.shared.identity.join_promise());
        Status { me, join_promise, fault, view, metadata, live_nodes }
    }

    /// The announcements of the live nodes, including this one.
    pub fn live_nodes(&self) -> Arc<LiveNodes> {
        self.shared.live_nodes()
    }

    /// Announces the zone that this node reports to clients. It does not affect the placement of replicas.
    pub fn report_zone(&self, zone: String) {
        self.shared.reported_zone.send_replace(Some(zone));
    }

    /// The outcome counters of requests to other nodes.
    pub fn tally(&self) -> &wire::tally::Tally {
        self.shared.wire.tally()
    }

    /// Another node's failure-detector phi, or none for an unknown node.
    pub fn phi(&self, node: NodeId) -> Option<f64> {
        self.shared.gossip.get()?.heartbeats.phi(node)
    }

    /// The gossip datagrams sent, received, and dropped as invalid.
    pub fn datagrams(&self) -> [u64; 3] {
        self.shared.gossip.get().map_or([0; 3], |gossip| {
            let counts = gossip.counts();
            [&counts.sent, &counts.received, &counts.dropped].map(|count| count.load(Relaxed))
        })
    }

    /// Releases the lease and stops the cluster runtime. The other nodes take over what they can.
    pub async fn stop(&self) {
        let Some(runtime) = self.runtime.lock().take() else { return };
        let shared = Arc::clone(&self.shared);
        let leaving = runtime.spawn(async move { shared.leave().await });
        // The panic hook has already logged any panic.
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
    /// Waits until the view reflects the outcome of a change, if the outcome is known.
    async fn catch_up(&self, decided: &Result<u64, ProposeError>) {
        let version = match decided {
            Ok(version) => *version,
            Err(ProposeError::Refused(_)) => 0,
            Err(ProposeError::NoLeader) => return,
        };
        let mut metadata_updates = self.raft_group.metadata_updates();
        let known = metadata_updates.wait_for(|metadata| metadata.version >= version).await;
        // This fails only when the node stops.
        let map = known.map_or(0, |metadata| metadata.map.version);
        self.view.newer_than(map.saturating_sub(1)).await;
    }

    fn ready(&self) {
        self.is_ready.store(true, Relaxed);
        self.returned.send_replace(true);
    }

    /// Waits until every reachable node has updated its stores to this metadata version.
    async fn await_applied_on_all(&self, version: u64, within: Duration) {
        let call =
            |node| self.wire.call(node, Request::new(Kind::Follow, version.to_le_bytes().to_vec(), within));
        let me = self.identity.node();
        let before = self.raft_group.metadata();
        // A node that is down may still have clients, and must learn that it is behind.
        before.map.down().into_iter().for_each(|node| drop(tokio::spawn(call(node))));
        let own = async {
            self.awaited.send_modify(|awaited| *awaited = version.max(*awaited));
            drop(self.followed.subscribe().wait_for(|seen| *seen >= version).await);
            // Read the members again, because the local metadata includes `version` only now.
            let after = self.raft_group.metadata();
            join_all(after.map.live().filter(|node| *node != me && !before.map.is_live(*node)).map(call))
                .await
        };
        let others = join_all(before.map.live().filter(|node| *node != me).map(call));
        drop(tokio::join!(own, others));
    }

    fn live_nodes(&self) -> Arc<LiveNodes> {
        self.gossip.get().map(|gossip| Arc::clone(&gossip.live_nodes().borrow())).unwrap_or_default()
    }
}

/// Proposes a change. For the first store of a placement group, first creates the group's partitions.
async fn propose(raft_group: &RaftGroup, change: Change, within: Duration) -> Result<u64, ProposeError> {
    // A store's group depends on its index, which a concurrent change can take.
    loop {
        match raft_group.propose(change.clone(), within).await {
            Err(ProposeError::Refused(Refused::NotLaid(group))) => lay(raft_group, group, within).await?,
            outcome => return outcome,
        }
    }
}

/// Gives a placement group its partitions, unless it has them.
async fn lay(raft_group: &RaftGroup, group: PlacementGroup, within: Duration) -> Result<(), ProposeError> {
    let metadata = raft_group.metadata();
    let replicas = placement::first(&metadata.map, group, metadata.founded_on.partitions);
    match raft_group.propose(Change::Lay { group, replicas }, within).await {
        Ok(_) | Err(ProposeError::Refused(Refused::Laid(_))) => Ok(()),
        Err(error) => Err(error),
    }
}
