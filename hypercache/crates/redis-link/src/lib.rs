//! Redis's replication protocol, in both directions, and the comparison of settings before a switch (`parity`).
//!
//! `follower` makes a node or a cluster the replica of a Redis or Valkey server. `primary` serves `SYNC` and `PSYNC`.
//! `docs/design/redis-replication.md` explains both.

pub mod follower;
pub mod parity;
pub mod primary;
pub mod resp_client;

use std::sync::Arc;

use hypercache_cluster::Cluster;
use hypercache_cluster_routing::local::LocalClients;
use hypercache_command::Names;
use hypercache_command_engine::blocking::Waiters;
use hypercache_command_script::Scripting;
use hypercache_config::Config;
use hypercache_persistence::durability::Durability;
use hypercache_store::Registry;
use hypercache_telemetry::Telemetry;

use crate::follower::Follower;
use crate::primary::Primary;

/// The parts of the node that replication works with.
#[derive(Clone)]
pub struct Dependencies {
    /// The renamed commands, which a primary may share.
    pub names: Names,
    /// The stores.
    pub registry: Arc<Registry>,
    /// Commits writes.
    pub durability: Arc<Durability>,
    /// The blocked clients.
    pub waiters: Arc<Waiters>,
    /// The function libraries.
    pub scripting: Arc<Scripting>,
    /// Metrics, logs and traces.
    pub telemetry: Telemetry,
    /// None on a standalone node.
    pub cluster: Option<Arc<Cluster>>,
}

/// The node's two roles.
pub struct RedisReplication {
    /// The role as a replica.
    pub follower: Arc<Follower>,
    /// The role as a primary.
    pub primary: Arc<Primary>,
    /// Runs commands inside the node.
    pub local: Arc<LocalClients>,
}

impl RedisReplication {
    /// A node that has neither a primary nor replicas yet.
    pub fn new(config: &Config, node: Dependencies) -> Self {
        let local = Arc::new(LocalClients::new(&node.durability, &node.telemetry));
        Self {
            follower: Arc::new(Follower::new(config, node.clone(), Arc::clone(&local))),
            primary: Arc::new(Primary::new(config, node)),
            local,
        }
    }
}
