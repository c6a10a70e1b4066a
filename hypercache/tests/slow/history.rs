//! The history of findings, changes and time series.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use hypercache_test_support::{TestNode, temp_dir, text, wait_for, wait_until};
use serde_json::Value;

use crate::support::history::{file, findings, gauges, logged, of_kind, persistent, set_big};

#[test]
fn incidents_are_logged_forecast_and_found_after_a_crash() {
    thread::scope(|scope| {
        scope.spawn(a_leak_is_forecast);
        scope.spawn(no_key_text_is_kept_if_keys_are_off);
        incidents_survive_a_crash();
    });
}

fn incidents_survive_a_crash() {
    let directory = temp_dir();
    let mut node = persistent(&directory, "");
    ["private:ends", "public:stays"].iter().for_each(|key| set_big(&node, key));
    wait_until("both start", || gauges(&node, "big-value").len() == 2);
    let live = of_kind(&node.get("/api/diagnose").json()["findings"], "big-value");
    assert!(live.len() == 2 && live.iter().all(|finding| finding["since"].is_u64()), "{live:?}");
    let mut client = node.client();
    for command in
        ["DIAGNOSE MUTE big-value public:stays 1h", "ACL SETUSER u on >hunter2 ~public:* +diagnose"]
    {
        assert_eq!(client.text(command), "OK");
    }
    for path in ["/api/diagnose?since=1h", "/api/history"] {
        let reply = node.request("GET", path).basic_auth("u", "hunter2").send().success().text();
        assert!(reply.contains("public:") && !reply.contains("private:"), "{reply}");
    }
    assert_eq!(client.text("DEL private:ends"), "1");
    wait_until("one ends", || logged(&node, "finding-ended", "big-value").len() == 1);
    assert!(gauges(&node, "big-value").is_empty() && node.metrics().contains("hypercache_findings_muted 1"));
    let stored = || fs::read_to_string(file(directory.path())).unwrap();
    wait_until("the end is written", || stored().contains("\"has_ended\":true"));
    node.kill();

    let node = persistent(&directory, "");
    wait_until("the evaluation resumes", || node.metrics().contains("hypercache_findings_muted 1"));
    node.query("DIAGNOSE UNMUTE big-value public:stays");
    wait_until("the mute has ended", || gauges(&node, "big-value").len() == 1);
    let mut found: Vec<_> = findings(&node, "big-value", "")
        .iter()
        .map(|it| (it["culprit"].to_string(), it["ended"].is_u64()))
        .collect();
    found.sort();
    assert_eq!(found, [("\"private:ends\"".to_owned(), true), ("\"public:stays\"".to_owned(), false)]);
    assert_eq!(
        (logged(&node, "finding-started", "big-value").len(), findings(&node, "node-crashed", "").len()),
        (2, 1)
    );
    assert!(!format!("{:?}{}", node.lines("node"), node.metrics()).contains(":stays"));
    let [started, ended] =
        ["finding-started", "finding-ended"].map(|it| logged(&node, it, "big-value").remove(0));
    let text =
        |line: &Value, name: &str| line[format!("hypercache.finding.{name}")].as_str().unwrap().to_owned();
    let headline = text(&started, "headline");
    assert!(started["message"] == headline && headline.contains(&text(&started, "culprit")), "{started}");
    assert!(text(&started, "remedy").starts_with("Compress or split the value"), "{started}");
    assert!(ended["message"].as_str().unwrap().ends_with(&text(&ended, "headline")), "{ended}");
    let gauge = &gauges(&node, "big-value")[0];
    assert!(gauge.contains(" (public:*) ") && gauge.ends_with(",incident=\"true\"} 1"), "{gauge}");
    assert!(node.metrics().contains("\nhypercache_console_info{url=\"http://127."));
    let outcome = node.cli(&["diagnose", "--since", "1h"]);
    assert!(
        outcome.code == Some(3) && outcome.stdout.contains("big-value: private:ends"),
        "{}",
        outcome.text()
    );
    let report = directory.path().join("report.html");
    node.cli(&["diagnose", "--report", report.to_str().unwrap()]).success();
    let report = fs::read_to_string(report).unwrap();
    assert!(report.contains("Memory by pattern") && report.contains("ACL SETUSER u"), "{report}");
    assert!(["hunter2", "valuevalue"].iter().all(|it| !report.contains(it) && !stored().contains(it)));
}

fn no_key_text_is_kept_if_keys_are_off() {
    let directory = temp_dir();
    let mut node = persistent(&directory, "telemetry: {log: {keys: \"off\"}}");
    set_big(&node, "private:1");
    let found = wait_for("it starts", || findings(&node, "big-value", "").pop());
    assert_eq!(found["culprit"], "(hidden)");
    assert!(!node.get("/api/history").text().contains("private"));
    node.stop().success();
    let stored = fs::read_to_string(file(directory.path())).unwrap();
    assert!(stored.contains("big-value") && !stored.contains("private"), "{stored}");
    let node = persistent(&directory, "");
    wait_until("it is loaded", || !gauges(&node, "big-value").is_empty());
    assert_eq!(findings(&node, "node-crashed", ""), [Value::Null; 0]);
}

/// The same writes go to a store that evicts, and to one that cannot.
fn a_leak_is_forecast() {
    let node = TestNode::configured(
        "cache: {value_compression: no}\n\
             stores: [{name: default, max_memory: 16MB, eviction: noeviction}, {name: cache, max_memory: 16MB, eviction: lru}]",
    );
    let (mut clients, began, value) = ([node.client(), node.client()], Instant::now(), "x".repeat(2000));
    assert_eq!(clients[1].text("SELECT cache"), "OK");
    // It is a symptom of the leak's own finding.
    let forecasts = || -> Vec<Value> {
        let all = node.get("/api/diagnose?since=1h").json()["findings"].take();
        let lists = all.as_array().unwrap().iter().map(|finding| &finding["symptoms"]).chain([&all]);
        lists.flat_map(|list| of_kind(list, "memory-forecast")).collect()
    };
    for number in 0..6000 {
        thread::sleep((Duration::from_millis(40) * number).saturating_sub(began.elapsed()));
        for client in &mut clients {
            assert_eq!(text(&client.command(&["SET", &format!("leak:{number}"), &value])), "OK");
        }
        if number % 50 == 0 && !forecasts().is_empty() {
            break;
        }
    }
    let found = forecasts();
    assert!(
        found.len() == 1 && found[0]["culprit"] == "leak:*" && found[0]["store"] == "default",
        "{found:?}"
    );
    let history = node.get("/api/history?since=45s").json();
    let values = |name: &str| -> Vec<f64> {
        let series = history["series"].as_array().unwrap().iter().find(|it| it["name"] == name).unwrap();
        series["values"].as_array().unwrap().iter().filter_map(Value::as_f64).collect()
    };
    assert!(
        values("keys").len() > 1 && values("keys").is_sorted() && values("pattern_memory")[0] > 1e5,
        "{history}"
    );
    assert!(
        values("commands").iter().any(|rate| (25.0..100.0).contains(rate))
            && !values("latency_p99").is_empty()
    );
}
