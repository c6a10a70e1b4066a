//! A store that stays within its budget while the other stores overfill the nodes. Its keys are the oldest and are never
//! read, so every policy would evict them.

use std::thread;
use std::time::Duration;

use crate::checks;
use crate::connection::{Connection, Pipeline, code};
use crate::ledger::{Expected, History, Outcome, Span, Write};
use crate::random::Random;
use crate::run::{Run, ensure};
use crate::scenario::Scenario;
use crate::shape::{MB, POLICIES};
use crate::values::Values;

pub const STORE: &str = "budgeted";

/// Each value is 1/256 of the budget. The load writes the later keys, so the nodes must find room for them when full.
const EARLY_KEYS: usize = 48;
const KEYS: usize = 144;
const INTERVAL: Duration = Duration::from_millis(100);

/// The budget, or 0 if the shape has none.
pub fn bytes(scenario: &Scenario) -> u64 {
    let percent = if scenario.shape.has_budget { 20 + Random(scenario.seed).below(21) } else { 0 };
    scenario.shape.memory_mb * MB * percent / 100
}

/// Creates the store, and writes its early keys.
pub fn create(run: &Run<'_>, values: &Values) -> Result<(), String> {
    let mut random = Random(!run.scenario.seed);
    let (bytes, policy, sharded) = (bytes(run.scenario), random.pick(POLICIES), random.pick(&["YES", "NO"]));
    let command = format!("STORE CREATE {STORE} MAXMEMORY {bytes} EVICTION {policy} SHARDED {sharded}");
    run.note(&command);
    run.connect(0).run(&command)?;
    let mut connection = run.connect(0).in_store(STORE);
    (0..EARLY_KEYS)
        .try_for_each(|_| run.wait("fill", || write_next(run, values, &mut connection)))
        .ok_or("the store with a budget was not filled".to_owned())
}

/// Writes through each node in turn until the load stops.
pub fn grow(run: &Run<'_>) {
    for turn in (0..run.scenario.shape.nodes).cycle().take_while(|_| !run.load.is_stopped()) {
        let (node, start) = (run.reachable(turn), run.now());
        let write = || write_next(run, &run.fill().strings.values, &mut run.connect(node).in_store(STORE));
        match run.load.unless_paused(write) {
            Some(Err(error)) if code(&error) == "OOM" => {
                run.fail("out-of-memory", &format!("a store within its budget got: {error}"));
            }
            Some(Err(error)) => {
                checks::client_error(run, node, "SET", Span { start, end: run.now() }, &error)
            }
            _ => {}
        }
        thread::sleep(INTERVAL);
    }
}

/// No key is written again once it is acknowledged, which would hide its eviction. One more key takes all later writes.
fn write_next(run: &Run<'_>, values: &Values, connection: &mut Connection) -> Result<(), String> {
    let (number, start, mut set) = (run.load.budgeted.lock().len(), run.now(), Pipeline::default());
    let (key, value) = (format!("key:{number}"), values.get(number as u64, bytes(run.scenario) / 256));
    set.begin("SET", 4);
    [key.as_bytes(), &value, b"EX", b"80000"].into_iter().for_each(|word| set.argument(word));
    connection.all_succeed(&set)?;
    let write = Write { span: Span { start, end: run.now() }, outcome: Outcome::Acknowledged };
    run.load.budgeted.lock().extend((number < KEYS).then_some(write));
    Ok(())
}

/// Every key that the history requires exists.
pub fn verify(run: &Run<'_>, history: &History, connection: Connection) -> Result<(), String> {
    let writes = run.load.budgeted.lock().clone();
    let required = writes.iter().enumerate().filter(|(_, it)| history.expects(**it) == Expected::Present);
    let reads: Vec<_> = required.map(|(number, _)| format!("EXISTS key:{number}")).collect();
    let found = if reads.is_empty() { 0 } else { connection.in_store(STORE).sum(&Pipeline::of(&reads))? };
    ensure(found == reads.len() as u64, || {
        format!("a store within its budget has {found} of its {} keys", reads.len())
    })
}
