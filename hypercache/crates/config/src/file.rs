//! The schema of the configuration file. Every key is optional, and unknown keys are rejected.
//!
//! Flags and environment variables are parsed as small documents with the same schema.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::AuthClients;
use super::CommandLog;
use super::Compression;
use super::DEFAULT_STORE;
use super::DebugCommand;
use super::EmptyPrimary;
use super::Eviction;
use super::Fsync;
use super::KeyRedaction;
use super::LogFormat;
use super::MemoryLimit;
use super::PersistenceChange;
use super::PersistenceMode;
use super::REPLICATION_FACTORS;
use super::RecoverTo;
use super::Recovery;
use super::RedisVersion;
use super::RequireTls;
use super::Secret;
use super::TracingMode;
use super::User;
use super::ValueCompression;
use super::address::Listen;
use super::address::Permissions;
use super::parameters::Parameters;
use super::read::Names;
use super::read::Read;
use super::read::Reader;
use super::read::boolean;
use super::read::join;
use super::read::section;
use super::rename::Renames;
use super::units::HumanDuration;
use super::units::Size;
use super::units::SizeOrShare;
use super::words::Protocol;
use super::words::Word;
use super::yaml::Node;
use super::yaml::Value;

section! {
    /// A whole document.
    File {
        node: NodeSection,
        network: NetworkSection,
        cache: CacheSection,
        scripts: ScriptsSection,
        search: SearchSection,
        persistence: PersistenceSection,
        stores: Stores,
        cluster: ClusterSection,
        replicaof: ReplicaOfSection,
        backup: BackupSection,
        security: SecuritySection,
        telemetry: TelemetrySection,
    }
}

section! {
    BackupSection {
        schedule: String,
        destination: String,
        keep: usize,
        name: String,
        s3: S3Section,
    }
}

section! {
    S3Section {
        endpoint: String,
        region: String,
        path_style: bool,
        ca_cert_file: PathBuf,
        timeout: HumanDuration,
        access_key_id: Secret,
        access_key_id_file: PathBuf,
        secret_access_key: Secret,
        secret_access_key_file: PathBuf,
        session_token: Secret,
        session_token_file: PathBuf,
    }
}

section! {
    NodeSection {
        id: String,
        data_dir: PathBuf,
        memory_limit: MemoryLimit,
        disable_thp: bool,
        redis_version: RedisVersion,
    }
}

section! {
    NetworkSection {
        resp_addr: Listen,
        http_addr: Listen,
        sentinel_addr: Listen,
        resp_port: u16,
        http_port: u16,
        gossip_port: u16,
        ipv6_loopback: bool,
        unix_socket: PathBuf,
        unix_socket_permissions: Permissions,
        max_connections: usize,
        idle_timeout: HumanDuration,
        tcp_keepalive: HumanDuration,
        tcp_backlog: u32,
        io_threads: usize,
        adaptive_io_threads: bool,
        max_bulk_bytes: Size,
        max_query_buffer: Size,
        max_inline_bytes: Size,
        max_arguments: usize,
        http_max_body: Size,
        shutdown_timeout: HumanDuration,
        max_client_memory: SizeOrShare,
        tracking_max_keys: usize,
        max_subscriptions: usize,
        max_queue_delay: HumanDuration,
        output_limits: OutputLimitsSection,
    }
}

section! {
    OutputLimitsSection {
        normal: OutputLimitSection,
        pubsub: OutputLimitSection,
    }
}

section! {
    /// One class of `network.output_limits`.
    OutputLimitSection {
        hard: Size,
        soft: Size,
        soft_time: HumanDuration,
    }
}

section! {
    CacheSection {
        databases: usize,
        shards: usize,
        expiry_interval: HumanDuration,
        cleanup_interval: HumanDuration,
        max_memory: MemoryLimit,
        eviction_policy: Eviction,
        value_compression: ValueCompression,
        default_ttl: HumanDuration,
        keyspace_events: String,
        miss_ratio_curves: bool,
        parameters: Parameters,
    }
}

section! {
    ScriptsSection {
        busy_after: HumanDuration,
    }
}

section! {
    SearchSection {
        timeout: HumanDuration,
        max_indexes: usize,
    }
}

section! {
    PersistenceSection {
        enabled: bool,
        mode: PersistenceMode,
        aof_enabled: bool,
        snapshot_enabled: bool,
        fsync: Fsync,
        fsync_interval: HumanDuration,
        batch_size: usize,
        snapshot_interval: HumanDuration,
        compression: Compression,
        recovery: Recovery,
        recover_to: RecoverTo,
        segment_size: Size,
        rewrite_percentage: u32,
        rewrite_min_size: Size,
        import_from: PathBuf,
    }
}

section! {
    ClusterSection {
        enabled: bool,
        name: String,
        seeds: Names,
        expect: usize,
        keep_fullest: bool,
        replica_reads: bool,
        zone: String,
        cluster_addr: SocketAddr,
        gossip_addr: SocketAddr,
        rpc_addr: SocketAddr,
        announce: AnnounceSection,
        partitions: usize,
        replication_factor: ReplicationFactor,
        sharded: bool,
        heartbeat: HumanDuration,
        election_timeout: HumanDuration,
        max_clock_offset: HumanDuration,
        spool_max_size: Size,
        secret: Secret,
        secret_file: PathBuf,
        previous_secret: Secret,
        previous_secret_file: PathBuf,
    }
}

section! {
    AnnounceSection {
        host: String,
        client_host: String,
        resp_port: u16,
        http_port: u16,
        cluster_port: u16,
        sentinel_port: u16,
        gossip_port: u16,
        rpc_port: u16,
    }
}

section! {
    /// One item of `stores`.
    StoreSection {
        name: String,
        max_memory: Size,
        eviction: Eviction,
        eviction_policy: Eviction,
        default_ttl: HumanDuration,
        cuckoo_filter: CuckooFilter,
        miss_history: Size,
        key_journal: usize,
        value_compression: ValueCompression,
        persistence: StorePersistence,
        replication_factor: ReplicationFactor,
        sharded: bool,
    }
}

section! {
    ReplicaOfSection {
        address: String,
        user: String,
        password: Secret,
        password_file: PathBuf,
        tls: bool,
        ca_cert_file: PathBuf,
        cert_file: PathBuf,
        key_file: PathBuf,
        priority: u32,
        announced: bool,
        announce_ip: String,
        announce_port: u16,
        empty_primary: EmptyPrimary,
        guard: bool,
    }
}

section! {
    SecuritySection {
        requirepass: Secret,
        requirepass_file: PathBuf,
        users_file: PathBuf,
        users: Vec<User>,
        renamed_commands: Renames,
        protected_mode: bool,
        allowed_hosts: Names,
        max_auth_failures: u32,
        auth_timeout: HumanDuration,
        enable_debug_command: DebugCommand,
        tls: TlsSection,
    }
}

section! {
    TlsSection {
        cert_file: PathBuf,
        key_file: PathBuf,
        ca_cert_file: PathBuf,
        auth_clients: AuthClients,
        require: RequireTls,
        cluster: bool,
        handshake_timeout: HumanDuration,
    }
}

section! {
    TelemetrySection {
        service_name: String,
        log: LogSection,
        tracing: TracingSection,
        otlp: OtlpSection,
        slow_command: HumanDuration,
        history: HumanDuration,
        command_logs: CommandLogsSection,
    }
}

section! {
    CommandLogsSection {
        slow_entries: usize,
        large_request: Size,
        large_request_entries: usize,
        large_reply: Size,
        large_reply_entries: usize,
    }
}

section! {
    LogSection {
        level: String,
        dir: PathBuf,
        stdout: bool,
        format: LogFormat,
        files: bool,
        max_file_size: Size,
        max_files: usize,
        command_log: CommandLog,
        command_budget: u32,
        keys: KeyRedaction,
    }
}

section! {
    TracingSection {
        endpoint: String,
        ca_cert_file: PathBuf,
        mode: TracingMode,
        span_budget: u32,
        max_ratio: f64,
        timeout: HumanDuration,
        queue: usize,
        batch: usize,
        flush_interval: HumanDuration,
    }
}

section! {
    OtlpSection {
        endpoint: String,
        protocol: Protocol,
        traces_protocol: Protocol,
        metrics: bool,
        metrics_endpoint: String,
        metrics_protocol: Protocol,
        metrics_interval: HumanDuration,
        logs: bool,
        logs_endpoint: String,
        logs_protocol: Protocol,
    }
}

section! {
    /// A store's `persistence`, written as a map.
    PersistenceMap {
        mode: PersistenceMode,
        fsync: Fsync,
        fsync_interval: HumanDuration,
        batch_size: usize,
        snapshot_interval: HumanDuration,
        compression: Compression,
    }
}

/// `stores`: a list of stores, or a map from name to store.
#[derive(Debug, Default)]
pub struct Stores {
    /// The stores in order. In a map, `default` comes first wherever it is written.
    pub listed: Vec<StoreSection>,
    /// Whether they were written as a map.
    pub is_map: bool,
}

impl Read for Stores {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let mut items: Vec<_> = match &node.value {
            Value::Nothing => Vec::new(),
            Value::List(items) => items.iter().map(|item| (None, &item.place, item)).collect(),
            Value::Section(entries) => {
                entries.iter().map(|entry| (Some(entry.key.as_str()), &entry.place, &entry.node)).collect()
            }
            _ => {
                return reader.expected(
                    node,
                    path,
                    "expected a list of stores, or a map from name to settings",
                );
            }
        };
        items.sort_by_key(|(name, ..)| *name != Some(DEFAULT_STORE));
        let mut listed = Vec::new();
        for (index, (name, place, item)) in items.into_iter().enumerate() {
            let path = format!("{path}[{index}]");
            reader.places.insert(path.clone(), place.clone());
            let mut store = StoreSection::read(item, &path, reader).unwrap_or_default();
            fold_store(&mut store, &path, reader);
            if let Some(name) = name
                && let Some(inner) = store.name.replace(name.to_owned()).filter(|inner| inner != name)
            {
                let message = format!("is {inner:?}, which conflicts with the map key {name:?}; remove it");
                reader.refuse(item, &join(&path, "name"), message);
            }
            listed.push(store);
        }
        Some(Self { listed, is_map: matches!(node.value, Value::Section(_)) })
    }
}

/// A store's `persistence`: a map, or its `mode` alone as a word.
#[derive(Debug)]
pub struct StorePersistence(pub PersistenceMap);

impl Read for StorePersistence {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        if matches!(node.value, Value::Section(_)) {
            return PersistenceMap::read(node, path, reader).map(Self);
        }
        let mode = PersistenceMode::read(node, path, reader)?;
        Some(Self(PersistenceMap { mode: Some(mode), ..PersistenceMap::default() }))
    }
}

impl PersistenceMap {
    pub fn change(&self) -> PersistenceChange {
        let time = |given: &Option<HumanDuration>| given.map(|HumanDuration(duration)| duration);
        PersistenceChange {
            mode: self.mode,
            fsync: self.fsync,
            fsync_interval: time(&self.fsync_interval),
            batch_size: self.batch_size,
            snapshot_interval: time(&self.snapshot_interval),
            compression: self.compression,
        }
    }
}

const FALSE_POSITIVE_RATE: f64 = 0.01;

section! {
    /// A store's `cuckoo_filter`, written as a map.
    CuckooMap {
        enabled: bool,
        false_positive_rate: f64,
    }
}

/// A store's `cuckoo_filter`: `true`, `false`, or a map with `enabled` and `false_positive_rate`. Holds the
/// false positive rate, or `None` if the filter is disabled.
#[derive(Debug)]
pub struct CuckooFilter(pub Option<f64>);

impl CuckooFilter {
    fn usual(on: bool) -> Self {
        Self(on.then_some(FALSE_POSITIVE_RATE))
    }
}

impl Read for CuckooFilter {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        if let Some(on) = boolean(&node.value) {
            return Some(Self::usual(on));
        }
        match &node.value {
            Value::Section(_) => {
                let map = CuckooMap::read(node, path, reader)?;
                if map.false_positive_rate.is_some_and(|rate| !(0.001..=0.1).contains(&rate)) {
                    reader.refuse(node, &join(path, "false_positive_rate"), "must be 0.001 to 0.1");
                }
                let rate = map.false_positive_rate.unwrap_or(FALSE_POSITIVE_RATE);
                Some(Self(map.enabled.unwrap_or(true).then_some(rate)))
            }
            _ => {
                reader.refuse(
                    node,
                    path,
                    "expected true, false, or a section with enabled and false_positive_rate",
                );
                None
            }
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicationFactor(pub u8);

impl Read for ReplicationFactor {
    fn read(node: &Node, path: &str, reader: &mut Reader) -> Option<Self> {
        let given = u32::read(node, path, reader)?;
        let known = REPLICATION_FACTORS.into_iter().find(|known| u32::from(*known) == given);
        if known.is_none() {
            reader.refuse(node, path, format!("is {given}, must be 1, 2, 3 or 5"));
        }
        known.map(Self)
    }
}

/// Folds `eviction_policy` of the store at `path` into `eviction`.
pub fn fold_store(store: &mut StoreSection, path: &str, reader: &mut Reader) {
    match (store.eviction_policy, store.eviction) {
        (Some(alias), Some(canonical)) if alias != canonical => {
            reader.conflict((&join(path, "eviction_policy"), alias.word()), ("eviction", canonical.word()));
        }
        (alias, canonical) => store.eviction = canonical.or(alias),
    }
}
