//! The background task that finds the other nodes, forms the cluster with them, and admits new nodes while this node
//! leads Raft.

mod addresses;
mod admission;
mod bootstrap;
mod isolation;
mod join;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{LeaderChanged, LeaderLost, MemoryMissing};
pub use join::JoinHandler;
use tokio::time::{Instant, MissedTickBehavior};
pub use voters::keeps_draining_voter;

use crate::controller::join::Invitation;
use crate::founding::Founder;
use crate::gossip::{Announcement, Gossip, LiveNodes};
use crate::identity::Identity;
use crate::map::{Member, MemberStatus};
use crate::metadata::ClusterMetadata;
use crate::peers::{Kind, Request};
use crate::raft::RaftGroup;
use crate::stores::FoundingConfig;
use crate::survey::encode;
use crate::wire::Wire;
use crate::{NodeId, Peers, View, features, placement};

/// The interval between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(200);
/// After this long without a change to the live nodes or the metadata, the controller is idle and waits for a change.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// The longest wait while idle.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// The delay before retrying after a refusal.
const RETRY_DELAY: Duration = Duration::from_secs(2);
/// The timeout for a node to accept an invitation.
const INVITATION_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for a node to compute digests of all its keys, or to set them aside.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(600);
/// The timeout for a metadata change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that has been down this long is replaced, if another is available. Until then it may return with its data.
const GONE_AFTER: Duration = Duration::from_secs(60);

/// Forms the cluster and, on the Raft leader, manages membership and placement.
pub struct Controller {
    pub identity: Arc<Identity>,
    pub common: FoundingConfig,
    /// The data that this node had before it became a member.
    pub founder: Arc<Founder>,
    /// The number of nodes that form the cluster.
    pub expect: usize,
    pub wire: Wire,
    pub gossip: Arc<Gossip>,
    pub raft_group: Arc<RaftGroup>,
    /// Whether this node can serve clients.
    pub is_ready: Arc<AtomicBool>,
    /// Holds the nodes' memory reports.
    pub view: Arc<View>,
    pub state: ControllerState,
}

/// State that carries over between rounds.
#[derive(Default)]
pub struct ControllerState {
    /// The earliest time to retry forming the cluster.
    pause_until: Option<Instant>,
    /// The number of live nodes when `ClusterWaiting` was last logged.
    waited_with: usize,
    /// The seeds that `SeedsAwaited` last named.
    awaited_seeds: String,
    /// When `ClusterNotFound` is due, if the node stays isolated.
    warns_at: Option<Instant>,
    /// The Unix time in milliseconds at which founders compare their keys. It is fixed, so they can cache the result.
    compared_at: Option<u64>,
    leader: Option<NodeId>,
    /// The nodes that are down, with the time at which this node noticed.
    down: BTreeMap<NodeId, Instant>,
    /// Whether replicas lacked memory in the last round.
    lacks_memory: bool,
    /// The nodes that were refused admission, with the reason and the time of the last attempt.
    refusals: BTreeMap<NodeId, (String, Instant)>,
}

impl Controller {
    /// Runs until the node stops.
    pub async fn run(mut self) {
        let mut live_nodes = self.gossip.live_nodes();
        let mut metadata_updates = self.raft_group.metadata_updates();
        let mut changed_at = Instant::now();
        let mut interval = tokio::time::interval(ROUND_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            interval.tick().await;
            if live_nodes.borrow().has_changed() || metadata_updates.borrow().has_changed() {
                changed_at = Instant::now();
            }
            let now = Arc::clone(&live_nodes.borrow_and_update());
            let metadata = Arc::clone(&metadata_updates.borrow_and_update());
            self.learn(&now, &metadata).await;
            let has_formed = self.raft_group.has_formed().await;
            let view = self.raft_group.view();
            self.log_leader(view.leader, view.term);
            self.warn_if_isolated(&now, has_formed);
            if metadata.map.has_formed() && !self.identity.is_upgraded() {
                // A failure is retried in the next round.
                drop(self.raft_group.upgrade_files().await);
            }
            if !has_formed {
                self.form_group(&now).await;
            } else if view.leader == Some(self.me()) {
                self.lead(&now, &metadata).await;
            }
            let (join_promise, has_formed) =
                (self.identity.join_promise(), metadata.map.has_formed() || has_formed);
            let is_ready = self.is_ready.load(Relaxed);
            let now = (join_promise, has_formed, is_ready);
            self.gossip.announce(|own| (own.join_promise, own.has_formed, own.is_ready) = now).await;
            if !has_formed || !is_ready || changed_at.elapsed() < IDLE_AFTER {
                continue;
            }
            tokio::select! {
                biased;
                _ = live_nodes.changed() => changed_at = Instant::now(),
                _ = metadata_updates.changed() => changed_at = Instant::now(),
                () = self.raft_group.leader_may_differ_from(view.leader) => changed_at = Instant::now(),
                () = tokio::time::sleep(IDLE_INTERVAL) => {}
            }
        }
    }

    fn me(&self) -> NodeId {
        self.identity.node()
    }

    fn log_leader(&mut self, leader: Option<NodeId>, term: u64) {
        if leader != self.state.leader {
            match leader {
                Some(leader) => LeaderChanged { node: &leader.name(), term }.emit(),
                None => LeaderLost { term }.emit(),
            }
            self.state.leader = leader;
        }
    }

    async fn ask(&self, node: NodeId, invitation: &Invitation) -> Result<Bytes, String> {
        let is_slow =
            matches!(invitation, Invitation::Survey { digests_at: Some(_), .. } | Invitation::SetAside(_));
        let deadline = if is_slow { SURVEY_TIMEOUT } else { INVITATION_TIMEOUT };
        let request = Request::new(Kind::Join, encode(invitation)?, deadline);
        self.wire.call(node, request).await.map_err(|error| error.to_string())
    }

    /// Runs one round of the Raft leader's work.
    async fn lead(&mut self, live_nodes: &LiveNodes, metadata: &ClusterMetadata) {
        let Some(join_promise) = self.identity.join_promise() else { return };
        if !metadata.map.has_formed() {
            if self.raft_group.lacks_map() {
                self.propose_first_map(live_nodes, join_promise).await;
            }
            return self.raft_group.raise_old_level(CHANGE_TIMEOUT).await;
        }
        let members: BTreeSet<NodeId> = metadata.map.members.keys().copied().collect();
        if let Some(raise) = features::raise(members, metadata.feature_level, live_nodes) {
            // The round ends here, so that no node is admitted under the old level. A failure is retried in the next
            // round.
            if self.raft_group.propose(raise, CHANGE_TIMEOUT).await.is_ok() {
                return;
            }
        }
        if !self.fork_if_moved(live_nodes, metadata).await {
            return;
        }
        let was_just_refused = |node: &&Announcement| {
            self.state.refusals.get(&node.id).is_some_and(|(_, tried)| tried.elapsed() < RETRY_DELAY)
        };
        let candidates: Vec<&Announcement> =
            live_nodes.values().filter(|node| !was_just_refused(node)).collect();
        for node in candidates {
            let known = metadata.map.members.get(&node.id);
            let member = member(node, known.map_or(MemberStatus::Up, |known| known.standing));
            if known != Some(&member) {
                self.admit(node, member, join_promise, metadata).await;
            }
        }
        self.place(metadata).await;
        self.update_voters(&metadata.map, live_nodes).await;
    }

    /// Proposes the next steps towards the target placement.
    async fn place(&mut self, metadata: &ClusterMetadata) {
        let map = &metadata.map;
        self.state.down.retain(|node, _| map.members.contains_key(node) && !map.is_live(*node));
        for node in map.members.keys().filter(|node| !map.is_live(**node)) {
            self.state.down.entry(*node).or_insert_with(Instant::now);
        }
        let is_gone = |(_, since): &(&NodeId, &Instant)| since.elapsed() >= GONE_AFTER;
        let gone = self.state.down.iter().filter(is_gone).map(|(node, _)| *node).collect();
        let reports = self.view.reports.read(map);
        let plan = placement::next(map, &gone, reports.as_ref());
        if plan.missing_bytes > 0 && !self.state.lacks_memory {
            MemoryMissing { bytes: plan.missing_bytes }.emit();
        }
        self.state.lacks_memory = plan.missing_bytes > 0;
        for change in plan.changes {
            // A partition that has changed concurrently is planned again in the next round.
            drop(self.raft_group.propose(change, CHANGE_TIMEOUT).await);
        }
    }
}

fn member(node: &Announcement, standing: MemberStatus) -> Member {
    Member {
        id: node.id,
        name: node.name.clone(),
        zone: node.zone.clone(),
        endpoints: node.endpoints.clone(),
        standing,
    }
}
