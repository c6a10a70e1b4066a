//! The guarantees. Each check waits for a condition, so a busy machine makes it slower but does not fail it.

use std::thread;
use std::time::Duration;

use hypercache_test_support::Cluster;
use serde_json::Value;

use crate::budget;
use crate::cold::Change;
use crate::connection::{Connection, NO_REPLY, Pipeline, code, leaves};
use crate::ledger::{History, Span};
use crate::load::REFUSALS;
use crate::operations::Trait;
use crate::run::{Run, ensure, list};
use crate::shape::{MB, Shape};

/// The errors that mean that a write has an unknown outcome.
const UNKNOWN_OUTCOMES: &[&str] =
    &[NO_REPLY, "ERR the node that owns the key did not respond", "ERR the write may be lost"];

/// The log events that no fault of a schedule justifies.
const FORBIDDEN_EVENTS: &[&str] =
    &["panic-caught", "replication-differs", "replication-entry-refused", "compression-value-damaged"];

const TIMELINE: &str = "/api/diagnose?since=1d";

/// Fails unless the schedule explains the error that a request has received through this node.
pub fn client_error(run: &Run<'_>, node: usize, request: &str, span: Span, error: &str) {
    let scenario = run.scenario;
    let is_documented =
        REFUSALS.contains(&code(error)) || UNKNOWN_OUTCOMES.iter().any(|start| error.starts_with(start));
    let is_node_stopping = || {
        let overlaps = |down: &Span| span.end >= down.start && span.start <= down.end;
        run.load.downtimes.lock().iter().any(|(stopped, down)| *stopped == node && overlaps(down))
    };
    let check = match code(error) {
        "OOM" if scenario.shape.refuses() => return,
        "OOM" => "out-of-memory",
        "MISCONF" if !scenario.has(Trait::BreaksDisk) => "client-error",
        "BUSY" if scenario.has(Trait::Blocks) => return,
        _ if !is_documented => "undocumented-error",
        _ if scenario.forbids_errors() && run.load.has_schedule_begun() && !is_node_stopping() => {
            "client-error"
        }
        _ => return,
    };
    let (name, took) = (Cluster::name(node), span.end - span.start);
    run.fail(check, &format!("{request} through {name} got, after {took:.1?}: {error}"));
}

/// Waits until all members are ready and up, every replica is in sync and nothing is moving.
pub fn settles(run: &Run<'_>, check: &'static str) -> bool {
    let is_settled = |node| {
        is_ready(run, node)?;
        if run.scenario.shape.is_clustered() {
            let status = run.status(node)?;
            is_in_sync(run, &status).map_err(|problem| format!("{}: {problem}", Cluster::name(node)))?;
        }
        Ok(())
    };
    let has_settled = run.wait(check, || run.members().into_iter().try_for_each(is_settled)).is_some();
    run.note(&format!("{check}: settled is {has_settled}"));
    has_settled
}

/// Waits until the cluster has settled after its faults, and all members serve writes.
pub fn recovers(run: &Run<'_>) -> bool {
    settles(run, "convergence") && writes_resume(run, "recovery", &[])
}

pub fn is_ready(run: &Run<'_>, node: usize) -> Result<(), String> {
    let (code, body) = run.get(node, "/health/ready")?;
    ensure(code == 200, || {
        let log = run.nodes.lock().log(node);
        let warning = log
            .lines()
            .rev()
            .take(50)
            .find_map(|line| serde_json::from_str::<Value>(line).ok()?.get("error.message").cloned());
        format!(
            "{} is not ready: {body}; its last error: {}",
            Cluster::name(node),
            warning.unwrap_or_default()
        )
    })
}

fn is_in_sync(run: &Run<'_>, status: &Value) -> Result<(), String> {
    let (members, nodes) = (run.members(), list(&status["nodes"]));
    ensure(status["state"] != "fail", || format!("the cluster has failed: {}", status["reason"]))?;
    let is_up = |node: &Value| node["standing"] == "up";
    ensure(nodes.len() == members.len() && nodes.iter().all(is_up), || {
        let states = nodes.iter().map(|node| format!("{} {}", node["name"], node["standing"]));
        format!("the members are {}", states.collect::<Vec<_>>().join(", "))
    })?;
    for partition in list(&status["partitions"]) {
        let factor = partition["replication_factor"].as_u64().unwrap_or_default() as usize;
        let is_complete =
            [&partition["in_sync"], &partition["replicas"]].map(|nodes| list(nodes).len()) == [factor; 2];
        let has_its_leader =
            partition["leader"] == partition["replicas"][0] || run.scenario.has(Trait::FailsRepeatedly);
        ensure(is_complete && has_its_leader, || partition.to_string())?;
    }
    ensure(list(&status["migrations"]).is_empty(), || status["migrations"].to_string())?;
    // A partition also counts as misplaced while its preferred leader waits to lead again.
    let waiting = list(&status["partitions"]).iter().filter(|it| it["leader"] != it["replicas"][0]).count();
    let is_placed = status["misplaced"].as_u64().is_some_and(|misplaced| misplaced <= waiting as u64);
    // A full cluster may have no room to balance its partitions.
    ensure(is_placed || run.scenario.shape.fill == 100, || {
        format!("{} partitions are misplaced", status["misplaced"])
    })
}

/// Whether the writers of a node have been served on all their keys since a time.
fn is_served(run: &Run<'_>, node: usize, since: Duration) -> Result<(), String> {
    let progress = run.load.progress.lock();
    let waiting =
        progress.iter().find(|((writer, _), progress)| *writer == node && progress.served < Some(since));
    waiting.map_or(Ok(()), |((_, store), progress)| {
        Err(format!(
            "writes to {store} through {} fail or hang; last error: {}",
            Cluster::name(node),
            progress.last_error
        ))
    })
}

/// Waits until writes succeed through all members but these.
pub fn writes_resume(run: &Run<'_>, check: &'static str, except: &[usize]) -> bool {
    let since = run.now();
    let resumed = run.wait(check, || {
        let mut nodes =
            run.members().into_iter().filter(|node| !except.contains(node) && !run.load.is_paused());
        nodes.try_for_each(|node| is_served(run, node, since))
    });
    resumed.is_some()
}

/// The checks while a fault of these nodes lasts, if it is the only disruption. `was_redundant` is the result of
/// [`is_redundant`] just before the fault.
pub fn single_fault(run: &Run<'_>, failed: &[usize], was_redundant: bool) {
    if run.scenario.disruptions() > 1 {
        return;
    }
    let since = run.now();
    if was_redundant && !writes_resume(run, "failover", failed) {
        // Health is checked only once, because waiting would time out again on the same writers.
        return health_agrees(run, failed, since).unwrap_or_else(|problem| run.fail("health", &problem));
    }
    run.wait("health", || health_agrees(run, failed, since));
}

/// Whether the cluster must survive the failure of any node.
pub fn is_redundant(run: &Run<'_>) -> bool {
    match run.scenario.shape.factor {
        1 => false,
        // With factor 2, the leader can become the only in-sync replica at any time, and still accept writes.
        2 => !run.scenario.has(Trait::Moves) && run.status(0).and_then(|it| is_in_sync(run, &it)).is_ok(),
        _ => true,
    }
}

/// A node whose clients are not served must not report that it is healthy. For a disk fault, a report from the node
/// with that disk is enough.
fn health_agrees(run: &Run<'_>, failed: &[usize], since: Duration) -> Result<(), String> {
    for node in run.members() {
        let Err(problem) = is_served(run, node, since) else { continue };
        let reporter = if run.scenario.has(Trait::BreaksDisk) { failed[0] } else { node };
        let is_unreachable = failed.contains(&reporter) && run.scenario.has(Trait::Silences);
        if !run.load.is_paused() && !is_unreachable && is_healthy(run, node)? && is_healthy(run, reporter)? {
            return Err(format!("/health reports no problem, but {problem}"));
        }
    }
    Ok(())
}

/// Whether `/health` reports no problem other than a full store.
fn is_healthy(run: &Run<'_>, node: usize) -> Result<bool, String> {
    let (code, health) = run.get(node, "/health")?;
    let is_only_full = !list(&health["checks"]["stores_at_their_limit"]).is_empty()
        && health["checks"]["disk_error"].is_null()
        && health["cluster"]["state"] != "fail";
    Ok(code == 200 && (health["status"] == "ok" || is_only_full))
}

pub fn health_recovers(run: &Run<'_>) {
    let check = |node| {
        ensure(is_healthy(run, node)?, || format!("writes succeed, but {:?}", run.get(node, "/health")))
    };
    run.wait("health", || run.members().into_iter().try_for_each(check));
}

/// Waits until `DIAGNOSE` answers on every member but these, and is not healthy if some are `down`.
pub fn diagnosis(run: &Run<'_>, down: &[usize]) {
    let check = |node| {
        let (code, reply) = run.get(node, "/api/diagnose")?;
        // The first release has no such route.
        let is_right = code == 404 || code == 200 && (down.is_empty() || reply["status"] != "healthy");
        ensure(is_right, || format!("DIAGNOSE on {} returns {code}: {reply}", Cluster::name(node)))
    };
    run.wait("diagnosis", || {
        run.members().into_iter().filter(|node| !down.contains(node)).try_for_each(check)
    });
}

/// Every node returns the timeline and a comparison, and gets all other nodes' parts of them.
pub fn timeline_answers(run: &Run<'_>) {
    let check = |node| {
        let (code, timeline) = run.get(node, TIMELINE)?;
        let is_complete =
            code == 200 && timeline["findings"].is_array() && list(&timeline["missing_nodes"]).is_empty();
        ensure(is_complete, || format!("{} returns {code} {timeline}", Cluster::name(node)))?;
        let (code, comparison) = run.get(node, "/api/diagnose/compare?since=10s")?;
        let is_complete =
            code == 200 && comparison["shifts"].is_array() && list(&comparison["missing_nodes"]).is_empty();
        ensure(is_complete, || format!("{} returns {code} {comparison}", Cluster::name(node)))
    };
    run.wait("timeline", || run.members().into_iter().try_for_each(check));
}

/// Waits until the timeline on the `asked` nodes shows that the node `missing` is or was missing.
pub fn timeline_shows(run: &Run<'_>, missing: usize, asked: &[usize]) {
    let check = |node: &usize| {
        let (_, timeline) = run.get(*node, &format!("{TIMELINE}&node={}", Cluster::name(*node)))?;
        let is_it = |it: &Value| it["kind"] == "node-missing" && it["culprit"] == Cluster::name(missing);
        ensure(list(&timeline["findings"]).iter().any(is_it), || {
            format!("{} was killed, but {} has {timeline}", Cluster::name(missing), Cluster::name(*node))
        })
    };
    run.wait("timeline", || asked.iter().try_for_each(check));
}

/// The keys in the shape's numbered databases.
pub fn count_keys(shape: &Shape, connection: &mut Connection) -> Result<u64, String> {
    let others =
        (1..shape.databases).flat_map(|database| [format!("SELECT {database}"), "DBSIZE".to_owned()]);
    connection.sum(&Pipeline::of(["DBSIZE".to_owned()].into_iter().chain(others)))
}

/// Watches the number of keys until the load stops.
pub fn monitor(run: &Run<'_>) {
    let (scenario, shape) = (run.scenario, &run.scenario.shape);
    let may_shrink = scenario.evicts_for_moves()
        || shape.has_budget
        || [Trait::Erases, Trait::Rewinds, Trait::Expands, Trait::ChangesColdKeys]
            .into_iter()
            .any(|it| scenario.has(it));
    let counts = shape.evicts() && scenario.guarantees_data() && !may_shrink;
    let mut full = None;
    for round in (0..).take_while(|_| !run.load.is_stopped()) {
        let address = run.nodes.lock().resp(round % shape.nodes);
        let keys = counts.then(|| count_keys(shape, &mut Connection::new(address, Duration::from_secs(1))));
        if let Some(keys) = keys.and_then(Result::ok) {
            // The allowance covers the small keys, which large ones replace.
            let full = *full.get_or_insert(keys);
            if keys + 15 + run.fill().evictable_samples < full * 9 / 10 {
                run.fail("eviction", &format!("the full cache shrank from {full} to {keys} keys"));
            }
        }
        thread::sleep(Duration::from_millis(200));
    }
}

/// A field of `INFO`; 0 if the node's release lacks it.
pub fn info_field(connection: &mut Connection, section: &str, field: &str) -> Result<u64, String> {
    let page = connection.text(&format!("INFO {section}"))?;
    Ok(page.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok()).unwrap_or(0))
}

/// Each node's data is within the limit and its documented tolerance, if it is compressible.
pub fn data_fits(run: &Run<'_>) {
    let shape = &run.scenario.shape;
    // As in Redis, a transaction that was admitted may add any amount of data.
    let adds_data = run.fill().cold.changed.get().is_some_and(|it| it.change != Change::Small);
    if !shape.is_compressible() || shape.refuses() && adds_data {
        return;
    }
    let check = |node| {
        let (mut connection, name) = (run.connect(node), Cluster::name(node));
        let bytes = info_field(&mut connection, "memory", "used_memory_dataset")?;
        let keys = info_field(&mut connection, "memory", "value_compression_keys")?;
        let summary = format!("{name} holds {bytes} bytes, with {keys} compressed keys");
        ensure(bytes <= shape.memory_mb * MB * 17 / 16 + shape.value_bytes * 3 / 2, || summary.clone())?;
        run.note(&summary);
        Ok(())
    };
    run.wait("memory", || run.members().into_iter().try_for_each(check));
}

/// No node is OOM-killed or exits by itself.
pub fn processes(run: &Run<'_>) {
    let crashed = run.nodes.lock().crashed();
    if let Some(problem) = crashed {
        run.abort("process", &format!("during {}, {problem}", run.stage()));
    }
}

pub fn logs(run: &Run<'_>) {
    let nodes = run.nodes.lock();
    for node in 0..nodes.cluster.size() {
        for line in nodes.log(node).lines().filter(|line| FORBIDDEN_EVENTS.iter().any(|it| line.contains(it)))
        {
            let line: Value = serde_json::from_str(line).unwrap_or_default();
            run.fail(
                "log",
                &format!("{}: {} {}", Cluster::name(node), line["event.action"], line["error.message"]),
            );
        }
    }
}

/// Checks that the leaders, and then the replicas, have the data that the history requires. The array has the names of
/// these two checks.
pub fn data(run: &Run<'_>, [of_leaders, of_replicas]: [&'static str; 2]) -> bool {
    let (history, members) = (*run.history.lock(), run.members());
    // A replica may lag behind writes with an unknown outcome, but has every acknowledged one.
    let replica_has_data =
        |node: &usize| has_data(run, of_replicas, &history, || run.connect(*node).with("READONLY"));
    has_data(run, of_leaders, &history, || run.connect(members[0]))
        && (run.scenario.shape.factor == 1 || members.iter().all(replica_has_data))
}

/// Compares a server's keys with the history. Only a read that the server did not serve is repeated.
pub fn has_data(
    run: &Run<'_>,
    check: &'static str,
    history: &History,
    connect: impl Fn() -> Connection,
) -> bool {
    let verdict = run.wait(check, || match compare(run, history, &connect) {
        Err(error) if REFUSALS.contains(&code(&error)) || code(&error) == NO_REPLY => Err(error),
        verdict => Ok(verdict),
    });
    verdict.is_some_and(|verdict| verdict.inspect_err(|problem| run.fail(check, problem)).is_ok())
}

/// The shape by which data is judged. From the pressure level `high`, a store evicts as if it were full.
pub fn effective_shape(run: &Run<'_>) -> Shape {
    let (nodes, mut shape) = (run.nodes.lock(), run.scenario.shape.clone());
    if (0..nodes.cluster.size()).any(|node| nodes.log(node).contains(r#""hypercache.level":"high""#)) {
        shape.fill = 100;
    }
    shape
}

fn compare(run: &Run<'_>, history: &History, connect: impl Fn() -> Connection) -> Result<(), String> {
    let shape = &effective_shape(run);
    let (mut default, mut orders) = (connect(), connect().in_store("orders"));
    for lane in run.load.lanes.lock().iter() {
        let connection = if lane.store == "orders" { &mut orders } else { &mut default };
        let reply = connection.run(&lane.kind.read.replace("KEY", &lane.key))?;
        history.verify(lane, &lane.decode(run.scenario.seed, leaves(&reply)), shape.evicts_any_key())?;
    }
    budget::verify(run, history, connect())?;
    run.fill().verify(run.scenario, shape, history, &mut default)
}
