//! Uses a script's past runs to decide whether it may run on a thread that also serves other clients.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU8};
use std::sync::{Arc, OnceLock};

use crate::usage::Meter;

/// The number of consecutive short runs after which a script that writes, and may not terminate, counts as
/// short.
const RUNS_TO_PROVE: u8 = 100;
/// The number of calls that a replica forwards after one has taken too long there.
const FORWARDS_AFTER_LONG_RUN: u8 = 16;

/// How a run ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// It finished quickly.
    Short,
    /// It finished slowly, or was aborted for taking too long.
    Long,
    /// It was aborted because it was about to write.
    BeforeWriting,
}

/// The run history of one script or function. Only the thread that holds the Lua states accesses it.
#[derive(Debug, Default)]
pub struct TrackRecord {
    /// The number of short runs that it must still complete on the script thread.
    owed: AtomicU8,
    writes: AtomicBool,
    /// The number of calls that a replica must still forward, or `u8::MAX` for all.
    forwards: AtomicU8,
    /// Created by its first run.
    pub meter: OnceLock<Arc<Meter>>,
}

impl TrackRecord {
    /// Whether it must run on the script thread.
    pub fn runs_elsewhere(&self) -> bool {
        self.owed.load(Relaxed) > 0
    }

    /// Whether it has proved to be short, and so may write on an I/O thread, after which it can no longer be
    /// deferred.
    pub fn is_proven(&self) -> bool {
        self.writes.load(Relaxed) && !self.runs_elsewhere()
    }

    /// Whether a replica must forward this call.
    pub fn take_forward(&self) -> bool {
        self.forwards.try_update(Relaxed, Relaxed, |left| (1..u8::MAX).contains(&left).then(|| left - 1))
            != Err(0)
    }

    /// Records a run at a replica that has needed the leader or has taken long.
    pub fn leave_replica(&self, needs_leader: bool) {
        self.forwards.store(if needs_leader { u8::MAX } else { FORWARDS_AFTER_LONG_RUN }, Relaxed);
    }

    /// Records a run on any thread.
    pub fn note(&self, ended: Ended) {
        let (owed, writes) = (self.owed.load(Relaxed), self.writes.load(Relaxed));
        let owed = match ended {
            Ended::Short => owed.saturating_sub(1),
            Ended::Long if writes => RUNS_TO_PROVE,
            Ended::Long => 1,
            Ended::BeforeWriting => {
                self.writes.store(true, Relaxed);
                RUNS_TO_PROVE
            }
        };
        self.owed.store(owed, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of short runs until it may run on any thread.
    fn owed(record: &TrackRecord) -> usize {
        std::iter::from_fn(|| record.runs_elsewhere().then(|| record.note(Ended::Short))).count()
    }

    #[test]
    fn a_read_only_script_returns_after_one_short_run_and_stays_unproven() {
        let record = TrackRecord::default();
        (0..1000).for_each(|_| record.note(Ended::Short));
        record.note(Ended::Long);
        assert_eq!((owed(&record), record.is_proven()), (1, false));
    }

    #[test]
    fn a_replica_tries_a_long_script_again_but_never_a_writer() {
        for (needs_leader, forwards) in [(false, 16), (true, 1000)] {
            let record = TrackRecord::default();
            record.leave_replica(needs_leader);
            assert_eq!((0..1000).filter(|_| record.take_forward()).count(), forwards);
        }
    }

    #[test]
    fn a_writing_script_must_prove_itself_again_after_each_long_run() {
        let record = TrackRecord::default();
        for ended in [Ended::BeforeWriting, Ended::Long] {
            record.note(ended);
            assert!(!record.is_proven());
            assert_eq!((owed(&record), record.is_proven()), (100, true));
        }
    }
}
