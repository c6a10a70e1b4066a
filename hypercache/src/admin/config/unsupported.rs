//! Redis parameters for features that HyperCache lacks or does not let you tune. Each has one fixed value, and
//! `CONFIG SET` rejects any other.

use crate::admin::config::values::Apply;
use crate::admin::config::values::integer;
use crate::admin::config::values::memory;
use crate::admin::config::values::only;
use crate::admin::config::values::yes_or_no;

/// A parameter that has one value.
pub struct Unsupported {
    /// Its name, in lower case.
    pub name: &'static str,
    /// The value it has.
    pub value: &'static str,
    /// Whether only a pattern that is its name finds it, as with Redis's aids for tests.
    pub hidden: bool,
    takes: Takes,
    reason: &'static str,
}

/// What Redis takes for a parameter.
#[derive(Clone, Copy)]
enum Takes {
    /// Nothing while the server runs.
    Nothing,
    YesOrNo,
    Integer {
        min: i64,
        max: i64,
    },
    Memory,
    Text,
}

impl Unsupported {
    /// Whether it takes a value at all while the node runs.
    pub fn is_settable(&self) -> bool {
        !matches!(self.takes, Takes::Nothing)
    }

    /// Checks a value; there is nothing to change where it is the one there is.
    pub fn check<'a>(&self, text: &str) -> Result<Apply<'a>, String> {
        let told = match self.takes {
            Takes::Nothing | Takes::Text => text.to_owned(),
            Takes::YesOrNo => yes_or_no(text)?.to_owned(),
            Takes::Integer { min, max } => integer(text, min, max)?.to_string(),
            Takes::Memory => memory(text, 0, i64::MAX)?.to_string(),
        };
        only(&told, self.value, self.reason)
    }
}

const fn unsupported(
    name: &'static str,
    takes: Takes,
    value: &'static str,
    reason: &'static str,
) -> Unsupported {
    Unsupported { name, value, hidden: false, takes, reason }
}

const fn hidden(name: &'static str, reason: &'static str) -> Unsupported {
    Unsupported { name, value: "0", hidden: true, takes: SIGNED, reason }
}

const COUNT: Takes = Takes::Integer { min: 0, max: i32::MAX as i64 };
const SIGNED: Takes = Takes::Integer { min: i32::MIN as i64, max: i32::MAX as i64 };
const EFFORT: Takes = Takes::Integer { min: 1, max: 10 };
const SAMPLES: Takes = Takes::Integer { min: 1, max: i32::MAX as i64 };
const PERCENT: Takes = Takes::Integer { min: 1, max: 99 };
const PORT: Takes = Takes::Integer { min: 0, max: 65535 };

const CUT_OFF: &str = "an incomplete record at the end of the WAL is always truncated";
const NO_CLUSTER: &str =
    "Redis Cluster parameters do not apply; see the cluster section of the configuration file";
const NO_DEFRAG: &str = "defragmentation is automatic and cannot be tuned";
const NO_REPLICAS: &str = "Redis replication parameters do not apply; clustered stores replicate according to their \
     replication_factor";
const NO_DELAY: &str = "artificial delays are not implemented";
const NO_TLS_CHOICE: &str = "the TLS library controls this setting";
const BIG_VALUES: &str = "large values are always freed in the background";
const AT_START: &str = "the value is fixed at startup";

/// All of them.
pub const UNSUPPORTED: &[Unsupported] = &[
    unsupported("active-defrag-cycle-max", PERCENT, "25", NO_DEFRAG),
    unsupported("active-defrag-cycle-min", PERCENT, "1", NO_DEFRAG),
    unsupported("active-defrag-ignore-bytes", Takes::Memory, "104857600", NO_DEFRAG),
    unsupported("active-defrag-max-scan-fields", SAMPLES, "1000", NO_DEFRAG),
    unsupported("active-defrag-threshold-lower", COUNT, "10", NO_DEFRAG),
    unsupported("active-defrag-threshold-upper", COUNT, "100", NO_DEFRAG),
    unsupported("active-expire-effort", EFFORT, "1", "the time budget of the expiry cycle is fixed"),
    unsupported("activedefrag", Takes::YesOrNo, "yes", NO_DEFRAG),
    unsupported(
        "activerehashing",
        Takes::YesOrNo,
        "no",
        "hash tables grow incrementally and need no rehashing",
    ),
    unsupported("aof-load-truncated", Takes::YesOrNo, "yes", CUT_OFF),
    unsupported("aof-timestamp-enabled", Takes::YesOrNo, "yes", "WAL records always have a timestamp"),
    unsupported(
        "aof-use-rdb-preamble",
        Takes::YesOrNo,
        "yes",
        "recovery always loads snapshots and then replays the WAL",
    ),
    unsupported("appenddirname", Takes::Nothing, "log", AT_START),
    unsupported(
        "bind-source-addr",
        Takes::Text,
        "",
        "the operating system chooses the source address of outgoing connections",
    ),
    unsupported("cluster-allow-reads-when-down", Takes::YesOrNo, "no", NO_CLUSTER),
    unsupported("cluster-announce-bus-port", PORT, "0", NO_CLUSTER),
    unsupported("cluster-announce-hostname", Takes::Text, "", NO_CLUSTER),
    unsupported("cluster-announce-human-nodename", Takes::Text, "", NO_CLUSTER),
    unsupported("cluster-announce-ip", Takes::Text, "", NO_CLUSTER),
    unsupported("cluster-announce-port", PORT, "0", NO_CLUSTER),
    unsupported("cluster-announce-tls-port", PORT, "0", NO_CLUSTER),
    unsupported("cluster-link-sendbuf-limit", Takes::Memory, "0", NO_CLUSTER),
    unsupported("cluster-node-timeout", COUNT, "15000", NO_CLUSTER),
    unsupported("cluster-preferred-endpoint-type", Takes::Text, "ip", NO_CLUSTER),
    unsupported("crash-log-enabled", Takes::YesOrNo, "no", "panics are written to the regular log"),
    unsupported("daemonize", Takes::Nothing, "no", AT_START),
    unsupported("dbfilename", Takes::Text, "", "snapshot file names are generated"),
    unsupported(
        "dynamic-hz",
        Takes::YesOrNo,
        "no",
        "background task intervals do not depend on the number of clients",
    ),
    unsupported("enable-module-command", Takes::Nothing, "no", AT_START),
    unsupported("enable-protected-configs", Takes::Nothing, "no", AT_START),
    unsupported("io-threads-do-reads", Takes::Nothing, "yes", AT_START),
    hidden("key-load-delay", NO_DELAY),
    unsupported("lazyfree-lazy-eviction", Takes::YesOrNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-expire", Takes::YesOrNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-server-del", Takes::YesOrNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-user-del", Takes::YesOrNo, "yes", BIG_VALUES),
    unsupported("lazyfree-lazy-user-flush", Takes::YesOrNo, "yes", BIG_VALUES),
    unsupported("list-compress-depth", COUNT, "0", "lists are not compressed"),
    unsupported("logfile", Takes::Nothing, "", AT_START),
    unsupported("min-replicas-max-lag", COUNT, "0", NO_REPLICAS),
    unsupported("min-replicas-to-write", COUNT, "0", NO_REPLICAS),
    unsupported("min-slaves-max-lag", COUNT, "0", NO_REPLICAS),
    unsupported("min-slaves-to-write", COUNT, "0", NO_REPLICAS),
    unsupported(
        "no-appendfsync-on-rewrite",
        Takes::YesOrNo,
        "no",
        "fsync continues while snapshots are written",
    ),
    unsupported("oom-score-adj", Takes::Text, "no", "the node does not adjust its OOM score"),
    unsupported("oom-score-adj-values", Takes::Text, "0 200 800", "the node does not adjust its OOM score"),
    unsupported("pidfile", Takes::Nothing, "", AT_START),
    hidden("rdb-key-save-delay", NO_DELAY),
    unsupported("rdbchecksum", Takes::Nothing, "yes", AT_START),
    unsupported("repl-backlog-size", Takes::Memory, "0", NO_REPLICAS),
    unsupported("repl-backlog-ttl", COUNT, "3600", NO_REPLICAS),
    unsupported("repl-disable-tcp-nodelay", Takes::YesOrNo, "no", NO_REPLICAS),
    unsupported("repl-diskless-load", Takes::Text, "disabled", NO_REPLICAS),
    unsupported("repl-diskless-sync", Takes::YesOrNo, "no", NO_REPLICAS),
    unsupported("repl-diskless-sync-delay", COUNT, "5", NO_REPLICAS),
    unsupported("repl-diskless-sync-max-replicas", COUNT, "0", NO_REPLICAS),
    unsupported("repl-ping-replica-period", SAMPLES, "10", NO_REPLICAS),
    unsupported("repl-ping-slave-period", SAMPLES, "10", NO_REPLICAS),
    unsupported("repl-timeout", SAMPLES, "60", NO_REPLICAS),
    unsupported("replica-announced", Takes::YesOrNo, "no", NO_REPLICAS),
    unsupported("replica-priority", COUNT, "100", NO_REPLICAS),
    unsupported("replica-serve-stale-data", Takes::YesOrNo, "yes", NO_REPLICAS),
    unsupported("set-proc-title", Takes::Nothing, "no", AT_START),
    unsupported(
        "shutdown-on-sigint",
        Takes::Text,
        "default",
        "SIGINT and SIGTERM always start the same graceful shutdown",
    ),
    unsupported(
        "shutdown-on-sigterm",
        Takes::Text,
        "default",
        "SIGINT and SIGTERM always start the same graceful shutdown",
    ),
    unsupported("slave-priority", COUNT, "100", NO_REPLICAS),
    unsupported("slave-serve-stale-data", Takes::YesOrNo, "yes", NO_REPLICAS),
    unsupported("supervised", Takes::Nothing, "no", AT_START),
    unsupported("syslog-enabled", Takes::Nothing, "no", AT_START),
    unsupported("tls-ca-cert-dir", Takes::Text, "", "put all CA certificates in one file (tls-ca-cert-file)"),
    unsupported("tls-ciphers", Takes::Text, "", NO_TLS_CHOICE),
    unsupported("tls-ciphersuites", Takes::Text, "", NO_TLS_CHOICE),
    unsupported(
        "tls-client-cert-file",
        Takes::Text,
        "",
        "the node uses a single certificate (tls-cert-file)",
    ),
    unsupported("tls-client-key-file", Takes::Text, "", "the node uses a single certificate (tls-cert-file)"),
    unsupported("tls-dh-params-file", Takes::Text, "", NO_TLS_CHOICE),
    unsupported("tls-key-file-pass", Takes::Text, "", "the key must not be protected by a passphrase"),
    unsupported("tls-prefer-server-ciphers", Takes::YesOrNo, "no", NO_TLS_CHOICE),
    unsupported("tls-protocols", Takes::Text, "TLSv1.2 TLSv1.3", "TLS 1.2 and TLS 1.3 are always enabled"),
    unsupported("tls-session-caching", Takes::YesOrNo, "yes", NO_TLS_CHOICE),
    hidden("watchdog-period", "the software watchdog is not implemented"),
];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::config::parameters;

    #[test]
    fn names_are_in_order_and_nowhere_else() {
        assert!(
            UNSUPPORTED.is_sorted_by(|left, right| left.name < right.name),
            "not sorted, or a name twice"
        );
        for unsupported in UNSUPPORTED {
            assert_eq!(unsupported.name, unsupported.name.to_ascii_lowercase());
            assert!(
                !parameters::all().any(|real| real.name == unsupported.name),
                "{} is also real",
                unsupported.name
            );
        }
    }

    #[test]
    fn each_takes_the_value_it_has() {
        for unsupported in UNSUPPORTED.iter().filter(|unsupported| unsupported.is_settable()) {
            assert!(unsupported.check(unsupported.value).is_ok(), "{}", unsupported.name);
        }
    }

    #[test]
    fn what_redis_would_not_take_is_told_so_and_what_it_would_is_refused_with_the_reason() {
        for (name, value, reason) in [
            ("list-compress-depth", "1", "not supported: lists are not compressed"),
            ("list-compress-depth", "x", "argument couldn't be parsed into an integer"),
            ("list-compress-depth", "-1", "argument must be between 0 and 2147483647 inclusive"),
            ("activedefrag", "maybe", "argument must be 'yes' or 'no'"),
            (
                "repl-backlog-size",
                "1mb",
                "not supported: Redis replication parameters do not apply; clustered stores replicate \
                 according to their replication_factor",
            ),
        ] {
            let unsupported = UNSUPPORTED.iter().find(|unsupported| unsupported.name == name).unwrap();
            assert_eq!(unsupported.check(value).err().as_deref(), Some(reason), "{name} {value}");
        }
    }
}
