//! The consensus library's words in a form of our own, for the disk and for other nodes: what the library calls things may change.

use std::collections::BTreeSet;

use openraft::EmptyNode;
use openraft::EntryPayload;
use openraft::Membership;
use openraft::entry::RaftEntry;
use openraft::vote::RaftLeaderId;
use serde::Deserialize;
use serde::Serialize;

use crate::identity::ClusterId;
use crate::identity::Epoch;
use crate::metadata::ClusterMetadata;
use crate::metadata::Outcome;
use crate::metadata::Proposal;
use crate::metadata::Refused;
use crate::raft::EntryOf;
use crate::raft::LogIdOf;
use crate::raft::MembershipOf;
use crate::raft::VoteOf;

/// For whom a node has voted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vote {
    /// The term.
    pub term: u64,
    /// The candidate.
    pub node: u64,
    /// Whether it has won.
    pub has_won: bool,
}

/// The place of an entry in the log, and who has put it there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Place {
    /// The leader's term.
    pub term: u64,
    /// The leader.
    pub node: u64,
    /// The index.
    pub index: u64,
}

/// An entry of the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// Its place.
    pub place: Place,
    /// What it says.
    pub says: Says,
}

/// What an entry says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Says {
    /// That there is a new leader.
    Nothing,
    /// That something changes.
    Change(Proposal),
    /// Who takes part.
    Members(Members),
}

/// Who takes part in the consensus.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Members {
    /// Who votes: two sets while one takes the place of the other.
    pub voters: Vec<BTreeSet<u64>>,
    /// All who get the log.
    pub nodes: BTreeSet<u64>,
}

/// Everything that was agreed on up to a place.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct State {
    /// The place.
    pub applied: Option<Place>,
    /// Who took part then, and since when.
    pub members: (Option<Place>, Members),
    /// What was agreed on.
    pub agreement: ClusterMetadata,
}

/// A message between nodes about the consensus of one cluster.
#[derive(Debug, Serialize, Deserialize)]
pub struct Envelope {
    /// The cluster; a node of another one does not read it.
    pub cluster: ClusterId,
    /// The epoch of the sender's Raft state. Only nodes in the same epoch exchange votes and entries.
    #[serde(default, skip_serializing_if = "Epoch::is_first")]
    pub epoch: Epoch,
    /// Whoever leads relies on it that the others help nobody else to lead for so many milliseconds after they have answered.
    #[serde(default)]
    pub silence_millis: Option<u64>,
    /// What it is about.
    pub message: Message,
}

/// What a node tells or asks.
#[derive(Debug, Serialize, Deserialize)]
pub enum Message {
    /// Entries of the log, or none as a sign of life.
    Append {
        /// Who leads.
        vote: Vote,
        /// The entry before them.
        after: Option<Place>,
        /// The entries.
        entries: Vec<Entry>,
        /// Up to where all is agreed on.
        committed: Option<Place>,
    },
    /// Asks for a vote.
    Vote(Candidacy),
    /// Asks whether there would be a vote.
    PreVote(Candidacy),
    /// All that was agreed on, for who is too far behind.
    Install {
        /// Who leads.
        vote: Vote,
        /// What was agreed on.
        state: Box<State>,
    },
    /// Asks a node to lead from now on.
    Transfer {
        /// Who leads.
        vote: Vote,
        /// Whom it means.
        to: u64,
        /// What that one must have.
        last: Option<Place>,
    },
    /// Asks the leader for a change.
    Propose(Proposal),
}

/// A node that wants to lead.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Candidacy {
    /// The vote that it asks for.
    pub vote: Vote,
    /// Its last entry.
    pub last: Option<Place>,
    /// Whether the leader has asked it to.
    pub is_transfer: bool,
}

/// What a node answers.
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// It has all entries.
    Appended,
    /// It has the entries up to this one.
    AppendedUpTo(Option<Place>),
    /// Its log is another one before them.
    Conflict,
    /// It knows of a later vote.
    HigherVote(Vote),
    /// Whether it votes for the candidate.
    Voted {
        /// Its vote now.
        vote: Vote,
        /// Whether that is for the candidate.
        is_granted: bool,
        /// Its last entry.
        last: Option<Place>,
    },
    /// It has what was agreed on.
    Installed(Vote),
    /// It will lead.
    Transferred,
    /// It will not lead: its entries end here.
    LogBehind(Option<Place>),
    /// What came of a change.
    Decided(Outcome),
    /// The change was refused, as things stood at this index of the log.
    Refused(Refused, u64),
    /// It does not lead; who does, if it knows.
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

impl From<&LogIdOf> for Place {
    fn from(id: &LogIdOf) -> Self {
        let leader = id.committed_leader_id();
        Self { term: leader.term(), node: *leader.node_id(), index: id.index() }
    }
}

impl From<Place> for LogIdOf {
    fn from(Place { term, node, index }: Place) -> Self {
        Self::new(RaftLeaderId::new(term, node), index)
    }
}

/// The place of what may not be there.
pub fn place(id: Option<&LogIdOf>) -> Option<Place> {
    id.map(Place::from)
}

/// The same the other way round.
pub fn log_id(place: Option<Place>) -> Option<LogIdOf> {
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
    /// The library's word for them.
    ///
    /// # Errors
    /// In words: a voter is no member, or nobody votes.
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
            EntryPayload::Blank => Says::Nothing,
            EntryPayload::Normal(proposal) => Says::Change(proposal.clone()),
            EntryPayload::Membership(membership) => Says::Members(membership.into()),
        };
        Self { place: Place::from(&entry.log_id), says }
    }
}

impl Entry {
    /// The library's word for it.
    ///
    /// # Errors
    /// As `Members::membership`.
    pub fn entry(self) -> Result<EntryOf, String> {
        let payload = match self.says {
            Says::Nothing => EntryPayload::Blank,
            Says::Change(proposal) => EntryPayload::Normal(proposal),
            Says::Members(members) => EntryPayload::Membership(members.membership()?),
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
    fn each_word_survives_the_way() {
        let place = Place { term: 3, node: 4, index: 5 };
        assert_eq!(Place::from(&LogIdOf::from(place)), place);
        for has_won in [false, true] {
            let vote = Vote { term: 1, node: 2, has_won };
            assert_eq!(Vote::from(&VoteOf::from(vote)), vote);
        }
        let members = Members { voters: vec![[1, 2].into(), [1].into()], nodes: [1, 2, 3].into() };
        let proposal = Proposal { token: u64::MAX, change: Change::Admit(member(1, 2)) };
        for says in [Says::Nothing, Says::Change(proposal), Says::Members(members)] {
            let entry = Entry { place, says };
            let text = serde_json::to_string(&entry).unwrap();
            let read: Entry = serde_json::from_str(&text).unwrap();
            assert_eq!(Entry::from(&read.entry().unwrap()), entry, "{text}");
        }
        assert_eq!(Members::from(&Members::default().membership().unwrap()), Members::default());
        assert!(Members { voters: vec![[7].into()], nodes: [1].into() }.membership().is_err());
    }
}
