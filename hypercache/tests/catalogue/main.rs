//! Checks that real nodes emit what the telemetry catalogue lists. Nodes record what they emitted in
//! `$EMITTED_TELEMETRY_DIR`, so this test runs after all others.

use std::collections::BTreeSet;
use std::fs;

use hypercache_telemetry::catalogue::CATALOGUE;
use hypercache_telemetry::definition::Kind;
use hypercache_telemetry::events;
use hypercache_telemetry::operation::OPERATIONS;
use hypercache_test_support::emitted_telemetry_dir;

/// Entries that the tests do not trigger reliably, by what they need. Those that were not emitted are reported as
/// not triggered. Prefer a test in `tests/node/emitted.rs` to a new entry here.
const OPTIONAL: &[(&str, &[&str])] = &[
    (
        "a slow or failing disk",
        &[
            "event log-broken",
            "event log-failed",
            "event log-recovered",
            "event log-sync-slow",
            "metric hypercache_wal_failures_total",
            "metric hypercache_wal_fsyncs_delayed_total",
            "operation log.remove",
            "operation log.write",
        ],
    ),
    (
        "a network fault or a race between nodes",
        &[
            "event cluster-node-not-admitted",
            "event cluster-not-formed",
            "event peer-answers",
            "event peer-fails",
            "event peer-refuses",
            "event replication-copy-failed",
            "event store-migration-delayed",
            "metric hypercache_cluster_pubsub_dropped_messages_total",
        ],
    ),
    (
        "a scripted race, which the in-process cluster checks",
        &[
            "event replication-handover-delayed",
            "event replication-spool-sent",
            "event replication-staging-skipped",
            "metric hypercache_replication_catch_ups_total",
            "operation replication.catch_up",
        ],
    ),
    (
        "an internal failure",
        &[
            "event consensus-failed",
            "event gossip-failed",
            "event replication-differs",
            "event replication-entry-refused",
            "event request-failed",
            "event store-not-followed",
        ],
    ),
    (
        "overload, contention or a particular timing",
        &[
            "event expiry-overrun",
            "event filter-compacted",
            "event filter-grown",
            "event memory-purged",
            "event replication-copy-repeated",
            "event replication-throttled",
            "event telemetry-degraded",
            "event telemetry-log-suppressed",
            "event telemetry-recovered",
            "event telemetry-span-export-failed",
            "metric hypercache_lock_wait_seconds_count",
            "metric hypercache_wal_unsynced_timestamp_seconds",
            "metric hypercache_telemetry_log_lines_dropped_total",
            "metric hypercache_telemetry_log_lines_suppressed_total",
            "metric hypercache_telemetry_records_dropped_total",
        ],
    ),
    ("a memory cgroup", &["event memory-limit-changed"]),
    ("a scrape after the node has stopped", &["operation node.stop"]),
    ("a forwarded command that is traced", &["operation cluster.letter"]),
];

/// Each catalogue entry, by the name under which it is recorded.
fn catalogue() -> Vec<String> {
    let events = events::catalogue().map(|event| format!("event {}", event.name.replace(['.', '_'], "-")));
    let operations = OPERATIONS.iter().map(|operation| format!("operation {}", operation.name));
    let metrics = CATALOGUE.iter().map(|metric| {
        let suffix = if matches!(metric.kind, Kind::Histogram) { "_count" } else { "" };
        format!("metric {}{suffix}", metric.name)
    });
    events.chain(operations).chain(metrics).collect()
}

#[test]
fn nodes_emit_what_the_catalogue_lists() {
    let directory =
        emitted_telemetry_dir().expect("set EMITTED_TELEMETRY_DIR, and run the other tests first");
    let files = fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let texts: Vec<String> = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let emitted: BTreeSet<&str> = texts.iter().flat_map(|text| text.lines()).collect();
    let catalogue = catalogue();
    let mut silent: Vec<&str> =
        catalogue.iter().map(String::as_str).filter(|name| !emitted.contains(name)).collect();
    for (need, optional) in OPTIONAL {
        for name in *optional {
            assert!(catalogue.iter().any(|known| known == name), "{name} is not in the catalogue");
        }
        let missing: Vec<&str> = silent.extract_if(.., |name| optional.contains(name)).collect();
        if !missing.is_empty() {
            println!("not triggered: telemetry that needs {need}: {}", missing.join(", "));
        }
    }
    assert!(silent.is_empty(), "no node emitted: {silent:#?}");
}
