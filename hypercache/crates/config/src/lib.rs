//! The resolved configuration: every value present, every rule checked.
//!
//! What a file may say is in `file`, the rules across sections are in `validate`; the rest of the program sees only
//! these structs.

mod address;
mod aliases;
mod cluster;
pub mod database;
pub mod environment;
mod file;
mod load;
pub mod memory_limit;
mod notice;
pub mod otlp;
mod parameters;
mod persistence;
mod placement_group;
mod read;
pub mod redis_conf;
mod redis_version;
mod render;
mod replicaof;
mod resolve;
mod security;
pub mod shadow;
mod store_change;
#[cfg(test)]
mod tests;
pub mod text;
mod tls;
pub mod units;
mod user;
mod validate;
mod words;
mod yaml;

pub use address::Addresses;
pub use address::ListenAddress;
pub use cluster::ALONE;
pub use cluster::Announce;
pub use cluster::Cluster;
pub use cluster::PARTITIONS_MAX;
pub use cluster::REPLICATION_FACTORS;
pub use load::Loaded;
pub use load::Overrides;
pub use load::Source;
pub use memory_limit::LimitSource;
pub use memory_limit::MemoryLimit;
pub use memory_limit::ProcessLimit;
pub use notice::ConfigErrors;
pub use notice::Notice;
pub use notice::Place;
pub use parameters::key_patterns;
pub use parameters::parameter_names;
pub use persistence::Compression;
pub use persistence::DataFolder;
pub use persistence::Fsync;
pub use persistence::Persistence;
pub use persistence::PersistenceChange;
pub use persistence::PersistenceMode;
pub use persistence::RecoverTo;
pub use persistence::Recovery;
pub use placement_group::PlacementGroup;
pub use redis_version::RedisVersion;
pub use replicaof::ReplicaOf;
pub use replicaof::ServerAddress;
pub use security::DebugCommand;
pub use security::Secret;
pub use security::Security;
pub use store_change::StoreChange;
pub use tls::AuthClients;
pub use tls::RequireTls;
pub use tls::Tls;
pub use units::SizeOrShare;
pub use user::User;
pub use validate::STORES_MAX;
pub use validate::check_store;
pub use words::Word;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// A node's whole configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct Config {
    /// Who this node is and where it keeps its data.
    pub node: Node,
    /// Doors and their limits.
    pub network: Network,
    /// Rules for all stores together.
    pub cache: Cache,
    /// Rules for scripts and functions.
    pub scripts: Scripts,
    /// Rules for what is kept on disk, whatever the store.
    pub persistence: DataFolder,
    /// The stores, in order: the index is what `SELECT` takes, 0 is `default`.
    pub stores: Vec<Store>,
    /// How it stands together with others.
    pub cluster: Cluster,
    /// The Redis primary to follow.
    pub replicaof: ReplicaOf,
    /// Who may come in.
    pub security: Security,
    /// What is told, where, and at what cost.
    pub telemetry: Telemetry,
}

impl Config {
    /// A store that sets nothing itself, and so has the defaults of `cache`, `persistence` and `cluster`.
    pub fn new_store(&self, name: String) -> Store {
        Store {
            eviction: self.cache.eviction_policy,
            default_ttl: self.cache.default_ttl,
            persistence: self.persistence.stores.clone(),
            replication_factor: self.cluster.usual_copies(),
            sharded: self.cluster.sharded || !self.cluster.enabled,
            ..Store::named(name)
        }
    }
}

/// Identity and data folder.
#[derive(Debug, Clone, PartialEq)]
pub struct Node {
    /// Name of the node, unique in its cluster: 1 to 64 letters, digits, `-`, `_` or `.`.
    pub id: String,
    /// Folder below which the node keeps its data; one node per folder.
    pub data_dir: PathBuf,
    /// How much memory the process may take before it has to give way.
    pub memory_limit: MemoryLimit,
    /// The Redis version that the node reports.
    pub redis_version: RedisVersion,
    /// Whether the process disables transparent huge pages for itself.
    pub disable_thp: bool,
}

/// Listeners and the limits of what comes in through them.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    /// Where RESP is served.
    pub resp_addr: SocketAddr,
    /// Further addresses on which RESP is served.
    pub extra_resp_addrs: Vec<ListenAddress>,
    /// Where HTTP is served.
    pub http_addr: SocketAddr,
    /// Further addresses on which HTTP is served.
    pub extra_http_addrs: Vec<ListenAddress>,
    /// Whether a client port on 127.0.0.1 or 0.0.0.0 is also served on `::1`, where the machine has IPv6.
    pub ipv6_loopback: bool,
    /// Path of a Unix socket on which RESP is served.
    pub unix_socket: Option<PathBuf>,
    /// Mode bits of the Unix socket.
    pub unix_socket_permissions: u32,
    /// RESP connections at the most; one more is refused with Redis's error.
    pub max_connections: usize,
    /// A client idle for longer is closed; zero: never.
    pub idle_timeout: Duration,
    /// Interval of TCP keep-alive probes; zero: none.
    pub tcp_keepalive: Duration,
    /// Length of the accept queue asked of the kernel.
    pub tcp_backlog: u32,
    /// Threads that serve connections; at least 1.
    pub io_threads: usize,
    /// Whether connections change threads as the load and the machine suggest.
    pub adaptive_io_threads: bool,
    /// Longest single argument, in bytes.
    pub max_bulk_bytes: usize,
    /// Most bytes of unanswered input one client may have pending.
    pub max_query_buffer: usize,
    /// Longest inline command, in bytes.
    pub max_inline_bytes: usize,
    /// Most arguments of one command.
    pub max_arguments: usize,
    /// Largest HTTP body, in bytes.
    pub http_max_body: usize,
    /// How long a stopping node waits for requests under way.
    pub shutdown_timeout: Duration,
    /// What all clients together may make the node hold for them.
    pub max_client_memory: SizeOrShare,
    /// Keys that are remembered at the most for clients that cache them; 0: no limit.
    pub tracking_max_keys: usize,
    /// Names that one client may subscribe to; 0: no limit.
    pub max_subscriptions: usize,
    /// How long what has arrived may wait for a busy thread before it is refused; zero: for ever.
    pub max_queue_delay: Duration,
    /// How much may wait for a client.
    pub output_limits: OutputLimits,
}

impl Network {
    /// Every configured RESP address.
    pub fn resp_addrs(&self) -> Addresses {
        Addresses::new(self.resp_addr, &self.extra_resp_addrs)
    }

    /// Every configured HTTP address.
    pub fn http_addrs(&self) -> Addresses {
        Addresses::new(self.http_addr, &self.extra_http_addrs)
    }
}

/// How much may wait for a client, by class.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputLimits {
    /// All but those that have subscribed.
    pub normal: OutputLimit,
    /// Those that have subscribed.
    pub pubsub: OutputLimit,
}

/// How much may wait for a client; 0: no limit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutputLimit {
    /// Bytes at which it is closed at once.
    pub hard: u64,
    /// Bytes at which it is closed once they have been reached for `soft_time` without a break.
    pub soft: u64,
    /// See `soft`; a started second counts as a whole one.
    pub soft_time: Duration,
}

/// Rules for scripts and functions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scripts {
    /// After how long one has run for too long, and others are told BUSY; zero: never.
    pub busy_after: Duration,
}

/// Rules for all stores together.
#[derive(Debug, Clone, PartialEq)]
pub struct Cache {
    /// Number of numbered databases, 1 to [`STORES_MAX`]. A database that no store occupies is created on first use.
    pub databases: usize,
    /// Shards a store is split into: a power of two, 1 to 1024.
    pub shards: usize,
    /// Time between two sweeps for expired keys.
    pub expiry_interval: Duration,
    /// Bytes of data all stores together may hold; 0: no limit.
    pub max_memory: u64,
    /// Whether `max_memory` is `auto`. It is then 0 until `Config::derive_max_memory`.
    pub derives_max_memory: bool,
    /// Eviction policy of stores that do not set their own.
    pub eviction_policy: Eviction,
    /// Default TTL of stores that do not set their own; zero: none.
    pub default_ttl: Duration,
    /// Events about keys that are published, in the letters of `notify-keyspace-events`; none: empty.
    pub keyspace_events: String,
    /// Whether a sample of each store's keys is followed, to tell what hit ratio it would have with more memory or less.
    pub miss_ratio_curves: bool,
    /// Initial values of the `CONFIG SET` parameters that have no key of their own.
    pub parameters: BTreeMap<String, String>,
}

/// One named keyspace.
#[derive(Debug, Clone, PartialEq)]
pub struct Store {
    /// Name: 1 to 64 letters, digits, `-` or `_`, not all digits.
    pub name: String,
    /// Bytes of data the store may hold; 0: no limit of its own.
    pub max_memory: u64,
    /// What gives way when the limit is reached.
    pub eviction: Eviction,
    /// Time to live of keys written without one; zero: none.
    pub default_ttl: Duration,
    /// Rate of false positives of the store's filter of its keys, 0.001 to 0.1; none: no filter.
    pub cuckoo_filter: Option<f64>,
    /// Bytes at the most in which the store remembers which keys have left it, and why; 0: it does not.
    pub miss_history: u64,
    /// Facts about keys that the store keeps, such as who has written them; 0: none.
    pub key_journal: usize,
    /// What of the store is kept on disk.
    pub persistence: Persistence,
    /// How many nodes of a cluster have each of its keys.
    pub replication_factor: u8,
    /// Whether a cluster splits its keys into partitions. Otherwise one node leads all of them.
    pub sharded: bool,
}

impl Store {
    /// One with no limits and no rules of its own.
    pub fn named(name: String) -> Self {
        Self {
            name,
            max_memory: 0,
            eviction: Eviction::None,
            default_ttl: Duration::ZERO,
            cuckoo_filter: None,
            miss_history: 1 << 20,
            key_journal: 16_384,
            persistence: Persistence::default(),
            replication_factor: 1,
            sharded: true,
        }
    }
}

/// What a store does when it is at its memory limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Eviction {
    /// Refuse writes with `-OOM`.
    None,
    /// What was not used for longest goes first.
    Lru,
    /// What is used least often goes first.
    Lfu,
    /// Any key goes.
    Random,
    /// Of the keys with a time to live, what was not used for longest.
    VolatileLru,
    /// Of the keys with a time to live, what is used least often.
    VolatileLfu,
    /// Any key with a time to live.
    VolatileRandom,
    /// Of the keys with a time to live, what expires soonest.
    VolatileTtl,
    /// Sessions go whole: expired ones first, then the one not used for longest.
    Session,
}

impl Eviction {
    /// Every one.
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

    /// What Redis calls it in `maxmemory-policy`; our own word where it has none.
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

/// What is told, where, and at what cost.
#[derive(Debug, Clone, PartialEq)]
pub struct Telemetry {
    /// `service.name` of logs and spans.
    pub service_name: String,
    /// The JSON log.
    pub log: Log,
    /// Spans over OTLP.
    pub tracing: Tracing,
    /// OTLP endpoints and protocols.
    pub otlp: otlp::Otlp,
    /// A command that takes longer is slow: always logged and traced.
    pub slow_command: Duration,
    /// What `SLOWLOG` and `COMMANDLOG` keep.
    pub command_logs: CommandLogs,
}

/// What `SLOWLOG` and `COMMANDLOG` keep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandLogs {
    /// Slow commands that are kept at the most.
    pub slow_entries: usize,
    /// A request of so many bytes is large.
    pub large_request: u64,
    /// Large requests that are kept at the most.
    pub large_request_entries: usize,
    /// A reply of so many bytes is large.
    pub large_reply: u64,
    /// Commands with large replies that are kept at the most.
    pub large_reply_entries: usize,
}

/// The JSON log.
#[derive(Debug, Clone, PartialEq)]
pub struct Log {
    /// Filter in `tracing`'s syntax: a level, or `target=level` terms.
    pub level: String,
    /// Folder of the log files.
    pub dir: PathBuf,
    /// Write the node and audit streams to standard output.
    pub stdout: bool,
    /// Write all streams to files below `dir`.
    pub files: bool,
    /// A file is rotated when it has grown to this many bytes.
    pub max_file_size: u64,
    /// Files kept per stream, the one being written among them; at least 1.
    pub max_files: usize,
    /// Which commands get a line.
    pub command_log: CommandLog,
    /// Lines a second that the adaptive command log aims at.
    pub command_budget: u32,
    /// How keys show in lines and spans.
    pub keys: KeyRedaction,
}

/// Which commands get a log line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CommandLog {
    /// Errors, slow ones and administration always, the rest sampled to the budget, the weight on each line.
    Adaptive,
    /// Every command.
    All,
    /// None.
    Off,
}

/// How a key shows in telemetry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyRedaction {
    /// As it is.
    Plain,
    /// As a 64-bit keyed hash.
    Hashed,
    /// Up to the first `:`.
    Prefix,
    /// Not at all.
    Off,
}

/// Spans over OTLP.
#[derive(Debug, Clone, PartialEq)]
pub struct Tracing {
    /// Receiver, such as `http://localhost:4317`; none: `otlp.endpoint`.
    pub endpoint: Option<String>,
    /// Certificates of the authorities that may have signed the receiver's, in PEM; none: those that the system trusts.
    pub ca_cert_file: Option<PathBuf>,
    /// Which commands get a span.
    pub mode: TracingMode,
    /// Spans a second that the adaptive mode aims at.
    pub span_budget: u32,
    /// Chance that an ordinary command has of a span at the most, whatever the budget: 0 to 1.
    pub max_ratio: f64,
    /// How long one export may take.
    pub timeout: Duration,
    /// Spans that wait for export at the most; more are dropped and counted.
    pub queue: usize,
    /// Spans in one export at the most.
    pub batch: usize,
    /// An incomplete batch is exported after this long.
    pub flush_interval: Duration,
}

/// Which commands get a span.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TracingMode {
    /// Failed, slow, first of their kind and parent-sampled ones always, the rest sampled to the budget.
    Adaptive,
    /// Every command.
    All,
    /// Only those whose caller sampled.
    Parent,
    /// None.
    Off,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            node: Node {
                id: "node-1".to_owned(),
                data_dir: PathBuf::from("./data/node-1"),
                memory_limit: MemoryLimit::Auto,
                redis_version: RedisVersion::IMPLEMENTED,
                disable_thp: true,
            },
            network: Network {
                resp_addr: SocketAddr::from(([127, 0, 0, 1], 8080)),
                http_addr: SocketAddr::from(([127, 0, 0, 1], 9080)),
                extra_resp_addrs: Vec::new(),
                extra_http_addrs: Vec::new(),
                ipv6_loopback: true,
                unix_socket: None,
                unix_socket_permissions: 0o700,
                max_connections: 10_000,
                idle_timeout: Duration::ZERO,
                tcp_keepalive: Duration::from_secs(300),
                tcp_backlog: 511,
                io_threads: std::thread::available_parallelism().map_or(1, usize::from),
                adaptive_io_threads: true,
                max_bulk_bytes: 512 << 20,
                max_query_buffer: 1 << 30,
                max_inline_bytes: 64 << 10,
                max_arguments: 1 << 20,
                http_max_body: 64 << 20,
                shutdown_timeout: Duration::from_secs(10),
                max_client_memory: SizeOrShare::Size(0),
                tracking_max_keys: 1_000_000,
                max_subscriptions: 1_000_000,
                max_queue_delay: Duration::from_secs(2),
                output_limits: OutputLimits {
                    normal: OutputLimit { hard: 0, soft: 0, soft_time: Duration::ZERO },
                    pubsub: OutputLimit { hard: 32 << 20, soft: 8 << 20, soft_time: Duration::from_secs(60) },
                },
            },
            cache: Cache {
                databases: 16,
                shards: 64,
                expiry_interval: Duration::from_millis(100),
                max_memory: 0,
                derives_max_memory: true,
                eviction_policy: Eviction::None,
                default_ttl: Duration::ZERO,
                keyspace_events: String::new(),
                miss_ratio_curves: true,
                parameters: BTreeMap::new(),
            },
            scripts: Scripts { busy_after: Duration::from_secs(5) },
            persistence: DataFolder::default(),
            stores: vec![Store::named("default".to_owned())],
            cluster: Cluster::default(),
            replicaof: ReplicaOf::default(),
            security: Security::default(),
            telemetry: Telemetry::default(),
        }
    }
}

impl Default for Telemetry {
    fn default() -> Self {
        Self {
            service_name: "hypercache".to_owned(),
            log: Log {
                level: "info".to_owned(),
                dir: PathBuf::from("./logs/node-1"),
                stdout: true,
                files: true,
                max_file_size: 64 << 20,
                max_files: 4,
                command_log: CommandLog::Adaptive,
                command_budget: 300,
                keys: KeyRedaction::Hashed,
            },
            tracing: Tracing {
                endpoint: None,
                ca_cert_file: None,
                mode: TracingMode::Adaptive,
                span_budget: 500,
                max_ratio: 1.0,
                timeout: Duration::from_secs(10),
                queue: 8192,
                batch: 512,
                flush_interval: Duration::from_secs(1),
            },
            otlp: otlp::Otlp::default(),
            slow_command: Duration::from_millis(10),
            command_logs: CommandLogs {
                slow_entries: 128,
                large_request: 1 << 20,
                large_request_entries: 128,
                large_reply: 1 << 20,
                large_reply_entries: 128,
            },
        }
    }
}
