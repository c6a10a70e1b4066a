//! How a node asks another for something.

use std::fmt::Debug;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hypercache_telemetry::TraceContext;
use serde::Deserialize;
use serde::Serialize;
use thiserror::Error;
use tokio::runtime::Handle;

use crate::NodeId;

/// Why there is no answer.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum CallError {
    /// The request has not reached the other node: it may be sent again, or to another one.
    #[error("node {} is unreachable", .0.name())]
    Unreachable(NodeId),
    /// The request was sent, and nobody knows what became of it.
    #[error("node {} did not respond", .0.name())]
    Lost(NodeId),
    /// The other node will not do it.
    #[error("{0}")]
    Refused(String),
}

/// What a request is about; each kind has one who answers it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Kind {
    /// The consensus of the meta group.
    Meta = 1,
    /// Requests of clients, for who has their keys.
    Forward = 2,
    /// Messages that were published.
    Publish = 3,
    /// Which cluster a node is to belong to.
    Join = 4,
    /// Up to when a node may answer for its keys.
    Lease = 5,
    /// Whether a node's stores are as agreed.
    Follow = 6,
    /// The number of keys that a node holds, for `INFO`. Needs feature level 3.
    Census = 7,
    /// A node's memory report, or a reservation for a large write. Needs `features::MEMORY_LIMITS`.
    Memory = 55,
    /// A node's statistics or diagnostics. Needs `features::CLUSTER_TELEMETRY`.
    Survey = 45,
    /// The secret with which keys are hashed in logs and spans. Needs `features::CLUSTER_TELEMETRY`.
    KeyHash = 46,
    /// What has changed in a partition, for who has a copy.
    Replicate = 16,
    /// A copy of a partition.
    Copy = 17,
    /// A partition image or a node's limits, for a backup or a restore. Needs feature level 2.
    Backup = 18,
    /// Keys for a shadow store, or a node's memory usage. Needs `features::PLACEMENT_GROUPS`.
    Migrate = 19,
}

impl Kind {
    /// Every one.
    pub const ALL: [Self; 14] = [
        Self::Meta,
        Self::Forward,
        Self::Publish,
        Self::Join,
        Self::Lease,
        Self::Follow,
        Self::Census,
        Self::Memory,
        Self::Replicate,
        Self::Copy,
        Self::Backup,
        Self::Migrate,
        Self::Survey,
        Self::KeyHash,
    ];

    /// The one of a number.
    pub fn from_number(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| *kind as u8 == number)
    }

    /// The word for it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Forward => "forward",
            Self::Publish => "publish",
            Self::Join => "join",
            Self::Lease => "lease",
            Self::Follow => "follow",
            Self::Census => "census",
            Self::Memory => "memory",
            Self::Survey => "survey",
            Self::KeyHash => "key_hash",
            Self::Replicate => "replicate",
            Self::Copy => "copy",
            Self::Backup => "backup",
            Self::Migrate => "migrate",
        }
    }

    /// The way that its requests take.
    pub fn lane(self) -> Lane {
        match self {
            Self::Meta
            | Self::Join
            | Self::Lease
            | Self::Follow
            | Self::Census
            | Self::Memory
            | Self::KeyHash => Lane::Control,
            Self::Forward | Self::Publish => Lane::Data,
            Self::Replicate => Lane::Replication,
            Self::Copy | Self::Backup | Self::Migrate | Self::Survey => Lane::Bulk,
        }
    }
}

/// Ways to another node, each with a connection of its own, so that one kind of request does not hold up another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lane {
    /// What must not wait: signs of life, votes, changes of the map.
    Control,
    /// What clients ask for.
    Data,
    /// What replies to writes wait for.
    Replication,
    /// What is large and nobody waits for.
    Bulk,
}

impl Lane {
    /// Every one.
    pub const ALL: [Self; 4] = [Self::Control, Self::Data, Self::Replication, Self::Bulk];

    /// Whether its requests come with those of clients, and as often.
    pub fn is_hot(self) -> bool {
        matches!(self, Self::Data | Self::Replication)
    }

    /// The word for it.
    pub fn word(self) -> &'static str {
        match self {
            Self::Control => "control",
            Self::Data => "data",
            Self::Replication => "replication",
            Self::Bulk => "bulk",
        }
    }
}

/// A request on its way to another node.
#[derive(Debug, Clone)]
pub struct Request {
    /// What it is about.
    pub kind: Kind,
    /// What `kind` makes of it.
    pub body: Bytes,
    /// After this time there is no use in an answer.
    pub deadline: Duration,
    /// The span that it is a part of.
    pub trace: Option<TraceContext>,
}

/// An answer that comes later.
pub type Answer<E> = Pin<Box<dyn Future<Output = Result<Bytes, E>> + Send>>;

/// Asks other nodes. Requests to one node overtake each other: whoever needs an order waits for the answer.
pub trait Peers: Debug + Send + Sync {
    /// Sends a request. The future may be awaited on any runtime, and may be given up. What clients wait for (`Lane::is_hot`) is written, and its
    /// answer read, by the runtime that this is called on, which must not be blocked for it.
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError>;
}

/// Answers the requests of one kind. An error, in words, refuses the request.
pub trait Respond: Send + Sync {
    /// Takes a request in. This and the future run on the cluster's runtime or at `home`, and must not block.
    fn respond(&self, from: NodeId, request: Request) -> Answer<String>;

    /// The runtime on which one more connection of a node with requests of this kind is best read and written; none: the cluster's.
    fn home(&self, _from: NodeId, _kind: Kind) -> Option<Handle> {
        None
    }

    /// Whether there is memory for a request that is still arriving. If not, it is refused with `wire::TOO_LARGE`.
    fn can_receive(&self, _kind: Kind, _bytes: usize) -> bool {
        true
    }
}

/// A handler that passes its own `Arc` to the tasks it spawns. Other crates implement this trait because the
/// orphan rule keeps them from implementing [`Respond`] for `Arc<T>`.
pub trait RespondShared: Send + Sync {
    /// See [`Respond::respond`].
    fn respond(self: &Arc<Self>, from: NodeId, request: Request) -> Answer<String>;

    /// See [`Respond::home`].
    fn home(&self, from: NodeId, kind: Kind) -> Option<Handle>;

    /// See [`Respond::can_receive`].
    fn can_receive(&self, _kind: Kind, _bytes: usize) -> bool {
        true
    }
}

impl<T: RespondShared> Respond for Arc<T> {
    fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        T::respond(self, from, request)
    }

    fn home(&self, from: NodeId, kind: Kind) -> Option<Handle> {
        T::home(self, from, kind)
    }

    fn can_receive(&self, kind: Kind, bytes: usize) -> bool {
        T::can_receive(self, kind, bytes)
    }
}
