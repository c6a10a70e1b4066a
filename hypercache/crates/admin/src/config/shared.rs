//! Makes `CONFIG SET` cluster-wide: proposes changes to the cluster metadata, and applies the committed changes.
//!
//! A change cannot wait for Raft inside a transaction, which holds shard locks, or without a quorum. The change then
//! applies to this node immediately and stays pending until `commit_pending` commits it. If another node changes the
//! same parameter first, that change wins. Either way, all nodes end up with the same value.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_cluster::Cluster;
use hypercache_cluster::metadata::shared::settings::{Edit, Settings, Values};
use hypercache_cluster::metadata::{Change, ClusterMetadata, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::NodeState;
use crate::config::derived::{Derived, MAX_MEMORY};
use crate::config::scope::{CLUSTER_WIDE, ClusterWide, Target};
use crate::config::{databases, parameters, scope};

/// How long a change waits for a quorum before it becomes pending.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(3);
/// The time between two attempts to commit pending changes.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The size limit of a value. Only padding can make a valid value this long.
const VALUE_BYTES_MAX: usize = 1024;

/// This node's state of the cluster-wide settings.
#[derive(Debug, Default)]
pub struct SharedSettings {
    /// The values that the configuration gives.
    configured: OnceLock<BTreeMap<&'static str, String>>,
    pub(super) derived: Derived,
    state: Mutex<State>,
    /// Held during a proposal, so that this node's changes are committed in order.
    proposing: Mutex<()>,
    has_pending: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// The settings that the node has applied.
    applied: Settings,
    /// The version of the metadata that `applied` comes from.
    version: u64,
    /// Changes that apply to this node and are not committed yet.
    pending: Values,
}

impl SharedSettings {
    /// Records the current values as the configured values.
    pub fn note_configured(&self, node: &NodeState) {
        self.configured.get_or_init(|| CLUSTER_WIDE.iter().map(|it| (it.name, value_of(node, it))).collect());
    }

    /// The value that the configuration gives a parameter.
    pub(super) fn configured(&self, parameter: &ClusterWide) -> String {
        let derived = self.derived.value().filter(|_| parameter.name == MAX_MEMORY);
        derived.or_else(|| self.configured.get()?.get(parameter.name).cloned()).unwrap_or_default()
    }

    /// Whether the node has applied the settings of this version of the metadata.
    pub fn has_applied(&self, version: u64) -> bool {
        self.state.lock().version >= version
    }
}

fn value_of(node: &NodeState, parameter: &ClusterWide) -> String {
    parameters::find(parameter.name).map(|parameter| parameter.value(node)).unwrap_or_default()
}

/// The cluster-wide part of one command.
pub(super) struct Request<'a> {
    node: &'a NodeState,
    cluster: &'a Cluster,
    values: Values,
}

/// A request that has been proposed, or deferred. The request blocks other changes to this node's settings until it is
/// dropped.
pub(super) struct Submitted<'a> {
    request: Request<'a>,
    /// The version of the metadata that has the change, if it is committed.
    committed: Option<u64>,
    is_deferred: bool,
    state: MutexGuard<'a, State>,
    _proposing: Option<MutexGuard<'a, ()>>,
}

impl<'a> Request<'a> {
    /// Returns none if the change is local: the node is standalone, has no metadata yet, or `values` is empty.
    ///
    /// # Errors
    /// The parameter whose value the cluster cannot use, and the reason.
    pub(super) fn new(node: &'a NodeState, values: Values) -> Result<Option<Self>, (String, String)> {
        let Some(cluster) = node.cluster.as_deref().filter(|_| !values.is_empty()) else { return Ok(None) };
        let metadata = cluster.metadata();
        if !metadata.map.has_formed() {
            return Ok(None);
        }
        let is_too_long = |value: &String| value.len() > VALUE_BYTES_MAX;
        if let Some((name, _)) = values.iter().find(|(_, value)| value.as_ref().is_some_and(is_too_long)) {
            return Err((name.clone(), format!("argument must not be longer than {VALUE_BYTES_MAX} bytes")));
        }
        databases::rewrites(node, &metadata, &values)?;
        Ok(Some(Self { node, cluster, values }))
    }

    /// Proposes the change, unless `is_deferred`, and waits until all reachable nodes have applied it. Blocks the
    /// thread.
    pub(super) fn submit(self, is_deferred: bool) -> Submitted<'a> {
        let shared = &self.node.shared_settings;
        let proposing = (!is_deferred).then(|| shared.proposing.lock());
        let mut committed = None;
        if !is_deferred {
            shared.state.lock().pending.retain(|name, _| !self.values.contains_key(name));
            let deadline = Instant::now() + COMMIT_TIMEOUT;
            committed = loop {
                match propose(self.node, self.cluster, &self.values, None) {
                    Err(ProposeError::Refused(Refused::Superseded)) if Instant::now() < deadline => {}
                    outcome => break outcome.ok(),
                }
            };
        }
        Submitted { request: self, committed, is_deferred, state: shared.state.lock(), _proposing: proposing }
    }
}

impl Submitted<'_> {
    /// Whether the caller has to apply a cluster-wide parameter to this node itself.
    pub(super) fn is_left_to_caller(&self, parameter: &ClusterWide) -> bool {
        // A node that is still loading applies the metadata only later. Its stores cannot change before then.
        self.committed.is_none_or(|version| {
            self.state.version < version && matches!(parameter.target, Target::Setting(_))
        })
    }

    /// Makes a change pending if it is not committed. The caller has applied it to this node.
    pub(super) fn finish(mut self) {
        if self.committed.is_some() {
            return;
        }
        for name in self.request.values.keys().filter(|_| !self.is_deferred) {
            let message = "a quorum is unreachable, so the change applies only to this node for now; it is \
                           committed when the quorum returns, unless this node restarts first";
            ConfigWarned { name, message }.emit();
        }
        self.state.pending.append(&mut self.request.values);
        self.request.node.shared_settings.has_pending.notify_one();
    }
}

fn propose(
    node: &NodeState,
    cluster: &Cluster,
    values: &Values,
    revision: Option<u64>,
) -> Result<u64, ProposeError> {
    let metadata = cluster.metadata();
    // The values were valid for the rules as they were a moment ago.
    let databases = databases::rewrites(node, &metadata, values).map_err(|_| Refused::NoStore)?;
    let edit = Edit { node: cluster.me(), revision, values: values.clone(), databases };
    cluster.change(Change::Configure(edit), COMMIT_TIMEOUT)
}

/// Commits pending changes for as long as the node runs.
pub async fn commit_pending(node: Arc<NodeState>, cluster: Arc<Cluster>) {
    loop {
        node.shared_settings.has_pending.notified().await;
        while !node.shared_settings.state.lock().pending.is_empty() {
            let (node, cluster) = (Arc::clone(&node), Arc::clone(&cluster));
            let attempt = tokio::task::spawn_blocking(move || try_commit_pending(&node, &cluster));
            if !attempt.await.unwrap_or(false) {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

fn try_commit_pending(node: &NodeState, cluster: &Cluster) -> bool {
    if !cluster.view().may_serve_at(Instant::now()) {
        return false;
    }
    let shared = &node.shared_settings;
    let _proposing = shared.proposing.lock();
    let (values, revision) = {
        let state = shared.state.lock();
        (state.pending.clone(), state.applied.revision)
    };
    // The proposal is refused if the revision is outdated, so it cannot overwrite a change that this node has not seen.
    let is_committed = values.is_empty() || propose(node, cluster, &values, Some(revision)).is_ok();
    if is_committed {
        shared.state.lock().pending.retain(|name, value| values.get(name) != Some(&*value));
    }
    is_committed
}

/// Applies the stored settings at startup. The stores already have their agreed rules.
pub fn start_from(node: &NodeState, metadata: &ClusterMetadata) {
    node.diagnosis.adopt_rules(metadata);
    let mut settings = metadata.shared.settings.clone();
    let is_setting = |it: &ClusterWide| matches!(it.target, Target::Setting(_));
    settings.entries.retain(|name, _| scope::find(name.as_bytes()).is_some_and(is_setting));
    apply_settings(node, &mut node.shared_settings.state.lock(), settings);
    node.redis_replication.follower.adopt(metadata);
}

/// Applies what has changed since the last call. The node's stores must match `metadata`. May block.
pub fn follow(node: &NodeState, metadata: &ClusterMetadata) {
    node.diagnosis.adopt_rules(metadata);
    let rules = {
        let mut state = node.shared_settings.state.lock();
        state.version = metadata.version;
        apply_settings(node, &mut state, metadata.shared.settings.clone())
    };
    node.redis_replication.follower.adopt(metadata);
    for parameter in rules {
        if let Err(message) = databases::reset(node, metadata, parameter.target) {
            not_applied(parameter, &message);
        }
    }
}

/// Applies the changed parameters. Parameters that map to store settings are not applied, but returned.
fn apply_settings(node: &NodeState, state: &mut State, settings: Settings) -> Vec<&'static ClusterWide> {
    let (me, mut rules) = (node.cluster.as_ref().map(|cluster| cluster.me()), Vec::new());
    for parameter in CLUSTER_WIDE.iter() {
        let entry = settings.entries.get(parameter.name);
        // A pending change is newer than any change that this node has proposed.
        let is_replaced = state.pending.contains_key(parameter.name) && entry.map(|entry| entry.node) == me;
        if is_replaced || entry == state.applied.entries.get(parameter.name) {
            continue;
        }
        state.pending.remove(parameter.name);
        match parameters::find(parameter.name) {
            Some(found) if matches!(parameter.target, Target::Setting(_)) => {
                let value = entry.and_then(|entry| entry.value.clone());
                if parameter.name == MAX_MEMORY {
                    node.shared_settings.derived.note_override(value.is_some());
                }
                match found.check(node, &value.unwrap_or_else(|| node.shared_settings.configured(parameter)))
                {
                    Ok(apply) => apply(),
                    Err(message) => not_applied(parameter, &message),
                }
            }
            _ => rules.push(parameter),
        }
    }
    state.applied = settings;
    rules
}

fn not_applied(parameter: &ClusterWide, reason: &str) {
    let message = format!("this node cannot apply the cluster's change to {}: {reason}", parameter.name);
    ConfigWarned { name: parameter.name, message: &message }.emit();
}

/// A configuration key whose value the cluster overrides.
pub struct Overridden {
    pub key: &'static str,
    /// The parameter that overrides it.
    pub name: &'static str,
    /// The parameter's value in the configuration.
    pub configured: String,
    /// The parameter's value in the cluster.
    pub current: String,
}

/// The keys whose value differs from a setting that the node has applied.
pub fn overridden(node: &NodeState) -> Vec<Overridden> {
    let state = node.shared_settings.state.lock();
    let differing = CLUSTER_WIDE.iter().filter_map(|parameter| {
        let Target::Setting(Some(key)) = parameter.target else { return None };
        state.applied.entries.get(parameter.name)?.value.as_ref()?;
        let (configured, current) = (node.shared_settings.configured(parameter), value_of(node, parameter));
        let name = parameter.name;
        (configured != current).then_some(Overridden { key, name, configured, current })
    });
    differing.collect()
}

/// The parameters that `CONFIG SET` has changed, without secrets and the settings of the numbered databases.
pub fn changed(node: &NodeState) -> BTreeMap<String, String> {
    let state = node.shared_settings.state.lock();
    let is_setting = |name: &str| {
        scope::find(name.as_bytes()).is_some_and(|it| matches!(it.target, Target::Setting(_)))
            && parameters::find(name).is_some_and(|it| !it.is_secret)
    };
    let entries = state.applied.entries.iter().filter(|(name, _)| is_setting(name));
    entries.filter_map(|(name, entry)| Some((name.clone(), entry.value.clone()?))).collect()
}
