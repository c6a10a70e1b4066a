//! Nodes whose ports and directories outlive their processes.

pub mod builder;
mod copies;
mod faults;
pub mod status;
mod turn;

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::io::Write as _;
use std::net::SocketAddr;
use std::ops::{Index, IndexMut};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use self::turn::Turn;
use crate::faults::network::Network;
use crate::faults::shim::Shim;
use crate::program::inherited_variables;
use crate::{
    ClusterBuilder, MemoryCgroup, Outcome, Port, TestNode, Volume, baseline, hypercache, program, temp_dir,
};

/// A cluster of processes. `cluster[0]` is the latest process of `node-1`, which may have stopped.
pub struct Cluster {
    options: ClusterBuilder,
    network: Network,
    slots: Vec<Slot>,
    /// Previous ports of nodes, which their peers may still contact.
    retired_ports: Vec<Port>,
    /// The last field, so that the nodes have ended when the next cluster starts.
    turn: Option<Arc<Turn>>,
}

/// What belongs to one node.
struct Slot {
    node: Option<TestNode>,
    program: PathBuf,
    /// The volume is unmounted before `directory` is deleted.
    volume: Option<Volume>,
    directory: Arc<TempDir>,
    resp: Port,
    http: Port,
    cluster: Port,
    rpc: Port,
    gossip: Port,
    shim: Option<Shim>,
    cgroup: Option<MemoryCgroup>,
}

impl Cluster {
    /// The options of three nodes with sharded stores, and without replicas or persistence.
    ///
    /// Each call generates its own secret, to keep the clusters of different tests apart. Nodes still gossip to a
    /// stopped copy's port after another test has reserved that port. Two clusters that meet before they have formed
    /// never form.
    pub fn builder() -> ClusterBuilder {
        ClusterBuilder::default()
            .size(3)
            .secret(&format!("the secret of test {:x}", RandomState::new().hash_one(0)))
    }

    fn new(options: ClusterBuilder, turn: Option<Arc<Turn>>) -> Self {
        let mut cluster =
            Self { options, network: Network::default(), slots: Vec::new(), retired_ports: Vec::new(), turn };
        for _ in 0..cluster.options.size {
            cluster.add();
        }
        cluster
    }

    /// Adds a node without starting it, and returns its index.
    pub fn add(&mut self) -> usize {
        let [resp, http, cluster, rpc, gossip] = [(); 5].map(|()| Port::reserve());
        let (program, directory, shim) = (program(), temp_dir(), self.options.has_faults.then(Shim::build));
        self.slots.push(Slot {
            node: None,
            program,
            volume: None,
            directory,
            resp,
            http,
            cluster,
            rpc,
            gossip,
            shim,
            cgroup: None,
        });
        self.route_through_proxies();
        self.size() - 1
    }

    /// The number of nodes, running or not.
    pub fn size(&self) -> usize {
        self.slots.len()
    }

    /// The name of the node at an index.
    pub fn name(index: usize) -> String {
        format!("node-{}", index + 1)
    }

    /// Changes the options for later starts.
    pub fn configure(&mut self, change: impl FnOnce(ClusterBuilder) -> ClusterBuilder) {
        self.options = change(self.options.clone());
    }

    /// Chooses the build for a node's later starts, as in an upgrade.
    pub fn set_program(&mut self, index: usize, program: &Path) {
        self.slots[index].program = program.canonicalize().unwrap();
    }

    /// Gives a stopped node new TCP ports. Its gossip port stays, because it is a seed.
    pub fn change_ports(&mut self, index: usize) {
        let slot = &mut self.slots[index];
        for port in [&mut slot.resp, &mut slot.http, &mut slot.cluster, &mut slot.rpc] {
            self.retired_ports.push(std::mem::replace(port, Port::reserve()));
        }
        self.route_through_proxies();
    }

    /// A node's RESP and HTTP addresses, whether or not it is running.
    pub fn addresses(&self, index: usize) -> (SocketAddr, SocketAddr) {
        (self.slots[index].resp.address(), self.slots[index].http.address())
    }

    /// A node's working directory.
    pub fn directory(&self, index: usize) -> &Path {
        self.slots[index].directory.path()
    }

    /// A node's data directory, which is `data` in its working directory.
    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.directory(index).join("data")
    }

    /// Deletes the data directory of a stopped node.
    pub fn wipe(&self, index: usize) {
        assert!(!self.is_running(index), "{} is running", Self::name(index));
        fs::remove_dir_all(self.data_dir(index)).unwrap();
    }

    /// Deletes everything but the Raft state of a stopped node.
    pub fn wipe_stores(&self, index: usize) {
        for entry in fs::read_dir(self.data_dir(index)).unwrap().map(Result::unwrap) {
            if entry.file_name() != "cluster" {
                fs::remove_dir_all(entry.path()).or_else(|_| fs::remove_file(entry.path())).unwrap();
            }
        }
    }

    /// Makes a stopped node believe that its machine has restarted.
    pub fn reboot(&self, index: usize) {
        let path = self.data_dir(index).join("places.json");
        let mut places: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
        assert!(places["run"]["boot_id"].is_string(), "{places}");
        places["run"]["boot_id"] = "earlier".into();
        let mut file = fs::File::create(path).unwrap();
        file.write_all(places.to_string().as_bytes()).and_then(|()| file.sync_all()).unwrap();
    }

    /// The command that starts a node.
    pub fn command(&self, index: usize) -> Command {
        let (slot, options) = (&self.slots[index], &self.options);
        let mut command = match &slot.cgroup {
            Some(cgroup) => cgroup.command(&slot.program),
            None => Command::new(&slot.program),
        };
        command.env_clear().current_dir(self.directory(index)).args(["--node-id", &Self::name(index)]);
        self.apply_options(index, command.envs(inherited_variables()));
        let mut ports = vec![("--resp-addr", &slot.resp), ("--http-addr", &slot.http)];
        if !options.is_standalone {
            ports.extend([
                ("--cluster-addr", &slot.cluster),
                ("--rpc-addr", &slot.rpc),
                ("--gossip-addr", &slot.gossip),
            ]);
            let seeds: Vec<_> = options.seeds.clone().unwrap_or_else(|| self.seeds());
            let seeds: Vec<_> = seeds.iter().map(ToString::to_string).collect();
            command.args(["--cluster-enabled", "true", "--cluster-seeds", &seeds.join(",")]);
            command.args(["--cluster-expect", &options.founders.unwrap_or(options.size).to_string()]);
        }
        for (flag, port) in ports {
            command.arg(flag).arg(port.address().to_string());
        }
        baseline::apply(&mut command);
        if let Some(shim) = &slot.shim {
            shim.preload(&mut command, &self.directory(index).canonicalize().unwrap().join("data"));
        }
        command
    }

    fn apply_options(&self, index: usize, command: &mut Command) {
        command.args(["--data-dir", "data", "--log-dir", "logs"]).args(&self.options.flags);
        command.envs(self.options.environment.iter().cloned());
        if let Some(yaml) = &self.options.yaml {
            fs::write(self.directory(index).join("node.yaml"), yaml).unwrap();
            command.args(["--config", "node.yaml"]);
        }
    }

    /// Starts a node and waits until it listens.
    pub fn start(&mut self, index: usize) {
        self.start_with(index, |_| {});
    }

    /// As `start`, after `change` has added flags or variables for this start only.
    pub fn start_with(&mut self, index: usize, change: impl FnOnce(&mut Command)) {
        assert!(!self.is_running(index), "{} is running", Self::name(index));
        self.slots[index].node = None;
        let mut command = self.command(index);
        change(&mut command);
        self.slots[index].node = Some(TestNode::spawn(&mut command));
    }

    /// Starts these nodes in order.
    pub fn start_nodes(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|index| self.start(*index));
    }

    /// Starts every node that is not running.
    pub fn start_all(&mut self) {
        let stopped: Vec<_> = (0..self.size()).filter(|index| !self.is_running(*index)).collect();
        self.start_nodes(&stopped);
    }

    /// Starts a standalone node on a stopped node's directory. The cluster does not track it.
    pub fn start_standalone(&self, index: usize) -> TestNode {
        TestNode::start_in(&self.slots[index].directory, |command| {
            self.apply_options(index, command);
            command.env_remove("HYPERCACHE_REPLICATION_FACTOR");
        })
    }

    /// Stops a node gracefully.
    #[track_caller]
    pub fn stop(&mut self, index: usize) {
        self[index].stop();
    }

    /// Stops a node gracefully and starts it again.
    pub fn restart(&mut self, index: usize) {
        self.stop(index);
        self.start(index);
    }

    /// Kills a node.
    #[track_caller]
    pub fn kill(&mut self, index: usize) {
        self[index].kill();
    }

    /// Kills a node, and waits until the others have marked it down and serve its partitions.
    #[track_caller]
    pub fn fail_over(&mut self, index: usize) {
        self.kill(index);
        self.wait_until_healthy();
    }

    /// Stops these nodes gracefully and concurrently.
    pub fn stop_nodes(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|index| self[*index].signal(Signal::TERM));
        indexes.iter().for_each(|index| assert!(self[*index].wait_for_exit().success()));
    }

    /// Kills these nodes. All are frozen first, so that none of them sees another one fail.
    pub fn kill_nodes(&mut self, indexes: &[usize]) {
        indexes.iter().for_each(|index| self[*index].signal(Signal::STOP));
        indexes.iter().for_each(|index| self.kill(*index));
    }

    /// Runs `stop_nodes` on all running nodes.
    pub fn stop_all(&mut self) {
        self.stop_nodes(&self.running_indexes());
    }

    /// Runs `kill_nodes` on all running nodes.
    pub fn kill_all(&mut self) {
        self.kill_nodes(&self.running_indexes());
    }

    /// Whether the test has started a node and not stopped it. A node that has crashed still counts, so waits fail.
    pub fn is_running(&self, index: usize) -> bool {
        self.slots[index].node.as_ref().is_some_and(|node| !node.is_stopped)
    }

    fn running_indexes(&self) -> Vec<usize> {
        (0..self.size()).filter(|index| self.is_running(*index)).collect()
    }

    /// The running nodes.
    pub fn running(&self) -> impl Iterator<Item = &TestNode> + Clone {
        self.running_indexes().into_iter().map(|index| &self[index])
    }

    /// The first running node.
    pub fn any(&self) -> &TestNode {
        self.running().next().expect("no node is running")
    }

    /// Runs a subcommand in a node's working directory. [`TestNode::cli`] is for those that take `--url`.
    pub fn cli(&self, index: usize, arguments: &[&str]) -> Outcome {
        Outcome::of(hypercache(self.directory(index)).args(arguments))
    }
}

impl Index<usize> for Cluster {
    type Output = TestNode;

    fn index(&self, index: usize) -> &TestNode {
        self.slots[index].node.as_ref().expect("the node was never started")
    }
}

impl IndexMut<usize> for Cluster {
    fn index_mut(&mut self, index: usize) -> &mut TestNode {
        self.slots[index].node.as_mut().expect("the node was never started")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // No port is released while a node could still send to it.
        self.slots.iter_mut().for_each(|slot| slot.node = None);
    }
}
