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

use hypercache_backup::ReadSettings;
use hypercache_command_dispatch::Services;
use hypercache_command_engine::Executor;
use hypercache_diagnosis::Diagnoser;
use hypercache_diagnosis::accounting::Accounting;
pub use server::HttpServer;
use server::Load;
use tokio::sync::watch;

/// The state that all requests share. It dereferences to its `services`.
#[derive(derive_more::Deref)]
pub struct HttpState {
    #[deref]
    pub services: Services,
    /// The node's name.
    pub node: String,
    pub executor: Arc<dyn Executor>,
    pub accounting: Arc<Accounting>,
    /// The `BULK` jobs, whose type and routes belong to a higher crate.
    pub bulk_jobs: Arc<dyn Any + Send + Sync>,
    /// The reports by key pattern and by client, and the diagnosis.
    pub diagnosis: Arc<Diagnoser>,
    pub archived_settings: ReadSettings,
    /// `node.data_dir`, where backups spool.
    pub data_dir: PathBuf,
    /// Set once this node is in the Raft group and no identity that it replaces is still a voter.
    pub has_joined_raft: std::sync::atomic::AtomicBool,
    /// The size limit of a request body, in bytes.
    pub max_body: usize,
    /// `search.max_indexes`.
    pub max_indexes: usize,
    pub started: Instant,
    /// Becomes true when the node begins to stop, which fails the readiness probe.
    pub stopping: watch::Receiver<bool>,
    pub load: Load,
}

// The tests need the admin commands in the table.
#[cfg(test)]
use hypercache_admin as _;
