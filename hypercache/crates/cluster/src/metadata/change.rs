//! Changes to the cluster metadata, and the reasons for refusing them.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use hypercache_config::{PlacementGroup, STORES_MAX, index};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::NodeId;
use crate::features::Level;
use crate::map::{Member, MemberStatus, PartitionId};
use crate::metadata::resharding::Progress;
use crate::metadata::rewind::Vote;
use crate::metadata::shared;
use crate::progress::Progress as DataProgress;
use crate::recovery::Report;
use crate::stores::{FoundingConfig, Rules, SearchIndexes};

/// A proposed change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// A random value for deduplication: a proposal that arrives twice is applied once.
    pub token: u64,
    pub change: Change,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// How the first release formed a cluster, at feature level 0.
    Form {
        members: Vec<Member>,
        /// The replicas of each partition, by placement group, the preferred leader first.
        placements: BTreeMap<PlacementGroup, Vec<Vec<NodeId>>>,
        common: FoundingConfig,
    },
    /// Forms the cluster.
    Found {
        members: Vec<Member>,
        /// The replicas of each partition, by placement group, the leader first.
        placements: BTreeMap<PlacementGroup, Vec<Vec<NodeId>>>,
        /// The configuration that the founders share.
        common: FoundingConfig,
        /// The stores that founders created or changed at run time, by index.
        stores: BTreeMap<usize, Rules>,
        /// The settings that the founders bring.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        settings: BTreeMap<String, String>,
        /// The founders' search indexes.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        search_indexes: SearchIndexes,
        /// The feature level to start at.
        level: Level,
    },
    /// Admits a node, or updates a member's addresses.
    Admit(Member),
    /// Like `Admit`, for a node that lacks the data of the member with its name. Refused if that member may have the
    /// only copy of persistent data.
    AdmitEmpty(Member),
    /// Starts a new lineage with the next `Admit`.
    Fork { id: u64 },
    /// Marks a node up or draining. Only `Down` marks it down.
    Stand { node: NodeId, standing: MemberStatus },
    /// The Raft leader starts to grant leases.
    Govern {
        /// The Raft leader's term.
        term: u64,
    },
    /// Marks nodes down, because their leases have expired.
    Down {
        nodes: Vec<NodeId>,
        /// The grantor's term. The change is refused if there is a newer grantor.
        term: u64,
    },
    /// A node has restarted and loaded its data. `Cluster::ready` proposes this before the node serves or replicates
    /// anything.
    Returned {
        node: NodeId,
        /// Whether all its stores have a WAL. Only `old_entries` reads it.
        kept: bool,
    },
    /// A node has compared its data with what was recorded, and numbered its start.
    Started {
        node: NodeId,
        number: u64,
        /// The last known progress of the node's previous run.
        previous: DataProgress,
        /// The node's data ends before `previous`.
        is_rolled_back: bool,
    },
    /// A node reports what it holds of partitions that have no leader.
    Report {
        node: NodeId,
        /// Each partition with its generation.
        reports: Vec<(PartitionId, u32, Report)>,
    },
    /// Lets partitions without a leader continue with the best remaining data.
    AcceptLoss {
        /// Each partition with its generation.
        partitions: Vec<(PartitionId, u32)>,
    },
    /// A node reports whether its clock disagrees with the cluster time.
    Clock { node: NodeId, is_skewed: bool },
    /// A node begins a planned stop.
    Stopping {
        node: NodeId,
        /// The Raft voters, which the metadata does not have otherwise.
        voters: BTreeSet<NodeId>,
    },
    /// A node votes to take the stores back to a recovery target.
    Rewind { node: NodeId, vote: Vote },
    /// Removes a member.
    Remove {
        node: NodeId,
        /// Removes it even if it has the only replica of some data.
        force: bool,
    },
    /// Creates the partitions of a placement group.
    Lay {
        #[serde(rename = "factor")]
        group: PlacementGroup,
        /// The replicas of each partition, the preferred leader first.
        replicas: Vec<Vec<NodeId>>,
    },
    /// Reassigns a partition's replicas.
    Place {
        partition: PartitionId,
        /// The change is refused if the partition has another generation.
        generation: u32,
        /// The new replicas, the preferred leader first.
        replicas: Vec<NodeId>,
    },
    /// Replaces a partition's in-sync set. Until the leader knows the outcome, it must wait for the replicas of both
    /// the old and the new set before it acknowledges a write.
    InSync {
        partition: PartitionId,
        /// The change is refused if the partition has another generation.
        generation: u32,
        /// The nodes that have every acknowledged write, including the leader.
        in_sync: Vec<NodeId>,
        /// The leader's map version before it first asked any of these nodes for its position. The change is refused if
        /// the partition has changed since, or if a replica has restarted and may have lost what it acknowledged.
        seen: u64,
    },
    /// Transfers leadership to another in-sync replica. The leader must stop serving before it proposes this, and until
    /// it knows the outcome.
    HandOver {
        partition: PartitionId,
        /// The change is refused if the partition has another generation.
        generation: u32,
        /// The new leader.
        to: NodeId,
    },
    /// How a store was created below `features::SAFE_DEFAULTS`: at the lowest free index.
    MakeStore(Rules),
    /// Creates a store at the lowest free one of some indexes. It needs `features::SAFE_DEFAULTS`.
    CreateStore { rules: Rules, indexes: Range<usize> },
    /// Changes a store's settings.
    AlterStore {
        name: String,
        /// The settings that change.
        rules: BTreeMap<String, String>,
    },
    /// Starts to move a store, or all numbered databases, to another placement group. Requesting the current placement
    /// cancels a resharding.
    #[serde(rename = "Migrate")]
    Reshard {
        name: String,
        /// The new replication factor.
        factor: u8,
        /// Whether the store is to be sharded.
        is_sharded: bool,
        /// The rate limit of each source leader, in bytes per second.
        rate: u64,
        /// Other rules of this store that change immediately.
        rules: BTreeMap<String, String>,
    },
    /// A source leader reports on slot ranges of a resharding.
    #[serde(rename = "MigrationProgress")]
    ReshardingProgress {
        id: u64,
        /// The resharding's round. The change is refused in any other round.
        round: u32,
        ranges: Vec<(u16, Progress)>,
    },
    /// Lifts a freeze that has lasted too long. The resharding continues.
    Unfreeze {
        id: u64,
        /// The resharding's round. The change is refused in any other round.
        round: u32,
    },
    /// Ends a resharding without a switch.
    #[serde(rename = "CancelMigration")]
    CancelResharding {
        id: u64,
        /// The reason, for the operator.
        reason: String,
    },
    /// Drops a store and its keys.
    DropStore { name: String },
    /// Edits the ACL users or the function libraries.
    EditShared {
        /// Whether the edit is to the ACL users or the function libraries.
        kind: shared::Kind,
        /// The revision that the edit was computed from; refused if there is a later one.
        revision: u64,
        /// The edit, or a part of it.
        step: shared::Step,
    },
    /// Changes settings on all nodes.
    Configure(shared::settings::Edit),
    /// Every member supports the features of this level.
    RaiseFeatureLevel {
        level: Level,
        /// The members that were checked; refused if the cluster has other members by now.
        members: BTreeSet<NodeId>,
    },
    /// Creates a numbered database, unless its index has a store.
    CreateDatabase {
        index: usize,
        /// Whether it gets no budget instead of the default store's. It needs `features::SAFE_DEFAULTS`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_unlimited: bool,
    },
    /// Exchanges the keys of two numbered databases.
    SwapDatabases { left: usize, right: usize },
    /// Changes the search indexes of a store.
    EditIndexes { store: String, edit: index::Edit },
    /// A change that was checked against this version of the metadata. It needs `features::SAFE_DEFAULTS`.
    IfUnchanged { version: u64, change: Box<Self> },
}

/// The kind of change, for log lines.
impl fmt::Display for Proposal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match &self.change {
            Change::Form { .. } | Change::Found { .. } => "form",
            Change::Admit(_) | Change::AdmitEmpty(_) => "admit",
            Change::Stand { .. } => "stand",
            Change::Govern { .. } => "govern",
            Change::Down { .. } => "down",
            Change::Returned { .. } => "returned",
            Change::Started { .. } => "started",
            Change::Report { .. } => "report",
            Change::AcceptLoss { .. } => "accept loss",
            Change::Clock { .. } => "clock",
            Change::Stopping { .. } => "stopping",
            Change::Rewind { .. } => "rewind",
            Change::Remove { .. } => "remove",
            Change::Lay { .. } => "lay",
            Change::Place { .. } => "place",
            Change::InSync { .. } => "in sync",
            Change::HandOver { .. } => "hand over",
            Change::MakeStore(_) | Change::CreateStore { .. } => "make store",
            Change::AlterStore { .. } => "alter store",
            Change::Reshard { .. } => "migrate",
            Change::ReshardingProgress { .. } => "migration progress",
            Change::Unfreeze { .. } => "unfreeze",
            Change::CancelResharding { .. } => "cancel migration",
            Change::DropStore { .. } => "drop store",
            Change::EditShared { .. } => "edit shared state",
            Change::Configure(_) => "configure",
            Change::RaiseFeatureLevel { .. } => "raise feature level",
            Change::Fork { .. } => "fork",
            Change::CreateDatabase { .. } => "create database",
            Change::SwapDatabases { .. } => "swap databases",
            Change::EditIndexes { .. } => "edit indexes",
            Change::IfUnchanged { .. } => "change budgets",
        })
    }
}

/// Why a change was refused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Refused {
    #[error("the cluster has already formed")]
    Formed,
    #[error("the cluster has not formed yet")]
    NotFormed,
    #[error("node {0} already has this name; give each node a unique node.id")]
    NameTaken(NodeId),
    #[error(
        "member {} is down and may have the only copy of some data; start it with its data directory, or run \
         `hypercache cluster recover --accept-data-loss` to let the empty node with its name replace it", .0.name()
    )]
    OnlyCopy(NodeId),
    #[error("unknown node {}", .0.name())]
    NoNode(NodeId),
    #[error("node {} is down", .0.name())]
    NotThere(NodeId),
    /// A newer grantor or a concurrent change has made the proposal obsolete.
    #[error("the Raft leader has changed")]
    Superseded,
    #[error("the cluster was changed concurrently; try again")]
    Overtaken,
    #[error("unknown partition {0}")]
    NoPartition(PartitionId),
    #[error("partition {0} was changed concurrently")]
    Changed(PartitionId),
    #[error("node {} is not an in-sync replica of partition {}", .0.name(), .1)]
    NotInSync(NodeId, PartitionId),
    #[error("a partition needs at least one replica, and each replica must be on a different cluster member")]
    Replicas,
    #[error("partition {} already exists", .0.partition_name(0))]
    Laid(PlacementGroup),
    #[error("partition {} does not exist; try again", .0.partition_name(0))]
    NotLaid(PlacementGroup),
    /// The outcome of a resharding under the rules of `old_entries`.
    #[error("unsharded stores need every node of the cluster to be upgraded")]
    Outdated,
    #[error("replication factor {factor} exceeds the number of nodes in the cluster ({nodes})")]
    TooFewNodes { factor: u8, nodes: usize },
    #[error("node {} still leads partitions or holds the only replica of some data; drain it first", .0.name())]
    Needed(NodeId),
    #[error("a store of this name exists already")]
    StoreExists,
    #[error("there is no such store")]
    NoStore,
    #[error("the cluster has reached its limit of {STORES_MAX} stores")]
    StoresFull,
    /// A resharding has too few free indexes for its shadow stores.
    #[error(
        "a migration needs a free store index for each store that moves, and the cluster has at most {STORES_MAX}"
    )]
    NoShadowSlot,
    /// The ACL users or the function libraries would be too large.
    #[error("the change exceeds the cluster's size limit of {mebibytes} MiB")]
    TooLarge { mebibytes: usize },
    #[error("the default store cannot be dropped")]
    DefaultStore,
    /// Two databases store their keys differently.
    #[error(
        "databases can be swapped only if they have the same replication factor, sharding and persistence settings, and both or neither evict by session"
    )]
    DatabasesDiffer,
    #[error("databases cannot be swapped while a partition has no leader")]
    Unserved,
    #[error("{0}")]
    Index(index::Rejected),
}

/// The first metadata version that includes a change, or why it was refused.
pub type Outcome = Result<u64, Refused>;
