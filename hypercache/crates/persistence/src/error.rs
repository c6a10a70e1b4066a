//! Why a data directory cannot be opened.

use std::io;
use std::path::PathBuf;

use hypercache_config::RecoverTo;
use hypercache_persistence_files::log::read;
use hypercache_persistence_files::manifest::ManifestError;
use thiserror::Error;

use crate::SnapshotError;

/// Why recovery failed.
#[derive(Debug, Error)]
pub enum RecoveryError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    Log(#[from] read::ReadError),
    /// A file is corrupt, and recovery is strict.
    #[error(
        "{path} is corrupt at byte {offset}: {reason}. No files were changed. To start with the intact \
         data, back up the data directory and use --recovery repair"
    )]
    Damaged { path: PathBuf, offset: u64, reason: String },
    /// The recovery target is older than the data on disk.
    #[error("cannot restore store {store} to {moment}: the oldest data on disk is more recent")]
    TooEarly { store: String, moment: RecoverTo },
    /// A definition has changed since the recovery target, and cannot be changed back.
    #[error("cannot restore {subject} to {moment}: the state before a later change is no longer on disk")]
    Forgotten { subject: String, moment: RecoverTo },
    /// The cluster metadata cannot go back to the recovery target.
    #[error("cannot restore the cluster's stores and function libraries to {moment}: {reason}")]
    ClusterStores { moment: RecoverTo, reason: String },
    /// The files that recovery would replace cannot be preserved.
    #[error("cannot set the data files aside in {path}: {error}. No data was discarded")]
    SetAside { path: PathBuf, error: io::Error },
    /// The recovery target means something else on each replica.
    #[error(
        "record numbers differ between the nodes of a cluster; give --recover-to the same time on every node. No files were changed"
    )]
    RecordInCluster,
    /// The data can neither fit into the process nor be evicted.
    #[error(
        "the data needs about {needed_mb}MB of memory, but the limit is {limit}, and too few keys can be evicted. \
         Raise that limit to this size, or to {recommended_mb}MB to leave room for writes. No files were changed"
    )]
    Memory { needed_mb: u64, recommended_mb: u64, limit: String },
    /// A persisted store cannot be created.
    #[error("store {store}: {reason}")]
    Store { store: String, reason: String },
    #[error("WAL replay panicked; see the node's log")]
    Panicked,
    /// The function libraries cannot be loaded or persisted.
    #[error("function libraries: {0}")]
    Functions(String),
    /// The snapshots that must follow a point-in-time recovery failed.
    #[error("cannot write snapshots of the restored data: {0}")]
    Snapshot(#[from] SnapshotError),
}
