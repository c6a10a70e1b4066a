//! Reads a number that only grows through every node. No read may return less than an earlier read or acknowledged write.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::thread::Scope;
use std::time::Duration;

use hypercache_test_support::Cluster;

use crate::operations::Trait;
use crate::run::Run;

const READ: &str = "ZSCORE register number";
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
const READ_INTERVAL: Duration = Duration::from_millis(40);

#[derive(Default)]
pub struct Register {
    last_sent: AtomicU64,
    /// The highest number that a client has seen.
    floor: AtomicU64,
    is_flushed: AtomicBool,
}

impl Register {
    /// Runs `work`, which deletes the number and brings it back.
    pub fn while_flushed(&self, work: impl FnOnce()) {
        self.is_flushed.store(true, SeqCst);
        work();
        self.is_flushed.store(false, SeqCst);
    }
}

/// Starts a writer and a reader for each node, if the scenario never takes a write back.
pub fn start<'scope>(run: &'scope Run<'_>, scope: &'scope Scope<'scope, '_>) {
    let scenario = run.scenario;
    if !scenario.shape.is_clustered() || !scenario.guarantees_data() || scenario.has(Trait::Erases) {
        return;
    }
    for node in 0..scenario.shape.nodes {
        scope.spawn(move || run.guard(|| write(run, node)));
        scope.spawn(move || run.guard(|| read(run, node)));
    }
}

/// Sends pipelines that read their own writes. With `GT`, a write that takes effect late cannot lower the number.
fn write(run: &Run<'_>, node: usize) {
    let (register, mut connection) = (&run.load.register, run.connect(node));
    for has_transactions in [false, true].into_iter().cycle().take_while(|_| !run.load.is_stopped()) {
        let number = register.last_sent.fetch_add(2, SeqCst) + 2;
        let [first, last] = [number - 1, number].map(|number| format!("ZADD register GT {number} number"));
        let pipeline = if has_transactions {
            format!("MULTI; {first}; EXEC; MULTI; {last}; EXEC; {READ}")
        } else {
            format!("{first}; {last}; {READ}")
        };
        if let Some(Ok(reply)) = run.load.unless_paused(|| connection.text(&pipeline)) {
            register.floor.fetch_max(number, SeqCst);
            check(run, node, &reply, number);
        }
        thread::sleep(WRITE_INTERVAL);
    }
}

fn read(run: &Run<'_>, node: usize) {
    let (register, mut connection) = (&run.load.register, run.connect(node));
    while !run.load.is_stopped() {
        thread::sleep(READ_INTERVAL);
        let floor = register.floor.load(SeqCst);
        if let Ok(reply) = connection.text(READ) {
            check(run, node, &reply, floor);
        }
    }
}

/// Checks the reply to a read that follows the write of `floor`.
fn check(run: &Run<'_>, node: usize, reply: &str, floor: u64) {
    let register = &run.load.register;
    let number = match reply.parse() {
        Ok(number) => number,
        Err(_) if run.scenario.shape.evicts() || register.is_flushed.load(SeqCst) => return,
        Err(_) => 0,
    };
    if number < floor {
        let name = Cluster::name(node);
        run.fail("stale-read", &format!("{name} returned {reply} after a client had seen {floor}"));
    }
    register.floor.fetch_max(number, SeqCst);
}
