//! Unix time.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// How long after the Unix epoch `time` is. A time before 1970 reads as 0.
#[inline]
pub fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(UNIX_EPOCH).unwrap_or_default()
}
