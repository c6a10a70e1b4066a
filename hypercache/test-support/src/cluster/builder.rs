//! The options that all nodes of a cluster share.

use std::net::SocketAddr;
use std::sync::Arc;

use super::turn::Turn;
use crate::Cluster;
use crate::baseline::BASELINE;

/// A configuration in which a node that a loaded machine stalls for seconds is not marked down.
pub const STABLE_LEADERS: &str = "cluster: {election_timeout: 5s}";

/// The options of a [`Cluster`]. See [`Cluster::builder`] for those that are not set.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct ClusterBuilder {
    pub(super) size: usize,
    pub(super) founders: Option<usize>,
    pub(super) seeds: Option<Vec<SocketAddr>>,
    pub(super) is_standalone: bool,
    pub(super) has_faults: bool,
    pub(super) flags: Vec<String>,
    pub(super) yaml: Option<String>,
    pub(super) environment: Vec<(String, String)>,
}

impl ClusterBuilder {
    /// The number of nodes. The default is 3.
    pub fn size(self, size: usize) -> Self {
        Self { size, ..self }
    }

    /// The number of nodes that form the cluster. The default is all of them.
    pub fn founders(self, count: usize) -> Self {
        Self { founders: Some(count), ..self }
    }

    /// The seeds. The default is all nodes.
    pub fn seeds(self, seeds: &[SocketAddr]) -> Self {
        Self { seeds: Some(seeds.to_vec()), ..self }
    }

    /// One node with clustering disabled.
    pub fn standalone(self) -> Self {
        Self { size: 1, is_standalone: true, ..self }
    }

    /// Enables network and disk faults. They need Linux, `cc` and a dynamically linked server.
    pub fn faults(self) -> Self {
        Self { has_faults: true, ..self }
    }

    /// Leaves persistence, sharding and the replication factor to the server.
    pub fn server_defaults(self) -> Self {
        BASELINE.iter().fold(self, |options, (variable, ..)| options.env(variable, ""))
    }

    /// The replication factor.
    pub fn factor(self, factor: usize) -> Self {
        self.env("HYPERCACHE_REPLICATION_FACTOR", &factor.to_string())
    }

    /// Whether stores are sharded by default.
    pub fn sharded(self, is_sharded: bool) -> Self {
        self.env("HYPERCACHE_CLUSTER_SHARDED", &is_sharded.to_string())
    }

    /// The persistence mode.
    pub fn persistence(self, mode: &str) -> Self {
        self.env("HYPERCACHE_PERSISTENCE", mode)
    }

    /// The shared secret.
    pub fn secret(self, secret: &str) -> Self {
        self.env("HYPERCACHE_CLUSTER_SECRET", secret)
    }

    /// Adds command-line arguments.
    pub fn flags(mut self, flags: &[&str]) -> Self {
        self.flags.extend(flags.iter().map(ToString::to_string));
        self
    }

    /// Sets or replaces the configuration file.
    pub fn yaml(self, yaml: &str) -> Self {
        Self { yaml: Some(yaml.to_owned()), ..self }
    }

    /// Sets or replaces an environment variable.
    pub fn env(mut self, name: &str, value: &str) -> Self {
        self.environment.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Reserves the ports and creates the directories, but starts no node.
    pub fn build(self) -> Cluster {
        let turn = (!self.is_standalone).then(|| Arc::new(Turn::take()));
        Cluster::new(self, turn)
    }

    /// Starts all nodes, and waits until the cluster has settled.
    #[track_caller]
    pub fn start(self) -> Cluster {
        let mut cluster = self.build();
        cluster.start_all();
        cluster.wait_until_settled();
        cluster
    }
}
