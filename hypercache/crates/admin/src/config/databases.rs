//! The cluster-wide parameters that map to settings of the numbered databases: eviction, value compression and
//! persistence.

use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::metadata::shared::settings::{Rewrites, Settings, Values};
use hypercache_cluster::stores::Rules;
use hypercache_config as config;
use hypercache_config::{
    Eviction, NO_EVICT_PREFIXES_KEY, Persistence, PersistenceMode, VALUE_COMPRESSION_KEY,
};

use crate::NodeState;
use crate::config::parameter::Change;
use crate::config::scope::Target;
use crate::config::values::word_of;
use crate::config::{eviction, parameters, persistence, scope};

/// The parameters that can be set while persistence is disabled, and apply once it is enabled.
const DORMANT: [&str; 2] = ["appendfsync", "rdbcompression"];

/// Computes how `values` change the store settings in the cluster metadata.
///
/// # Errors
/// The parameter and the reason, if a database would get invalid settings.
pub fn rewrites(
    node: &NodeState,
    metadata: &ClusterMetadata,
    values: &Values,
) -> Result<Rewrites, (String, String)> {
    let changes: Vec<(&str, &str, &str)> = values
        .iter()
        .filter_map(|(name, value)| {
            let key = match scope::find(name.as_bytes())?.target {
                Target::Setting(_) => return None,
                Target::Eviction => "eviction",
                Target::NoEvictPrefixes => NO_EVICT_PREFIXES_KEY,
                Target::ValueCompression => VALUE_COMPRESSION_KEY,
                Target::Persistence => "persistence",
            };
            Some((key, name.as_str(), value.as_deref()?))
        })
        .collect();
    let mut rewrites = Rewrites::new();
    let Some((_, first, _)) = changes.first() else { return Ok(rewrites) };
    let failed = |reason: String| ((*first).to_owned(), reason);
    let is_database = |(index, store): &(&usize, &Rules)| config::database::is_numbered(**index, &store.name);
    for (_, before) in metadata.stores.iter().filter(is_database) {
        let mut store = before.store().map_err(failed)?;
        store.persistence = effective(node, &metadata.shared.settings, store.persistence);
        for (key, name, value) in &changes {
            if *key == "persistence" {
                change_persistence(&mut store.persistence, name, value).map_err(failed)?;
            } else if *key == VALUE_COMPRESSION_KEY {
                store.value_compression = word_of(value).map_err(failed)?;
            } else if *key == NO_EVICT_PREFIXES_KEY {
                store.no_evict_prefixes = value.parse().map_err(failed)?;
            } else if store.eviction != Eviction::Session {
                store.eviction = eviction::parse_policy(value).map_err(failed)?;
            }
        }
        config::check_store(&store).map_err(failed)?;
        let after = Rules::of(&store);
        for (key, name, _) in &changes {
            let (Some(old), Some(new)) = (before.get(key), after.get(key)) else { continue };
            let persists = *key == "persistence" && store.persistence.mode != PersistenceMode::Disabled;
            if persists && old != new && !node.config.persistence.enabled {
                return Err(((*name).to_owned(), persistence::DISABLED.to_owned()));
            }
            rewrites.entry((*key).to_owned()).or_default().insert(old.to_owned(), new.to_owned());
        }
    }
    Ok(rewrites)
}

/// Resets a setting of this node's databases to its value in the cluster metadata, discarding any local override.
pub fn reset(node: &NodeState, metadata: &ClusterMetadata, target: Target) -> Result<(), String> {
    for store in node.registry.databases() {
        let Some(agreed) = metadata.stores.get(&store.index()) else { continue };
        let agreed = agreed.store()?;
        let altered = node.registry.alter(store.index().to_string().as_bytes(), |local| match target {
            Target::Eviction => local.eviction = agreed.eviction,
            Target::NoEvictPrefixes => local.no_evict_prefixes = agreed.no_evict_prefixes,
            Target::ValueCompression => local.value_compression = agreed.value_compression,
            Target::Persistence | Target::Setting(_) => {
                local.persistence = effective(node, &metadata.shared.settings, agreed.persistence);
            }
        });
        altered.map_err(|refusal| refusal.to_string())?;
    }
    node.registry.eviction.wake();
    Ok(())
}

/// Completes a persistence setting that comes from the cluster metadata. The mode `disabled` has no other fields there,
/// so those fields come from the configuration and the cluster-wide settings.
fn effective(node: &NodeState, settings: &Settings, agreed: Persistence) -> Persistence {
    let Some(default) = node.config.stores.first().filter(|_| agreed.mode == PersistenceMode::Disabled)
    else {
        return agreed;
    };
    let mut persistence = Persistence { mode: agreed.mode, ..default.persistence.clone() };
    for name in DORMANT {
        if let Some(value) = settings.entries.get(name).and_then(|entry| entry.value.as_ref()) {
            // The proposing node has validated the value.
            drop(change_persistence(&mut persistence, name, value));
        }
    }
    persistence
}

fn change_persistence(persistence: &mut Persistence, name: &str, value: &str) -> Result<(), String> {
    if let Some(Change::Persistence(parse)) = parameters::find(name).map(|parameter| parameter.change) {
        parse(value)?(persistence);
    }
    Ok(())
}
