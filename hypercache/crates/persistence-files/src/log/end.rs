//! The end of a WAL, as recorded outside it. A WAL that is truncated at a frame boundary, has lost its last segment or
//! is an older copy has no other sign of damage.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::disk::Disk;
use crate::layout;
use crate::log::Sequence;

/// The size limit for reading `layout::POSITIONS`.
pub const FILE_BYTES_MAX: u64 = 8 << 20;

/// How far a WAL was on disk at the last start or clean stop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedEnd {
    /// The last record that was synced.
    pub synced: Sequence,
    /// The first record of the segment that the node created at its last start.
    pub segment: Sequence,
}

impl RecordedEnd {
    /// Reads the field `wal` of `layout::POSITIONS`. If no end is recorded for this WAL, returns the default, which any
    /// WAL with a segment satisfies.
    pub fn read(disk: &dyn Disk, data_dir: &Path, log_id: u64) -> Self {
        #[derive(Deserialize)]
        struct Content {
            log_id: u64,
            wal: RecordedEnd,
        }
        let bytes = disk.read(&data_dir.join(layout::POSITIONS), FILE_BYTES_MAX).ok();
        let content = bytes.and_then(|bytes| serde_json::from_slice::<Content>(&bytes).ok());
        content.filter(|content| content.log_id == log_id).map(|content| content.wal).unwrap_or_default()
    }
}
