//! The Raft group (openraft) that replicates the cluster metadata. At most five nodes vote, and the others are learners.

pub mod file;
pub mod force;
pub mod format;
pub mod log;
pub mod network;
pub mod state_machine;
pub mod stored;
#[cfg(test)]
mod tests;
pub mod vote_guard;

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use hypercache_config as config;
use hypercache_persistence::disk::Disk;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::cluster::ConsensusFailed;
use openraft::ChangeMembers;
use openraft::Config;
use openraft::EmptyNode;
use openraft::Instant as _;
use openraft::SnapshotPolicy;
use openraft::async_runtime::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::errors::RaftError;
use thiserror::Error;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio::time::timeout;

use crate::NodeId;
use crate::identity::Epoch;
use crate::identity::IdentityError;
use crate::metadata::Change;
use crate::metadata::ClusterMetadata;
use crate::metadata::Outcome;
use crate::metadata::Proposal;
use crate::metadata::Refused;
use crate::raft::file::LogError;
use crate::raft::format::Message;
use crate::raft::format::Reply;
use crate::raft::format::State;
use crate::raft::log::RaftLog;
use crate::raft::network::RaftTransport;
use crate::raft::network::node_id;
use crate::raft::state_machine::StateError;
use crate::raft::state_machine::StateMachine;

openraft::declare_raft_types!(
    /// What the consensus is about.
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

/// After so many entries a snapshot takes their place,
const SNAPSHOT_EVERY: u64 = 500;
/// and so many stay, for those who are only a little behind.
const ENTRIES_KEPT: u64 = 100;
/// How long sending a snapshot may take.
const SNAPSHOT_TIME: Duration = Duration::from_secs(60);
/// How long one attempt at a change may take before it is made again.
const ATTEMPT: Duration = Duration::from_secs(2);
/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(50);
/// Time between a failure and the next start.
const RESTART: Duration = Duration::from_secs(1);
/// How long who takes part may take to change.
const SEATING: Duration = Duration::from_secs(5);

/// Why a node cannot take part.
#[derive(Debug, Error)]
pub enum RaftGroupError {
    /// Its log cannot be used.
    #[error(transparent)]
    Log(#[from] LogError),
    /// What was agreed on cannot be read.
    #[error(transparent)]
    State(#[from] StateError),
    /// Its identity cannot be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// Its Raft files cannot be replaced.
    #[error("cannot replace the Raft state in {0}: {1}")]
    Replace(PathBuf, String),
    /// The library refuses.
    #[error("cannot start Raft: {0}")]
    Start(String),
}

/// Why a change was not made, or is not known to be.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// The cluster refuses it.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// No leader has answered in time: most nodes cannot be reached. The change may still be made.
    #[error("a quorum of the cluster is unreachable")]
    NoLeader,
}

/// How the consensus stands, as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct View {
    /// Who leads.
    pub leader: Option<NodeId>,
    /// Its term.
    pub term: u64,
    /// Who votes.
    pub voters: BTreeSet<NodeId>,
    /// All who take part.
    pub nodes: BTreeSet<NodeId>,
    /// Where this node leads: since when at the latest the others have not had another leader. Most of them have answered what it sent then.
    pub acked: Option<Instant>,
}

/// Where and how a node takes part.
pub struct Setup {
    /// Where its files are.
    pub disk: Arc<dyn Disk>,
    /// The folder that has them.
    pub folder: PathBuf,
    /// Times.
    pub config: config::Cluster,
    /// The way to other nodes.
    pub post: RaftTransport,
}

struct Running {
    raft: Raft,
    log: RaftLog,
    machine: StateMachine,
    post: RaftTransport,
}

impl Running {
    /// Publishes the metadata once it is current, and waits until Raft ends. Returns the reason if it failed.
    async fn ended(&self) -> Option<String> {
        if self.raft.wait_for_recovery(None).await.is_ok() {
            self.machine.publish();
        }
        // This channel closes when Raft ends. Unlike the full metrics, it does not change on every tick.
        let mut server = self.raft.server_metrics();
        while server.changed().await.is_ok() {}
        let metrics = self.raft.metrics().borrow_watched().clone();
        match metrics.running_state {
            Err(openraft::errors::Fatal::Stopped) => None,
            Err(fatal) => Some(fatal.to_string()),
            Ok(()) => Some("unknown".to_owned()),
        }
    }

    /// Stops Raft and waits until it no longer writes to its files.
    async fn close(&self) {
        drop(self.raft.shutdown().await);
        // After a failed write, the log writes nothing more either.
        drop(self.log.upgrade().await);
        self.machine.close();
    }
}

/// The group, as one of its nodes.
pub struct RaftGroup {
    setup: Setup,
    running: ArcSwap<Running>,
    agreed: Arc<watch::Sender<Arc<ClusterMetadata>>>,
    /// Whether a leader has asked this node, or another one, to lead in its place.
    transferred: AtomicBool,
}

impl RaftGroup {
    /// Begins to take part.
    ///
    /// # Errors
    /// What it has on disk cannot be used.
    pub async fn start(setup: Setup) -> Result<Arc<Self>, RaftGroupError> {
        let agreed = Arc::new(watch::Sender::new(Arc::default()));
        let running = open(&setup, &agreed).await?;
        let running = ArcSwap::from_pointee(running);
        let meta = Arc::new(Self { setup, running, agreed, transferred: AtomicBool::default() });
        tokio::spawn(Arc::clone(&meta).look_after());
        Ok(meta)
    }

    /// What is agreed on, as it changes; nothing until this node knows again what it knew before it was started.
    pub fn agreed(&self) -> watch::Receiver<Arc<ClusterMetadata>> {
        self.agreed.subscribe()
    }

    /// How the consensus stands.
    pub fn view(&self) -> View {
        let metrics = {
            let running = self.running.load();
            let watched = running.raft.metrics();
            // A copy: the library must not be kept from changing them.
            watched.borrow_watched().clone()
        };
        // Taken first, so that it is never later than it was.
        let now = Instant::now();
        let (me, leader) = (self.me(), metrics.current_leader.map(node_id));
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().map(node_id).collect();
        let acked = match metrics.last_quorum_acked {
            _ if leader != Some(me) => None,
            // Nobody else has to be asked.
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

    /// Waits until the Raft leader, as this node sees it, may be another one than `known`.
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
        let raft = self.running.load().raft.clone();
        !self.setup.post.identity.epoch().is_first() || raft.is_initialized().await.unwrap_or(false)
    }

    /// Records that a node of this cluster is in `epoch`. If that is later, this node replaces its Raft state.
    pub fn note_epoch(&self, epoch: Epoch) {
        self.setup.post.note_epoch(epoch);
    }

    /// Switches the files to the format of feature level 2, which must be active.
    ///
    /// # Errors
    /// They cannot be written.
    pub async fn upgrade_files(&self) -> Result<(), String> {
        let log = self.running.load().log.clone();
        log.upgrade().await.map_err(|error| error.to_string())?;
        self.setup.post.identity.upgrade()
    }

    /// Forms the group with these nodes, which all have promised to belong to it.
    ///
    /// # Errors
    /// In words: it was formed before, or this node is not among them.
    pub async fn form(&self, voters: &BTreeSet<NodeId>) -> Result<(), String> {
        let nodes: BTreeMap<u64, EmptyNode> =
            voters.iter().map(|node| (node.0.into(), EmptyNode {})).collect();
        let raft = self.running.load().raft.clone();
        raft.initialize(nodes).await.map_err(|error| error.to_string())
    }

    /// Has a change made, by whoever leads; the version of the agreement from which on it holds.
    ///
    /// # Errors
    /// The cluster refuses it, and `agreed` has what it was refused for; or no leader has answered `within` this time.
    pub async fn propose(&self, change: Change, within: Duration) -> Result<u64, ProposeError> {
        let proposal = Proposal { token: rand::random(), change };
        let until = Instant::now() + within;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ProposeError::NoLeader);
            }
            if let Some(outcome) = self.attempt(&proposal, left.min(ATTEMPT)).await {
                return Ok(outcome?);
            }
            tokio::time::sleep(PAUSE.min(left)).await;
        }
    }

    /// Has a change made by this node as the leader that it is now, and by nobody else later.
    ///
    /// # Errors
    /// As `propose`; where no error of the cluster comes back the change may still be made.
    pub async fn propose_here(&self, change: Change, within: Duration) -> Result<u64, ProposeError> {
        let raft = self.running.load().raft.clone();
        let proposal = Proposal { token: rand::random(), change };
        match timeout(within, decide(&raft, proposal)).await {
            Ok(Ok(Reply::Decided(outcome))) => Ok(outcome?),
            Ok(Ok(Reply::Refused(refused, _))) => Err(refused.into()),
            _ => Err(ProposeError::NoLeader),
        }
    }

    /// Whether a leader has asked for another one since this was asked last: then the others have elected one while the old one was alive.
    pub fn take_transferred(&self) -> bool {
        self.transferred.swap(false, Relaxed)
    }

    async fn attempt(&self, proposal: &Proposal, within: Duration) -> Option<Outcome> {
        let leader = self.view().leader?;
        let (message, running) = (Message::Propose(proposal.clone()), self.running.load_full());
        let raft = &running.raft;
        let reply = if leader == self.me() {
            timeout(within, decide(raft, proposal.clone())).await.ok()?.ok()?
        } else {
            let waiting = raft.wait(Some(within));
            let replaced =
                waiting.metrics(|now| now.current_leader.map(node_id) != Some(leader), "the leader changes");
            tokio::select! {
                reply = running.post.send(leader, message, within) => reply.ok()?,
                // The network may have lost it without a word. Whoever leads next knows whether the change was made.
                _ = replaced => return None,
            }
        };
        match reply {
            Reply::Decided(outcome) => Some(outcome),
            Reply::Refused(refused, index) => {
                // Who was refused looks at how things stand, and must not see them as they were before.
                let known = raft
                    .wait(Some(within))
                    .applied_index_at_least(Some(index), "the rejected change is applied")
                    .await;
                known.is_ok().then_some(Err(refused))
            }
            _ => None,
        }
    }

    /// Lets exactly these nodes take part, and of them exactly these vote. For the leader.
    ///
    /// # Errors
    /// In words: this node does not lead, or most nodes cannot be reached.
    pub async fn seat(&self, nodes: &BTreeSet<NodeId>, voters: &BTreeSet<NodeId>) -> Result<(), String> {
        let view = self.view();
        let raft = self.running.load().raft.clone();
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
            let changed = timeout(SEATING, raft.change_membership(change, true)).await;
            changed
                .map_err(|_| "timed out waiting for a quorum".to_owned())?
                .map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Answers a letter of another node.
    ///
    /// # Errors
    /// In words: it makes no sense here.
    pub async fn read(&self, body: &[u8]) -> Result<Bytes, String> {
        let running = self.running.load_full();
        network::read(&running.raft, &running.post, body, || self.transferred.store(true, Relaxed)).await
    }

    /// After this time nobody relies any more on having been the only leader until now.
    pub fn silence(&self) -> Duration {
        self.setup.post.silence.longest()
    }

    /// Hands the lead to another node if this one has it.
    pub async fn hand_over(&self) {
        let view = self.view();
        let raft = self.running.load().raft.clone();
        if view.leader == Some(self.me())
            && let Some(next) = view.voters.iter().find(|node| **node != self.me())
        {
            // Where that fails the others notice soon that there is no leader.
            drop(raft.trigger().transfer_leader(next.0.into()).await);
            let handed_over = raft.wait(Some(self.setup.config.election_timeout));
            let me = u64::from(self.me().0);
            drop(
                handed_over
                    .metrics(|metrics| metrics.current_leader != Some(me), "leadership is transferred")
                    .await,
            );
        }
    }

    /// Ends.
    pub async fn stop(&self) {
        let raft = self.running.load().raft.clone();
        drop(raft.shutdown().await);
    }

    fn me(&self) -> NodeId {
        self.setup.post.identity.node()
    }

    /// Restarts Raft when it has failed, and with empty state when the cluster has entered a later epoch.
    async fn look_after(self: Arc<Self>) {
        loop {
            let running = self.running.load_full();
            let later = tokio::select! {
                biased;
                failure = running.ended() => {
                    let Some(reason) = failure else { return };
                    ConsensusFailed { message: &reason }.emit();
                    None
                }
                epoch = running.post.later_epoch() => Some(epoch),
            };
            match later {
                Some(_) => running.close().await,
                None => tokio::time::sleep(RESTART).await,
            }
            drop(running);
            while let Err(error) = self.reopen(later).await {
                ConsensusFailed { message: &error.to_string() }.emit();
                tokio::time::sleep(RESTART).await;
            }
        }
    }

    async fn reopen(&self, later: Option<Epoch>) -> Result<(), RaftGroupError> {
        let Setup { disk, folder, post, .. } = &self.setup;
        if let Some(epoch) = later {
            stored::enter_epoch(&**disk, folder, &post.identity, epoch)?;
        }
        self.running.store(Arc::new(open(&self.setup, &self.agreed).await?));
        Ok(())
    }
}

/// Does what the disk may hold up where it holds up no task.
async fn aside<T: Send + 'static>(
    disk: &dyn Disk,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if disk.is_memory() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

async fn open(
    setup: &Setup,
    agreed: &Arc<watch::Sender<Arc<ClusterMetadata>>>,
) -> Result<Running, RaftGroupError> {
    let log = RaftLog::open(Arc::clone(&setup.disk), &setup.folder)?;
    let machine = StateMachine::open(Arc::clone(&setup.disk), &setup.folder, Arc::clone(agreed))?;
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: setup.config.name.clone(),
        heartbeat_interval: millis(setup.config.heartbeat),
        // The library waits for the longer one, and then for a time between the two.
        election_timeout_min: millis(setup.config.election_timeout) / 2,
        election_timeout_max: millis(setup.config.election_timeout),
        install_snapshot_timeout: millis(SNAPSHOT_TIME),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(SNAPSHOT_EVERY),
        max_in_snapshot_log_to_keep: ENTRIES_KEPT,
        enable_pre_vote: Some(true),
        // A leader replicates entries before its own disk has them. If it resumed its term after losing
        // one, it would give the same log ID to another entry.
        enable_leader_restore: Some(false),
        ..Config::default()
    };
    let config = config.validate().map_err(|error| RaftGroupError::Start(error.to_string()))?;
    let me = setup.post.identity.node().0.into();
    let post = setup.post.in_current_epoch();
    let raft = Raft::new(me, Arc::new(config), post.clone(), log.clone(), machine.clone()).await;
    let raft = raft.map_err(|error| RaftGroupError::Start(error.to_string()))?;
    Ok(Running { raft, log, machine, post })
}

/// Has a change made by this node, if it leads.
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
