//! Records every write, and decides whether a key's final value is one that the history allows.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::data_types::LaneType;

/// Times count from the start of the run.
#[derive(Debug, Clone, Copy)]
pub struct Span {
    pub start: Duration,
    pub end: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Acknowledged,
    /// The reply says that the write did not run.
    Refused,
    /// The write may have run, or may still run later.
    Unknown,
}

#[derive(Debug, Clone, Copy)]
pub struct Write {
    pub span: Span,
    pub outcome: Outcome,
}

/// A key with one writer. A write's number is its index.
pub struct Lane {
    pub store: &'static str,
    pub key: String,
    pub kind: &'static LaneType,
    pub writes: Vec<Write>,
}

/// An operation that deleted all keys on purpose.
#[derive(Debug, Clone, Copy)]
pub struct Erasure {
    /// The time in which it may have taken effect.
    pub span: Span,
    /// When the backup was taken that it restored.
    pub backup: Option<Span>,
}

/// What decides about a write, apart from its own outcome.
#[derive(Debug, Clone, Copy, Default)]
pub struct History {
    pub erasure: Option<Erasure>,
    /// When a process last ended with data that the configuration does not guarantee.
    pub loss: Option<Duration>,
    /// When the reader took its copy, if that was during the load.
    pub copied: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expected {
    Present,
    Absent,
    Either,
}

impl History {
    pub fn expects(&self, write: Write) -> Expected {
        let Span { start, end } = write.span;
        match write.outcome {
            Outcome::Refused => return Expected::Absent,
            Outcome::Unknown => return Expected::Either,
            Outcome::Acknowledged => {}
        }
        if self.loss.is_some_and(|loss| start <= loss) || self.copied.is_some_and(|copied| end >= copied) {
            return Expected::Either;
        }
        let Some(Erasure { span, backup }) = self.erasure else { return Expected::Present };
        if start > span.end || backup.is_some_and(|backup| end < backup.start) {
            Expected::Present
        } else if end < span.start && backup.is_none_or(|backup| start > backup.end) {
            Expected::Absent
        } else {
            Expected::Either
        }
    }

    /// Compares the write numbers in a key with its lane. An evicted key starts again, so it has a suffix of them.
    pub fn verify(&self, lane: &Lane, found: &[u64], is_evictable: bool) -> Result<(), String> {
        let describe = |problem: &str, id: u64| {
            let write =
                lane.writes.get(id as usize).map(|write| format!(", {write:.3?}")).unwrap_or_default();
            let (key, store, count) = (&lane.key, lane.store, found.len());
            Err(format!("{key} in {store} has {count} writes, and {problem}: number {id}{write}"))
        };
        let (mut seen, mut acknowledged) = (BTreeSet::new(), Vec::new());
        for &id in found {
            let Some(write) = lane.writes.get(id as usize) else { return describe("one was never sent", id) };
            if !seen.insert(id) {
                return describe("one ran twice", id);
            }
            if self.expects(*write) == Expected::Absent {
                return describe("one was refused or erased", id);
            }
            if write.outcome == Outcome::Acknowledged {
                if lane.kind.is_ordered && acknowledged.last().is_some_and(|last| *last > id) {
                    return describe("one is out of order", id);
                }
                acknowledged.push(id);
            }
        }
        let first = if is_evictable { acknowledged.into_iter().min().unwrap_or(u64::MAX) } else { 0 };
        let is_lost =
            |id: &u64| !seen.contains(id) && self.expects(lane.writes[*id as usize]) == Expected::Present;
        let lost: Vec<_> = (first..lane.writes.len() as u64).filter(is_lost).collect();
        lost.first().map_or(Ok(()), |id| describe(&format!("{} acknowledged ones are lost", lost.len()), *id))
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::*;
    use crate::data_types::LIST;

    fn span(start: u64, end: u64) -> Span {
        Span { start: Duration::from_secs(start), end: Duration::from_secs(end) }
    }

    /// Write `n` lasts from second `10 n` to the next.
    fn lane(outcomes: &[Outcome]) -> Lane {
        let writes =
            (0..).zip(outcomes).map(|(n, &outcome)| Write { span: span(10 * n, 10 * n + 1), outcome });
        Lane { store: "default", key: "key".into(), kind: &LIST, writes: writes.collect() }
    }

    #[test]
    fn lost_doubled_refused_and_reordered_writes_are_found() {
        let lane = lane(&[Acknowledged, Unknown, Refused, Acknowledged, Acknowledged]);
        let verify = |found: &[u64], is_evictable| History::default().verify(&lane, found, is_evictable);
        for found in [&[0, 3, 4][..], &[0, 1, 3, 4], &[0, 3, 1, 4]] {
            assert_eq!(verify(found, false), Ok(()));
        }
        for (found, problem) in [
            (&[0, 3][..], "lost"),
            (&[0, 4], "lost"),
            (&[0, 1, 1, 3, 4], "twice"),
            (&[0, 2, 3, 4], "refused"),
            (&[0, 4, 3], "order"),
            (&[0, 3, 4, 5], "never sent"),
        ] {
            assert!(verify(found, false).unwrap_err().contains(problem), "{found:?}");
            assert!(verify(found, true).unwrap_err().contains(problem), "{found:?}");
        }
        assert!(verify(&[3, 4], false).is_err());
        assert_eq!(verify(&[3, 4], true), Ok(()));
    }

    #[test]
    fn erasures_and_losses_change_what_is_expected() {
        use Expected::*;
        let lane = lane(&[Acknowledged; 5]);
        let expected =
            |history: History| lane.writes.iter().map(|it| history.expects(*it)).collect::<Vec<_>>();
        let erased =
            |backup| History { erasure: Some(Erasure { span: span(29, 32), backup }), ..History::default() };
        assert_eq!(expected(erased(None)), [Absent, Absent, Absent, Either, Present]);
        assert_eq!(expected(erased(Some(span(9, 12)))), [Present, Either, Absent, Either, Present]);
        let lost = History { loss: Some(Duration::from_secs(15)), ..History::default() };
        assert_eq!(expected(lost), [Either, Either, Present, Present, Present]);
    }
}
