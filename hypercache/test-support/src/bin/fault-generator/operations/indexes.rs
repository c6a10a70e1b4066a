//! Search indexes that are created, used and dropped while other operations run.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use hypercache_test_support::Cluster;

use crate::checks;
use crate::connection::{Connection, Pipeline, Reply, UNREACHABLE, code, encode, leaves, name_in};
use crate::documents::{Documents, Kind, Query, SLOTS};
use crate::ledger::{Expected, History, Outcome, Span, Write};
use crate::load::REFUSALS;
use crate::operations::Trait;
use crate::random::Random;
use crate::run::{Run, ensure};

const INTERVAL: Duration = Duration::from_millis(25);
/// A fault or a busy machine can block the client for the whole duration.
const STEPS_MIN: u64 = 50;
/// The keys below this slot get short TTLs.
const VOLATILE_SLOTS: u64 = 5;
const INDEXES_MAX: usize = 8;

/// Each attempt has a new name, because a command with an unknown outcome may still arrive.
struct Index {
    name: String,
    kind: Kind,
    created: Write,
    dropped: Option<Write>,
}

impl Index {
    fn is_live(&self) -> bool {
        self.created.outcome == Outcome::Acknowledged && self.dropped.is_none()
    }

    fn expected(&self, history: &History) -> Expected {
        match (history.expects(self.created), self.dropped.map(|write| history.expects(write))) {
            (Expected::Absent, _) | (_, Some(Expected::Present)) => Expected::Absent,
            (created, None | Some(Expected::Absent)) => created,
            (_, Some(Expected::Either)) => Expected::Either,
        }
    }
}

struct Client<'a> {
    run: &'a Run<'a>,
    random: Random,
    indexes: Vec<Index>,
    /// The keys that a write with an unknown outcome may change at any time.
    uncertain: BTreeSet<String>,
}

pub fn indexes(run: &Run<'_>, _: usize, duration: Duration) {
    let (scenario, end) = (run.scenario, run.now() + duration);
    let kinds: &[Kind] =
        if scenario.has(Trait::NeedsCoreTypes) { &[Kind::Hash] } else { &[Kind::Hash, Kind::Json] };
    let mut client =
        Client { run, random: Random(scenario.seed), indexes: Vec::new(), uncertain: BTreeSet::new() };
    let mut number = 0;
    while run.now() < end || number < STEPS_MIN {
        let (node, kind) =
            (client.random.below(scenario.shape.nodes as u64) as usize, client.random.pick(kinds));
        client.step(run.reachable(node), kind, number);
        number += 1;
        thread::sleep(INTERVAL);
    }
    let indexes = client.indexes;
    run.finally(move |run| {
        verify(run, indexes, kinds, number / 2);
        // A key that expired during the final restart would count as lost.
        let keys = kinds.iter().flat_map(|kind| (0..VOLATILE_SLOTS).map(|slot| kind.key(slot)));
        let persist = Pipeline::of(keys.map(|key| format!("PERSIST {key}")));
        run.wait("index", || run.connect(run.reachable(0)).all_succeed(&persist));
    });
}

impl Client<'_> {
    fn step(&mut self, node: usize, kind: Kind, number: u64) {
        let slot = self.random.below(SLOTS);
        let key = kind.key(slot);
        let first = self.indexes.iter().position(|index| index.kind == kind && index.is_live());
        let action = self.random.below(20);
        let created = self.indexes.iter().filter(|index| index.created.outcome != Outcome::Refused).count();
        if created < INDEXES_MAX && (action < 2 || first.is_none() && action < 10) {
            return self.create(node, kind, number);
        }
        let (command, is_document) = match action {
            2 | 3 => return self.drop_index(node, kind, first),
            4 | 5 => (encode(&format!("DEL {key}")), false),
            6..=11 if slot < VOLATILE_SLOTS => {
                (encode(&format!("PEXPIRE {key} {}", 1 + self.random.below(1500))), false)
            }
            _ => (kind.write(&key, number), true),
        };
        let Some(write) = self.write(node, &command) else { return };
        if write.outcome == Outcome::Unknown {
            self.uncertain.insert(key.clone());
        }
        let is_stable = slot >= VOLATILE_SLOTS && !self.uncertain.contains(&key);
        if let Some(first) =
            first.filter(|_| is_document && is_stable && write.outcome == Outcome::Acknowledged)
        {
            self.find_own_write(node, &self.indexes[first].name, key, number);
        }
    }

    fn create(&mut self, node: usize, kind: Kind, number: u64) {
        let name = format!("index-{number}");
        let command = kind.create(&name, self.random.pick(&[false, true]));
        let Some(created) = self.define(node, &command) else { return };
        self.run.note(&format!("FT.CREATE {name} ON {kind:?}: {:?}", created.outcome));

        self.indexes.push(Index { name, kind, created, dropped: None });
    }

    /// Drops the newest index of a kind, unless that is the `first`, which the searches use.
    fn drop_index(&mut self, node: usize, kind: Kind, first: Option<usize>) {
        let newest = self.indexes.iter().rposition(|index| index.kind == kind && index.is_live());
        let Some(position) = newest.filter(|_| newest != first) else { return };
        let command = format!("FT.DROPINDEX {}", self.indexes[position].name);
        let dropped = self.define(node, &encode(&command));
        self.run.note(&format!("{command}: {:?}", dropped.map(|write| write.outcome)));
        self.indexes[position].dropped = dropped;
    }

    fn find_own_write(&self, node: usize, index: &str, key: String, number: u64) {
        let (scenario, query) = (self.run.scenario, Query::of_number(number));
        let Some((_, Ok(reply))) = self.send(node, &query.command(index)) else { return };
        if !self.may_lose_data()
            && !scenario.shape.evicts()
            && let Err(problem) = query.verify(&reply, &Documents::from([(key, number)]))
        {
            self.run.fail("search", &format!("after a write through {}, {problem}", Cluster::name(node)));
        }
    }

    fn may_lose_data(&self) -> bool {
        !self.run.scenario.guarantees_data() || self.run.scenario.has(Trait::Erases)
    }

    fn write(&self, node: usize, command: &[u8]) -> Option<Write> {
        let (span, reply) = self.send(node, command)?;
        let outcome = match reply {
            Ok(_) => Outcome::Acknowledged,
            Err(error) if REFUSALS.contains(&code(&error)) || self.is_expected(&error) => Outcome::Refused,
            Err(_) => Outcome::Unknown,
        };
        Some(Write { span, outcome })
    }

    /// Like an operator's command, a change of definitions may fail only if the schedule takes nodes away. Even after
    /// `CLUSTERDOWN`, Raft may still commit it.
    fn define(&self, node: usize, command: &[u8]) -> Option<Write> {
        let (scenario, (span, reply)) = (self.run.scenario, self.exchange(node, command)?);
        let outcome = match reply {
            Ok(_) => Outcome::Acknowledged,
            Err(error) if self.is_expected(&error) || code(&error) == UNREACHABLE => Outcome::Refused,
            Err(error) if code(&error) == "OOM" && scenario.shape.refuses() => Outcome::Refused,
            Err(error) if code(&error) == "BUSY" && scenario.has(Trait::Blocks) => Outcome::Refused,
            Err(error) => {
                self.run.note(&format!("through {}: {error}", Cluster::name(node)));
                if scenario.disruptions() == 0 {
                    self.run.fail("operation", &format!("an index was not created or dropped: {error}"));
                }
                Outcome::Unknown
            }
        };
        Some(Write { span, outcome })
    }

    /// Returns `None` while the load is paused.
    fn exchange(&self, node: usize, command: &[u8]) -> Option<(Span, Reply)> {
        let run = self.run;
        let (start, reply) = run.load.unless_paused(|| (run.now(), run.connect(node).send(command, 1)))?;
        Some((Span { start, end: run.now() }, reply))
    }

    /// As `exchange`. The schedule must explain an error.
    fn send(&self, node: usize, command: &[u8]) -> Option<(Span, Reply)> {
        let (span, reply) = self.exchange(node, command)?;
        if let Err(error) = &reply
            && !self.is_expected(error)
        {
            checks::client_error(self.run, node, &name_in(command), span, error);
        }
        Some((span, reply))
    }

    /// Whether the schedule explains a refusal that only the search commands have.
    fn is_expected(&self, error: &str) -> bool {
        let is_missing = error.contains("no such index") || error.contains("Unknown Index name");
        is_missing && self.may_lose_data()
    }
}

/// Checks the definitions and the results through every node. A last index of each kind is built from existing keys.
fn verify(run: &Run<'_>, indexes: Vec<Index>, kinds: &[Kind], middle: u64) {
    let mut history = *run.history.lock();
    history.erasure = history.erasure.filter(|_| !run.scenario.has(Trait::FollowsRedis));
    let mut expected: Vec<_> =
        indexes.into_iter().map(|it| (it.expected(&history), it.name, it.kind)).collect();
    for &kind in kinds {
        let name = format!("last-{kind:?}");
        let created =
            run.wait("index", || match run.connect(run.reachable(0)).send(&kind.create(&name, true), 1) {
                Err(error) if code(&error) == "OOM" && run.scenario.shape.refuses() => Ok(Expected::Either),
                Err(error) if !error.contains("already exists") => Err(error),
                _ => Ok(Expected::Present),
            });
        expected.push((created.unwrap_or(Expected::Either), name, kind));
    }
    for node in run.members() {
        let (mut connection, through) = (run.connect(node), Cluster::name(node));
        let Some(listed) = run.wait("index", || connection.run("FT._LIST").map(|reply| leaves(&reply)))
        else {
            return;
        };
        for (wanted, name, kind) in &expected {
            let exists = listed.contains(name);
            if *wanted == if exists { Expected::Absent } else { Expected::Present } {
                run.fail("index", &format!("{name} must be {wanted:?}, but {through} lists {listed:?}"));
            } else if exists
                && let Some(Err(problem)) =
                    run.wait("search", || match compare(&mut connection, name, *kind, middle) {
                        // A full store may have no room to complete the index.
                        Err(error) if code(&error) == "OOM" && run.scenario.shape.refuses() => Ok(Ok(())),
                        verdict => verdict,
                    })
            {
                run.fail("search", &format!("in {name} through {through}, {problem}"));
            }
        }
    }
}

/// The outer error means that there is no verdict: a command failed, or a key expired or was evicted meanwhile.
fn compare(
    connection: &mut Connection,
    index: &str,
    kind: Kind,
    middle: u64,
) -> Result<Result<(), String>, String> {
    let documents = kind.read_all(connection)?;
    let mut verdict = Ok(());
    for query in Query::all(middle) {
        let reply = connection.send(&query.command(index), 1)?;
        verdict = verdict.and_then(|()| query.verify(&reply, &documents));
    }
    if verdict.is_err() {
        ensure(kind.read_all(connection)? == documents, || "the keys are still changing".to_owned())?;
    }
    Ok(verdict)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Erasure;

    #[test]
    fn drops_flushes_and_restores_decide_whether_an_index_exists() {
        use Expected::*;
        use Outcome::*;
        let at = |second| Span { start: Duration::from_secs(second), end: Duration::from_secs(second + 1) };
        let erased =
            |backup| History { erasure: Some(Erasure { span: at(50), backup }), ..History::default() };
        for (dropped, history, expected) in [
            (None, History::default(), Present),
            (Some(Refused), History::default(), Present),
            (Some(Unknown), History::default(), Either),
            (Some(Acknowledged), History::default(), Absent),
            (None, erased(None), Absent),
            (Some(Acknowledged), erased(Some(at(20))), Present),
            (Some(Acknowledged), erased(Some(at(40))), Absent),
        ] {
            let created = Write { span: at(10), outcome: Acknowledged };
            let dropped = dropped.map(|outcome| Write { span: at(30), outcome });
            let index = Index { name: String::new(), kind: Kind::Hash, created, dropped };
            assert_eq!(index.expected(&history), expected, "{dropped:?} {history:?}");
        }
    }
}
