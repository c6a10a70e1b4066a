//! A test fixture: a node's state and executors, without listeners.
#![allow(clippy::unwrap_used, clippy::new_without_default, reason = "only tests use it")]

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use hypercache_cluster_routing::local::LocalClients;
use hypercache_command::table::table;
use hypercache_command::{Call, Flow, Names};
use hypercache_command_dispatch::{Dispatch, SentinelPort, Services};
use hypercache_command_engine::observed::Observed;
use hypercache_command_engine::profiler::Profiler;
use hypercache_command_engine::version::VERSION;
use hypercache_command_engine::{Disposal, Executor};
use hypercache_command_script::Scripting;
use hypercache_config as config;
use hypercache_config::{Config, RedisVersion};
use hypercache_data::keyspace::key::HashSeed;
use hypercache_diagnosis::Diagnoser;
use hypercache_diagnosis::accounting::Accounting;
use hypercache_persistence::durability::Durability;
use hypercache_redis_link as redis_replication;
use hypercache_redis_link::RedisReplication;
use hypercache_resp::{OwnedArgs, Protocol, ReplyWriter};
use hypercache_security::{Authenticator, Guarded};
use hypercache_session::io_threads::IoThreads;
use hypercache_session::pause::Pause;
use hypercache_session::pubsub::{Broker, Notifier};
use hypercache_session::session::Frontend;
use hypercache_session::settings::Settings;
use hypercache_session::{Client, Clients, Registration, Session};
use hypercache_store::Registry;
use hypercache_telemetry::{NodeIdentity, Sent, Telemetry, TelemetryGuard};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use crate::bulk_jobs::BulkJobs;
use crate::config::IgnoredValues;
use crate::config::overrides::Overrides;
use crate::{NodeState, Statistics};

/// Captures standard output.
#[derive(Clone, Default)]
pub struct Console(Arc<Mutex<Vec<u8>>>);

impl Console {
    pub fn text(&self) -> String {
        String::from_utf8(self.0.lock().clone()).unwrap()
    }
}

impl io::Write for Console {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn replication_dependencies(
    registry: &Arc<Registry>,
    durability: &Arc<Durability>,
    telemetry: &Telemetry,
) -> redis_replication::Dependencies {
    redis_replication::Dependencies {
        names: Names::default(),
        registry: Arc::clone(registry),
        durability: Arc::clone(durability),
        waiters: Arc::default(),
        scripting: Arc::new(
            Scripting::new(Arc::clone(registry), RedisVersion::IMPLEMENTED)
                .expect("Lua states can be created"),
        ),
        telemetry: telemetry.clone(),
        cluster: None,
    }
}

/// The memory accounting of a node whose process has no size.
pub fn accounting(services: &Services) -> Arc<Accounting> {
    Arc::new(Accounting::new(
        Arc::clone(&services.registry),
        Arc::clone(&services.clients),
        Arc::clone(&services.notifier),
        Arc::clone(&services.broker),
        Arc::clone(&services.durability),
        services.telemetry.clone(),
        || 0,
    ))
}

/// The fixture cannot run local clients, so its jobs fail.
pub fn bulk_jobs(node: &Services) -> Arc<BulkJobs> {
    let local = Arc::new(LocalClients::new(&Arc::default(), &node.telemetry));
    let detached = Services {
        clients: Arc::default(),
        authenticator: Arc::default(),
        pause: Arc::default(),
        durability: Arc::default(),
        ..node.clone()
    };
    BulkJobs::new("node-1".to_owned(), detached, local)
}

pub fn diagnoser(
    registry: &Arc<Registry>,
    clients: &Arc<Clients>,
    profiler: &Arc<Profiler>,
    telemetry: &Telemetry,
) -> Arc<Diagnoser> {
    Diagnoser::new(hypercache_diagnosis::Sources {
        registry: Arc::clone(registry),
        clients: Arc::clone(clients),
        profiler: Arc::clone(profiler),
        durability: Arc::default(),
        telemetry: telemetry.clone(),
        cluster: None,
        password_variable: None,
        recording: hypercache_diagnosis::recording::Recording::new("node-1", &config::Telemetry::default()),
    })
}

/// A node's executors and one client that runs commands on them.
pub struct Fixture {
    pub node: Arc<NodeState>,
    /// The flow that the last command returned.
    pub flow: Flow,
    pub session: Session,
    executor: Observed<Guarded<Dispatch>>,
    _registration: Registration,
    stop: mpsc::Receiver<&'static str>,
    _guard: TelemetryGuard,
    /// The data directory, which is removed on drop.
    _directory: tempfile::TempDir,
}

impl Fixture {
    /// Uses the default configuration plus a second store.
    pub fn new() -> Self {
        Self::with(|_| {})
    }

    /// As `new`, with changes to the configuration.
    pub fn with(change: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::without_persistence();
        config.stores.push(config::Store { name: "sessions".to_owned(), ..config.stores[0].clone() });
        config.telemetry.log.stdout = false;
        config.telemetry.log.files = false;
        change(&mut config);
        let (telemetry, guard) = quiet_telemetry(&config);
        Self::around(config, telemetry, guard)
    }

    /// Uses the default configuration, and captures the log.
    pub fn logging() -> (Self, Console) {
        let mut config = Config::without_persistence();
        config.telemetry.log.files = false;
        let console = Console::default();
        let identity = NodeIdentity { id: "test".to_owned(), version: VERSION };
        let builder =
            Telemetry::builder(&config.telemetry, &identity, command_names(), vec!["default".to_owned()]);
        let (telemetry, guard) = builder.console(Box::new(console.clone())).build().unwrap();
        (Self::around(config, telemetry, guard), console)
    }

    pub fn around(mut config: Config, telemetry: Telemetry, guard: TelemetryGuard) -> Self {
        let directory = tempfile::tempdir().unwrap();
        config.node.data_dir = directory.path().to_owned();
        let registry = Arc::new(Registry::new(&config.stores, &config.cache, HashSeed(7)));
        let authenticator =
            Authenticator::new(config.security.requirepass.clone()).over(Arc::clone(&registry));
        let authenticator = Arc::new(authenticator.with_file(config.security.users_file.clone()).unwrap());
        let ((stop_sender, stop), durability) = (mpsc::channel(1), Arc::<Durability>::default());
        let (broker, clients) = (Arc::<Broker>::default(), Arc::<Clients>::default());
        let notifier = Arc::new(Notifier::new(registry.clone(), broker.clone(), clients.clone()));
        let dependencies = replication_dependencies(&registry, &durability, &telemetry);
        let profiler = Arc::new(Profiler::new(config.telemetry.slow_command));
        let services = Services {
            redis_version: config.node.redis_version,
            debug_command: config.security.enable_debug_command,
            registry: Arc::clone(&registry),
            clients,
            io_threads: Arc::new(IoThreads::new(2)),
            settings: Arc::new(Settings::new(&config, Arc::clone(&registry))),
            pause: Arc::new(Pause::default()),
            tls: Arc::default(),
            authenticator: Arc::clone(&authenticator),
            telemetry,
            broker,
            names: Names::default(),
            sentinel_port: SentinelPort::new(&Names::default(), &config),
            notifier,
            durability,
            scripting: Arc::clone(&dependencies.scripting),
            router: None,
            profiler,
            cluster: None,
        };
        let node = Arc::new(NodeState {
            backups: Arc::default(),
            bulk_jobs: bulk_jobs(&services),
            diagnosis: diagnoser(&registry, &services.clients, &services.profiler, &services.telemetry),
            waiters: Arc::clone(&dependencies.waiters),
            accounting: accounting(&services),
            config_file: None,
            run_id: "0123456789".repeat(4),
            started: Instant::now(),
            started_unix: 1_700_000_000,
            stop: stop_sender,
            disposal: Disposal::start().expect("a thread can be started"),
            statistics: Statistics::default(),
            ignored_parameters: IgnoredValues::default(),
            rdb_file: std::sync::OnceLock::new(),
            overrides: Overrides::default(),
            services,
            redis_replication: RedisReplication::new(&config, dependencies),
            config,
        });
        node.configure().unwrap();
        let (executor, registration) = (executor(&node), connect(&node, 1001));
        let session =
            Session::new(registration.client().clone(), Frontend::Resp, authenticator.anonymous(), 1);
        Self {
            node,
            flow: Flow::Continue,
            session,
            executor,
            _registration: registration,
            stop,
            _guard: guard,
            _directory: directory,
        }
    }

    /// Runs a space-separated command and returns the raw reply.
    pub fn raw(&mut self, line: &str) -> String {
        self.raw_parts(&line.split(' ').collect::<Vec<_>>())
    }

    pub fn raw_parts(&mut self, parts: &[&str]) -> String {
        let args = OwnedArgs::new(parts);
        let mut reply = ReplyWriter::new(self.session.protocol());
        let received = Instant::now();
        self.session.begin_batch(received);
        let call = Call { command: table().resolve(args.view()), args: args.view(), received, position: 0 };
        self.flow = match self.executor.execute(&call, &mut self.session, &mut reply) {
            Ok(execution) => execution.flow,
            Err(error) => {
                reply.error(error.prefix, &error.text);
                Flow::Continue
            }
        };
        self.executor.settle(&mut self.session);
        self.session.end_batch(1);
        self.session.emit_records(&self.node.telemetry, Sent::default());
        String::from_utf8(reply.take()).unwrap()
    }

    /// Runs a command and parses its reply.
    pub fn value(&mut self, line: &str) -> redis::Value {
        redis::parse_redis_value(self.raw(line).as_bytes()).unwrap()
    }

    /// Runs a command that returns a string.
    pub fn text(&mut self, line: &str) -> String {
        match self.value(line) {
            redis::Value::BulkString(bytes) => String::from_utf8(bytes).unwrap(),
            redis::Value::VerbatimString { text, .. } => text,
            other => panic!("{line} gave {other:?}"),
        }
    }

    pub fn protocol(&mut self, protocol: Protocol) {
        self.session.set_protocol(protocol);
    }

    /// Connects another client, from this port.
    pub fn connect(&self, port: u16) -> (Registration, Arc<Client>) {
        let registration = connect(&self.node, port);
        let client = Arc::clone(registration.client());
        client.set_user(self.node.authenticator.anonymous().map(|user| Arc::clone(user.name())));
        (registration, client)
    }

    /// The reason for a requested shutdown, if any.
    pub fn asked_to_stop(&mut self) -> Option<&'static str> {
        self.stop.try_recv().ok()
    }
}

/// Telemetry that writes nothing and leaves the global telemetry untouched.
pub fn quiet_telemetry(config: &Config) -> (Telemetry, TelemetryGuard) {
    let identity = NodeIdentity { id: "test".to_owned(), version: VERSION };
    let stores = config.stores.iter().map(|store| store.name.clone()).collect();
    Telemetry::builder(&config.telemetry, &identity, command_names(), stores).build().unwrap()
}

/// The names of all commands, by command ID.
pub fn command_names() -> Vec<String> {
    table().all().iter().map(|command| command.name.clone()).collect()
}

fn connect(node: &NodeState, port: u16) -> Registration {
    let here = |port| SocketAddr::from(([127, 0, 0, 1], port));
    node.clients.register(here(port), here(8080), usize::MAX).unwrap()
}

/// The executor stack of a standalone node.
pub fn executor(node: &Arc<NodeState>) -> Observed<Guarded<Dispatch>> {
    let guarded = Guarded::new(
        node.dispatcher(),
        Arc::clone(&node.authenticator),
        Arc::clone(&node.clients.rules),
        || false,
    );
    Observed::new(guarded, node.telemetry.clone(), Arc::clone(&node.profiler))
}
