//! What may be agreed on, and why it may be refused.

use std::collections::BTreeMap;
use std::collections::BTreeSet;
use std::fmt;

use hypercache_config::PlacementGroup;
use hypercache_config::STORES_MAX;
use serde::Deserialize;
use serde::Serialize;
use thiserror::Error;

use crate::NodeId;
use crate::features::Level;
use crate::map::Member;
use crate::map::PartitionId;
use crate::map::Standing;
use crate::metadata::migration::Progress;
use crate::metadata::shared;
use crate::recovery::Report;
use crate::stores::Common;
use crate::stores::Rules;

/// A change that somebody asks for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// Drawn by chance for each change: one that arrives twice is made once.
    pub token: u64,
    /// The change.
    pub change: Change,
}

/// What can change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// The cluster begins.
    Form {
        /// Its nodes.
        members: Vec<Member>,
        /// Who is to have which partitions, by placement group, the preferred leader first.
        placements: BTreeMap<PlacementGroup, Vec<Vec<NodeId>>>,
        /// What the nodes have in common.
        common: Common,
    },
    /// As `Form`, for founders that all support feature level 2.
    Found {
        /// The founders.
        members: Vec<Member>,
        /// The replicas of each partition, by placement group, the leader first.
        placements: BTreeMap<PlacementGroup, Vec<Vec<NodeId>>>,
        /// The configuration that the founders share.
        common: Common,
        /// The stores that founders created at run time, by index.
        stores: BTreeMap<usize, Rules>,
        /// The feature level to start at.
        level: Level,
    },
    /// A node is let in, or one that is in is reached in another way than before.
    Admit(Member),
    /// A node is there again, hands over what it has, or stops doing so. That one is down only `Down` says.
    Stand {
        /// The node.
        node: NodeId,
        /// From now on.
        standing: Standing,
    },
    /// Whoever leads the group that agrees grants leases from now on.
    Govern {
        /// The term in which it leads.
        term: u64,
    },
    /// The leases of these nodes are over, and they do not ask for others.
    Down {
        /// The nodes.
        nodes: Vec<NodeId>,
        /// The term of who has granted the leases; refused if somebody else does by now.
        term: u64,
    },
    /// The process of a node has started anew and has loaded its data. `Cluster::ready` asks for it, before the node answers for any key or
    /// takes part in any replication.
    Returned {
        /// The node.
        node: NodeId,
        /// Whether all its stores have a WAL. Ignored from `features::RECOVERY` on.
        kept: bool,
    },
    /// A node reports what it holds of partitions that have no leader. Needs `features::RECOVERY`.
    Report {
        /// The node.
        node: NodeId,
        /// Each partition with its generation.
        reports: Vec<(PartitionId, u32, Report)>,
    },
    /// Partitions that have no leader go on with the best data that is left. Needs `features::RECOVERY`.
    AcceptLoss {
        /// Each partition with its generation.
        partitions: Vec<(PartitionId, u32)>,
    },
    /// A node that is not needed any more leaves the cluster.
    Remove {
        /// The node.
        node: NodeId,
        /// Whether it goes even with data that nobody else has.
        force: bool,
    },
    /// There are partitions of a placement group from now on. An unsharded group needs `features::PLACEMENT_GROUPS`.
    Lay {
        /// The group.
        #[serde(rename = "factor")]
        group: PlacementGroup,
        /// Who is to have each, the preferred leader first.
        replicas: Vec<Vec<NodeId>>,
    },
    /// Others are to have a partition's data.
    Place {
        /// The partition.
        partition: PartitionId,
        /// Its generation; refused if it has another.
        generation: u32,
        /// Who is to have it, the preferred leader first.
        replicas: Vec<NodeId>,
    },
    /// Leaves out replicas that do not keep up, or takes in such as have caught up. For the leader: until it knows what came of it, all that
    /// are in sync by the one or the other have to confirm what it acknowledges.
    InSync {
        /// The partition.
        partition: PartitionId,
        /// Its generation; refused if it has another.
        generation: u32,
        /// Those who have everything that was acknowledged, the leader among them.
        in_sync: Vec<NodeId>,
        /// Version of the map that the leader had before it asked any of them for the first time what it has. Refused if the partition
        /// has changed since then, or a replica was started anew: it may have lost what it had confirmed.
        seen: u64,
    },
    /// Another replica in sync leads from now on. For the leader, which answers nobody from before it asks until it knows what came of it.
    HandOver {
        /// The partition.
        partition: PartitionId,
        /// Its generation; refused if it has another.
        generation: u32,
        /// The new leader.
        to: NodeId,
    },
    /// A store is made, at the lowest index that is free.
    MakeStore(Rules),
    /// A store has other rules.
    AlterStore {
        /// Its name.
        name: String,
        /// Those that change.
        rules: BTreeMap<String, String>,
    },
    /// Starts to move a store, or all numbered databases, to another placement group. The present placement cancels a migration.
    /// This change and the next three need `features::PLACEMENT_GROUPS`.
    Migrate {
        /// The name of the store.
        name: String,
        /// The new replication factor.
        factor: u8,
        /// Whether it is to be sharded.
        is_sharded: bool,
        /// The rate limit of each source leader, in bytes per second.
        rate: u64,
        /// Other rules of this store that change immediately.
        rules: BTreeMap<String, String>,
    },
    /// A source leader reports on slot ranges of a migration.
    MigrationProgress {
        /// The migration.
        id: u64,
        /// Its round; refused in any other.
        round: u32,
        /// The reports.
        ranges: Vec<(u16, Progress)>,
    },
    /// Lifts a freeze that has lasted too long. The migration continues.
    Unfreeze {
        /// The migration.
        id: u64,
        /// Its round; refused in any other.
        round: u32,
    },
    /// Ends a migration without a switch.
    CancelMigration {
        /// The migration.
        id: u64,
        /// The reason, for the operator.
        reason: String,
    },
    /// A store is dropped with all its keys.
    DropStore {
        /// Its name.
        name: String,
    },
    /// Edits the ACL users or the function libraries. Needs `features::SHARED_STATE`.
    EditShared {
        /// Which of the two.
        kind: shared::Kind,
        /// The revision that the edit was computed from; refused if there is a later one.
        revision: u64,
        /// The edit, or a part of it.
        step: shared::Step,
    },
    /// Changes settings on all nodes. Needs `shared::settings::LEVEL`.
    Configure(shared::settings::Edit),
    /// Every member supports the features of this level.
    RaiseFeatureLevel {
        /// The level.
        level: Level,
        /// The members that were checked; refused if the cluster has other members by now.
        members: BTreeSet<NodeId>,
    },
    /// Creates a numbered database, unless its index has a store. Needs `features::DATABASES`.
    CreateDatabase {
        /// Its index.
        index: usize,
    },
    /// Exchanges the keys of two numbered databases. Needs `features::DATABASES`.
    SwapDatabases {
        /// The index of one.
        left: usize,
        /// The index of the other.
        right: usize,
    },
}

/// In a word, for whoever reads logs.
impl fmt::Display for Proposal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match &self.change {
            Change::Form { .. } | Change::Found { .. } => "form",
            Change::Admit(_) => "admit",
            Change::Stand { .. } => "stand",
            Change::Govern { .. } => "govern",
            Change::Down { .. } => "down",
            Change::Returned { .. } => "returned",
            Change::Report { .. } => "report",
            Change::AcceptLoss { .. } => "accept loss",
            Change::Remove { .. } => "remove",
            Change::Lay { .. } => "lay",
            Change::Place { .. } => "place",
            Change::InSync { .. } => "in sync",
            Change::HandOver { .. } => "hand over",
            Change::MakeStore(_) => "make store",
            Change::AlterStore { .. } => "alter store",
            Change::Migrate { .. } => "migrate",
            Change::MigrationProgress { .. } => "migration progress",
            Change::Unfreeze { .. } => "unfreeze",
            Change::CancelMigration { .. } => "cancel migration",
            Change::DropStore { .. } => "drop store",
            Change::EditShared { .. } => "edit shared state",
            Change::Configure(_) => "configure",
            Change::RaiseFeatureLevel { .. } => "raise feature level",
            Change::CreateDatabase { .. } => "create database",
            Change::SwapDatabases { .. } => "swap databases",
        })
    }
}

/// Why a change is not made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum Refused {
    /// The cluster has formed already.
    #[error("the cluster has already formed")]
    Formed,
    /// The cluster has not formed yet.
    #[error("the cluster has not formed yet")]
    NotFormed,
    /// Another node has the name.
    #[error("node {0} already has this name; give each node a unique node.id")]
    NameTaken(NodeId),
    /// There is no such node.
    #[error("unknown node {}", .0.name())]
    NoNode(NodeId),
    /// A node is down.
    #[error("node {} is down", .0.name())]
    NotThere(NodeId),
    /// Somebody else grants leases by now.
    #[error("the Raft leader has changed")]
    Superseded,
    /// There is no such partition.
    #[error("unknown partition {0}")]
    NoPartition(PartitionId),
    /// A partition is not any more what it was taken for.
    #[error("partition {0} was changed concurrently")]
    Changed(PartitionId),
    /// A node does not have all of a partition's data.
    #[error("node {} is not an in-sync replica of partition {}", .0.name(), .1)]
    NotInSync(NodeId, PartitionId),
    /// Replicas that cannot be.
    #[error("a partition needs at least one replica, and each replica must be on a different cluster member")]
    Replicas,
    /// The placement group already has partitions.
    #[error("partition {} already exists", .0.partition_name(0))]
    Laid(PlacementGroup),
    /// The placement group has no partitions.
    #[error("partition {} does not exist; try again", .0.partition_name(0))]
    NotLaid(PlacementGroup),
    /// A member runs a build without placement groups. It is returned before the change is proposed.
    #[error("unsharded stores need every node of the cluster to be upgraded")]
    Outdated,
    /// There are fewer nodes than copies.
    #[error("replication factor {factor} exceeds the number of nodes in the cluster ({nodes})")]
    TooFewNodes {
        /// Copies of each key.
        factor: u8,
        /// Nodes of the cluster.
        nodes: usize,
    },
    /// A node has what would be lost with it.
    #[error("node {} still leads partitions or holds the only replica of some data; drain it first", .0.name())]
    Needed(NodeId),
    /// Another store has the name.
    #[error("a store of this name exists already")]
    StoreExists,
    /// There is no such store.
    #[error("there is no such store")]
    NoStore,
    /// There are as many stores as there may be.
    #[error("the cluster has reached its limit of {STORES_MAX} stores")]
    StoresFull,
    /// A migration has too few free indexes for its shadow stores.
    #[error(
        "a migration needs a free store index for each store that moves, and the cluster has at most {STORES_MAX}"
    )]
    NoShadowSlot,
    /// The ACL users or the function libraries would be too large.
    #[error("the change exceeds the cluster's size limit of {mebibytes} MiB")]
    TooLarge {
        /// The limit.
        mebibytes: usize,
    },
    /// The default store is always there.
    #[error("the default store cannot be dropped")]
    DefaultStore,
    /// Two databases store their keys differently.
    #[error(
        "databases can be swapped only if they have the same replication factor, sharding and persistence settings, and both or neither evict by session"
    )]
    DatabasesDiffer,
    /// A partition has no leader.
    #[error("databases cannot be swapped while a partition has no leader")]
    Unserved,
}

/// What came of a change: the version from which on it holds; or why it was not made.
pub type Outcome = Result<u64, Refused>;
