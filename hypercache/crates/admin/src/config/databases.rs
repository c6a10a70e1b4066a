//! Applies a change to the settings of all numbered databases, on a standalone node or in the cluster metadata.

use hypercache_cluster::features;
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::metadata::shared::settings::{Edit, Settings};
use hypercache_cluster::stores::Rules;
use hypercache_command::error::LOADING;
use hypercache_config as config;
use hypercache_config::{Persistence, PersistenceMode};

use crate::NodeState;
use crate::config::known::{Known, Step};

/// A change that is meant for every numbered database.
pub type ForAll<'a> = &'a dyn Fn(&mut config::Store);

/// The parameters that can be set while persistence is disabled, and apply once it is enabled.
const DORMANT: [&str; 2] = ["appendfsync", "rdbcompression"];

/// The settings that `change` gives a database, if they are valid on this node.
fn changed(node: &NodeState, before: &config::Store, change: ForAll<'_>) -> Result<config::Store, String> {
    let mut after = before.clone();
    after.change_unless_own(change);
    config::check_store(&after).map_err(|reason| format!("store {}: {reason}", after.name))?;
    if begins_to_persist(before, &after) && !node.config.persistence.enabled {
        return Err("persistence is disabled on this node (persistence.enabled is false)".to_owned());
    }
    Ok(after)
}

fn begins_to_persist(before: &config::Store, after: &config::Store) -> bool {
    after.persistence != before.persistence && after.persistence.mode != PersistenceMode::Disabled
}

/// Validates a change on a standalone node, and opens the storage if it is needed. Returns each database's new settings.
pub fn prepare(node: &NodeState, change: ForAll<'_>) -> Result<Vec<config::Store>, String> {
    let (mut all, mut persists) = (Vec::new(), false);
    for before in node.registry.databases().map(|store| store.rules()) {
        let after = changed(node, &before, change)?;
        persists |= begins_to_persist(&before, &after);
        all.push(after);
    }
    if persists {
        // Opening the storage would block until loading has finished.
        if node.durability.loading.is_active() {
            return Err(LOADING.text.into_owned());
        }
        node.open_storage(None).map_err(|error| error.to_string())?;
    }
    Ok(all)
}

/// Adds a change of the databases in `metadata` to an edit.
///
/// # Errors
/// A database would get invalid settings.
pub fn add_to(
    edit: &mut Edit,
    node: &NodeState,
    metadata: &ClusterMetadata,
    change: ForAll<'_>,
) -> Result<(), String> {
    let mut databases = Vec::new();
    for (index, rules) in &metadata.stores {
        if config::database::is_numbered(*index, &rules.name) {
            let before = complete(node, &metadata.shared.settings, rules)?;
            let after = changed(node, &before, change)?;
            if !after.persistence.save_points.0.is_empty() && metadata.feature_level < features::SAFE_DEFAULTS
            {
                return Err(
                    "until every node is upgraded, specify one rule with 1 change, such as \"300 1\"".into(),
                );
            }
            databases.push((rules, Rules::of(&after)));
        }
    }
    for key in databases.iter().flat_map(|(before, after)| after.changes_from(before).into_keys()) {
        let rewrite = edit.databases.entry(key.clone()).or_default();
        for (before, after) in &databases {
            let (Some(old), Some(new)) = (before.get(&key), after.get(&key)) else { continue };
            // The default store is first, so a database that is created meanwhile gets its value.
            if rewrite.entry(old.to_owned()).or_insert_with(|| new.to_owned()) != new {
                edit.exceptions.entry(before.name.clone()).or_default().insert(key.clone(), new.to_owned());
            }
        }
    }
    Ok(())
}

/// Gives this node's databases without persistence the settings that they would get with it.
pub fn follow(node: &NodeState, settings: &Settings) -> Result<(), String> {
    for store in node.registry.databases().filter(|it| it.persistence_mode() == PersistenceMode::Disabled) {
        let dormant = dormant(node, settings)?;
        let altered = node.registry.alter(store.name().as_bytes(), |local| local.persistence = dormant);
        altered.map_err(|refusal| refusal.to_string())?;
    }
    Ok(())
}

/// Parses a database's rules in the cluster metadata.
pub fn complete(node: &NodeState, settings: &Settings, rules: &Rules) -> Result<config::Store, String> {
    let mut store = rules.store()?;
    if store.persistence.mode == PersistenceMode::Disabled {
        store.persistence = dormant(node, settings)?;
    }
    Ok(store)
}

/// The mode `disabled` has no other fields in the metadata, so they come from the configuration and from `CONFIG SET`.
fn dormant(node: &NodeState, settings: &Settings) -> Result<Persistence, String> {
    let mut store = node.config.stores.first().cloned().unwrap_or_default();
    for name in DORMANT {
        if let Some(value) = settings.entries.get(name).and_then(|entry| entry.value.as_ref())
            && let Some(known) = Known::declared(name.as_bytes())
            && let Step::Databases(change) = known.check(node, value)?
        {
            change(&mut store);
        }
    }
    Ok(Persistence { mode: PersistenceMode::Disabled, ..store.persistence })
}
