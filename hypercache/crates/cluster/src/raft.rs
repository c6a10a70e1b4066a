//! The Raft group (openraft) that replicates the cluster metadata. At most five nodes vote, and the others are
//! learners.

pub mod file;
pub mod force;
pub mod forks;
pub mod format;
pub mod log;
pub mod network;
mod old_level;
pub mod state_machine;
pub mod stored;
#[cfg(test)]
mod tests;
mod transfer;
pub mod vote_guard;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use hypercache_config as config;
use hypercache_persistence_files::disk::Disk;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::ConsensusFailed;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::{ChangeMembers, Config, EmptyNode, Instant as _, ServerState, SnapshotPolicy};
use thiserror::Error;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::NodeId;
use crate::identity::{Epoch, Identity, IdentityError};
use crate::metadata::{Change, ClusterMetadata, Outcome, Proposal, Refused};
use crate::raft::file::LogError;
use crate::raft::format::{LogPosition, Message, Reply, State};
use crate::raft::log::RaftLog;
use crate::raft::network::{Network, RaftTransport, node_id};
use crate::raft::state_machine::{StateError, StateMachine};

openraft::declare_raft_types!(
    /// The openraft type configuration.
    pub Types:
        D = Proposal,
        R = Outcome,
        NodeId = u64,
        Node = EmptyNode,
);

type VoteOf = openraft::alias::VoteOf<Types>;
type LogIdOf = openraft::alias::LogIdOf<Types>;
type EntryOf = openraft::alias::EntryOf<Types>;
type MembershipOf = openraft::Membership<u64, EmptyNode>;
type StoredMembershipOf = openraft::alias::StoredMembershipOf<Types>;
type SnapshotMetaOf = openraft::alias::SnapshotMetaOf<Types>;
type SnapshotOf = openraft::alias::SnapshotOf<Types, State>;
type Raft = openraft::Raft<Types, StateMachine>;

/// The number of entries between two snapshots.
const SNAPSHOT_EVERY: u64 = 500;
/// The entries retained after a snapshot, for followers that lag slightly.
const ENTRIES_RETAINED: u64 = 100;
/// The timeout for sending a snapshot.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for one attempt at a proposal.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// The delay between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// The delay before Raft restarts after a failure.
const RESTART: Duration = Duration::from_secs(1);
/// The timeout for a membership change.
const MEMBERSHIP_TIMEOUT: Duration = Duration::from_secs(5);

/// Why Raft cannot start.
#[derive(Debug, Error)]
pub enum RaftGroupError {
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    State(#[from] StateError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("cannot replace the Raft state in {0}: {1}")]
    Replace(PathBuf, String),
    #[error("cannot start Raft: {0}")]
    Start(String),
}

/// Why a proposal failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    #[error(transparent)]
    Refused(#[from] Refused),
    /// No leader replied in time. The change may still commit.
    #[error("a quorum of the cluster is unreachable")]
    NoLeader,
}

/// The state of Raft, as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct View {
    pub leader: Option<NodeId>,
    pub term: u64,
    pub voters: BTreeSet<NodeId>,
    /// The voters and the learners.
    pub nodes: BTreeSet<NodeId>,
    /// On the leader, the send time of the latest message that a quorum has acknowledged. No other leader existed then.
    pub acked: Option<Instant>,
}

pub struct Setup {
    pub disk: Arc<dyn Disk>,
    pub directory: PathBuf,
    pub config: config::Cluster,
    pub transport: RaftTransport,
}

struct Running {
    raft: Raft,
    log: RaftLog,
    machine: StateMachine,
    transport: RaftTransport,
    /// Notified when the leader's log lacks an entry that this node has applied.
    forked: Notify,
}

/// Why Raft is restarted.
#[derive(Clone, Copy)]
enum Restart {
    Failed,
    LaterEpoch(Epoch),
    Forked,
}

impl Running {
    /// Publishes the metadata once it is current, and waits until Raft ends. Returns the reason if it failed.
    async fn ended(&self, heartbeat: Duration, heartbeats: &Notify) -> Option<String> {
        if self.raft.wait_for_recovery(None).await.is_ok() {
            self.machine.publish();
        }
        self.drive_timers(heartbeat, heartbeats).await;
        let metrics = self.raft.metrics().borrow_watched().clone();
        match metrics.running_state {
            Err(openraft::errors::Fatal::Stopped) => None,
            Err(fatal) => Some(fatal.to_string()),
            Ok(()) => Some("unknown".to_owned()),
        }
    }

    /// Triggers a leader's heartbeats, and enables elections only while this node may stand for one. Returns when Raft ends.
    async fn drive_timers(&self, heartbeat: Duration, heartbeats: &Notify) {
        // This channel closes when Raft ends. Unlike the full metrics, it does not change with every heartbeat.
        let mut server = self.raft.server_metrics();
        loop {
            let state = server.borrow_watched().state;
            let (now, end) = (Instant::now(), self.transport.vote_guard.end());
            let is_guarded = now < end && matches!(state, ServerState::Follower | ServerState::Learner);
            let (switches, may_stand) =
                (self.raft.runtime_config(), !is_guarded && state != ServerState::Leader);
            // Setting the switch wakes the Raft task.
            if switches.is_elect_enabled() != may_stand {
                switches.elect(may_stand);
            }
            if state == ServerState::Leader && self.raft.trigger().heartbeat().await.is_ok() {
                heartbeats.notify_waiters();
            }
            let due = if is_guarded { end } else { now + heartbeat };
            if let Ok(Err(_)) = tokio::time::timeout_at(due, server.changed()).await {
                return;
            }
        }
    }

    /// Stops Raft and waits until it no longer writes to its files.
    async fn close(&self) {
        drop(self.raft.shutdown().await);
        // This waits for the earlier writes. An error is harmless, because the log writes nothing after a failure.
        drop(self.log.upgrade().await);
        self.machine.close();
    }
}

/// This node's member of the Raft group.
pub struct RaftGroup {
    setup: Setup,
    running: ArcSwap<Running>,
    metadata_updates: Arc<watch::Sender<Arc<ClusterMetadata>>>,
    /// Whether this node has received a leadership transfer request, for itself or another node.
    transferred: AtomicBool,
    heartbeats: Notify,
    /// The end of this node's log when the process started.
    last_at_start: Option<LogPosition>,
}

impl RaftGroup {
    pub async fn start(setup: Setup) -> Result<Arc<Self>, RaftGroupError> {
        let metadata_updates = Arc::new(watch::Sender::new(Arc::default()));
        let running = open(&setup, &metadata_updates).await?;
        let last_at_start = running.log.last().or(running.machine.applied());
        let running = ArcSwap::from_pointee(running);
        let raft_group = Arc::new(Self {
            setup,
            running,
            metadata_updates,
            transferred: AtomicBool::default(),
            heartbeats: Notify::new(),
            last_at_start,
        });
        tokio::spawn(Arc::clone(&raft_group).supervise());
        Ok(raft_group)
    }

    /// Subscribes to the metadata. After a restart, the metadata is empty until this node has caught up with its
    /// earlier state, and the cluster has at least `features::LOWEST`.
    pub fn metadata_updates(&self) -> watch::Receiver<Arc<ClusterMetadata>> {
        self.metadata_updates.subscribe()
    }

    /// The latest value of `metadata_updates`.
    pub fn metadata(&self) -> Arc<ClusterMetadata> {
        Arc::clone(&self.metadata_updates.borrow())
    }

    /// Waits until this node sends heartbeats or receives a Raft message. Periodic work that runs then needs no wake-up
    /// of its own.
    pub async fn next_heartbeat(&self) {
        self.heartbeats.notified().await;
    }

    pub fn heartbeat_interval(&self) -> Duration {
        self.setup.config.heartbeat
    }

    pub fn view(&self) -> View {
        let watched = self.running.load().raft.metrics();
        let metrics = watched.borrow_watched();
        // Read the clock first, so that `acked` errs on the early side.
        let now = Instant::now();
        let (me, leader) = (self.me(), metrics.current_leader.map(node_id));
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().map(node_id).collect();
        let acked = match metrics.last_quorum_acked {
            _ if leader != Some(me) => None,
            // This node alone is the quorum.
            _ if voters == BTreeSet::from([me]) => Some(now),
            acked => acked.and_then(|acked| now.checked_sub(acked.elapsed())),
        };
        View {
            leader,
            term: metrics.current_term,
            voters,
            nodes: membership.nodes().map(|(node, _)| node_id(*node)).collect(),
            acked,
        }
    }

    /// The term and the index of the last entry in this node's log.
    pub fn last_entry(&self) -> (u64, u64) {
        self.running.load().log.last().map_or((0, 0), |place| (place.term, place.index))
    }

    /// Why Raft has failed, until it has restarted.
    pub fn failure(&self) -> Option<String> {
        let metrics = self.running.load().raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        state
            .err()
            .filter(|fatal| !matches!(fatal, openraft::errors::Fatal::Stopped))
            .map(|fatal| fatal.to_string())
    }

    /// Waits until the Raft leader, as this node sees it, may differ from `known`.
    pub async fn leader_may_differ_from(&self, known: Option<NodeId>) {
        let mut server = self.running.load().raft.server_metrics();
        while server.borrow_watched().current_leader.map(node_id) == known {
            if server.changed().await.is_err() {
                // Raft has stopped, and may be restarted.
                return tokio::time::sleep(PAUSE).await;
            }
        }
        // `view` reads another channel, which may be updated a moment later.
        if self.view().leader == known {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }

    /// Whether the group was formed, as far as this node knows.
    pub async fn has_formed(&self) -> bool {
        !self.setup.transport.identity.epoch().is_first()
            || self.raft().is_initialized().await.unwrap_or(false)
    }

    /// Whether the group has replaced entries that this node's log had when the process started.
    pub fn has_replaced_entries(&self) -> bool {
        self.last_at_start.is_some_and(|last| self.running.load().machine.outline().contradicts(last))
    }

    /// Whether the group has no map yet. The metadata is also empty after a restart, until the log has been applied.
    pub fn lacks_map(&self) -> bool {
        self.running.load().machine.lacks_map()
    }

    /// Records that a node of this cluster is in `epoch`. If that epoch is later than its own, this node replaces its
    /// Raft state.
    pub fn note_epoch(&self, epoch: Epoch) {
        self.setup.transport.note_epoch(epoch);
    }

    /// Switches the files to the current format. The cluster must have formed.
    pub async fn upgrade_files(&self) -> Result<(), String> {
        let log = self.running.load().log.clone();
        log.upgrade().await.map_err(|error| error.to_string())?;
        change_identity(&self.setup.transport.identity, Identity::upgrade).await
    }

    /// Initializes the group with these voters, which must all have promised to join. Fails if it is already
    /// initialized, or this node is not among them.
    pub async fn form(&self, voters: &BTreeSet<NodeId>) -> Result<(), String> {
        let nodes: BTreeMap<u64, EmptyNode> =
            voters.iter().map(|node| (node.0.into(), EmptyNode {})).collect();
        self.raft().initialize(nodes).await.map_err(|error| error.to_string())
    }

    /// Proposes a change through the current leader, retrying until the timeout. Returns the first metadata version
    /// that includes it. After a refusal, `metadata_updates` has the state that caused it.
    pub async fn propose(&self, change: Change, within: Duration) -> Result<u64, ProposeError> {
        let proposal = Proposal { token: rand::random(), change };
        let until = Instant::now() + within;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ProposeError::NoLeader);
            }
            if let Some(outcome) = self.attempt(&proposal, left.min(ATTEMPT_TIMEOUT)).await {
                return Ok(outcome?);
            }
            tokio::time::sleep(PAUSE.min(left)).await;
        }
    }

    /// Proposes a change once, and only if this node is the leader. After `ProposeError::NoLeader`, it may still
    /// commit.
    pub async fn propose_here(&self, change: Change, within: Duration) -> Result<u64, ProposeError> {
        if !self.may_propose() {
            return Err(ProposeError::NoLeader);
        }
        let proposal = Proposal { token: rand::random(), change };
        match timeout(within, decide(&self.raft(), proposal)).await {
            Ok(Ok(Reply::Decided(outcome))) => Ok(outcome?),
            Ok(Ok(Reply::Refused(refused, _))) => Err(refused.into()),
            _ => Err(ProposeError::NoLeader),
        }
    }

    /// Whether a leadership transfer was requested since the last call. If so, a leader may have been elected while its
    /// predecessor was alive.
    pub fn take_transferred(&self) -> bool {
        self.transferred.swap(false, Relaxed)
    }

    async fn attempt(&self, proposal: &Proposal, within: Duration) -> Option<Outcome> {
        let leader = self.view().leader.filter(|_| self.may_propose())?;
        let (message, running) = (Message::Propose(proposal.clone()), self.running.load_full());
        let raft = &running.raft;
        let reply = if leader == self.me() {
            timeout(within, decide(raft, proposal.clone())).await.ok()?.ok()?
        } else {
            let waiting = raft.wait(Some(within));
            let replaced =
                waiting.metrics(|now| now.current_leader.map(node_id) != Some(leader), "the leader changes");
            tokio::select! {
                reply = running.transport.send(leader, message, within) => reply.ok()?,
                // The request may have been lost silently. The next leader deduplicates the retry.
                _ = replaced => return None,
            }
        };
        match reply {
            Reply::Decided(outcome) => Some(outcome),
            Reply::Refused(refused, index) => {
                // The caller re-reads the metadata after a refusal, and must not see an older state.
                let known = raft
                    .wait(Some(within))
                    .applied_index_at_least(Some(index), "the rejected change is applied")
                    .await;
                known.is_ok().then_some(Err(refused))
            }
            _ => None,
        }
    }

    /// Sets the members and the voters of the group. Fails unless this node is the leader and has a quorum.
    pub async fn set_members(
        &self,
        nodes: &BTreeSet<NodeId>,
        voters: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let view = self.view();
        let raft = self.raft();
        let numbers = |nodes: BTreeSet<NodeId>| nodes.into_iter().map(|node| u64::from(node.0)).collect();
        let new: BTreeMap<u64, EmptyNode> =
            nodes.difference(&view.nodes).map(|node| (node.0.into(), EmptyNode {})).collect();
        let mut changes = Vec::new();
        if !new.is_empty() {
            changes.push(ChangeMembers::AddNodes(new));
        }
        if *voters != view.voters {
            changes.push(ChangeMembers::ReplaceAllVoters(numbers(voters.clone())));
        }
        let gone: BTreeSet<NodeId> = view.nodes.difference(nodes).copied().collect();
        if !gone.is_empty() {
            changes.push(ChangeMembers::RemoveNodes(numbers(gone)));
        }
        for change in changes {
            let changed = timeout(MEMBERSHIP_TIMEOUT, raft.change_membership(change, true)).await;
            changed
                .map_err(|_| "timed out waiting for a quorum".to_owned())?
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Handles a Raft message from another node.
    pub async fn read(&self, body: &[u8]) -> Result<Bytes, String> {
        let running = self.running.load_full();
        self.heartbeats.notify_waiters();
        network::read(&running, body, || self.transferred.store(true, Relaxed)).await
    }

    /// The longest time for which an earlier leader may still rely on being the only leader.
    pub fn guard_period(&self) -> Duration {
        self.setup.transport.vote_guard.longest()
    }

    pub async fn stop(&self) {
        drop(self.raft().shutdown().await);
    }

    fn raft(&self) -> Raft {
        self.running.load().raft.clone()
    }

    fn me(&self) -> NodeId {
        self.setup.transport.identity.node()
    }

    /// Restarts Raft when it has failed, and with empty state after a fork or when the cluster has entered a later
    /// epoch.
    async fn supervise(self: Arc<Self>) {
        loop {
            let running = self.running.load_full();
            let restart = tokio::select! {
                biased;
                failure = running.ended(self.heartbeat_interval(), &self.heartbeats) => {
                    let Some(reason) = failure else { return };
                    ConsensusFailed { message: &reason }.emit();
                    Restart::Failed
                }
                epoch = running.transport.later_epoch() => Restart::LaterEpoch(epoch),
                () = self.must_leave_fork(&running) => Restart::Forked,
            };
            match restart {
                Restart::LaterEpoch(_) | Restart::Forked => running.close().await,
                Restart::Failed => tokio::time::sleep(RESTART).await,
            }
            drop(running);
            while let Err(error) = self.reopen(restart).await {
                ConsensusFailed { message: &error.to_string() }.emit();
                tokio::time::sleep(RESTART).await;
            }
        }
    }

    /// Waits until this node's log is found to have forked. If the node has already published metadata, it cannot go
    /// back to older metadata, so this function logs an error and never returns.
    async fn must_leave_fork(&self, running: &Running) {
        running.forked.notified().await;
        if self.metadata_updates.borrow().version > 0 {
            let message = "the other nodes went on from older data; restart this node to rejoin them";
            ConsensusFailed { message }.emit();
            std::future::pending::<()>().await;
        }
    }

    async fn reopen(&self, restart: Restart) -> Result<(), RaftGroupError> {
        let Setup { disk, directory, transport, .. } = &self.setup;
        match restart {
            Restart::Failed => {}
            Restart::LaterEpoch(epoch) => {
                stored::enter_epoch(&**disk, directory, &transport.identity, epoch)?
            }
            Restart::Forked => stored::leave_fork(&**disk, directory)?,
        }
        self.running.store(Arc::new(open(&self.setup, &self.metadata_updates).await?));
        Ok(())
    }
}

/// Runs disk I/O on a blocking thread, unless the disk is in memory.
pub(crate) async fn run_blocking<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if disk.is_memory() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// Runs a change of the identity file, which ends with an fsync. It completes even if the future is dropped.
pub(crate) async fn change_identity<T: Send + 'static>(
    identity: &Arc<Identity>,
    change: impl FnOnce(&Identity) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let shared = Arc::clone(identity);
    run_blocking(identity.disk(), move || change(&shared)).await.map_err(|error| error.to_string())?
}

async fn open(
    setup: &Setup,
    metadata_updates: &Arc<watch::Sender<Arc<ClusterMetadata>>>,
) -> Result<Running, RaftGroupError> {
    let log = RaftLog::open(Arc::clone(&setup.disk), &setup.directory)?;
    let machine =
        StateMachine::open(Arc::clone(&setup.disk), &setup.directory, Arc::clone(metadata_updates))?;
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: setup.config.name.clone(),
        heartbeat_interval: millis(setup.config.heartbeat),
        // openraft waits for the maximum timeout, and then for a random time between the minimum and the maximum.
        election_timeout_min: millis(setup.config.election_timeout) / 2,
        election_timeout_max: millis(setup.config.election_timeout),
        install_snapshot_timeout: millis(SNAPSHOT_TIMEOUT),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        max_in_snapshot_log_to_keep: ENTRIES_RETAINED,
        // `drive_timers` sends the heartbeats.
        enable_tick: false,
        enable_pre_vote: Some(true),
        // A leader replicates entries before its own disk has them. If it resumed its term after losing such an entry,
        // it would give the same log ID to another entry.
        enable_leader_restore: Some(false),
        // openraft reads this only when a follower rejects an entry that it has acknowledged, which proves that its log
        // was rolled back. The leader then forgets the follower's acknowledgements and sends the entries again. That
        // never raises a follower's match index or lowers the commit index, so it commits and discards nothing.
        // Without it, a release build would go on counting the lost entries towards a quorum, and never resend them.
        allow_log_reversion: Some(true),
        ..Config::default()
    };
    let config = config.validate().map_err(|error| RaftGroupError::Start(error.to_string()))?;
    let me = setup.transport.identity.node().0.into();
    let transport = setup.transport.in_current_epoch();
    let network = Network { transport: transport.clone(), log: log.clone(), machine: machine.clone() };
    let raft = Raft::new(me, Arc::new(config), network, log.clone(), machine.clone()).await;
    let raft = raft.map_err(|error| RaftGroupError::Start(error.to_string()))?;
    Ok(Running { raft, log, machine, transport, forked: Notify::new() })
}

/// Proposes a change locally, which succeeds only on the leader.
async fn decide(raft: &Raft, proposal: Proposal) -> Result<Reply, String> {
    match raft.client_write(proposal).await {
        Ok(written) => Ok(match written.data {
            Err(refused) => Reply::Refused(refused, written.log_id.index()),
            made => Reply::Decided(made),
        }),
        Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
            Ok(Reply::NotLeader(forward.leader_id))
        }
        Err(error) => Err(error.to_string()),
    }
}
