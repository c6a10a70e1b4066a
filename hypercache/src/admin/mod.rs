//! Commands about the node.

pub mod acl;
pub mod client;
pub mod cluster;
pub mod command;
pub mod command_log;
pub mod config;
mod configure;
pub mod debug;
#[cfg(test)]
pub(crate) mod fixture;
pub mod help;
pub mod hot_keys;
pub mod info;
pub mod latency;
pub mod memory;
pub mod modules;
pub mod persistence;
pub mod pubsub;
pub mod replication;
pub mod session;
pub mod small;
pub mod statistics;
pub mod store;
pub mod tracking;
pub mod transaction;

pub use statistics::Statistics;

use std::sync::Arc;
use std::time::Instant;

use tokio::sync::mpsc;

use crate::accounting::Accounting;
use crate::admin::statistics::Counts;
use crate::background::Courtesy;
use crate::client::Client;
use crate::client::Clients;
use crate::client::Session;
use crate::client::pause::Pause;
use crate::client::settings::Settings;
use crate::client::topics::Topic;
use crate::cluster::Cluster;
use crate::command::Call;
use crate::command::Execution;
use crate::command::Flow;
use crate::command::ReplyError;
use crate::command::spec::NodeCommand;
use crate::config::Config;
use crate::diagnostics::Diagnostics;
use crate::durability::Durability;
use crate::engine::Disposal;
use crate::engine::blocking::Waiters;
use crate::persistence::Manifest;
use crate::persistence::disk::RealDisk;
use crate::pubsub::Broker;
use crate::pubsub::Notifier;
use crate::recovery::Opening;
use crate::recovery::RecoveryError;
use crate::resp::ReplyWriter;
use crate::routing::Router;
use crate::script::Scripting;
use crate::security::Authenticator;
use crate::server::seating::Seating;
use crate::server::shared_state;
use crate::server::shared_state::Editor;
use crate::store::Registry;
use crate::store::Store;
use crate::store::prediction;
use crate::store::traffic;
use crate::telemetry::Telemetry;
use crate::telemetry::process;
use crate::tls::Tls;

/// What commands about the node tell of and change.
pub struct NodeState {
    /// The configuration that the node started with.
    pub config: Config,
    /// Path of the file that the configuration came from, where it came from one.
    pub config_file: Option<std::path::PathBuf>,
    /// 40 hexadecimal digits, new at every start.
    pub run_id: String,
    /// When the node started.
    pub started: Instant,
    /// The same as seconds since 1970.
    pub started_unix: u64,
    /// Its stores.
    pub registry: Arc<Registry>,
    /// Who is connected.
    pub clients: Arc<Clients>,
    /// Which thread serves whom.
    pub seating: Arc<Seating>,
    /// Limits that may change while the node runs.
    pub settings: Arc<Settings>,
    /// Holds commands back.
    pub pause: Arc<Pause>,
    /// How connections are encrypted.
    pub tls: Arc<Tls>,
    /// Passwords.
    pub authenticator: Arc<Authenticator>,
    /// Measures and tells.
    pub telemetry: Telemetry,
    /// Knows who has subscribed to what.
    pub broker: Arc<Broker>,
    /// Who waits for keys.
    pub waiters: Arc<Waiters>,
    /// Tells of changes to keys.
    pub notifier: Arc<Notifier>,
    /// Frees what was dropped.
    pub disposal: Disposal,
    /// What changes wait for until they are acknowledged.
    pub durability: Arc<Durability>,
    /// Asks the node to stop.
    pub stop: mpsc::Sender<&'static str>,
    /// Scripts and functions.
    pub scripting: Arc<Scripting>,
    /// Knows who has which keys; none: the node stands for itself.
    pub router: Option<Arc<Router>>,
    /// What `INFO` counts.
    pub statistics: Statistics,
    /// Where memory goes.
    pub accounting: Arc<Accounting>,
    /// What operators may ask afterwards or watch live.
    pub diagnostics: Arc<Diagnostics>,
    /// The cluster that the node stands in; none: it stands for itself.
    pub cluster: Option<Arc<Cluster>>,
}

impl NodeState {
    /// Notes what rates and peaks in `INFO` are made from, and lets samples age; to be called about once a second.
    pub fn tick(&self) {
        let mut courtesy = Courtesy::begin();
        let counts = Counts::read(&self.telemetry, &self.clients, &self.registry);
        self.statistics.look(Instant::now(), &counts);
        courtesy.step();
        self.statistics.memory_peak(process::memory().map_or(0, |memory| memory.allocated_bytes));
        courtesy.step();
        prediction::tick(&self.registry);
        courtesy.step();
        traffic::tick(&self.registry, &self.telemetry);
        courtesy.step();
        self.limit_clients();
        for client in self.clients.in_any_order() {
            courtesy.step();
            client.check_output();
        }
    }

    /// Opens the archive below the data folder, with what its manifest tells of, unless that was done before.
    ///
    /// # Errors
    /// There is data that cannot be brought back, or the disk refuses.
    pub fn open_storage(&self, manifest: Option<Manifest>) -> Result<(), RecoveryError> {
        let opening = Opening {
            disk: Arc::new(RealDisk),
            folder: &self.config.node.data_dir,
            registry: &self.registry,
            settings: &self.config.persistence,
            loading: &self.durability.loading,
            telemetry: &self.telemetry,
        };
        self.durability.open(opening, manifest)?;
        self.keep_functions()?;
        // Only now does a change wait for the log before it is acknowledged.
        self.durability.loading.end();
        Ok(())
    }

    /// Brings back the functions that are on disk, and has those kept that are loaded from then on.
    fn keep_functions(&self) -> Result<(), RecoveryError> {
        let Some(storage) = self.durability.storage() else { return Ok(()) };
        let told = |reason: String| RecoveryError::Functions(reason);
        if self.scripting.census().libraries == 0
            && let Some(payload) = storage.functions().map_err(|error| told(error.to_string()))?
        {
            self.scripting.restore_functions(&payload).map_err(|error| told(error.to_string()))?;
        }
        let keeper = Arc::clone(storage);
        let keep = move |payload: &[u8]| keeper.keep_functions(payload).map_err(|error| error.to_string());
        self.scripting.keep_functions_by(Box::new(keep)).map_err(|error| told(error.to_string()))
    }

    /// The stores whose keys and figures the user of a session may see.
    pub fn visible_stores(&self, session: &Session) -> Vec<&Store> {
        self.registry.all().filter(|store| self.authenticator.may_see(session.user.as_ref(), store)).collect()
    }

    /// How many clients wait for keys or replicas.
    pub fn blocked_clients(&self) -> usize {
        let waits = |client: &Arc<Client>| client.parked().is_some_and(|parked| parked.waits_for_replicas());
        self.waiters.len() + self.clients.in_any_order().iter().filter(|client| waits(client)).count()
    }

    /// Lets the limit of all clients together hold as it is set now.
    pub fn limit_clients(&self) {
        self.clients.pool().resolve_memory_limit(self.registry.limit_bytes());
        self.clients.evict();
    }
}

/// Runs `command`.
pub fn run(
    command: NodeCommand,
    call: &Call<'_>,
    session: &mut Session,
    node: &NodeState,
    reply: &mut ReplyWriter,
) -> Result<Execution, ReplyError> {
    let (args, mut flow) = (call.args, Flow::Continue);
    match command {
        _ if shared_state::is_edit(call, node) => flow = shared_state::run(call, session, node, reply)?,
        NodeCommand::Acl(command) => flow = acl::run(command, args, session, node, reply)?,
        NodeCommand::ClientKill => flow = client::kill(args, session, node, reply)?,
        NodeCommand::ClientList => client::list(args, node, reply)?,
        NodeCommand::ClientPause => client::pause(args, node, reply)?,
        NodeCommand::ClientUnblock => client::unblock(args, node, reply)?,
        NodeCommand::ClientUnpause => client::unpause(node, reply),
        NodeCommand::Cluster(command) => cluster::run(command, args, session, node, reply)?,
        NodeCommand::Command => command::all(reply),
        NodeCommand::CommandCount => command::count(reply),
        NodeCommand::CommandDocs => command::docs(args, reply),
        NodeCommand::CommandGetKeys => command::get_keys(args, reply)?,
        NodeCommand::CommandGetKeysAndFlags => command::get_keys_and_flags(args, reply)?,
        NodeCommand::CommandHelp => command::help(reply),
        NodeCommand::CommandInfo => command::info(args, reply),
        NodeCommand::CommandList => command::list(args, reply)?,
        NodeCommand::CommandLogGet => command_log::get(args, node, reply)?,
        NodeCommand::CommandLogLen => command_log::len(args, node, reply)?,
        NodeCommand::CommandLogReset => command_log::reset(args, node, reply)?,
        NodeCommand::ConfigGet => config::get(args, node, reply),
        NodeCommand::ConfigHelp => config::help(reply),
        NodeCommand::ConfigResetStat => config::reset_stat(node, reply),
        NodeCommand::ConfigRewrite => config::rewrite(node)?,
        NodeCommand::ConfigSet => config::set(args, &Editor::of(session), node, reply)?,
        NodeCommand::DebugError => debug::error(args, reply),
        NodeCommand::DebugLoadAof => debug::load_aof(node, reply)?,
        NodeCommand::DebugLog => debug::log(args, reply),
        NodeCommand::DebugPauseCron => debug::pause_cron(args, node, reply),
        NodeCommand::DebugProtocol => debug::protocol(args, reply)?,
        NodeCommand::DebugSetActiveExpire => debug::set_active_expire(args, node, reply),
        NodeCommand::DebugPanic => debug::panic(),
        NodeCommand::DebugSleep => debug::sleep(args, reply)?,
        NodeCommand::Help(container) => help::write(container, reply),
        NodeCommand::HotKeys(command) => hot_keys::run(command, args, node, reply)?,
        NodeCommand::Info => info::info(args, session, node, reply),
        NodeCommand::LatencyDoctor => latency::doctor(node, reply),
        NodeCommand::LatencyGraph => latency::graph(args, node, reply)?,
        NodeCommand::LatencyHistogram => latency::histogram(args, node, reply),
        NodeCommand::LatencyHistory => latency::history(args, node, reply),
        NodeCommand::LatencyLatest => latency::latest(node, reply),
        NodeCommand::LatencyReset => latency::reset(args, node, reply),
        NodeCommand::Lolwut => small::lolwut(args, reply)?,
        NodeCommand::MemoryDoctor => memory::doctor(node, reply),
        NodeCommand::MemoryMallocStats => memory::malloc_stats(reply),
        NodeCommand::MemoryPurge => memory::purge(reply)?,
        NodeCommand::MemoryStats => memory::stats(session, node, reply),
        NodeCommand::Module(command) => modules::run(command, reply)?,
        NodeCommand::Persistence(command) => flow = persistence::run(command, call, session, node, reply)?,
        NodeCommand::Publish => pubsub::publish(Topic::Channel, args, session, &node.broker, reply),
        NodeCommand::PubsubChannels => pubsub::channels(Topic::Channel, args, &node.broker, reply)?,
        NodeCommand::PubsubHelp => pubsub::help(reply),
        NodeCommand::PubsubNumPat => reply.count(node.broker.count_active(Topic::Pattern)),
        NodeCommand::PubsubNumSub => pubsub::numbers(Topic::Channel, args, &node.broker, reply),
        NodeCommand::PubsubShardChannels => pubsub::channels(Topic::Shard, args, &node.broker, reply)?,
        NodeCommand::PubsubShardNumSub => pubsub::numbers(Topic::Shard, args, &node.broker, reply),
        NodeCommand::Replication(command) => flow = replication::run(command, call, session, node, reply)?,
        NodeCommand::Role => small::role(node, reply),
        NodeCommand::SPublish => pubsub::publish(Topic::Shard, args, session, &node.broker, reply),
        NodeCommand::Shutdown => flow = small::shutdown(args, node)?,
        NodeCommand::SlowlogGet => command_log::slow_get(args, node, reply)?,
        NodeCommand::SlowlogLen => command_log::slow_len(node, reply),
        NodeCommand::SlowlogReset => command_log::slow_reset(node, reply),
        NodeCommand::Store(command) => flow = store::run(command, call, session, node, reply)?,
        NodeCommand::Time => small::time(reply),
    }
    Ok(Execution { flow, ..Execution::default() })
}
