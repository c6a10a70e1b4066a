//! The link's progress. The node that owns the link updates it, and the other nodes of a cluster query that node.

use std::collections::BTreeSet;

use hypercache_cluster::survey::Query;
use hypercache_config::words;
use hypercache_data::rdb::Loss;
use serde::{Deserialize, Serialize};

use crate::follower::Follower;

words! {
    /// What the link is doing. All names but `stopped` and `held` are those of Redis's `ROLE`.
    #[derive(Default, Serialize, Deserialize)]
    pub enum Phase {
        /// The link waits for the next attempt.
        #[default]
        Connect = "connect",
        /// The link connects, or waits for the reply to `PSYNC`.
        Connecting = "connecting",
        /// The link receives or loads the RDB file.
        Sync = "sync",
        /// The link applies the stream.
        Connected = "connected",
        /// The link has received something that it cannot apply.
        Stopped = "stopped",
        /// The link has refused a full sync, because the primary has lost its data.
        Held = "held",
    }
}

impl Phase {
    /// Whether the link makes no further attempt by itself.
    pub fn needs_operator(self) -> bool {
        matches!(self, Self::Stopped | Self::Held)
    }
}

/// The progress of a link. Times are milliseconds since the Unix epoch.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Status {
    /// The epoch of the link that this status describes.
    pub(super) epoch: u32,
    /// The primary that the link is using. It can change within an epoch.
    pub(super) primary: Option<String>,
    /// What the link is doing.
    pub phase: Phase,
    /// The primary's replication ID, after the first full sync.
    pub id: Option<String>,
    /// How much of the primary's stream is applied and committed.
    pub offset: u64,
    /// The `offset` after the last full sync or write, apart from deletions that may be expiries or evictions.
    #[serde(default)]
    pub written_offset: u64,
    /// When the primary last sent something.
    pub last_io: Option<u64>,
    /// When the link went down, if it has ever been up.
    pub down_since: Option<u64>,
    /// The size of the RDB file. In a diskless sync it is unknown until the file has arrived.
    pub sync_total_bytes: Option<u64>,
    /// The bytes of the RDB file that have been read.
    pub sync_read_bytes: u64,
    /// The number of keys loaded from the RDB file.
    pub sync_keys: u64,
    /// How far the link is behind, in bytes and milliseconds. None if the primary does not answer `INFO`.
    pub lag: Option<(u64, u64)>,
    /// Why the link is down.
    pub error: Option<String>,
    /// The primary's reply to `PSYNC`, if that caused the latest `error`.
    pub psync_error: Option<String>,
    /// The kinds of metadata that were dropped.
    pub warnings: Vec<String>,
    /// The primary's search indexes, as messages name them.
    pub(super) indexes: BTreeSet<String>,
    /// Whether the primary has had more search indexes than fit in `indexes`.
    pub(super) has_more_indexes: bool,
}

impl Status {
    /// Everything that the link does not carry over, in one line. Empty if there is nothing.
    pub fn warning_line(&self) -> String {
        let more = self.has_more_indexes.then_some("further search indexes");
        let indexes = self.indexes.iter().map(String::as_str).chain(more);
        let indexes = indexes.map(|index| format!("{index}: {}", Loss::SearchIndex));
        Vec::from_iter(self.warnings.iter().cloned().chain(indexes)).join("; ")
    }
}

/// Asks a node for the status of its link.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StatusQuery;

impl Query for StatusQuery {
    const NAME: &'static str = "primary-link";
    type Source = Follower;
    type Reply = Status;

    fn answer(&self, follower: &Follower) -> Result<Status, String> {
        Ok(follower.status.lock().clone())
    }
}
