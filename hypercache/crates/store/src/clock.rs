//! The wall clock.

use std::time::SystemTime;

use hypercache_data::keyspace::entry::UnixMillis;

/// Milliseconds since the Unix epoch. A clock set before 1970 reads as 0.
pub fn unix_millis() -> UnixMillis {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
