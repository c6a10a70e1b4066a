//! Load shedding: an overloaded thread rejects some commands, so that it answers the rest in time.
//!
//! A timer task waits in the same run queue as the connections. If a command runs long after the timer was due, the
//! queue is too long. The queue of the workers needs no timer, because each job knows when it has entered.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_command::error::Cause;
use hypercache_command::spec::Run;
use hypercache_command::{Command, ReplyError};
use hypercache_telemetry::catalogue::LIMIT_REFUSALS;
use hypercache_telemetry::events::connection::{OverloadBegan, OverloadEnded};
use hypercache_telemetry::{Event, nanoseconds};
use tokio::sync::Notify;

/// How often the timer measures the queue delay.
const TICK: Duration = Duration::from_millis(50);
/// After this many consecutive checks with a short delay, the thread is no longer busy.
const QUIET_CHECKS: u32 = 20;

const OVERLOADED: ReplyError =
    ReplyError::new("BUSY", "the node is overloaded, try again later").caused_by(Cause::Overloaded);

/// The overload state of one thread, or of several that share a run queue.
#[derive(Debug)]
pub struct Overload {
    epoch: Instant,
    /// While the thread is busy, the time from which commands are rejected, in nanoseconds since `epoch`. Otherwise
    /// `NEVER`: a single long delay may come from one slow command or a stalled machine, and sheds nothing.
    too_late: AtomicU64,
    refused: AtomicU64,
    /// Wakes the watcher when a command arrives while `too_late` is `IDLE`.
    activity: Notify,
    /// When that command arrived, in nanoseconds since the epoch.
    active_since: AtomicU64,
}

const NEVER: u64 = u64::MAX;
/// Like `NEVER`, and no command has arrived since the last check.
const IDLE: u64 = u64::MAX - 1;

impl Default for Overload {
    fn default() -> Self {
        Self {
            epoch: Instant::now(),
            too_late: AtomicU64::new(NEVER),
            refused: AtomicU64::new(0),
            activity: Notify::new(),
            active_since: AtomicU64::new(0),
        }
    }
}

impl Overload {
    /// The error for a command that is shed. Only data commands and scripts are ever shed.
    #[inline]
    pub fn refusal(&self, command: &Command) -> Option<ReplyError> {
        let too_late = self.too_late.load(Relaxed);
        if too_late == NEVER {
            return None;
        }
        if too_late == IDLE {
            self.note_activity();
            return None;
        }
        if !matches!(command.spec.run, Run::Data(_) | Run::Script(_))
            || nanoseconds(self.epoch.elapsed()) < too_late
        {
            return None;
        }
        self.refused.fetch_add(1, Relaxed);
        Some(OVERLOADED)
    }

    #[cold]
    fn note_activity(&self) {
        if self.too_late.compare_exchange(IDLE, NEVER, Relaxed, Relaxed).is_ok() {
            self.active_since.store(nanoseconds(self.epoch.elapsed()), Relaxed);
            self.activity.notify_one();
        }
    }

    /// Monitors the run queue of this task until it is dropped, and sheds load while the delay stays above `limit`.
    pub async fn watch(&self, limit: Duration) {
        // Rejections are added to the metric at each check, and logged when the overload ends.
        let (mut quiet_checks, mut logged, mut counted) = (QUIET_CHECKS, 0, 0);
        loop {
            let mut due = Instant::now() + TICK;
            if quiet_checks >= QUIET_CHECKS && counted == logged {
                // An idle thread needs no timer. It counts from the next command, however long that keeps this task waiting.
                self.too_late.store(IDLE, Relaxed);
                self.activity.notified().await;
                due = self.epoch + Duration::from_nanos(self.active_since.load(Relaxed)) + TICK;
            }
            let too_late =
                if quiet_checks < QUIET_CHECKS { nanoseconds(due + limit - self.epoch) } else { NEVER };
            self.too_late.store(too_late, Relaxed);
            tokio::time::sleep_until(due.into()).await;
            let late = due.elapsed();
            quiet_checks = if late > limit / 2 { 0 } else { quiet_checks.saturating_add(1) };
            let refused = self.refused.load(Relaxed);
            if refused > counted {
                if counted == logged {
                    OverloadBegan { thread: &thread_name(), duration_ns: nanoseconds(late) }.emit();
                }
                LIMIT_REFUSALS.of(&["queue_delay"]).increment(refused - counted);
                counted = refused;
            } else if counted > logged && quiet_checks >= QUIET_CHECKS {
                OverloadEnded { thread: &thread_name(), commands: counted - logged }.emit();
                logged = counted;
            }
        }
    }
}

/// The overload state of a queue of jobs.
#[derive(Debug, Default)]
pub struct QueueOverload {
    /// When the first and the last late job left the queue, unless it has been quiet since.
    late: Option<(Instant, Instant)>,
    refused: u64,
}

impl QueueOverload {
    /// The error for a command that entered the queue at `queued` and leaves it `now`, if it is shed. The backlog that
    /// exists when the delay first gets long is served in full.
    pub fn refusal(&mut self, (queued, now): (Instant, Instant), delay_max: Duration) -> Option<ReplyError> {
        let delay = now - queued;
        if delay <= delay_max / 2 {
            return None;
        }
        let (first, last) = self.late.get_or_insert((now, now));
        *last = now;
        if delay <= delay_max || queued < *first {
            return None;
        }
        if self.refused == 0 {
            OverloadBegan { thread: &thread_name(), duration_ns: nanoseconds(delay) }.emit();
        }
        self.refused += 1;
        LIMIT_REFUSALS.of(&["queue_delay"]).increment(1);
        Some(OVERLOADED)
    }

    /// Call it when the queue is empty. Returns when to call it again, unless the overload is over.
    pub fn rest(&mut self, now: Instant) -> Option<Duration> {
        let left = (self.late?.1 + TICK * QUIET_CHECKS).checked_duration_since(now);
        if left.is_none()
            && let commands @ 1.. = std::mem::take(self).refused
        {
            OverloadEnded { thread: &thread_name(), commands }.emit();
        }
        left
    }
}

fn thread_name() -> String {
    std::thread::current().name().unwrap_or("unnamed").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_sheds_only_jobs_that_joined_a_long_delay() {
        let (mut queue, start) = (QueueOverload::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        let sheds = |queue: &mut QueueOverload, queued, now| {
            queue.refusal((at(queued), at(now)), Duration::from_secs(2)).is_some()
        };
        for (queued, now, is_shed) in
            [(0, 5, false), (1, 9, false), (6, 9, true), (8, 10, false), (8, 11, true)]
        {
            assert_eq!(sheds(&mut queue, queued, now), is_shed, "from {queued} to {now}");
        }
        assert!(queue.rest(at(11)).is_some() && queue.rest(at(13)).is_none());
        assert!(!sheds(&mut queue, 13, 20));
    }
}
