//! Imports Redis or Valkey data into a data directory, and exports one to an RDB file. No node may be using the
//! directory.

mod capacity;
mod databases;
mod emptied;
mod export;
mod go_back;
mod import;
mod one_store;
mod placeholders;
mod replayed;
mod replayer;
mod save;
mod staging;
mod stopped;

use std::io;
use std::path::PathBuf;

pub use export::export;
pub use go_back::{GoBackError, GoneBack, go_back};
use hypercache_base::memory_policy::fit;
use hypercache_base::memory_policy::fit::Needed;
use hypercache_command::ReplyError;
use hypercache_command_engine::replay::ReplayError;
use hypercache_config::ProcessLimit;
use hypercache_persistence::SnapshotError;
use hypercache_persistence_files::redis_files;
use hypercache_store::lifecycle::Refusal;
pub use import::{ImportOptions, import_with};
pub use one_store::import_into;
pub use replayed::{limit_memory, replay_in_memory};
pub use replayer::Replayer;
pub use save::Saver;
pub(crate) use stopped::cluster_partitions;
use thiserror::Error;

use crate::NodeError;

/// Why an import or an export failed.
#[derive(Debug, Error)]
pub enum TransferError {
    /// The temporary node cannot be built, or cannot load its data.
    #[error(transparent)]
    Node(#[from] NodeError),
    #[error("{0}: the data directory already contains data; choose an empty one with --data-dir")]
    Occupied(PathBuf),
    /// The directory belongs to a cluster, which would overwrite or ignore the keys.
    #[error(
        "{0}: the data directory belongs to a cluster member; start the cluster and run `hypercache import FILE \
         --url URL`. Nothing was changed"
    )]
    Member(PathBuf),
    /// The cluster metadata or the function libraries cannot be read.
    #[error("{0}")]
    Unreadable(String),
    #[error("{0}. Nothing was changed")]
    Refused(String),
    #[error("{0}: the data directory contains no data")]
    Empty(PathBuf),
    #[error("the data directory has no persistent store {0}")]
    NoStore(String),
    /// The imported data would be lost, because the store is not persistent.
    #[error("store {0} has persistence disabled; enable it, for example with --persistence aof+snapshot")]
    NotPersistent(String),
    #[error(transparent)]
    Files(#[from] redis_files::ReadError),
    #[error("{0}: no data to import")]
    Nothing(PathBuf),
    #[error(
        "cannot replay a command from the append-only file: {0}; import an RDB file of the source instead"
    )]
    Command(#[from] ReplayError),
    /// An append-only file ends in the middle of a command.
    #[error("{0}; use --allow-partial to import the commands before it. Nothing was changed")]
    Truncated(redis_files::Torn),
    #[error("{}. Nothing was changed", fit::shortfall("the node", &format!("about {}", .needed), &format!("the memory limit is {}", .limit)))]
    Memory { limit: ProcessLimit, needed: Needed },
    #[error("cannot write a key: {0}")]
    Keyspace(ReplyError),
    #[error("cannot create a store for database {database}: {refusal}")]
    Store { database: u32, refusal: Refusal },
    #[error("cannot load a function library: {0}")]
    Function(ReplyError),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error("{path}: {error}")]
    Target { path: PathBuf, error: io::Error },
}

/// The result of an import or an export.
#[derive(Debug, Default)]
pub struct Transfer {
    /// Keys that were transferred.
    pub keys: u64,
    /// Keys that were skipped because they had expired.
    pub expired: u64,
    pub functions: u64,
    /// AOF commands that were replayed.
    pub commands: u64,
    /// The items that were skipped, each with the reason.
    pub left_out: Vec<String>,
    /// Anything else that the operator should know.
    pub warnings: Vec<String>,
}
