//! The JSON documents that `hypercache backup` and `hypercache restore` exchange with a node.

use std::collections::BTreeMap;

use hypercache_config::index::StoredIndex;
use serde::{Deserialize, Serialize};

use crate::backup::catalog::{Functions, Settings, StoreMemory};
use crate::backup::{Catalog, StoreInfo};

/// What a cluster or a standalone node holds, and how much more it can hold.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    /// The stores and function libraries.
    pub catalog: Catalog,
    /// The number of keys on all nodes, by store index.
    pub keys: BTreeMap<usize, u64>,
    /// As in `Capacity`.
    pub replicas: BTreeMap<hypercache_config::PlacementGroup, Vec<Vec<String>>>,
    /// As in `Capacity`.
    pub nodes: BTreeMap<String, NodeReport>,
    /// `cache.databases`.
    pub databases: usize,
    /// The largest serialized value, or part of one (`rdb::part`), that a restore can write, in bytes.
    pub max_value_bytes: u64,
    /// Whether the cluster or node follows a Redis primary, and so refuses writes.
    pub is_following: bool,
    /// Whether the user has rights only to one store, and so restores no settings.
    #[serde(default)]
    pub keeps_settings: bool,
    /// Always true, like the next two. The CLI of 0.5.0 takes a missing one for false, and would refuse to restore.
    pub accepts_parts: bool,
    pub can_compress: bool,
    pub can_search: bool,
}

impl Inventory {
    /// Removes everything about the other stores but their total memory. The sum of those without a budget is reported
    /// at index `STORES_MAX`, and that of the others after it.
    pub fn keep_only(&mut self, index: usize) {
        self.catalog.keep_only(index);
        for node in self.nodes.values_mut() {
            let own = node.stores.remove(&index).unwrap_or_default();
            for other in std::mem::replace(&mut node.stores, [(index, own)].into()).into_values() {
                let at = hypercache_config::STORES_MAX + usize::from(other.max_memory > 0);
                let sum = node.stores.entry(at).or_default();
                sum.used_bytes += other.used_bytes;
                sum.fixed_bytes += other.fixed_bytes;
                sum.max_memory += other.max_memory;
            }
            node.evicted_keys = own.evicted_keys;
        }
    }
}

/// Where the partitions are, and how much memory the nodes have.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Capacity {
    /// For each placement group and partition, the names of the nodes with a replica. A standalone node has one
    /// partition with factor 1.
    pub replicas: BTreeMap<hypercache_config::PlacementGroup, Vec<Vec<String>>>,
    /// The nodes that are up, by name.
    pub nodes: BTreeMap<String, NodeReport>,
}

/// The memory limits and usage of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// `cache.max_memory`; 0 means no limit.
    pub max_memory: u64,
    /// `node.memory_limit`; 0 means no limit.
    pub memory_limit: u64,
    /// Keys evicted since the node started.
    pub evicted_keys: u64,
    /// By store index.
    pub stores: BTreeMap<usize, StoreReport>,
    /// None if the report is estimated from `INFO`.
    pub process: Option<ProcessReport>,
}

/// What decides how much data a node's process can hold.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessReport {
    /// The process's size without the data, the allocator's free pages, and the allocator's metadata for the data.
    pub overhead_bytes: u64,
    /// The part of `overhead_bytes` that is code.
    pub code_bytes: u64,
    /// The most data that the process holds now, or has held during a backup under its current limit.
    pub held_bytes: u64,
    /// Whether `overhead_bytes` includes removed values that are still being freed, as after `FLUSHALL`.
    pub is_freeing: bool,
}

impl NodeReport {
    /// The memory of all stores.
    pub fn used_bytes(&self) -> u64 {
        self.stores.values().map(|store| store.used_bytes).sum()
    }

    /// Zero for a store that the node does not report.
    pub fn store(&self, index: usize) -> StoreReport {
        self.stores.get(&index).copied().unwrap_or_default()
    }
}

/// One node's share of a store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreReport {
    /// The store's memory, replicas included.
    pub used_bytes: u64,
    /// Keys evicted since the node started.
    pub evicted_keys: u64,
    /// The part of `used_bytes` that cannot be evicted.
    #[serde(default)]
    pub fixed_bytes: u64,
    /// The configured budget.
    #[serde(default)]
    pub max_memory: u64,
    /// None while a search index is being built.
    pub memory: Option<StoreMemory>,
}

/// What a node does before it receives the keys of a restore.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Preparation {
    /// Whether to delete all keys, and to replace function libraries of the same name. A restore of one store deletes
    /// only its keys, and replaces no library.
    pub replace: bool,
    /// Whether to replace function libraries of the same name, but keep the keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub merge: bool,
    /// The stores to create, each at its index.
    pub stores: Vec<StoreInfo>,
    /// The function libraries to load.
    pub functions: Option<Functions>,
    /// The search indexes to create, by store index.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub indexes: BTreeMap<usize, Vec<StoredIndex>>,
    /// The new settings of existing stores, with the default store first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub altered_stores: Vec<StoreInfo>,
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings,
}
