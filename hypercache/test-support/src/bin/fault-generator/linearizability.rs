//! Runs `loadgen history`, which checks registers, counters, lists and locks that clients of all nodes share.

use hypercache_test_support::{Process, loadgen, temp_dir};
use rustix::process::Signal;
use serde_json::Value;

use crate::connection::leaves;
use crate::run::{Run, ensure, list};

const CHECK: &str = "linearizability";

/// Half of the default keys, because several runs share the machine.
const OPTIONS: &str =
    "history --duration=24h --registers=16 --counters=4 --lists=4 --locks=4 --patience=100s";

/// Records a history during `faults`, and checks it if they return true: the cluster has recovered.
pub fn check_during(run: &Run<'_>, faults: impl FnOnce() -> bool) -> bool {
    let (directory, mut command) = (temp_dir(), loadgen());
    let report = directory.path().join("report.json");
    command.args(OPTIONS.split(' ')).arg(format!("--seed={}", run.scenario.seed)).arg("--json").arg(&report);
    command.args(run.members().into_iter().map(|node| format!("--target={}", run.nodes.lock().resp(node))));
    let clients = Process::spawn(&mut command);
    let has_begun = run.wait(CHECK, || {
        let keys = leaves(&run.connect(0).run("KEYS counters:*")?);
        ensure(!keys.is_empty(), || format!("loadgen writes nothing: {}", clients.stderr()))
    });
    if has_begun.is_none() || !faults() {
        return false;
    }
    clients.signal(Signal::INT);
    let status = run.wait(CHECK, || clients.exit_status().ok_or("loadgen is still checking".to_owned()));
    let report: Value =
        serde_json::from_slice(&std::fs::read(report).unwrap_or_default()).unwrap_or_default();
    run.note(&format!(
        "the longest write outage of a key was {} ms; {}",
        outage_ms(&report),
        clients.stderr()
    ));
    if status.is_some_and(|status| !status.success()) {
        let mut violations =
            report["faults"].as_object().into_iter().flat_map(|it| it.values()).flat_map(list);
        run.fail(CHECK, violations.find_map(Value::as_str).unwrap_or(&clients.stderr()));
    }
    true
}

fn outage_ms(report: &Value) -> u64 {
    let length = |gap: &Value| Some(gap["until_unix_ms"].as_u64()? - gap["from_unix_ms"].as_u64()?);
    list(&report["silences"]).iter().filter_map(length).max().unwrap_or(0)
}
