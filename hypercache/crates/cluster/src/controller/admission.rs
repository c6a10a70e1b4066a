//! Admits new nodes and replacements, and records the new addresses of members.

use std::time::Duration;

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{NodeAdmitted, NodeNotAdmitted};
use tokio::time::Instant;

use crate::admission::{Candidate, Evidence, Reason, Verdict, decide};
use crate::controller::join::Invitation;
use crate::controller::{CHANGE_TIMEOUT, Controller};
use crate::gossip::Announcement;
use crate::identity::JoinPromise;
use crate::map::Member;
use crate::metadata::{Change, ClusterMetadata};
use crate::newcomers;
use crate::wire::Occupant;

impl Controller {
    /// Admits a new node, or updates a member's addresses.
    pub(super) async fn admit(
        &mut self,
        node: &Announcement,
        member: Member,
        join_promise: JoinPromise,
        metadata: &ClusterMetadata,
    ) {
        let candidate = newcomers::candidate(node, metadata);
        match decide(Evidence::Candidate(&candidate)) {
            Verdict::Wait(Reason::Loading) => return,
            // An invitation binds a node permanently, so a refused node gets none.
            Verdict::Refuse(reason) => return self.not_admitted(node, reason.to_string()),
            Verdict::Admit | Verdict::Wait(_) => {}
        }
        let is_new = !metadata.map.members.contains_key(&node.id);
        if is_new {
            let stores = metadata.stores.values().cloned().collect();
            let (common, epoch) = (metadata.founded_on.clone(), self.identity.epoch());
            let invitation = Invitation::Promise {
                join_promise,
                common,
                stores,
                keeps_data: false,
                epoch,
                lineage: metadata.lineage.id(),
            };
            if let Err(reason) = self.ask(node.id, &invitation).await {
                return self.not_admitted(node, reason);
            }
        }
        if let Err(reason) = self.confirm(candidate, metadata).await {
            return self.not_admitted(node, reason);
        }
        let gone = metadata.map.members.values().find(|known| known.name == node.name && known.id != node.id);
        let is_empty = gone.is_some_and(|gone| !node.former_members.contains(&gone.id));
        let change = if is_empty { Change::AdmitEmpty(member) } else { Change::Admit(member) };
        match self.raft_group.propose(change, CHANGE_TIMEOUT).await {
            Ok(_) if is_new => NodeAdmitted { node: &node.name }.emit(),
            Ok(_) => {}
            Err(error) => self.not_admitted(node, error.to_string()),
        }
    }

    /// Judges a candidate again, with the signs of life of its namesake.
    async fn confirm(&self, mut candidate: Candidate, metadata: &ClusterMetadata) -> Result<(), String> {
        let if_alive = decide(Evidence::Candidate(&candidate));
        let Some(namesake) = &mut candidate.namesake else { return if_alive.into_result() };
        let member = namesake.member;
        let is_heard = self.gossip.live_nodes().borrow().contains_key(&member);
        namesake.silent_for =
            self.state.down.get(&member).filter(|_| !is_heard).map_or(Duration::ZERO, Instant::elapsed);
        let if_silent = decide(Evidence::Candidate(&candidate));
        // A probe can be slow, so it is made only if it matters.
        let is_stalled = if_silent != if_alive
            && self.wire.probe(&metadata.map.members[&member].endpoints.rpc).await == Occupant::Stalled;
        if is_stalled { if_alive } else { if_silent }.into_result()
    }

    /// Logs a refusal, unless the reason is the same as last time.
    fn not_admitted(&mut self, node: &Announcement, reason: String) {
        if self.state.refusals.get(&node.id).is_none_or(|(known, _)| *known != reason) {
            NodeNotAdmitted { node: &node.name, message: &reason }.emit();
        }
        self.state.refusals.insert(node.id, (reason, Instant::now()));
    }
}
