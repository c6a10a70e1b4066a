//! Online backups: point-in-time images of partitions, the archives that are made of them, and the schedule.
//!
//! The node that the operator has connected to asks each partition's leader for its image (`rpc`) and passes the bytes
//! on, so the operator needs to reach only one node.

mod capacity;
mod capture;
pub mod destination;
pub mod download;
mod key_reader;
pub mod listing;
mod outbox;
pub mod retention;
pub mod retry;
pub mod rpc;
pub mod scheduler;
pub mod upload;

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
pub use capacity::{ReadSettings, capacity, catalog};
use hypercache_cluster::map::PartitionId;
use hypercache_cluster::{Cluster, View};
use hypercache_config::PlacementGroup;
use hypercache_persistence::durability::Durability;
use hypercache_store::Registry;
pub use key_reader::{Batch, KeyReader};
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::mpsc;

/// Why a partition's image is unavailable or incomplete. A later attempt may succeed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ImageError {
    /// A shard supports one capture at a time.
    #[error("{}", hypercache_cluster::refusal::CAPTURING)]
    Busy,
    #[error("{0}")]
    Failed(String),
}

impl ImageError {
    fn failed(reason: impl ToString) -> Self {
        Self::Failed(reason.to_string())
    }
}

/// Why no node can be asked for a partition's image.
#[derive(Debug, Clone, Copy, Error)]
pub enum OpenError {
    #[error("no partition {0}")]
    Unknown(PartitionId),
    #[error("the partition has no leader")]
    NoLeader,
}

/// The frames of an image (`persistence_files::backup::frame`), cut into pages. An empty page follows the last one. Dropping
/// the receiver ends the capture.
pub type Pages = mpsc::Receiver<Result<Bytes, ImageError>>;

/// How a capture competes with clients for the CPU.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Priority {
    /// An operator waits for the capture.
    #[default]
    Normal,
    /// The capture yields between steps.
    Background,
}

/// The data of this node.
#[derive(Clone)]
pub struct Source {
    pub registry: Arc<Registry>,
    /// Knows which writes are committed.
    pub durability: Arc<Durability>,
    /// The partition map and the lease; none on a standalone node.
    pub view: Option<Arc<View>>,
    /// The directory in which pages are spooled for a slow reader.
    pub data_dir: PathBuf,
}

impl Source {
    /// Begins to read a partition from its leader. With `only`, the image has just the store of that name.
    pub fn open(
        &self,
        cluster: Option<&Cluster>,
        id: PartitionId,
        only: Option<String>,
        priority: Priority,
    ) -> Result<Pages, OpenError> {
        let Some(cluster) = cluster else {
            let is_only_partition = (id.group, id.number) == (PlacementGroup::sharded(1), 0);
            return is_only_partition.then(|| self.capture(id, only, priority)).ok_or(OpenError::Unknown(id));
        };
        match cluster.view().map().get(id).ok_or(OpenError::Unknown(id))?.leader {
            None => Err(OpenError::NoLeader),
            Some(leader) if leader == cluster.me() => Ok(self.capture(id, only, priority)),
            Some(leader) => Ok(rpc::fetch(cluster.peers(), leader, id, only, priority)),
        }
    }
}
