//! One cause gives one finding, whose headline names it.

use std::time::Duration;

use hypercache_test_support::{Client, TestNode, wait_for};
use serde_json::json;

#[test]
fn a_job_that_evicts_sessions_is_one_incident() {
    let node = TestNode::start();
    let (mut web, mut exporter) = (Client::connect_from(2, node.resp), Client::connect_from(41, node.resp));
    assert_eq!(web.text("CONFIG SET maxmemory-policy allkeys-lru value-compression no maxmemory 4mb"), "OK");
    assert_eq!(web.text("ACL SETUSER web on >pw ~session:* +diagnose"), "OK");
    assert_eq!(exporter.text("CLIENT SETNAME exporter"), "OK");
    (0..500).for_each(|id| assert_eq!(web.text(&format!("SET session:{id} v EX {}", 3600 + id)), "OK"));
    // A pattern counts as new only if another pattern is at least 20 seconds older.
    std::thread::sleep(Duration::from_secs(23));

    let (value, mut ids) = ("x".repeat(8000), 0..);
    let diagnosis = wait_for("the job is named", || {
        ids.by_ref().take(100).for_each(|id| drop(exporter.run(&format!("SET export:{id} {value} EX 3600"))));
        let diagnosis = node.get("/api/diagnose").json();
        let found = &diagnosis["findings"][0];
        let is_named = found["kind"] == "data-evicted" && found["culprit"] == "export:*";
        (is_named && found["actor"]["command"] == "SET").then_some(diagnosis)
    });
    let incident = &diagnosis["findings"][0];
    let headline = incident["headline"].as_str().unwrap();
    assert!(headline.starts_with("exporter at 127.0.0.41 has filled"), "{incident}");
    assert!(headline.ends_with("UTC, which evicts session:*."), "{incident}");
    assert_eq!(incident["symptoms"][0]["culprit"], "session:*", "{incident}");
    assert!(incident["action"].as_str().unwrap().contains("CONFIG SET maxmemory"), "{incident}");
    let cause =
        json!({ "role": "cause", "name": "pattern_memory", "store": "default", "subject": "export:*" });
    assert_eq!(incident["series"][0], cause);

    wait_for("the history has the headline", || {
        let timeline = node.get("/api/diagnose?since=1h").json();
        let mut headlines = timeline["findings"].as_array()?.iter().filter_map(|it| it["headline"].as_str());
        headlines.any(|it| it.starts_with("exporter at") && it.contains("export:*")).then_some(())
    });
    for path in ["/api/diagnose", "/api/diagnose?since=1h", "/api/diagnose/compare?since=15s"] {
        let limited = node.request("GET", path).basic_auth("web", "pw").send().success().text();
        assert!(!limited.contains("export:"), "{limited}");
    }
}
