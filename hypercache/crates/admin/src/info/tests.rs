use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use hypercache_resp::Protocol;
use hypercache_session::tally::Tally;

use super::*;
use crate::fixture::Fixture;

/// Parses the reply as clients do: every line is empty, a title or `key:value`, and keys are unique.
fn parsed(text: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    assert!(text.is_empty() || text.ends_with("\r\n"));
    for line in text.split_terminator("\r\n") {
        if line.is_empty() || line.starts_with("# ") || line.starts_with("module:") {
            continue;
        }
        let (key, value) = line.split_once(':').unwrap_or_else(|| panic!("{line:?} is not key:value"));
        assert!(found.insert(key.to_owned(), value.to_owned()).is_none(), "{key} appears twice");
    }
    found
}

pub(super) fn info(fixture: &mut Fixture, sections: &str) -> BTreeMap<String, String> {
    parsed(&fixture.text(format!("INFO {sections}").trim_end()))
}

fn titles(fixture: &mut Fixture, sections: &str) -> Vec<String> {
    let text = fixture.text(format!("INFO {sections}").trim_end());
    text.lines().filter_map(|line| line.strip_prefix("# ")).map(str::to_owned).collect()
}

#[test]
fn a_client_leaves_all_totals_when_it_is_killed() {
    let mut fixture = Fixture::new();
    let tallies = [Tally::Connected, Tally::Watchers, Tally::WatchedKeys, Tally::Subscribers];
    fixture.raw("WATCH a b");
    fixture.raw("SUBSCRIBE a b");
    assert_eq!(tallies.map(|it| fixture.node.clients.pool.tally(it)), [1, 1, 2, 1]);
    fixture.session.client.disconnect(hypercache_session::CloseReason::Killed);
    fixture.raw("RESET");
    assert_eq!(tallies.map(|it| fixture.node.clients.pool.tally(it)), [0; 4]);
}

#[test]
fn sections_are_chosen_by_name() {
    let mut fixture = Fixture::new();
    let default = titles(&mut fixture, "");
    assert!(!default.contains(&"Commandstats".to_owned()) && default.contains(&"Server".to_owned()));
    assert_eq!(titles(&mut fixture, "default"), default);
    assert_eq!(titles(&mut fixture, "ALL").len(), SECTIONS.len());
    assert_eq!(titles(&mut fixture, "everything").len(), SECTIONS.len());
    assert_eq!(titles(&mut fixture, "keyspace SERVER server"), ["Server", "Keyspace"]);
    assert_eq!(titles(&mut fixture, "default commandstats").len(), default.len() + 1);
    assert_eq!(fixture.text("INFO nonsense"), "");
    fixture.protocol(Protocol::Resp3);
    assert!(fixture.raw("INFO").starts_with('='));
}

#[test]
fn every_field_that_clients_and_exporters_read_is_there() {
    let mut fixture = Fixture::new();
    for line in ["SET a 1", "GET a", "GET b", "NONSENSE"] {
        fixture.raw(line);
    }
    let info = info(&mut fixture, "all");
    // `agent_tests` has the other fields.
    let required = "used_memory_human store0 cmdstat_get latency_percentiles_usec_get hypercache_version";
    for field in required.split_ascii_whitespace() {
        assert!(info.contains_key(field), "{field} is missing");
    }
    for (field, value) in [
        ("redis_version", "8.8.0"),
        ("server_name", "hypercache"),
        ("redis_mode", "standalone"),
        ("run_id", "0123456789012345678901234567890123456789"),
        ("tcp_port", "8080"),
        ("connected_clients", "1"),
        ("total_connections_received", "1"),
        ("maxclients", "10000"),
        ("maxmemory", "0"),
        ("role", "master"),
        ("loading", "0"),
        ("db0", "keys=1,expires=0,avg_ttl=0,subexpiry=0"),
        ("keyspace_hits", "1"),
        ("keyspace_misses", "1"),
        ("errorstat_ERR", "count=1"),
        ("total_error_replies", "1"),
        ("total_commands_processed", "4"),
    ] {
        assert_eq!(info[field], value, "{field}");
    }
    assert!(!info.contains_key("db1") && !info.contains_key("master_host"));
    assert!(info["store1"].starts_with("name=sessions,keys=0,"), "{}", info["store1"]);
    let number = |field: &str| info[field].parse::<f64>().unwrap();
    assert!(number("used_memory") > 0.0 && number("used_memory_peak") >= number("used_memory"));
    assert!(number("used_memory_dataset") > 0.0 && number("total_system_memory") > number("used_memory"));
}

#[test]
fn commands_are_counted_as_run_failed_and_refused() {
    let mut fixture = Fixture::new();
    for line in [
        "SET a 1",
        "GET a",
        "GET a",
        "GET",
        "LPUSH a x",
        "CLIENT LIST",
        "CLIENT NONSENSE",
        "CONFIG SET maxmemory 1",
        "SET b 2",
    ] {
        fixture.raw(line);
    }
    let info = info(&mut fixture, "commandstats latencystats errorstats");
    let starts = |key: &str, start: &str| assert!(info[key].starts_with(start), "{key}: {}", info[key]);
    let ends = |key: &str, end: &str| assert!(info[key].ends_with(end), "{key}: {}", info[key]);
    starts("cmdstat_get", "calls=2,usec=");
    ends("cmdstat_get", ",rejected_calls=1,failed_calls=0");
    starts("cmdstat_lpush", "calls=1,usec=");
    ends("cmdstat_lpush", ",rejected_calls=0,failed_calls=1");
    starts("cmdstat_set", "calls=1,usec=");
    ends("cmdstat_set", ",rejected_calls=1,failed_calls=0");
    starts("cmdstat_client|list", "calls=1,");
    assert!(!info.contains_key("cmdstat_client") && !info.contains_key("cmdstat__other"));
    assert_eq!((info["errorstat_ERR"].as_str(), info["errorstat_OOM"].as_str()), ("count=2", "count=1"));
    let percentiles = &info["latency_percentiles_usec_get"];
    let values: Vec<(&str, f64)> = percentiles
        .split(',')
        .map(|part| part.split_once('=').unwrap())
        .map(|(k, v)| (k, v.parse().unwrap()))
        .collect();
    assert_eq!(values.iter().map(|(key, _)| *key).collect::<Vec<_>>(), ["p50", "p99", "p99.9"]);
    assert!(values.is_sorted_by(|a, b| a.1 <= b.1) && values[0].1 > 0.0, "{percentiles}");
}

#[test]
fn queued_commands_are_counted_when_they_run() {
    let mut fixture = Fixture::new();
    for line in ["MULTI", "SET a 1", "SET a 2"] {
        fixture.raw(line);
    }
    assert_eq!(fixture.node.telemetry.meters().totals().commands, 1);
    fixture.raw("EXEC");
    assert!(info(&mut fixture, "commandstats")["cmdstat_set"].starts_with("calls=2,"));
    assert_eq!(info(&mut fixture, "persistence")["rdb_changes_since_last_save"], "2");
}

#[test]
fn resetstat_resets_info_but_not_the_metrics() {
    let mut fixture = Fixture::new();
    for line in ["SET a 1", "GET a", "NONSENSE"] {
        fixture.raw(line);
    }
    let before = fixture.node.telemetry.meters().totals().commands;
    assert_eq!(fixture.raw("CONFIG RESETSTAT"), "+OK\r\n");
    let info = info(&mut fixture, "all");
    // `CONFIG RESETSTAT` itself is counted after the reset.
    assert_eq!(info["total_commands_processed"], "1");
    assert!(info.contains_key("cmdstat_config|resetstat") && !info.contains_key("cmdstat_get"));
    assert_eq!((info["keyspace_hits"].as_str(), info["total_error_replies"].as_str()), ("0", "0"));
    assert!(!info.contains_key("errorstat_ERR"));
    assert_eq!(info["db0"], "keys=1,expires=0,avg_ttl=0,subexpiry=0");
    assert!(fixture.node.telemetry.meters().totals().commands > before);
}

#[test]
fn rates_come_from_ticks() {
    let mut fixture = Fixture::new();
    assert_eq!(info(&mut fixture, "stats")["instantaneous_ops_per_sec"], "0");
    let counts = fixture.node.counts();
    fixture.node.statistics.sample(Instant::now() - Duration::from_secs(1), &counts);
    for _ in 0..500 {
        fixture.raw("GET a");
    }
    fixture.node.tick();
    let rate: u64 = info(&mut fixture, "stats")["instantaneous_ops_per_sec"].parse().unwrap();
    assert!((1..=500).contains(&rate), "{rate}");
}

#[test]
fn a_timeout_of_zero_is_no_timeout() {
    let mut fixture = Fixture::new();
    fixture.raw("XGROUP CREATE s block $ MKSTREAM");
    let counts = |it: &Fixture| (it.node.blocked_clients(), it.node.clients.pool.tally(Tally::Timeouts));
    for command in [
        "BLPOP 1 #",
        "BLMOVE a b LEFT LEFT #",
        "BZMPOP # 1 z MIN COUNT 1",
        "XREAD COUNT 1 BLOCK # STREAMS s 1",
        "XREADGROUP GROUP block 1 BLOCK # STREAMS s >",
        "WAIT 1 #",
    ] {
        for (timeout, expected) in [("0", 0), ("9000", 1)] {
            fixture.raw(&command.replace('#', timeout));
            assert_eq!(counts(&fixture), (1, expected), "{command}");
            fixture.session.unpark();
            assert_eq!(counts(&fixture), (0, 0), "{command}");
        }
    }
}
