//! Follows a Redis or Valkey primary.
//!
//! `state` is what all nodes agree on. The `supervisor` thread of one node claims the `link`, which loads the primary's
//! `snapshot` and passes its stream to the `applier`.

mod applier;
mod backoff;
mod guard;
mod lag;
mod link;
mod problem;
mod scratch;
mod sentinel;
mod snapshot;
mod state;
mod status;
mod supervisor;
mod transitions;
mod wire;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::{Duration, Instant};

pub use guard::is_loss;
use hypercache_cluster::{NodeId, features};
use hypercache_cluster_routing::local::LocalClients;
use hypercache_command::ReplyError;
use hypercache_config::{Config, ReplicaOf, ServerAddress};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::redis_replication::LinkReleased;
use hypercache_tls::client::Credentials;
use parking_lot::{Condvar, Mutex};
pub use sentinel::Order;
pub use state::Route;
pub use status::{Phase, Status, StatusQuery};
pub use supervisor::Supervisor;

use crate::Dependencies;
use crate::follower::state::State;
use crate::resp_client::Server;

/// How long `REPLICAOF NO ONE` waits for the link's owner to apply the commands that it has received.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(6);

/// A node's role as a replica.
pub struct Follower {
    node: Dependencies,
    local: Arc<LocalClients>,
    name: String,
    /// The port that the primary shows for this replica.
    port: u16,
    data_dir: PathBuf,
    /// The `replicaof` section, as `CONFIG SET` has changed it.
    pub settings: Mutex<ReplicaOf>,
    /// The state that this node has applied.
    state: Mutex<State>,
    changed: Condvar,
    /// Held while a standalone node changes the state. Says whether the node persists data, or is none if it cannot
    /// write the state file.
    file: Mutex<Option<bool>>,
    status: Mutex<Status>,
    /// Mirrors `State::cut_over_from`, for `PING`.
    is_cut_over: AtomicBool,
    /// Counts `REPLICAOF` commands, so that a pending order yields to a later command.
    commands: AtomicU64,
    /// Held during an attempt to carry out an order.
    obeying: Mutex<()>,
    is_stopping: AtomicBool,
}

/// What `INFO` and `ROLE` show of a replica.
#[derive(Debug)]
pub struct Report {
    /// The primary.
    pub primary: ServerAddress,
    /// The link, as its owner has last reported it.
    pub status: Status,
    /// The name of the node that owns the link.
    pub owner: Option<String>,
    /// `replica-priority`.
    pub priority: u32,
    /// `replica-announced`.
    pub is_announced: bool,
    /// Whether the stores have all of the primary's data, as of some time, and the link can keep them current.
    pub is_complete: bool,
}

impl Follower {
    pub(super) fn new(config: &Config, node: Dependencies, local: Arc<LocalClients>) -> Self {
        let (mut settings, tls) = (config.replicaof.clone(), &config.security.tls);
        settings.ca_cert_file = settings.ca_cert_file.or_else(|| tls.ca_cert_file.clone());
        if settings.cert_file.is_none() {
            (settings.cert_file, settings.key_file) = (tls.cert_file.clone(), tls.key_file.clone());
        }
        Self {
            node,
            local,
            name: config.node.id.clone(),
            port: config.network.resp_addr.port(),
            data_dir: config.node.data_dir.clone(),
            settings: Mutex::new(settings),
            state: Mutex::default(),
            changed: Condvar::new(),
            file: Mutex::default(),
            status: Mutex::default(),
            is_cut_over: AtomicBool::new(false),
            commands: AtomicU64::new(0),
            obeying: Mutex::default(),
            is_stopping: AtomicBool::new(false),
        }
    }

    fn me(&self) -> NodeId {
        self.node.cluster.as_ref().map_or(NodeId(0), |cluster| cluster.me())
    }

    /// Makes the supervisor reconsider a held link.
    pub fn note_settings_changed(&self) {
        let _state = self.state.lock();
        self.changed.notify_all();
    }

    /// The primary, if all stores follow one.
    pub fn primary(&self) -> Option<ServerAddress> {
        self.state.lock().primary().filter(|_| self.node.registry.following.covers_all())
    }

    /// The route, if only one store follows a primary.
    pub fn route(&self) -> Option<Route> {
        self.state.lock().route().cloned()
    }

    /// Returns none if there is no primary.
    pub fn report(&self) -> Option<Report> {
        let state = self.state.lock().clone();
        let (primary, mut status) = (state.primary()?, self.status.lock().clone());
        if status.epoch != state.epoch {
            status = Status::default();
        }
        if status.primary.as_ref().is_some_and(|used| *used != primary.to_string()) {
            (status.phase, status.error, status.lag) = (Phase::Connect, None, None);
        }
        if let Some(error) = state.error.clone() {
            status.phase = if state.is_held { Phase::Held } else { Phase::Stopped };
            status.error = Some(error);
        }
        let is_complete = status.id.is_some() && !state.is_loading && state.error.is_none();
        let (owner, settings) = (self.owner_name(&state), self.settings.lock());
        let (priority, is_announced) = (settings.priority, settings.announced);
        Some(Report { primary, status, owner, priority, is_announced, is_complete })
    }

    /// As `report`, but only on the node that owns the link.
    pub fn own_report(&self) -> Option<Report> {
        self.report().filter(|report| report.owner.as_ref() == Some(&self.name))
    }

    fn owner_name(&self, state: &State) -> Option<String> {
        let owner = state.owner?;
        match &self.node.cluster {
            None => Some(self.name.clone()),
            Some(cluster) => cluster.view().map().members.get(&owner).map(|member| member.name.clone()),
        }
    }

    /// Follows a primary, whose data replaces that of the route's store, or of all stores. Returns false if that primary
    /// is already followed. With `guard`, only the first sync may empty the stores. May block.
    ///
    /// # Errors
    /// Another link is in the way, or the change cannot be committed.
    pub fn follow(
        &self,
        primary: &ServerAddress,
        guard: bool,
        route: Option<&Route>,
    ) -> Result<bool, ReplyError> {
        self.check_ready()?;
        let level = self.node.cluster.as_ref().map(|cluster| cluster.metadata().feature_level);
        if route.is_some() && level.is_some_and(|level| level < features::SAFE_DEFAULTS) {
            // An older node would ignore the route, and replace all stores.
            return Err(ReplyError::err("INTO needs every node to be upgraded"));
        }
        self.commands.fetch_add(1, Relaxed);
        let mut result = Ok(true);
        self.update(|state| {
            let new = state.after_routed_command(primary, guard, route).map_err(ReplyError::text);
            result = new.clone().map(|_| !state.is_linked_to(primary));
            new.ok().filter(|new| new != state)
        })?;
        result
    }

    fn check_ready(&self) -> Result<(), ReplyError> {
        if self.node.cluster.as_ref().is_some_and(|cluster| !cluster.has_metadata()) {
            return Err(ReplyError::new("TRYAGAIN", "the cluster is not ready yet"));
        }
        Ok(())
    }

    /// Applies the commands that the link has received, ends the link, and accepts writes again. Blocks.
    ///
    /// # Errors
    /// Data may be missing and `is_forced` is false, or the change cannot be committed.
    pub fn release(&self, is_forced: bool) -> Result<(), ReplyError> {
        let state = self.state.lock().clone();
        let is_down = self.report().is_some_and(|report| report.status.phase != Phase::Connected);
        let reason = match () {
            () if is_forced || state.primary.is_none() => None,
            () if state.is_loading => Some("the full sync has not finished"),
            () if state.is_held => None,
            () if state.error.is_some() => Some("the link has stopped"),
            () => (is_down && state.is_migration() && state.history.is_some()).then_some("the link is down"),
        };
        match reason {
            Some(reason) => Err(ReplyError::text(format!(
                "{reason}, so data may be missing; see INFO replication. To accept writes anyway, send REPLICAOF NO \
                 ONE FORCE"
            ))),
            None => self.end_link(None, is_forced),
        }
    }

    /// Makes the present role of a standalone node outlast restarts, until `replicaof.address` changes. Blocks.
    ///
    /// # Errors
    /// The state file cannot be written.
    pub fn rewrite(&self) -> Result<(), ReplyError> {
        let is_standalone = self.node.cluster.is_none();
        let keep = |state: &State| {
            let primary = state.primary().filter(|_| state.route().is_none()).map(|it| it.to_string());
            let rewritten = (primary != state.configured).then(|| primary.unwrap_or_default());
            Some(State { rewritten, ..state.clone() }).filter(|new| new != state)
        };
        if is_standalone { self.update(keep).map(drop) } else { Ok(()) }
    }

    /// Cancels a Sentinel's pending order. Returns whether `release` has anything to do.
    pub fn cancel_orders(&self) -> bool {
        self.commands.fetch_add(1, Relaxed);
        let state = self.state.lock();
        state.primary.is_some() || state.promoted.is_some()
    }

    /// `promoted` is the node that a Sentinel has chosen, or none for a cut-over.
    fn end_link(&self, promoted: Option<NodeId>, is_forced: bool) -> Result<(), ReplyError> {
        let mut was_following = false;
        let state = self.update(|state| {
            was_following = state.primary.is_some();
            let is_change = was_following || state.promoted.is_some() && state.promoted != promoted;
            is_change.then(|| State { is_ending: was_following, promoted, ..state.clone() })
        })?;
        if !was_following {
            return Ok(());
        }
        let is_up = |owner| self.node.cluster.as_ref().is_none_or(|it| it.view().map().is_live(owner));
        if state.error.is_none() && state.owner.is_some_and(is_up) {
            let deadline = Instant::now() + HANDOVER_TIMEOUT;
            self.changed.wait_while_until(&mut self.state.lock(), |now| now.is_ending, deadline);
        }
        let state = self.finish_release()?;
        if let Some(cluster) = &self.node.cluster {
            // The owner may have committed the change, in which case this node has not waited for the other nodes yet.
            let version = cluster.metadata().version;
            cluster.await_members(version, HANDOVER_TIMEOUT);
        }
        let error = state.error.filter(|_| !state.is_held);
        let reason = error.or_else(|| state.is_loading.then(|| "the full sync had not finished".to_owned()));
        reason.filter(|_| !is_forced).map_or(Ok(()), |reason| {
            Err(ReplyError::text(format!(
                "replication has ended and writes are accepted, but data is missing: {reason}"
            )))
        })
    }

    /// The second step of `release`.
    fn finish_release(&self) -> Result<State, ReplyError> {
        let (mut released, is_unguarded) = (None, self.is_unguarded());
        let state = self.update(|state| {
            released = state.primary().filter(|_| state.is_ending);
            let is_cut_over = state.promoted.is_none();
            // As in Redis, the next start applies the configuration again.
            let is_forgotten = is_cut_over && is_unguarded && !state.is_migration();
            released.is_some().then(|| State {
                primary: None,
                owner: None,
                is_ending: false,
                is_confirmed: false,
                cut_over_from: state
                    .primary()
                    .filter(|_| is_cut_over && !is_forgotten)
                    .map(|it| it.to_string()),
                rewritten: state
                    .rewritten
                    .clone()
                    .or_else(|| state.configured.clone().filter(|_| is_forgotten)),
                ..state.clone()
            })
        })?;
        if let Some(primary) = released {
            LinkReleased { primary: &primary.to_string() }.emit();
        }
        Ok(state)
    }

    /// How to connect to another server: with TLS if `tls-replication` says so, and without credentials.
    ///
    /// # Errors
    /// A TLS file cannot be used.
    pub fn server(&self, address: ServerAddress) -> Result<Server, String> {
        let settings = self.settings.lock().clone();
        let credentials = Credentials {
            // As in Redis, a certificate from a private CA is accepted whatever host name it has.
            any_name: settings.ca_cert_file.is_some(),
            ca_cert_files: settings.ca_cert_file.into_iter().collect(),
            identity: settings.cert_file.zip(settings.key_file),
        };
        let advice =
            if credentials.ca_cert_files.is_empty() { " (see --replicaof-ca-cert-file)" } else { "" };
        let tls = settings
            .tls
            .then(|| credentials.client())
            .transpose()
            .map_err(|error| format!("{error}{advice}"))?;
        Ok(Server { address, tls, user: Vec::new(), password: None })
    }
}
