//! A cluster with replicas, whose nodes a test can kill and restart.

use std::sync::Arc;

use rustix::process::Signal;
use tempfile::TempDir;

use super::Plan;
use super::folder;
use super::is_well;
use super::standing;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

const STABLE_LEADERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/node/cluster/stable_leaders.yaml");

/// Three nodes with replicas.
pub struct Cluster {
    plan: Plan,
    directories: [Arc<TempDir>; 3],
    persistence: &'static str,
    layout: Vec<String>,
    pub nodes: Vec<TestNode>,
}

impl Cluster {
    /// Sharded, with replication factor 2.
    pub fn start(persistence: &'static str) -> Self {
        Self::with_layout(persistence, &["--replication-factor", "2"])
    }

    /// Unsharded, with replication factor 3.
    pub fn unsharded(persistence: &'static str) -> Self {
        Self::with_layout(persistence, &["--replication-factor", "3", "--cluster-sharded", "false"])
    }

    /// As `unsharded`, without persistence. A node that a loaded machine stalls for seconds is not marked down.
    pub fn unsharded_with_stable_leaders() -> Self {
        Self::with_layout(
            "disabled",
            &["--replication-factor", "3", "--cluster-sharded", "false", "--config", STABLE_LEADERS],
        )
    }

    /// The same for a sharded cluster with replication factor 2.
    pub fn sharded_with_stable_leaders() -> Self {
        Self::with_layout("disabled", &["--replication-factor", "2", "--config", STABLE_LEADERS])
    }

    /// As `unsharded_with_stable_leaders`, with a WAL. Every command is logged, and spans go to `endpoint`.
    pub fn observed(endpoint: &str) -> Self {
        let layout = ["--replication-factor", "3", "--cluster-sharded", "false", "--config", STABLE_LEADERS];
        Self::with_layout(
            "aof+snapshot",
            &[&layout[..], &["--command-log", "all", "--otlp-endpoint", endpoint]].concat(),
        )
    }

    fn with_layout(persistence: &'static str, layout: &[&str]) -> Self {
        let layout = layout.iter().map(ToString::to_string).collect();
        let directories = [folder(), folder(), folder()];
        let mut cluster = Self { plan: Plan::new(3), directories, persistence, layout, nodes: Vec::new() };
        cluster.nodes = (0..3).map(|index| cluster.start_node(index)).collect();
        cluster.wait_until_in_sync();
        cluster
    }

    pub fn start_node(&self, index: usize) -> TestNode {
        self.plan.start_with(index, &self.directories[index], |command| {
            command.args(&self.layout).args(["--persistence", self.persistence]);
        })
    }

    pub fn wait_until_in_sync(&self) {
        for node in &self.nodes {
            wait_for("every replica is in sync", || {
                let status = is_well(node)?;
                let in_sync = |partition: &serde_json::Value| {
                    partition["in_sync"].as_array().unwrap().len() as u64
                        >= partition["replication_factor"].as_u64().unwrap()
                };
                let is_up = |index| standing(&status, &format!("node-{index}")) == "up";
                (status["partitions"].as_array().unwrap().iter().all(in_sync) && (1..=3).all(is_up))
                    .then_some(())
            });
        }
    }

    /// The index of the node that leads an unsharded store, according to the node at `asked`.
    pub fn leader_of(&self, store: &str, asked: usize) -> usize {
        wait_for("the store has a leader", || {
            let status = super::status(&self.nodes[asked]);
            let has_store =
                |it: &&serde_json::Value| it["stores"].as_array().unwrap().contains(&store.into());
            let leader = status["partitions"].as_array()?.iter().find(has_store)?["leader"].as_str()?;
            Some(leader.strip_prefix("node-")?.parse::<usize>().ok()? - 1)
        })
    }

    /// Gives a stopped node an empty data directory.
    pub fn wipe(&mut self, index: usize) {
        self.directories[index] = folder();
    }

    /// Kills a node and waits until the others serve its partitions.
    pub fn kill(&mut self, index: usize) {
        self.nodes[index].signal(Signal::KILL);
        self.nodes[index].ended();
        for other in [(index + 1) % 3, (index + 2) % 3] {
            wait_for("the failover is complete", || {
                is_well(&self.nodes[other])
                    .filter(|status| standing(status, &format!("node-{}", index + 1)) == "down")
            });
        }
    }
}
