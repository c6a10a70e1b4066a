//! Which primary is followed, and by which link. A cluster stores this state in its metadata, and a standalone node
//! stores it in a file.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::{Cluster, NodeId};
use hypercache_command::ReplyError;
use hypercache_config::ServerAddress;
use hypercache_persistence_files::disk::{RealDisk, if_found};
use hypercache_persistence_files::manifest;
use hypercache_store::Store;
use serde::{Deserialize, Serialize};

use crate::follower::Follower;

/// The name of the state among the cluster's settings.
const SETTING: &str = "replicaof";
const FILE: &str = hypercache_persistence_files::layout::REPLICAOF;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);

/// The one database that a link takes from its primary, and the store that receives it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Route {
    pub database: usize,
    /// The store's name.
    pub store: String,
    /// The store's index.
    pub index: usize,
}

/// The state. It is stored as JSON, so a new field needs a default.
#[expect(clippy::struct_excessive_bools, reason = "the stored format has one flag for each fact")]
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct State {
    /// The primary's host and port.
    pub primary: Option<(String, u16)>,
    /// None if all stores follow. It has a meaning only with a `primary`; see `route()`.
    pub route: Option<Route>,
    /// Where the stored form of a route has `primary`. 0.5.0 ignores the route, and would replace all stores.
    pub routed_primary: Option<(String, u16)>,
    /// The function libraries that a link with a route has added, by name. It may replace only these.
    pub libraries: BTreeSet<Vec<u8>>,
    /// Increases with each new link or owner. Only a link with this number may write.
    pub epoch: u32,
    /// The node that has claimed the link.
    pub owner: Option<NodeId>,
    /// The owner can switch to another `primary` without a new epoch.
    pub can_switch: bool,
    /// The old data is deleted, and the primary's data is not completely loaded.
    pub is_loading: bool,
    /// `REPLICAOF NO ONE` waits for the owner.
    pub is_ending: bool,
    /// Why the link has stopped.
    pub error: Option<String>,
    /// The link has stopped because the primary has lost its data.
    pub is_held: bool,
    /// Whether the link is guarded; see `is_guarded`.
    pub guard: Option<bool>,
    /// The operator has asked for the next sync, so it may replace any data.
    pub is_confirmed: bool,
    /// The link may start only if there is no data. Its owner checks for data once clients can no longer write.
    pub needs_empty: bool,
    /// The replication ID of the last sync.
    pub history: Option<String>,
    /// The primary that the operator has left with `REPLICAOF NO ONE`.
    pub cut_over_from: Option<String>,
    /// The node that a Sentinel has made its primary.
    pub promoted: Option<NodeId>,
    /// A Sentinel has named the primary. Redis would have written that primary to its configuration.
    pub is_from_sentinel: bool,
    /// Whether `REPLICAOF ... GUARD` has made the link; see `is_migration`.
    pub migration: Option<bool>,
    /// The primary that `CONFIG REWRITE` has put in the place of `configured`; empty for none.
    pub rewritten: Option<String>,
    /// The member whose configuration has made the link of a cluster.
    pub configured_by: Option<NodeId>,
    /// The `replicaof.address` that was last applied. A restart with the same value must not undo a cut-over.
    pub configured: Option<String>,
    /// The revision of the cluster's settings that this state comes from.
    #[serde(skip)]
    pub revision: u64,
}

impl State {
    pub(super) fn primary(&self) -> Option<ServerAddress> {
        self.primary.clone().map(|(host, port)| ServerAddress { host, port })
    }

    pub(super) fn route(&self) -> Option<&Route> {
        self.route.as_ref().filter(|_| self.primary.is_some())
    }

    pub(super) fn next_epoch(&self) -> u32 {
        self.epoch.wrapping_add(1).max(1)
    }

    /// Whether the link is held if the primary loses its data, unless `replicaof.empty_primary` overrides that.
    pub(super) fn is_guarded(&self) -> bool {
        self.guard.unwrap_or(self.configured.is_some())
    }

    /// Whether the link lasts until a cut-over, which needs current data.
    pub(super) fn is_migration(&self) -> bool {
        let is_configured = || self.primary().map(|it| it.to_string()) == self.configured;
        self.primary.is_some() && self.migration.unwrap_or_else(|| self.is_guarded() && !is_configured())
    }

    /// Whether a node that starts without data needs the state.
    fn outlasts_data(&self) -> bool {
        self.is_migration() || self.rewritten.is_some()
    }

    pub(super) fn of(metadata: &ClusterMetadata) -> Self {
        let Some(entry) = metadata.shared.settings.entries.get(SETTING) else { return Self::default() };
        let state = entry.value.as_deref().and_then(|text| Self::from_json(text.as_bytes()).ok());
        Self { revision: entry.revision, ..state.unwrap_or_default() }
    }

    fn from_json(json: &[u8]) -> serde_json::Result<Self> {
        let mut state: Self = serde_json::from_slice(json)?;
        Ok(Self { primary: state.routed_primary.take().or(state.primary), ..state })
    }

    fn to_json(&self) -> String {
        let mut stored = self.clone();
        stored.routed_primary = stored.primary.take_if(|_| self.route.is_some());
        serde_json::to_string(&stored).expect("the state has only plain fields")
    }

    fn read(directory: &Path) -> io::Result<Self> {
        let path = directory.join(FILE);
        let explain = |error: io::Error| io::Error::other(format!("{}: {error}", path.display()));
        let Some(bytes) = if_found(std::fs::read(&path)).map_err(explain)? else {
            return Ok(Self::default());
        };
        Self::from_json(&bytes).map_err(|error| explain(error.into()))
    }

    fn write(&self, directory: &Path) -> io::Result<()> {
        manifest::replace(&RealDisk, directory, FILE, self.to_json().as_bytes())
    }
}

impl Follower {
    /// Prepares the directory of a stopped node for other data. The node keeps its role.
    ///
    /// # Errors
    /// The state file cannot be read or written.
    pub fn forget_sync(directory: &Path) -> io::Result<()> {
        let old = State::read(directory)?;
        let new = State { is_loading: false, is_held: false, history: None, ..old.clone() };
        if new == old { Ok(()) } else { new.write(directory) }
    }

    /// Whether the newest metadata has no primary, even if this node has not adopted it yet.
    pub fn has_ended_in(&self, cluster: &Cluster) -> bool {
        State::of(&cluster.metadata()).primary.is_none()
    }

    /// Applies the state in the cluster's metadata, unless a newer state is already applied.
    pub fn adopt(&self, metadata: &ClusterMetadata) {
        self.apply(State::of(metadata));
    }

    /// Gives a standalone node its role, which must precede its first client. `has_data` says whether it has persisted data.
    ///
    /// # Errors
    /// The state file cannot be read or written.
    pub fn open(&self, has_data: bool, is_writable: bool) -> io::Result<()> {
        if self.node.cluster.is_some() {
            return Ok(());
        }
        if has_data || is_writable {
            self.open_file(has_data)?;
        }
        self.node
            .telemetry
            .scope(|| self.apply_configured())
            .map(drop)
            .map_err(|it| io::Error::other(it.to_string()))
    }

    /// Reads the state, and writes each change from then on.
    fn open_file(&self, is_persistent: bool) -> io::Result<()> {
        let mut state = State::read(&self.data_dir)?;
        if let Some(route) = &mut state.route {
            // A changed configuration can give the store another index.
            route.index = self.node.registry.find_by_name(&route.store).map_or(route.index, Store::index);
        }
        if is_persistent {
            self.apply(state);
        } else if state.outlasts_data() {
            self.apply(State { is_held: false, ..state });
        }
        *self.file.lock() = Some(is_persistent);
        Ok(())
    }

    /// Writes the state of a standalone node that begins to persist data, and each change from then on.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn create_file(&self) -> io::Result<()> {
        let mut file = self.file.lock();
        let (state, path) = (self.state.lock().clone(), self.data_dir.join(FILE));
        if state != State::default() || path.exists() {
            state.write(&self.data_dir)?;
        }
        *file = Some(true);
        Ok(())
    }

    fn apply(&self, new: State) {
        let mut state = self.state.lock();
        if new.revision < state.revision || new == *state {
            return;
        }
        let following = &self.node.registry.following;
        if new.primary.is_some() {
            following.start(new.epoch, new.route().map(|route| route.index), new.is_loading);
            self.node.waiters.refuse_writers(&self.node.registry);
            self.node.registry.feed.end("this server has become a replica");
        } else {
            following.stop();
        }
        for slot in self.node.registry.slots() {
            slot.follows_alone.store(following.only() == Some(slot.index()), Relaxed);
        }
        self.is_cut_over.store(new.cut_over_from.is_some(), Relaxed);
        *state = new;
        self.changed.notify_all();
    }

    /// Changes the state atomically, unless `change` returns none. Returns the resulting state. `change` may be called
    /// again if another node changed the state first. Blocks.
    pub(super) fn update(
        &self,
        mut change: impl FnMut(&State) -> Option<State>,
    ) -> Result<State, ReplyError> {
        if let Some(cluster) = &self.node.cluster {
            return self.update_cluster(cluster, change);
        }
        let file = self.file.lock();
        let old = self.state.lock().clone();
        let Some(new) = change(&old) else { return Ok(old) };
        let written = match *file {
            Some(is_persistent) if is_persistent || new.outlasts_data() => new.write(&self.data_dir),
            Some(_) => if_found(std::fs::remove_file(self.data_dir.join(FILE))).map(drop),
            None => Ok(()),
        };
        written
            .map_err(|error| ReplyError::with_prefix("MISCONF", format!("cannot write {FILE}: {error}")))?;
        self.apply(new.clone());
        Ok(new)
    }

    fn update_cluster(
        &self,
        cluster: &Cluster,
        mut change: impl FnMut(&State) -> Option<State>,
    ) -> Result<State, ReplyError> {
        let mut state = State::default();
        let update = |metadata: &ClusterMetadata| {
            state = State::of(metadata);
            state = change(&state)?;
            Some(state.to_json())
        };
        let revision = cluster.update_setting(SETTING, COMMIT_TIMEOUT, update).map_err(|error| {
            let text = format!("the change to the replication state is not confirmed: {error}");
            ReplyError::with_prefix("CLUSTERDOWN", text)
        })?;
        if let Some(revision) = revision {
            self.apply(State { revision, ..state.clone() });
        }
        Ok(state)
    }
}
