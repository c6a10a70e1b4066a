//! Sends increments, transactions and reads of one counter as a pipeline, and checks that they ran in order.
//!
//! The operations of a pipeline overlap in time, so linearizability alone would allow any order.

use hypercache_resp::frame::Frame;

use crate::history::caller::Caller;
use crate::history::operation::{Operation, Outcome};
use crate::history::register::{Action, Response};
use crate::history::worker::response;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Incr,
    /// An increment between `MULTI` and `EXEC`.
    Transaction,
    Get,
}

const MULTI: &[&[u8]] = &[b"MULTI"];
const EXEC: &[&[u8]] = &[b"EXEC"];

pub const SHAPES: &[&[Step]] = &[
    &[Step::Incr, Step::Get],
    &[Step::Transaction, Step::Transaction, Step::Get],
    &[Step::Incr, Step::Transaction, Step::Get],
];

/// Returns an operation for each step, or none if the pipeline could not be sent.
pub async fn run(caller: &mut Caller, key: &str, steps: &[Step]) -> Vec<Operation<Action, Response>> {
    let (incr, get): (&[&[u8]], &[&[u8]]) = (&[b"INCR", key.as_bytes()], &[b"GET", key.as_bytes()]);
    let mut commands = Vec::new();
    for step in steps {
        match step {
            Step::Incr => commands.push(incr),
            Step::Transaction => commands.extend([MULTI, incr, EXEC]),
            Step::Get => commands.push(get),
        }
    }
    let Some((called, outcomes)) = caller.pipeline(&commands).await else { return Vec::new() };
    let mut outcomes = outcomes.into_iter();
    let mut next = || outcomes.next().unwrap_or(Outcome::Unknown);
    let operation = |step: &Step| {
        let action = if *step == Step::Get { Action::Get } else { Action::Incr };
        let outcome =
            if *step == Step::Transaction { of_transaction([next(), next(), next()]) } else { next() };
        Operation { action, called, outcome: outcome.read(|frame| response(action, &frame)) }
    };
    steps.iter().map(operation).collect()
}

/// The outcome of a transaction's only command. If `MULTI` has failed, the command ran on its own.
fn of_transaction([multi, command, exec]: [Outcome<Frame>; 3]) -> Outcome<Frame> {
    if multi.answered_at().is_none() {
        return command;
    }
    exec.read(|frame| if let Frame::Array(mut replies) = frame { replies.pop() } else { None })
}

/// Describes the violation if the counter has gone down within a pipeline.
pub fn order_fault(operations: &[Operation<Action, Response>]) -> Option<String> {
    let value = |operation: &Operation<Action, Response>| match operation.outcome {
        Outcome::Answered { response: Response::Value(value), .. } => Some(value.unwrap_or(0)),
        _ => None,
    };
    let values: Vec<i64> = operations.iter().filter_map(value).collect();
    let listed = || Vec::from_iter(values.iter().map(i64::to_string)).join(", ");
    (!values.is_sorted()).then(|| format!("a pipeline ran out of order: it returned {}", listed()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answered<R>(response: R) -> Outcome<R> {
        Outcome::Answered { at: 1, response }
    }

    #[test]
    fn a_read_that_overtakes_an_increment_is_found() {
        let fault = |read| {
            let operation =
                |(action, value)| Operation { action, called: 0, outcome: answered(Response::Value(value)) };
            order_fault(&[(Action::Incr, Some(2)), (Action::Get, read)].map(operation)).is_some()
        };
        assert_eq!([None, Some(1), Some(2), Some(3)].map(fault), [true, true, false, false]);
    }

    #[test]
    fn exec_decides_unless_multi_has_failed() {
        let (ok, seven) = (|| answered(Frame::Simple("OK".into())), || Frame::Integer(7));
        assert_eq!(of_transaction([ok(), ok(), answered(Frame::Array(vec![seven()]))]), answered(seven()));
        assert_eq!(of_transaction([ok(), ok(), Outcome::Unknown]), Outcome::Unknown);
        assert_eq!(
            of_transaction([Outcome::Refused, answered(seven()), Outcome::Unknown]),
            answered(seven())
        );
    }
}
