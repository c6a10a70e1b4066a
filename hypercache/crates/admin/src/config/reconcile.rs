//! Brings the changes in a member's configuration to its cluster, once after each start.

use std::collections::BTreeMap;

use hypercache_cluster::metadata::shared::settings::{Edit, Values};
use hypercache_cluster::metadata::{Change, ClusterMetadata};
use hypercache_cluster::{Cluster, features};
use hypercache_config as config;
use hypercache_config::{Eviction, PLACEMENT_KEYS, Words};
use hypercache_security::seal;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;

use crate::NodeState;
use crate::budgets::BudgetCheck;
use crate::config::configured::words_of;
use crate::config::known::Known;
use crate::config::shared::{self, COMMIT_TIMEOUT, Failure, Source};
use crate::config::{databases, overrides};
use crate::store::{Operation, clustered};

/// A configured store, and its settings that have changed in the file and differ from the cluster's.
struct Difference<'a> {
    configured: &'a config::Store,
    /// None if the store is new.
    current: Option<config::Store>,
    changes: Words,
}

fn differences<'a>(node: &'a NodeState, metadata: &ClusterMetadata) -> Result<Vec<Difference<'a>>, String> {
    let (source, mut all) = (Source::of(&node.config.node.id, &metadata.shared.settings), Vec::new());
    for configured in &node.config.stores {
        let name = &configured.name;
        let earlier = source.as_ref().map_or(Ok(None), |source| source.configured.store(name))?;
        let Some(current) = metadata.stores.values().find(|store| store.name == *name) else {
            let was_founded =
                source.is_none() && metadata.founded_on.stores.iter().any(|it| it.name == *name);
            // Otherwise `STORE DROP` has removed it.
            if earlier.is_none() && !was_founded {
                all.push(Difference { configured, current: None, changes: configured.words() });
            }
            continue;
        };
        let current = databases::complete(node, &metadata.shared.settings, current)?;
        let mut changes = configured.words_unlike(&current);
        // Nothing has changed in a file that the cluster sees for the first time.
        let in_file =
            source.as_ref().map(|_| earlier.map_or(configured.words(), |it| configured.words_unlike(&it)));
        changes.retain(|key, _| in_file.as_ref().is_some_and(|it| it.contains_key(key)));
        let cluster = &node.config.cluster;
        if cluster.replication_factor.is_none()
            && configured.replication_factor == cluster.default_replication_factor()
            && usize::from(current.replication_factor) > cluster.expect
        {
            // `cluster.expect` limits only the default of a new cluster. Lowering it removes no replica.
            changes.remove("replication_factor");
        }
        if !changes.is_empty() {
            all.push(Difference { configured, current: Some(current), changes });
        }
    }
    Ok(all)
}

/// Refuses a change in the configuration that a cluster can never apply.
///
/// # Errors
/// A store would switch to or from session eviction, or get invalid settings.
pub fn check(node: &NodeState, metadata: &ClusterMetadata) -> Result<(), String> {
    for Difference { configured, current, changes } in differences(node, metadata)? {
        let Some(current) = current else { continue };
        let (name, after) = (&configured.name, current.with_words(&changes)?);
        if (current.eviction == Eviction::Session) != (after.eviction == Eviction::Session) {
            return Err(format!(
                "store {name} of a cluster cannot switch to or from session eviction; restore its setting, and \
                 configure a store with another name"
            ));
        }
        config::check_store(&after).map_err(|reason| format!("store {name}: {reason}"))?;
    }
    Ok(())
}

/// Commits the changes, and the node's source. Returns whether it has finished; if not, call it again later. Blocks the
/// thread.
///
/// # Errors
/// The cluster has refused a change, or has no quorum.
pub fn run(node: &NodeState, cluster: &Cluster) -> Result<bool, String> {
    let metadata = cluster.metadata();
    if Source::of(&node.config.node.id, &metadata.shared.settings).is_none() {
        warn_of_first_differences(node, &metadata)?;
    }
    let (mut stores, mut applied) = (node.overrides.configured().stores.clone(), Ok(()));
    for mut difference in differences(node, &metadata)? {
        let Err(reason) = apply(node, cluster, &mut difference) else { continue };
        let Difference { configured, current, changes } = difference;
        // The source lacks only what is refused. A retry that repeated the rest could undo a later command.
        stores.remove(&configured.name);
        if let Some(current) = current {
            let mut kept = current.words();
            kept.retain(|key, _| changes.contains_key(key));
            stores.insert(configured.name.clone(), words_of(&configured.with_words(&kept)?));
        }
        applied = applied.and(Err(format!("store {}: {reason}", configured.name)));
    }
    commit_source(node, cluster, stores)?;
    if node.overrides.stored.get().is_some_and(|stored| stored.lock().is_some()) {
        // The cluster now has what the node had stored while it was standalone.
        let _changing = node.overrides.begin_change().map_err(|refusal| refusal.to_string())?;
        overrides::store_or_warn(node);
    }
    // Passwords cannot be encrypted before then.
    applied.map(|()| metadata.feature_level >= features::SAFE_DEFAULTS)
}

/// After a failure, `difference` has the changes that remain.
fn apply(node: &NodeState, cluster: &Cluster, difference: &mut Difference<'_>) -> Result<(), String> {
    let Difference { configured, current, changes } = difference;
    if let Some(current) = current.as_ref().filter(|it| it.name == node.config.stores[0].name) {
        // Unlike `STORE ALTER default`, the file is about all numbered databases.
        let mut settings = changes.clone();
        let placement = settings.extract_if(.., |key, _| PLACEMENT_KEYS.contains(&key.as_str())).collect();
        if !settings.is_empty() {
            let after = current.with_words(&settings)?;
            let inherit = |store: &mut config::Store| store.inherit(current, &after);
            let committed = shared::commit(node, &Values::new(), &inherit, &BudgetCheck::default());
            committed.map_err(|failure| match failure {
                Failure::Invalid(reason) => reason,
                Failure::Uncommitted(reply) => reply.text.into_owned(),
            })?;
        }
        *changes = placement;
    } else if !changes.contains_key("persistence.mode")
        && configured.persistence.mode == config::PersistenceMode::Disabled
    {
        // The metadata does not have the other settings of the mode `disabled`.
        changes.retain(|key, _| !key.starts_with("persistence."));
    }
    if changes.is_empty() {
        return Ok(());
    }
    let mut options = current.as_ref().unwrap_or(configured).with_words(changes)?.options(changes);
    let position = node.config.stores.iter().position(|it| it.name == configured.name);
    if let Some(index) =
        position.filter(|at| current.is_none() && !cluster.metadata().stores.contains_key(at))
    {
        options.extend(["INDEX".to_owned(), index.to_string()]);
    }
    let operation = if current.is_some() { Operation::Alter } else { Operation::Create };
    clustered::configure(node, cluster, (operation, &configured.name), &options)
        .map_err(|it| it.text.into_owned())
}

/// A node that joins a cluster, or is upgraded, adopts the cluster's stores.
fn warn_of_first_differences(node: &NodeState, metadata: &ClusterMetadata) -> Result<(), String> {
    for configured in &node.config.stores {
        let Some(current) = metadata.stores.values().find(|it| it.name == configured.name) else { continue };
        let current = databases::complete(node, &metadata.shared.settings, current)?;
        let options = current.options(&current.words_unlike(configured));
        if !options.is_empty() {
            let message = format!(
                "store {} keeps {}, as in the cluster; this node applies only later changes of its configuration",
                current.name,
                options.join(" ")
            );
            ConfigWarned { name: "stores", message: &message }.emit();
        }
    }
    Ok(())
}

/// Records the node's configuration, with the `stores` that the cluster has taken from it. Also ends the overrides that no
/// member takes any more, and encrypts passwords with the present cluster secret.
fn commit_source(node: &NodeState, cluster: &Cluster, stores: BTreeMap<String, Words>) -> Result<(), String> {
    let (metadata, id) = (cluster.metadata(), &node.config.node.id);
    let (settings, start_revision) = (&metadata.shared.settings, node.overrides.shared.lock().start_revision);
    let (earlier, mut source) = (Source::of(id, settings), Source::present(node, settings, start_revision));
    source.configured.stores = stores;
    let others = metadata.map.members.values().filter(|member| member.name != *id);
    let sources = Vec::from_iter(others.map(|it| Source::of(&it.name, settings).unwrap_or_default()));
    let mut values = Values::new();
    for (name, entry) in &settings.entries {
        let Some(value) = &entry.value else { continue };
        if sources.iter().chain([&source]).all(|it| it.replaces(name, entry.revision)) {
            values.insert(name.clone(), None);
        } else if Known::declared(name.as_bytes()).is_some_and(|it| it.is_secret())
            && metadata.feature_level >= features::SAFE_DEFAULTS
            && !seal::is_current(&node.config, value)
            && let Ok(clear) = seal::unseal(&node.config, value)
        {
            values.insert(name.clone(), Some(seal::seal(&node.config, &clear)));
        }
    }
    // Only the changes that depend on other entries need the revision.
    let revision = (!values.is_empty()).then_some(settings.revision);
    values.extend((earlier.as_ref() != Some(&source)).then(|| (Source::entry(id), Some(source.json()))));
    if values.is_empty() {
        return Ok(());
    }
    let change = Change::Configure(Edit::new(cluster.me(), revision, values));
    cluster.change(change, COMMIT_TIMEOUT).map(drop).map_err(|error| error.to_string())
}
