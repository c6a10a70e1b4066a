//! What a node knows when it judges itself or another node.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::NodeId;
use crate::claim::Claim;
use crate::identity::{ClusterId, JoinPromise, Origin};
use crate::label::{Affiliation, Label};
use crate::map::Endpoint;
use crate::wire::Occupant;

/// The steps into a cluster, in the order in which a node takes them.
#[derive(Debug, Clone, Copy)]
pub enum Evidence<'a> {
    /// May the sender gossip with this process? A request `is_unsolicited` if neither node is a seed of the other.
    Datagram { own: Label, sender: Label, is_unsolicited: bool },
    /// Does a process count as its node? `chosen` is an earlier process with that ID, which has counted so far.
    Announcement { own: &'a Own, other: &'a Claim, chosen: Option<&'a Claim> },
    /// May this process run beside another with its ID? `occupant` is what a probe finds at the other's address.
    Twin { own: &'a Own, other: &'a Claim, started_moved: bool, occupant: Occupant },
    /// May a peer keep a connection? `expected` is the address at which this node would call that peer.
    Connection { own: &'a Own, other: &'a Claim, expected: Option<&'a Endpoint> },
    /// May this node, which has no Raft group, form a cluster with the live nodes?
    Founders(&'a Founders),
    /// May this node promise to join a cluster?
    Invitation(&'a Invitation),
    /// May the Raft leader record a node as a member?
    Candidate(&'a Candidate),
}

/// The process that judges a claim.
#[derive(Debug, Clone)]
pub struct Own {
    pub claim: Claim,
    /// The IDs of the lineages that its live seeds at their recorded addresses belong to.
    pub seeded: BTreeSet<u64>,
}

/// What a node holds before it is a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Data {
    Loading,
    Empty,
    Keys(Origin),
}

impl Data {
    /// Whether joining the cluster of `member` would discard keys that the cluster does not know.
    pub(super) fn is_foreign_to(&self, cluster: ClusterId, member: NodeId) -> bool {
        matches!(self, Self::Keys(origin) if !origin.is_of(cluster, member))
    }
}

#[derive(Debug, Clone)]
pub struct Founders {
    /// The number of live nodes, including this one.
    pub nodes: usize,
    /// `cluster.expect`.
    pub expect: usize,
    /// The live nodes that have a Raft group.
    pub members: Vec<(ClusterId, NodeId)>,
    /// Two nodes with one name, in the order in which they started.
    pub same_name: Option<[NodeId; 2]>,
    /// Whether any node is loading its data.
    pub is_loading: bool,
    /// Whether any node has a seed that may belong to a cluster already.
    pub awaits_seeds: bool,
    pub has_promised: bool,
    /// Whether this node has begun to invite the others.
    pub has_invited: bool,
    pub data: Data,
}

#[derive(Debug, Clone)]
pub struct Invitation {
    pub from: NodeId,
    pub cluster: ClusterId,
    pub lineage: u64,
    /// Whether the cluster is forming, so that this node's keys become part of it.
    pub is_founding: bool,
    /// A setting with which this node cannot work in that cluster.
    pub mismatch: Option<String>,
    /// What this node has promised before.
    pub promise: Option<JoinPromise>,
    /// The cluster that this node's seeds lead to.
    pub affiliation: Option<Affiliation>,
    pub data: Data,
}

#[derive(Debug, Clone)]
pub struct Candidate {
    /// Whether it has neither promised to join nor loaded its data.
    pub is_loading: bool,
    /// Whether it is new, and its build is below the cluster's feature level.
    pub is_outdated: bool,
    pub namesake: Option<Namesake>,
}

/// The member that has the name of a new node, and that the node would replace.
#[derive(Debug, Clone)]
pub struct Namesake {
    pub member: NodeId,
    pub is_up: bool,
    /// Whether the new node has the member's data directory, and has lost only its Raft state.
    pub has_left_its_data: bool,
    /// Whether the new node has the member's address.
    pub has_lost_its_address: bool,
    /// Whether only the member is known to have the latest writes of a partition.
    pub is_needed: bool,
    /// As `is_needed`, for the persistent stores.
    pub has_only_copy: bool,
    /// How long its process has shown no sign of life.
    pub silent_for: Duration,
}
