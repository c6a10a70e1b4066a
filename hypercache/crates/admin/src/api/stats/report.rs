//! The types of `/stats` and of a store's statistics.

use std::collections::BTreeMap;

use hypercache_diagnosis::compression::Figures;
use hypercache_diagnosis_reports::coverage::MissingNode;
use hypercache_diagnosis_reports::prefixes::Misses;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::health::Health;

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    pub node: String,
    pub version: String,
    pub at: u64,
    pub uptime_seconds: f64,
    pub processor_seconds: Option<f64>,
    pub commands: Commands,
    pub connections: Connections,
    pub network: Network,
    pub memory: Memory,
    pub cache: Lookups,
    pub stores: Vec<Store>,
    /// The nodes that were added up, if the request names a node or the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub nodes: Option<Vec<NodeSummary>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub missing_nodes: Option<Vec<MissingNode>>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Commands {
    pub total: u64,
    pub failed: u64,
    /// By error code.
    pub errors: BTreeMap<String, u64>,
    pub latency_bounds_seconds: Vec<f64>,
    /// The commands that have been called.
    pub by_name: BTreeMap<String, Command>,
}

#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
pub struct Command {
    pub calls: u64,
    pub failed: u64,
    pub slow: u64,
    /// A non-cumulative histogram of the time spent in the node. Its last bucket counts the calls above all bounds.
    pub latency: Vec<u64>,
}

#[derive(Clone, Copy, Serialize, Deserialize, ToSchema)]
pub struct Connections {
    pub resp: u64,
    pub http: u64,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Network {
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// A limit of 0 means that there is none.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Memory {
    pub allocated_bytes: Option<u64>,
    pub data_bytes: u64,
    pub limit_bytes: u64,
    /// For a cluster, the data without its replicas.
    pub dataset_bytes: u64,
    /// The limit of `dataset_bytes`.
    pub usable_bytes: u64,
    pub areas: BTreeMap<String, u64>,
    pub allocator: BTreeMap<String, u64>,
    pub process: Process,
    pub value_compression_stats: Figures,
}

/// The last reading of the process's memory, and its limit.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Process {
    pub resident_bytes: u64,
    pub limit_bytes: u64,
    pub limit_source: String,
    /// `normal`, `elevated`, `high` or `critical`.
    pub pressure: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Lookups {
    pub hits: u64,
    pub misses: u64,
    pub hit_ratio: Option<f64>,
    pub misses_by_reason: Misses,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Store {
    pub name: String,
    pub index: usize,
    /// Replicas use memory on a node, but their keys are counted by their leaders.
    pub keys: u64,
    pub expiring_keys: u64,
    pub sessions: Option<u64>,
    /// The partitions that the counts lack, because none of their replicas has answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub missing_partitions: Option<u64>,
    pub replica_keys: u64,
    pub memory_bytes: u64,
    pub protected_bytes: u64,
    pub bytes_per_key: Option<u64>,
    pub limit_bytes: u64,
    pub leader_bytes: u64,
    pub dataset_bytes: u64,
    pub usable_bytes: u64,
    pub eviction: String,
    pub default_ttl_seconds: Option<f64>,
    pub filter_rate: Option<f64>,
    pub miss_history_bytes: u64,
    pub key_journal: usize,
    pub replication_factor: u8,
    pub sharded: bool,
    pub persistence: Persistence,
    pub expired: u64,
    pub evicted: u64,
    pub cache: Lookups,
    pub value_compression: String,
    pub value_compression_stats: Figures,
    /// The protected prefixes that the user may see. `/stats` does not list them.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub no_evict_prefixes: Option<Vec<String>>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Persistence {
    pub mode: String,
    pub fsync: String,
    pub fsync_interval_seconds: f64,
    pub batch_size: usize,
    pub snapshot_interval_seconds: f64,
    pub compression: String,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct NodeSummary {
    pub node: String,
    pub uptime_seconds: f64,
    pub commands: u64,
    pub connections: Connections,
    pub process: Process,
    pub stores: Vec<StoreKeys>,
    pub health: Health,
    pub replicas: Vec<Replica>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct StoreKeys {
    pub name: String,
    pub keys: u64,
}

/// The lag of a node that replicates partitions which another node leads.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Replica {
    pub node: String,
    pub lag_entries: u64,
    pub lag_seconds: f64,
    pub in_sync: bool,
}
