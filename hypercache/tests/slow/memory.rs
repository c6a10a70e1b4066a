//! Process memory: accounting, and the response to memory pressure.

#[cfg(target_os = "linux")]
mod fragmentation;

use std::fmt::Write;

use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};
use serde_json::Value;

use crate::support::memory::{line, refused, small_limit};

/// The percentage of allocated memory that may be unaccounted for.
const UNEXPLAINED_PERCENT: u64 = 10;

fn limited(size: &str) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--memory-limit", size]).env("HYPERCACHE_VALUE_COMPRESSION", "no");
    })
}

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

/// Writes until a write is refused. Returns the pressure levels that it saw, and the error.
fn fill(client: &mut Client) -> (Vec<String>, String) {
    let (mut levels, mut number) = (Vec::new(), 0);
    let value = "v".repeat(4000);
    let limit: u64 = line(client, "process_memory_limit").parse().unwrap();
    loop {
        // The level follows a periodic measurement. Writes that outran it could skip a level.
        let level = wait_for("the level has followed the resident memory", || {
            let percent = line(client, "used_memory_rss").parse::<u64>().unwrap() * 100 / limit;
            let level = line(client, "memory_pressure");
            let is_behind = level == "normal" && percent >= 78 || level == "elevated" && percent >= 88;
            (!is_behind).then_some(level)
        });
        if levels.last() != Some(&level) {
            levels.push(level);
        }
        for _ in 0..32 {
            number += 1;
            let reply = text(&client.command(&["SET", &format!("k{number}"), &value]));
            if reply != "OK" {
                return (levels, reply);
            }
        }
        assert!(number < 100_000, "nothing was refused: {levels:?}");
    }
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

#[test]
#[cfg(target_os = "linux")]
fn defragmentation_allows_writes_after_scattered_deletes() {
    let node = limited(&small_limit().to_string());
    let mut client = node.client();
    let (empty, text) = (node.resident_bytes(), "v".repeat(400));
    let (mut batches, key) = (0, |batch: usize, number: usize| format!("key:{batch}:{number}"));
    // The values span many size classes, so freed space in one cannot serve another.
    while refused(
        &mut client,
        &(0..1000)
            .map(|number| {
                ["SET".to_owned(), key(batches, number), text[number * 7 % 400..].to_owned()].into()
            })
            .collect::<Vec<_>>(),
    ) < 900
    {
        batches += 1;
    }
    let before = node.resident_bytes();
    for batch in 0..batches {
        let gone = (0..1000).filter(|number| (number * 31 + batch * 17) % 100 >= 25);
        refused(
            &mut client,
            &gone.map(|number| ["DEL".to_owned(), key(batch, number)].into()).collect::<Vec<_>>(),
        );
    }
    let left: u64 = client.text("DBSIZE").parse().unwrap();
    // In a debug build, the program's own pages take half of the limit and cannot be released.
    wait_until("memory is released", || node.resident_bytes() < empty.midpoint(before));
    wait_until("writes are accepted again", || client.text("SET a 1") == "OK");
    // The first pass may run when only a few keys have been deleted.
    wait_for("the defragmentation is logged", || {
        node.lines("node").into_iter().find(|line| {
            line["event.action"] == "memory-defragmented" && line["hypercache.keys"].as_u64() > Some(1000)
        })
    });
    let stats = client.text("INFO stats");
    assert!(stats.contains("active_defrag_hits:") && !stats.contains("active_defrag_hits:0"), "{stats}");
    assert_eq!(client.text("DBSIZE"), (left + 1).to_string(), "no other key is lost");
    assert_eq!(client.text("GET key:0:10"), text[70..]);
    let metrics = node.metrics();
    assert!(!metrics.contains("\nhypercache_memory_defragmented_bytes_total 0\n"));
}

#[test]
fn clients_with_large_buffers_are_evicted_first() {
    let node = limited(&small_limit().to_string());
    let mut hoarder = node.client();
    // At high pressure, clients may use an eighth of the limit. This incomplete request holds more.
    let held = small_limit() / 7;
    hoarder.send(format!("*3\r\n$3\r\nSET\r\n$1\r\nh\r\n${}\r\n", held + 300_000));
    hoarder.send(vec![b'x'; held as usize]);
    let mut client = node.client();
    wait_until("the request is buffered", || {
        line(&mut client, "mem_clients_normal").parse::<u64>().unwrap() > held
    });
    fill(&mut client);
    assert!(hoarder.has_ended());
    let closed = "hypercache_connections_closed_total{proto=\"resp\",reason=\"evicted\"} 1";
    wait_until("the disconnect is counted", || node.metrics().contains(closed));
    let shed = wait_for("the eviction is logged", || {
        node.lines("node").into_iter().find(|line| line["event.action"] == "memory-clients-shed")
    });
    assert_eq!(shed["hypercache.connections"], 1);
}

#[test]
fn memory_areas_add_up_to_the_allocated_bytes() {
    let node = limited("0");
    let mut client = node.client();
    // The node measures this area once, shortly after it starts.
    wait_until("the program's memory is measured", || line(&mut client, "mem_program") != "0");
    let others: Vec<_> = (0..100).map(|_| node.client()).collect();
    // Write keys of several sizes and types.
    for batch in 0..200 {
        let mut text = Vec::new();
        for number in batch * 100..(batch + 1) * 100 {
            let key = format!("key:{number:012}");
            text.extend(wire(&["SET", &key, &"v".repeat(number % 400)]));
            text.extend(wire(&["HSET", &format!("h{key}"), "a", "1", "b", &key, "c", "3"]));
        }
        client.send(text);
        (0..200).for_each(|_| drop(client.reply()));
    }
    for number in 0..50 {
        client.command(&["EVAL", &format!("return {number}"), "0"]);
        client.command(&["SUBSCRIBE", &format!("channel:{number}")]);
        client.command(&["UNSUBSCRIBE"]);
    }
    let stats: Value = node.get("/stats").json();
    let memory = &stats["memory"];
    let area = |name: &str| memory["areas"][name].as_u64().unwrap();
    let mut shown = String::new();
    for (name, bytes) in memory["areas"].as_object().unwrap() {
        write!(shown, "{name} {bytes}, ").unwrap();
    }
    let allocated = memory["allocated_bytes"].as_u64().unwrap();
    let explained: u64 =
        memory["areas"].as_object().unwrap().values().map(|bytes| bytes.as_u64().unwrap()).sum::<u64>()
            - area("unexplained");
    let difference = allocated.abs_diff(explained);
    assert!(
        difference * 100 <= allocated * UNEXPLAINED_PERCENT,
        "{difference} of {allocated} bytes: {shown}"
    );
    assert!(area("data") > 5 << 20 && area("tables") > 0 && area("scripts") > 0, "{shown}");
    assert!(area("clients") > 101 * 500 && area("telemetry") > 16 << 10 && area("program") > 0, "{shown}");
    assert_eq!(memory["process"]["limit_source"], "none");
    assert_eq!(memory["allocator"]["allocated"].as_u64().unwrap().abs_diff(allocated) >> 20, 0);
    let metrics = node.metrics();
    for name in [
        "data",
        "tables",
        "clients",
        "scripts",
        "tracking",
        "pubsub",
        "replication",
        "sync_buffers",
        "wal_buffers",
        "captures",
        "telemetry",
        "thread_caches",
        "program",
        "unexplained",
    ] {
        assert!(metrics.contains(&format!("hypercache_memory_area_bytes{{area=\"{name}\"}} ")), "{name}");
    }
    drop(others);
}
