//! The wall clock.

use std::sync::LazyLock;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::time::Instant;
use std::time::SystemTime;

use hypercache_data::keyspace::entry::UnixMillis;

/// Milliseconds since the Unix epoch. A clock set before 1970 reads as 0.
pub fn unix_millis() -> UnixMillis {
    SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// When something last happened.
#[derive(Debug, Default)]
pub(crate) struct Moment(AtomicU64);

impl Moment {
    /// Threads that note it all the time do not contend for it.
    const PRECISION: Duration = Duration::from_millis(50);

    pub(crate) fn note(&self) {
        if !self.is_within(Self::PRECISION) {
            self.0.store(stopwatch().max(1), Relaxed);
        }
    }

    pub(crate) fn forget(&self) {
        self.0.store(0, Relaxed);
    }

    pub(crate) fn is_within(&self, time: Duration) -> bool {
        let then = self.0.load(Relaxed);
        then != 0 && stopwatch().saturating_sub(then) < hypercache_telemetry::nanoseconds(time)
    }
}

/// Nanoseconds since the first call.
pub(crate) fn stopwatch() -> u64 {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    hypercache_telemetry::nanoseconds(ORIGIN.elapsed())
}
