//! Keeps the search indexes in step with their stores, and runs the commands that read them.
//!
//! The `search` crate has the indexes themselves. See `docs/design/search.md`.

mod aggregation;
mod catalog;
mod cursors;
mod indexer;
mod live;
mod metrics;
mod page;
mod query;
mod shards;

pub use catalog::{are_built, take_idle};
use hypercache_base::budget::Refused;
use hypercache_resp::Args;
use hypercache_resp::reply::Cut;
pub use indexer::Indexer;
pub use metrics::export_metrics;
pub use query::{Query, merge};

/// The index that a search command names.
pub fn index_name(args: Args<'_>) -> Option<&[u8]> {
    args.get(if args.get(0)?.eq_ignore_ascii_case(b"FT.CURSOR") { 2 } else { 1 })
}

/// Why a command on an index has failed.
#[derive(Debug, Clone, PartialEq)]
pub enum Failure {
    NoIndex,
    /// The text of an error in the request.
    Invalid(String),
    /// As `Invalid`, but the text may repeat a part of the query.
    Query(String),
    /// `progress` is below 1 if the index is still being built.
    Timeout {
        progress: f64,
    },
    /// The index cannot be built further.
    NoMemory,
    /// A long search keeps the index from being updated.
    InUse,
    /// The client has disconnected.
    Abandoned,
    NotLed,
    /// The compressed value of this key, which belongs in the index, cannot be read.
    Damaged(Box<[u8]>),
    Reply(Cut),
    /// The results of a search or the rows of an aggregation do not fit in memory.
    Refused(Refused),
    /// Another node has sent a malformed part.
    Unreadable,
}

impl From<hypercache_search::Error> for Failure {
    fn from(error: hypercache_search::Error) -> Self {
        Self::Query(error.to_string())
    }
}
