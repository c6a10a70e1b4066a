//! The reports that a leader returns beside the replies to a forwarded batch: why a command failed or did not run, and
//! the measurements that let the client's node emit the commands' telemetry by itself.
//!
//! Reports are framed like outcomes. A body is a list of LEB128 numbers; missing numbers are 0 and extra numbers are
//! ignored.

use bytes::{Buf, Bytes};
use hypercache_cluster_replication::message::Confirmed;
use hypercache_command::context::Effects;
use hypercache_command::error::{Cause, NotRun};
use hypercache_config::PlacementGroup;
use hypercache_data::value::varint;
use hypercache_session::deferred::Nested;
use hypercache_store::streams::Partition;
use hypercache_telemetry::Waited;

use crate::merge;

/// The tag of a `CommandReport`, which precedes a request's outcome.
const COMMAND: u8 = b'#';
/// The tag of the report for each command that an `EXEC` ran. These reports precede the `COMMAND` report. The body is
/// exactly three numbers, followed by the error reply, if any.
const NESTED: u8 = b'&';
/// The tag of a `BatchReport`, which follows the last outcome.
const BATCH: u8 = b'$';

/// The leader's measurements of one request.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CommandReport {
    /// The command's execution time.
    pub execution_ns: u64,
    /// Only the fields that log lines and spans show are sent.
    pub effects: Effects,
    /// The commands that the request ran, if it is an `EXEC`.
    pub nested: Vec<Nested>,
    /// The declared cause of the request's error, if the request has failed.
    pub cause: Option<Cause>,
    /// Why the request has not run.
    pub not_run: Option<NotRun>,
}

impl CommandReport {
    /// Appends this report to an answer.
    pub fn write(&self, answer: &mut Vec<u8>) {
        for nested in &self.nested {
            let error = nested.error.as_ref().map(merge::written).unwrap_or_default();
            write(
                answer,
                NESTED,
                &[nested.store.into(), nested.execution_ns, nested.reply_bytes as u64],
                &error,
            );
        }
        let Effects { hits, misses, departed, evicted, evicted_bytes, eviction_ns, lock_wait_ns, .. } =
            self.effects;
        let numbers = [
            self.execution_ns,
            hits.into(),
            misses.into(),
            departed[0].into(),
            departed[1].into(),
            departed[2].into(),
            lock_wait_ns,
            evicted.into(),
            evicted_bytes,
            eviction_ns,
            self.cause.map_or(0, |cause| cause as u64),
            self.not_run.map_or(0, |reason| reason as u64),
        ];
        let used = numbers.iter().rposition(|number| *number != 0).map_or(0, |last| last + 1);
        write(answer, COMMAND, &numbers[..used], &[]);
    }

    /// Takes a report from the front of an answer. Returns an empty report if the leader sent none.
    pub fn take(answer: &mut Bytes) -> Self {
        let read_nested = |body: &mut &[u8]| Nested {
            changes: 0,
            store: number(body) as u16,
            execution_ns: number(body),
            reply_bytes: number(body) as usize,
            error: merge::error_of(body),
        };
        let nested = std::iter::from_fn(|| take(answer, NESTED, read_nested)).collect();
        let read = |body: &mut &[u8]| Self {
            execution_ns: number(body),
            effects: Effects {
                hits: number(body) as u32,
                misses: number(body) as u32,
                departed: std::array::from_fn(|_| number(body) as u32),
                lock_wait_ns: number(body),
                evicted: number(body) as u32,
                evicted_bytes: number(body),
                eviction_ns: number(body),
                ..Effects::default()
            },
            nested,
            cause: (!body.is_empty()).then(|| number(body)).and_then(Cause::from_number),
            not_run: (!body.is_empty()).then(|| number(body)).and_then(NotRun::from_number),
        };
        take(answer, COMMAND, read).unwrap_or_default()
    }
}

/// The leader's waits for a whole batch, in nanoseconds, and its state after the waits.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct BatchReport {
    /// The wait for the leader's WAL.
    pub log_ns: u64,
    /// The wait for the replicas.
    pub replication_ns: u64,
    /// The wait in blocking commands.
    pub blocked_ns: u64,
    /// The position of an unsharded store that has read leases.
    pub confirmed: Option<Confirmed>,
    /// What `ForwardRequest::Track` would have answered, or 0.
    pub subscription: u64,
    /// The leader has ended the batch's remote session, which was complete.
    pub ends_session: bool,
}

impl BatchReport {
    /// Appends this report to an answer.
    pub fn write(self, answer: &mut Vec<u8>) {
        let [generation, group, index] = self
            .confirmed
            .map_or([0; 3], |it| [it.generation.into(), it.partition.group.id().into(), it.index]);
        let Self { log_ns, replication_ns, blocked_ns, subscription, ends_session: ends, .. } = self;
        let numbers =
            [log_ns, replication_ns, blocked_ns, generation, group, index, subscription, ends.into()];
        write(answer, BATCH, &numbers, &[]);
    }

    /// Takes a report from the front of an answer, if the leader sent one.
    pub fn take(answer: &mut Bytes) -> Option<Self> {
        take(answer, BATCH, |body| {
            let [log_ns, replication_ns, blocked_ns, generation, group, index, subscription, ends] =
                std::array::from_fn(|_| number(body));
            let partition = || Partition { group: PlacementGroup::from_id(group as u8), number: 0 };
            let confirmed = (generation != 0).then(|| Confirmed {
                generation: generation as u32,
                partition: partition(),
                index,
            });
            Self { log_ns, replication_ns, blocked_ns, confirmed, subscription, ends_session: ends != 0 }
        })
    }
}

/// Splits the time that an outbox takes into forwarding and the leaders' waits.
#[derive(Debug, Default)]
pub struct Rounds {
    /// The slowest leader's report in the current round. Leaders wait concurrently, so the longest wait counts.
    slowest: BatchReport,
    /// A leader of the current round sent no report.
    is_incomplete: bool,
    waited: Waited,
    /// The time in which a command is known not to have been blocked.
    active_ns: u64,
}

impl Rounds {
    /// Adds a leader's report to the current round.
    pub fn note(&mut self, report: Option<BatchReport>) {
        let total =
            |it: &BatchReport| it.log_ns.saturating_add(it.replication_ns).saturating_add(it.blocked_ns);
        self.is_incomplete |= report.is_none();
        self.slowest = std::cmp::max_by_key(self.slowest, report.unwrap_or_default(), total);
    }

    /// Ends a round that took `ns`.
    pub fn end(&mut self, ns: u64) {
        let BatchReport { log_ns, replication_ns, blocked_ns, .. } = std::mem::take(&mut self.slowest);
        self.waited.extend(Waited { log_ns, replication_ns, ..Waited::default() });
        if !std::mem::take(&mut self.is_incomplete) {
            self.active_ns += ns.saturating_sub(blocked_ns);
        }
    }

    /// The waits of a delivery that took `ns` in all.
    pub fn waited(&self, ns: u64, is_blocking: bool) -> Waited {
        Waited { forward_ns: ns, ..self.waited }.within(if is_blocking { self.active_ns } else { ns })
    }
}

fn write(answer: &mut Vec<u8>, tag: u8, numbers: &[u64], rest: &[u8]) {
    answer.extend_from_slice(&[tag, 0, 0, 0, 0]);
    let start = answer.len();
    numbers.iter().for_each(|number| varint::push(answer, *number as usize));
    answer.extend_from_slice(rest);
    let length = (answer.len() - start) as u32;
    answer[start - 4..start].copy_from_slice(&length.to_le_bytes());
}

fn take<T>(answer: &mut Bytes, tag: u8, read: impl FnOnce(&mut &[u8]) -> T) -> Option<T> {
    let (length, rest) = answer.strip_prefix(&[tag])?.split_first_chunk()?;
    let length = u32::from_le_bytes(*length) as usize;
    let value = read(&mut rest.get(..length)?);
    answer.advance(5 + length);
    Some(value)
}

#[inline]
fn number(body: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    while shift < u64::BITS
        && let Some(byte) = body.split_off_first()
    {
        number |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            break;
        }
        shift += 7;
    }
    number
}

#[cfg(test)]
mod tests {
    use hypercache_command::error::OUT_OF_MEMORY;
    use proptest::prelude::*;

    use super::*;
    use crate::forward::protocol::Outcome;

    proptest! {
        #[test]
        fn an_answer_is_read_with_or_without_reports(
            long in any::<[u64; 4]>(),
            short in any::<[u32; 3]>(),
            nested in prop::collection::vec(any::<(u16, u64, bool)>(), 0..4),
            reports in any::<bool>(),
        ) {
            let nested = nested.into_iter().map(|(store, execution_ns, failed)| {
                Nested { changes: 0, store, execution_ns, reply_bytes: 45, error: failed.then_some(OUT_OF_MEMORY) }
            });
            let effects = Effects { hits: short[1], departed: short, evicted_bytes: long[1], ..Effects::default() };
            let (cause, not_run) = (Cause::from_number(long[2] % 20), NotRun::from_number(long[3] % 10));
            let command = reports.then(|| CommandReport { execution_ns: long[0], effects, nested: nested.collect(), cause, not_run });
            let partition = Partition { group: PlacementGroup::from_id(short[1] as u8), number: 0 };
            let confirmed = (short[0] % 2 == 1).then_some(Confirmed { partition, generation: short[0], index: long[0] });
            let batch = reports.then_some(BatchReport { log_ns: long[1], replication_ns: long[2], blocked_ns: long[3], confirmed, subscription: long[0], ends_session: short[2] % 2 == 0 });
            let (outcome, mut answer) = (Outcome::Ran(Bytes::from("#t\r\n")), Vec::new());
            command.iter().for_each(|report| report.write(&mut answer));
            outcome.write(&mut answer);
            batch.iter().for_each(|report| report.write(&mut answer));
            let mut answer = Bytes::from(answer);
            prop_assert_eq!(CommandReport::take(&mut answer), command.unwrap_or_default());
            prop_assert_eq!(Outcome::take(&mut answer), Some(outcome));
            prop_assert_eq!(BatchReport::take(&mut answer), batch);
            prop_assert!(answer.is_empty());
        }

        #[test]
        fn the_waits_add_up_to_the_delivery_whatever_a_leader_reports(
            body in prop::collection::vec(any::<u8>(), 0..40),
            ns in any::<u64>(),
        ) {
            let (mut answer, mut rounds) = (Vec::new(), Rounds::default());
            write(&mut answer, BATCH, &[], &body);
            let report = BatchReport::take(&mut answer.into()).unwrap();
            rounds.note(Some(report));
            rounds.end(ns);
            prop_assert_eq!(rounds.waited(ns, false).total_ns(), ns);
            prop_assert_eq!(rounds.waited(ns, true).total_ns(), ns.saturating_sub(report.blocked_ns));
        }
    }
}
