//! The resolved configuration, with defaults applied and all values validated.
//!
//! `sections` declares each setting once. The file's schema, the variables, the flags, the Redis directives and
//! the documentation derive from it. `resolve` and `validate` have the rules that involve several settings.
#![allow(
    rustdoc::bare_urls,
    reason = "descriptions of settings are also comments in the sample configuration"
)]

mod address;
mod aliases;
pub mod backup;
mod cluster;
pub mod database;
pub mod environment;
mod file;
mod image_password;
pub mod index;
mod load;
pub mod memory_limit;
mod no_evict;
mod notice;
pub mod otlp;
mod parameters;
mod persistence;
mod placement_group;
mod read;
pub mod redis_conf;
mod redis_syntax;
mod redis_version;
mod rename;
mod render;
mod replicaof;
mod resolve;
mod role;
mod save_points;
mod secret;
mod sections;
pub mod setting;
pub mod shadow;
mod store_change;
mod store_words;
#[cfg(test)]
mod tests;
mod tls;
pub mod units;
mod user;
mod validate;
mod words;
mod yaml;

pub use address::{Addresses, Listen, ListenAddress};
pub use cluster::{ALONE, PARTITIONS_MAX};
#[doc(hidden)]
pub use hypercache_base::{named_enum, text_file as text};
pub use load::{Loaded, OtherDataDirs, Overrides};
pub use memory_limit::{LimitSource, MemoryLimit, ProcessLimit};
pub use no_evict::NoEvictPrefixes;
pub use notice::{ConfigErrors, Notice, Place, escape};
pub use parameters::{KEYLESS, Keyless, parameter_names};
pub use persistence::{Compression, Fsync, PersistenceMode, RecoverTo, Recovery};
pub use placement_group::{PartitionId, PartitionSample, PartitionSize, PlacementGroup, REPLICATION_FACTORS};
pub use redis_conf::values::key_patterns;
pub use redis_version::RedisVersion;
pub use rename::Rename;
pub use replicaof::ServerAddress;
pub use role::{Role, pattern_roles};
pub use save_points::SavePoints;
pub use secret::Secret;
pub use sections::Config;
pub use sections::cache::{Cache, DEFAULT_SHARDS};
pub use sections::cluster::{Announce, Cluster};
pub use sections::network::{Network, OutputLimit, OutputLimits};
pub use sections::node::Node;
pub use sections::persistence::{NodePersistence, Persistence, PersistenceChange};
pub use sections::replicaof::ReplicaOf;
pub use sections::scripts::Scripts;
pub use sections::search::Search;
pub use sections::security::{Security, Tls};
pub use sections::stores::{Store, StoreChange};
pub use sections::telemetry::{CommandLogs, Log, Telemetry, Tracing};
pub use store_change::{NO_EVICT_PREFIXES_KEY, OMITTED_RULES, PLACEMENT_KEYS, VALUE_COMPRESSION_KEY};
pub use store_words::Words;
pub use units::SizeOrShare;
pub use user::User;
pub use validate::check_store;
pub use words::{
    AuthClients, CommandLog, DebugCommand, EmptyPrimary, KeyRedaction, LogFormat, RequireTls, TracingMode,
    ValueCompression, Word,
};

/// The maximum number of stores of a node.
pub const STORES_MAX: usize = 64;

/// The name of the store with index 0.
const DEFAULT_STORE: &str = "default";

/// What a store does when it is at its memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Eviction {
    /// Refuse writes with `-OOM`.
    None,
    Lru,
    Lfu,
    Random,
    /// Evict the least recently used key that has a TTL.
    VolatileLru,
    /// Evict the least frequently used key that has a TTL.
    VolatileLfu,
    /// Evict a random key that has a TTL.
    VolatileRandom,
    /// Evict the key with the shortest remaining TTL.
    VolatileTtl,
    /// Evict whole sessions: expired ones first, then the least recently used.
    Session,
}

impl Eviction {
    pub const ALL: [Self; 9] = [
        Self::None,
        Self::Lru,
        Self::Lfu,
        Self::Random,
        Self::VolatileLru,
        Self::VolatileLfu,
        Self::VolatileRandom,
        Self::VolatileTtl,
        Self::Session,
    ];

    /// The `maxmemory-policy` name in Redis, or HyperCache's name if Redis has no such policy.
    pub fn redis_name(self) -> &'static str {
        match self {
            Self::None => "noeviction",
            Self::Lru => "allkeys-lru",
            Self::Lfu => "allkeys-lfu",
            Self::Random => "allkeys-random",
            other => other.word(),
        }
    }
}
