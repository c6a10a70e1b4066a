//! The state that all parts of a node share.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use hypercache_backup::scheduler;
use hypercache_command::Names;
use hypercache_command_dispatch::Services;
use hypercache_command_engine::blocking::Waiters;
use hypercache_command_engine::{Disposal, Engine};
use hypercache_config::Config;
use hypercache_diagnosis::accounting::Accounting;
use hypercache_diagnosis::{Diagnoser, Viewer};
use hypercache_persistence::{OpenParams, RecoveryError};
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_redis_link::RedisReplication;
use hypercache_session::Session;
use hypercache_session::pubsub::{Broker, Notifier};
use hypercache_session::tally::Tally;
use hypercache_store::eviction::Evictor;
use hypercache_store::{Store, compression, diagnostics};
use hypercache_system::background::Yielder;
use hypercache_telemetry::events::store::KeyHot;
use hypercache_telemetry::{Event, process};
use tokio::sync::mpsc;

use crate::Statistics;
use crate::bulk_jobs::BulkJobs;
use crate::config::IgnoredValues;
use crate::config::overrides::Overrides;
use crate::rdb_file::RdbFile;
use crate::statistics::Counts;

/// The components of a running node, shared by admin commands, listeners and background tasks.
/// It dereferences to its `services`.
#[derive(derive_more::Deref)]
pub struct NodeState {
    #[deref]
    pub services: Services,
    /// The configuration that the node started with.
    pub config: Config,
    /// The path of the configuration file, if there is one.
    pub config_file: Option<std::path::PathBuf>,
    /// 40 hexadecimal digits, new at every start.
    pub run_id: String,
    pub started: Instant,
    /// The start time in Unix seconds.
    pub started_unix: u64,
    /// The settings that commands have changed.
    pub overrides: Overrides,
    /// The values of the `CONFIG` parameters that have no effect.
    pub ignored_parameters: IgnoredValues,
    /// The clients that are blocked on keys.
    pub waiters: Arc<Waiters>,
    /// Frees values in the background.
    pub disposal: Disposal,
    /// Set if the node is started like `redis-server`.
    pub rdb_file: OnceLock<Arc<RdbFile>>,
    /// Requests a shutdown, with the reason.
    pub stop: mpsc::Sender<&'static str>,
    pub redis_replication: RedisReplication,
    pub bulk_jobs: Arc<BulkJobs>,
    /// The state of scheduled backups.
    pub backups: Arc<scheduler::Status>,
    pub statistics: Statistics,
    pub accounting: Arc<Accounting>,
    pub diagnosis: Arc<Diagnoser>,
}

impl NodeState {
    /// What a session's user may see of key names.
    pub(super) fn viewer(&self, session: &Session) -> Viewer {
        Viewer::new(&self.authenticator, session.user.as_ref(), &self.registry)
    }

    /// An engine, which runs data commands.
    pub fn engine(&self) -> Engine {
        Engine::new(
            Arc::clone(&self.registry),
            self.disposal.clone(),
            self.telemetry.clone(),
            Arc::clone(&self.notifier),
            Arc::clone(&self.waiters),
            Arc::clone(&self.profiler),
        )
    }

    /// An evictor that notifies this node's clients.
    pub fn evictor(&self) -> Evictor {
        Evictor::new(Arc::clone(&self.registry), Arc::<Notifier>::clone(&self.notifier))
    }

    /// Decays the counts of hot keys, and logs at most one per store and minute.
    fn log_hot_keys(&self) {
        for store in self.registry.all() {
            let Some((key, share)) = store.traffic.tick() else { continue };
            let shown = self.telemetry.redaction().key(Some(&key));
            let (key_text, hash, key_prefix) = shown.parts();
            KeyHot { store: &store.name(), share, key_text, key_hash: hash.as_deref(), key_prefix }.emit();
        }
    }

    /// Samples the rates and peaks for `INFO`, ages key statistics and enforces client limits. Call it about once per
    /// second.
    pub fn tick(&self) {
        let mut yielder = Yielder::begin();
        let counts = self.counts();
        self.statistics.sample(Instant::now(), &counts);
        yielder.step();
        self.statistics.memory_peak(process::memory().map_or(0, |memory| memory.allocated_bytes));
        yielder.step();
        diagnostics::tick(&self.registry);
        self.registry.age_curves();
        yielder.step();
        self.log_hot_keys();
        compression::report(&self.registry, &self.telemetry);
        yielder.step();
        self.limit_clients();
        let (mut input, mut output) = (0, 0);
        for client in self.clients.in_any_order() {
            yielder.step();
            client.check_output();
            let held = client.memory();
            (input, output) =
                (input.max(client.traffic().query_bytes), output.max(held.unsent + held.mailbox));
        }
        *self.statistics.largest_buffers.lock() = (input, output);
    }

    /// The counters of `INFO` since the start, without the per-command counters.
    pub fn counts(&self) -> Counts {
        let mut sums = self.telemetry.meters().sums();
        let (received, sent) =
            self.durability.replication().map_or((0, 0), |replication| replication.traffic());
        sums.replication_in += received;
        sums.replication_out += sent;
        Counts {
            sums,
            evicted: self.registry.evicted_keys(),
            admitted: self.clients.admitted(),
            refused: self.clients.refused(),
            lazily_freed: self.disposal.freed_objects(),
            by_command: Default::default(),
        }
    }

    pub fn reset_statistics(&self) {
        self.statistics.reset(self.counts().with_commands(&self.telemetry));
        self.authenticator.log.reset_counts();
        self.profiler.slots.reset();
    }

    /// Opens the storage in the data directory and loads the data that its manifest lists, unless it is already open.
    ///
    /// # Errors
    /// The data cannot be recovered, or a disk operation fails.
    pub fn open_storage(&self, manifest: Option<Manifest>) -> Result<(), RecoveryError> {
        if manifest.is_none() && self.cluster.is_none() {
            let created = self.redis_replication.follower.create_file();
            created
                .map_err(|error| RecoveryError::Disk { path: self.config.node.data_dir.clone(), error })?;
        }
        let opening = OpenParams {
            disk: Arc::new(RealDisk),
            directory: &self.config.node.data_dir,
            registry: &self.registry,
            settings: &self.config.persistence,
            loading: &self.durability.loading,
            telemetry: &self.telemetry,
        };
        self.durability.open(opening, manifest)?;
        self.persist_functions()?;
        if let Some(file) = self.rdb_file.get().filter(|_| self.durability.loading.is_active()) {
            file.start(self);
        }
        // From here on, a write waits for the WAL before it is acknowledged.
        self.durability.loading.end();
        Ok(())
    }

    /// Restores the function libraries from disk, and persists later changes to them.
    fn persist_functions(&self) -> Result<(), RecoveryError> {
        let Some(storage) = self.durability.storage() else { return Ok(()) };
        let to_error = |reason: String| RecoveryError::Functions(reason);
        if self.scripting.census().libraries == 0
            && let Some(payload) = storage.functions().map_err(|error| to_error(error.to_string()))?
        {
            self.scripting.restore_functions(&payload).map_err(|error| to_error(error.to_string()))?;
        }
        let owned = Arc::clone(storage);
        // The RDB file has the libraries too, so their changes count towards its save points.
        let telemetry = self.rdb_file.get().map(|_| self.telemetry.clone());
        let persist = move |payload: &[u8]| {
            telemetry.iter().for_each(|telemetry| telemetry.meters().changed(0, 1));
            owned.save_functions(payload).map_err(|error| error.to_string())
        };
        self.scripting.persist_functions_with(Box::new(persist)).map_err(|error| to_error(error.to_string()))
    }

    /// The commands that a session's port serves.
    pub fn names_for(&self, session: &Session) -> &Names {
        if session.on_sentinel_port() { &self.sentinel_port.names } else { &self.names }
    }

    /// The brokers of all ports.
    pub fn brokers(&self) -> [&Broker; 2] {
        [&self.broker, &self.sentinel_port.broker]
    }

    /// The stores whose keys and figures the user of a session may see.
    pub fn visible_stores(&self, session: &Session) -> Vec<&Store> {
        self.registry.all().filter(|store| self.authenticator.may_see(session.user.as_ref(), store)).collect()
    }

    /// How many clients wait for keys or replicas.
    pub fn blocked_here(&self) -> usize {
        self.waiters.len() + self.clients.pool.tally(Tally::Waits)
    }

    /// As `blocked_here`, plus the clients that `CLIENT PAUSE` holds, and those that are blocked on another node.
    pub fn blocked_clients(&self) -> usize {
        let elsewhere = self.router.as_ref().map_or(0, |router| router.clients_blocked_elsewhere());
        let waits = self.clients.pool.tally(Tally::ForwardedWaits);
        self.blocked_here() + self.pause.held_clients() + elsewhere + waits
    }

    /// Recomputes the memory limit for all clients together, and evicts clients that exceed it.
    pub fn limit_clients(&self) {
        self.clients.pool.resolve_memory_limit(self.registry.limit_bytes());
        self.clients.evict();
    }
}
