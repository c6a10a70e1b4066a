//! Grants leases while this node leads, and declares down who does not ask for them.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio::time::MissedTickBehavior;

use crate::NodeId;
use crate::lease::Ask;
use crate::lease::Grant;
use crate::lease::Terms;
use crate::map::Standing;
use crate::metadata::Change;
use crate::metadata::ClusterMetadata;
use crate::news;
use crate::peers::Answer;
use crate::peers::Request;
use crate::peers::Respond;
use crate::raft;
use crate::raft::ProposeError;
use crate::raft::RaftGroup;

/// Time between two looks at who has not asked.
const LOOK: Duration = Duration::from_millis(50);
/// A look that comes so long after the last one is late.
const LATE: Duration = Duration::from_millis(200);
/// The longest time between two checks on a node that is not the Raft leader. An election ends the wait.
const FOLLOWER_CHECK: Duration = Duration::from_secs(1);
/// How long a change may take.
const CHANGE_TIME: Duration = Duration::from_secs(5);

const NOT_LEADING: &str = "this node is not the Raft leader";

/// Grants leases.
pub struct Grantor {
    me: NodeId,
    meta: Arc<RaftGroup>,
    terms: Terms,
    /// Before that another process of this node may have granted some.
    first_judgement: Instant,
    office: Mutex<Office>,
}

/// What a leader knows of leases.
#[derive(Debug, Default)]
struct Office {
    /// The term in which this node leads; none: it grants nothing.
    term: Option<u64>,
    /// Before that its predecessor's leases may not be over.
    judges_from: Option<Instant>,
    /// For each node that counts as there the process that has asked last, and when its lease is over at the latest.
    leases: BTreeMap<NodeId, (u64, Instant)>,
    /// Nodes of which it is not known whether they are down by now.
    condemned: BTreeSet<NodeId>,
    /// Nodes that count as down and ask.
    back: BTreeSet<NodeId>,
    /// What was agreed on at the last look.
    seen: Option<Arc<ClusterMetadata>>,
}

impl Office {
    /// Who has no lease any more and is to count as down.
    fn overdue(&mut self, agreement: &ClusterMetadata, terms: &Terms, now: Instant) -> Vec<NodeId> {
        let members = &agreement.map.members;
        self.leases.retain(|node, _| agreement.map.is_there(*node));
        let there = members.keys().copied().filter(|node| agreement.map.is_there(*node));
        for node in there {
            self.leases.entry(node).or_insert((0, now + terms.grace));
        }
        if self.judges_from.is_none_or(|from| now < from) {
            return Vec::new();
        }
        let is_over = |(_, (_, end)): &(&NodeId, &(u64, Instant))| *end <= now;
        self.leases.iter().filter(is_over).map(|(node, _)| *node).collect()
    }
}

impl Grantor {
    /// For a node that takes part in a group.
    pub fn new(me: NodeId, meta: Arc<RaftGroup>, terms: Terms) -> Self {
        let first_judgement = Instant::now() + meta.silence();
        Self { me, meta, terms, first_judgement, office: Mutex::default() }
    }

    fn grant(&self, from: NodeId, ask: Ask) -> Result<Grant, String> {
        let view = self.meta.view();
        let mut office = self.office.lock();
        // Looked at only now: whoever was condemned before counts as down in it.
        let agreement = Arc::clone(&self.meta.agreed().borrow());
        let leads = view.leader == Some(self.me) && office.term == Some(view.term);
        let acked = view.acked.filter(|_| leads && agreement.term == view.term).ok_or(NOT_LEADING)?;
        let now = Instant::now();
        if ask.gives_back {
            if let Some((process, end)) = office.leases.get_mut(&from)
                && *process == ask.process
            {
                *end = now;
            }
            return Ok(Grant { nanos: 0, map: agreement.map.version });
        }
        if !agreement.map.members.contains_key(&from) {
            return Err("the node is not a member of the cluster".to_owned());
        }
        if office.condemned.contains(&from) {
            return Err("the node is about to be marked down".to_owned());
        }
        if !agreement.map.is_there(from) {
            office.back.insert(from);
            return Err("the node is marked down until the cluster metadata records its return".to_owned());
        }
        let left = (acked + self.terms.length).saturating_duration_since(now);
        if left.is_zero() {
            return Err("a quorum of the cluster is unreachable".to_owned());
        }
        let known = office.leases.get(&from).map_or(now, |(_, end)| *end);
        // The node's clock may be slower than this one.
        office.leases.insert(from, (ask.process, known.max(now + left + left / 20)));
        Ok(Grant { nanos: u64::try_from(left.as_nanos()).unwrap_or(u64::MAX), map: agreement.map.version })
    }

    /// Looks again and again whether this node leads, and then who has a lease.
    pub async fn run(self: Arc<Self>) {
        let mut look = tokio::time::interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last = Instant::now();
        loop {
            look.tick().await;
            let now = Instant::now();
            if now.duration_since(std::mem::replace(&mut last, now)) >= LATE {
                self.be_patient(now);
            }
            let view = self.meta.view();
            if view.leader != Some(self.me) {
                drop(
                    tokio::time::timeout(FOLLOWER_CHECK, self.meta.leader_may_differ_from(view.leader)).await,
                );
                continue;
            }
            if !self.governs(&view).await {
                continue;
            }
            let agreement = Arc::clone(&self.meta.agreed().borrow());
            if agreement.map.has_formed() {
                let before = self.office.lock().seen.replace(Arc::clone(&agreement));
                if let Some(before) = before.filter(|before| before.map.version < agreement.map.version) {
                    news::tell(&before.map, &agreement.map);
                }
                self.take_back(&agreement).await;
                self.condemn(&agreement, view.term).await;
            }
        }
    }

    /// This node itself has had no time for a while: what others have asked for meanwhile may not have been read yet.
    fn be_patient(&self, now: Instant) {
        let mut office = self.office.lock();
        if let Some(from) = &mut office.judges_from {
            *from = (*from).max(now + self.terms.grace);
        }
    }

    /// Whether this node grants leases in this term; lets the cluster know if it has only begun to lead.
    async fn governs(&self, view: &raft::View) -> bool {
        if self.office.lock().term == Some(view.term) {
            return true;
        }
        if self.meta.propose_here(Change::Govern { term: view.term }, CHANGE_TIME).await.is_err() {
            return false;
        }
        let now = Instant::now();
        // Elected while its predecessor was alive, and may have granted something to the last.
        let wait = if self.meta.take_transferred() { self.meta.silence() } else { Duration::ZERO };
        *self.office.lock() = Office {
            term: Some(view.term),
            judges_from: Some((now + wait).max(self.first_judgement)),
            ..Office::default()
        };
        true
    }

    async fn take_back(&self, agreement: &ClusterMetadata) {
        let back = std::mem::take(&mut self.office.lock().back);
        for member in back.iter().filter_map(|node| agreement.map.members.get(node)) {
            if member.standing == Standing::Down {
                let change = Change::Stand { node: member.id, standing: Standing::Up };
                // Where that fails the node asks again.
                drop(self.meta.propose_here(change, CHANGE_TIME).await);
            }
        }
    }

    async fn condemn(&self, agreement: &ClusterMetadata, term: u64) {
        let nodes = {
            let mut office = self.office.lock();
            office.condemned.retain(|node| agreement.map.is_there(*node));
            let nodes = office.overdue(agreement, &self.terms, Instant::now());
            office.condemned.extend(&nodes);
            nodes
        };
        if nodes.is_empty() {
            return;
        }
        let decided = self.meta.propose_here(Change::Down { nodes: nodes.clone(), term }, CHANGE_TIME).await;
        if decided == Err(ProposeError::NoLeader) {
            // It may still come to that. They get nothing until a later attempt, which comes after this one in the log, has an outcome.
            return;
        }
        self.office.lock().condemned.retain(|node| !nodes.contains(node));
    }
}

impl Respond for Grantor {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        let asked = serde_json::from_slice(&request.body).map_err(|error| error.to_string());
        let granted = asked.and_then(|ask| self.grant(from, ask));
        let answer = granted.and_then(|grant| serde_json::to_vec(&grant).map_err(|error| error.to_string()));
        Box::pin(std::future::ready(answer.map(Into::into)))
    }
}
