//! A client's trace across several nodes.

use hypercache_test_support::{Cluster, STABLE_LEADERS, wait_for};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;

use crate::support::telemetry::Collector;

#[test]
fn replicating_a_write_is_part_of_the_clients_trace() {
    let collector = Collector::start();
    let cluster = Cluster::builder()
        .factor(2)
        .flags(&["--otlp-endpoint", &collector.endpoint()])
        .yaml(STABLE_LEADERS)
        .start();
    let mut client = cluster[0].client();
    let (sent, applied) = wait_for("the trace has replication spans", || {
        // A write is not replicated until a replica is in sync.
        client.text("CLIENT TRACECONTEXT 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01");
        client.text("SET key value");
        let spans = collector.spans();
        let of_trace = |name: &'static str| {
            let trace = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736_u128.to_be_bytes();
            spans.iter().filter(move |span| span.name == name && span.trace_id == trace)
        };
        let pairs = of_trace("replication.send").flat_map(|sent| {
            of_trace("replication.apply")
                .filter(|applied| applied.parent_span_id == sent.span_id)
                .map(move |applied| (sent.clone(), applied.clone()))
        });
        pairs.last()
    });
    assert_eq!((sent.kind(), applied.kind()), (SpanKind::Client, SpanKind::Server));
}
