//! Builds the parts of a node and connects them. Nothing is bound or started here.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Instant;

use hypercache_admin::bulk_jobs::BulkJobs;
use hypercache_admin::config::IgnoredValues;
use hypercache_admin::config::shared::SharedSettings;
use hypercache_admin::{NodeState, Statistics, bulk_jobs, client};
use hypercache_backup::scheduler;
use hypercache_cluster_replication::Replication;
use hypercache_cluster_routing::local::LocalClients;
use hypercache_cluster_routing::{ForwardHandler, Router};
use hypercache_command::Names;
use hypercache_command_dispatch::SentinelPort;
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_engine::{Disposal, Executor};
use hypercache_command_script::Scripting;
use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_diagnosis::accounting::Accounting;
use hypercache_diagnosis::recording::Recording;
use hypercache_diagnosis::{Diagnoser, Sources};
use hypercache_persistence::durability::Durability;
use hypercache_redis_link as redis_replication;
use hypercache_redis_link::RedisReplication;
use hypercache_security::acl::configured;
use hypercache_security::{Authenticator, renamed};
use hypercache_server_http::HttpState;
use hypercache_server_http::server::Load;
use hypercache_server_resp::{Shared, executors};
use hypercache_session::Clients;
use hypercache_session::io_threads::IoThreads;
use hypercache_session::monitors::Monitors;
use hypercache_session::pause::Pause;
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
        let registry = Arc::new(registry(&config, seed, membership));
        let clients = Arc::new(membership.map_or_else(Clients::default, |_| Clients::of_cluster_node()));
        let (broker, durability) = (Arc::<Broker>::default(), Arc::<Durability>::default());
        let scripting = scripting(&config, &registry)?;
        broker.set_subscriptions_max(config.network.max_subscriptions);
        let authenticator = Arc::new(authenticator(&config, &registry).map_err(NodeError::Users)?);
        let notifier = Arc::new(Notifier::new(registry.clone(), broker.clone(), clients.clone()));

        let router = membership.map(|membership| membership.router(&registry));
        let names = renamed::names(&config).map_err(NodeError::Users)?;
        let dependencies = redis_replication::Dependencies {
            names: names.clone(),
            registry: Arc::clone(&registry),
            durability: Arc::clone(&durability),
            waiters: Arc::default(),
            scripting: Arc::clone(&scripting),
            telemetry: telemetry.clone(),
            cluster: membership.and_then(|membership| membership.cluster.clone()),
        };
        let accounting = accounting(&dependencies, &clients, &notifier, &broker, router.as_ref());
        let (profiler, pause) = (profiler(&config, &names), Arc::<Pause>::default());
        let redis_replication = RedisReplication::new(&config, dependencies.clone());
        let local = &redis_replication.local;
        let state = Arc::new(NodeState {
            bulk_jobs: bulk_jobs(&config, (&dependencies, local), &clients, &authenticator, &pause),
            backups: scheduler::Status::new(dependencies.cluster.clone()),
            diagnosis: diagnosis(&dependencies, &clients, &profiler, (&config, &accounting)),
            io_threads: Arc::new(IoThreads::new(config.network.io_threads)),
            accounting,
            config_file,
            run_id: run_id(),
            started: Instant::now(),
            started_unix: unix_millis() / 1000,
            notifier,
            settings: Arc::new(Settings::new(&config, Arc::clone(&registry))),
            registry,
            clients,
            sentinel_port: SentinelPort::new(&names, &config),
            names,
            pause,
            tls,
            authenticator,
            telemetry,
            broker,
            waiters: Arc::clone(&dependencies.waiters),
            disposal: Disposal::start().map_err(NodeError::Thread)?,
            scripting,
            durability,
            stop,
            router,
            statistics: Statistics::default(),
            ignored_parameters: IgnoredValues::default(),
            rdb_file: std::sync::OnceLock::new(),
            shared_settings: SharedSettings::default(),
            profiler,
            cluster: dependencies.cluster,
            redis_replication,
            config,
        });
        state.configure();
        probe::attach(&state);
        let replication =
            membership.map(|it| it.replication(&state)).transpose().map_err(NodeError::Thread)?;
        let dispatch = state.dispatcher().start_scripts().map_err(NodeError::Thread)?;
        let handler = membership::forward_handler(&state, &dispatch).map_err(NodeError::Thread)?;
        let executor = executors::for_clients(&dispatch);
        let http = Arc::new(http_state(&state, &executor, &stopping));
        let shared = Arc::new(Shared::of(dispatch.services(), executor, stopping));
        gauges::set_at_each_scrape(&state, &http);
        surveys::start(&state, &http);
        Ok(Self { state, shared, http, handler, replication })
    }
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

fn diagnosis(
    node: &redis_replication::Dependencies,
    clients: &Arc<Clients>,
    profiler: &Arc<Profiler>,
    (config, accounting): (&Config, &Accounting),
) -> Arc<Diagnoser> {
    let recording = Recording::new(&config.node.id, &config.telemetry);
    let counted = Arc::clone(&recording);
    accounting.count_history(move || counted.history.held_bytes() as u64);
    Diagnoser::new(Sources {
        password_variable: config.security.password_variable.clone(),
        recording,
        registry: Arc::clone(&node.registry),
        clients: Arc::clone(clients),
        profiler: Arc::clone(profiler),
        durability: Arc::clone(&node.durability),
        telemetry: node.telemetry.clone(),
        cluster: node.cluster.clone(),
    })
}

fn bulk_jobs(
    config: &Config,
    (node, local): (&redis_replication::Dependencies, &Arc<LocalClients>),
    clients: &Arc<Clients>,
    authenticator: &Arc<Authenticator>,
    pause: &Arc<Pause>,
) -> Arc<BulkJobs> {
    BulkJobs::new(bulk_jobs::Dependencies {
        name: config.node.id.clone(),
        registry: Arc::clone(&node.registry),
        clients: Arc::clone(clients),
        local: Arc::clone(local),
        authenticator: Arc::clone(authenticator),
        pause: Arc::clone(pause),
        durability: Arc::clone(&node.durability),
        telemetry: node.telemetry.clone(),
        cluster: node.cluster.clone(),
    })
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
    authenticator.attempts().set_most(config.security.max_auth_failures);
    Ok(authenticator)
}

fn http_state(
    state: &NodeState,
    executor: &Arc<dyn Executor>,
    stopping: &watch::Receiver<bool>,
) -> HttpState {
    HttpState {
        has_joined_raft: false.into(),
        node: state.config.node.id.clone(),
        redis_version: state.config.node.redis_version,
        executor: Arc::clone(executor),
        names: state.names.clone(),
        registry: Arc::clone(&state.registry),
        clients: Arc::clone(&state.clients),
        authenticator: Arc::clone(&state.authenticator),
        settings: Arc::clone(&state.settings),
        pause: Arc::clone(&state.pause),
        durability: Arc::clone(&state.durability),
        accounting: Arc::clone(&state.accounting),
        bulk_jobs: Arc::<BulkJobs>::clone(&state.bulk_jobs),
        profiler: Arc::clone(&state.profiler),
        diagnosis: Arc::clone(&state.diagnosis),
        tls: Arc::clone(&state.tls),
        telemetry: state.telemetry.clone(),
        data_dir: state.config.node.data_dir.clone(),
        max_body: state.config.network.http_max_body,
        started: state.started,
        stopping: stopping.clone(),
        load: Load::default(),
        cluster: state.cluster.clone(),
        router: state.router.clone(),
    }
}

fn accounting(
    node: &redis_replication::Dependencies,
    clients: &Arc<Clients>,
    notifier: &Arc<Notifier>,
    broker: &Arc<Broker>,
    router: Option<&Arc<Router>>,
) -> Arc<Accounting> {
    let redis_replication::Dependencies { registry, durability, telemetry, scripting, .. } = node.clone();
    let (clients, notifier, broker) = (Arc::clone(clients), Arc::clone(notifier), Arc::clone(broker));
    let router = router.map_or_else(Weak::new, Arc::downgrade);
    let sources = move || router.upgrade().map_or(0, |router| router.scripts().held_bytes() as u64);
    let scripts = move || scripting.census().held_bytes() + sources();
    Arc::new(Accounting::new(registry, clients, notifier, broker, durability, telemetry, scripts))
}

fn run_id() -> String {
    (0..5).map(|_| format!("{:08x}", rand::random::<u32>())).collect()
}
