//! The HTTP server, and the routes that read and write data as JSON or raw bytes. `admin::api` adds the others.
//!
//! Every data request becomes commands that pass through the same executors as RESP, so they are measured, authorized
//! and logged in the same way. The request's span is their parent.

pub mod addition;
pub mod batch;
pub mod body;
pub mod browser;
pub mod command;
pub mod context;
pub mod counters;
pub mod credentials;
pub mod documents;
pub mod envelope;
pub mod filter;
pub mod filter_keys;
pub mod hashes;
pub mod item;
pub mod keys;
pub mod lists;
mod memory;
pub mod metered_stream;
pub mod openapi;
pub mod page;
mod parts;
pub mod problem;
pub mod restore;
pub mod routes;
pub mod run;
pub mod server;
pub mod sets;
pub mod strings;
pub mod survey;
pub mod top_keys;
pub mod trace;
pub mod transaction;
pub mod ttl;
pub mod value;
pub mod why;
pub mod zsets;

use std::any::Any;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster::Cluster;
use hypercache_cluster_routing::Router;
use hypercache_command::Names;
use hypercache_command_engine::Executor;
use hypercache_command_engine::profiler::Profiler;
use hypercache_config::RedisVersion;
use hypercache_diagnosis::Diagnoser;
use hypercache_diagnosis::accounting::Accounting;
use hypercache_persistence::durability::Durability;
use hypercache_security::Authenticator;
use hypercache_session::Clients;
use hypercache_session::pause::Pause;
use hypercache_session::settings::Settings;
use hypercache_store::Registry;
use hypercache_telemetry::Telemetry;
use hypercache_tls::Tls;
pub use server::HttpServer;
use server::Load;
use tokio::sync::watch;

/// The state that all requests share.
pub struct HttpState {
    /// The node's name.
    pub node: String,
    /// The Redis version that the node reports.
    pub redis_version: RedisVersion,
    pub executor: Arc<dyn Executor>,
    /// The names by which clients know the commands.
    pub names: Names,
    pub registry: Arc<Registry>,
    /// The RESP clients. HTTP connections get their IDs here too.
    pub clients: Arc<Clients>,
    pub authenticator: Arc<Authenticator>,
    /// Limits that may change while the node runs.
    pub settings: Arc<Settings>,
    /// Holds commands back while `CLIENT PAUSE` is in force.
    pub pause: Arc<Pause>,
    /// Holds responses until their writes are persisted and replicated.
    pub durability: Arc<Durability>,
    pub accounting: Arc<Accounting>,
    /// The `BULK` jobs, whose type and routes belong to a higher crate.
    pub bulk_jobs: Arc<dyn Any + Send + Sync>,
    pub profiler: Arc<Profiler>,
    /// The reports by key pattern and by client, and the diagnosis.
    pub diagnosis: Arc<Diagnoser>,
    pub tls: Arc<Tls>,
    pub telemetry: Telemetry,
    /// `node.data_dir`, where backups spool.
    pub data_dir: PathBuf,
    /// Set once this node is in the Raft group and no identity that it replaces is still a voter.
    pub has_joined_raft: std::sync::atomic::AtomicBool,
    /// The size limit of a request body, in bytes.
    pub max_body: usize,
    pub started: Instant,
    /// Becomes true when the node begins to stop, which fails the readiness probe.
    pub stopping: watch::Receiver<bool>,
    pub load: Load,
    /// None on a standalone node.
    pub cluster: Option<Arc<Cluster>>,
    /// Forwards commands in a cluster.
    pub router: Option<Arc<Router>>,
}

// The tests need the admin commands in the table.
#[cfg(test)]
use hypercache_admin as _;
