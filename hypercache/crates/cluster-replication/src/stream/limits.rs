//! The memory limits of a stream's backlog.

use hypercache_base::memory_policy;

/// The usual backlog size, which covers a replica's brief absence.
const BACKLOG_BYTES: usize = 4 << 20;
/// The hard limit of a backlog. A replica that is further behind needs a full sync, and soon leaves the in-sync set.
pub(super) const BACKLOG_BYTES_MAX: usize = 256 << 20;

/// How many bytes of acknowledged entries a backlog keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BacklogLimits {
    /// The limit in normal operation.
    pub normal: usize,
    /// The limit while a replica is out of sync.
    pub syncing: usize,
}

impl Default for BacklogLimits {
    fn default() -> Self {
        Self { normal: BACKLOG_BYTES, syncing: BACKLOG_BYTES_MAX / 2 }
    }
}

impl BacklogLimits {
    /// The limits for each of `partitions` partitions, under the memory limit `process_bytes` (0 means no limit).
    pub fn under(process_bytes: u64, partitions: usize) -> Self {
        match usize::try_from(memory_policy::BACKLOGS.of(process_bytes)) {
            Ok(0) | Err(_) => Self::default(),
            Ok(all) => {
                let normal = BACKLOG_BYTES.min(all / partitions.max(1));
                let spooling = memory_policy::SPOOLING.of(process_bytes) as usize / partitions.max(1);
                Self { normal, syncing: (normal + spooling).min(BACKLOG_BYTES_MAX / 2) }
            }
        }
    }
}
