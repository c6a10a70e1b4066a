//! OTLP export of traces, metrics and logs, and the links between log lines and spans.

use std::collections::BTreeSet;

use hypercache_telemetry::catalogue;
use hypercache_test_support::{TestNode, wait_for};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::trace::v1::Span;
use rustix::process::Signal;

use crate::support::otlp::receiver::Receiver;
use crate::support::otlp::{PROTOCOLS, export_all, has};

#[test]
fn one_endpoint_receives_every_signal_up_to_shutdown() {
    for protocol in PROTOCOLS {
        let receiver = Receiver::start(protocol, None);
        let mut node = TestNode::start_with(|command| {
            export_all(command, &receiver);
            command.env("OTEL_METRIC_EXPORT_INTERVAL", "3600000").args(["--command-log", "all"]);
        });
        let mut client = node.client();
        (0..25).for_each(|_| assert_eq!(client.text("SET key value"), "OK"));
        let is_set = |span: &&Span| has(&span.attributes, "db.operation.name", "SET");
        let span =
            wait_for("a span arrives", || receiver.got.spans.lock().items.iter().find(is_set).cloned());
        let page = node.metrics();
        node.signal(Signal::TERM);
        assert!(node.wait_for_exit().success());

        let records = receiver.got.logs.lock().items.clone();
        let lines = ["node", "command", "audit"].into_iter().flat_map(|stream| node.lines(stream));
        assert_eq!(records.len(), lines.filter(|line| line["event.action"] != "log-opened").count());
        let record = records.iter().find(|record| record.span_id == span.span_id).unwrap();
        assert!(has(&record.attributes, "db.operation.name", "SET") && record.time_unix_nano > 0);
        assert!(records.iter().any(|record| record.severity_number == 9 && record.severity_text == "INFO"));

        let metrics = receiver.got.metrics.lock().items.clone();
        let names: BTreeSet<_> = metrics.iter().map(|metric| metric.name.as_str()).collect();
        for info in catalogue::CATALOGUE {
            let is_scraped =
                [" ", "{", "_bucket{"].iter().any(|end| page.contains(&format!("\n{}{end}", info.name)));
            // It exists only between the first evaluation and the shutdown.
            let is_passing = info.name == "hypercache_findings_muted";
            assert!(!is_scraped || is_passing || names.contains(info.name), "{}", info.name);
        }
        let durations = metrics.iter().filter(|metric| metric.name == "hypercache_command_duration_seconds");
        let points = durations.flat_map(|metric| match &metric.data {
            Some(Data::Histogram(histogram)) => &histogram.data_points,
            other => panic!("{other:?}"),
        });
        let sets = points.filter(|point| has(&point.attributes, "command", "SET"));
        assert_eq!(sets.flat_map(|point| &point.bucket_counts).sum::<u64>(), 25);
    }
}
