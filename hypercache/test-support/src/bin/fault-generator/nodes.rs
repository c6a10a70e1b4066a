//! The node processes. Operations overlap, so each action accepts a node in any state.

use std::collections::BTreeSet;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;

use hypercache_test_support::{Cluster, Disk, FORCE_COMPRESSION, Outcome, program, temp_dir};
use rustix::process::{Pid, Signal};
use tempfile::TempDir;

use crate::operations::{Trait, scheduled};
use crate::protected;
use crate::scenario::Scenario;
use crate::shape::{MB, Shape, Size};

const SPOOL_VARIABLE: &str = "HYPERCACHE_CLUSTER_SPOOL_MAX_SIZE";

pub struct Nodes {
    pub cluster: Cluster,
    shape: Shape,
    /// The nodes that were stopped for good.
    pub retired: BTreeSet<usize>,
    /// The destination of scheduled backups, which all nodes share.
    pub backups: Arc<TempDir>,
    /// The build of each node, and whether it knows `SPOOL_VARIABLE`.
    builds: Vec<(PathBuf, bool)>,
    stopping: Vec<Pid>,
}

/// The configuration file. `first_stores` come before `orders`.
pub fn configuration(scenario: &Scenario, first_stores: &str) -> String {
    let Shape { persistence, fsync, snapshot_seconds, eviction, memory_mb, limit_mb, partitions, .. } =
        scenario.shape;
    let orders = match (scenario.shape.has_orders, scenario.shape.has_history) {
        (_, true) => "{name: orders, sharded: false}",
        (true, false) => "{name: orders}",
        (false, false) => "",
    };
    let compression = if scenario.shape.compression == "yes" { ", value_compression: yes" } else { "" };
    let prefixes = format!(", no_evict_prefixes: '{}'", protected::PREFIX);
    let is_large = scenario.shape.size == Size::Large;
    let node = if is_large { String::new() } else { format!("memory_limit: {limit_mb}MB") };
    let is_derived = is_large && memory_mb == scenario.shape.default_memory_mb();
    let max_memory = if is_derived { "auto".to_owned() } else { format!("{memory_mb}MB") };
    let (segment_mb, rewrite_mb) =
        if is_large { (64, 64) } else { ((memory_mb / 4).clamp(1, 64), memory_mb.min(64)) };
    // A large fill causes rewrites, and the last would leave the final restart nothing to replay.
    let rewrites = if is_large && persistence == "aof_only" { ", rewrite_percentage: 0" } else { "" };
    // Where no error is allowed, a busy machine must not cause a failover.
    let election_timeout = if scenario.forbids_errors() { "3s" } else { "1250ms" };
    format!(
        "node: {{{node}}}\n\
         cache: {{max_memory: {max_memory}{compression}}}\n\
         persistence: {{mode: {persistence}, fsync: {fsync}, snapshot_interval: {snapshot_seconds}s, \
         segment_size: {segment_mb}MB, rewrite_min_size: {rewrite_mb}MB{rewrites}}}\n\
         stores: [{{name: default, eviction: {eviction}{prefixes}}}, {first_stores}{orders}]\n\
         cluster: {{partitions: {partitions}, heartbeat: 250ms, election_timeout: {election_timeout}}}\n\
         security: {{enable_debug_command: local}}\n\
         telemetry: {{log: {{stdout: false, command_log: \"off\"}}}}\n"
    )
}

/// Returns the program, and whether it knows `SPOOL_VARIABLE`. A build lists all unknown variables and exits. No build
/// knows the second variable, so the node never starts.
fn build(program: &Path) -> (PathBuf, bool) {
    let variables = [(SPOOL_VARIABLE, "0"), ("HYPERCACHE_NO_SUCH_VARIABLE", "0")];
    let errors = Outcome::of(Command::new(program).env_clear().envs(variables)).failure();
    (program.to_owned(), !errors.contains(&format!("{SPOOL_VARIABLE}: unknown variable")))
}

impl Nodes {
    /// Prepares the nodes, but starts none.
    pub fn new(scenario: &Scenario, old: Option<&Path>) -> Self {
        let shape = scenario.shape.clone();
        let builder = Cluster::builder().faults().yaml(&configuration(scenario, ""));
        let builder = if shape.is_clustered() {
            builder.size(shape.nodes).factor(shape.factor).sharded(shape.is_sharded())
        } else {
            builder.standalone()
        };
        let builder =
            if shape.compression == "forced" { builder.env(FORCE_COMPRESSION, "1") } else { builder };
        let backups = temp_dir();
        let builder = if scenario.has(Trait::SchedulesBackups) {
            scheduled::configure(builder, backups.path())
        } else {
            builder
        };
        let first = build(old.filter(|_| scenario.has(Trait::Upgrades)).unwrap_or(&program()));
        let (mut cluster, builds) = (builder.build(), vec![first; shape.nodes]);
        (0..shape.nodes).for_each(|node| cluster.limit_memory(node, shape.limit_mb * MB));
        if scenario.has(Trait::MountsVolumes) {
            (0..shape.nodes).for_each(|node| cluster.mount_volume(node));
        }
        Self { cluster, shape, retired: BTreeSet::new(), backups, builds, stopping: Vec::new() }
    }

    /// Starts a new node of the build under test.
    pub fn add(&mut self) -> usize {
        let node = self.cluster.add();
        self.cluster.limit_memory(node, self.shape.limit_mb * MB);
        self.builds.push(build(&program()));
        self.start(node);
        node
    }

    /// Makes a node's next start use the build under test.
    pub fn upgrade(&mut self, node: usize) {
        self.builds[node] = build(&program());
    }

    pub fn members(&self) -> Vec<usize> {
        (0..self.cluster.size()).filter(|node| !self.retired.contains(node)).collect()
    }

    /// Starts a stopped node. The operator repairs its disk first.
    pub fn start(&mut self, node: usize) {
        if self.cluster.is_running(node) || self.retired.contains(&node) {
            return;
        }
        let ((program, has_spool), spool_mb) = (&self.builds[node], self.shape.spool_mb);
        self.cluster.set_disk(node, Disk::Healthy);
        self.cluster.volume(node).inspect(|volume| volume.set_full(false));
        self.cluster.set_program(node, program);
        self.cluster.start_with(node, |command| {
            if *has_spool {
                command.env(SPOOL_VARIABLE, (spool_mb * MB).to_string());
            }
        });
    }

    /// The ID of a node's process, unless it has exited.
    pub fn pid(&self, node: usize) -> Option<Pid> {
        let is_alive = self.cluster.is_running(node) && self.cluster[node].exit_status().is_none();
        is_alive.then(|| self.cluster[node].pid())
    }

    /// Signals a node's process, if it has one. Only `self` reaps processes, so the ID cannot have been reused.
    pub fn signal(&mut self, node: usize, signal: Signal) -> Option<Pid> {
        let pid = self.pid(node)?;
        rustix::process::kill_process(pid, signal).expect("a child can be signalled");
        if signal == Signal::TERM || signal == Signal::KILL {
            self.stopping.push(pid);
        }
        Some(pid)
    }

    pub fn kill(&mut self, node: usize) {
        if self.signal(node, Signal::KILL).is_some() {
            self.cluster[node].wait_for_exit();
        }
        self.reap(node);
    }

    /// Marks a node as stopped if it has exited on request.
    pub fn reap(&mut self, node: usize) -> Option<ExitStatus> {
        let has_exited = self.cluster.is_running(node) && self.pid(node).is_none();
        (has_exited && self.stopping.contains(&self.cluster[node].pid()))
            .then(|| self.cluster[node].wait_for_exit())
    }

    /// Describes a node that has exited by itself.
    pub fn crashed(&self) -> Option<String> {
        (0..self.cluster.size()).filter(|node| self.cluster.is_running(*node)).find_map(|node| {
            let (process, name) = (&self.cluster[node], Cluster::name(node));
            if self.cluster.cgroup(node).oom_kills() > 0 {
                return Some(format!("{name} was OOM-killed at {} MB", self.shape.limit_mb));
            }
            let status = process.exit_status().filter(|_| !self.stopping.contains(&process.pid()))?;
            Some(format!(
                "{name} ended with {status}: {}",
                process.stderr().lines().last().unwrap_or_default()
            ))
        })
    }

    /// The peak resident memory of a node's process, or 0 if it has exited.
    pub fn resident_mb_max(&self, node: usize) -> u64 {
        self.pid(node).map_or(0, |_| self.cluster[node].resident_bytes_max() / MB)
    }

    pub fn resp(&self, node: usize) -> SocketAddr {
        self.cluster.addresses(node).0
    }

    pub fn http(&self, node: usize) -> SocketAddr {
        self.cluster.addresses(node).1
    }

    /// The lines that all of a node's processes have logged.
    pub fn log(&self, node: usize) -> String {
        fs::read_to_string(self.cluster.directory(node).join("logs/node.ndjson")).unwrap_or_default()
    }

    pub fn save_logs(&self, directory: &Path) {
        drop(fs::copy(self.cluster.directory(0).join("node.yaml"), directory.join("node.yaml")));
        for node in 0..self.cluster.size() {
            let file = directory.join(format!("{}.ndjson", Cluster::name(node)));
            fs::write(file, self.log(node)).expect("the directory for logs is writable");
        }
    }
}
