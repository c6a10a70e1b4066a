//! Producers push numbered jobs through every node, and workers take them with blocking commands.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::thread;
use std::thread::Scope;
use std::time::Duration;

use hypercache_test_support::Cluster;
use parking_lot::Mutex;

use crate::checks;
use crate::connection::{Connection, Reply, code};
use crate::ledger::{Outcome, Span, Write};
use crate::load::REFUSALS;
use crate::operations::{Effect, processes};
use crate::queues::{QUEUES, Tally, jobs_in};
use crate::random::Random;
use crate::run::Run;

const CHECK: &str = "jobs";

const PUSH_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const LONG_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeouts of the workers' blocking commands. The short timeouts expire while jobs arrive.
const TIMEOUTS: [Duration; 4] =
    [Duration::from_millis(10), Duration::from_millis(200), LONG_TIMEOUT, LONG_TIMEOUT];

const BUSY_WORKERS: usize = 16;
const BUSY_PUSH_INTERVAL: Duration = Duration::from_micros(200);
const BUSY_STOPS: u32 = 6;

#[derive(Default)]
pub struct Jobs {
    /// One for each of `QUEUES`.
    tallies: [Mutex<Tally>; QUEUES.len()],
    /// When the first unplanned operation began.
    first_fault: Mutex<Option<Duration>>,
    steady_workers: AtomicUsize,
}

impl Jobs {
    /// Records that an operation begins.
    pub fn begin(&self, effect: Effect, now: Duration) {
        if matches!(effect, Effect::Fault | Effect::Crash | Effect::Outage) {
            self.first_fault.lock().get_or_insert(now);
        }
    }
}

/// Starts a producer for each node, and a worker for each node and queue.
pub fn start<'scope>(run: &'scope Run<'_>, scope: &'scope Scope<'scope, '_>) {
    let create = || QUEUES.iter().try_for_each(|queue| queue.create(&mut run.connect(0)));
    if !run.scenario.counts_jobs() || run.wait(CHECK, create).is_none() {
        return;
    }
    let workers = &run.load.jobs.steady_workers;
    workers.store(run.scenario.shape.nodes * QUEUES.len(), SeqCst);
    for node in 0..run.scenario.shape.nodes {
        for queue in 0..QUEUES.len() {
            scope.spawn(move || {
                run.guard(|| work(run, node, queue, &TIMEOUTS, || run.load.is_stopped()));
                workers.fetch_sub(1, SeqCst);
            });
        }
        scope.spawn(move || run.guard(|| produce(run, node)));
    }
}

/// After the load has stopped, further jobs end the workers' last waits.
fn produce(run: &Run<'_>, node: usize) {
    let mut connection = run.connect(node);
    let queues = (0..QUEUES.len()).cycle().skip(2 * node);
    for queue in queues.take_while(|_| run.load.jobs.steady_workers.load(SeqCst) > 0) {
        push(run, node, &mut connection, queue);
        thread::sleep(if run.load.is_stopped() { PUSH_INTERVAL / 10 } else { PUSH_INTERVAL });
    }
}

/// Restarts a node several times while many of its clients wait for jobs, which arrive through the next node.
pub fn stop_busy_workers(run: &Run<'_>, node: usize, duration: Duration) {
    let source = (node + 1) % run.scenario.shape.nodes;
    thread::scope(|scope| {
        let stops = scope.spawn(|| {
            for _ in 0..BUSY_STOPS {
                thread::sleep(duration / BUSY_STOPS);
                run.guard(|| processes::restart_with(run, node, || {}));
            }
        });
        thread::scope(|scope| {
            let work = || run.guard(|| work(run, node, 0, &[LONG_TIMEOUT], || stops.is_finished()));
            let workers: Vec<_> = (0..BUSY_WORKERS).map(|_| scope.spawn(work)).collect();
            let mut connection = run.connect(source);
            while !workers.iter().all(|worker| worker.is_finished()) {
                push(run, source, &mut connection, 0);
                thread::sleep(BUSY_PUSH_INTERVAL);
            }
        });
    });
}

fn push(run: &Run<'_>, node: usize, connection: &mut Connection, queue: usize) {
    let tally = &run.load.jobs.tallies[queue];
    let job = {
        let pushes = &mut tally.lock().pushes;
        pushes.push(Write { span: Span { start: run.now(), end: Duration::MAX }, outcome: Outcome::Unknown });
        pushes.len() - 1
    };
    let (write, _) = request(run, node, connection, &QUEUES[queue].push(job));
    tally.lock().pushes[job] = write;
}

fn work(run: &Run<'_>, node: usize, queue: usize, timeouts: &[Duration], is_over: impl Fn() -> bool) {
    let mut random = Random(run.scenario.seed.wrapping_add((node * QUEUES.len() + queue) as u64));
    let (tally, mut connection) = (&run.load.jobs.tallies[queue], run.connect(node));
    while !is_over() {
        match request(run, node, &mut connection, &QUEUES[queue].take(random.pick(timeouts))) {
            (_, Ok(reply)) => tally.lock().delivered.extend(jobs_in(&reply)),
            (Write { span, outcome: Outcome::Unknown }, Err(error)) => {
                let (name, node) = (QUEUES[queue].name, Cluster::name(node));
                run.note(&format!("{name} through {node}, sent at {:.3?}: {error}", span.start));
                tally.lock().unanswered.push(span);
            }
            _ => {}
        }
    }
}

/// Sends a command, and judges its error. After an error, it pauses.
fn request(run: &Run<'_>, node: usize, connection: &mut Connection, command: &str) -> (Write, Reply) {
    let (start, reply) = (run.now(), connection.run(command));
    let span = Span { start, end: run.now() };
    let Err(error) = &reply else { return (Write { span, outcome: Outcome::Acknowledged }, reply) };
    checks::client_error(run, node, command, span, error);
    thread::sleep(RETRY_INTERVAL);
    let outcome = if REFUSALS.contains(&code(error)) { Outcome::Refused } else { Outcome::Unknown };
    (Write { span, outcome }, reply)
}

/// When two nodes were first stopped together. The others may then lack a quorum, as after a crash.
fn first_double_stop(downtimes: &[(usize, Span)]) -> Option<Duration> {
    let is_double = |(node, down): &&(usize, Span)| {
        downtimes.iter().any(|(other, span)| other != node && (span.start..span.end).contains(&down.start))
    };
    downtimes.iter().filter(is_double).map(|(_, down)| down.start).min()
}

/// Counts the jobs, after the workers have ended.
pub fn check(run: &Run<'_>) {
    if !run.scenario.counts_jobs() {
        return;
    }
    let double_stop = first_double_stop(&run.load.downtimes.lock());
    let first_fault = run.load.jobs.first_fault.lock().iter().copied().chain(double_stop).min();
    let is_evictable = checks::effective_shape(run).evicts_any_key();
    let mut connection = run.connect(run.members()[0]);
    for (queue, tally) in QUEUES.iter().zip(&run.load.jobs.tallies) {
        let Some(queued) = run.wait(CHECK, || queue.queued(&mut connection)) else { return };
        let (name, tally) = (queue.name, tally.lock());
        run.note(&format!(
            "{name}: {} jobs were delivered, and {} are queued",
            tally.delivered.len(),
            queued.len()
        ));
        if let Err(problem) = tally.verify(&queued, first_fault, is_evictable) {
            run.note(&format!("{name}: {problem}"));
            run.fail(CHECK, &format!("{name}: {problem}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stops_of_different_nodes_that_overlap_are_a_fault() {
        let down = |node, start, end| {
            (node, Span { start: Duration::from_secs(start), end: Duration::from_secs(end) })
        };
        assert_eq!(first_double_stop(&[down(0, 1, 3), down(0, 2, 4), down(1, 4, 6)]), None);
        assert_eq!(first_double_stop(&[down(0, 1, 3), down(1, 2, 4)]), Some(Duration::from_secs(2)));
    }
}
