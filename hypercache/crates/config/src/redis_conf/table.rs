//! Every directive of Redis 7.0 to 8.8 and Valkey 9.1, and what it means here.
//!
//! `sections` declares the directives that set one key, and `parameters` those that have no key. `unsupported` declares
//! the directives that have no effect but that `CONFIG` reports.

use std::sync::LazyLock;

use crate::notice::Place;
use crate::redis_conf::unsupported::{IGNORED, UNSUPPORTED, Unsupported};
use crate::redis_conf::values::Kind;
use crate::redis_conf::{Translation, include, listeners, modules, replicaof, storage, translation};
use crate::setting::{Conversion, Declared};
use crate::{KEYLESS, setting};

/// Applies a directive that has its own rules.
pub type Handler = fn(&mut Translation, &Place, &[String]) -> Result<(), String>;

/// What a directive does.
#[derive(Clone, Copy)]
pub enum Action {
    /// Sets the key that declares this name.
    Key(&'static Declared),
    /// Sets the entry of the same name in `cache.parameters`.
    Parameter(Kind),
    /// Is combined with other directives after the last one has been read.
    Deferred(Kind),
    /// Has its own rules.
    Special(Handler),
    /// Affects results, security or durability. Only these values are honoured; the text says why.
    Only(&'static [&'static str], &'static str),
    /// Affects security or durability and is never honoured; the text says why.
    Refused(&'static str),
    /// Concerns only the process, and is not refused because stock files have it. A value other than these is reported.
    Unapplied(&'static [&'static str]),
    /// Tunes Redis's internals, and takes one value.
    Ignored,
    /// Tunes Redis's internals, and takes a list of values.
    IgnoredList,
}

use Action::*;

const PORT: Kind = Kind::Integer(0, 65_535);

/// Names, separated by spaces, and their action. Names that share a setting start with the canonical one.
const DIRECTIVES: &[(&str, Action)] = &[
    ("include", Special(include::include)),
    // Listeners and clients.
    ("bind", Special(listeners::bind)),
    ("port", Deferred(PORT)),
    ("unixsocket", Deferred(Kind::Text)),
    ("unixsocketperm", Deferred(Kind::Text)),
    ("client-output-buffer-limit", Special(listeners::output_limits)),
    // Security.
    ("user", Special(translation::user)),
    ("rename-command", Special(translation::rename_command)),
    ("aclfile", Deferred(Kind::Text)),
    ("tls-port", Deferred(PORT)),
    ("tls-protocols", Special(listeners::tls_protocols)),
    // Data.
    ("loadmodule", Special(modules::load)),
    // Persistence.
    ("dir", Special(storage::dir)),
    ("save", Special(storage::save)),
    ("appendonly", Deferred(Kind::YesNo)),
    ("dbfilename", Deferred(Kind::FileName)),
    ("appendfilename", Deferred(Kind::FileName)),
    ("appenddirname", Deferred(Kind::FileName)),
    // Diagnostics.
    ("log-format", Special(translation::log_format)),
    // Following a primary.
    ("replicaof slaveof", Special(replicaof::address)),
    ("tls-client-cert-file", Deferred(Kind::Text)),
    ("tls-client-key-file", Deferred(Kind::Text)),
    ("tls-client-key-file-pass", Deferred(Kind::Text)),
    ("replica-read-only slave-read-only", Deferred(Kind::YesNo)),
    ("replica-serve-stale-data slave-serve-stale-data", Deferred(Kind::YesNo)),
    // Unsupported directives.
    (
        "min-replicas-to-write min-slaves-to-write",
        Only(&["0"], "a standalone node has no replicas; see docs/cluster.md"),
    ),
    (
        "cluster-enabled",
        Only(
            &["no", "false"],
            "a node cannot join a Redis Cluster; configure a cluster as in docs/cluster.md",
        ),
    ),
    ("sentinel", Refused("a cluster serves Sentinel clients itself; see docs/cluster-clients.md")),
    ("aof-load-truncated", Only(&["yes"], "an incomplete last record is always discarded")),
    (
        "shutdown-on-sigint shutdown-on-sigterm",
        Only(&["default", "now"], "a signal always saves the persistent data, and nothing else"),
    ),
    ("import-mode", Only(&["no"], "expiry and eviction cannot be suspended")),
    ("tls-ciphers tls-ciphersuites", Only(&[""], "the cipher suites are fixed")),
    ("tls-key-file-pass", Only(&[""], "the private key must not have a passphrase")),
    ("tls-ca-cert-dir", Only(&[""], "put all CA certificates in tls-ca-cert-file")),
    ("tls-auth-clients-user", Only(&["off"], "a certificate does not select a user")),
    ("unixsocketgroup", Only(&[""], "the socket belongs to the group of the process")),
    ("socket-mark-id", Only(&["0"], "sockets cannot be marked")),
    ("rdma-port", Only(&["0"], "RDMA is not available")),
    ("tls-session-caching", Only(&["yes"], "sessions can always be resumed")),
    ("bind-source-addr", Only(&[""], "the operating system chooses the source address")),
    ("locale-collate", Only(&["", "C", "POSIX"], "SORT always compares bytes")),
    ("propagation-error-behavior", Only(&["ignore"], "the node never exits for an error of its primary")),
    ("replica-ignore-maxmemory slave-ignore-maxmemory", Deferred(Kind::YesNo)),
    ("slowlog-entry-max-argc", Only(&["32"], "a slow log entry has up to 32 arguments")),
    ("slowlog-entry-max-string-len", Only(&["128"], "a slow log entry has up to 128 bytes of an argument")),
    ("search-default-dialect", Only(&["1"], "add DIALECT to each search")),
    ("search-default-scorer", Only(&["BM25STD"], "BM25STD is the only scorer")),
    ("search-on-timeout", Only(&["return", "fail"], "a search never returns partial results")),
    ("search-min-prefix", Only(&["1", "2"], "a prefix may have any length")),
    ("search-min-stem-len", Only(&["4"], "words are stemmed from 4 characters")),
    ("search-ext-load", Only(&[""], "extensions cannot be loaded")),
    (
        // Redis Stack's image passes 10000.
        "search-max-search-results search-max-aggregate-results",
        Only(&["-1", "10000", "1000000", "2147483648"], "the limit of LIMIT is fixed"),
    ),
    // The process and its log.
    ("hide-user-data-from-log", Special(translation::hide_user_data)),
    ("shutdown-timeout", Special(translation::shutdown_timeout)),
    ("daemonize", Unapplied(&["no"])),
    ("supervised", Unapplied(&["no"])),
    ("pidfile", Unapplied(&["", "/var/run/redis_6379.pid", "/var/run/valkey_6379.pid"])),
    ("logfile", Unapplied(&["", "/dev/stdout"])),
    ("syslog-enabled", Unapplied(&["no"])),
    ("oom-score-adj", Unapplied(&["no"])),
    (
        "log-timestamp-format syslog-ident syslog-facility always-show-logo proc-title-template \
         server-cpulist server_cpulist bio-cpulist bio_cpulist aof-rewrite-cpulist aof_rewrite_cpulist bgsave-cpulist \
         bgsave_cpulist use-exit-on-panic enable-debug-assert debug-context req-res-logfile",
        Ignored,
    ),
    ("oom-score-adj-values ignore-warnings rdma-bind", IgnoredList),
    // Settings for which the node is always at least as strict.
    ("rdb-version-check aof-load-corrupt-tail-max-size", Ignored),
    // Redis's internals.
    (
        "hash-seed list-max-ziplist-entries list-max-ziplist-value lua-replicate-commands array-slice-size \
         array-sparse-kmax array-sparse-kmin vset-force-single-threaded-execution aof-disable-auto-gc \
         loading-process-events-interval-bytes events-per-io-thread mptcp rdma-completion-vector rdma-rx-size \
         tls-session-cache-size tls-session-cache-timeout tls-auto-reload-interval",
        Ignored,
    ),
    // Tuning of Redis Search.
    (
        "search-_bg-index-mem-pct-thr search-_bg-index-oom-pause-time \
         search-_fallback-to-main-thread-when-block-client-unavailable search-_free-resource-on-thread \
         search-_info-on-zero-indexes search-_max-trim-delay-ms search-_min-trim-delay-ms search-_numeric-compress \
         search-_numeric-ranges-parents search-_print-profile-clock search-_prioritize-intersect-union-children \
         search-_simulate-in-flex search-_trimming-state-check-delay-ms search-bg-index-sleep-duration-us \
         search-bg-index-sleep-gap search-conn-per-shard search-connect-timeout search-cursor-max-idle \
         search-cursor-reply-threshold search-disk-buffer-percentage \
         search-enable-unstable-features search-fork-gc-clean-threshold search-fork-gc-retry-interval \
         search-fork-gc-run-interval search-fork-gc-sleep-before-exit search-friso-ini search-gc-scan-size \
         search-index-cursor-limit search-indexer-yield-every-ops search-io-threads search-max-aggregate-groups \
         search-max-doctablesize search-max-prefix-expansions \
         search-min-operation-workers search-min-phonetic-term-len \
         search-monitor-expiration search-multi-text-slop search-no-gc search-no-mem-pools search-on-oom \
         search-partial-indexed-docs search-raw-docid-encoding search-threads search-tiered-hnsw-buffer-limit \
         search-topology-validation-timeout search-union-iterator-heap search-vss-max-resize search-workers \
         search-workers-priority-bias-threshold",
        Ignored,
    ),
    // Tuning of Redis replication.
    ("rdb-del-sync-files repl-mptcp replica-ignore-disk-write-errors", Ignored),
    // These directives matter only with `cluster-enabled yes`.
    (
        "cluster-allow-pubsubshard-when-down cluster-allow-replica-migration cluster-announce-client-ipv4 \
         cluster-announce-client-ipv6 cluster-announce-client-port cluster-announce-client-tls-port \
         cluster-blacklist-ttl cluster-compatibility-sample-ratio cluster-config-file cluster-config-save-behavior \
         cluster-databases cluster-manual-failover-timeout cluster-migration-barrier cluster-ping-interval \
         cluster-port cluster-replica-no-failover cluster-replica-validity-factor cluster-require-full-coverage \
         cluster-slave-no-failover cluster-slave-validity-factor cluster-slot-migration-handoff-max-lag-bytes \
         cluster-slot-migration-log-max-len cluster-slot-migration-write-pause-timeout \
         slot-migration-max-failover-repl-bytes tls-cluster",
        Ignored,
    ),
];

/// A directive in the table.
#[derive(Clone, Copy)]
pub struct Directive {
    /// The directive's name, in lower case.
    pub name: &'static str,
    /// The name under which its value is stored.
    pub canonical: &'static str,
    pub action: Action,
}

impl Directive {
    /// The type of its value, if it can be an entry of `cache.parameters`.
    pub fn parameter_kind(&self) -> Option<Kind> {
        match self.action {
            Parameter(kind) => Some(kind),
            Key(it) if matches!(it.setting.conversion, Conversion::Threshold) => Some(it.setting.kind()),
            _ => None,
        }
    }
}

pub fn all() -> impl Iterator<Item = Directive> {
    static ALL: LazyLock<Vec<Directive>> = LazyLock::new(|| {
        let mut all = Vec::new();
        let mut add = |names: &[&'static str], action| {
            all.extend(names.iter().map(|name| Directive { name, canonical: names[0], action }));
        };
        setting::all().iter().for_each(|it| add(it.setting.redis_names, Key(it)));
        KEYLESS.iter().for_each(|it| add(it.names, Parameter(it.kind)));
        DIRECTIVES.iter().for_each(|(names, action)| add(&Vec::from_iter(names.split(' ')), *action));
        for &Unsupported { name, .. } in UNSUPPORTED.iter().chain(IGNORED) {
            if all.iter().all(|directive| directive.name != name) {
                all.push(Directive { name, canonical: name, action: Ignored });
            }
        }
        all
    });
    ALL.iter().copied()
}

/// The directive of this name, in any letter case.
pub fn find(name: &str) -> Option<Directive> {
    all().find(|directive| directive.name.eq_ignore_ascii_case(name))
}
