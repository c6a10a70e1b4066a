//! The wall clock.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{LazyLock, OnceLock};
use std::time::{Duration, Instant, SystemTime};

use hypercache_base::epoch::since_epoch;
use hypercache_data::keyspace::entry::UnixMillis;

/// The cluster time at which `stopwatch` read 0, in Unix microseconds.
static CLUSTER_ORIGIN: AtomicI64 = AtomicI64::new(UNKNOWN);
/// `cluster.max_clock_offset` in microseconds.
static OFFSET_MAX: AtomicU64 = AtomicU64::new(u64::MAX);
const UNKNOWN: i64 = i64::MIN;
/// Blocks while the node checks whether a step of the system clock is common to the cluster.
static AWAIT_STEP: OnceLock<Box<dyn Fn() + Send + Sync>> = OnceLock::new();

/// The time since the Unix epoch. A clock set before 1970 reads as 0.
///
/// On a cluster member whose system clock is too far from the cluster time, returns the cluster time. Each call
/// compares the two clocks, so no key expires by a clock that has just jumped.
pub fn unix_time() -> Duration {
    system_time_or(|cluster| cluster)
}

/// The system time, or the result of `disagree` for the cluster time if the two are too far apart.
#[inline(always)]
fn system_time_or(disagree: impl FnOnce(Duration) -> Duration) -> Duration {
    let system = since_epoch(SystemTime::now());
    let origin = CLUSTER_ORIGIN.load(Relaxed);
    if origin == UNKNOWN {
        return system;
    }
    let cluster = origin.saturating_add_unsigned(stopwatch() / 1000);
    let cluster = Duration::from_micros(u64::try_from(cluster).unwrap_or(0));
    if system.abs_diff(cluster) <= Duration::from_micros(OFFSET_MAX.load(Relaxed)) {
        system
    } else {
        disagree(cluster)
    }
}

/// `unix_time` in milliseconds.
pub fn unix_millis() -> UnixMillis {
    u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX)
}

/// `unix_millis` for work that may start a TTL. Right after a step of the system clock, it blocks briefly until the node
/// knows whether the cluster time follows. A TTL that started from the old time would otherwise be off by the step.
pub fn confirmed_millis() -> UnixMillis {
    u64::try_from(system_time_or(|_| time_after_step()).as_millis()).unwrap_or(u64::MAX)
}

#[cold]
#[inline(never)]
fn time_after_step() -> Duration {
    AWAIT_STEP.get().inspect(|wait| wait());
    unix_time()
}

/// Sets how far the system clock may be from the cluster time, and how `confirmed_millis` waits beyond that.
pub fn limit_offset(offset_max: Duration, await_step: impl Fn() + Send + Sync + 'static) {
    AWAIT_STEP.get_or_init(|| Box::new(await_step));
    OFFSET_MAX.store(hypercache_telemetry::nanoseconds(offset_max) / 1000, Relaxed);
}

/// Sets the cluster time at an instant, in Unix microseconds. It advances with the monotonic clock.
pub fn set_cluster_time(at: Instant, unix_micros: i64) {
    let micros = |time: Duration| hypercache_telemetry::nanoseconds(time) / 1000;
    let origin = unix_micros
        .saturating_sub_unsigned(micros(at.saturating_duration_since(*ORIGIN)))
        .saturating_add_unsigned(micros(ORIGIN.saturating_duration_since(at)));
    CLUSTER_ORIGIN.store(origin, Relaxed);
}

/// When something last happened.
#[derive(Debug, Default)]
pub(crate) struct Moment(AtomicU64);

impl Moment {
    /// `note` updates the time at most this often, so that frequent callers do not contend.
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

static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Nanoseconds since the first use of this module's monotonic clock.
pub(crate) fn stopwatch() -> u64 {
    hypercache_telemetry::nanoseconds(ORIGIN.elapsed())
}
