//! What replication needs from this node's disk. `persistence` imports replication, so the dependency goes through a
//! trait.

use std::path::PathBuf;
use std::sync::Arc;

use hypercache_persistence_files::Log;
use hypercache_store::Store;

/// The node's WAL and data directory. Each `Option` is `None` while the node persists nothing.
pub trait LocalStorage: Send + Sync {
    fn wal(&self) -> Option<&Arc<Log>>;

    /// Whether the WAL or the snapshots cannot be written.
    fn is_failing(&self) -> bool;

    /// Whether a write or an fsync of the WAL hangs.
    fn is_stalled(&self) -> bool;

    /// Why the disk fails or stalls, if it does.
    fn disk_error(&self) -> Option<String>;

    /// Whether a write to this store can meet its persistence settings now.
    fn can_persist(&self, store: &Store) -> bool;

    /// Preserves the data on disk before a full sync replaces it. Returns the directory that holds it.
    fn set_aside(&self) -> Option<Result<PathBuf, String>>;
}
