//! Checks that every command and HTTP route produces a metric, a log line and a span, whether it succeeds, fails or is
//! denied.

use hypercache_test_support::{TestNode, wait_for, wait_until, wire};
use serde_json::Value;

use crate::support::command_telemetry::fully_traced_node;
use crate::support::telemetry::{Collector, attribute};

#[test]
fn rare_events_are_logged() {
    let node = TestNode::configured(
        "security: {enable_debug_command: local}\ntelemetry: {log: {level: debug}}\ncache: {expiry_interval: 10ms}",
    );
    drop(node.client());
    let mut client = node.client();
    for line in ["DEBUG LOG hello", "SET short x PX 1", "HSET h f v", "HPEXPIRE h 1 FIELDS 1 f", "FLUSHALL"] {
        assert!(!client.text(line).starts_with("ERR"), "{line}");
    }
    let script = "for _, level in ipairs({redis.LOG_DEBUG, redis.LOG_NOTICE, redis.LOG_WARNING}) do redis.log(level, 'told') end";
    client.send(wire(&["EVAL", script, "0"]));
    drop(client.reply());
    client.run("SET short x PX 1");
    for action in [
        "connection-opened",
        "connection-closed",
        "debug-logged",
        "expiry-swept",
        "script-logged-detail",
        "script-logged",
        "script-warned",
    ] {
        wait_until(action, || node.lines("node").iter().any(|line| line["event.action"] == action));
    }
    let flushes = "hypercache_operation_duration_seconds_count{operation=\"store.flush\",outcome=\"ok\"} 1";
    assert!(node.metrics().contains(flushes));
}

#[test]
fn every_http_route_produces_telemetry() {
    let collector = Collector::start();
    let node = fully_traced_node(&collector);
    let description: Value = node.get("/api/openapi.json").json();
    let mut requests = Vec::new();
    for (path, methods) in description["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys().filter(|key| *key != "parameters") {
            let method = method.to_uppercase();
            // Any value will do for a path parameter, because a 404 is counted too.
            let parts: Vec<&str> =
                path.split('/').map(|part| if part.starts_with('{') { "x" } else { part }).collect();
            let request = node.request(&method, &parts.join("/"));
            if method == "HEAD" { request } else { request.json("{}") }.send();
            requests.push((method, path.clone()));
        }
    }
    assert!(requests.len() > 30, "{requests:?}");
    let page = node.metrics();
    for (method, path) in &requests {
        let series = format!(
            "http_server_request_duration_seconds_count{{http_request_method=\"{method}\",http_route=\"{path}\","
        );
        assert!(page.contains(&series), "{method} {path} is not on the page");
    }
    wait_until("every request has its line", || {
        let lines = node.lines("command");
        let reported = |(method, path): &(String, String)| {
            lines.iter().any(|line| line["http.request.method"] == **method && line["url.path"] == **path)
        };
        requests.iter().all(reported)
    });
    wait_until("every request has its span", || {
        let spans = collector.spans();
        let reported = |(method, path): &(String, String)| {
            spans.iter().any(|span| span.name == format!("{method} {path}"))
        };
        requests.iter().all(reported)
    });
}

#[test]
fn a_pipeline_span_is_the_parent_of_its_commands() {
    let collector = Collector::start();
    let node = fully_traced_node(&collector);
    let mut client = node.client();
    client.send([wire(&["SET", "a", "1"]), wire(&["GET", "a"])].concat());
    (0..2).for_each(|_| drop(client.reply()));
    let spans = wait_for("the spans have arrived", || {
        let spans = collector.spans();
        let has = |name: &str| spans.iter().any(|span| span.name == name);
        ["PIPELINE", "SET", "GET"].into_iter().all(has).then_some(spans)
    });
    let pipeline = spans.iter().find(|span| span.name == "PIPELINE").unwrap();
    assert_eq!(attribute(pipeline, "db.operation.batch.size"), "2");
    for name in ["SET", "GET"] {
        let span = spans.iter().find(|span| span.name == name).unwrap();
        assert_eq!((&span.parent_span_id, &span.trace_id), (&pipeline.span_id, &pipeline.trace_id));
        assert!(span.start_time_unix_nano >= pipeline.start_time_unix_nano, "{span:?} {pipeline:?}");
        assert!(span.end_time_unix_nano <= pipeline.end_time_unix_nano, "{span:?} {pipeline:?}");
    }
    let page = node.request("GET", "/metrics").header("accept", "application/openmetrics-text").send().text();
    assert!(page.ends_with("# EOF\n"), "{page}");
    let id: String = pipeline.trace_id.iter().map(|byte| format!("{byte:02x}")).collect();
    assert!(page.contains(&format!("# {{trace_id=\"{id}\"")), "no exemplar leads to the trace");
}
