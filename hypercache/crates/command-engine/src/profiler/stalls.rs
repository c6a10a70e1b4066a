//! Remembers the commands that were held up by something other than their own work, for `DIAGNOSE`.

use std::time::{Duration, Instant};

use hypercache_command::Command;
use hypercache_command::context::Effects;
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::clock::unix_millis;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// A command has stalled if it spent this long waiting for locks and freeing memory.
const WAIT_NS_MIN: u64 = 500_000_000;
/// It has also stalled if it took this long, and this many times its CPU time. A busy host delays a command by less.
const BLOCKED_NS_MIN: u64 = 2_000_000_000;
const BLOCKED_FACTOR_MIN: u64 = 20;
const REMEMBERED: Duration = Duration::from_secs(60);
const STALLS_MAX: usize = 8;

/// One execution of a command.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Stall {
    pub command: String,
    pub began: UnixMillis,
    pub seconds: f64,
    /// The parts that it spent waiting for locks, and freeing memory. The cause of the rest is unknown.
    pub lock_seconds: f64,
    pub memory_seconds: f64,
}

/// The longest recent stalls with their ends, the longest first.
#[derive(Debug, Default)]
pub struct Stalls(Mutex<Vec<(Stall, Instant)>>);

impl Stalls {
    /// Notes a command that has just ended, if it has stalled. `cpu_ns` is an upper bound of its CPU time.
    #[inline]
    pub fn judge(&self, command: &Command, effects: &Effects, elapsed_ns: u64, cpu_ns: u64) {
        let is_blocked = elapsed_ns >= BLOCKED_NS_MIN && elapsed_ns / BLOCKED_FACTOR_MIN >= cpu_ns;
        // Administrative commands may wait for a disk or another node.
        let uses_data =
            matches!(command.spec.run, Run::Data(_) | Run::Script(_) | Run::Session(SessionCommand::Exec));
        if !uses_data || effects.delay_ns() < WAIT_NS_MIN && !is_blocked {
            return;
        }
        let stall = Stall {
            command: command.name.clone(),
            began: unix_millis().saturating_sub(elapsed_ns / 1_000_000),
            seconds: elapsed_ns as f64 / 1e9,
            lock_seconds: effects.lock_wait_ns as f64 / 1e9,
            memory_seconds: effects.eviction_ns as f64 / 1e9,
        };
        let mut stalls = self.0.lock();
        stalls.retain(|(_, ended)| ended.elapsed() < REMEMBERED);
        stalls.push((stall, Instant::now()));
        stalls.sort_by(|left, right| right.0.seconds.total_cmp(&left.0.seconds));
        stalls.truncate(STALLS_MAX);
    }

    /// The longest stalls that ended in the last minute, the longest first.
    pub fn recent(&self, now: Instant) -> Vec<Stall> {
        let stalls = self.0.lock();
        let recent = stalls.iter().filter(|(_, ended)| now.saturating_duration_since(*ended) < REMEMBERED);
        recent.map(|(stall, _)| stall.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use hypercache_command::table::table;
    use hypercache_resp::OwnedArgs;

    use super::*;

    const MS: u64 = 1_000_000;

    #[test]
    fn waits_are_stalls_but_work_and_preemption_are_not() {
        for (is_stall, name, elapsed, cpu, lock_wait, eviction) in [
            (true, "SET", 600, 1, 599, 0),
            (true, "SET", 600, 600, 0, 599),
            (true, "EXEC", 600, 300, 300, 300),
            (true, "SET", 45_000, 30, 0, 0),
            (false, "SET", 400, 1, 200, 199),
            (false, "GET", 1500, 1, 0, 0),
            (false, "KEYS", 4000, 400, 0, 0),
            (false, "SAVE", 45_000, 1, 0, 0),
        ] {
            let (stalls, args) = (Stalls::default(), OwnedArgs::new([name]));
            let effects =
                Effects { lock_wait_ns: lock_wait * MS, eviction_ns: eviction * MS, ..Effects::default() };
            let before = Instant::now();
            stalls.judge(table().resolve(args.view()), &effects, elapsed * MS, cpu * MS);
            assert_eq!(stalls.recent(before).len(), usize::from(is_stall), "{name} for {elapsed} ms");
            assert!(stalls.recent(Instant::now() + REMEMBERED).is_empty());
        }
    }
}
