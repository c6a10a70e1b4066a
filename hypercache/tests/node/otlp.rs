//! OTLP export of traces, metrics and logs, and the links between log lines and spans.

mod attributes;
mod variables;

use std::fs;
use std::process::Command;

use hypercache_fixtures::certificates::Authority;
use hypercache_test_support::{TestNode, temp_dir, wait_for, wait_until};
use opentelemetry_proto::tonic::logs::v1::LogRecord;
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value::AsDouble;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use rustix::process::{Resource, Rlimit};

use crate::support::otlp::receiver::Receiver;
use crate::support::otlp::{PROTOCOLS, export_all, has};
use crate::support::telemetry::{Collector, value_of};

const SIGNALS: [&str; 3] = ["traces", "metrics", "logs"];

fn items(node: &TestNode, signal: &str, result: &str) -> f64 {
    let series = format!("hypercache_telemetry_otlp_items_total{{signal=\"{signal}\",result=\"{result}\"}}");
    value_of(&node.metrics(), &series)
}

/// Waits for a log line about the export of a signal, and returns its error message.
fn logged_error(node: &TestNode, action: &str, signal: &str) -> String {
    let line = wait_for(action, || {
        node.lines("node").into_iter().find(|line| {
            line["event.action"] == action
                && line["hypercache.telemetry.signal"].as_str().unwrap_or("traces") == signal
        })
    });
    line["error.message"].as_str().unwrap().to_owned()
}

/// Waits for an event's log record, and checks the span that it refers to.
fn assert_span(receiver: &Receiver, action: &str, name: &str) {
    let is_wanted = |record: &&LogRecord| has(&record.attributes, "event.action", action);
    let record = wait_for(action, || receiver.got.logs.lock().items.iter().find(is_wanted).cloned());
    assert_eq!(record.trace_id.len(), 16, "{action} has no trace ID");
    let is_its = |span: &&Span| span.trace_id == record.trace_id && span.span_id == record.span_id;
    let span = wait_for("its span arrives", || receiver.got.spans.lock().items.iter().find(is_its).cloned());
    if ["store.evict", "snapshot.write", "backup.create"].contains(&name) {
        assert!(has(&span.attributes, "hypercache.store", "default"), "{span:?}");
    }
    let is_error = span.status.is_some_and(|status| status.code() == StatusCode::Error);
    assert_eq!((span.name.as_str(), is_error), (name, action.ends_with("failed")), "{action}");
}

/// A node that exports to a receiver which first asks for a pause.
fn throttled(protocol: &'static str, seconds: u64) -> (Receiver, TestNode) {
    let receiver = Receiver::start(protocol, None);
    receiver.got.spans.lock().fail_once_then_reject_one(seconds);
    receiver.got.metrics.lock().fail_once_then_reject_one(seconds);
    receiver.got.logs.lock().fail_once_then_reject_one(seconds);
    let node = TestNode::start_with(|command| export_all(command, &receiver));
    (receiver, node)
}

#[test]
fn a_requested_pause_holds_back_every_batch_but_not_the_stop() {
    for protocol in PROTOCOLS {
        let (Receiver { ref got, .. }, ref mut node) = throttled(protocol, u32::MAX.into());
        logged_error(node, "telemetry-span-export-failed", "traces");
        for signal in ["metrics", "logs"] {
            logged_error(node, "telemetry-export-failed", signal);
        }
        node.client().run("GET key");
        node.stop().success();
        // Only a request that is accepted leaves its headers.
        assert_eq!(
            [got.spans.lock().headers.len(), got.metrics.lock().headers.len(), got.logs.lock().headers.len()],
            [0; 3]
        );
    }
}

#[test]
fn a_store_that_is_created_again_gets_a_new_start_time() {
    let receiver = Receiver::start("grpc", None);
    let node = TestNode::start_with(|command| export_all(command, &receiver));
    let point = |store: &str, misses: f64| {
        wait_for("the misses are exported", || {
            let inbox = receiver.got.metrics.lock();
            let lookups = inbox.items.iter().rfind(|it| it.name == "hypercache_store_lookups_total")?;
            let Some(Data::Sum(sum)) = &lookups.data else { panic!("{lookups:?}") };
            let mut points = sum.data_points.iter().filter(|it| has(&it.attributes, "store", store));
            points.find(|it| it.value == Some(AsDouble(misses))).cloned()
        })
    };
    let (mut previous_end, first) = (0, point("default", 0.0));
    for misses in [2, 1, 3] {
        node.query("STORE CREATE s");
        node.query(&format!("SELECT s;MGET{}", " k".repeat(misses)));
        let latest = point("s", misses as f64);
        assert!(
            (previous_end + 1..=latest.time_unix_nano).contains(&latest.start_time_unix_nano),
            "{latest:?}"
        );
        previous_end = latest.time_unix_nano;
        assert_eq!(node.query("STORE DROP s"), "OK");
    }
    assert_eq!(point("default", 0.0).start_time_unix_nano, first.start_time_unix_nano);
}

#[test]
fn unavailable_is_retried_and_partial_success_is_counted_and_logged() {
    for protocol in PROTOCOLS {
        let (receiver, node) = throttled(protocol, 1);
        for signal in SIGNALS {
            assert_eq!(logged_error(&node, "telemetry-export-rejected", signal), "over quota");
            assert_eq!(
                ["rejected", "dropped"].map(|result| items(&node, signal, result)),
                [1.0, 0.0],
                "{signal}"
            );
        }
        node.client().run("GET key");
        wait_until("the other spans count as exported", || {
            let accepted = receiver.got.spans.lock().items.len();
            accepted > 0 && items(&node, "traces", "exported") == accepted as f64
        });
        wait_until("logs are exported", || items(&node, "logs", "exported") > 0.0);
        assert_eq!(SIGNALS.map(|signal| items(&node, signal, "dropped")), [0.0; 3]);
        let rejected =
            value_of(&node.metrics(), "hypercache_telemetry_spans_dropped_total{stage=\"rejected\"}");
        assert_eq!(rejected, 1.0);
    }
}

#[test]
fn headers_gzip_and_mutual_tls_apply_to_every_signal() {
    let (authority, untrusted) = (Authority::new(), Authority::new());
    let identity = authority.sign(&["node"]);
    for (protocol, encoding) in PROTOCOLS.into_iter().zip(["grpc-encoding", "content-encoding"]) {
        let receiver = Receiver::start(protocol, Some(&authority));
        let start = |trusted: &Authority| {
            TestNode::start_with(|command| {
                export_all(command, &receiver);
                command.env("OTEL_EXPORTER_OTLP_CERTIFICATE", trusted.file());
                command.env("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", &identity.cert);
                command.env("OTEL_EXPORTER_OTLP_CLIENT_KEY", &identity.key);
                command.env("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip");
                command.env("OTEL_EXPORTER_OTLP_HEADERS", "tenant=a%20b");
                command.env("OTEL_EXPORTER_OTLP_LOGS_HEADERS", "tenant=logs");
            })
        };
        let got = &receiver.got;
        let error = logged_error(&start(&untrusted), "telemetry-span-export-failed", "traces");
        assert!(error.contains("not signed by a trusted CA") && got.spans.lock().items.is_empty(), "{error}");
        let node = start(&authority);
        for signal in SIGNALS {
            wait_until(signal, || items(&node, signal, "exported") > 0.0);
        }
        let sent = [
            got.spans.lock().headers.clone(),
            got.metrics.lock().headers.clone(),
            got.logs.lock().headers.clone(),
        ];
        for (headers, tenant) in sent.iter().zip(["a b", "a b", "logs"]) {
            assert!(headers["tenant"] == tenant && headers[encoding] == "gzip", "{headers:?}");
        }
    }
}

#[test]
fn signals_have_their_own_endpoints_and_fail_independently() {
    let (traces_only, http) = (Collector::start(), Receiver::start("http/protobuf", None));
    let node = TestNode::start_with(|command| {
        export_all(command, &http);
        command
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", traces_only.endpoint())
            .env_remove("OTEL_EXPORTER_OTLP_PROTOCOL");
        command.env("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", &http.endpoint);
    });
    assert!(logged_error(&node, "telemetry-export-failed", "metrics").starts_with("Unimplemented"));
    assert_eq!(logged_error(&node, "telemetry-export-failed", "logs"), "HTTP 404 Not Found: no such path");
    traces_only.wait_for_spans(1);
    assert_eq!(SIGNALS.map(|signal| items(&node, signal, "dropped") > 0.0), [false, true, true]);
}

#[test]
fn eviction_and_persistence_lines_link_to_their_spans() {
    let (receiver, directory) = (Receiver::start("grpc", None), temp_dir());
    let start = || {
        TestNode::start_in(&directory, |command| {
            export_all(command, &receiver);
            command.args(["--persistence", "aof+snapshot", "--data-dir", "data", "--log-level", "debug"]);
            command.envs([("HYPERCACHE_MAX_MEMORY", "2MB"), ("HYPERCACHE_EVICTION_POLICY", "lru")]);
        })
    };
    let node = start();
    let mut client = node.client();
    wait_until("the node accepts writes", || client.text("SET key 1") == "OK");
    (0..100).for_each(|number| drop(client.run(&format!("SETRANGE key:{number} 50000 x"))));
    assert_span(&receiver, "store-evicted", "store.evict");
    client.run("BGREWRITEAOF");
    assert_span(&receiver, "log-rotated", "log.rotate");
    assert_span(&receiver, "snapshot-written", "snapshot.write");
    assert_span(&receiver, "log-shortened", "log.compact");
    drop(node);

    let node = start();
    assert_span(&receiver, "recovery-started", "recovery.run");
    let mut client = node.client();
    wait_until("the data is loaded", || client.text("SAVE") == "OK");
    let data = directory.path().join("data");
    fs::write(data.join("backups"), "").unwrap();
    node.post("/api/admin/backup");
    assert_span(&receiver, "backup-failed", "backup.create");
    fs::rename(data.join("snapshots"), data.join("moved")).unwrap();
    fs::write(data.join("snapshots"), "").unwrap();
    assert!(client.text("SAVE").starts_with("ERR"));
    assert_span(&receiver, "snapshot-failed", "snapshot.write");
}

#[test]
#[cfg(target_os = "linux")]
fn every_failed_wal_write_has_a_span() {
    let receiver = Receiver::start("http/protobuf", None);
    let node = TestNode::start_with(|command| {
        // With SIGXFSZ ignored, a write beyond the file size limit returns an error.
        let mut shell = Command::new("/bin/sh");
        shell
            .args(["-c", "trap '' XFSZ; exec \"$@\"", "sh"])
            .arg(command.get_program())
            .args(command.get_args());
        shell.env_clear().current_dir(command.get_current_dir().unwrap());
        shell.args(["--persistence", "aof_only"]);
        export_all(&mut shell, &receiver);
        *command = shell;
    });
    let mut client = node.client();
    wait_until("the node accepts writes", || client.text("SET key 1") == "OK");
    let usual = rustix::process::getrlimit(Resource::Fsize);
    let limit = |limit| rustix::process::prlimit(Some(node.pid()), Resource::Fsize, limit).unwrap();
    limit(Rlimit { current: Some(0), ..usual });
    client.send("SET key 2\r\n");
    assert_span(&receiver, "log-failed", "log.write");
    let spans = || receiver.got.spans.lock().items.iter().filter(|span| span.name == "log.write").count();
    wait_until("the third failure, which is not logged, has a span", || spans() >= 3);
    limit(usual);
    assert_span(&receiver, "log-recovered", "log.recover");
    let failures = value_of(&node.metrics(), "hypercache_wal_failures_total{operation=\"write\"}");
    assert_eq!(spans() as f64, failures);
}
