//! One node's wall clock is wrong for a while, or all clocks step.

use std::time::Duration;

use hypercache_test_support::Cluster;

use crate::ledger::{Expected, Outcome, Span, Write};
use crate::load::hold;
use crate::operations::Trait;
use crate::run::{Run, ensure, list};
use crate::scenario::Scenario;

const KEYS: usize = 32;
const TTL_SECONDS: i32 = 86_400;
/// The common step. It exceeds the TTL of the locks, but not those of the workloads' keys.
const STEP_SECONDS: i32 = 300;
const LOCK_SECONDS: i32 = 240;

/// The keys must not be evicted or erased, and the other clocks must be a majority.
pub fn applies(scenario: &Scenario) -> bool {
    let skews = scenario.steps.iter().filter(|step| step.operation.name.starts_with("clock-")).count();
    scenario.shape.is_clustered() && scenario.shape.fill <= 30 && !scenario.has(Trait::Erases) && skews == 1
}

pub fn ahead(run: &Run<'_>, node: usize, duration: Duration) {
    skew(run, node, duration, 2 * TTL_SECONDS);
}

pub fn behind(run: &Run<'_>, node: usize, duration: Duration) {
    skew(run, node, duration, -2 * TTL_SECONDS);
}

/// Keys that are written before and after the jump must keep their TTLs, and the node must hand over its partitions.
fn skew(run: &Run<'_>, node: usize, duration: Duration, seconds: i32) {
    write_keys(run, node, "clock:before");
    run.nodes.lock().cluster.set_clock(node, seconds);
    write_keys(run, node, "clock:during");
    hold(run, duration);
    if run.scenario.shape.factor > 1 && !run.scenario.has(Trait::Moves) && run.scenario.disruptions() == 0 {
        let name = Cluster::name(node);
        run.wait("clock", || {
            let status = run.status(node)?;
            let leads = list(&status["partitions"]).iter().any(|partition| partition["leader"] == name);
            ensure(!leads, || format!("{name} leads with a wrong clock"))
        });
    }
    run.nodes.lock().cluster.set_clock(node, 0);
}

/// Steps all clocks forward, and later back. A lock that is taken right after a step must last as long as was asked.
pub fn common_step(run: &Run<'_>, node: usize, duration: Duration) {
    let mut connection = run.connect(node);
    for seconds in [STEP_SECONDS, 0] {
        let members = run.members();
        members.into_iter().for_each(|member| run.nodes.lock().cluster.set_clock(member, seconds));
        let take = |key| format!("SET lock:{seconds}:{key} 1 NX EX {LOCK_SECONDS}");
        let granted = (0..KEYS).filter(|key| connection.text(&take(*key)).is_ok_and(|reply| reply == "OK"));
        let granted: Vec<_> = granted.collect();
        if granted.is_empty() {
            return run.fail("clock", "no lock was granted");
        }
        hold(run, (duration / 2).max(Duration::from_secs(2)));
        for key in granted {
            let ttl = connection.text(&format!("TTL lock:{seconds}:{key}"));
            let left = ttl.as_ref().ok().and_then(|ttl| ttl.parse::<i32>().ok());
            let is_granted_again = connection.text(&take(key)).is_ok_and(|reply| reply == "OK");
            if is_granted_again || left.is_some_and(|left| left > LOCK_SECONDS + 1) {
                return run.fail("clock", &format!("lock:{seconds}:{key} has the TTL {ttl:?}"));
            }
        }
    }
}

fn write_keys(run: &Run<'_>, node: usize, prefix: &'static str) {
    let start = run.now();
    let commands: Vec<_> = (0..KEYS).map(|key| format!("SET {prefix}:{key} 1 EX {TTL_SECONDS}")).collect();
    if run.operate(|| run.connect(run.reachable(node)).run(&commands.join(";"))).is_none() {
        return;
    }
    let write = Write { span: Span { start, end: run.now() }, outcome: Outcome::Acknowledged };
    run.finally(move |run| {
        if run.history.lock().expects(write) != Expected::Present {
            return;
        }
        let mut connection = run.connect(run.reachable(node));
        for key in 0..KEYS {
            let ttl = connection.text(&format!("TTL {prefix}:{key}"));
            let seconds = ttl.as_ref().ok().and_then(|ttl| ttl.parse::<i32>().ok());
            if !seconds.is_some_and(|seconds| (TTL_SECONDS / 2..=TTL_SECONDS + 5).contains(&seconds)) {
                return run.fail("clock", &format!("{prefix}:{key} has the TTL {ttl:?}"));
            }
        }
    });
}
