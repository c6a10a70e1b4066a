//! The memory limits of a stream's backlog.

/// The usual backlog size, which covers a replica's brief absence.
const BACKLOG_BYTES: usize = 4 << 20;
/// The hard limit of a backlog. A replica that is further behind needs a full sync, and soon leaves the in-sync set.
pub(super) const BACKLOG_BYTES_MAX: usize = 256 << 20;
/// All backlogs together keep this fraction of the process's memory limit.
const BACKLOG_DIVISOR: u64 = 16;
/// Entries that wait for the spool may add a quarter of that. More could bring a full cache under memory pressure.
const SPOOLING_DIVISOR: usize = 4;

/// How many bytes of acknowledged entries a backlog keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BacklogLimits {
    /// Normally.
    pub normal: usize,
    /// For a replica that is out of sync.
    pub syncing: usize,
}

impl Default for BacklogLimits {
    fn default() -> Self {
        Self { normal: BACKLOG_BYTES, syncing: BACKLOG_BYTES_MAX / 2 }
    }
}

impl BacklogLimits {
    /// The limits for each of so many partitions, in a process with this memory limit; 0 is no limit.
    pub fn under(process_bytes: u64, partitions: usize) -> Self {
        match usize::try_from(process_bytes / BACKLOG_DIVISOR) {
            Ok(0) | Err(_) => Self::default(),
            Ok(all) => {
                let share = all / partitions.max(1);
                let normal = BACKLOG_BYTES.min(share);
                Self { normal, syncing: (normal + share / SPOOLING_DIVISOR).min(BACKLOG_BYTES_MAX / 2) }
            }
        }
    }
}
