//! An operator who knows nothing about the cluster, and does what it advises.

use std::env;
use std::time::Duration;

use hypercache_test_support::{Cluster, Disk, Outcome, TestNode, poll, program, temp_dir, tool};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(90);
const DESTRUCTIVE: [&str; 2] = ["force-quorum", "accept-data-loss"];

pub struct Operator<'a> {
    cluster: &'a mut Cluster,
    /// The nodes that the operator asks; empty for all that are running.
    asked: Vec<usize>,
    /// The nodes that cannot be started.
    gone: Vec<usize>,
    /// Whether the test has cut the network.
    is_cut: bool,
    /// The kind of the last step.
    last: Option<String>,
}

fn text<'a>(step: &'a Value, field: &str) -> &'a str {
    step[field].as_str().unwrap_or_default()
}

/// The step of a node, if every source on that node has it. Otherwise the first source that differs.
pub fn agreed_step(node: &TestNode) -> Result<Value, String> {
    let step = node.status()["next_step"].take();
    let texts = ["problem", "action", "command", "risk"].map(|field| text(&step, field));
    let require =
        |source: &str, shown: String, texts: &[&str]| match texts.iter().all(|it| shown.contains(it)) {
            true => Ok(()),
            false => Err(format!("{source} lacks {step}: {shown}")),
        };
    let logged = node.lines("node").into_iter().rfind(|line| line["event.action"] == "cluster-next-step");
    require("the log", text(&logged.unwrap_or_default(), "error.message").to_owned(), &texts)?;
    require("/health", node.get("/health").json()["cluster"]["next_step"].to_string(), &[&step.to_string()])?;
    require("DIAGNOSE", node.query("DIAGNOSE"), &texts[1..])?;
    require("DIAGNOSE TEXT", node.query("DIAGNOSE TEXT"), &["Action:"])?;
    let findings = node.get("/api/diagnose").json()["findings"].take();
    let actions = findings.as_array().into_iter().flatten().map(|finding| text(finding, "action"));
    require("/api/diagnose", actions.collect(), &texts[1..])?;
    let status = node.cli(&["cluster", "status"]).text();
    require("cluster status", status.clone(), &texts)?;
    require(
        "the last line of cluster status",
        status.lines().last().unwrap_or_default().to_owned(),
        &texts[3..],
    )?;
    Ok(step)
}

impl<'a> Operator<'a> {
    pub fn of(cluster: &'a mut Cluster) -> Self {
        Self { cluster, asked: Vec::new(), gone: Vec::new(), is_cut: false, last: None }
    }

    /// The network is cut, so the nodes need not agree, and only this one is asked.
    pub fn across_a_cut(self, asked: usize) -> Self {
        Self { asked: vec![asked], is_cut: true, ..self }
    }

    pub fn without(self, gone: usize) -> Self {
        Self { gone: vec![gone], ..self }
    }

    /// Takes step after step until no node advises one, and checks their kinds. Returns the steps.
    pub fn expect(mut self, kinds: &[&str]) -> Vec<Value> {
        let mut taken: Vec<Value> = Vec::new();
        loop {
            let (mut obstacle, next) = (String::new(), kinds.get(taken.len()).copied());
            let outcome = poll(TIMEOUT, || self.try_step(next).map_err(|reason| obstacle = reason).ok());
            match outcome.unwrap_or_else(|| panic!("no progress after {taken:?}: {obstacle}")) {
                Some(step) => taken.push(step),
                None => return taken,
            }
        }
    }

    /// Takes the step that all nodes agree on. Returns none once the cluster is available.
    fn try_step(&mut self, expected: Option<&str>) -> Result<Option<Value>, String> {
        let running = (0..self.cluster.size()).filter(|index| self.cluster.is_running(*index));
        let asked: Vec<usize> =
            running.filter(|index| self.asked.is_empty() || self.asked.contains(index)).collect();
        let steps: Vec<Value> =
            asked.iter().map(|index| self.cluster[*index].status()["next_step"].take()).collect();
        for step in steps.iter().filter(|step| DESTRUCTIVE.contains(&text(step, "kind"))) {
            // A node repeats the last step until gossip reports that the step was taken.
            assert!([expected, self.last.as_deref()].contains(&step["kind"].as_str()), "{step}");
        }
        let Some(expected) = expected else {
            return steps.iter().find(|step| !step.is_null()).map_or(Ok(None), |step| Err(step.to_string()));
        };
        let is_agreed = |step: &Value| step["kind"] == expected && step["nodes"] == steps[0]["nodes"];
        if !steps.iter().all(is_agreed) {
            return Err(format!("not all nodes advise {expected}: {steps:?}"));
        }
        let agreed: Vec<Value> =
            asked.iter().map(|index| agreed_step(&self.cluster[*index])).collect::<Result<_, _>>()?;
        if !agreed.iter().all(is_agreed) {
            return Err(format!("the step has changed: {agreed:?}"));
        }
        // The last node is the empty one in most tests.
        let step = agreed.into_iter().next_back().unwrap();
        self.take(&step);
        Ok(Some(step))
    }

    fn take(&mut self, step: &Value) {
        let is_named =
            |index: &usize| step["nodes"].as_array().unwrap().contains(&Cluster::name(*index).into());
        let named: Vec<usize> = (0..self.cluster.size()).filter(is_named).collect();
        self.last = Some(text(step, "kind").to_owned());
        match text(step, "kind") {
            "start-nodes" | "repair-network" if self.is_cut => {
                assert!(text(step, "action").contains("the network"), "{step}");
                self.cluster.heal();
            }
            "start-nodes" if named.is_empty() => self.cluster.start_all(),
            "start-nodes" if named == self.gone => run(text(step, "risk").split('`').nth(1).unwrap()),
            "start-nodes" => self.cluster.start_nodes(&named),
            "force-quorum" => {
                self.cluster.stop(named[0]);
                run(text(step, "command"));
                self.cluster.start(named[0]);
            }
            "repair-disk" => {
                run(text(step, "command"));
                self.cluster.set_disk(named[0], Disk::Healthy);
            }
            "resolve-conflict" => {
                let variable = text(step, "action").rsplit(' ').next().unwrap().trim_end_matches('.');
                let (name, value) = variable.split_once('=').unwrap();
                self.cluster.stop_nodes(&named);
                self.cluster.configure(|options| options.env(name, value));
                self.cluster.start_nodes(&named);
            }
            _ => run(text(step, "command")),
        }
    }
}

/// Pastes a command into a shell, in a directory that has nothing to do with the cluster.
fn run(command: &str) {
    assert!(!command.is_empty(), "the step has no command");
    let programs = temp_dir();
    std::os::unix::fs::symlink(program(), programs.path().join("hypercache")).unwrap();
    let path = format!("{}:{}", programs.path().display(), env::var("PATH").unwrap());
    Outcome::of(tool("sh").env_clear().env("PATH", path).current_dir("/").args(["-c", command])).success();
}
