use std::time::Duration;

use hypercache_fixtures::node::Fixture;
use hypercache_persistence::wal_telemetry::*;
use hypercache_persistence_files::log::{LogFault, LogObserver, LogOperation};

fn fault(consecutive: u64, broken: bool) -> LogFault {
    let error = "no space left".to_owned();
    LogFault { operation: LogOperation::Write, error, consecutive, broken }
}

#[test]
fn every_failure_is_counted_and_logging_backs_off() {
    let (fixture, console) = Fixture::logging();
    let telemetry = fixture.node.telemetry.clone();
    let observer = WalTelemetry::new(telemetry.clone());
    assert!(telemetry.render().contains("hypercache_wal_failures_total{operation=\"remove\"} 0\n"));
    for consecutive in 1..=5 {
        observer.failed(&fault(consecutive, false));
    }
    observer.failed(&fault(6, true));
    observer.recovered();
    assert!(telemetry.render().contains("hypercache_wal_failures_total{operation=\"write\"} 6\n"));
    drop(fixture);
    let text = console.text();
    let lines: Vec<serde_json::Value> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let logged: Vec<_> = lines
        .iter()
        .map(|line| (line["event.action"].as_str().unwrap(), line["hypercache.failures"].as_u64()))
        .filter(|(action, _)| action.starts_with("log-"))
        .collect();
    let expected = [
        ("log-failed", Some(1)),
        ("log-failed", Some(2)),
        ("log-failed", Some(4)),
        ("log-broken", Some(6)),
        ("log-recovered", None),
    ];
    assert_eq!(logged, expected, "{text}");
    let recovered = lines.iter().find(|line| line["event.action"] == "log-recovered").unwrap();
    assert!(recovered["event.duration"].as_u64().unwrap() > 0, "since the first failure");
}

#[test]
fn each_sync_is_measured_and_a_slow_one_is_logged() {
    let (fixture, console) = Fixture::logging();
    let telemetry = fixture.node.telemetry.clone();
    let observer = WalTelemetry::new(telemetry.clone());
    observer.synced(3, Duration::from_millis(4));
    observer.synced(200, SLOW_SYNC);
    let page = telemetry.render();
    for line in [
        "hypercache_wal_fsync_duration_seconds_bucket{le=\"0.005\"} 1\n",
        "hypercache_wal_fsync_duration_seconds_count 2\n",
        "hypercache_wal_fsync_records_sum 203\n",
        "hypercache_operation_duration_seconds_count{operation=\"log.sync\",outcome=\"ok\"} 2\n",
    ] {
        assert!(page.contains(line), "{line}{page}");
    }
    drop(fixture);
    let text = console.text();
    assert_eq!(text.matches("\"log-sync-slow\"").count(), 1, "{text}");
}
