//! The history of findings, changes and time series.

use std::fs;
use std::process::Command;

use hypercache_test_support::{TestNode, temp_dir, wait_until};

use crate::support::history::{file, of_kind, persistent};

#[test]
fn a_period_without_history_is_not_healthy_and_bad_times_are_refused() {
    let node = TestNode::start();
    let mut client = node.client();
    let reply = client.text("DIAGNOSE SINCE 2h UNTIL 1h");
    assert!(reply.contains("There is no history of findings for this period."), "{reply}");
    assert_eq!(client.text("CONFIG SET maxmemory 100mb"), "OK");
    let timeline = node.get("/api/diagnose?since=10m").json();
    assert_eq!(of_kind(&timeline["changes"], "config").len(), 1, "{timeline}");
    assert_eq!(timeline["gaps"][0]["from"], timeline["from"]);
    for (options, error) in [
        ("SINCE 10", "ERR since must be a duration ago"),
        ("SINCE 1m UNTIL 2m", "ERR until must be later than since"),
        ("UNTIL 1m", "ERR until needs since"),
        ("SINCE", "ERR syntax error"),
    ] {
        let reply = client.text(&format!("DIAGNOSE {options}"));
        assert!(reply.starts_with(error), "{options}: {reply}");
    }
    for path in ["/api/diagnose?since=soon", "/api/history?until=2h", "/api/history?points=0"] {
        assert_eq!(node.get(path).status, 400, "{path}");
    }
    assert!(node.cli(&["diagnose", "--since", "soon"]).failure().contains("since must be"));
    assert!(node.cli(&["diagnose", "--report", "/nowhere/report.html"]).failure().contains("cannot write"));
}

#[test]
fn a_disabled_history_is_an_error_and_its_file_is_deleted() {
    let directory = temp_dir();
    let file = file(directory.path());
    fs::write(&file, "old").unwrap();
    let node = persistent(&directory, "telemetry: {history: 0}");
    assert!(node.client().text("DIAGNOSE SINCE 1h").contains("the history is disabled"));
    assert_eq!(node.get("/api/history").status, 503);
    wait_until("the file is gone", || !file.exists());
}

#[test]
fn a_damaged_or_stalled_file_affects_nothing_else() {
    let directory = temp_dir();
    let file = file(directory.path());
    fs::write(&file, b"\xff\x00 not a history\n").unwrap();
    let mut node = persistent(&directory, "");
    assert_eq!(node.client().text("SET k v"), "OK");
    wait_until("the damage is logged", || node.events().iter().any(|event| event == "history-failed"));
    node.stop().success();
    assert!(fs::read(&file).unwrap().is_ascii(), "the file was rewritten");
    // Opening a pipe that has no writer blocks, as a stalled disk does.
    fs::remove_file(&file).unwrap();
    assert!(Command::new("mkfifo").arg(&file).status().unwrap().success());
    let mut node = persistent(&directory, "");
    assert_eq!(node.client().text("GET k"), "v");
    assert_eq!(node.get("/api/diagnose?since=1h").status, 200);
    node.stop().success();
}
