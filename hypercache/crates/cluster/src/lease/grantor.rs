//! Grants leases while this node is the Raft leader, and marks nodes down when their leases expire.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};

use crate::lease::{Grant, LeaseRequest, Terms};
use crate::map::MemberStatus;
use crate::metadata::{Change, ClusterMetadata};
use crate::peers::{Answer, Request, Respond};
use crate::raft::{ProposeError, RaftGroup};
use crate::survey::encode;
use crate::{NodeId, map_events, raft};

/// The interval between checks while a lease is about to expire.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// A check that is at least this late shows that this node was stalled.
const LATE: Duration = Duration::from_millis(150);
/// The longest time between two checks on a node that is not the Raft leader. An election ends the wait.
const FOLLOWER_CHECK: Duration = Duration::from_secs(1);
/// The timeout for a metadata change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that is marked down within this time of releasing its lease is logged as a planned stop, not as a failure.
const STOP_REMEMBERED: Duration = Duration::from_secs(60);

const NOT_LEADING: &str = "this node is not the Raft leader";

pub struct Grantor {
    me: NodeId,
    raft_group: Arc<RaftGroup>,
    terms: Terms,
    /// Leases granted by this node's previous process may be valid until this time.
    earliest_expiry: Instant,
    state: Mutex<Leases>,
    /// Each node's lease release, and when it arrived. Followers record releases too, in case they lead a later term.
    /// Locked after `state`.
    stops: Mutex<BTreeMap<NodeId, (LeaseRequest, Instant)>>,
    /// Notified when a node releases its lease or returns.
    check_wanted: Notify,
}

/// The lease state of one Raft term.
#[derive(Debug, Default)]
struct Leases {
    /// The term in which this node grants leases, if any.
    term: Option<u64>,
    /// The previous leader's leases may be valid until this time.
    expires_from: Option<Instant>,
    /// For each node that is up: the process that last requested a lease (0 if none), and the latest time at which the
    /// lease can end.
    leases: BTreeMap<NodeId, (u64, Instant)>,
    /// Nodes with a `Change::Down` proposal whose outcome is unknown.
    marking_down: BTreeSet<NodeId>,
    /// Nodes that are marked down and have asked for a lease.
    returning: BTreeSet<NodeId>,
    /// The metadata at the last check.
    seen: Option<Arc<ClusterMetadata>>,
}

impl Leases {
    /// The time until which one check per heartbeat is enough: `LATE` before the earliest lease ends. The margin lets
    /// this node detect a stall that lasts until the lease ends.
    fn safe_until(&self) -> Option<Instant> {
        self.leases.values().map(|(_, end)| *end).min()?.checked_sub(LATE)
    }

    /// The nodes whose leases have expired, or were released in this term by the last process that asked.
    fn overdue(
        &mut self,
        (metadata, terms): (&ClusterMetadata, &Terms),
        stops: &BTreeMap<NodeId, (LeaseRequest, Instant)>,
        now: Instant,
    ) -> Vec<NodeId> {
        self.leases.retain(|node, _| metadata.map.is_live(*node));
        for node in metadata.map.live() {
            self.leases.entry(node).or_insert((0, now + terms.grace));
        }
        let may_expire = self.expires_from.is_some_and(|from| from <= now);
        let is_over = |(node, (process, end)): &(&NodeId, &(u64, Instant))| {
            let is_released = stops.get(node).is_some_and(|(release, _)| {
                release.term == self.term && [0, release.process].contains(process)
            });
            is_released || may_expire && *end <= now
        };
        self.leases.iter().filter(is_over).map(|(node, _)| *node).collect()
    }
}

impl Grantor {
    pub fn new(me: NodeId, raft_group: Arc<RaftGroup>, terms: Terms) -> Self {
        let earliest_expiry = Instant::now() + raft_group.guard_period();
        Self {
            me,
            raft_group,
            terms,
            earliest_expiry,
            state: Mutex::default(),
            stops: Mutex::default(),
            check_wanted: Notify::new(),
        }
    }

    fn note_stop(&self, from: NodeId, ask: LeaseRequest) {
        let mut stops = self.stops.lock();
        if ask.gives_back {
            stops.insert(from, (ask, Instant::now()));
            self.check_wanted.notify_one();
        } else if stops.get(&from).is_some_and(|(release, _)| release.process != ask.process) {
            stops.remove(&from);
        }
    }

    fn take_stop(&self, node: NodeId) -> bool {
        self.stops.lock().remove(&node).is_some_and(|(_, at)| at.elapsed() < STOP_REMEMBERED)
    }

    fn grant(&self, from: NodeId, ask: LeaseRequest) -> Result<Grant, String> {
        self.note_stop(from, ask);
        let view = self.raft_group.view();
        let mut state = self.state.lock();
        // Read this under the lock, so that it includes every completed `Change::Down`.
        let metadata = self.raft_group.metadata();
        let leads = view.leader == Some(self.me) && state.term == Some(view.term);
        let acked = view.acked.filter(|_| leads && metadata.term == view.term).ok_or(NOT_LEADING)?;
        let now = Instant::now();
        if ask.gives_back {
            if let Some((process, end)) = state.leases.get_mut(&from)
                && *process == ask.process
            {
                *end = now;
            }
            return Ok(Grant { nanos: 0, map: metadata.map.version });
        }
        if !metadata.map.members.contains_key(&from) {
            return Err("the node is not a member of the cluster".to_owned());
        }
        if state.marking_down.contains(&from) {
            return Err("the node is about to be marked down".to_owned());
        }
        if !metadata.map.is_live(from) {
            state.returning.insert(from);
            self.check_wanted.notify_one();
            return Err("the node is marked down until the cluster metadata records its return".to_owned());
        }
        // A renewal often arrives just after the quorum's response. Without the cap, such a lease would be longer than
        // one renewed at a random time, and a failover would take longer.
        let left = (acked + self.terms.length).saturating_duration_since(now).min(self.terms.length * 9 / 10);
        if left.is_zero() {
            return Err("a quorum of the cluster is unreachable".to_owned());
        }
        let known = state.leases.get(&from).map_or(now, |(_, end)| *end);
        // The node's clock may be slower than this one.
        state.leases.insert(from, (ask.process, known.max(now + left + left / 20)));
        Ok(Grant { nanos: u64::try_from(left.as_nanos()).unwrap_or(u64::MAX), map: metadata.map.version })
    }

    /// Checks the leases periodically while this node is the Raft leader.
    pub async fn run(self: Arc<Self>) {
        let mut interval = tokio::time::interval(CHECK_INTERVAL);
        interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut metadata_updates = self.raft_group.metadata_updates();
        let mut due = Instant::now();
        loop {
            interval.tick().await;
            let now = Instant::now();
            if now.duration_since(std::mem::replace(&mut due, now + CHECK_INTERVAL)) >= LATE {
                self.postpone_expiry(now);
            }
            let view = self.raft_group.view();
            if view.leader != Some(self.me) {
                drop(
                    tokio::time::timeout(FOLLOWER_CHECK, self.raft_group.leader_may_differ_from(view.leader))
                        .await,
                );
                continue;
            }
            if !self.governs(&view).await {
                continue;
            }
            let metadata = Arc::clone(&metadata_updates.borrow_and_update());
            if metadata.map.has_formed() {
                let before = self.state.lock().seen.replace(Arc::clone(&metadata));
                if let Some(before) = before.filter(|before| before.map.version < metadata.map.version) {
                    map_events::log_changes(&before.map, &metadata.map, |node| self.take_stop(node));
                }
                self.mark_up(&metadata).await;
                self.mark_down(&metadata, view.term).await;
            }
            let Some(until) = self.state.lock().safe_until().filter(|until| *until > due) else { continue };
            due = until.min(now + self.raft_group.heartbeat_interval()).max(due);
            tokio::select! {
                biased;
                () = self.raft_group.next_heartbeat() => {}
                () = self.check_wanted.notified() => {}
                _ = metadata_updates.changed() => {}
                () = tokio::time::sleep_until(until) => {}
            }
        }
    }

    /// Postpones expiry after this node has stalled, because renewals may be waiting unread.
    fn postpone_expiry(&self, now: Instant) {
        let mut state = self.state.lock();
        if let Some(from) = &mut state.expires_from {
            *from = (*from).max(now + self.terms.grace);
        }
    }

    /// Whether this node grants leases in this term. A new leader first records its term in the metadata.
    async fn governs(&self, view: &raft::View) -> bool {
        if self.state.lock().term == Some(view.term) {
            return true;
        }
        if self.raft_group.propose_here(Change::Govern { term: view.term }, CHANGE_TIMEOUT).await.is_err() {
            return false;
        }
        let now = Instant::now();
        // After a leadership transfer, the previous leader's leases may still be valid.
        let wait =
            if self.raft_group.take_transferred() { self.raft_group.guard_period() } else { Duration::ZERO };
        *self.state.lock() = Leases {
            term: Some(view.term),
            expires_from: Some((now + wait).max(self.earliest_expiry)),
            ..Leases::default()
        };
        true
    }

    async fn mark_up(&self, metadata: &ClusterMetadata) {
        let returning = std::mem::take(&mut self.state.lock().returning);
        for member in returning.iter().filter_map(|node| metadata.map.members.get(node)) {
            if member.standing == MemberStatus::Down {
                let change = Change::Stand { node: member.id, standing: MemberStatus::Up };
                // If this fails, the node's next request triggers a retry.
                drop(self.raft_group.propose_here(change, CHANGE_TIMEOUT).await);
            }
        }
    }

    async fn mark_down(&self, metadata: &ClusterMetadata, term: u64) {
        let nodes = {
            let mut state = self.state.lock();
            state.marking_down.retain(|node| metadata.map.is_live(*node));
            let nodes = state.overdue((metadata, &self.terms), &self.stops.lock(), Instant::now());
            state.marking_down.extend(&nodes);
            nodes
        };
        if nodes.is_empty() {
            return;
        }
        let decided =
            self.raft_group.propose_here(Change::Down { nodes: nodes.clone(), term }, CHANGE_TIMEOUT).await;
        if decided == Err(ProposeError::NoLeader) {
            // The change may still commit. These nodes get no lease until a later proposal, which follows it in the
            // Raft log, has an outcome.
            return;
        }
        self.state.lock().marking_down.retain(|node| !nodes.contains(node));
    }
}

impl Respond for Grantor {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        let asked = serde_json::from_slice(&request.body).map_err(|error| error.to_string());
        let granted = asked.and_then(|ask| self.grant(from, ask));
        Box::pin(std::future::ready(granted.and_then(|grant| encode(&grant))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;

    #[test]
    fn only_a_release_of_this_term_and_the_last_process_ends_the_wait_after_a_transfer() {
        let (mut metadata, node, now) = (ClusterMetadata::default(), NodeId(1), Instant::now());
        metadata.map.members.insert(node, fixture::member(1, 1));
        let terms = Terms::of(&hypercache_config::Cluster::default());
        for (term, last_process, is_overdue) in [
            (Some(5), None, true),
            (Some(5), Some(7), true),
            (Some(5), Some(8), false),
            (Some(4), None, false),
            (None, Some(7), false),
        ] {
            let mut leases =
                Leases { term: Some(5), expires_from: Some(now + terms.length), ..Leases::default() };
            leases.leases.extend(last_process.map(|process| (node, (process, now))));
            let stops = [(node, (LeaseRequest { process: 7, gives_back: true, term }, now))].into();
            let overdue = leases.overdue((&metadata, &terms), &stops, now);
            assert_eq!(overdue.contains(&node), is_overdue, "{term:?} {last_process:?}");
        }
    }
}
