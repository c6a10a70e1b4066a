//! One run: its phases, and the state that the load, the operations and the checks share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};
use std::{fs, panic, thread};

use hypercache_test_support::{Cluster, Request};
use parking_lot::Mutex;
use serde_json::Value;

use crate::connection::Connection;
use crate::fill::Fill;
use crate::ledger::History;
use crate::load::Load;
use crate::nodes::Nodes;
use crate::scenario::{Scenario, Step};
use crate::{checks, jobs, linearizability, load, lowered, restart};

/// The file that lists the failed checks of a run.
pub const FAILURES: &str = "failures.txt";

type FinalCheck = Box<dyn FnOnce(&Run<'_>) + Send>;

pub struct Run<'a> {
    pub scenario: &'a Scenario,
    pub nodes: Mutex<Nodes>,
    pub load: Load,
    fill: OnceLock<Fill>,
    pub history: Mutex<History>,
    began: Instant,
    stage: Mutex<&'static str>,
    /// The first failure of each check.
    failures: Mutex<BTreeMap<&'static str, String>>,
    final_checks: Mutex<Vec<FinalCheck>>,
    is_aborted: AtomicBool,
}

/// Returns whether all checks passed. `directory` gets the logs and any failures.
pub fn execute(scenario: &Scenario, old: Option<&Path>, directory: &Path) -> bool {
    let run = Run {
        scenario,
        nodes: Mutex::new(Nodes::new(scenario, old)),
        load: Load::default(),
        fill: OnceLock::new(),
        history: Mutex::default(),
        began: Instant::now(),
        stage: Mutex::new("the fill"),
        failures: Mutex::default(),
        final_checks: Mutex::default(),
        is_aborted: AtomicBool::new(false),
    };
    run.note(&scenario.arguments());
    thread::scope(|scope| {
        let phases = scope.spawn(|| run.guard(|| run.phases()));
        while !phases.is_finished() {
            run.guard(|| checks::processes(&run));
            thread::sleep(POLL_MIN * 2);
        }
    });
    checks::processes(&run);
    checks::logs(&run);
    let failures: String =
        run.failures.lock().iter().map(|(check, text)| format!("{check}: {text}\n")).collect();
    run.nodes.lock().save_logs(directory);
    if !failures.is_empty() {
        fs::write(directory.join(FAILURES), &failures).expect("the directory for logs is writable");
    }
    failures.is_empty()
}

impl Run<'_> {
    fn phases(&self) {
        self.members().into_iter().for_each(|node| self.nodes.lock().start(node));
        if !checks::settles(self, "start") {
            return;
        }
        match Fill::write(self) {
            Ok(fill) => drop(self.fill.set(fill)),
            Err(error) => return self.fail("fill", &error),
        }
        self.begin_stage("the load");
        let mut has_settled = false;
        thread::scope(|scope| {
            load::start(self, scope);
            scope.spawn(|| self.guard(|| checks::monitor(self)));
            self.guard(|| {
                if checks::settles(self, "start") && checks::writes_resume(self, "start", &[]) {
                    let schedule = || {
                        self.run_schedule();
                        checks::recovers(self)
                    };
                    let has_history = self.scenario.shape.has_history;
                    has_settled =
                        if has_history { linearizability::check_during(self, schedule) } else { schedule() };
                }
            });
            self.load.stop();
        });
        if has_settled {
            self.conclude();
        }
    }

    fn conclude(&self) {
        self.begin_stage("the checks");
        checks::health_recovers(self);
        checks::diagnosis(self, &[]);
        let has_right_data = checks::data(self, ["data", "replica-data"]);
        jobs::check(self);
        checks::data_fits(self);
        checks::timeline_answers(self);
        let final_checks = std::mem::take(&mut *self.final_checks.lock());
        final_checks.into_iter().for_each(|check| check(self));
        if restart::restart_all(self, has_right_data) && self.scenario.shape.lowered_mb > 0 {
            lowered::restart(self);
        }
        self.note("the run has ended");
    }

    pub fn begin_stage(&self, stage: &'static str) {
        self.note(&format!("stage: {stage}"));
        *self.stage.lock() = stage;
    }

    pub fn stage(&self) -> &'static str {
        *self.stage.lock()
    }

    pub fn fill(&self) -> &Fill {
        self.fill.get().expect("the fill precedes the load and the checks")
    }

    fn run_schedule(&self) {
        let roles = self.roles();
        self.load.begin_schedule();
        thread::scope(|scope| {
            for step in &self.scenario.steps {
                scope.spawn(move || self.guard(|| self.run_step(step, roles[step.role])));
            }
        });
    }

    fn run_step(&self, step: &Step, node: usize) {
        thread::sleep(step.start);
        self.note(&format!("{step} begins on {}", Cluster::name(node)));
        self.load.jobs.begin(step.operation.effect, self.now());
        (step.operation.run)(self, node, step.duration);
        self.note(&format!("{step} has ended"));
    }

    /// The node for each of `ROLES`.
    fn roles(&self) -> [usize; 4] {
        let (members, leader) = (self.members(), self.leader().unwrap_or(0));
        let status = self.status(0).unwrap_or_default();
        let raft = list(&status["nodes"]).iter().find(|member| member["leads"] == true);
        let raft = raft.and_then(|member| self.index_of(&member["name"])).unwrap_or(0);
        let mut others: Vec<_> = members.into_iter().filter(|node| *node != leader).collect();
        others.sort_by_key(|node| *node == raft);
        let other = |index: usize| others.get(index).copied().unwrap_or(leader);
        [leader, other(0), other(1), raft]
    }

    /// Turns a panic of the harness into a failure, so that the other threads end and the logs are saved.
    pub fn guard(&self, work: impl FnOnce()) {
        if let Err(panic) = panic::catch_unwind(AssertUnwindSafe(work)) {
            self.abort(
                "harness",
                panic.downcast_ref::<String>().map_or("a panic; see trace.txt", String::as_str),
            );
        }
    }

    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Adds a line to the trace. Its time of day is in UTC, as in the nodes' logs.
    pub fn note(&self, text: &str) {
        let clock = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let (seconds, millis) = (clock.as_secs(), clock.subsec_millis());
        let time =
            format!("{:02}:{:02}:{:02}.{millis:03}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60);
        println!("{time} {:7.3} {text}", self.now().as_secs_f64());
    }

    pub fn fail(&self, check: &'static str, text: &str) {
        let mut failures = self.failures.lock();
        if !self.is_aborted.load(SeqCst) && !failures.contains_key(check) {
            self.note(&format!("FAILED {check}: {text}"));
            let line: String = text.trim().replace('\n', " ").chars().take(400).collect();
            failures.insert(check, format!("at {:.1?}, {line}", self.now()));
        }
    }

    /// Fails, and ends all waits. Later failures would only be consequences.
    pub fn abort(&self, check: &'static str, text: &str) {
        self.fail(check, text);
        self.is_aborted.store(true, SeqCst);
    }

    /// The time after which a condition counts as never reached. It is longer on an overloaded machine.
    fn deadline(&self) -> Duration {
        Duration::from_secs(self.scenario.shape.size.choose(25, self.scenario.shape.limit_mb / 2, 300))
            .mul_f64((load_per_core() / 3.0).clamp(1.0, 4.0))
    }

    /// Polls until `state` succeeds. At the deadline, the check fails with the last error.
    pub fn wait<T>(&self, check: &'static str, mut state: impl FnMut() -> Result<T, String>) -> Option<T> {
        let began = Instant::now();
        while !self.is_aborted.load(SeqCst) {
            let is_last = began.elapsed() > self.deadline();
            match state() {
                Ok(found) => return Some(found),
                Err(error) if is_last => {
                    self.fail(check, &format!("still after {:.0?}: {error}", began.elapsed()));
                    break;
                }
                Err(_) => thread::sleep((began.elapsed() / 8).clamp(POLL_MIN, POLL_MAX)),
            }
        }
        None
    }

    /// Runs an operator's command. It may fail and be repeated only if the schedule takes nodes away.
    pub fn operate<T>(&self, mut attempt: impl FnMut() -> Result<T, String>) -> Option<T> {
        if self.scenario.disruptions() == 0 {
            return attempt().inspect_err(|error| self.fail("operation", error)).ok();
        }
        self.wait("operation", || {
            attempt().inspect_err(|error| self.note(&format!("will be repeated: {error}")))
        })
    }

    /// Registers a check that runs after the cluster has recovered and the load has stopped.
    pub fn finally(&self, check: impl FnOnce(&Run<'_>) + Send + 'static) {
        self.final_checks.lock().push(Box::new(check));
    }

    /// Records that a process has just ended, and that its memory is gone.
    pub fn process_ended(&self) {
        if !self.scenario.guarantees_data() {
            self.history.lock().loss = Some(self.now());
        }
    }

    pub fn members(&self) -> Vec<usize> {
        self.nodes.lock().members()
    }

    /// Returns `preferred` if that node is running, or else any running node.
    pub fn reachable(&self, preferred: usize) -> usize {
        let nodes = self.nodes.lock();
        [preferred]
            .into_iter()
            .chain(nodes.members())
            .find(|node| nodes.pid(*node).is_some())
            .unwrap_or(preferred)
    }

    pub fn connect(&self, node: usize) -> Connection {
        let address = self.nodes.lock().resp(node);
        self.connect_to(address)
    }

    pub fn connect_to(&self, address: SocketAddr) -> Connection {
        Connection::new(address, self.deadline())
    }

    /// Whether a member's memory pressure is high or critical.
    pub fn is_under_pressure(&self) -> bool {
        let levels = ["memory_pressure:high", "memory_pressure:critical"];
        let mut pages = self.members().into_iter().flat_map(|node| self.connect(node).text("INFO memory"));
        pages.any(|page| levels.iter().any(|level| page.contains(level)))
    }

    /// The status code and the JSON of a `GET` request.
    pub fn get(&self, node: usize, path: &str) -> Result<(u16, Value), String> {
        let request = Request::new(self.nodes.lock().http(node), "GET", path).timeout(Duration::from_secs(2));
        let response =
            request.try_send().map_err(|error| format!("{} {path}: {error}", Cluster::name(node)))?;
        Ok((response.status, serde_json::from_slice(&response.body).unwrap_or_default()))
    }

    pub fn status(&self, node: usize) -> Result<Value, String> {
        Ok(self.get(node, "/api/cluster")?.1)
    }

    /// The node that leads the first partition of the default store.
    pub fn leader(&self) -> Result<usize, String> {
        if !self.scenario.shape.is_clustered() {
            return Ok(0);
        }
        let status = self.status(self.reachable(0))?;
        let partition =
            list(&status["partitions"]).iter().find(|it| list(&it["stores"]).contains(&"default".into()));
        partition
            .and_then(|it| self.index_of(&it["leader"]))
            .ok_or("the default store has no leader".to_owned())
    }

    fn index_of(&self, name: &Value) -> Option<usize> {
        self.members().into_iter().find(|node| *name == Cluster::name(*node))
    }
}

const POLL_MIN: Duration = Duration::from_millis(50);
const POLL_MAX: Duration = Duration::from_millis(400);

/// The machine's load average of the last minute, divided by its cores.
pub fn load_per_core() -> f64 {
    let average = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let runnable = average.split(' ').next().and_then(|number| number.parse().ok()).unwrap_or(0.0);
    runnable / thread::available_parallelism().map_or(1, usize::from) as f64
}

pub fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// An error with this text, unless the condition holds.
pub fn ensure(holds: bool, problem: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(problem()) }
}
