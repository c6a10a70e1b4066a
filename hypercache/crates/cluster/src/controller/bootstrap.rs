//! Forms a new cluster: first the Raft group, then the first map.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::time::SystemTime;

use hypercache_base::epoch::since_epoch;
use hypercache_telemetry::events::cluster::{ClusterFormed, ClusterNotFormed, ClusterWaiting, SeedsAwaited};
use hypercache_telemetry::{Event, operation};
use thiserror::Error;
use tokio::time::Instant;

use crate::admission::{Data, Evidence, Founders, Reason, Verdict, decide};
use crate::controller::join::Invitation;
use crate::controller::{CHANGE_TIMEOUT, Controller, RETRY_DELAY, member, voters};
use crate::founding::plan;
use crate::founding::plan::{Offer, Plan};
use crate::gossip::{Announcement, LiveNodes};
use crate::identity::{ClusterId, JoinPromise};
use crate::map::MemberStatus;
use crate::metadata::Change;
use crate::raft::change_identity;
use crate::{NodeId, features, newcomers};

/// Why an attempt to form the cluster failed.
#[derive(Debug, Error)]
enum Failure {
    /// The founders hold conflicting data. Each of them has logged it.
    #[error("the nodes hold conflicting data")]
    Conflict,
    #[error("{0}")]
    Other(String),
}

impl From<String> for Failure {
    fn from(reason: String) -> Self {
        Self::Other(reason)
    }
}

impl Controller {
    /// Forms the Raft group once enough nodes have found each other and loaded their data. The first node by name
    /// invites the others.
    pub(super) async fn form_group(&mut self, live_nodes: &LiveNodes) {
        let me = self.me();
        let join_promise = self.identity.join_promise();
        self.release_others(live_nodes, join_promise).await;
        let founders = self.founders(live_nodes, join_promise).await;
        let first = live_nodes.values().min_by_key(|node| (&node.name, node.id)).map(|node| node.id);
        let invites = founders.has_invited || !founders.has_promised && first == Some(me);
        let verdict = match decide(Evidence::Founders(&founders)) {
            Verdict::Refuse(reason @ Reason::UnknownKeys) => return self.founder.refuse(&reason),
            _ if self.is_paused() => return,
            // The node that has such a seed has logged it.
            Verdict::Wait(Reason::Seeds) => return,
            Verdict::Wait(_) => return self.log_waiting(live_nodes.len()),
            _ if !invites => return,
            verdict => verdict,
        };
        let running = operation::CLUSTER_FORM.start();
        let join_promise =
            join_promise.unwrap_or_else(|| JoinPromise { cluster: ClusterId(rand::random()), asked_by: me });
        let formed = match verdict.into_result() {
            Ok(()) => running.instrument(self.form(live_nodes, join_promise)).await,
            Err(reason) => Err(reason.into()),
        };
        if let Err(failure) = &formed {
            self.pause(failure);
        }
        running.finish(&formed, |_| "not_formed");
    }

    /// Gathers the evidence, and announces whether this node awaits its seeds.
    async fn founders(&mut self, live_nodes: &LiveNodes, join_promise: Option<JoinPromise>) -> Founders {
        let awaits_seeds = self.awaits_seeds();
        self.gossip.announce(|own| own.awaits_seeds = awaits_seeds).await;
        // The node's own entry among the live nodes follows its announcement with a delay.
        let mut live = live_nodes.clone();
        if let Some(own) = live.get_mut(&self.me()) {
            own.awaits_seeds = awaits_seeds;
            own.join_promise = join_promise;
        }
        let data = self.founder.data(&self.identity, self.is_ready.load(Relaxed)).await;
        Founders { data: data.unwrap_or(Data::Loading), ..newcomers::founders(self.me(), &live, self.expect) }
    }

    fn log_waiting(&mut self, nodes: usize) {
        if std::mem::replace(&mut self.state.waited_with, nodes) != nodes {
            ClusterWaiting { nodes, expected: self.expect }.emit();
        }
    }

    /// Whether a seed belongs to a cluster already, or has not answered and so might.
    fn awaits_seeds(&mut self) -> bool {
        let seeds = self.gossip.seeds().awaited(self.expect).join(", ");
        // Read the live nodes again, because a seed may have answered since this round began.
        let live_nodes = self.gossip.live_nodes().borrow().clone();
        if live_nodes.values().any(|node| node.has_formed) || self.gossip.contacts().is_referred() {
            return true;
        }
        if !seeds.is_empty() && seeds != self.state.awaited_seeds && live_nodes.len() >= self.expect {
            SeedsAwaited { addresses: &seeds }.emit();
            self.state.awaited_seeds.clone_from(&seeds);
        }
        !seeds.is_empty()
    }

    fn is_paused(&self) -> bool {
        self.state.pause_until.is_some_and(|until| Instant::now() < until)
    }

    fn pause(&mut self, failure: &Failure) {
        if let Failure::Other(reason) = failure {
            ClusterNotFormed { message: reason }.emit();
        }
        self.state.pause_until = Some(Instant::now() + RETRY_DELAY);
    }

    async fn form(&mut self, live_nodes: &LiveNodes, join_promise: JoinPromise) -> Result<(), Failure> {
        let mut nodes: Vec<&Announcement> = live_nodes.values().collect();
        // This node promises first, so that after a crash its own promise shows that it may have invited other nodes.
        nodes.sort_by_key(|node| node.id != self.me());
        // A conflict is found before any node commits itself.
        let offers = self.survey(&nodes).await?;
        self.plan(&offers).await?;
        let invitation = Invitation::Promise {
            join_promise,
            common: self.common.clone(),
            stores: Vec::new(),
            keeps_data: true,
            epoch: self.identity.epoch(),
            lineage: 0,
        };
        for node in &nodes {
            if let Err(reason) = self.ask(node.id, &invitation).await {
                // Release all nodes, so that they can form a cluster with others.
                for other in nodes.iter().filter(|other| other.id != self.me()) {
                    drop(self.ask(other.id, &Invitation::Release(join_promise)).await);
                }
                change_identity(&self.identity, move |identity| identity.release(join_promise)).await?;
                return Err(format!("{} did not join: {reason}", node.name).into());
            }
        }
        let all = live_nodes.keys().copied().collect();
        let mut voters =
            voters::choose(&all, &BTreeSet::from([self.me()]), &BTreeSet::new(), &BTreeSet::new());
        // The first map waits for every voter, so it cannot leave out a node with keys.
        voters.extend(offers.iter().filter(|offer| has_keys(offer)).map(|(member, _)| member.id));
        Ok(self.raft_group.form(&voters).await?)
    }

    /// Releases the promises left over from an attempt to form the cluster that a crash of this node interrupted.
    async fn release_others(&self, live_nodes: &LiveNodes, own: Option<JoinPromise>) {
        for node in live_nodes.values().filter(|node| node.id != self.me() && !node.has_formed) {
            if let Some(join_promise) = node
                .join_promise
                .filter(|join_promise| join_promise.asked_by == self.me() && Some(*join_promise) != own)
            {
                drop(self.ask(node.id, &Invitation::Release(join_promise)).await);
            }
        }
    }

    /// Collects the founders' inventories.
    async fn survey(&mut self, nodes: &[&Announcement]) -> Result<Vec<Offer>, String> {
        let offers = self.inventories(nodes, None).await?;
        if offers.iter().filter(|offer| has_keys(offer)).count() < 2 {
            return Ok(offers);
        }
        let now = || since_epoch(SystemTime::now()).as_millis() as u64;
        let time = *self.state.compared_at.get_or_insert_with(now);
        self.inventories(nodes, Some(time)).await
    }

    async fn inventories(
        &self,
        nodes: &[&Announcement],
        digests_at: Option<u64>,
    ) -> Result<Vec<Offer>, String> {
        let survey = Invitation::Survey { common: self.common.clone(), digests_at };
        let asked: Vec<_> = nodes.iter().map(|node| self.ask(node.id, &survey)).collect();
        let mut offers = Vec::new();
        for (node, answer) in nodes.iter().zip(futures_util::future::join_all(asked).await) {
            let inventory =
                answer.and_then(|body| serde_json::from_slice(&body).map_err(|error| error.to_string()));
            let inventory = inventory.map_err(|reason| format!("{} did not join: {reason}", node.name))?;
            offers.push((member(node, MemberStatus::Up), inventory));
        }
        Ok(offers)
    }

    /// Plans the first map, and asks the founders to set aside the replicas that the plan discards. If there is a
    /// conflict, every founder logs it.
    async fn plan(&self, offers: &[Offer]) -> Result<Plan, Failure> {
        let conflict = match plan::plan(&self.common, offers) {
            Ok(plan) => {
                for (node, replicas) in &plan.discarded {
                    let asked = self.ask(*node, &Invitation::SetAside(replicas.clone())).await;
                    asked.map_err(|reason| format!("node {} did not join: {reason}", node.name()))?;
                }
                return Ok(plan);
            }
            Err(conflict) => Invitation::Conflict(conflict),
        };
        for (member, _) in offers {
            // A node that misses this message gets it with the next attempt.
            drop(self.ask(member.id, &conflict).await);
        }
        Err(Failure::Conflict)
    }

    /// Proposes the first map, once the founders are ready. For the Raft leader.
    pub(super) async fn propose_first_map(&mut self, live_nodes: &LiveNodes, join_promise: JoinPromise) {
        let belongs = |node: &&Announcement| {
            node.join_promise.is_some_and(|theirs| theirs.cluster == join_promise.cluster)
        };
        let nodes: Vec<&Announcement> =
            live_nodes.values().filter(belongs).filter(|node| node.is_ready).collect();
        let ids: BTreeSet<NodeId> = nodes.iter().map(|node| node.id).collect();
        if nodes.len() < self.expect || !self.raft_group.view().voters.is_subset(&ids) || self.is_paused() {
            return;
        }
        let planned = match self.survey(&nodes).await {
            Ok(offers) => self.plan(&offers).await,
            Err(reason) => Err(reason.into()),
        };
        let Plan { placements, stores, mut settings, search_indexes, .. } = match planned {
            Ok(plan) => plan,
            Err(failure) => return self.pause(&failure),
        };
        let members = nodes.iter().map(|node| member(node, MemberStatus::Up)).collect();
        let (common, level) = (self.common.clone(), level_of(&nodes));
        settings.retain(|_, _| level >= features::SAFE_DEFAULTS);
        let change = Change::Found { members, placements, common, stores, settings, search_indexes, level };
        if self.raft_group.propose(change, CHANGE_TIMEOUT).await.is_ok() {
            ClusterFormed { nodes: nodes.len(), partitions: self.common.partitions }.emit();
        }
    }
}

fn has_keys((_, inventory): &Offer) -> bool {
    !inventory.partitions.is_empty()
}

/// The highest feature level that all of these nodes support.
fn level_of(nodes: &[&Announcement]) -> features::Level {
    nodes.iter().map(|node| node.feature_level).fold(features::SUPPORTED, Ord::min)
}
