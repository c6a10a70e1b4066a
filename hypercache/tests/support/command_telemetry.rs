//! Checks that every command and HTTP route produces a metric, a log line and a span, whether it succeeds, fails or is
//! denied.

use hypercache_test_support::TestNode;

use crate::support::telemetry::Collector;

pub fn fully_traced_node(collector: &Collector) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint(), "--command-log", "all"]);
        command.env("HYPERCACHE_TRACING_MODE", "all");
    })
}
