//! The interface for requests between nodes.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hypercache_base::named_enum;
use hypercache_telemetry::TraceContext;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::runtime::Handle;

use crate::NodeId;
use crate::host::RoamingTasks;
use crate::refusal::Refusal;

/// Why a request failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// The request did not reach the node, so it is safe to retry there or elsewhere.
    #[error("node {} is unreachable", .0.name())]
    Unreachable(NodeId),
    /// The request was sent, and its outcome is unknown.
    #[error("node {} did not respond", .0.name())]
    Lost(NodeId),
    /// The node refused the request.
    #[error("{0}")]
    Refused(Refusal),
}

named_enum! {
    /// The kind of a request. Each kind has one handler.
    #[derive(Hash)]
    #[repr(u8)]
    pub enum Kind as word {
        /// A Raft message.
        Meta(1) = "meta",
        /// Client commands, forwarded to the leader of their keys.
        Forward(2) = "forward",
        /// Pub/Sub messages.
        Publish(3) = "publish",
        /// An invitation to form or join a cluster.
        Join(4) = "join",
        /// A lease request.
        Lease(5) = "lease",
        /// Waits until a node has updated its stores to a metadata version.
        Follow(6) = "follow",
        /// The number of keys that a node holds, for `INFO`.
        Census(7) = "census",
        /// A node's memory report, or a reservation for a large write.
        Memory(55) = "memory",
        /// A partition's writes, for a replica.
        Replicate(16) = "replicate",
        /// A full sync.
        Copy(17) = "copy",
        /// A partition image or a node's limits, for a backup or a restore.
        Backup(18) = "backup",
        /// Keys for a shadow store, or a node's memory usage.
        Reshard(19) = "migrate",
        /// A node's statistics or diagnostics.
        Survey(45) = "survey",
        /// The secret with which keys are hashed in logs and spans.
        KeyHash(46) = "key_hash",
        /// A request for read leases, or a revocation.
        ReadLease(20) = "read_lease",
        /// The keys that clients have read from a replica.
        Accesses(21) = "accesses",
        /// A node's wall clock and cluster time.
        Clock(8) = "clock",
        /// The changes of a node's subscriber counts.
        Subscribers(9) = "subscribers",
        /// A node's WAL position, for a voter to record.
        Progress(31) = "progress",
    }
}

impl Kind {
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }

    /// The kind's position in `ALL`.
    pub(crate) fn index(self) -> usize {
        Self::ALL.iter().position(|known| *known == self).unwrap_or(0)
    }

    /// The lane that carries requests of this kind.
    pub fn lane(self) -> Lane {
        match self {
            Self::Meta
            | Self::Join
            | Self::Lease
            | Self::Follow
            | Self::Census
            | Self::Memory
            | Self::ReadLease
            | Self::Clock
            | Self::Subscribers
            | Self::Progress
            | Self::KeyHash => Lane::Control,
            Self::Forward | Self::Publish => Lane::Data,
            Self::Replicate => Lane::Replication,
            Self::Copy | Self::Backup | Self::Reshard | Self::Survey | Self::Accesses => Lane::Bulk,
        }
    }
}

named_enum! {
    /// A class of traffic. Each has its own connections, so that one cannot delay another.
    #[derive(PartialOrd, Ord, Serialize, Deserialize)]
    pub enum Lane as word {
        /// Urgent messages: heartbeats, votes and metadata changes.
        Control = "control",
        /// Client commands.
        Data = "data",
        /// The replication that replies to writes wait for.
        Replication = "replication",
        /// Large transfers that no client waits for.
        Bulk = "bulk",
    }
}

impl Lane {
    /// Whether the lane's request rate follows the clients' request rate.
    pub fn is_hot(self) -> bool {
        matches!(self, Self::Data | Self::Replication)
    }
}

#[derive(Debug, Clone)]
pub struct Request {
    pub kind: Kind,
    pub body: Bytes,
    /// The timeout.
    pub deadline: Duration,
    /// The parent span.
    pub trace: Option<TraceContext>,
}

impl Request {
    /// A request without a parent span.
    pub fn new(kind: Kind, body: impl Into<Bytes>, deadline: Duration) -> Self {
        Self { kind, body: body.into(), deadline, trace: None }
    }

    /// A request with a JSON body. The keys of any map in `message` must be strings or numbers.
    pub fn json(kind: Kind, message: &impl Serialize, deadline: Duration) -> Self {
        Self::new(kind, serde_json::to_vec(message).expect("JSON can hold every message"), deadline)
    }
}

/// A pending response.
pub type Answer<E> = Pin<Box<dyn Future<Output = Result<Bytes, E>> + Send>>;

/// Sends requests to other nodes. Requests may be reordered; a caller that needs an order must wait for each response.
pub trait Peers: Debug + Send + Sync {
    /// Sends a request. The future may be awaited on any runtime, or dropped to cancel. On the data lane,
    /// the calling runtime does the I/O, so it must not block while it waits.
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError>;

    /// Lets these tasks do the I/O of the replication lane. Call it before that lane's first request.
    fn replicate_on(&self, _tasks: &Arc<RoamingTasks>) {}
}

/// Handles the requests of one kind.
pub trait RespondShared: Send + Sync {
    /// Starts to handle a request. This call and its future run on the cluster's runtime or on `home`, and must not
    /// block.
    fn respond(self: Arc<Self>, from: NodeId, request: Request) -> Answer<Refusal>;

    /// The runtime that should serve a new connection for this kind of request. None selects the cluster's runtime.
    fn home(&self, _from: NodeId, _kind: Kind) -> Option<Handle> {
        None
    }

    /// Whether there is memory for a request that is still arriving. If not, it is refused with `Reason::NoMemory`.
    fn can_receive(&self, _kind: Kind, _bytes: usize) -> bool {
        true
    }
}

/// A simpler form of [`RespondShared`], for a handler whose callers treat all refusals alike.
pub trait Respond: Send + Sync {
    /// See [`RespondShared::respond`]. An error is the text of a refusal.
    fn respond(&self, from: NodeId, request: Request) -> Answer<String>;
}

impl<T: Respond> RespondShared for T {
    fn respond(self: Arc<Self>, from: NodeId, request: Request) -> Answer<Refusal> {
        let answer = Respond::respond(&*self, from, request);
        Box::pin(async move { Ok(answer.await?) })
    }
}
