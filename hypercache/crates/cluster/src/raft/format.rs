//! The disk and wire formats of Raft. They are separate from openraft's types, which may change between versions.

use std::collections::BTreeSet;

use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderId;
use openraft::{EmptyNode, EntryPayload, Membership};
use serde::{Deserialize, Serialize};

use crate::identity::{ClusterId, Epoch};
use crate::metadata::{ClusterMetadata, Outcome, Proposal, Refused};
use crate::raft::forks::Outline;
use crate::raft::{EntryOf, LogIdOf, MembershipOf, VoteOf};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    pub term: u64,
    /// The candidate.
    pub node: u64,
    /// Whether the candidate was elected.
    pub has_won: bool,
}

/// A log ID: an entry's index, and the leader that wrote it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    /// The leader's term.
    pub term: u64,
    /// The leader.
    pub node: u64,
    pub index: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub place: LogPosition,
    pub says: Payload,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Payload {
    /// The blank entry of a new leader.
    Nothing,
    Change(Proposal),
    /// A membership change.
    Members(Members),
}

/// The membership of the Raft group.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Members {
    /// Two sets during a joint configuration, otherwise one.
    pub voters: Vec<BTreeSet<u64>>,
    /// The voters and the learners.
    pub nodes: BTreeSet<u64>,
}

/// A snapshot of the state machine.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct State {
    /// The last applied entry.
    pub applied: Option<LogPosition>,
    /// The membership, and the entry that set it.
    pub members: (Option<LogPosition>, Members),
    #[serde(rename = "agreement")]
    pub metadata: ClusterMetadata,
    /// The outline of the applied entries.
    #[serde(default)]
    pub outline: Outline,
}

/// A Raft message with its context.
#[derive(Debug, Serialize, Deserialize)]
pub struct Envelope {
    /// Nodes of other clusters reject the message.
    pub cluster: ClusterId,
    /// The epoch of the sender's Raft state. Only nodes in the same epoch exchange votes and entries.
    #[serde(default, skip_serializing_if = "Epoch::is_first")]
    pub epoch: Epoch,
    /// The vote guard period: after replying to a leader, the receiver must not help elect another one for this long.
    pub silence_millis: Option<u64>,
    pub message: Message,
}

/// A Raft request.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// Log entries, or none as a heartbeat.
    Append {
        /// The leader's vote.
        vote: Vote,
        /// The entry that precedes `entries`.
        after: Option<LogPosition>,
        entries: Vec<Entry>,
        /// The last committed entry.
        committed: Option<LogPosition>,
    },
    /// Asks for a vote.
    Vote(Candidacy),
    /// Asks whether the node would grant a vote.
    PreVote(Candidacy),
    /// A snapshot, for a follower that is too far behind.
    Install {
        /// The leader's vote.
        vote: Vote,
        state: Box<State>,
    },
    /// Transfers leadership.
    Transfer {
        /// The leader's vote.
        vote: Vote,
        /// The new leader.
        to: u64,
        /// The last entry that the new leader must have.
        last: Option<LogPosition>,
    },
    /// Forwards a proposal to the leader.
    Propose(Proposal),
}

/// A vote request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidacy {
    /// The vote that the candidate asks for.
    pub vote: Vote,
    /// The candidate's last entry.
    pub last: Option<LogPosition>,
    /// Whether the election results from a leadership transfer.
    pub is_transfer: bool,
    /// The outline of the candidate's log.
    pub outline: Outline,
}

/// The reply to a `Message`.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The follower has appended all entries.
    Appended,
    /// The follower has the entries up to this one.
    AppendedUpTo(Option<LogPosition>),
    /// The follower's log does not match the preceding entry.
    Conflict,
    /// The node has seen a higher vote.
    HigherVote(Vote),
    /// The reply to a vote or pre-vote request.
    Voted {
        /// The voter's current vote.
        vote: Vote,
        is_granted: bool,
        /// The voter's last entry.
        last: Option<LogPosition>,
    },
    /// The snapshot is installed.
    Installed(Vote),
    /// The transfer is accepted.
    Transferred,
    /// The transfer is refused, because the node's log ends here.
    LogBehind(Option<LogPosition>),
    /// The outcome of a proposal.
    Decided(Outcome),
    /// The proposal was refused at this log index.
    Refused(Refused, u64),
    /// The node is not the leader. Contains the leader, if known.
    NotLeader(Option<u64>),
    /// The sender's Raft state is obsolete: the cluster is in this later epoch.
    Obsolete(Epoch),
}

impl From<&VoteOf> for Vote {
    fn from(vote: &VoteOf) -> Self {
        let leader = vote.leader_id();
        Self { term: leader.term(), node: *leader.node_id(), has_won: vote.is_committed() }
    }
}

impl From<Vote> for VoteOf {
    fn from(Vote { term, node, has_won }: Vote) -> Self {
        if has_won { Self::new_committed(term, node) } else { Self::new(term, node) }
    }
}

impl From<&LogIdOf> for LogPosition {
    fn from(id: &LogIdOf) -> Self {
        let leader = id.committed_leader_id();
        Self { term: leader.term(), node: *leader.node_id(), index: id.index() }
    }
}

impl From<LogPosition> for LogIdOf {
    fn from(LogPosition { term, node, index }: LogPosition) -> Self {
        Self::new(RaftLeaderId::new(term, node), index)
    }
}

pub fn place(id: Option<&LogIdOf>) -> Option<LogPosition> {
    id.map(LogPosition::from)
}

pub fn log_id(place: Option<LogPosition>) -> Option<LogIdOf> {
    place.map(LogIdOf::from)
}

impl From<&MembershipOf> for Members {
    fn from(membership: &MembershipOf) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(node, _)| *node).collect(),
        }
    }
}

impl Members {
    /// Converts to openraft's type. Fails if a voter is not a member, or there are no voters.
    pub fn membership(self) -> Result<MembershipOf, String> {
        if self.voters.is_empty() && self.nodes.is_empty() {
            return Ok(Membership::default());
        }
        let nodes = self.nodes.into_iter().map(|node| (node, EmptyNode {}));
        let nodes: std::collections::BTreeMap<u64, EmptyNode> = nodes.collect();
        Membership::new(self.voters, nodes).map_err(|error| error.to_string())
    }
}

impl From<&EntryOf> for Entry {
    fn from(entry: &EntryOf) -> Self {
        let says = match &entry.payload {
            EntryPayload::Blank => Payload::Nothing,
            EntryPayload::Normal(proposal) => Payload::Change(proposal.clone()),
            EntryPayload::Membership(membership) => Payload::Members(membership.into()),
        };
        Self { place: LogPosition::from(&entry.log_id), says }
    }
}

impl Entry {
    /// Converts to openraft's type.
    pub fn entry(self) -> Result<EntryOf, String> {
        let payload = match self.says {
            Payload::Nothing => EntryPayload::Blank,
            Payload::Change(proposal) => EntryPayload::Normal(proposal),
            Payload::Members(members) => EntryPayload::Membership(members.membership()?),
        };
        Ok(EntryOf::new(self.place.into(), payload))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::member;
    use crate::metadata::Change;

    #[test]
    fn conversions_round_trip() {
        let place = LogPosition { term: 3, node: 4, index: 5 };
        assert_eq!(LogPosition::from(&LogIdOf::from(place)), place);
        for has_won in [false, true] {
            let vote = Vote { term: 1, node: 2, has_won };
            assert_eq!(Vote::from(&VoteOf::from(vote)), vote);
        }
        let members = Members { voters: vec![[1, 2].into(), [1].into()], nodes: [1, 2, 3].into() };
        let proposal = Proposal { token: u64::MAX, change: Change::Admit(member(1, 2)) };
        for says in [Payload::Nothing, Payload::Change(proposal), Payload::Members(members)] {
            let entry = Entry { place, says };
            let text = serde_json::to_string(&entry).unwrap();
            let read: Entry = serde_json::from_str(&text).unwrap();
            assert_eq!(Entry::from(&read.entry().unwrap()), entry, "{text}");
        }
        assert_eq!(Members::from(&Members::default().membership().unwrap()), Members::default());
        assert!(Members { voters: vec![[7].into()], nodes: [1].into() }.membership().is_err());
    }
}
