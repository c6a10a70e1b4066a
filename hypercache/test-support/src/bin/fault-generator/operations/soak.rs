//! Rounds of a workload, a fault and a flush, after which no process may hold more resources than before.

use std::collections::BTreeMap;
use std::time::Duration;
use std::{fs, thread};

use hypercache_test_support::{Cluster, Process, loadgen, poll};

use crate::operations::{Action, admin, faults, processes};
use crate::run::{Run, ensure};
use crate::shape::MB;
use crate::{checks, linearizability};

/// The faults of the first rounds. Later rounds spare the first node, so that one process runs for a long time.
const FIRST_FAULTS: [Action; 3] = [processes::kill, processes::roll, processes::kill_all];
const LATER_FAULTS: [Action; 2] = [faults::freeze, processes::kill];

/// The length of each workload and each fault.
const PHASE: Duration = Duration::from_secs(4);

/// A busy machine is slow to write the gigabyte of `big-values`.
const WORKLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// The scenarios of loadgen, and their protocols.
const WORKLOADS: [(&str, &str); 9] = [
    ("steady", "resp2"),
    ("steady", "http"),
    ("web-sessions", "resp3"),
    ("write-heavy", "resp2"),
    ("page-cache", "resp3"),
    ("rate-limit", "resp2"),
    ("big-values", "resp2"),
    ("hot-key", "resp3"),
    ("tour", "resp2"),
];

/// How much each resource may grow. Memory grows because the replication backlogs fill slowly. The threads of a full
/// sync can outlast the sync.
const RESOURCES: [(&str, u64); 3] = [("memory", 192 * MB), ("file descriptors", 8), ("threads", 8)];

/// A process is checked only if it has run this many rounds. Its first round fills tables and buffers, and is ignored.
const ROUNDS_MIN: usize = 5;

/// After this many rounds, the backlogs are full.
const ROUNDS_UNTIL_STEADY: usize = 40;

/// The amount of each of `RESOURCES`.
type Usage = [u64; 3];

pub fn soak(run: &Run<'_>, _: usize, duration: Duration) {
    let (end, mut processes) = (run.now() + duration, BTreeMap::<_, Vec<Usage>>::new());
    for round in (0..).take_while(|round| run.now() < end || *round < WORKLOADS.len()) {
        run_workload(run, round);
        let fault = FIRST_FAULTS.get(round).unwrap_or(&LATER_FAULTS[round % 2]);
        let has_recovered = linearizability::check_during(run, || {
            fault(run, 1 + round / 2 % (run.scenario.shape.nodes - 1), PHASE);
            checks::recovers(run)
        });
        if !has_recovered {
            return;
        }
        admin::flush(run, 0, Duration::ZERO);
        // Background threads free the flushed keys. The check takes the lowest of several rounds.
        thread::sleep(Duration::from_secs(1));
        for node in run.members() {
            let Some((pid, usage)) = run.wait("leak", || usage(run, node)) else { return };
            run.note(&format!("after round {round}, {} has {usage:?}", Cluster::name(node)));
            processes.entry((node, pid)).or_default().push(usage);
        }
    }
    for ((node, _), rounds) in processes {
        verify(&rounds).unwrap_or_else(|leak| run.fail("leak", &format!("{}: {leak}", Cluster::name(node))));
    }
}

/// No request may fail, because there is no fault.
fn run_workload(run: &Run<'_>, round: usize) {
    let ((scenario, protocol), mut command) = (WORKLOADS[round % WORKLOADS.len()], loadgen());
    let options = format!(
        "--scenario={scenario} --duration={PHASE:?} --seed={round} --rate=500 --connections=6 --max-errors=0 \
         --timeout=30s"
    );
    command.args(options.split(' '));
    if scenario != "tour" {
        command.args(["--keys=300", "--protocol", protocol]);
    }
    for node in run.members() {
        let (resp, http) = run.nodes.lock().cluster.addresses(node);
        command.arg(format!("--target={}", if protocol == "http" { http } else { resp }));
        command.args((scenario == "tour").then(|| format!("--http-target={http}")));
    }
    let workload = Process::spawn(&mut command);
    let status = poll(WORKLOAD_TIMEOUT, || workload.exit_status());
    if !status.is_some_and(|status| status.success()) {
        run.note(&(workload.stderr() + &workload.stdout()));
        let end = status.map_or("hangs".to_owned(), |status| format!("ends with {status}"));
        run.fail("client-error", &format!("the workload {scenario} {end}; see trace.txt"));
    }
}

/// A node's process ID and what it holds.
fn usage(run: &Run<'_>, node: usize) -> Result<(i32, Usage), String> {
    let pid = run.nodes.lock().pid(node).ok_or("the node is down")?.as_raw_pid();
    let mut connection = run.connect(node);
    connection.run("MEMORY PURGE")?;
    let count = |directory| {
        let entries = fs::read_dir(format!("/proc/{pid}/{directory}")).map_err(|error| error.to_string())?;
        Ok::<_, String>(entries.count() as u64)
    };
    Ok((pid, [checks::info_field(&mut connection, "memory", "used_memory")?, count("fd")?, count("task")?]))
}

/// Compares the first and the last quarter of a process's rounds.
fn verify(rounds: &[Usage]) -> Result<(), String> {
    if rounds.len() < ROUNDS_MIN {
        return Ok(());
    }
    let rounds = &rounds[1..];
    let (quarter, count) = ((rounds.len() / 4).max(2), rounds.len());
    let sorted = |start: usize, resource: usize| {
        let mut amounts: Vec<_> =
            rounds[start..start + quarter].iter().map(|usage| usage[resource]).collect();
        amounts.sort_unstable();
        amounts
    };
    for (resource, (name, growth)) in RESOURCES.into_iter().enumerate() {
        let [first, last] = [0, count - quarter].map(|start| sorted(start, resource)[0]);
        ensure(last <= first + growth, || format!("{name} grew from {first} to {last} in {count} rounds"))?;
    }
    let [second, last] = [quarter, count - quarter].map(|start| sorted(start, 0)[quarter / 2]);
    ensure(count < ROUNDS_UNTIL_STEADY || last <= second + second / 10, || {
        format!("the median memory grew from {second} to {last} in half of {count} rounds")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steady_growth_is_a_leak_but_a_peak_is_not() {
        let verify = |count, usage: fn(u64) -> Usage| verify(&(0..count).map(usage).collect::<Vec<_>>());
        assert_eq!(verify(50, |round| [100 * MB + round % 3 * 300 * MB, 40, 20 + round % 2 * 12]), Ok(()));
        assert!(verify(9, |round| [round * 40 * MB, 40, 20]).unwrap_err().starts_with("memory"));
        assert!(verify(9, |round| [MB, 2 * round, 20]).unwrap_err().starts_with("file descriptors"));
        assert!(verify(9, |round| [MB, 40, 2 * round]).unwrap_err().starts_with("threads"));
        assert!(verify(50, |round| [(100 + round) * MB, 40, 20]).unwrap_err().contains("median"));
    }
}
