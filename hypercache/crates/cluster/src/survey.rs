//! Sends a query to every node of the cluster, and collects the replies and the names of the missing nodes.
//!
//! To add a query, implement `Query`, register it in `node::surveys`, and call `Scope::ask`. The node that serves the
//! client checks its permissions; the other nodes trust that node.

mod asking;
mod responder;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hypercache_resp::ReplyWriter;
pub use responder::Responder;
use serde::Serialize;
use serde::de::DeserializeOwned;
use thiserror::Error;

use crate::map::MemberStatus;
use crate::peers::Kind;
use crate::survey::asking::ask_targets;
use crate::{Cluster, NodeId, Peers};

/// How long a node may take to reply.
pub const TIMEOUT: Duration = Duration::from_secs(2);

/// A request that each node answers from its own state. Queries and replies travel as JSON.
pub trait Query: Clone + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Identifies the query between nodes. A node that does not know the name is reported as missing.
    const NAME: &'static str;
    /// The request kind, which selects the connection.
    const KIND: Kind = Kind::Survey;
    /// Whether `answer` may wait for locks. Otherwise this node answers its own query without another thread.
    const BLOCKS: bool = true;
    /// The state that the query reads.
    type Source: Send + Sync + 'static;
    /// One node's reply.
    type Reply: Serialize + DeserializeOwned + Send + 'static;

    /// Returns this node's reply, or the reason why it has none.
    fn answer(&self, source: &Self::Source) -> Result<Self::Reply, String>;

    /// The body of the request, as `Responder` reads it. A query with its own request kind overrides
    /// this method and `KIND`. The handler of that kind then answers with `encode_answer`.
    fn body(&self) -> Result<Bytes, String> {
        encode(&(Self::NAME, self))
    }

    /// This node's reply, for another node.
    fn encode_answer(&self, source: &Self::Source) -> Result<Bytes, String> {
        encode(&self.answer(source)?)
    }
}

/// A node that gave no reply.
#[derive(Debug, Clone, Serialize)]
pub struct Missing {
    pub node: String,
    pub reason: Absence,
}

/// Why a node gave no reply.
#[derive(Debug, Clone, PartialEq, Eq, Error, Serialize)]
#[serde(into = "String")]
pub enum Absence {
    /// The member is marked down.
    #[error("down")]
    Down,
    /// The node does not know the query.
    #[error("{}", crate::refusal::OLDER_VERSION)]
    OlderVersion,
    #[error("{0}")]
    Other(String),
}

impl From<String> for Absence {
    fn from(text: String) -> Self {
        Self::Other(text)
    }
}

impl From<Absence> for String {
    fn from(absence: Absence) -> Self {
        absence.to_string()
    }
}

/// The result of a query.
#[derive(Debug)]
pub struct Survey<R> {
    /// Node names and replies: this node first, then by name.
    pub replies: Vec<(String, R)>,
    /// The nodes in scope that have no reply.
    pub missing: Vec<Missing>,
}

/// The filter names a node that is not a member.
#[derive(Debug, Error)]
#[error("no such node; existing nodes: {0}")]
pub struct UnknownNode(String);

enum Target {
    Local,
    Peer(Arc<dyn Peers>, NodeId),
    /// The node is not asked, for this reason.
    Unavailable(Absence),
}

/// The nodes to ask.
pub struct Scope(Vec<(String, Target)>);

impl Scope {
    /// This node and all other members of its cluster.
    pub fn all(own_name: &str, cluster: Option<&Cluster>) -> Self {
        let mut targets = vec![(own_name.to_owned(), Target::Local)];
        let Some(cluster) = cluster else { return Self(targets) };
        let status = cluster.status();
        for member in status.metadata.map.members.values().filter(|member| member.id != status.me) {
            let target = if member.standing == MemberStatus::Down {
                Target::Unavailable(Absence::Down)
            } else {
                Target::Peer(cluster.peers(), member.id)
            };
            targets.push((member.name.clone(), target));
        }
        targets[1..].sort_by(|left, right| left.0.cmp(&right.0));
        Self(targets)
    }

    /// Narrows the scope to one node, if a name is given.
    pub fn filter(mut self, node: Option<&str>) -> Result<Self, UnknownNode> {
        let Some(node) = node else { return Ok(self) };
        let names: Vec<&str> = self.0.iter().map(|(name, _)| name.as_str()).collect();
        if !names.contains(&node) {
            return Err(UnknownNode(names.join(", ")));
        }
        self.0.retain(|(name, _)| name == node);
        Ok(self)
    }

    /// Asks the nodes concurrently. `source` is this node's state.
    pub async fn ask<Q: Query>(self, query: Q, source: Arc<Q::Source>) -> Survey<Q::Reply> {
        let (names, targets): (Vec<_>, Vec<_>) = self.0.into_iter().unzip();
        let outcomes = ask_targets(targets, query, source, TIMEOUT).await;
        let mut survey = Survey { replies: Vec::new(), missing: Vec::new() };
        for (node, outcome) in names.into_iter().zip(outcomes) {
            match outcome {
                Ok(reply) => survey.replies.push((node, reply)),
                Err(reason) => survey.missing.push(Missing { node, reason }),
            }
        }
        survey
    }
}

/// Asks these members concurrently. Returns each one's reply, or the reason why it has none.
pub async fn ask_members<Q: Query>(
    cluster: &Cluster,
    members: Vec<NodeId>,
    (query, source): (&Q, &Arc<Q::Source>),
    timeout: Duration,
) -> Vec<(NodeId, Result<Q::Reply, Absence>)> {
    let target =
        |&id: &NodeId| if id == cluster.me() { Target::Local } else { Target::Peer(cluster.peers(), id) };
    let targets = members.iter().map(target).collect();
    members.into_iter().zip(ask_targets(targets, query.clone(), Arc::clone(source), timeout).await).collect()
}

/// Encodes a query or a reply.
pub fn encode(message: &impl Serialize) -> Result<Bytes, String> {
    serde_json::to_vec(message).map(Bytes::from).map_err(|error| error.to_string())
}

/// Runs `work` on a thread that serves no connections.
async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    tokio::task::spawn_blocking(work).await.map_err(|_| "internal error; see the node's log")?
}

/// The missing nodes as text, for an error message.
pub fn describe(missing: &[Missing]) -> String {
    let nodes: Vec<_> = missing.iter().map(|Missing { node, reason }| format!("{node} ({reason})")).collect();
    format!("no reply from {}", nodes.join(", "))
}

/// Writes the `missing-nodes` entry of a RESP map, if a node is missing.
pub fn write_missing(missing: &[Missing], reply: &mut ReplyWriter) {
    if missing.is_empty() {
        return;
    }
    reply.field("missing-nodes").map(missing.len());
    for Missing { node, reason } in missing {
        reply.bulk(node);
        reply.bulk(reason.to_string());
    }
}
