//! Telemetry as a collector, a log file, the console and a scrape see it.

use std::collections::HashSet;
use std::time::{Duration, UNIX_EPOCH};

use hypercache_config::{CommandLog, KeyRedaction, TracingMode};
use hypercache_fixtures::certificates;
use hypercache_telemetry::events::config::ConfigChanged;
use hypercache_telemetry::events::connection::ConnectionRefused;
use hypercache_telemetry::events::lifecycle::NodeReady;
use hypercache_telemetry::events::security::AuthenticationFailed;
use hypercache_telemetry::{
    CommandError, Event, Fault, HttpOutcome, HttpTarget, Peer, Proto, Reason, Sent, Telemetry,
    TelemetryError, TraceContext, operation,
};
use hypercache_test_support::{Port, assert_returns, in_own_process, wait_for, wait_until};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;

use crate::support::telemetry::{Collector, Node, attribute, check_line, client, record, value_of};

const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

fn named<'a>(spans: &'a [Span], name: &str) -> &'a Span {
    spans.iter().find(|span| span.name == name).unwrap_or_else(|| panic!("no span {name} in {spans:#?}"))
}

#[test]
fn a_command_becomes_a_span_with_its_own_timestamps_and_the_callers_parent() {
    let collector = Collector::start();
    let node = Node::start(|config| {
        config.tracing.endpoint = Some(collector.endpoint());
        config.log.keys = KeyRedaction::Prefix;
    });
    let parent = TraceContext::parse(PARENT, Some("vendor=7")).unwrap();
    let keep = node.telemetry.commands().keep(1, true, 3_000_000, Some(&parent)).unwrap();
    assert_eq!((keep.reason, keep.span_ratio, keep.line_ratio), (Reason::Error, Some(1.0), Some(1.0)));
    let mut command = record(keep, 1);
    command.ended = UNIX_EPOCH + Duration::new(1_790_000_000, 123_456_789);
    command.service_ns = 3_000_000;
    command.queue_ns = 1_000_000;
    command.execution_ns = 1_500_000;
    command.key = node.telemetry.redaction().key(Some(b"sess:42"));
    command.parent = Some(parent.into());
    let error = CommandError { kind: "WRONGTYPE".into(), message: "wrong type".into(), fault: Fault::Client };
    command.error = Some(error.into());
    node.telemetry.commands().offer(vec![command], Sent::default());

    let spans = collector.wait_for_spans(1);
    let span = named(&spans, "SET");
    assert_eq!(span.kind(), SpanKind::Server);
    assert_eq!(span.end_time_unix_nano, 1_790_000_000_123_456_789);
    assert_eq!(span.start_time_unix_nano, 1_790_000_000_120_456_789);
    assert_eq!(span.trace_id, 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736_u128.to_be_bytes());
    assert_eq!(span.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    assert_eq!(span.trace_state, "vendor=7");
    for (name, value) in [
        ("hypercache.sampling.ratio", "1"),
        ("hypercache.sampling.reason", "error"),
        ("db.system.name", "redis"),
        ("db.operation.name", "SET"),
        ("db.namespace", "default"),
        ("error.type", "WRONGTYPE"),
        ("client.address", "10.0.0.7"),
        ("client.port", "51422"),
        ("network.protocol.version", "3"),
        ("hypercache.key.prefix", "sess"),
    ] {
        assert_eq!(attribute(span, name), value, "{name}");
    }
    let status = span.status.as_ref().unwrap();
    assert_eq!((status.code, status.message.as_str()), (2, "wrong type"));
    let executing = span.events.iter().find(|event| event.name == "executing").unwrap();
    assert_eq!(executing.time_unix_nano, 1_790_000_000_121_456_789);
    let resource = collector.resource();
    assert_eq!(resource["service.name"], "hypercache");
    assert_eq!(
        (resource["service.node.name"].as_str(), resource["service.version"].as_str()),
        ("n1", "1.2.3")
    );
    wait_until("the export is counted", || {
        let exported = "hypercache_telemetry_spans_total{reason=\"error\",result=\"exported\"}";
        value_of(&node.telemetry.render(), exported) == 1.0
    });
}

#[test]
fn spans_are_exported_over_tls_only_to_a_trusted_collector() {
    let (authority, other) = (certificates::Authority::new(), certificates::Authority::new());
    let certificates::Files { cert, key } = authority.sign(&["127.0.0.1"]);
    let [cert, key] = [cert, key].map(|path| std::fs::read_to_string(path).unwrap());
    let collector = Collector::start_encrypted(&cert, &key);
    let export = |trusted: &certificates::Authority| {
        let node = Node::start(|config| {
            config.tracing.endpoint = Some(collector.endpoint());
            config.tracing.ca_cert_file = Some(trusted.file());
        });
        let keep = node.telemetry.commands().keep(1, true, 3_000_000, None).unwrap();
        node.telemetry.commands().offer(vec![record(keep, 1)], Sent::default());
        node
    };
    let refused = export(&other);
    refused.wait_for_line("node", |line| line["event.action"] == "telemetry-span-export-failed");
    assert!(collector.spans().is_empty());
    let _trusted = export(&authority);
    collector.wait_for_spans(1);
}

#[test]
fn a_full_batch_is_exported_immediately_and_retried_if_the_collector_is_unavailable() {
    let away = std::sync::atomic::AtomicBool::new(true);
    let collector = Collector::start_guarded(Box::new(move |_| {
        away.swap(false, std::sync::atomic::Ordering::Relaxed).then(|| tonic::Status::unavailable("starting"))
    }));
    let node = Node::start(|config| {
        config.tracing.endpoint = Some(collector.endpoint());
        (config.tracing.batch, config.tracing.flush_interval) = (3, Duration::from_secs(3600));
    });
    (0..7).for_each(|_| {
        node.telemetry.succeeded_with(&operation::SNAPSHOT_WRITE, Duration::from_secs(1), || {})
    });
    assert_eq!(collector.wait_for_spans(6).len(), 6);
}

#[test]
fn an_unsampled_parent_gets_a_link_and_a_new_trace() {
    let collector = Collector::start();
    let node = Node::start(|config| config.tracing.endpoint = Some(collector.endpoint()));
    let parent = TraceContext::parse(&PARENT.replace("-01", "-00"), None).unwrap();
    let keep = node.telemetry.commands().keep(0, false, 1000, Some(&parent)).unwrap();
    assert_eq!(keep.reason, Reason::First);
    let mut command = record(keep, 0);
    command.parent = Some(parent.into());
    node.telemetry.commands().offer(vec![command], Sent::default());
    let spans = collector.wait_for_spans(1);
    let span = named(&spans, "GET");
    assert!(span.parent_span_id.is_empty());
    assert_eq!(span.links[0].span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    assert_ne!(span.trace_id, span.links[0].trace_id);
    assert_eq!(span.trace_state, "ot=th:0");
}

#[test]
fn sampled_spans_carry_the_ratio_that_restores_the_count() {
    let collector = Collector::start();
    let node = Node::start(|config| {
        config.tracing.endpoint = Some(collector.endpoint());
        config.tracing.span_budget = 100;
        config.log.command_log = CommandLog::Off;
    });
    let commands = node.telemetry.commands();
    let (mut kept, mut weight) = (0, 0.0);
    for _ in 0..200_000 {
        if let Some(keep) = commands.keep(0, false, 1000, None) {
            kept += 1;
            weight += 1.0 / keep.span_ratio.unwrap();
            commands.offer(vec![record(keep, 0)], Sent::default());
        }
    }
    assert!(kept < 20_000, "{kept} kept");
    let spans = collector.wait_for_spans(kept);
    let reported: f64 = spans
        .iter()
        .map(|span| 1.0 / attribute(span, "hypercache.sampling.ratio").parse::<f64>().unwrap())
        .sum();
    assert!(
        (reported - weight).abs() < weight * 1e-9,
        "the spans represent {reported} commands, expected {weight}"
    );
    assert!(spans.iter().any(|span| span.trace_state.starts_with("ot=th:") && span.trace_state != "ot=th:0"));
}

#[test]
fn operations_are_exported_except_fast_periodic_ones() {
    let collector = Collector::start();
    let node = Node::start(|config| config.tracing.endpoint = Some(collector.endpoint()));
    node.telemetry.succeeded_with(&operation::EXPIRY_CYCLE, Duration::from_millis(1), || {});
    node.telemetry.scope(|| {
        let outer = operation::NODE_START.start();
        outer.scope(|| operation::STORE_FLUSH.start().fail("io", "no space"));
        outer.succeed();
        drop(operation::NODE_STOP.start());
    });
    let spans = collector.wait_for_spans(3);
    assert!(spans.iter().all(|span| span.name != "expiry.cycle"), "{spans:#?}");
    let (outer, inner) = (named(&spans, "node.start"), named(&spans, "store.flush"));
    assert_eq!((&inner.parent_span_id, &inner.trace_id), (&outer.span_id, &outer.trace_id));
    assert_eq!(inner.status.as_ref().unwrap().message, "no space");
    assert_eq!(attribute(inner, "error.type"), "io");
    assert_eq!(attribute(inner, "hypercache.sampling.reason"), "operation");
    assert_eq!(attribute(named(&spans, "node.stop"), "hypercache.outcome"), "cancelled");
    assert!(inner.end_time_unix_nano >= inner.start_time_unix_nano);
    let failed = node.wait_for_line("node", |line| line["event.action"] == "operation-failed");
    let span_id: String = inner.span_id.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(failed["span.id"], span_id);
    let page = node.telemetry.render();
    let cycles = "hypercache_operation_duration_seconds_count{operation=\"expiry.cycle\",outcome=\"ok\"}";
    assert_eq!(value_of(&page, cycles), 1.0);
    assert_eq!(value_of(&page, "hypercache_expiry_cycle_duration_seconds_count"), 1.0);
}

#[test]
fn an_externally_timed_operation_keeps_its_duration() {
    let collector = Collector::start();
    let node = Node::start(|config| config.tracing.endpoint = Some(collector.endpoint()));
    node.telemetry.succeeded_with(&operation::LOG_SYNC, Duration::from_millis(1), || {});
    node.telemetry.succeeded_with(&operation::LOG_SYNC, Duration::from_millis(80), || {});
    node.telemetry.succeeded_with(&operation::SNAPSHOT_WRITE, Duration::from_millis(1), || {});
    let spans = collector.wait_for_spans(2);
    let syncs: Vec<_> = spans.iter().filter(|span| span.name == "log.sync").collect();
    assert_eq!(syncs.len(), 1, "a fast sync has no span: {spans:#?}");
    assert_eq!(syncs[0].end_time_unix_nano - syncs[0].start_time_unix_nano, 80_000_000);
    assert_eq!(attribute(syncs[0], "hypercache.outcome"), "ok");
    assert_eq!(attribute(syncs[0], "hypercache.sampling.reason"), "operation");
    assert_eq!(value_of(&node.telemetry.render(), "hypercache_wal_fsync_duration_seconds_count"), 2.0);
}

fn http_target(route: &str, path: &str) -> HttpTarget {
    HttpTarget { client: client(), is_tls: true, route: route.into(), path: path.into() }
}

#[test]
fn an_http_request_is_the_parent_of_its_commands() {
    let collector = Collector::start();
    let node = Node::start(|config| config.tracing.endpoint = Some(collector.endpoint()));
    let target = http_target("/api/cache/{key}", "/api/cache/a");
    let request = node.telemetry.begin_http("GET", target.clone(), [Some(PARENT), None]);
    assert_eq!(request.trace_id(), "4bf92f3577b34da6a3ce929d0e0e4736");
    let context = request.context();
    assert!(context.sampled);
    let keep = node.telemetry.commands().keep(0, false, 1000, Some(&context)).unwrap();
    assert_eq!(keep.reason, Reason::Parent);
    let mut command = record(keep, 0);
    command.peer = Peer { proto: Proto::Http, ..Peer::clone(&command.peer) }.into();
    command.parent = Some(context.into());
    node.telemetry.commands().offer(vec![command], Sent::default());
    request.finish(HttpOutcome { status: 200, request_bytes: 0, response_bytes: 5 });
    drop(node.telemetry.begin_http("BREW", target, [None, None]));
    let spans = collector.wait_for_spans(3);
    let (http, command) = (named(&spans, "GET /api/cache/{key}"), named(&spans, "GET"));
    assert_eq!(command.parent_span_id, http.span_id);
    assert_eq!(command.kind(), SpanKind::Internal);
    assert_eq!(http.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes());
    assert_eq!(attribute(http, "http.response.status_code"), "200");
    let cancelled = named(&spans, "_OTHER /api/cache/{key}");
    assert_eq!(attribute(cancelled, "http.response.status_code"), "499");
    assert_eq!(attribute(cancelled, "url.scheme"), "https");
    let hash = node.telemetry.redaction().key(Some(b"a"));
    assert_eq!(attribute(cancelled, "url.path"), format!("/api/cache/{}", hash.value().unwrap()));
    let page = node.telemetry.render();
    let requests = "http_server_request_duration_seconds_count{http_request_method=\"GET\",\
                    http_route=\"/api/cache/{key}\",http_response_status_code=\"200\"}";
    assert_eq!(value_of(&page, requests), 1.0);
    // On a busy machine the request is slow, which changes its action.
    let line = node.wait_for_line("command", |line| line["http.response.status_code"] == 200);
    assert_eq!(line["trace.id"], "4bf92f3577b34da6a3ce929d0e0e4736");
}

#[test]
fn a_shutdown_waits_for_a_slow_collector_within_its_timeout() {
    let collector = Collector::start_slow(Duration::from_millis(300));
    let mut node = Node::start(|config| {
        config.tracing.endpoint = Some(collector.endpoint());
        config.tracing.mode = TracingMode::All;
        config.tracing.batch = 4;
        config.log.command_log = CommandLog::Off;
    });
    let commands = node.telemetry.commands().clone();
    let offer =
        || commands.offer(vec![record(commands.keep(0, false, 1000, None).unwrap(), 0)], Sent::default());
    (0..4).for_each(|_| offer());
    let waiting = "hypercache_telemetry_queue_length{signal=\"span\"}";
    wait_until("the first export is under way", || {
        let records =
            value_of(&node.telemetry.render(), "hypercache_telemetry_queue_length{signal=\"command\"}");
        records == 0.0 && value_of(&node.telemetry.render(), waiting) == 0.0
    });
    (0..6).for_each(|_| offer());
    node.shutdown(Duration::from_secs(60));
    assert_eq!(collector.spans().len(), 10);
    let exported = ["first", "adaptive"].map(|reason| {
        let series = format!("hypercache_telemetry_spans_total{{reason=\"{reason}\",result=\"exported\"}}");
        value_of(&node.telemetry.render(), &series)
    });
    assert_eq!(exported, [1.0, 9.0]);
}

#[test]
fn an_unresponsive_collector_only_loses_spans_and_they_are_counted() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let unused = Port::reserve();
    for address in [silent.local_addr().unwrap(), unused.address()] {
        let mut node = Node::start(|config| {
            config.tracing.endpoint = Some(format!("http://{address}"));
            config.tracing.mode = TracingMode::All;
            config.tracing.queue = 64;
            config.tracing.batch = 16;
            config.tracing.timeout = Duration::from_millis(1500);
            config.log.command_log = CommandLog::Off;
        });
        let commands = node.telemetry.commands().clone();
        // An offer that waited for the collector would never find the queue full.
        for _ in 0..20_000 {
            let keep = commands.keep(0, false, 1000, None).unwrap();
            let command = record(keep, 0);
            commands.offer(vec![command], Sent::default());
        }
        let node = assert_returns("the shutdown", move || {
            node.shutdown(Duration::from_secs(2));
            node
        });
        let page = wait_for("every command is accounted for", || {
            let page = node.telemetry.render();
            let mut lost =
                value_of(&page, "hypercache_telemetry_records_dropped_total{reason=\"queue_full\"}");
            for stage in ["queue_full", "export_failed", "shutdown"] {
                let series = format!("hypercache_telemetry_spans_dropped_total{{stage=\"{stage}\"}}");
                lost += value_of(&page, &series);
            }
            (lost == 20_000.0).then_some(page)
        });
        assert!(value_of(&page, "hypercache_telemetry_spans_dropped_total{stage=\"queue_full\"}") > 0.0);
    }
}

#[test]
fn every_line_has_the_required_fields_and_types() {
    let node = Node::start(|config| config.log.command_log = CommandLog::All);
    let commands = node.telemetry.commands();
    for (failed, service_ns) in [(false, 1000), (true, 1000), (false, 50_000_000)] {
        let keep = commands.keep(0, failed, service_ns, None).unwrap();
        let mut command = record(keep, 0);
        command.service_ns = service_ns;
        command.key = node.telemetry.redaction().key(Some([0xff, b'"', b'\n'].as_slice()));
        let name = Some("na\"me\u{1}".into());
        command.peer = Peer { name, ..Peer::clone(&command.peer) }.into();
        command.hit = Some(false);
        command.miss_reason = Some("evicted");
        command.error = failed.then(|| {
            CommandError { kind: "ERR".into(), message: "syntax error".into(), fault: Fault::Client }.into()
        });
        commands.offer(vec![command], Sent::default());
    }
    let request = node.telemetry.begin_http("GET", http_target("/health", "/health"), [None, None]);
    request.finish(HttpOutcome { status: 503, request_bytes: 1, response_bytes: 2 });
    node.telemetry.scope(|| {
        let (client, method) = (client(), "AUTH");
        AuthenticationFailed { client, client_id: 1, user: None, method, reason: "wrong_password" }.emit();
        ConnectionRefused { client, reason: "max_connections", limit: 1, protocol: "resp" }.emit();
    });
    node.wait_for_line("command", |line| line["event.action"] == "http-request");
    node.wait_for_line("node", |line| line["event.action"] == "connection-refused");
    let audit = node.wait_for_line("audit", |line| line["event.action"] == "authentication-failed");
    assert_eq!((&audit["client.address"], &audit["client.port"]), (&"10.0.0.7".into(), &51422.into()));
    assert!(audit.get("user.name").is_none(), "unknown fields are omitted");

    let mut sequences = HashSet::new();
    for stream in ["node", "command", "audit"] {
        for line in node.lines(stream) {
            check_line(&line, stream);
            assert!(sequences.insert(line["event.sequence"].as_u64().unwrap()), "{line}");
        }
    }
    assert!(sequences.len() >= 9, "{} lines", sequences.len());
    let commands = node.lines("command");
    let levels: Vec<_> = commands[1..4].iter().map(|line| line["log.level"].as_str().unwrap()).collect();
    assert_eq!(levels, ["INFO", "ERROR", "WARN"]);
    assert_eq!(commands[2]["error.message"], "syntax error");
    assert_eq!(commands[3]["event.action"], "command-slow");
    assert_eq!(commands[3]["event.duration"], 50_000_000);
    assert_eq!(commands[1]["hypercache.client.name"], "na\"me\u{1}");
    assert_eq!(commands[1]["hypercache.key.hash"].as_str().unwrap().len(), 16);
    let on_console = node.console();
    assert!(on_console.iter().all(|line| line["event.dataset"] != "hypercache.command"), "{on_console:?}");
}

#[test]
fn the_full_command_log_writes_or_counts_every_line() {
    let mut node = Node::start(|config| config.log.command_log = CommandLog::All);
    let commands = node.telemetry.commands().clone();
    for n in 0..20_000 {
        let keep = commands.keep(n % 2, false, 1000, None).unwrap();
        assert_eq!(keep.line_ratio, Some(1.0));
        commands.offer(vec![record(keep, n % 2)], Sent::default());
    }
    node.shutdown(Duration::from_secs(30));
    let page = node.telemetry.render();
    let lost = value_of(&page, "hypercache_telemetry_records_dropped_total{reason=\"queue_full\"}");
    let lines = node.lines("command");
    let reported = lines.iter().filter(|line| line["event.action"] == "command-executed").count();
    assert_eq!(reported as f64 + lost, 20_000.0, "{lost} counted as lost");
    assert!(reported > 0 && lines.iter().all(|line| line.get("trace.id").is_none()), "no receiver, no span");
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_disk_is_counted_reported_on_the_console_and_survived() {
    let node = Node::start_with(
        |dir| {
            std::fs::create_dir_all(dir).unwrap();
            std::os::unix::fs::symlink("/dev/full", dir.join("node.ndjson")).unwrap();
        },
        |_| {},
    );
    let dropped =
        "hypercache_telemetry_log_lines_dropped_total{stream=\"node\",sink=\"file\",reason=\"io_error\"}";
    node.emit_something();
    wait_until("the loss is counted", || value_of(&node.telemetry.render(), dropped) >= 1.0);
    wait_until("the loss is reported on the console", || {
        node.console().iter().any(|line| line["event.action"] == "telemetry-degraded")
    });
    std::fs::remove_file(node.log_dir().join("node.ndjson")).unwrap();
    wait_until("the file is back", || {
        node.emit_something();
        node.lines("node").iter().any(|line| line["event.action"] == "telemetry-recovered")
    });
}

#[test]
fn a_blocked_console_blocks_neither_the_caller_nor_the_files() {
    let node = Node::start_with_blocked_console();
    let mut node = assert_returns("emitting events", move || {
        (0..20_000).for_each(|_| node.telemetry.scope(|| NodeReady { duration_ns: 1 }.emit()));
        node
    });
    let lost = |page: &str, sink: &str| {
        let series = format!(
            "hypercache_telemetry_log_lines_dropped_total{{stream=\"node\",sink=\"{sink}\",reason=\"queue_full\"}}"
        );
        value_of(page, &series)
    };
    assert!(lost(&node.telemetry.render(), "stdout") > 0.0);
    let lines = "hypercache_telemetry_log_lines_total{stream=\"node\",level=\"INFO\"}";
    wait_until("the files have every line that was not counted as lost", || {
        let page = node.telemetry.render();
        let expected = value_of(&page, lines) - lost(&page, "file");
        node.lines("node").len() as f64 == expected
    });
    assert_returns("the shutdown", move || node.shutdown(Duration::from_millis(300)));
}

#[test]
fn the_log_level_changes_at_runtime_and_never_hides_audit_lines() {
    let node = Node::start(|config| config.log.level = "error".to_owned());
    assert_eq!(node.telemetry.log_level(), "error");
    node.emit_something();
    node.telemetry.scope(|| {
        let (old, new, user) = ("10ms", "1ms", "default");
        ConfigChanged { name: "slow_command", old, new, user, client: client() }.emit();
    });
    node.wait_for_line("audit", |line| line["event.action"] == "config-changed");
    assert!(node.lines("node").is_empty());
    assert!(matches!(node.telemetry.set_log_level("=nonsense="), Err(TelemetryError::LogLevel { .. })));
    assert_eq!(node.telemetry.log_level(), "error");
    node.telemetry.set_log_level("info").unwrap();
    node.emit_something();
    node.wait_for_line("node", |line| line["event.action"] == "node-ready");
    assert_eq!(value_of(&node.telemetry.render(), "hypercache_config_changes_total"), 1.0);
}

#[test]
fn repeated_warnings_are_suppressed_and_counted() {
    let mut node = Node::start(|_| {});
    node.telemetry.scope(|| {
        for _ in 0..500 {
            ConnectionRefused { client: client(), reason: "max_connections", limit: 1, protocol: "resp" }
                .emit();
        }
    });
    node.shutdown(Duration::from_secs(10));
    let lines = node.lines("node");
    let reported = lines.iter().filter(|line| line["event.action"] == "connection-refused").count() as u64;
    let folded = lines.iter().filter(|line| line["event.action"] == "telemetry-log-suppressed");
    let suppressed: u64 = folded.map(|line| line["hypercache.suppressed.count"].as_u64().unwrap()).sum();
    assert!(reported < 100 && reported + suppressed == 500, "{reported} logged, {suppressed} suppressed");
    let rejected = "hypercache_connections_rejected_total{reason=\"max_connections\"}";
    assert_eq!(value_of(&node.telemetry.render(), rejected), 500.0);
}

#[test]
fn telemetry_starts_once_per_process_and_logs_panics() {
    in_own_process(|| {
        let dir = tempfile::tempdir().unwrap();
        let (mut config, identity) = crate::support::telemetry::settings(dir.path());
        config.log.stdout = false;
        let start =
            || Telemetry::builder(&config, &identity, vec!["GET".into()], vec!["default".into()]).install();
        let (telemetry, guard) = start().unwrap();
        assert!(matches!(start(), Err(TelemetryError::AlreadyStarted)));
        // The panic hook is process-wide, so a panic in any thread is logged.
        std::thread::Builder::new()
            .name("doomed".into())
            .spawn(|| panic!("on purpose"))
            .unwrap()
            .join()
            .unwrap_err();
        guard.shutdown(Duration::from_secs(10));
        let text = std::fs::read_to_string(config.log.dir.join("node.ndjson")).unwrap();
        let reported = text.lines().map(|line| serde_json::from_str::<serde_json::Value>(line).unwrap());
        let panic = reported.into_iter().find(|line| line["event.action"] == "panic-caught").unwrap();
        assert_eq!(
            (&panic["error.message"], &panic["process.thread.name"]),
            (&"on purpose".into(), &"doomed".into())
        );
        drop(telemetry);
    });
}

#[test]
fn an_unusable_ca_file_is_refused_at_startup() {
    let dir = tempfile::tempdir().unwrap();
    let (mut config, identity) = crate::support::telemetry::settings(dir.path());
    config.tracing.endpoint = Some("https://127.0.0.1:1".to_owned());
    config.tracing.ca_cert_file = Some(dir.path().join("missing.pem"));
    let built = Telemetry::builder(&config, &identity, vec![], vec![]).build();
    assert!(matches!(built.map(drop), Err(TelemetryError::Endpoint { .. })));
}
