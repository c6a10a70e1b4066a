//! Protects a node's existing keys when it changes between standalone and clustered.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use hypercache_admin::NodeState;
use hypercache_admin::config::shared;
use hypercache_cluster::founding::{Contents, Dataset, Inventory};
use hypercache_cluster::map::PartitionId;
use hypercache_cluster::stores::Rules;
use hypercache_cluster::{Cluster, ClusterError, identity};
use hypercache_config as config;
use hypercache_config::Config;
use hypercache_data::keyspace::digest;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::seen::Seen;
use hypercache_persistence::durability::Durability;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_store::clock::unix_millis;
use hypercache_store::{Registry, Store};

use crate::{NodeError, persistence};

/// The number of keys that are read under one hold of a shard's lock.
const KEYS_PER_SCAN: usize = 1024;

/// Refuses to load or write a cluster member's data in a standalone node. It would serve only part of the keys, and its writes
/// would be lost when it rejoined.
pub fn check_standalone(config: &Config, manifest: Option<&Manifest>) -> Result<(), NodeError> {
    let data_dir = &config.node.data_dir;
    let uses_data = !config.cluster.enabled && persistence::is_needed(config, manifest);
    if uses_data
        && identity::is_member(&RealDisk, &data_dir.join(identity::DIRECTORY)).map_err(ClusterError::from)?
    {
        return Err(NodeError::Member(data_dir.clone()));
    }
    Ok(())
}

/// Offers the loaded data to a cluster that may form, and stops the node if joining would discard it.
pub fn offer(state: &NodeState, cluster: &Cluster) {
    let is_configured = |configured: &config::Store| {
        let store = state.registry.find_by_name(&configured.name);
        store.is_some_and(|store| store.group() == configured.group(store.index()))
    };
    cluster.founder().offer(Arc::new(Stores {
        has_configured_layout: state.config.stores.iter().all(is_configured),
        registry: Arc::clone(&state.registry),
        durability: Arc::clone(&state.durability),
        configured: state.config.stores.clone(),
        settings: shared::founding_settings(state),
        default_factor: state.config.cluster.default_replication_factor(),
        default_sharded: state.config.cluster.sharded,
    }));
    let (mut has_refused, stop) = (cluster.founder().has_refused(), state.stop.clone());
    tokio::spawn(async move {
        has_refused.wait_for(|has_refused| *has_refused).await.ok()?;
        // If this fails, the node is already stopping.
        stop.send("cannot join the cluster").await.ok()
    });
}

struct Stores {
    registry: Arc<Registry>,
    durability: Arc<Durability>,
    configured: Vec<config::Store>,
    /// What the node brings to the cluster's settings.
    settings: config::Words,
    /// False if the node has started with the stores of an earlier cluster, and they differ from the configuration.
    has_configured_layout: bool,
    default_factor: u8,
    default_sharded: bool,
}

impl Stores {
    /// A store's settings in the new cluster. A standalone node gives every store factor 1 and leaves it sharded, so a run-time
    /// store with those settings gets the ones it would have if it were created now.
    fn rules_of(&self, store: &Store) -> config::Store {
        let mut rules = config::Store::clone(&store.rules());
        if self.configured.iter().any(|it| it.name == rules.name) || store.replication_factor() > 1 {
            return rules;
        }
        let default =
            self.registry.get(0).filter(|_| config::database::is_numbered(store.index(), &rules.name));
        (rules.replication_factor, rules.sharded) = match default {
            Some(default) => (default.replication_factor(), default.group().is_sharded()),
            None => (self.default_factor, self.default_sharded && rules.sharded),
        };
        rules
    }
}

impl Dataset for Stores {
    fn has_keys(&self) -> bool {
        let now = unix_millis();
        self.registry.all().any(|store| {
            let (mut found, mut next) = (false, Some(0));
            while let Some(from) = next.filter(|_| !found) {
                next = store.keyspace().scan(from, KEYS_PER_SCAN, |entry| found |= !entry.expired(now));
            }
            found
        })
    }

    fn inventory(&self, digests_at: Option<u64>) -> Inventory {
        let (mut stores, mut partitions) = (BTreeMap::new(), BTreeMap::<PartitionId, Contents>::new());
        for store in self.registry.all() {
            let (rules, keyspace) = (self.rules_of(store), store.keyspace());
            let group = rules.group(store.index());
            if self.configured.get(store.index()) != Some(&rules) {
                stores.insert(store.index(), Rules::of(&rules));
            }
            for shard in 0..keyspace.shards() {
                let number = (shard / self.registry.shards_per_partition(group)) as u16;
                let contents = partitions.entry(PartitionId { group, number }).or_default();
                match digests_at {
                    Some(now) => add_digests(contents, store, shard, now),
                    None => contents.keys += keyspace.lock(shard).len() as u64,
                }
            }
        }
        let partitions = partitions.into_iter().filter(|(_, contents)| contents.keys > 0).collect();
        let indexed = self.registry.all().filter(|store| store.has_indexes());
        let search_indexes = indexed.map(|store| (store.index(), store.indexes().to_vec())).collect();
        Inventory { stores, settings: self.settings.clone(), search_indexes, partitions, keep_fullest: false }
    }

    fn set_aside(&self) -> Result<PathBuf, String> {
        let storage = self.durability.storage().ok_or("persistence is disabled")?;
        storage.set_aside().map_err(|error| error.to_string())
    }

    fn prepare(&self) -> Result<(), String> {
        if !self.has_configured_layout {
            return Err("it has the stores of its previous cluster; restart it to found a new one, with its persistent stores configured as before".to_owned());
        }
        for store in self.registry.all() {
            // A store restored from another cluster has that cluster's ID. In a new cluster, the ID is the index.
            if store.assigned_cluster_id().is_some() {
                store.share_as(None);
                self.registry.recorder().map_or(Ok(()), |recorder| recorder.adopt(store, &store.rules()))?;
            }
            let wanted = self.rules_of(store);
            if wanted != *store.rules() {
                let index = store.index().to_string();
                let altered = self.registry.alter(index.as_bytes(), |rules| *rules = wanted);
                altered.map_err(|refusal| format!("store {}: {refusal}", store.name()))?;
            }
        }
        Ok(())
    }
}

/// Adds the keys of a shard that have not expired at `now`.
fn add_digests(contents: &mut Contents, store: &Store, shard: usize, now: UnixMillis) {
    let keyspace = store.keyspace();
    let mut add = |entry: Seen<'_>| {
        if entry.expired(now) {
            return;
        }
        // Loading restarts each session's TTL, so it differs between nodes.
        let deadline = entry.deadline().filter(|_| !keyspace.by_session());
        let mut digest = digest::of_entry(entry, false, now);
        digest.mix(&deadline.unwrap_or(0).to_le_bytes());
        digest.mix(&(store.index() as u64).to_le_bytes());
        contents.keys += 1;
        contents.digest = contents.digest.wrapping_add(digest.short());
    };
    let mut next = Some(keyspace.first_position(shard));
    while let Some(from) = next {
        next = keyspace.lock(shard).scan(from, KEYS_PER_SCAN, &mut add);
    }
}
