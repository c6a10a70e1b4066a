//! The background task that finds the other nodes, forms the cluster with them, and admits new nodes while this one leads Raft.

mod bootstrap;
mod join;

pub use join::JoinHandler;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::DataLost;
use hypercache_telemetry::events::cluster::LeaderChanged;
use hypercache_telemetry::events::cluster::MemoryMissing;
use hypercache_telemetry::events::cluster::NodeAdmitted;
use hypercache_telemetry::events::cluster::NodeNotAdmitted;
use tokio::time::Instant;
use tokio::time::MissedTickBehavior;

use crate::NodeId;
use crate::Peers;
use crate::View;
use crate::controller::join::Invitation;
use crate::features;
use crate::founding;
use crate::founding::Founder;
use crate::gossip::Announcement;
use crate::gossip::Gossip;
use crate::gossip::Sighted;
use crate::identity::Identity;
use crate::identity::Pledge;
use crate::map::Member;
use crate::map::Standing;
use crate::metadata::Change;
use crate::metadata::ClusterMetadata;
use crate::peers::Kind;
use crate::peers::Request;
use crate::placement;
use crate::raft::RaftGroup;
use crate::stores::Common;
use crate::wire::Wire;

/// Time between two looks.
const LOOK: Duration = Duration::from_millis(200);
/// After this long without a change to the members or the metadata, the controller waits for one.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// The longest such wait.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two attempts at what was refused.
const AGAIN: Duration = Duration::from_secs(2);
/// How long another node may take to promise something.
const PROMISE_TIME: Duration = Duration::from_secs(5);
/// How long another node may take to compute digests of all its keys, or to set them aside.
const SURVEY_TIME: Duration = Duration::from_secs(600);
/// How long a change may take.
const CHANGE_TIME: Duration = Duration::from_secs(5);
/// A node that has been down for this long is replaced where there is another: until then it may be back with its data.
const GONE_AFTER: Duration = Duration::from_secs(60);
/// Most nodes that vote.
const VOTERS_MAX: usize = 5;

/// Looks after the cluster.
pub struct Controller {
    /// What this node has promised.
    pub identity: Arc<Identity>,
    /// What it brings.
    pub common: Common,
    /// The data that it had before it became a member.
    pub founder: Arc<Founder>,
    /// So many nodes form the cluster.
    pub expect: usize,
    /// The way to others.
    pub wire: Wire,
    /// Who is there.
    pub gossip: Arc<Gossip>,
    /// The group that agrees.
    pub meta: Arc<RaftGroup>,
    /// Whether this node can serve clients.
    pub is_ready: Arc<AtomicBool>,
    /// Holds the nodes' memory reports.
    pub view: Arc<View>,
    /// What it remembers from one look to the next.
    pub memory: Memory,
}

/// What is remembered from one look to the next.
#[derive(Default)]
pub struct Memory {
    /// Not before this time is tried again what was refused.
    pause_until: Option<Instant>,
    /// How many were there when this was told last.
    waited_with: usize,
    /// The Unix time in milliseconds at which founders compare their keys. It is fixed, so they can cache the result.
    compared_at: Option<u64>,
    leader: Option<NodeId>,
    /// Nodes that count as down, and since when this one knows.
    down: BTreeMap<NodeId, Instant>,
    /// Whether replicas lacked memory in the last round.
    lacks_memory: bool,
    /// Nodes that were not let in: why, and when that was last tried.
    refusals: BTreeMap<NodeId, (String, Instant)>,
}

impl Controller {
    /// Looks after the cluster for as long as the node runs.
    pub async fn run(mut self) {
        let mut sighted = self.gossip.sighted();
        let mut agreed = self.meta.agreed();
        let mut changed_at = Instant::now();
        let mut look = tokio::time::interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            look.tick().await;
            if sighted.borrow().has_changed() || agreed.borrow().has_changed() {
                changed_at = Instant::now();
            }
            let now = Arc::clone(&sighted.borrow_and_update());
            let agreement = Arc::clone(&agreed.borrow_and_update());
            self.learn(&now, &agreement);
            let has_formed = self.meta.has_formed().await;
            let view = self.meta.view();
            self.tell_leader(view.leader, view.term);
            if agreement.feature_level >= founding::LEVEL && !self.identity.is_upgraded() {
                // A failure is retried in the next round.
                drop(self.meta.upgrade_files().await);
            }
            if !has_formed {
                self.find_together(&now).await;
            } else if view.leader == Some(self.me()) {
                self.lead(&now, &agreement).await;
            }
            let (pledge, has_formed) = (self.identity.pledge(), agreement.map.has_formed() || has_formed);
            let is_ready = self.is_ready.load(Relaxed);
            let now = (pledge, has_formed, is_ready);
            self.gossip.announce(|own| (own.pledge, own.has_formed, own.is_ready) = now).await;
            if !has_formed || !is_ready || changed_at.elapsed() < IDLE_AFTER {
                continue;
            }
            tokio::select! {
                biased;
                _ = sighted.changed() => changed_at = Instant::now(),
                _ = agreed.changed() => changed_at = Instant::now(),
                () = self.meta.leader_may_differ_from(view.leader) => changed_at = Instant::now(),
                () = tokio::time::sleep(IDLE_INTERVAL) => {}
            }
        }
    }

    fn me(&self) -> NodeId {
        self.identity.node()
    }

    /// Notes where nodes are reached: by what they say themselves, or else by what was agreed on.
    fn learn(&self, sighted: &Sighted, agreement: &ClusterMetadata) {
        agreement.map.members.values().for_each(|member| member.id.record_name(&member.name));
        sighted.values().for_each(|node| node.id.record_name(&node.name));
        let agreed = agreement.map.members.values().map(|member| (member.id, &member.endpoints.rpc));
        let unseen = agreed.filter(|(node, _)| !sighted.contains_key(node));
        let seen = sighted.values().map(|node| (node.id, &node.endpoints.rpc));
        unseen.chain(seen).for_each(|(node, endpoint)| self.wire.learn(node, endpoint.clone()));
    }

    fn tell_leader(&mut self, leader: Option<NodeId>, term: u64) {
        if leader != self.memory.leader {
            let name = leader.map(NodeId::name);
            LeaderChanged { node: name.as_deref().unwrap_or("nobody"), term }.emit();
            self.memory.leader = leader;
        }
    }

    async fn ask(&self, node: NodeId, invitation: &Invitation) -> Result<Bytes, String> {
        let body = serde_json::to_vec(invitation).map_err(|error| error.to_string())?;
        let is_slow =
            matches!(invitation, Invitation::Survey { digests_at: Some(_), .. } | Invitation::SetAside(_));
        let deadline = if is_slow { SURVEY_TIME } else { PROMISE_TIME };
        let request = Request { kind: Kind::Join, body: body.into(), deadline, trace: None };
        self.wire.call(node, request).await.map_err(|error| error.to_string())
    }

    /// What the leader does.
    async fn lead(&mut self, sighted: &Sighted, agreement: &ClusterMetadata) {
        let Some(pledge) = self.identity.pledge() else { return };
        if !agreement.map.has_formed() {
            self.begin(sighted, pledge).await;
            return;
        }
        let members: BTreeSet<NodeId> = agreement.map.members.keys().copied().collect();
        if let Some(raise) = features::raise(members.clone(), agreement.feature_level, sighted) {
            // No node is admitted by the old level in this round. A failure is retried in the next.
            if self.meta.propose(raise, CHANGE_TIME).await.is_ok() {
                return;
            }
        }
        let was_just_refused = |node: &&Announcement| {
            self.memory.refusals.get(&node.id).is_some_and(|(_, tried)| tried.elapsed() < AGAIN)
        };
        // A new node cannot know whether it may join until it has loaded its data.
        let is_loading = |node: &&Announcement| node.pledge.is_none() && !node.is_ready;
        let to_look_at: Vec<&Announcement> =
            sighted.values().filter(|node| !was_just_refused(node) && !is_loading(node)).collect();
        for node in to_look_at {
            let known = agreement.map.members.get(&node.id);
            let is_new = known.is_none();
            let member = member(node, known.map_or(Standing::Up, |known| known.standing));
            if known != Some(&member) {
                self.admit(node, member, is_new, pledge, agreement).await;
            }
        }
        self.place(agreement).await;
        let view = self.meta.view();
        let mut down = agreement.map.down();
        down.extend(members.iter().filter(|node| !view.voters.contains(node) && !sighted.contains_key(node)));
        let voters = voters(&members, &view.voters, &down);
        if !voters.is_empty() && (view.nodes != members || view.voters != voters) {
            // Where it fails now it is tried again at the next look.
            drop(self.meta.seat(&members, &voters).await);
        }
    }

    /// Brings partitions a step nearer to where they belong.
    async fn place(&mut self, agreement: &ClusterMetadata) {
        let map = &agreement.map;
        self.memory.down.retain(|node, _| map.members.contains_key(node) && !map.is_there(*node));
        for node in map.members.keys().filter(|node| !map.is_there(**node)) {
            self.memory.down.entry(*node).or_insert_with(Instant::now);
        }
        let is_gone = |(_, since): &(&NodeId, &Instant)| since.elapsed() >= GONE_AFTER;
        let gone = self.memory.down.iter().filter(is_gone).map(|(node, _)| *node).collect();
        let reports =
            self.view.reports().read(map).filter(|_| agreement.feature_level >= features::MEMORY_LIMITS);
        let plan = placement::next(map, &gone, reports.as_ref());
        if plan.missing_bytes > 0 && !self.memory.lacks_memory {
            MemoryMissing { bytes: plan.missing_bytes }.emit();
        }
        self.memory.lacks_memory = plan.missing_bytes > 0;
        for change in plan.changes {
            // A partition that has changed meanwhile is looked at again.
            drop(self.meta.propose(change, CHANGE_TIME).await);
        }
    }

    /// Lets a node in, or notes how one is reached now.
    async fn admit(
        &mut self,
        node: &Announcement,
        member: Member,
        is_new: bool,
        pledge: Pledge,
        agreement: &ClusterMetadata,
    ) {
        if is_new && node.feature_level < agreement.feature_level {
            let reason = "it runs an older build than the rest of the cluster; upgrade it";
            return self.not_admitted(node, reason.to_owned());
        }
        if is_new {
            let stores = agreement.stores.values().cloned().collect();
            let (common, epoch) = (agreement.founded_on.clone(), self.identity.epoch());
            let invitation = Invitation::Promise { pledge, common, stores, keeps_data: false, epoch };
            if let Err(reason) = self.ask(node.id, &invitation).await {
                return self.not_admitted(node, reason);
            }
        }
        let gone =
            agreement.map.members.values().find(|known| known.name == node.name && known.id != node.id);
        // From this level on, the partitions wait for the operator instead of restarting empty.
        let gone = gone.filter(|_| agreement.feature_level < features::RECOVERY);
        let lost = gone.map_or(0, |gone| agreement.map.only_at(gone.id));
        match self.meta.propose(Change::Admit(member), CHANGE_TIME).await {
            Ok(_) if is_new => {
                NodeAdmitted { node: &node.name }.emit();
                if lost > 0 {
                    DataLost { node: &node.name, partitions: lost }.emit();
                }
            }
            Ok(_) => {}
            Err(error) => self.not_admitted(node, error.to_string()),
        }
    }

    /// Tells why a node is not let in, once for each reason.
    fn not_admitted(&mut self, node: &Announcement, reason: String) {
        if self.memory.refusals.get(&node.id).is_none_or(|(known, _)| *known != reason) {
            NodeNotAdmitted { node: &node.name, message: &reason }.emit();
        }
        self.memory.refusals.insert(node.id, (reason, Instant::now()));
    }
}

fn member(node: &Announcement, standing: Standing) -> Member {
    Member {
        id: node.id,
        name: node.name.clone(),
        zone: node.zone.clone(),
        endpoints: node.endpoints.clone(),
        standing,
    }
}

/// Who is to vote: an odd number, because one more would have to agree and could not be missed either. Who votes already goes on,
/// unless it is down and another can take its place. A node that is down never becomes a voter, which could cost the quorum.
fn voters(members: &BTreeSet<NodeId>, now: &BTreeSet<NodeId>, down: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let is_eligible = |node: &NodeId| now.contains(node) || !down.contains(node);
    let mut order: Vec<NodeId> = members.iter().copied().filter(is_eligible).collect();
    let seats = order.len().min(VOTERS_MAX);
    let seats = if seats.is_multiple_of(2) { seats.saturating_sub(1) } else { seats };
    order.sort_by_key(|node| (down.contains(node), !now.contains(node), *node));
    order.into_iter().take(seats).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_odd_number_votes_and_who_is_down_gives_way() {
        let set = |nodes: &[u32]| nodes.iter().copied().map(NodeId).collect::<BTreeSet<_>>();
        for (members, now, down, expected) in [
            (&[4][..], &[][..], &[][..], &[4][..]),
            (&[4, 5], &[5], &[], &[5]),
            (&[1, 2, 3], &[3], &[], &[1, 2, 3]),
            (&[1, 2, 3], &[1, 2, 3], &[2], &[1, 2, 3]),
            (&[1, 2, 3], &[1], &[2, 3], &[1]),
            (&[1, 2, 3], &[1], &[3], &[1]),
            (&[1, 2, 3, 4], &[2, 3, 4], &[], &[2, 3, 4]),
            (&[1, 2, 3, 4], &[2, 3, 4], &[3], &[1, 2, 4]),
            (&[1, 2, 3, 4, 5, 6, 7], &[1, 2, 3], &[], &[1, 2, 3, 4, 5]),
        ] {
            assert_eq!(
                voters(&set(members), &set(now), &set(down)),
                set(expected),
                "{members:?} {now:?} {down:?}"
            );
        }
    }
}
