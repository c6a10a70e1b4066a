//! The parameters of a cluster: commits changes to the metadata, and applies the committed ones to this node.
//!
//! The metadata also has each node's `Source`. A parameter that has changed in a node's configuration no longer takes its
//! override on that node. The other nodes keep it until they restart with their new files.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_cluster::features;
use hypercache_cluster::metadata::shared::settings::{Edit, Settings, Values};
use hypercache_cluster::metadata::{Change, ClusterMetadata, Refused};
use hypercache_cluster::raft::ProposeError;
use hypercache_command::ReplyError;
use hypercache_config::Words;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use serde::{Deserialize, Serialize};

use crate::NodeState;
use crate::budgets::BudgetCheck;
use crate::config::configured::Configured;
use crate::config::databases::{self, ForAll};
use crate::config::known::{Known, Scope};
use crate::config::overrides::{self, Override};
use crate::store::clustered::refusal;

/// How long a change waits for a quorum.
pub(super) const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

const NO_QUORUM: ReplyError = ReplyError::new("CLUSTERDOWN", "settings cannot be changed without a quorum");

/// How far this node has followed the cluster's settings.
#[derive(Debug, Default)]
pub struct State {
    /// Whether the node has had the metadata of a cluster.
    pub(super) has_joined: bool,
    applied: Option<Settings>,
    /// The version of the metadata that `applied` comes from.
    version: u64,
    /// The revision of the settings when the node caught up. Later overrides are newer than its configuration.
    pub(super) start_revision: Option<u64>,
}

/// What the cluster knows of one node's configuration.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(super) struct Source {
    /// The configuration at the node's last start.
    pub configured: Configured,
    /// For each parameter, the last revision of the settings that the configuration has replaced.
    pub replaced: BTreeMap<String, u64>,
}

impl Source {
    /// The name of a node's entry in the settings.
    pub fn entry(node: &str) -> String {
        format!("configuration of {node}")
    }

    pub fn of(node: &str, settings: &Settings) -> Option<Self> {
        serde_json::from_str(settings.entries.get(&Self::entry(node))?.value.as_ref()?).ok()
    }

    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("all keys are strings")
    }

    /// This node's source as of its present configuration.
    pub fn present(node: &NodeState, settings: &Settings, start_revision: Option<u64>) -> Self {
        let configured = Configured::clone(node.overrides.configured());
        let Some(Self { configured: earlier, mut replaced }) = Self::of(&node.config.node.id, settings)
        else {
            return Self { configured, ..Self::default() };
        };
        let changed = configured.parameters.keys().filter(|name| configured.has_changed(&earlier, name));
        replaced.extend(changed.map(|name| (name.clone(), start_revision.unwrap_or(u64::MAX))));
        Self { configured, replaced }
    }

    /// Whether the configuration is newer than the override of this revision.
    pub fn replaces(&self, name: &str, revision: u64) -> bool {
        self.replaced.get(name).is_some_and(|replaced| revision <= *replaced)
    }
}

/// Why a change is not committed.
pub(super) enum Failure {
    Invalid(String),
    Uncommitted(ReplyError),
}

/// Commits parameters and a change to the databases, and waits until all reachable nodes have applied them. Blocks the
/// thread.
pub(super) fn commit(
    node: &NodeState,
    values: &Values,
    change: ForAll<'_>,
    check: &BudgetCheck,
) -> Result<(), Failure> {
    let cluster = node.cluster.as_ref().expect("only a member commits");
    // An entry that is proposed without a quorum may be committed long after its refusal. This one changes nothing.
    let probe = || cluster.change(Change::Govern { term: 0 }, COMMIT_TIMEOUT);
    if !cluster.has_metadata() || matches!(probe(), Err(ProposeError::NoLeader)) {
        return Err(Failure::Uncommitted(NO_QUORUM));
    }
    let deadline = Instant::now() + COMMIT_TIMEOUT;
    loop {
        let metadata = cluster.metadata();
        let mut edit = Edit::new(cluster.me(), None, values.clone());
        for (name, value) in
            edit.values.iter_mut().filter(|_| metadata.feature_level >= features::SAFE_DEFAULTS)
        {
            *value = value.as_ref().map(|value| overrides::seal(&node.config, (name, value)).1);
        }
        databases::add_to(&mut edit, node, &metadata, change).map_err(Failure::Invalid)?;
        let outcome = check.commit((cluster, &node.registry), Change::Configure(edit), COMMIT_TIMEOUT);
        match outcome.map_err(Failure::Invalid)? {
            Err(ProposeError::Refused(Refused::Superseded)) if Instant::now() < deadline => {}
            Err(error) => return Err(Failure::Uncommitted(refusal(error))),
            Ok(version) => {
                // A node that is still loading follows the metadata only later.
                if !has_applied(node, version) {
                    apply_parameters(node, &cluster.metadata().shared.settings);
                }
                return Ok(());
            }
        }
    }
}

/// What a node brings to a new cluster: the overrides that it had while it was standalone, and its source.
pub fn founding_settings(node: &NodeState) -> Words {
    let source = Source { configured: Configured::clone(node.overrides.configured()), ..Source::default() };
    let overrides = node.overrides.values(|it| it.scope() == Some(Scope::Cluster));
    let sealed = overrides.iter().map(|it| overrides::seal(&node.config, it));
    sealed.chain([(Source::entry(&node.config.node.id), source.json())]).collect()
}

/// Applies the stored settings at startup. The stores already have their agreed rules.
pub fn start_from(node: &NodeState, metadata: &ClusterMetadata) {
    node.diagnosis.adopt_rules(metadata);
    apply_parameters(node, &metadata.shared.settings);
    node.redis_replication.follower.adopt(metadata);
}

/// Call it when the metadata has everything that was committed before the node started, and before clients are served.
pub fn note_caught_up(node: &NodeState, metadata: &ClusterMetadata) {
    node.overrides.shared.lock().start_revision = Some(metadata.shared.settings.revision);
}

/// Applies what has changed since the last call. The node's stores must match `metadata`. May block.
pub fn follow(node: &NodeState, metadata: &ClusterMetadata) {
    start_from(node, metadata);
    if let Err(message) = databases::follow(node, &metadata.shared.settings) {
        ConfigWarned { name: "persistence", message: &message }.emit();
    }
    node.registry.eviction.wake();
    let mut state = node.overrides.shared.lock();
    (state.version, state.has_joined) = (metadata.version, true);
}

/// Whether the node has applied the settings of this version of the metadata.
pub fn has_applied(node: &NodeState, version: u64) -> bool {
    node.overrides.shared.lock().version >= version
}

fn apply_parameters(node: &NodeState, settings: &Settings) {
    let mut state = node.overrides.shared.lock();
    if state.applied.as_ref() == Some(settings) {
        return;
    }
    let source = Source::present(node, settings, state.start_revision);
    for known in Known::all().filter(|it| it.scope() == Some(Scope::Cluster) && it.name() == it.canonical()) {
        let name = known.name().to_owned();
        let entry = settings.entries.get(&name).filter(|entry| !source.replaces(&name, entry.revision));
        let entry = entry.and_then(|entry| Some((entry.value.as_ref()?, entry.revision)));
        let present = node.overrides.applied.lock().get(&name).map(|it| it.revision);
        if present == entry.map(|(_, revision)| revision) {
            continue;
        }
        let new = entry.and_then(|(value, revision)| {
            Some(Override { value: overrides::unseal(&node.config, (&name, value))?.1, revision })
        });
        let value =
            new.as_ref().map_or_else(|| node.overrides.configured_value(&name), |it| it.value.clone());
        node.overrides.note(&name, new);
        if let Err(reason) = overrides::apply(node, &[(name.clone(), value)].into()) {
            let message = format!("this node cannot apply the cluster's change to {reason}");
            ConfigWarned { name: &name, message: &message }.emit();
        }
    }
    state.applied = Some(settings.clone());
}
