//! Checks that real nodes emit what the telemetry catalogue lists. Nodes record what they emitted in
//! `$EMITTED_TELEMETRY_DIR`, so this test runs after all others.

use std::collections::BTreeSet;
use std::fs;

use hypercache::telemetry::catalogue::CATALOGUE;
use hypercache::telemetry::definition::Kind;
use hypercache::telemetry::events;
use hypercache::telemetry::operation::OPERATIONS;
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
            "metric hypercache_log_failures_total",
            "metric hypercache_log_syncs_delayed_total",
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
            "metric hypercache_cluster_messages_dropped_total",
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
            "metric hypercache_log_unsynced_timestamp_seconds",
            "metric hypercache_telemetry_log_lines_dropped_total",
            "metric hypercache_telemetry_log_lines_suppressed_total",
            "metric hypercache_telemetry_records_dropped_total",
        ],
    ),
    ("a memory cgroup", &["event memory-limit-changed"]),
    ("a scrape after the node has stopped", &["operation node.stop"]),
    ("a forwarded command that is traced", &["operation cluster.letter"]),
];

/// Each catalogue entry, as the names under which it is recorded: a renamed metric also has its deprecated name.
fn catalogue() -> Vec<Vec<String>> {
    let events = events::catalogue().map(|event| format!("event {}", event.name.replace(['.', '_'], "-")));
    let operations = OPERATIONS.iter().map(|operation| format!("operation {}", operation.name));
    let metrics = CATALOGUE.iter().filter(|metric| metric.replacement().is_none()).map(|metric| {
        let suffix = if matches!(metric.kind, Kind::Histogram) { "_count" } else { "" };
        let names = CATALOGUE.iter().filter(|entry| entry.replacement().unwrap_or(entry.name) == metric.name);
        names.map(|entry| format!("metric {}{suffix}", entry.name)).collect()
    });
    events.chain(operations).map(|name| vec![name]).chain(metrics).collect()
}

#[test]
fn nodes_emit_what_the_catalogue_lists() {
    let directory =
        emitted_telemetry_dir().expect("set EMITTED_TELEMETRY_DIR, and run the other tests first");
    let files = fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let texts: Vec<String> = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
    let emitted: BTreeSet<&str> = texts.iter().flat_map(|text| text.lines()).collect();
    let catalogue = catalogue();
    let mut silent: Vec<&Vec<String>> =
        catalogue.iter().filter(|names| !names.iter().all(|name| emitted.contains(name.as_str()))).collect();
    for (need, optional) in OPTIONAL {
        for name in *optional {
            assert!(catalogue.iter().flatten().any(|known| known == name), "{name} is not in the catalogue");
        }
        let is_optional =
            |names: &mut &Vec<String>| names.iter().any(|name| optional.contains(&name.as_str()));
        let missing: Vec<&str> = silent.extract_if(.., is_optional).map(|names| names[0].as_str()).collect();
        if !missing.is_empty() {
            println!("not triggered: telemetry that needs {need}: {}", missing.join(", "));
        }
    }
    assert!(silent.is_empty(), "no node emitted: {silent:#?}");
}
