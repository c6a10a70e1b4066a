//! What replication needs from this node's disk. `recovery` imports replication, so the dependency goes through a trait.

use std::path::PathBuf;
use std::sync::Arc;

use crate::persistence::Log;

/// The node's WAL and data directory. Both methods return `None` while the node persists nothing.
pub trait LocalStorage: Send + Sync {
    /// The WAL.
    fn wal(&self) -> Option<&Arc<Log>>;

    /// Preserves the data on disk before a full sync replaces it. Returns the directory that holds it.
    fn set_aside(&self) -> Option<Result<PathBuf, String>>;
}
