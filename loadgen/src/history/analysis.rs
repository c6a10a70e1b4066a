//! Checks the recorded histories, and reports consistency violations and periods without writes.

use std::collections::BTreeMap;
use std::fmt;
use std::fmt::{Display, Formatter};

use serde::Serialize;

use crate::history::linearizable::Fault;
use crate::history::operation::{Operation, Outcome};
use crate::history::register::{Action, Response, State};
use crate::history::worker::{KeyKind, OperationLog};
use crate::history::{linearizable, list};

/// The shortest gap between acknowledged writes to a key that is reported, in nanoseconds.
const SILENCE_MIN: u64 = 300_000_000;

/// The number of operations shown as the context of a violation.
const CONTEXT_OPERATIONS: usize = 24;

#[derive(Debug)]
pub struct KeyHistory {
    pub key: String,
    pub kind: KeyKind,
    pub log: OperationLog,
    /// A list's final contents, as read from each server.
    pub found: Vec<Vec<i64>>,
    /// Servers that did not reply to the final read.
    pub silent: Vec<String>,
}

impl KeyHistory {
    pub fn new(key: String, kind: KeyKind, log: OperationLog) -> Self {
        Self { key, kind, log, found: Vec::new(), silent: Vec::new() }
    }
}

#[derive(Debug, Default, Serialize)]
pub struct Analysis {
    pub began_unix_ms: u64,
    pub answered: usize,
    /// Commands that definitely did not run.
    pub refused: usize,
    /// Commands that may have run.
    pub unknown: usize,
    /// Counts by error message.
    pub errors: BTreeMap<String, u64>,
    /// Key names by key kind.
    pub keys: BTreeMap<&'static str, Vec<String>>,
    /// Violations by key kind, at most one per key.
    pub faults: BTreeMap<&'static str, Vec<String>>,
    pub silences: Vec<Silence>,
}

/// A period in which no write to a key was acknowledged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Silence {
    pub key: String,
    /// The last acknowledgement before the gap, or the start of the run.
    pub from_unix_ms: u64,
    /// The first acknowledgement after the gap, or the end of the run.
    pub until_unix_ms: u64,
}

impl Analysis {
    /// Checks every key. `duration` is the length of the workload in nanoseconds.
    pub fn new(began_unix_ms: u64, duration: u64, histories: Vec<KeyHistory>) -> Self {
        let mut analysis = Self { began_unix_ms, ..Self::default() };
        for history in histories {
            analysis.add(history, duration);
        }
        analysis
    }

    fn add(&mut self, history: KeyHistory, duration: u64) {
        let KeyHistory { key, kind, log, found, silent } = history;
        let OperationLog { operations, pushes, order_fault, errors } = log;
        self.count(&operations);
        self.count(&pushes);
        for (error, count) in errors {
            *self.errors.entry(error).or_default() += count;
        }
        let fault = match kind {
            KeyKind::Register | KeyKind::Lock => linearizability_fault(&operations),
            KeyKind::Counter => {
                linearizability_fault(&operations).or_else(|| count_fault(&operations)).or(order_fault)
            }
            KeyKind::List => found.iter().find_map(|found| list::check(&pushes, found).err()),
        };
        let is_silent = |_: &_| format!("{} did not respond to the final read", silent.join(" and "));
        let fault = fault.or_else(|| silent.first().map(is_silent));
        let faults = self.faults.entry(kind.plural()).or_default();
        faults.extend(fault.map(|fault| format!("{key}: {fault}")));
        let writes = operations.iter().filter(|operation| operation.action.writes());
        let responses = writes.filter_map(|operation| operation.outcome.answered_at());
        let pushed = pushes.iter().filter_map(|push| push.outcome.answered_at());
        // A gap can also touch the start or the end of the run.
        let responses = responses.chain(pushed).chain([0, duration]).collect();
        self.silences.extend(silences(&key, self.began_unix_ms, responses));
        self.keys.entry(kind.plural()).or_default().push(key);
    }

    fn count<A, R>(&mut self, operations: &[Operation<A, R>]) {
        for operation in operations {
            match operation.outcome {
                Outcome::Answered { .. } => self.answered += 1,
                Outcome::Refused => self.refused += 1,
                Outcome::Unknown => self.unknown += 1,
            }
        }
    }

    pub fn is_consistent(&self) -> bool {
        self.faults.values().all(Vec::is_empty)
    }
}

impl Display for Analysis {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} completed, {} rejected, {} unknown", self.answered, self.refused, self.unknown)?;
        for (error, count) in &self.errors {
            writeln!(f, "{count:>8} {error}")?;
        }
        for (kind, keys) in &self.keys {
            let faults = self.faults.get(kind).map_or(&[][..], Vec::as_slice);
            writeln!(f, "{kind}: {} of {} consistent", keys.len() - faults.len(), keys.len())?;
            for fault in faults {
                writeln!(f, "  {fault}")?;
            }
        }
        Ok(())
    }
}

/// Describes the linearizability violation, if there is one.
fn linearizability_fault(operations: &[Operation<Action, Response>]) -> Option<String> {
    match linearizable::check(operations).err()? {
        Fault::Undecided => Some(
            "linearizability is undecided: the history has too many possible orderings to check".to_owned(),
        ),
        Fault::Impossible { operation, possible } => {
            let faulty = &operations[operation];
            let possible: Vec<String> = possible.into_iter().map(describe_state).collect();
            let mut around: Vec<_> = operations
                .iter()
                .filter(|other| Some(other.called) <= faulty.outcome.answered_at())
                .collect();
            around.sort_by_key(|operation| operation.called);
            let lines: Vec<String> = around[around.len().saturating_sub(CONTEXT_OPERATIONS)..]
                .iter()
                .map(|operation| describe(operation))
                .collect();
            let held = possible.join(" or ");
            Some(format!(
                "not linearizable: the value was {held} before {}\n    {}",
                describe(faulty),
                lines.join("\n    ")
            ))
        }
    }
}

/// Checks that a counter includes every acknowledged increment, plus at most those with an unknown outcome.
fn count_fault(operations: &[Operation<Action, Response>]) -> Option<String> {
    let increments = || operations.iter().filter(|operation| operation.action == Action::Incr);
    let acknowledged = increments().filter(|operation| operation.outcome.answered_at().is_some()).count();
    let uncertain = increments().filter(|operation| operation.outcome == Outcome::Unknown).count();
    let last = operations.iter().max_by_key(|operation| operation.outcome.answered_at())?;
    let Outcome::Answered { response: Response::Value(value), .. } = last.outcome else { return None };
    let counted = usize::try_from(value.unwrap_or(0)).unwrap_or(usize::MAX);
    let fits = (acknowledged..=acknowledged + uncertain).contains(&counted);
    (!fits).then(|| {
        format!("the counter is {counted}; increments: {acknowledged} acknowledged, {uncertain} unknown")
    })
}

/// Finds the long gaps between acknowledgement times.
fn silences(key: &str, began_unix_ms: u64, mut responses: Vec<u64>) -> Vec<Silence> {
    responses.sort_unstable();
    let unix = |nanos: u64| began_unix_ms + nanos / 1_000_000;
    let long = responses.windows(2).filter(|pair| pair[1] - pair[0] >= SILENCE_MIN);
    long.map(|pair| Silence {
        key: key.to_owned(),
        from_unix_ms: unix(pair[0]),
        until_unix_ms: unix(pair[1]),
    })
    .collect()
}

fn describe(operation: &Operation<Action, Response>) -> String {
    let seconds = |nanos: u64| std::time::Duration::from_nanos(nanos).as_secs_f64();
    let action = match operation.action {
        Action::Get => "GET".to_owned(),
        Action::Set(value) => format!("SET {value}"),
        Action::Create(value) => format!("SET {value} NX"),
        Action::Release(value) => format!("release {value}"),
        Action::Swap { from, to } => format!("SET {to} IFEQ {from}"),
        Action::Incr => "INCR".to_owned(),
        Action::Del => "DEL".to_owned(),
    };
    let called = seconds(operation.called);
    match operation.outcome {
        Outcome::Refused => format!("{called:.6} {action}: rejected"),
        Outcome::Unknown => format!("{called:.6} {action}: no reply"),
        Outcome::Answered { at, response } => {
            let response = match response {
                Response::Value(value) => describe_state(value),
                Response::Done(true) => "applied".to_owned(),
                Response::Done(false) => "not applied".to_owned(),
            };
            format!("{called:.6} to {:.6} {action}: {response}", seconds(at))
        }
    }
}

fn describe_state(state: State) -> String {
    state.map_or_else(|| "nil".to_owned(), |value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn completed(called: u64, action: Action, response: Response) -> Operation<Action, Response> {
        Operation { action, called, outcome: Outcome::Answered { at: called + 1, response } }
    }

    fn analyze(kind: KeyKind, operations: Vec<Operation<Action, Response>>) -> Analysis {
        let log = OperationLog { operations, ..OperationLog::default() };
        Analysis::new(1000, 0, vec![KeyHistory::new("k".to_owned(), kind, log)])
    }

    #[test]
    fn a_violation_reports_the_possible_values() {
        let write = completed(0, Action::Set(5), Response::Done(true));
        let analysis =
            analyze(KeyKind::Register, vec![write, completed(3, Action::Get, Response::Value(None))]);
        let fault = &analysis.faults["registers"][0];
        assert!(
            fault.starts_with("k: not linearizable: the value was 5 before 0.000000 to 0.000000 GET: nil"),
            "{fault}"
        );
        assert!(!analysis.is_consistent() && analysis.answered == 2);
        assert!(analyze(KeyKind::Register, vec![write]).is_consistent());
    }

    #[test]
    fn a_counter_includes_every_acknowledged_increment() {
        let incr = |called, value| completed(called, Action::Incr, Response::Value(Some(value)));
        let open = |called| Operation { action: Action::Incr, called, outcome: Outcome::Unknown };
        let read = |called, value| completed(called, Action::Get, Response::Value(Some(value)));
        for (value, fits) in [(1, false), (2, true), (3, true), (4, false)] {
            let operations = [incr(0, 1), open(2), incr(4, 2), read(10, value)];
            assert_eq!(count_fault(&operations).is_none(), fits, "{value}");
        }
    }

    #[test]
    fn a_silence_is_a_gap_between_acknowledgements() {
        let late = SILENCE_MIN + 3_000_000;
        let found = silences("k", 1000, vec![late, 1_000_000, 0]);
        assert_eq!(found, [Silence { key: "k".to_owned(), from_unix_ms: 1001, until_unix_ms: 1303 }]);
    }
}
