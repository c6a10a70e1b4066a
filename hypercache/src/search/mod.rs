//! Keeps the search indexes in step with their stores, and runs `FT.SEARCH` and `FT.INFO` on them.
//!
//! The `search` crate has the indexes themselves. See `docs/design/search.md`.

mod catalog;
mod indexer;
mod live;
mod metrics;
mod page;
mod query;
mod shards;

pub use indexer::Indexer;
pub use metrics::export_metrics;
pub use query::Query;
pub use query::merge;

use crate::resp::reply::Cut;

/// Why a command on an index has failed.
#[derive(Debug, Clone, PartialEq)]
pub enum Failure {
    NoIndex,
    /// The text of an error in the request.
    Invalid(String),
    /// `progress` is below 1 if the index is still being built.
    Timeout {
        progress: f64,
    },
    /// The index cannot be built further.
    NoMemory,
    /// A long search keeps the index from being updated.
    InUse,
    /// The client has gone.
    Abandoned,
    NotLed,
    /// The compressed value of this key, which belongs in the index, cannot be read.
    Damaged(Box<[u8]>),
    Reply(Cut),
    /// Another node has sent a malformed part.
    Unreadable,
}
