//! What threads that serve clients do when more comes than they can do: they refuse a part, so that the rest is answered in time.
//!
//! All that wait for a thread stand in one line, and so does a timer. Whoever has its turn when the timer should have had its own
//! long ago knows that the line is too long.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use std::time::Instant;

use tokio::sync::Notify;

use crate::command::Command;
use crate::command::ReplyError;
use crate::command::spec::Run;
use crate::telemetry::Event;
use crate::telemetry::catalogue::LIMIT_REFUSALS;
use crate::telemetry::events::connection::OverloadBegan;
use crate::telemetry::events::connection::OverloadEnded;
use crate::telemetry::nanoseconds;

/// Time between two looks at the line.
const TICK: Duration = Duration::from_millis(50);
/// Looks in a row that find a short line, after which the thread is no longer busy.
const QUIET_LOOKS: u32 = 20;

const OVERLOADED: ReplyError = ReplyError::new("BUSY", "the node is overloaded, try again later");

/// How busy a thread is, or several that have one line.
#[derive(Debug)]
pub struct Overload {
    epoch: Instant,
    /// Since when the line is too long, in nanoseconds since the epoch, if the thread is busy; else `NEVER`. A line that is long once may
    /// be the work of a single command, or of a machine that stood still: then nothing is refused.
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
    /// Why a command is not run now; none: it is. What is about a connection or the node is always done.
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

    /// Looks at the line that this task stands in for as long as it lives, and lets it be no longer than `limit` for long.
    pub async fn watch(&self, limit: Duration) {
        // Of what was refused: told when it ended, and counted at each look.
        let (mut quiet_looks, mut told, mut counted) = (QUIET_LOOKS, 0, 0);
        loop {
            let mut due = Instant::now() + TICK;
            if quiet_looks >= QUIET_LOOKS && counted == told {
                // An idle thread needs no timer. It counts from the next command, however long that keeps this task waiting.
                self.too_late.store(IDLE, Relaxed);
                self.activity.notified().await;
                due = self.epoch + Duration::from_nanos(self.active_since.load(Relaxed)) + TICK;
            }
            let too_late =
                if quiet_looks < QUIET_LOOKS { nanoseconds(due + limit - self.epoch) } else { NEVER };
            self.too_late.store(too_late, Relaxed);
            tokio::time::sleep_until(due.into()).await;
            let late = due.elapsed();
            quiet_looks = if late > limit / 2 { 0 } else { quiet_looks.saturating_add(1) };
            let refused = self.refused.load(Relaxed);
            if refused > counted {
                if counted == told {
                    OverloadBegan { thread: &thread_name(), duration_ns: nanoseconds(late) }.emit();
                }
                LIMIT_REFUSALS.of(&["queue_delay"]).increment(refused - counted);
                counted = refused;
            } else if counted > told && quiet_looks >= QUIET_LOOKS {
                OverloadEnded { thread: &thread_name(), commands: counted - told }.emit();
                told = counted;
            }
        }
    }
}

fn thread_name() -> String {
    std::thread::current().name().unwrap_or("unnamed").to_owned()
}
