//! Process memory: accounting, and the response to memory pressure.

use hypercache_test_support::{TestNode, wait_for, wait_until};
use serde_json::Value;

use crate::support::memory::{fill, limited, line, small_limit};

/// The logged memory pressure changes, in order: action, old level and new level.
fn changes(node: &TestNode) -> Vec<(String, String, String)> {
    let text = |line: &Value, key: &str| line[key].as_str().unwrap_or_default().to_owned();
    let lines = node.lines("node").into_iter();
    let pressure = lines.filter(|line| text(line, "event.action").starts_with("memory-pressure-"));
    pressure
        .map(|line| {
            (
                text(&line, "event.action"),
                text(&line, "hypercache.level_before"),
                text(&line, "hypercache.level"),
            )
        })
        .collect()
}

#[test]
#[cfg(target_os = "linux")]
fn memory_pressure_rises_by_levels_refuses_writes_and_recovers() {
    let node = limited(&small_limit().to_string());
    let mut client = node.client();
    assert_eq!(line(&mut client, "process_memory_limit"), small_limit().to_string());
    assert_eq!(line(&mut client, "process_memory_limit_source"), "configured");
    let (levels, refusal) = fill(&mut client);
    assert!(refusal.starts_with("OOM "), "{refusal}");
    // The last write may have been refused before the next memory measurement.
    assert_eq!(levels[..3], ["normal", "elevated", "high"], "{levels:?}");
    assert!(node.resident_bytes() < small_limit(), "{} bytes", node.resident_bytes());
    // Commands that need no memory are served, and refusals are counted by reason.
    assert_eq!(client.text("GET k1").len(), 4000);
    assert_eq!(node.client().text("PING"), "PONG", "new clients can connect to free memory");
    let metrics = node.metrics();
    let refused = "hypercache_writes_refused_total{store=\"default\",reason=\"memory_pressure\"}";
    assert!(metrics.contains(refused), "{refused} is not in {metrics}");
    assert!(client.text("MEMORY DOCTOR").contains("memory limit"));
    let level = |node: &TestNode| {
        let metrics = node.metrics();
        let sample = metrics.lines().find_map(|line| line.strip_prefix("hypercache_memory_pressure_level "));
        sample.unwrap().to_owned()
    };
    wait_until("the level is critical", || level(&node) == "3");

    // After memory is freed, writes may succeed before the level drops.
    assert_eq!(client.text("FLUSHALL"), "OK");
    wait_until("writes are accepted again", || client.text("SET a 1") == "OK");
    wait_until("the level is normal", || level(&node) == "0");
    let logged = wait_for("all level changes are logged", || {
        Some(changes(&node)).filter(|logged| logged.last().is_some_and(|(_, _, to)| to == "normal"))
    });
    let rank =
        |level: &str| ["normal", "elevated", "high", "critical"].iter().position(|known| *known == level);
    let mut before = "normal".to_owned();
    for (action, from, to) in &logged {
        assert_eq!(*from, before, "{logged:?}");
        let expected = match to.as_str() {
            _ if rank(to) < rank(from) => "memory-pressure-eased",
            "critical" => "memory-pressure-critical",
            _ => "memory-pressure-raised",
        };
        assert_eq!(action, expected, "{logged:?}");
        before.clone_from(to);
    }
    // A measurement during the flush may see an intermediate level.
    assert!((3..=6).contains(&logged.len()), "the level rises stepwise and drops quickly: {logged:?}");
    let metrics = node.metrics();
    let purged = metrics.lines().find_map(|line| line.strip_prefix("hypercache_memory_purged_bytes_total "));
    assert!(purged.unwrap().parse::<u64>().unwrap() > 10 << 20, "{purged:?}");
    assert!(
        metrics.contains(
            "hypercache_operation_duration_seconds_count{operation=\"memory.purge\",outcome=\"ok\"}"
        )
    );
}

/// A table or queue that is allocated at its full capacity would show here.
#[test]
fn an_empty_node_allocates_little() {
    let node = TestNode::start_with(|command| {
        command.envs([("HYPERCACHE_IO_THREADS", "2"), ("TOKIO_WORKER_THREADS", "2")]);
    });
    let memory = &node.get("/stats").json()["memory"];
    // The pages of the miss history are not resident until keys are removed.
    let [tables, caches] = ["tables", "thread_caches"].map(|name| memory["areas"][name].as_u64().unwrap());
    assert!(memory["allocated_bytes"].as_u64().unwrap() < tables + caches + (5 << 19), "{memory}");
}
