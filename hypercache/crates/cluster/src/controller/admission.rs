//! Admits new nodes and replacements, and records the new addresses of members.

use std::time::Duration;

use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::{NodeAdmitted, NodeNotAdmitted};
use tokio::time::Instant;

use crate::controller::join::Invitation;
use crate::controller::{CHANGE_TIMEOUT, Controller};
use crate::gossip::Announcement;
use crate::identity::JoinPromise;
use crate::map::Member;
use crate::metadata::{Change, ClusterMetadata, Refused};
use crate::namesakes::Namesake;
use crate::wire::Occupant;

/// How long a member that may still have the only copy of some keys in its memory must be down before it is replaced.
const VOLATILE_WAIT: Duration = Duration::from_secs(10);

impl Controller {
    /// Admits a new node, or updates a member's addresses.
    pub(super) async fn admit(
        &mut self,
        node: &Announcement,
        member: Member,
        join_promise: JoinPromise,
        metadata: &ClusterMetadata,
    ) {
        let is_new = !metadata.map.members.contains_key(&node.id);
        if is_new && node.feature_level < metadata.feature_level {
            let reason = "it runs an older build than the rest of the cluster; upgrade it";
            return self.not_admitted(node, reason.to_owned());
        }
        // An invitation binds a node permanently, and this node may have reached the wrong cluster through a reused
        // address.
        if let Some(Namesake { member, .. }) = Namesake::of(node, metadata)
            && metadata.map.is_live(member)
        {
            return self.not_admitted(node, Refused::NameTaken(member).to_string());
        }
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
        let gone = metadata.map.members.values().find(|known| known.name == node.name && known.id != node.id);
        let is_empty = gone.is_some_and(|gone| !node.former_members.contains(&gone.id));
        if is_empty && let Some(reason) = self.reason_to_wait(node, metadata).await {
            return self.not_admitted(node, reason);
        }
        let change = if is_empty { Change::AdmitEmpty(member) } else { Change::Admit(member) };
        match self.raft_group.propose(change, CHANGE_TIMEOUT).await {
            Ok(_) if is_new => NodeAdmitted { node: &node.name }.emit(),
            Ok(_) => {}
            Err(error) => self.not_admitted(node, error.to_string()),
        }
    }

    /// Why an empty node cannot replace its namesake yet. The state machine repeats the checks that protect persistent
    /// data.
    async fn reason_to_wait(&self, node: &Announcement, metadata: &ClusterMetadata) -> Option<String> {
        let Namesake { member, address, has_only_copy } = Namesake::of(node, metadata)?;
        if has_only_copy {
            return Some(Refused::OnlyCopy(member).to_string());
        }
        // A process that has lost its address has ended, and its memory is gone.
        let recorded = &metadata.map.members.get(&member)?.endpoints.rpc;
        if *recorded == address || metadata.stores_needing(member).next().is_none() {
            return None;
        }
        let may_return = self.state.down.get(&member).is_none_or(|since| since.elapsed() < VOLATILE_WAIT)
            || self.gossip.live_nodes().borrow().contains_key(&member);
        let reason = "the member with this name may still have the only copy of some keys in its memory; it is replaced \
            once its process has ended or been unreachable for 10 seconds";
        (may_return || self.wire.probe(recorded).await == Occupant::Stalled).then(|| reason.to_owned())
    }

    /// Logs a refusal, unless the reason is the same as last time.
    fn not_admitted(&mut self, node: &Announcement, reason: String) {
        if self.state.refusals.get(&node.id).is_none_or(|(known, _)| *known != reason) {
            NodeNotAdmitted { node: &node.name, message: &reason }.emit();
        }
        self.state.refusals.insert(node.id, (reason, Instant::now()));
    }
}
