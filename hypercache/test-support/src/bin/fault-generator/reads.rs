//! Reads a number that only grows through every node. No read may return less than an earlier read or acknowledged write.

use std::collections::HashMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread;
use std::thread::Scope;
use std::time::Duration;

use hypercache_test_support::Cluster;
use parking_lot::Mutex;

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
    /// For the last number of each acknowledged pipeline, `last_sent` at that time.
    acknowledged: Mutex<HashMap<u64, u64>>,
}

impl Register {
    /// Runs `work`, which deletes the number and brings it back.
    pub fn while_flushed(&self, work: impl FnOnce()) {
        self.is_flushed.store(true, SeqCst);
        work();
        self.is_flushed.store(false, SeqCst);
    }

    fn acknowledge(&self, number: u64) {
        self.acknowledged.lock().insert(number, self.last_sent.load(SeqCst));
        self.floor.fetch_max(number, SeqCst);
    }

    /// Whether the write of `number` may have taken effect after that of a `higher` one.
    fn may_follow(&self, number: u64, higher: u64) -> bool {
        let last = number.next_multiple_of(2);
        last < higher && self.acknowledged.lock().get(&last).is_none_or(|sent| higher <= *sent)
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
            register.acknowledge(number);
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
    // After an eviction, a late write creates the key again.
    let may_be_recreated = run.scenario.shape.evicts() && register.may_follow(number, floor);
    if number < floor && !may_be_recreated {
        let name = Cluster::name(node);
        run.fail("stale-read", &format!("{name} returned {reply} after a client had seen {floor}"));
    }
    register.floor.fetch_max(number, SeqCst);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_concurrent_write_may_follow_a_higher_one() {
        let register = Register::default();
        register.last_sent.store(4, SeqCst);
        register.acknowledge(2);
        assert!(register.may_follow(1, 3) && register.may_follow(2, 4));
        assert!(!register.may_follow(2, 5), "it was acknowledged before the other was sent");
        assert!(!register.may_follow(3, 4), "a pipeline keeps its order");
        assert!(register.may_follow(4, 100), "its outcome is unknown");
    }
}
