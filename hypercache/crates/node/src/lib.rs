//! The composition root: builds the parts bottom-up, starts them, and stops them in reverse order.
//!
//! `offline` works on the data directory of a node that is not running.

pub mod advice;
mod backups;
mod banner;
mod cluster;
mod cluster_stores;
#[cfg(debug_assertions)]
#[cfg(test)]
mod cluster_tests;
mod compression;
mod consumers;
mod defragmentation;
mod descriptors;
mod directories;
mod error;
mod eviction;
mod filters;
mod founding;
pub mod gauges;
mod hidden_data;
mod history;
mod housekeeping;
mod indexer;
mod key_hash;
mod listeners;
mod membership;
pub mod memory_budget;
mod memory_watch;
mod monitor;
pub mod offline;
mod parts;
pub mod persistence;
mod probe;
#[cfg(test)]
mod recovery_tests;
mod replication;
mod sentinel;
mod shutdown;
mod starts;
mod stoppable;
mod surveys;
mod sweep;
pub mod terminal;

use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use hypercache_admin::api::routes;
use hypercache_admin::config::overrides;
use hypercache_admin::rdb_file::{RdbFile, RdbWriter};
use hypercache_admin::{NodeState, certificates};
use hypercache_backup::scheduler::SchedulerThread;
use hypercache_cluster_replication::Replication;
use hypercache_cluster_routing::ForwardHandler;
use hypercache_command::table::table;
use hypercache_command_engine::Executor;
use hypercache_command_engine::version::VERSION;
use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_persistence_files::{DataDir, Manifest};
use hypercache_redis_link::follower::Supervisor;
use hypercache_server_http::HttpServer;
use hypercache_server_resp::Listener;
use hypercache_server_resp::worker::Worker;
use hypercache_session::session::Port;
use hypercache_store::clock::unix_millis;
use hypercache_system::os;
use hypercache_telemetry::events::lifecycle::{NodeReady, NodeStartFailed, NodeStarted};
use hypercache_telemetry::{
    Event, NodeIdentity, Telemetry, TelemetryError, TelemetryGuard, nanoseconds, operation,
};
use hypercache_tls::Tls;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

pub use crate::banner::BUILD_NOTE;
pub use crate::directories::fall_back_to_stdout;
pub use crate::error::NodeError;
use crate::eviction::EvictionThread;
pub use crate::hidden_data::check_hidden_data;
use crate::history::HistoryThreads;
use crate::housekeeping::run_housekeeping;
pub use crate::membership::Membership;
use crate::parts::Parts;
use crate::persistence::SnapshotThread;
pub use crate::shutdown::Abandoned;
use crate::stoppable::StoppableThread;

/// Starts telemetry for a node. Call it first, so that no event is missed.
pub fn start_telemetry(config: &Config) -> Result<(Telemetry, TelemetryGuard), TelemetryError> {
    start_telemetry_with(config, None)
}

/// Like `start_telemetry`, but a given `console` replaces standard output.
pub fn start_telemetry_with(
    config: &Config,
    console: Option<Box<dyn Write + Send>>,
) -> Result<(Telemetry, TelemetryGuard), TelemetryError> {
    let identity = NodeIdentity { id: config.node.id.clone(), version: VERSION };
    let commands = table().all().iter().map(|command| command.name.clone()).collect();
    let stores = config.stores.iter().map(|store| store.name.clone()).collect();
    let builder = Telemetry::builder(&config.telemetry, &identity, commands, stores);
    match console {
        Some(console) => builder.console(console).install(),
        None => builder.install(),
    }
}

/// Builds the executor chain of a node without listeners, for callers that submit commands directly. It binds no
/// socket, writes no file and runs no expiry sweep.
pub fn executor(config: Config, telemetry: Telemetry) -> Result<Arc<dyn Executor>, NodeError> {
    Ok(Arc::clone(&Parts::without_listeners(config, telemetry)?.shared.executor))
}

/// Builds the state of a node without listeners; see [`executor`].
pub fn state(config: Config, telemetry: Telemetry) -> Result<Arc<NodeState>, NodeError> {
    Ok(Parts::without_listeners(config, telemetry)?.state)
}

/// Builds the HTTP router of a node without listeners; see [`executor`].
pub fn router(config: Config, telemetry: Telemetry) -> Result<axum::Router, NodeError> {
    Ok(routes::router(Parts::without_listeners(config, telemetry)?.http))
}

/// A running node.
pub struct Node {
    state: Arc<NodeState>,
    /// What a person who has just started the node needs to know.
    pub banner: String,
    stopping: watch::Sender<bool>,
    shutdown_requested: mpsc::Receiver<&'static str>,
    resp: JoinHandle<Vec<Worker>>,
    http: Option<JoinHandle<()>>,
    housekeeping: JoinHandle<()>,
    /// The threads that maintain the stores and their statistics.
    maintenance: Vec<StoppableThread>,
    evictor: EvictionThread,
    history: HistoryThreads,
    backups: SchedulerThread,
    storage: SnapshotThread,
    follower: Supervisor,
    handler: Option<Arc<ForwardHandler>>,
    replication: Option<Arc<Replication>>,
    _data_dir: Option<DataDir>,
}

impl Node {
    /// Builds and starts a node. All sockets are bound before any is served.
    ///
    /// A given `membership` is used instead of joining the configured cluster. With `rdb_writer`, the node also
    /// keeps Redis's RDB file.
    pub async fn start(
        config: Config,
        config_file: Option<PathBuf>,
        telemetry: Telemetry,
        membership: Option<Membership>,
        rdb_writer: Option<Box<dyn RdbWriter>>,
    ) -> Result<Self, NodeError> {
        let began = Instant::now();
        let running = operation::NODE_START.start();
        let result = match Opened::build(config, config_file, telemetry, membership, rdb_writer) {
            Ok(opened) => opened.recover().await,
            Err(error) => Err(error),
        };
        running.finish(&result, |_| "start_failed");
        match &result {
            Ok(_) => NodeReady { duration_ns: nanoseconds(began.elapsed()) }.emit(),
            Err(error) => NodeStartFailed { message: &error.to_string() }.emit(),
        }
        result
    }
}

/// A node that accepts connections but has not loaded its data yet.
struct Opened {
    parts: Parts,
    manifest: Option<Manifest>,
    /// The stored cluster metadata lists this node.
    is_member: bool,
    stopping: watch::Sender<bool>,
    shutdown_requested: mpsc::Receiver<&'static str>,
    resp: JoinHandle<Vec<Worker>>,
    http: Option<JoinHandle<()>>,
    data_dir: Option<DataDir>,
}

impl Opened {
    fn build(
        mut config: Config,
        config_file: Option<PathBuf>,
        telemetry: Telemetry,
        mut membership: Option<Membership>,
        rdb_writer: Option<Box<dyn RdbWriter>>,
    ) -> Result<Self, NodeError> {
        let file = config_file.as_ref().map(|file| file.display().to_string());
        NodeStarted {
            version: VERSION,
            config_file: file.as_deref(),
            stores: config.stores.len(),
            io_threads: config.network.io_threads,
        }
        .emit();
        config.derive_max_memory();
        let descriptors = os::raise_open_file_limit();
        let tls = Arc::new(Tls::load(config.security.tls.clone())?);
        certificates::report(&tls.now());
        let data_dir = directories::open_data_dir(&mut config)?;
        let directory = config.node.data_dir.clone();
        let manifest = if data_dir.is_some() { persistence::find(&config, &directory)? } else { None };
        founding::check_standalone(&config, manifest.as_ref())?;
        // Reusing the hash seed keeps `SCAN` cursors valid across a restart.
        let seed = HashSeed(manifest.as_ref().map_or_else(rand::random, |manifest| manifest.hash_seed));
        let listeners::Sockets { resp, http, sentinel, unix } = listeners::bind(&mut config.network)?;
        let (stopping, stopping_seen) = watch::channel(false);
        let (stop, shutdown_requested) = mpsc::channel(1);
        let stored = membership::stored::read(&config)?;
        let rewound = cluster_stores::rewind::check(&config, stored.as_ref(), manifest.as_ref())?;
        if membership.is_none() {
            membership = cluster::join(&mut config, &directory, &tls)?;
        }
        let signals = (stop, stopping_seen);
        let cluster_port = membership.as_mut().and_then(|membership| membership.port.take());
        let parts = Parts::assemble(config, config_file, telemetry, seed, signals, tls, membership.as_ref())?;
        rdb_writer.into_iter().for_each(|writer| RdbFile::install(&parts.state, writer));
        if data_dir.is_some() {
            parts.state.diagnosis.open_lists(&directory).map_err(NodeError::Settings)?;
        }
        membership::shared_state::open_users(&parts.state, data_dir.is_some())
            .map_err(NodeError::Settings)?;
        let persisted = rewound.as_ref().or(manifest.as_ref());
        membership::stored::adopt(&parts.state, stored.as_ref(), persisted, data_dir.is_some())?;
        let me = parts.state.cluster.as_ref().map(|cluster| cluster.me());
        let stored = stored.filter(|stored| me.is_some_and(|me| stored.map.members.contains_key(&me)));
        descriptors::limit_connections(&parts.state, descriptors);
        memory_budget::limit(parts.state.registry.pressure.limit().bytes, Arc::downgrade(&parts.state));
        memory_watch::log_limit(&parts.state);
        let network = &parts.state.config.network;
        let cluster = listeners::cluster_port(cluster_port, network);
        let tcp = [(resp, Port::Ordinary), (sentinel, Port::Sentinel), (cluster, Port::Cluster)];
        let tcp = tcp.into_iter().flat_map(|(all, port)| all.into_iter().map(move |socket| (socket, port)));
        let listener =
            Listener::new(network, Arc::clone(&parts.shared), tcp, unix).map_err(NodeError::Thread)?;
        let mut http = http.into_iter();
        let http_server = http.next().map(|first| {
            let router = routes::router(Arc::clone(&parts.http));
            HttpServer::new(first, Arc::clone(&parts.http), router).with_sockets(http)
        });
        if persistence::must_load(&parts.state, manifest.as_ref()) {
            // This must precede the first client: the data is not loaded, and writes would not be persisted yet.
            parts.state.durability.loading.begin(unix_millis() / 1000, 0);
        }
        let (follower, overrides) = (&parts.state.redis_replication.follower, &parts.state.overrides);
        follower.open(manifest.is_some(), overrides.are_stored()).map_err(NodeError::ReplicaState)?;
        Ok(Self {
            stopping,
            shutdown_requested,
            resp: tokio::spawn(listener.serve()),
            http: http_server.map(|server| server.spawn(network.shutdown_timeout)),
            data_dir,
            manifest,
            is_member: stored.is_some(),
            parts,
        })
    }

    /// Loads the persisted data, and only then starts the background tasks that modify data.
    async fn recover(self) -> Result<Node, NodeError> {
        let Self { parts, manifest, .. } = self;
        let state = Arc::clone(&parts.state);
        let recovering = tokio::task::spawn_blocking(move || {
            state
                .telemetry
                .scope(|| persistence::recover(&state, manifest).map(|()| overrides::started(&state)))
        });
        recovering.await.unwrap_or_else(|failed| std::panic::resume_unwind(failed.into_panic()))?;
        let state = parts.state;
        if let Some(cluster) = &state.cluster {
            parts.replication.as_ref().inspect(|replication| replication.note_loaded());
            founding::offer(&state, cluster);
            tokio::spawn(cluster_stores::follow(
                Arc::clone(&state),
                Arc::clone(cluster),
                parts.replication.clone(),
                self.is_member,
            ));
            tokio::spawn(sentinel::run(Arc::clone(&state), Arc::clone(cluster.view())));
            if let Some(replication) = &parts.replication {
                tokio::spawn(replication::begin(
                    Arc::clone(replication),
                    Arc::clone(cluster),
                    Arc::clone(&state.durability),
                ));
            }
        }
        state.redis_replication.local.start(&parts.shared.executor, Handle::current());
        Ok(Node {
            banner: banner::render(&state),
            handler: parts.handler,
            replication: parts.replication,
            stopping: self.stopping,
            shutdown_requested: self.shutdown_requested,
            maintenance: vec![
                sweep::start(&state)?,
                defragmentation::start(Arc::clone(&state))?,
                memory_watch::start(Arc::clone(&state))?,
                filters::start(&state)?,
                compression::start(&state)?,
                indexer::start(Arc::clone(&state))?,
                monitor::start(Arc::clone(&state.diagnosis))?,
            ],
            evictor: EvictionThread::start(&state)?,
            history: HistoryThreads::start(&state.diagnosis)?,
            backups: backups::start(&state)?,
            storage: SnapshotThread::start(&state)?,
            follower: Supervisor::start(&state.redis_replication.follower, Handle::current())
                .map_err(NodeError::Thread)?,
            resp: self.resp,
            http: self.http,
            housekeeping: tokio::spawn(run_housekeeping(Arc::clone(&state))),
            state,
            _data_dir: self.data_dir,
        })
    }
}

impl Node {
    pub fn resp_address(&self) -> SocketAddr {
        self.state.config.network.resp_addr
    }

    pub fn http_address(&self) -> SocketAddr {
        self.state.config.network.http_addr
    }

    /// Reloads the certificate files. If they are invalid, the current certificates stay in use.
    pub fn reload_certificates(&self) {
        certificates::reload(&self.state.tls);
    }

    pub fn forward_handler(&self) -> Option<&Arc<ForwardHandler>> {
        self.handler.as_ref()
    }

    pub fn replication(&self) -> Option<&Arc<Replication>> {
        self.replication.as_ref()
    }

    /// Waits for a shutdown request, and returns its reason.
    pub async fn shutdown_requested(&mut self) -> &'static str {
        match self.shutdown_requested.recv().await {
            Some(reason) => reason,
            // All senders are gone, so no request can arrive.
            None => std::future::pending().await,
        }
    }

    /// The RDB file that the node keeps, if there is one.
    pub fn rdb_file(&self) -> Option<Arc<RdbFile>> {
        self.state.rdb_file.get().cloned()
    }

    /// The error to exit with, if the node itself has asked to stop.
    pub fn failure(&self) -> Option<String> {
        self.state.cluster.as_ref()?.founder().refusal()
    }
}
