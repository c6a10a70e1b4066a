//! Backup archives: the stores, keys and function libraries of a cluster or a standalone node in one file.
//!
//! An archive does not depend on the number of nodes, the partitions or the replication factor. `frame` describes its
//! layout.

pub mod catalog;
mod destination;
pub mod frame;
pub mod inventory;
mod key;
mod output;
mod read;
mod redis;
#[cfg(test)]
mod tests;
mod write;

pub use catalog::{Catalog, StoreInfo};
pub use destination::{Confined, Destination};
pub use key::Key;
pub use output::{Output, OutputFile};
pub use read::{ArchiveFile, GZIP_MAGIC, ZSTD_MAGIC, verify_checksums};
pub use redis::RdbFile;
pub use write::ArchiveWriter;

/// Receives a key and the index of its store. An error ends the scan.
pub type Visit<'a> = &'a mut dyn FnMut(usize, Key<'_>) -> Result<(), String>;

/// What a dataset holds besides its keys.
#[derive(Debug, Default)]
pub struct Contents {
    /// The stores, in index order.
    pub stores: Vec<StoreInfo>,
    /// The source code of each function library.
    pub libraries: Vec<Vec<u8>>,
    /// Keys that cannot be read, each with the reason.
    pub skipped: Vec<String>,
    /// Anything else that the operator should know.
    pub warnings: Vec<String>,
    /// Describes the incomplete end of an append-only file, if there is one.
    pub truncation: Option<String>,
    /// As in `Catalog`.
    pub fullest_node: Option<catalog::NodeMemory>,
    pub settings: catalog::Settings,
}

/// Data that can be restored into a running node. It can be scanned more than once.
pub trait Dataset {
    /// Visits every key. Fails if the data is unreadable or corrupt, or if `visit` fails.
    fn scan(&mut self, visit: Visit<'_>) -> Result<Contents, String>;
}
