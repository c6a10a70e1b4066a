//! Builds the parts of a node and connects them. Nothing is bound or started here.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Instant;

use hypercache_admin::bulk_jobs::BulkJobs;
use hypercache_admin::config::IgnoredValues;
use hypercache_admin::config::overrides::Overrides;
use hypercache_admin::{NodeState, Statistics, client};
use hypercache_backup::scheduler;
use hypercache_cluster_replication::Replication;
use hypercache_cluster_routing::ForwardHandler;
use hypercache_command::Names;
use hypercache_command_dispatch::{SentinelPort, Services};
use hypercache_command_engine::blocking::Waiters;
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_engine::{Disposal, Executor};
use hypercache_command_script::Scripting;
use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_diagnosis::accounting::{Accounting, Area};
use hypercache_diagnosis::recording::Recording;
use hypercache_diagnosis::{Diagnoser, Sources};
use hypercache_redis_link::{Dependencies, RedisReplication};
use hypercache_security::acl::configured;
use hypercache_security::{Authenticator, renamed};
use hypercache_server_http::HttpState;
use hypercache_server_http::server::Load;
use hypercache_server_resp::{Shared, executors};
use hypercache_session::Clients;
use hypercache_session::io_threads::IoThreads;
use hypercache_session::monitors::Monitors;
use hypercache_session::pubsub::{Broker, Notifier};
use hypercache_session::settings::Settings;
use hypercache_store::Registry;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Telemetry;
use hypercache_tls::Tls;
use tokio::sync::{mpsc, watch};

use crate::{Membership, NodeError, gauges, membership, probe, surveys};

/// The parts of a node, assembled but not yet running.
pub(super) struct Parts {
    pub state: Arc<NodeState>,
    pub shared: Arc<Shared>,
    pub http: Arc<HttpState>,
    pub handler: Option<Arc<ForwardHandler>>,
    pub replication: Option<Arc<Replication>>,
}

impl Parts {
    /// A standalone node that no client can reach, and that never begins to stop.
    pub(super) fn without_listeners(config: Config, telemetry: Telemetry) -> Result<Self, NodeError> {
        let signals = (mpsc::channel(1).0, watch::channel(false).1);
        Self::assemble(config, None, telemetry, HashSeed(rand::random()), signals, Arc::default(), None)
    }

    pub(super) fn assemble(
        config: Config,
        config_file: Option<PathBuf>,
        telemetry: Telemetry,
        seed: HashSeed,
        (stop, stopping): (mpsc::Sender<&'static str>, watch::Receiver<bool>),
        tls: Arc<Tls>,
        membership: Option<&Membership>,
    ) -> Result<Self, NodeError> {
        let services = services(&config, telemetry, seed, tls, membership)?;
        let waiters = Arc::<Waiters>::default();
        let accounting = accounting(&services);
        let redis_replication = redis_replication(&config, &services, &waiters);
        let local = Arc::clone(&redis_replication.local);
        let state = Arc::new(NodeState {
            bulk_jobs: BulkJobs::new(config.node.id.clone(), services.clone(), local),
            backups: scheduler::Status::new(services.cluster.clone()),
            diagnosis: diagnosis(&config, &services, &accounting),
            accounting,
            config_file,
            run_id: run_id(),
            started: Instant::now(),
            started_unix: unix_millis() / 1000,
            waiters,
            disposal: Disposal::start().map_err(NodeError::Thread)?,
            stop,
            statistics: Statistics::default(),
            ignored_parameters: IgnoredValues::default(),
            rdb_file: std::sync::OnceLock::new(),
            overrides: Overrides::default(),
            redis_replication,
            services,
            config,
        });
        state.configure().map_err(NodeError::Settings)?;
        probe::attach(&state);
        let replication =
            membership.map(|it| it.replication(&state)).transpose().map_err(NodeError::Thread)?;
        let dispatch = state.dispatcher().start_workers().map_err(NodeError::Thread)?;
        let handler = membership::forward_handler(&state, &dispatch).map_err(NodeError::Thread)?;
        let executor = executors::for_clients(&dispatch);
        let http = Arc::new(http_state(&state, &executor, &stopping));
        let shared = Arc::new(Shared::of(dispatch.services(), executor, stopping));
        gauges::set_at_each_scrape(&state, &http);
        surveys::start(&state, &http);
        Ok(Self { state, shared, http, handler, replication })
    }
}

fn services(
    config: &Config,
    telemetry: Telemetry,
    seed: HashSeed,
    tls: Arc<Tls>,
    membership: Option<&Membership>,
) -> Result<Services, NodeError> {
    let registry = Arc::new(registry(config, seed, membership));
    let clients = Arc::new(membership.map_or_else(Clients::default, |_| Clients::of_cluster_node()));
    let broker = Arc::<Broker>::default();
    broker.set_subscriptions_max(config.network.max_subscriptions);
    let scripting = scripting(config, &registry)?;
    let authenticator = Arc::new(authenticator(config, &registry).map_err(NodeError::Users)?);
    let users = Arc::clone(&authenticator);
    broker.limit_notifications(move |client, store| users.reach(client, store));
    let names = renamed::names(config).map_err(NodeError::Users)?;
    Ok(Services {
        redis_version: config.node.redis_version,
        debug_command: config.security.enable_debug_command,
        io_threads: Arc::new(IoThreads::new(config.network.io_threads)),
        settings: Arc::new(Settings::new(config, Arc::clone(&registry))),
        pause: Arc::default(),
        sentinel_port: SentinelPort::new(&names, config),
        notifier: Arc::new(Notifier::new(registry.clone(), broker.clone(), clients.clone())),
        durability: Arc::default(),
        router: membership.map(|membership| membership.router(&registry)),
        profiler: profiler(config, &names),
        cluster: membership.and_then(|membership| membership.cluster.clone()),
        registry,
        clients,
        tls,
        authenticator,
        telemetry,
        broker,
        names,
        scripting,
    })
}

fn registry(config: &Config, seed: HashSeed, membership: Option<&Membership>) -> Registry {
    let partitions = membership.map(|membership| membership.partitions);
    Registry::in_partitions(&config.stores, &config.cache, seed, partitions.unwrap_or(1))
        .with_wal_partitions(partitions.unwrap_or(config.cluster.partitions))
        .with_process_limit(config.node.memory_limit.resolve())
}

fn scripting(config: &Config, registry: &Arc<Registry>) -> Result<Arc<Scripting>, NodeError> {
    let scripting = Scripting::new(Arc::clone(registry), config.node.redis_version);
    scripting.map(Arc::new).map_err(|error| NodeError::Scripts(error.to_string()))
}

fn profiler(config: &Config, names: &Names) -> Arc<Profiler> {
    Arc::new(Profiler {
        monitors: Arc::new(Monitors::new(names.clone())),
        ..Profiler::new(config.telemetry.slow_command)
    })
}

fn diagnosis(config: &Config, node: &Services, accounting: &Accounting) -> Arc<Diagnoser> {
    let recording = Recording::new(&config.node.id, &config.telemetry);
    let counted = Arc::clone(&recording);
    accounting.count(Area::Telemetry, move || counted.history.held_bytes() as u64);
    Diagnoser::new(Sources {
        password_variable: config.security.password_variable.clone(),
        recording,
        registry: Arc::clone(&node.registry),
        clients: Arc::clone(&node.clients),
        profiler: Arc::clone(&node.profiler),
        durability: Arc::clone(&node.durability),
        telemetry: node.telemetry.clone(),
        cluster: node.cluster.clone(),
    })
}

fn redis_replication(config: &Config, node: &Services, waiters: &Arc<Waiters>) -> RedisReplication {
    let Services { names, registry, durability, scripting, telemetry, cluster, .. } = node.clone();
    let waiters = Arc::clone(waiters);
    RedisReplication::new(
        config,
        Dependencies { names, registry, durability, waiters, scripting, telemetry, cluster },
    )
}

/// The users of the configuration and of the ACL file.
fn authenticator(config: &Config, registry: &Arc<Registry>) -> Result<Authenticator, String> {
    let passwords = config.security.requirepass.iter().chain(&config.security.other_passwords);
    let authenticator = Authenticator::with_passwords(passwords.cloned())
        .describing(client::line)
        .with_allowed_hosts(config.security.allowed_hosts.clone())
        .over(Arc::clone(registry))
        .with_users(configured::accounts(config)?, configured::all_channels(config))
        .with_file(config.security.users_file.clone())?;
    authenticator.attempts.set_most(config.security.max_auth_failures);
    Ok(authenticator)
}

fn http_state(
    state: &Arc<NodeState>,
    executor: &Arc<dyn Executor>,
    stopping: &watch::Receiver<bool>,
) -> HttpState {
    HttpState {
        services: state.services.clone(),
        has_joined_raft: false.into(),
        node: state.config.node.id.clone(),
        executor: Arc::clone(executor),
        accounting: Arc::clone(&state.accounting),
        bulk_jobs: Arc::<BulkJobs>::clone(&state.bulk_jobs),
        diagnosis: Arc::clone(&state.diagnosis),
        archived_settings: crate::backups::settings(state),
        data_dir: state.config.node.data_dir.clone(),
        max_body: state.config.network.http_max_body,
        max_indexes: state.config.search.max_indexes,
        started: state.started,
        stopping: stopping.clone(),
        load: Load::default(),
    }
}

fn accounting(node: &Services) -> Arc<Accounting> {
    let Services { registry, clients, notifier, broker, durability, telemetry, scripting, .. } = node.clone();
    let router = node.router.as_ref().map_or_else(Weak::new, Arc::downgrade);
    let sources = move || router.upgrade().map_or(0, |router| router.scripts.held_bytes() as u64);
    let scripts = move || scripting.census().held_bytes() + sources();
    Arc::new(Accounting::new(registry, clients, notifier, broker, durability, telemetry, scripts))
}

fn run_id() -> String {
    (0..5).map(|_| format!("{:08x}", rand::random::<u32>())).collect()
}
