//! The logs, spans and metrics of a real node.

use hypercache_test_support::{Port, TestNode, wait_for, wait_until, wire};

use crate::support::telemetry::{Collector, check_line};

const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn a_trace_given_over_resp_is_found_in_log_and_span() {
    let collector = Collector::start();
    let node = TestNode::start_with(|command| {
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
        command.env("HYPERCACHE_SLOW_COMMAND", "1m");
    });
    let mut client = node.client();
    let traceparent = format!("00-{TRACE}-{PARENT}-01");
    client.send(
        [wire(&["CLIENT", "TRACECONTEXT", &traceparent]), wire(&["SET", "k", "v"]), wire(&["GET", "k"])]
            .concat(),
    );
    (0..3).for_each(|_| drop(client.reply()));
    // The context applies to one pipeline only.
    client.run("GET k");
    let line = wait_for("the line is written", || {
        node.lines("command")
            .into_iter()
            .find(|line| line["trace.id"] == TRACE && line["db.operation.name"] == "GET")
    });
    assert_eq!(line["sample.reason"], "parent");
    assert_eq!(line["log.level"], "INFO");
    assert!(line["event.duration"].is_u64() && line["hypercache.key.hash"].is_string(), "{line}");
    let span = wait_for("the span has arrived", || {
        collector.spans().into_iter().find(|span| hex(&span.trace_id) == TRACE && span.name == "GET")
    });
    assert_eq!(hex(&span.span_id), line["span.id"]);
    let pipeline = wait_for("the span of the pipeline has arrived", || {
        collector.spans().into_iter().find(|parent| parent.span_id == span.parent_span_id)
    });
    assert_eq!((pipeline.name.as_str(), hex(&pipeline.parent_span_id)), ("PIPELINE", PARENT.to_owned()));
    assert!(span.end_time_unix_nano > span.start_time_unix_nano);
    let gets = node
        .lines("command")
        .iter()
        .filter(|line| line["trace.id"] == TRACE && line["db.operation.name"] == "GET")
        .count();
    assert_eq!(gets, 1, "the context was used again");
}

#[test]
fn the_slow_log_links_to_the_trace_of_a_command() {
    let collector = Collector::start();
    let node = TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint()]);
    });
    let mut client = node.client();
    client.run("CONFIG SET slowlog-log-slower-than 0");
    client.run("SET slow v");
    let span =
        wait_for("the span has arrived", || collector.spans().into_iter().find(|span| span.name == "SET"));
    let slow_log: serde_json::Value = node.get("/api/slowlog").json();
    let commands = slow_log["commands"].as_array().unwrap();
    let entry = commands.iter().find(|entry| entry["command"][1] == "slow").unwrap();
    assert_eq!(entry["trace_id"], hex(&span.trace_id), "{slow_log}");
}

#[test]
fn the_full_command_log_has_a_complete_line_for_every_command() {
    let node = TestNode::start_with(|command| {
        command.args(["--command-log", "all", "--log-keys", "plain"]);
        command.env("HYPERCACHE_SLOW_COMMAND", "1m");
    });
    let mut client = node.client();
    assert_eq!(client.text("CLIENT SETNAME teller"), "OK");
    let batch = [wire(&["SET", "user:1", "a value"]), wire(&["GET", "user:1"]), wire(&["INCR", "user:1"])];
    client.send(batch.concat());
    (0..3).for_each(|_| drop(client.reply()));
    let lines = wait_for("all lines are written", || {
        let lines = node.lines("command");
        let commands = lines.into_iter().filter(|line| line["db.operation.name"].is_string());
        Some(commands.collect::<Vec<_>>()).filter(|commands| commands.len() >= 4)
    });
    for line in &lines {
        check_line(line, "command");
        assert_eq!((&line["sample.weight"], &line["client.address"]), (&1.0.into(), &"127.0.0.1".into()));
    }
    let fields = |name: &str| {
        let line = lines.iter().find(|line| line["db.operation.name"] == name).unwrap();
        ["event.outcome", "log.level", "hypercache.key.text", "hypercache.client.name", "error.type"]
            .map(|field| line[field].as_str().unwrap_or_default())
    };
    assert_eq!(fields("SET"), ["success", "INFO", "user:1", "teller", ""]);
    assert_eq!(fields("GET"), ["success", "INFO", "user:1", "teller", ""]);
    assert_eq!(fields("INCR"), ["failure", "ERROR", "user:1", "teller", "ERR"]);
    let written = std::fs::read_to_string(node.log("command")).unwrap();
    assert!(!written.contains("a value"), "values must not be logged: {written}");
}

#[test]
fn a_trace_context_can_be_cleared_and_an_invalid_one_is_refused() {
    let node = TestNode::start_with(|command| {
        command.args(["--command-log", "all"]);
    });
    let mut client = node.client();
    let refused = "ERR Invalid traceparent";
    assert!(client.text("CLIENT TRACECONTEXT nonsense").starts_with(refused));
    assert!(
        client.text(&format!("CLIENT TRACECONTEXT 00-{}-{PARENT}-01", "0".repeat(32))).starts_with(refused)
    );
    assert_eq!(client.text(&format!("CLIENT TRACECONTEXT 00-{TRACE}-{PARENT}-01")), "OK");
    assert_eq!(client.text("CLIENT TRACECONTEXT OFF"), "OK");
    client.run("GET k");
    let line = wait_for("the line is written", || {
        node.lines("command").into_iter().find(|line| line["db.operation.name"] == "GET")
    });
    assert_ne!(line["trace.id"], TRACE);
}

#[test]
fn a_trace_context_sent_alone_applies_to_the_next_command_only() {
    let node = TestNode::start();
    let mut client = node.client();
    client.run(&format!("CLIENT TRACECONTEXT 00-{TRACE}-{PARENT}-01"));
    client.run("GET first");
    client.run("GET second");
    client.run(&format!("CLIENT TRACECONTEXT 00-{TRACE}-{PARENT}-01"));
    client.run("CLIENT TRACECONTEXT OFF");
    client.run("STRLEN third");
    client.run("INCR fails x");
    wait_until("all lines are written", || {
        node.lines("command").iter().any(|line| line["log.level"] == "ERROR")
    });
    let lines = node.lines("command");
    let traced: Vec<_> = lines
        .iter()
        .filter(|line| line["trace.id"] == TRACE)
        .map(|line| &line["db.operation.name"])
        .collect();
    assert_eq!(traced, ["GET"]);
}

#[test]
fn a_trace_covers_a_whole_transaction_and_no_other_caller() {
    let collector = Collector::start();
    let node = TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint()]).env("HYPERCACHE_TRACING_MODE", "all");
    });
    let (mut client, context) = (node.client(), format!("CLIENT TRACECONTEXT 00-{TRACE}-{PARENT}-01"));
    // The second write completes a command of the first.
    client.send(format!("{context}\r\nGET k\r\nTT"));
    (0..2).for_each(|_| drop(client.reply()));
    client.send("L k\r\nCLIENT TRACECONTEXT OFF\r\nSTRLEN k\r\n");
    (0..3).for_each(|_| drop(client.reply()));
    for line in [&context, "MULTI", "INCR n", "EXEC", "TYPE k"] {
        client.run(line);
    }
    for (name, joins) in [("TTL", true), ("STRLEN", false), ("EXEC", true), ("TYPE", false)] {
        let span =
            wait_for("the span has arrived", || collector.spans().into_iter().find(|it| it.name == name));
        assert_eq!(hex(&span.trace_id) == TRACE, joins, "{name}");
    }
}

#[test]
fn an_http_trace_context_reaches_the_command_span() {
    let collector = Collector::start();
    let node = TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint()]);
    });
    let response = node
        .request("GET", "/api/cache/missing")
        .header("traceparent", &format!("00-{TRACE}-{PARENT}-01"))
        .send();
    assert_eq!((response.status, response.header("x-hypercache-trace-id")), (404, Some(TRACE)));
    let (request, command) = wait_for("both spans have arrived", || {
        let spans = collector.spans();
        let find =
            |name: &str| spans.iter().find(|span| span.name == name && hex(&span.trace_id) == TRACE).cloned();
        Some((find("GET /api/cache/{key}")?, find("GETPTTL")?))
    });
    assert_eq!(hex(&request.parent_span_id), PARENT);
    assert_eq!(command.parent_span_id, request.span_id);
}

#[test]
fn an_unreachable_collector_blocks_no_command_and_lost_spans_are_counted() {
    let unused = Port::reserve();
    let node = TestNode::start_with(|command| {
        command
            .args(["--otlp-endpoint", &format!("http://{}", unused.address())])
            .env("HYPERCACHE_TRACING_MODE", "all");
    });
    let mut client = node.client();
    for _ in 0..20 {
        client.send((0..1000).flat_map(|_| wire(&["SET", "k", "v"])).collect::<Vec<_>>());
        (0..1000).for_each(|_| drop(client.reply()));
    }
    wait_until("the loss is counted", || {
        let metrics = node.metrics();
        metrics
            .lines()
            .filter(|line| line.starts_with("hypercache_telemetry_spans_dropped_total"))
            .any(|line| !line.ends_with(" 0"))
    });
}

#[test]
fn errors_and_administration_are_always_logged() {
    let node = TestNode::start();
    let mut client = node.client();
    client.run("SET k v");
    client.run("INCR k");
    client.run("NOSUCH thing");
    client.run("CONFIG SET timeout 3600");
    let failed = wait_for("the failures are logged", || {
        let lines = node.lines("command");
        let failed: Vec<_> = lines.into_iter().filter(|line| line["log.level"] == "ERROR").collect();
        (failed.len() >= 2).then_some(failed)
    });
    assert!(
        failed.iter().any(|line| line["db.operation.name"] == "INCR" && line["error.type"] == "ERR"),
        "{failed:?}"
    );
    assert!(failed.iter().any(|line| line["db.operation.name"] == "_OTHER"), "{failed:?}");
    let audit = wait_for("the change is on the audit log", || {
        node.lines("audit").into_iter().find(|line| line["event.action"] == "config-changed")
    });
    assert_eq!(
        (audit["hypercache.config.name"].as_str(), audit["user.name"].as_str()),
        (Some("timeout"), Some("default"))
    );
    for stream in ["node", "command", "audit"] {
        for line in node.lines(stream) {
            for field in
                ["@timestamp", "log.level", "message", "event.action", "service.node.name", "ecs.version"]
            {
                assert!(line[field].is_string(), "{field} is missing: {line}");
            }
            assert!(line.get("level").is_none(), "a key called level would clash with its alias: {line}");
        }
    }
}

#[test]
fn every_command_is_measured_under_its_own_name() {
    let node = TestNode::start();
    let mut client = node.client();
    let all = hypercache_command::table::table().all().iter().skip(1);
    let mut names: Vec<&str> = all.map(|command| command.name.as_str()).collect();
    names.retain(|name| !["SHUTDOWN", "QUIT", "CLIENT|REPLY", "CLIENT|PAUSE", "RESET"].contains(name));
    for &name in &names {
        // Most commands reject these arguments, but they are counted anyway. Those that would start a stream must do so.
        client.run(&if matches!(name, "SYNC" | "MONITOR") {
            format!("{name} never")
        } else {
            name.replace('|', " ")
        });
        if name == "MULTI" {
            // Queued commands are not counted, so leave the transaction.
            client.run("DISCARD");
        }
        assert_eq!(client.text(&format!("ECHO {name}")), name, "more than one reply");
    }
    let page = node.metrics();
    for name in names {
        let counted = format!("hypercache_command_duration_seconds_count{{command=\"{name}\",");
        assert!(page.contains(&counted), "{name} is not on the page");
    }
}

#[test]
fn span_export_uses_the_headers_and_compression_from_the_environment() {
    let collector = Collector::start_guarded(Box::new(|headers| {
        let has = |name: &str, wanted: &str| headers.get(name).is_some_and(|value| value == wanted);
        let is_right = has("authorization", "Bearer secret") && has("grpc-encoding", "gzip");
        (!is_right).then(|| tonic::Status::unauthenticated("who is there?"))
    }));
    let _node = TestNode::start_with(|command| {
        command.env("OTEL_EXPORTER_OTLP_ENDPOINT", collector.endpoint());
        command.env("OTEL_EXPORTER_OTLP_HEADERS", "authorization=other");
        command.env("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "authorization=Bearer%20secret");
        command.env("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip");
    });
    collector.wait_for_spans(1);
}
