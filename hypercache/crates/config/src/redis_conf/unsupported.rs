//! Redis parameters for features that HyperCache lacks or does not let you tune.
//!
//! Those in `UNSUPPORTED` have one fixed value, and `CONFIG SET` rejects any other. Those in `IGNORED` only tune
//! Redis's internals: `CONFIG SET` accepts any valid value, and logs that it has no effect. `redis.conf` accepts both
//! kinds, so `table` has a rule for each name that affects results, security or durability.

use crate::redis_conf::values::Kind::{Integer, Text, Word, YesNo};
use crate::redis_conf::values::{Kind, MEMORY};

/// A parameter that has no effect in HyperCache.
pub struct Unsupported {
    /// The parameter's name, in lower case.
    pub name: &'static str,
    pub value: &'static str,
    /// Whether only its exact name matches it, as for Redis's hidden test parameters.
    pub hidden: bool,
    /// Whether its value is redacted wherever commands are displayed.
    pub is_secret: bool,
    /// The values that Redis accepts, or `None` if it is immutable at runtime.
    pub accepts: Option<Kind>,
    pub reason: &'static str,
}

const fn unsupported(
    name: &'static str,
    accepts: Kind,
    value: &'static str,
    reason: &'static str,
) -> Unsupported {
    Unsupported { name, value, hidden: false, is_secret: false, accepts: Some(accepts), reason }
}

const fn immutable(name: &'static str, value: &'static str) -> Unsupported {
    Unsupported { accepts: None, ..unsupported(name, Text, value, "the value is fixed at startup") }
}

const fn hidden(name: &'static str, reason: &'static str) -> Unsupported {
    Unsupported { name, value: "0", hidden: true, is_secret: false, accepts: Some(SIGNED), reason }
}

const COUNT: Kind = Integer(0, i32::MAX as i64);
const SIGNED: Kind = Integer(i32::MIN as i64, i32::MAX as i64);
const EFFORT: Kind = Integer(1, 10);
const SAMPLES: Kind = Integer(1, i32::MAX as i64);
const PERCENT: Kind = Integer(1, 99);
const PORT: Kind = Integer(0, 65535);

const CUT_OFF: &str = "an incomplete record at the end of the WAL is always truncated";
pub const NO_CLUSTER: &str =
    "Redis Cluster parameters do not apply; see the cluster section of the configuration file";
const NO_DEFRAG: &str = "defragmentation is automatic and cannot be tuned";
pub const NO_REPLICAS: &str = "Redis replication parameters do not apply; clustered stores replicate according to their \
     replication_factor";
const NO_DELAY: &str = "artificial delays are not implemented";
const NO_TLS_CHOICE: &str = "the TLS library controls this setting";
const BIG_VALUES: &str = "large values are always freed in the background";
const LFU: &str = "LFU counts recent accesses and ages them automatically";
const SIGNALS: &str = "SIGINT and SIGTERM always start the same graceful shutdown";
const SYNCED: &str = "a snapshot is always synced before it is used";
const BATCHING: &str = "batch sizes cannot be tuned";

/// The parameters with a fixed value.
pub const UNSUPPORTED: &[Unsupported] = &[
    unsupported("aof-load-truncated", YesNo, "yes", CUT_OFF),
    unsupported("aof-timestamp-enabled", YesNo, "yes", "WAL records always have a timestamp"),
    unsupported(
        "aof-use-rdb-preamble",
        YesNo,
        "yes",
        "recovery always loads snapshots and then replays the WAL",
    ),
    immutable("appenddirname", "log"),
    unsupported(
        "bind-source-addr",
        Text,
        "",
        "the operating system chooses the source address of outgoing connections",
    ),
    unsupported("cluster-allow-reads-when-down", YesNo, "no", NO_CLUSTER),
    unsupported("cluster-announce-bus-port", PORT, "0", NO_CLUSTER),
    unsupported("cluster-announce-hostname", Text, "", NO_CLUSTER),
    unsupported("cluster-announce-human-nodename", Text, "", NO_CLUSTER),
    unsupported("cluster-announce-ip", Text, "", NO_CLUSTER),
    unsupported("cluster-announce-port", PORT, "0", NO_CLUSTER),
    unsupported("cluster-announce-tls-port", PORT, "0", NO_CLUSTER),
    unsupported("cluster-link-sendbuf-limit", MEMORY, "0", NO_CLUSTER),
    unsupported("cluster-node-timeout", COUNT, "15000", NO_CLUSTER),
    unsupported("cluster-preferred-endpoint-type", Text, "ip", NO_CLUSTER),
    unsupported("crash-log-enabled", YesNo, "no", "panics are written to the regular log"),
    immutable("daemonize", "no"),
    unsupported("dbfilename", Text, "", "snapshot file names are generated"),
    immutable("enable-module-command", "no"),
    immutable("enable-protected-configs", "no"),
    unsupported("hide-user-data-from-log", YesNo, "no", "use telemetry.log.keys in the configuration file"),
    unsupported("import-mode", YesNo, "no", "expiry and eviction cannot be suspended"),
    immutable("io-threads-do-reads", "yes"),
    hidden("key-load-delay", NO_DELAY),
    unsupported("key-memory-histograms", YesNo, "no", "PREFIXES reports memory by key pattern"),
    immutable("logfile", ""),
    unsupported("min-replicas-max-lag", COUNT, "0", NO_REPLICAS),
    unsupported("min-replicas-to-write", COUNT, "0", NO_REPLICAS),
    unsupported("min-slaves-max-lag", COUNT, "0", NO_REPLICAS),
    unsupported("min-slaves-to-write", COUNT, "0", NO_REPLICAS),
    unsupported("oom-score-adj", Text, "no", "the node does not adjust its OOM score"),
    unsupported("oom-score-adj-values", Text, "0 200 800", "the node does not adjust its OOM score"),
    immutable("pidfile", ""),
    hidden("rdb-key-save-delay", NO_DELAY),
    immutable("rdbchecksum", "yes"),
    unsupported("repl-diskless-load", Text, "disabled", NO_REPLICAS),
    unsupported("repl-ping-replica-period", SAMPLES, "10", NO_REPLICAS),
    unsupported("repl-ping-slave-period", SAMPLES, "10", NO_REPLICAS),
    unsupported("repl-timeout", SAMPLES, "60", NO_REPLICAS),
    unsupported("replica-serve-stale-data", YesNo, "yes", NO_REPLICAS),
    unsupported("search-default-dialect", Integer(1, 4), "1", "add DIALECT to each search"),
    unsupported(
        "search-on-timeout",
        Word(&["return", "fail", "return-strict"]),
        "fail",
        "a search never returns partial results",
    ),
    immutable("set-proc-title", "no"),
    unsupported("shutdown-on-sigint", Text, "default", SIGNALS),
    unsupported("shutdown-on-sigterm", Text, "default", SIGNALS),
    unsupported("slave-serve-stale-data", YesNo, "yes", NO_REPLICAS),
    unsupported("slowlog-entry-max-argc", COUNT, "32", "the size of slow log entries is fixed"),
    unsupported("slowlog-entry-max-string-len", COUNT, "128", "the size of slow log entries is fixed"),
    immutable("supervised", "no"),
    immutable("syslog-enabled", "no"),
    unsupported("tls-auth-clients-user", Text, "off", "a certificate does not select a user"),
    unsupported("tls-ca-cert-dir", Text, "", "put all CA certificates in one file (tls-ca-cert-file)"),
    unsupported("tls-ciphers", Text, "", NO_TLS_CHOICE),
    unsupported("tls-ciphersuites", Text, "", NO_TLS_CHOICE),
    unsupported("tls-client-cert-file", Text, "", "the node uses a single certificate (tls-cert-file)"),
    unsupported("tls-client-key-file", Text, "", "the node uses a single certificate (tls-cert-file)"),
    unsupported("tls-dh-params-file", Text, "", NO_TLS_CHOICE),
    Unsupported {
        is_secret: true,
        ..unsupported("tls-key-file-pass", Text, "", "the key must not be protected by a passphrase")
    },
    unsupported("tls-prefer-server-ciphers", YesNo, "no", NO_TLS_CHOICE),
    unsupported("tls-protocols", Text, "TLSv1.2 TLSv1.3", "TLS 1.2 and TLS 1.3 are always enabled"),
    unsupported("tls-session-caching", YesNo, "yes", NO_TLS_CHOICE),
    hidden("watchdog-period", "the software watchdog is not implemented"),
];

/// The tuning parameters. Ignoring them weakens no guarantee of durability or security.
pub const IGNORED: &[Unsupported] = &[
    unsupported("active-defrag-cycle-max", PERCENT, "25", NO_DEFRAG),
    unsupported("active-defrag-cycle-min", PERCENT, "1", NO_DEFRAG),
    unsupported("active-defrag-cycle-us", Integer(0, 100_000), "500", NO_DEFRAG),
    unsupported("active-defrag-ignore-bytes", MEMORY, "104857600", NO_DEFRAG),
    unsupported("active-defrag-max-scan-fields", SAMPLES, "1000", NO_DEFRAG),
    unsupported("active-defrag-threshold-lower", COUNT, "10", NO_DEFRAG),
    unsupported("active-defrag-threshold-upper", COUNT, "100", NO_DEFRAG),
    unsupported("active-expire-effort", EFFORT, "1", "the time budget of the expiry cycle is fixed"),
    unsupported("activedefrag", YesNo, "yes", NO_DEFRAG),
    unsupported("activerehashing", YesNo, "no", "hash tables grow incrementally and need no rehashing"),
    unsupported("aof-rewrite-incremental-fsync", YesNo, "yes", SYNCED),
    unsupported("crash-memcheck-enabled", YesNo, "no", "memory is not tested after a crash"),
    unsupported("dual-channel-replication-enabled", YesNo, "no", NO_REPLICAS),
    unsupported(
        "dynamic-hz",
        YesNo,
        "no",
        "background task intervals do not depend on the number of clients",
    ),
    unsupported("extended-redis-compatibility", YesNo, "yes", "the node always identifies itself as Redis"),
    unsupported("jemalloc-bg-thread", YesNo, "yes", "the allocator cannot be tuned"),
    unsupported("lazyfree-lazy-eviction", YesNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-expire", YesNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-server-del", YesNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-user-del", YesNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-user-flush", YesNo, "yes", BIG_VALUES),
    unsupported("lfu-decay-time", COUNT, "1", LFU),
    unsupported("lfu-log-factor", COUNT, "10", LFU),
    unsupported("list-compress-depth", COUNT, "0", "lists are not compressed"),
    unsupported("lookahead", SAMPLES, "16", BATCHING),
    unsupported("max-new-connections-per-cycle", Integer(1, 1000), "10", BATCHING),
    unsupported("max-new-tls-connections-per-cycle", Integer(1, 1000), "1", BATCHING),
    unsupported("no-appendfsync-on-rewrite", YesNo, "no", "fsync continues while snapshots are written"),
    unsupported("prefetch-batch-max-size", Integer(0, 128), "16", BATCHING),
    unsupported("rdb-save-incremental-fsync", YesNo, "yes", SYNCED),
    unsupported("repl-backlog-size", MEMORY, "0", NO_REPLICAS),
    unsupported("repl-backlog-ttl", COUNT, "3600", NO_REPLICAS),
    unsupported("repl-disable-tcp-nodelay", YesNo, "no", NO_REPLICAS),
    unsupported("repl-diskless-sync", YesNo, "no", NO_REPLICAS),
    unsupported("repl-diskless-sync-delay", COUNT, "5", NO_REPLICAS),
    unsupported("repl-diskless-sync-max-replicas", COUNT, "0", NO_REPLICAS),
    unsupported("replica-full-sync-buffer-limit", MEMORY, "0", NO_REPLICAS),
    unsupported("replica-lazy-flush", YesNo, "yes", BIG_VALUES),
    unsupported(
        "sanitize-dump-payload",
        Word(&["no", "yes", "clients"]),
        "yes",
        "payloads are always validated",
    ),
    unsupported("slave-lazy-flush", YesNo, "yes", BIG_VALUES),
];
