//! The steady writes: a recorded writer for each node, and one writer of large strings.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::thread;
use std::thread::Scope;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};

use crate::connection::{UNREACHABLE, code};
use crate::data_types::LANE_TYPES;
use crate::jobs::Jobs;
use crate::ledger::{Lane, Outcome, Span, Write};
use crate::operations::Trait;
use crate::reads::Register;
use crate::run::Run;
use crate::shape::MB;
use crate::strings::OVERWRITTEN;
use crate::transfers::{Transfers, transfer_through};
use crate::{budget, checks, jobs, reads};

const WRITE_INTERVAL: Duration = Duration::from_millis(50);
const BULK_INTERVAL: Duration = Duration::from_millis(150);

/// The error codes that say that a command did not run.
pub const REFUSALS: &[&str] =
    &["CLUSTERDOWN", "NOREPLICAS", "LOADING", "MISCONF", "BUSY", "OOM", UNREACHABLE];

#[derive(Default)]
pub struct Load {
    pub lanes: Mutex<Vec<Lane>>,
    /// By node and store.
    pub progress: Mutex<BTreeMap<(usize, &'static str), Progress>>,
    /// When each node was last told to stop, and when it was ready again.
    pub downtimes: Mutex<Vec<(usize, Span)>>,
    /// The write of each key in the store with a budget.
    pub budgeted: Mutex<Vec<Write>>,
    pub jobs: Jobs,
    pub register: Register,
    pub transfers: Transfers,
    burst_bytes: AtomicU64,
    strings_end: AtomicU64,
    pauses: AtomicUsize,
    /// Writers hold this during each write.
    writing: RwLock<()>,
    has_schedule_begun: AtomicBool,
    is_stopped: AtomicBool,
}

/// What a writer has seen lately.
#[derive(Default, Clone)]
pub struct Progress {
    /// When the last round began in which all of the writer's keys were served.
    pub served: Option<Duration>,
    pub last_error: String,
}

impl Load {
    pub fn stop(&self) {
        self.is_stopped.store(true, SeqCst);
    }

    pub fn is_stopped(&self) -> bool {
        self.is_stopped.load(SeqCst)
    }

    pub fn begin_schedule(&self) {
        self.has_schedule_begun.store(true, SeqCst);
    }

    pub fn has_schedule_begun(&self) -> bool {
        self.has_schedule_begun.load(SeqCst)
    }

    /// No string with this or a higher number was sent.
    pub fn strings_end(&self) -> u64 {
        self.strings_end.load(SeqCst)
    }

    pub fn is_paused(&self) -> bool {
        self.pauses.load(SeqCst) > 0
    }

    /// Runs `work` while no writer has a command in progress.
    pub fn paused<T>(&self, work: impl FnOnce() -> T) -> T {
        self.pauses.fetch_add(1, SeqCst);
        drop(self.writing.write());
        let result = work();
        self.pauses.fetch_sub(1, SeqCst);
        result
    }

    /// Runs a write, unless the load is paused.
    pub fn unless_paused<T>(&self, write: impl FnOnce() -> T) -> Option<T> {
        let _writing = self.writing.read();
        (!self.is_paused()).then(write)
    }
}

/// Lets a fault last for `duration`, and longer while the shape's burst is being written.
pub fn hold(run: &Run<'_>, duration: Duration) {
    let burst = &run.load.burst_bytes;
    burst.fetch_max(run.scenario.shape.burst_mb * MB, SeqCst);
    thread::sleep(duration);
    // The fault may prevent all writes, so this gives up when they make no progress.
    let mut previous = u64::MAX;
    while (1..previous).contains(&burst.load(SeqCst)) {
        previous = burst.load(SeqCst);
        thread::sleep(Duration::from_millis(400));
    }
    burst.store(0, SeqCst);
}

pub fn start<'scope>(run: &'scope Run<'_>, scope: &'scope Scope<'scope, '_>) {
    let shape = &run.scenario.shape;
    let orders = shape.has_orders.then_some((shape.nodes - 1, "orders"));
    for (node, store) in (0..shape.nodes.min(3)).map(|node| (node, "default")).chain(orders) {
        run.load.progress.lock().insert((node, store), Progress::default());
        scope.spawn(move || run.guard(|| write_lanes(run, node, store)));
    }
    scope.spawn(|| run.guard(|| write_strings(run)));
    if shape.has_budget {
        scope.spawn(|| run.guard(|| budget::grow(run)));
    }
    reads::start(run, scope);
    jobs::start(run, scope);
    for node in (0..shape.nodes).filter(|_| shape.has_history) {
        scope.spawn(move || run.guard(|| transfer_through(run, node)));
    }
}

fn write_lanes(run: &Run<'_>, node: usize, store: &'static str) {
    let kinds = LANE_TYPES.iter().filter(|kind| kind.is_core || !run.scenario.has(Trait::NeedsCoreTypes));
    let mut lanes: Vec<_> = kinds
        .map(|kind| Lane { store, key: format!("{}:{node}", kind.name), kind, writes: Vec::new() })
        .collect();
    let (mut connection, mut progress) = (run.connect(node).in_store(store), Progress::default());
    let mut served = vec![None; lanes.len()];
    for index in (0..lanes.len()).cycle().take_while(|_| !run.load.is_stopped()) {
        thread::sleep(WRITE_INTERVAL);
        let lane = &mut lanes[index];
        let command = lane.next_command(run.scenario.seed);
        let Some((start, reply, end)) =
            run.load.unless_paused(|| (run.now(), connection.run(&command), run.now()))
        else {
            // The node may restart during the pause.
            connection = run.connect(node).in_store(store);
            continue;
        };
        let (span, error) = (Span { start, end }, reply.err());
        let outcome = match error.as_deref().map(code) {
            None => Outcome::Acknowledged,
            // If only `MULTI` is refused, the other commands run without it.
            Some(code) if REFUSALS.contains(&code) && !command.contains(';') => Outcome::Refused,
            Some(_) => Outcome::Unknown,
        };
        lane.writes.push(Write { span, outcome });
        if error.as_ref().is_none_or(|error| code(error) == "OOM" && run.scenario.shape.refuses()) {
            served[index] = Some(start);
        }
        if let Some(error) = error {
            // The error of a script also names its digest, which differs each time.
            if !error.starts_with(&progress.last_error) || progress.last_error.is_empty() {
                run.note(&format!("{command} through node-{} in {store}: {error}", node + 1));
            }
            checks::client_error(run, node, &command, span, &error);
            progress.last_error = error.split(" script: ").next().unwrap_or_default().to_owned();
        }
        progress.served = served.iter().copied().min().flatten();
        run.load.progress.lock().insert((node, store), progress.clone());
    }
    run.load.lanes.lock().extend(lanes);
}

/// Adds new keys to a store that evicts, and otherwise overwrites a few. Moves to the next node after an error.
fn write_strings(run: &Run<'_>) {
    let (shape, fill) = (&run.scenario.shape, run.fill());
    let (mut node, mut number) = (run.leader().unwrap_or(0), fill.count);
    run.load.strings_end.store(number, SeqCst);
    let (mut connection, mut due_bytes, mut last) = (run.connect(node), 0, run.now());
    while !run.load.is_stopped() {
        let (now, rate) = (run.now(), shape.rate_kb * 1024);
        due_bytes = rate.min(due_bytes + rate * (now - last).as_micros() as u64 / 1_000_000);
        last = now;
        let count =
            ((due_bytes + run.load.burst_bytes.load(SeqCst)) / shape.value_bytes).min(fill.strings.block());
        let first = if shape.evicts() { number } else { number % OVERWRITTEN };
        let count = if shape.evicts() { count } else { count.min(OVERWRITTEN - first) };
        run.load.strings_end.fetch_max(first + count, SeqCst);
        let send = || connection.all_succeed(&fill.strings.set(first..first + count));
        match (count > 0).then(|| run.load.unless_paused(send)).flatten() {
            Some(Ok(_)) => {
                let bytes = count * shape.value_bytes;
                let extra = bytes.saturating_sub(due_bytes);
                run.load.burst_bytes.update(SeqCst, SeqCst, |burst| burst.saturating_sub(extra));
                (number, due_bytes) = (number + count, due_bytes.saturating_sub(bytes));
                // Short strings become due faster than they are written, so this loop would never sleep.
                if due_bytes + run.load.burst_bytes.load(SeqCst) >= shape.value_bytes {
                    continue;
                }
            }
            Some(Err(error)) => {
                checks::client_error(run, node, "SET", Span { start: now, end: run.now() }, &error);
                node = (node + 1) % shape.nodes;
                connection = run.connect(node);
            }
            None if run.load.is_paused() => connection = run.connect(node),
            None => {}
        }
        thread::sleep(BULK_INTERVAL);
    }
}
