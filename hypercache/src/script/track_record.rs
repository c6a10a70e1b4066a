//! What a script has done so far decides whether it may run on a thread that serves others, too.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

/// Short runs in a row after which a script that changes data, and may go on for ever, is taken to be a short one.
const RUNS_TO_PROVE: u8 = 100;

/// How a run has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ended {
    /// Soon.
    Short,
    /// Late, or it was given up for taking long.
    Long,
    /// It was given up because it wanted to change data.
    BeforeWriting,
}

/// Of one script or function. Only who runs scripts looks at it, and so one at a time.
#[derive(Debug, Default)]
pub struct TrackRecord {
    /// Short runs that it has to have on the thread for scripts first.
    owed: AtomicU8,
    writes: AtomicBool,
}

impl TrackRecord {
    /// Whether it has to run on the thread for scripts.
    pub fn runs_elsewhere(&self) -> bool {
        self.owed.load(Relaxed) > 0
    }

    /// Whether it has proved to be short, and so may change data where it cannot be given up afterwards.
    pub fn is_proven(&self) -> bool {
        self.writes.load(Relaxed) && !self.runs_elsewhere()
    }

    /// Notes a run, on whichever thread it was.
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

    /// Short runs until it may run anywhere.
    fn owed(record: &TrackRecord) -> usize {
        std::iter::from_fn(|| record.runs_elsewhere().then(|| record.note(Ended::Short))).count()
    }

    #[test]
    fn a_script_that_only_reads_comes_back_after_one_short_run_and_has_proved_nothing() {
        let record = TrackRecord::default();
        (0..1000).for_each(|_| record.note(Ended::Short));
        record.note(Ended::Long);
        assert_eq!((owed(&record), record.is_proven()), (1, false));
    }

    #[test]
    fn one_that_writes_proves_itself_anew_after_each_long_run() {
        let record = TrackRecord::default();
        for ended in [Ended::BeforeWriting, Ended::Long] {
            record.note(ended);
            assert!(!record.is_proven());
            assert_eq!((owed(&record), record.is_proven()), (100, true));
        }
    }
}
