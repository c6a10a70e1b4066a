//! The job queues, one for each blocking command, and the rule by which their jobs are counted.

use std::collections::BTreeSet;
use std::time::Duration;

use hypercache_resp::frame::Frame;

use crate::connection::{Connection, leaves};
use crate::ledger::{Outcome, Span, Write};
use crate::run::ensure;

/// In the commands, `KEY` is the queue, `ID` a job's number and `SECONDS` or `MILLIS` the timeout.
pub struct Queue {
    pub name: &'static str,
    kind: Kind,
    take: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    List,
    SortedSet,
    Stream,
}

/// Each wait takes at most one job.
pub const QUEUES: [Queue; 7] = [
    Queue { name: "blpop", kind: Kind::List, take: "BLPOP KEY SECONDS" },
    Queue { name: "brpop", kind: Kind::List, take: "BRPOP KEY:empty KEY SECONDS" },
    Queue { name: "blmpop", kind: Kind::List, take: "BLMPOP SECONDS 1 KEY LEFT" },
    Queue { name: "blmove", kind: Kind::List, take: "BLMOVE KEY KEY:taken LEFT RIGHT SECONDS" },
    Queue { name: "bzpopmin", kind: Kind::SortedSet, take: "BZPOPMIN KEY SECONDS" },
    Queue {
        name: "xreadgroup",
        kind: Kind::Stream,
        take: "XREADGROUP GROUP workers worker COUNT 1 BLOCK MILLIS STREAMS KEY >",
    },
    Queue {
        name: "xreadgroup-noack",
        kind: Kind::Stream,
        take: "XREADGROUP GROUP workers worker COUNT 1 BLOCK MILLIS NOACK STREAMS KEY >",
    },
];

impl Queue {
    /// The hash tag keeps all keys of a command in one slot.
    fn command(&self, template: &str) -> String {
        template.replace("KEY", &format!("jobs:{{{}}}", self.name))
    }

    /// Creates a stream's consumer group. It can be repeated.
    pub fn create(&self, connection: &mut Connection) -> Result<(), String> {
        if self.kind != Kind::Stream {
            return Ok(());
        }
        match connection.run(&self.command("XGROUP CREATE KEY workers 0 MKSTREAM")) {
            Err(error) if !error.starts_with("BUSYGROUP") => Err(error),
            _ => Ok(()),
        }
    }

    pub fn push(&self, job: usize) -> String {
        let template = match self.kind {
            Kind::List => "RPUSH KEY #ID",
            Kind::SortedSet => "ZADD KEY ID #ID",
            Kind::Stream => "XADD KEY * job #ID",
        };
        self.command(&template.replace("ID", &job.to_string()))
    }

    pub fn take(&self, timeout: Duration) -> String {
        let (seconds, millis) = (timeout.as_secs_f64().to_string(), timeout.as_millis().to_string());
        self.command(&self.take.replace("SECONDS", &seconds).replace("MILLIS", &millis))
    }

    /// The jobs that the next workers would get. A moved or pending job is not among them.
    pub fn queued(&self, connection: &mut Connection) -> Result<Vec<usize>, String> {
        let read = match self.kind {
            Kind::List => "LRANGE KEY 0 -1".to_owned(),
            Kind::SortedSet => "ZRANGE KEY 0 -1".to_owned(),
            Kind::Stream => {
                let group = leaves(&connection.run(&self.command("XINFO GROUPS KEY"))?);
                let last = group.iter().skip_while(|field| *field != "last-delivered-id").nth(1);
                format!("XRANGE KEY ({} +", last.ok_or(format!("{} has no consumer group", self.name))?)
            }
        };
        Ok(jobs_in(&connection.run(&self.command(&read))?))
    }
}

pub fn jobs_in(reply: &Frame) -> Vec<usize> {
    leaves(reply).iter().filter_map(|leaf| leaf.strip_prefix('#')?.parse().ok()).collect()
}

/// What the clients of a queue have seen.
#[derive(Default)]
pub struct Tally {
    /// A job's number is its index.
    pub pushes: Vec<Write>,
    pub delivered: Vec<usize>,
    /// The waits that ended with an unknown outcome.
    pub unanswered: Vec<Span>,
}

impl Tally {
    /// Each acknowledged job must be delivered once or still queued. From `first_fault`, an unanswered wait may have
    /// taken one.
    pub fn verify(
        &self,
        queued: &[usize],
        first_fault: Option<Duration>,
        is_evictable: bool,
    ) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        for &job in self.delivered.iter().chain(queued) {
            let push = self.pushes.get(job).ok_or_else(|| format!("job {job} was never pushed"))?;
            ensure(push.outcome != Outcome::Refused, || format!("job {job} exists, {push:.3?}"))?;
            ensure(seen.insert(job), || format!("job {job} is duplicated, {push:.3?}"))?;
        }
        let is_lost = |job: &usize| self.pushes[*job].outcome == Outcome::Acknowledged && !seen.contains(job);
        let lost: Vec<_> = (0..self.pushes.len()).filter(is_lost).collect();
        let in_flight = |wait: &&Span| first_fault.is_some_and(|fault| wait.end >= fault);
        let excused = self.unanswered.iter().filter(in_flight).count();
        ensure(is_evictable || lost.len() <= excused, || {
            let first =
                lost.iter().take(6).map(|job| format!("{job} at {:.3?}", self.pushes[*job].span.start));
            format!(
                "{} of {} jobs are lost, and a fault left {excused} waits unanswered: {}",
                lost.len(),
                self.pushes.len(),
                first.collect::<Vec<_>>().join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Outcome::*;
    use super::*;

    /// One wait ends unanswered in second 5.
    fn tally(delivered: &[usize]) -> Tally {
        let span = Span { start: Duration::from_secs(4), end: Duration::from_secs(5) };
        let pushes = [Acknowledged, Unknown, Refused, Acknowledged].map(|outcome| Write { span, outcome });
        Tally { pushes: pushes.into(), delivered: delivered.into(), unanswered: vec![span] }
    }

    #[test]
    fn lost_duplicated_and_refused_jobs_are_found() {
        assert_eq!(tally(&[0]).verify(&[3], None, false), Ok(()));
        assert_eq!(tally(&[3, 1, 0]).verify(&[], None, false), Ok(()));
        for (delivered, queued, problem) in [
            (&[0][..], &[1][..], "1 of 4 jobs are lost"),
            (&[0, 0], &[3], "job 0 is duplicated"),
            (&[0, 3], &[3], "job 3 is duplicated"),
            (&[0, 2], &[3], "job 2 exists"),
            (&[0, 3], &[4], "job 4 was never pushed"),
        ] {
            assert!(
                tally(delivered).verify(queued, None, false).unwrap_err().starts_with(problem),
                "{problem}"
            );
        }
    }

    #[test]
    fn a_fault_excuses_one_job_for_each_wait_in_flight() {
        let at = |second| Some(Duration::from_secs(second));
        assert_eq!(tally(&[0]).verify(&[], at(5), false), Ok(()));
        assert!(tally(&[0]).verify(&[], at(6), false).is_err(), "the wait ended before the fault");
        assert!(tally(&[]).verify(&[], at(5), false).is_err(), "one wait takes one job");
        assert!(tally(&[0, 0]).verify(&[3], at(5), true).is_err(), "nothing excuses a duplicate");
        assert_eq!(tally(&[]).verify(&[], None, true), Ok(()));
    }
}
