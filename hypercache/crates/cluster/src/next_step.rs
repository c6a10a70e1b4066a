//! What is wrong with a cluster that is not fully available, and the one step that the operator should take next.
//!
//! `decide` is a pure function of a node's `Knowledge`. `cluster status`, `DIAGNOSE`, `/health`, the console and the
//! log all show its result. A step that can lose data is advised only when waiting cannot help. Otherwise the safe step
//! is advised, and its `risk` text names the other step as the alternative.

mod advisor;
mod forming;
mod namesakes;
mod partitions;
mod quorum;
mod steps;
#[cfg(test)]
mod tests;
mod upgrade;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use advisor::Advisor;
pub use advisor::{LocalState, Observer};
use hypercache_base::named_enum;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use utoipa::ToSchema;

use crate::capacity::Reports;
use crate::features::Level;
use crate::gossip::{Announcement, LiveNodes};
use crate::map::Member;
use crate::metadata::ClusterMetadata;
use crate::{ClusterMap, NodeId};

/// A step that can lose data is advised only when its evidence has not changed for this long. By then every running
/// node has announced its state, and any automatic replacement of a lost node has happened.
const SETTLED_AFTER: Duration = Duration::from_secs(3);

named_enum! {
    /// What the operator has to do.
    pub enum Kind as word {
        Wait = "wait",
        StartNodes = "start-nodes",
        UpgradeNodes = "upgrade-nodes",
RepairNetwork = "repair-network",
        RepairDisk = "repair-disk",
        AddCapacity = "add-capacity",
        ResolveConflict = "resolve-conflict",
        StopNamesake = "stop-namesake",
        ReadLog = "read-log",
        ForceQuorum = "force-quorum",
        AcceptDataLoss = "accept-data-loss",
    }
}

impl Serialize for Kind {
    fn serialize<S: Serializer>(&self, output: S) -> Result<S::Ok, S::Error> {
        output.serialize_str(self.word())
    }
}

impl<'de> Deserialize<'de> for Kind {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let word = String::deserialize(input)?;
        let kind = Self::ALL.into_iter().find(|kind| kind.word() == word);
        kind.ok_or_else(|| serde::de::Error::custom("unknown kind of step"))
    }
}

/// The next step. The texts are whole sentences.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct NextStep {
    #[schema(value_type = String)]
    pub kind: Kind,
    /// What is wrong.
    pub problem: String,
    /// What to do, and where.
    pub action: String,
    /// The names of the nodes to act on.
    pub nodes: Vec<String>,
    /// The shell command that `action` refers to. Starting a process and repairing a network have none, because they
    /// depend on the deployment.
    pub command: Option<String>,
    /// What the step can lose, and the alternative if the step is impossible.
    pub risk: String,
    /// Whether clients get errors. If not, other nodes serve them.
    pub is_outage: bool,
}

impl NextStep {
    /// The action, the command and the risk as one text.
    pub fn advice(&self) -> String {
        let command = self.command.as_ref().map(|command| format!(" `{command}`.")).unwrap_or_default();
        format!("{}{command} Risk: {}", self.action, self.risk)
    }
}

/// Identifies a Raft entry. Entries sort in the order of the elections, so the highest entry belongs to the latest
/// metadata.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RaftEntry {
    pub epoch: u32,
    pub term: u64,
    pub index: u64,
}

/// What a node adds to its announcement while something is wrong. Gossip works without a quorum.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Trouble {
    /// The node's last Raft entry, if the node is a member without a lease.
    pub last_entry: Option<RaftEntry>,
    /// The absolute path of the node's data directory.
    pub data_dir: Option<String>,
    pub disk_error: Option<String>,
    /// Whether the node cannot apply a cluster-wide change.
    pub is_behind: bool,
    /// A member's next step, for the nodes that have an older map or none.
    #[serde(deserialize_with = "if_understood")]
    pub step: Option<NextStep>,
}

/// Reads a value that a later release may have extended, without failing the message around it.
pub fn if_understood<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    input: D,
) -> Result<Option<T>, D::Error> {
    serde_json::Value::deserialize(input).map(|value| serde_json::from_value(value).ok())
}

/// What one node knows.
#[derive(Debug, Clone)]
struct Knowledge {
    me: NodeId,
    /// The URL of this node's HTTP API.
    url: String,
    /// The nodes that gossip has found, including this one. Empty until gossip has started.
    live: LiveNodes,
    /// This node's latest metadata, which may be from before its start. Empty on a new node.
    metadata: Arc<ClusterMetadata>,
    voters: BTreeSet<NodeId>,
    has_lease: bool,
    reports: Reports,
    /// The live leaders that this node cannot forward to.
    unreachable_leaders: BTreeSet<NodeId>,
    /// `cluster.expect`.
    expect: usize,
    /// The seeds that do not answer.
    silent_seeds: Vec<String>,
    /// Why the founders' data cannot be combined.
    conflict: Option<String>,
    /// The gossip address of a running node whose release is refused.
    older_release: Option<SocketAddr>,
    /// The cluster's feature level, if it has yet to be raised.
    old_level: Option<Level>,
    /// How long the lease, the live nodes and the partitions without a leader have stayed the same.
    unchanged_for: Duration,
    /// The time within which an election or a join ends, and gossip notices a failure.
    patience: Duration,
}

impl Knowledge {
    fn map(&self) -> &ClusterMap {
        &self.metadata.map
    }

    fn is_overdue(&self) -> bool {
        self.unchanged_for >= self.patience
    }

    fn is_settled(&self) -> bool {
        self.unchanged_for >= SETTLED_AFTER
    }

    /// The names of these nodes, sorted.
    fn names(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        let name = |node| self.live.get(&node).map_or(self.map().name_of(node), |it| it.name.as_str().into());
        let names: BTreeSet<Cow<'_, str>> = nodes.into_iter().map(name).collect();
        names.into_iter().map(Cow::into_owned).collect()
    }

    fn trouble(&self, node: NodeId) -> Option<&Trouble> {
        self.live.get(&node)?.trouble.as_ref()
    }

    /// Whether waiting for a node cannot help, because the node was replaced or has restarted without its identity.
    fn is_lost(&self, node: NodeId) -> bool {
        self.map().members.get(&node).is_none_or(|member| is_displaced(member, &self.live))
    }

    /// The live nodes that have metadata of this node's cluster, or of any cluster if this node has joined none.
    fn live_members(&self) -> impl Iterator<Item = &Announcement> {
        let own = self.live.get(&self.me).and_then(|own| own.join_promise).map(|promise| promise.cluster);
        self.live.values().filter(move |node| {
            node.claim.lineage.is_some()
                && own.is_none_or(|own| node.join_promise.is_some_and(|it| it.cluster == own))
        })
    }
}

/// Whether a member's process has ended, and a process with the same name but another identity runs at its address. A
/// namesake at another address proves nothing about the member's disk.
pub fn is_displaced(member: &Member, live: &LiveNodes) -> bool {
    !live.contains_key(&member.id)
        && live.values().any(|node| node.name == member.name && node.endpoints.rpc == member.endpoints.rpc)
}

/// The next step, or none if the cluster is fully available and no node needs the operator.
fn decide(known: &Knowledge) -> Option<NextStep> {
    let has_cluster = known.map().has_formed() || known.live_members().next().is_some();
    let step = if known.has_lease {
        partitions::decide(known)?
    } else if has_cluster && !known.live.is_empty() {
        quorum::decide(known)
    } else {
        forming::decide(known)
    };
    Some(upgrade::instead_of(&step, known).unwrap_or(step))
}

/// Quotes a word for a POSIX shell, if that is necessary.
pub fn quoted(word: &str) -> Cow<'_, str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"%+,-./:=@_".contains(&byte);
    if !word.is_empty() && word.bytes().all(is_plain) {
        return word.into();
    }
    format!("'{}'", word.replace('\'', r"'\''")).into()
}
