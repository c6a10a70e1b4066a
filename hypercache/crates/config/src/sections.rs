//! The declarations of all settings, with one file per section. `setting::declare` describes the syntax.

pub mod backup;
pub mod cache;
pub mod cluster;
pub mod network;
pub mod node;
pub mod persistence;
pub mod replicaof;
pub mod scripts;
pub mod search;
pub mod security;
pub mod stores;
pub mod telemetry;

use crate::file::Stores;
use crate::sections::backup::{Backup, BackupSection};
use crate::sections::cache::CacheSection;
use crate::sections::cluster::ClusterSection;
use crate::sections::network::NetworkSection;
use crate::sections::node::NodeSection;
use crate::sections::persistence::PersistenceSection;
use crate::sections::replicaof::ReplicaOfSection;
use crate::sections::scripts::ScriptsSection;
use crate::sections::search::SearchSection;
use crate::sections::security::SecuritySection;
use crate::sections::stores::StoreChange;
use crate::sections::telemetry::TelemetrySection;
use crate::setting::declare::settings;
use crate::setting::form::{Form, Printed};
use crate::{
    Cache, Cluster, Network, Node, NodePersistence, ReplicaOf, Scripts, Search, Security, Store, Telemetry,
};

settings! {
    /// A node's whole configuration.
    Config, File {
        node: Node as NodeSection;
        network: Network as NetworkSection;
        cache: Cache as CacheSection;
        scripts: Scripts as ScriptsSection;
        search: Search as SearchSection;
        /// The write-ahead log (WAL) and snapshots, stored in `node.data_dir`. docs/persistence.md describes
        /// the durability of each choice.
        persistence: NodePersistence as PersistenceSection;
        /// Up to 64 named keyspaces, in `SELECT` order: a list, or a map from name to settings. Database 0 is
        /// always `default`, which is added if you omit it.
        stores as Stores,
            print(|config| Printed::List(config.stores.iter().map(StoreChange::print).collect()));
        /// Clustering. docs/cluster.md describes how a cluster works and how to operate one.
        cluster: Cluster as ClusterSection;
        /// Follow a Redis or Valkey primary, as `REPLICAOF` does. docs/reference/migration.md describes it.
        replicaof: ReplicaOf as ReplicaOfSection;
        /// Scheduled backups of the whole cluster or standalone node. Give every node the same settings.
        /// docs/backups.md describes them.
        backup: Backup as BackupSection;
        security: Security as SecuritySection;
        telemetry: Telemetry as TelemetrySection;
    }
    derived {
        /// The stores, in order: the index is what `SELECT` takes, 0 is `default`.
        stores: Vec<Store> = vec![Store { persistence: NodePersistence::default().stores, ..Store::default() }];
    }
}

impl Config {
    /// The defaults, but no store is persistent.
    pub fn without_persistence() -> Self {
        let mut config = Self { stores: vec![Store::default()], ..Self::default() };
        config.persistence.stores = Store::default().persistence;
        config
    }

    /// Returns a store with the defaults from `cache`, `persistence` and `cluster`.
    pub fn new_store(&self, name: String) -> Store {
        Store {
            eviction: self.cache.eviction_policy,
            no_evict_prefixes: self.cache.no_evict_prefixes.clone(),
            default_ttl: self.cache.default_ttl,
            value_compression: self.cache.value_compression,
            persistence: self.persistence.stores.clone(),
            replication_factor: self.cluster.default_replication_factor(),
            sharded: self.cluster.sharded || !self.cluster.enabled,
            ..Store::named(name)
        }
    }
}
