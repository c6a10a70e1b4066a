//! Sends openraft's requests to other nodes, and handles theirs.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use tokio::sync::watch;

use crate::identity::{Epoch, Identity};
use crate::peers::{CallError, Kind, Request};
use crate::raft::forks::{self, Fork};
use crate::raft::format::{Candidacy, Entry, Envelope, Message, Reply, State, Vote, log_id, place};
use crate::raft::log::RaftLog;
use crate::raft::state_machine::{StateMachine, meta_of};
use crate::raft::vote_guard::VoteGuard;
use crate::raft::{Raft, Running, SnapshotOf, Types, VoteOf};
use crate::survey::encode;
use crate::{NodeId, Peers};

const VOTE_REFUSED: &str = "vote refused: another leader's lease may still be valid";
const OBSOLETE: &str = "the Raft state predates a forced quorum and is being replaced";
const FORKED: &str = "the sender's Raft log lacks an entry that this node has applied";
/// The maximum of `cluster.election_timeout`.
const GUARD_PERIOD_MAX: Duration = Duration::from_secs(60);

/// Sends Raft messages.
#[derive(Clone)]
pub struct RaftTransport {
    pub peers: Arc<dyn Peers>,
    pub identity: Arc<Identity>,
    /// Decides whether this node may ask for votes.
    pub vote_guard: Arc<VoteGuard>,
    /// The epoch of the Raft instance that sends through this transport.
    epoch: Epoch,
    /// The latest epoch that this node has heard of.
    latest: Arc<watch::Sender<Epoch>>,
}

impl RaftTransport {
    pub fn new(peers: Arc<dyn Peers>, identity: Arc<Identity>, vote_guard: VoteGuard) -> Self {
        let epoch = identity.epoch();
        Self {
            peers,
            identity,
            vote_guard: Arc::new(vote_guard),
            epoch,
            latest: Arc::new(watch::Sender::new(epoch)),
        }
    }

    /// A clone for a Raft instance that starts now. A stopped instance never sends in a later epoch.
    pub(super) fn in_current_epoch(&self) -> Self {
        Self { epoch: self.identity.epoch(), ..self.clone() }
    }

    /// Records that a node of this cluster is in `epoch`.
    pub(super) fn note_epoch(&self, epoch: Epoch) {
        self.latest.send_if_modified(|latest| {
            let is_later = epoch.number > latest.number;
            if is_later {
                *latest = epoch;
            }
            is_later
        });
    }

    /// Waits until a later epoch is known, and returns it.
    pub(super) async fn later_epoch(&self) -> Epoch {
        let mut latest = self.latest.subscribe();
        // `self` holds the sender, so the channel stays open.
        latest.wait_for(|latest| latest.number > self.epoch.number).await.map_or(self.epoch, |latest| *latest)
    }

    /// Sends a message and returns the reply.
    pub async fn send(&self, to: NodeId, message: Message, deadline: Duration) -> Result<Reply, CallError> {
        let refused = |reason: String| CallError::Refused(reason.into());
        let join_promise = self
            .identity
            .join_promise()
            .ok_or_else(|| refused("this node has not joined a cluster yet".to_owned()))?;
        let silence_millis = u64::try_from(self.vote_guard.own().as_millis()).ok();
        let envelope = Envelope { cluster: join_promise.cluster, epoch: self.epoch, silence_millis, message };
        let request = Request::new(Kind::Meta, encode(&envelope).map_err(refused)?, deadline);
        let answer = self.peers.call(to, request).await?;
        match serde_json::from_slice(&answer).map_err(|error| refused(error.to_string()))? {
            Reply::Obsolete(epoch) => {
                self.note_epoch(epoch);
                Err(refused(OBSOLETE.to_owned()))
            }
            reply => Ok(reply),
        }
    }
}

/// Converts openraft's node ID.
pub fn node_id(raft: u64) -> NodeId {
    // Every Raft node ID was created from a `NodeId`, so it fits.
    NodeId(u32::try_from(raft).unwrap_or(0))
}

/// Connects one Raft instance to the other nodes.
#[derive(Clone)]
pub(super) struct Network {
    pub(super) transport: RaftTransport,
    pub(super) log: RaftLog,
    pub(super) machine: StateMachine,
}

impl RaftNetworkFactory<Types> for Network {
    type Network = RaftPeer;

    async fn new_client(&mut self, target: u64, _: &openraft::EmptyNode) -> RaftPeer {
        RaftPeer { network: self.clone(), to: target }
    }
}

/// Sends Raft messages to one node.
pub(super) struct RaftPeer {
    network: Network,
    to: u64,
}

impl RaftPeer {
    /// Fails while the vote guard is active, because a leader may rely on this node not being a candidate.
    fn may_ask_for_votes(&self, rpc: &VoteRequest<Types>) -> Result<(), RPCError<Types>> {
        if rpc.leadership_transfer_from.is_some() || !self.network.transport.vote_guard.is_active() {
            return Ok(());
        }
        let reason = CallError::Refused(VOTE_REFUSED.into());
        Err(RPCError::Unreachable(Unreachable::new(&reason)))
    }

    async fn ask(&self, message: Message, option: &RPCOption) -> Result<Reply, RPCError<Types>> {
        let answer = self.network.transport.send(node_id(self.to), message, option.soft_ttl()).await;
        answer.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))
    }

    fn candidacy(&self, rpc: &VoteRequest<Types>) -> Candidacy {
        Candidacy {
            vote: (&rpc.vote).into(),
            last: place(rpc.last_log_id.as_ref()),
            is_transfer: rpc.leadership_transfer_from.is_some(),
            outline: self.network.log.outline(self.network.machine.outline()),
        }
    }

    /// Converts the vote in a follower's reply. `own` is this leader's vote. If the follower's vote names this node as
    /// the leader of a later term, this node has forgotten that term in a rollback. The result then does not count as
    /// won, so that this node does not resume the term.
    fn follower_vote(vote: Vote, own: &VoteOf) -> VoteOf {
        let own = Vote::from(own);
        let is_forgotten = vote.node == own.node && vote.term > own.term;
        Vote { has_won: vote.has_won && !is_forgotten, ..vote }.into()
    }
}

fn unexpected_reply(reply: &Reply) -> RPCError<Types> {
    RPCError::Network(NetworkError::from_string(format!("unexpected reply type: {reply:?}")))
}

fn voted(reply: Reply) -> Result<VoteResponse<Types>, RPCError<Types>> {
    match reply {
        Reply::Voted { vote, is_granted, last } => {
            Ok(VoteResponse { vote: vote.into(), vote_granted: is_granted, last_log_id: log_id(last) })
        }
        other => Err(unexpected_reply(&other)),
    }
}

impl RaftNetworkV2<Types> for RaftPeer {
    type SnapshotData = State;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let message = Message::Append {
            vote: (&rpc.vote).into(),
            after: place(rpc.prev_log_id.as_ref()),
            entries: rpc.entries.iter().map(Entry::from).collect(),
            committed: place(rpc.leader_commit.as_ref()),
        };
        match (self.ask(message, &option).await?, rpc.prev_log_id) {
            (Reply::Appended, previous) => Ok(Ok(rpc.entries.last().map(|entry| entry.log_id).or(previous))),
            (Reply::AppendedUpTo(last), _) => Ok(Ok(log_id(last))),
            (Reply::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (Reply::HigherVote(vote), _) => {
                Ok(Err(AppendError::HigherVote(Self::follower_vote(vote, &rpc.vote))))
            }
            (other, _) => Err(unexpected_reply(&other)),
        }
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.may_ask_for_votes(&rpc)?;
        voted(self.ask(Message::Vote(self.candidacy(&rpc)), &option).await?)
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.may_ask_for_votes(&rpc)?;
        voted(self.ask(Message::PreVote(self.candidacy(&rpc)), &option).await?)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf,
        snapshot: SnapshotOf,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let message = Message::Install { vote: (&vote).into(), state: Box::new(snapshot.snapshot) };
        let answer = tokio::select! {
            answer = self.ask(message, &option) => answer?,
            closed = cancel => return Err(StreamingError::Closed(closed)),
        };
        match answer {
            Reply::Installed(theirs) => Ok(SnapshotResponse::new(Self::follower_vote(theirs, &vote))),
            other => Err(unexpected_reply(&other).into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let last = place(req.last_log_id());
        let message = Message::Transfer { vote: req.from_leader().into(), to: *req.to_node_id(), last };
        Ok(match self.ask(message, &option).await? {
            Reply::Transferred => Ok(()),
            Reply::HigherVote(actual) => {
                Err(TransferLeaderError::VoteChanged { expected: *req.from_leader(), actual: actual.into() })
            }
            Reply::LogBehind(actual) => {
                let expected = req.last_log_id().copied();
                Err(TransferLeaderError::LogNotFlushed { expected, actual: log_id(actual) })
            }
            other => return Err(unexpected_reply(&other)),
        })
    }
}

/// Handles a Raft message from another node. While the vote guard is active, this node votes only in a leadership
/// transfer. `note_transfer` is called for each transfer request.
pub(super) async fn read(running: &Running, body: &[u8], note_transfer: impl Fn()) -> Result<Bytes, String> {
    let Running { raft, log, machine, transport, forked } = running;
    let RaftTransport { identity, vote_guard, .. } = transport;
    let envelope: Envelope = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    match identity.join_promise() {
        Some(join_promise) if join_promise.cluster == envelope.cluster => {}
        Some(join_promise) => return Err(format!("this node belongs to cluster {}", join_promise.cluster)),
        None => return Err("this node has not joined a cluster yet".to_owned()),
    }
    transport.note_epoch(envelope.epoch);
    let latest = *transport.latest.borrow();
    if envelope.epoch.number < latest.number {
        return encode(&Reply::Obsolete(latest));
    }
    if transport.epoch.number < latest.number {
        return Err(OBSOLETE.to_owned());
    }
    if envelope.epoch != transport.epoch {
        return Err("force-quorum was run on two nodes; stop one and run it again on the other".to_owned());
    }
    // Read the applied entry before the vote, so that the vote is at least as new as the entry.
    let applied = machine.applied();
    if let Some(fork) = forks::find(&envelope.message, log.vote(), applied) {
        if fork == Fork::Leader {
            forked.notify_one();
        }
        return Err(FORKED.to_owned());
    }
    let relied_on =
        envelope.silence_millis.map_or(vote_guard.own(), Duration::from_millis).min(GUARD_PERIOD_MAX);
    match &envelope.message {
        Message::Vote(Candidacy { is_transfer: false, .. }) | Message::PreVote(_)
            if vote_guard.is_active() =>
        {
            return Err(VOTE_REFUSED.into());
        }
        // Extend the guard first: it must hold from the moment the reply is sent.
        Message::Append { .. } | Message::Install { .. } => vote_guard.promise(relied_on).await?,
        Message::Transfer { .. } => {
            vote_guard.promise(relied_on).await?;
            note_transfer();
        }
        _ => {}
    }
    encode(&answer(raft, log, envelope.message).await?)
}

async fn answer(raft: &Raft, log: &RaftLog, message: Message) -> Result<Reply, String> {
    Ok(match message {
        Message::Append { vote, after, entries, committed } => {
            let entries = entries.into_iter().map(Entry::entry).collect::<Result<_, _>>()?;
            let request = AppendEntriesRequest {
                vote: vote.into(),
                prev_log_id: log_id(after),
                entries,
                leader_commit: log_id(committed),
            };
            match raft.append_entries(request).await.map_err(|error| error.to_string())? {
                // A follower accepts all entries of a request or none.
                Ok(_) => Reply::Appended,
                Err(AppendError::Conflict { .. }) => Reply::Conflict,
                Err(AppendError::HigherVote(vote)) => Reply::HigherVote((&vote).into()),
            }
        }
        Message::Vote(candidacy) => {
            granted(&raft.vote(request(candidacy, log)).await.map_err(|error| error.to_string())?)
        }
        Message::PreVote(candidacy) => {
            granted(&raft.pre_vote(request(candidacy, log)).await.map_err(|error| error.to_string())?)
        }
        Message::Install { vote, state } => {
            let meta = meta_of(&state).map_err(|error| error.to_string())?;
            let snapshot = SnapshotOf { meta, snapshot: *state };
            let installed = raft.install_full_snapshot(vote.into(), snapshot).await;
            Reply::Installed((&installed.map_err(|error| error.to_string())?.vote).into())
        }
        Message::Transfer { vote, to, last } => {
            let request = TransferLeaderRequest::new(vote.into(), to, log_id(last));
            match raft.handle_transfer_leader(request).await.map_err(|error| error.to_string())? {
                Ok(()) => Reply::Transferred,
                Err(TransferLeaderError::VoteChanged { actual, .. }) => Reply::HigherVote((&actual).into()),
                Err(TransferLeaderError::LogNotFlushed { actual, .. }) => {
                    Reply::LogBehind(place(actual.as_ref()))
                }
            }
        }
        Message::Propose(proposal) => super::decide(raft, proposal).await?,
    })
}

/// openraft honours a transfer only if it names the leader that the voter follows. The message names no leader, so this
/// node's own vote stands in.
fn request(candidacy: Candidacy, log: &RaftLog) -> VoteRequest<Types> {
    let mut request = VoteRequest::new(candidacy.vote.into(), log_id(candidacy.last));
    request.leadership_transfer_from = log.vote().filter(|_| candidacy.is_transfer).map(Into::into);
    request
}

fn granted(response: &VoteResponse<Types>) -> Reply {
    Reply::Voted {
        vote: (&response.vote).into(),
        is_granted: response.vote_granted,
        last: place(response.last_log_id.as_ref()),
    }
}
