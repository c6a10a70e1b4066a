//! The parts of a node that requests use.

use std::sync::Arc;

use hypercache_cluster::Cluster;
use hypercache_cluster_routing::Router;
use hypercache_command::Names;
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_script::Scripting;
use hypercache_config::{DebugCommand, RedisVersion};
use hypercache_persistence::durability::Durability;
use hypercache_security::Authenticator;
use hypercache_session::io_threads::IoThreads;
use hypercache_session::pause::Pause;
use hypercache_session::pubsub::{Broker, Notifier};
use hypercache_session::settings::Settings;
use hypercache_session::{Clients, Session};
use hypercache_store::Registry;
use hypercache_telemetry::Telemetry;
use hypercache_tls::Tls;

use crate::SentinelPort;

/// The parts that the dispatcher and both servers share. `admin::NodeState` adds the others.
#[derive(Clone)]
pub struct Services {
    /// The Redis version that the node reports.
    pub redis_version: RedisVersion,
    pub debug_command: DebugCommand,
    pub registry: Arc<Registry>,
    pub clients: Arc<Clients>,
    pub io_threads: Arc<IoThreads>,
    /// Limits that may change while the node runs.
    pub settings: Arc<Settings>,
    /// The state of `CLIENT PAUSE`.
    pub pause: Arc<Pause>,
    pub tls: Arc<Tls>,
    pub authenticator: Arc<Authenticator>,
    pub telemetry: Telemetry,
    pub broker: Arc<Broker>,
    /// The names by which clients know the commands.
    pub names: Names,
    pub sentinel_port: SentinelPort,
    /// Sends keyspace notifications and tracking invalidations.
    pub notifier: Arc<Notifier>,
    /// Holds replies until their writes are persisted and replicated.
    pub durability: Arc<Durability>,
    pub scripting: Arc<Scripting>,
    /// None on a standalone node.
    pub router: Option<Arc<Router>>,
    pub profiler: Arc<Profiler>,
    /// None on a standalone node.
    pub cluster: Option<Arc<Cluster>>,
}

impl Services {
    /// The broker of a session's port.
    pub(crate) fn broker_for(&self, session: &Session) -> &Arc<Broker> {
        if session.on_sentinel_port() { &self.sentinel_port.broker } else { &self.broker }
    }
}
