//! A forwarded command forms one trace from the client to the leader.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hypercache_cluster::map::Partition;
use hypercache_cluster::peers::{Answer, CallError, Request, RespondShared};
use hypercache_cluster::{ClusterMap, NodeId, Peers, View};
use hypercache_cluster_routing::ForwardHandler;
use hypercache_config::Config;
use hypercache_node::{Membership, Node, start_telemetry};
use hypercache_telemetry::Telemetry;
use hypercache_test_support::{in_own_process, wait_for};
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use crate::support::telemetry::{Collector, attribute};

/// An in-process transport to one other node.
#[derive(Default)]
struct Wire(OnceLock<Arc<ForwardHandler>>);

impl std::fmt::Debug for Wire {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("a wire")
    }
}

impl Peers for Wire {
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError> {
        let response =
            Arc::clone(self.0.get().expect("the other node has started")).respond(NodeId(1), request);
        Box::pin(async move { response.await.map_err(|_| CallError::Lost(to)) })
    }
}

/// A node configuration that uses this data directory.
fn config(directory: &tempfile::TempDir, endpoint: String) -> Config {
    let mut config = Config::without_persistence();
    config.node.data_dir = directory.path().to_owned();
    config.network.resp_addr.set_port(0);
    config.network.unix_socket = Some(directory.path().join("r.sock"));
    config.network.http_addr.set_port(0);
    (config.telemetry.log.stdout, config.telemetry.log.files) = (false, false);
    config.telemetry.tracing.endpoint = Some(endpoint);
    config.telemetry.tracing.flush_interval = Duration::from_millis(50);
    config
}

/// Starts a cluster node whose map assigns all keys to node 2.
async fn start(id: NodeId, wire: Arc<Wire>, config: Config, telemetry: Telemetry) -> Node {
    let view = Arc::new(View::default());
    view.join(id);
    let partition = Partition { leader: Some(NodeId(2)), ..Partition::default() };
    view.show(ClusterMap {
        version: 1,
        placements: [(hypercache_config::PlacementGroup::sharded(1), vec![partition])].into(),
        ..ClusterMap::default()
    });
    let membership = Membership { view, peers: wire, partitions: 1, port: None, cluster: None };
    Node::start(config, None, telemetry, Some(membership), None).await.expect("a node starts")
}

/// Writes a key through node 1's Unix socket, and returns all spans of the trace.
async fn spans_of_a_forwarded_command(collector: &Collector) -> Vec<Span> {
    let (directory, other) = (
        tempfile::tempdir().expect("a temporary directory"),
        tempfile::tempdir().expect("a temporary directory"),
    );
    let wire = Arc::<Wire>::default();
    let config = |directory| config(directory, collector.endpoint());
    let (telemetry, _guard) = start_telemetry(&config(&directory)).expect("telemetry starts");
    let _first = start(NodeId(1), Arc::clone(&wire), config(&directory), telemetry.clone()).await;
    let second = start(NodeId(2), Arc::default(), config(&other), telemetry).await;
    wire.0
        .get_or_init(|| Arc::clone(second.forward_handler().expect("a cluster node has a forward handler")));
    let mut client = UnixStream::connect(directory.path().join("r.sock")).await.expect("a node listens");
    let trace =
        "CLIENT TRACECONTEXT 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\nPING\r\nSET k v\r\n";
    client.write_all(trace.as_bytes()).await.expect("the request is sent");
    let mut replies = [0; 17];
    client.read_exact(&mut replies).await.expect("the node replies");
    assert_eq!(&replies, b"+OK\r\n+PONG\r\n+OK\r\n");
    let trace_id = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736_u128.to_be_bytes();
    wait_for("the spans of both nodes", || {
        let own: Vec<_> = collector.spans().into_iter().filter(|span| span.trace_id == trace_id).collect();
        let count = |name: &str| own.iter().filter(|span| span.name == name).count();
        (["SET", "cluster.execute", "PIPELINE", "cluster.letter"].map(count) == [1; 4]).then_some(own)
    })
}

#[test]
fn spans_link_the_client_the_forwarded_batch_and_the_leader() {
    // Telemetry can be started only once per process.
    in_own_process(check_forwarded_spans);
}

fn check_forwarded_spans() {
    let collector = Collector::start();
    let runtime = tokio::runtime::Runtime::new().expect("threads can be started");
    let spans = runtime.block_on(spans_of_a_forwarded_command(&collector));
    let client = 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes();
    let batch =
        spans.iter().find(|span| span.name == "cluster.letter").expect("the forwarded batch has a span");
    let pipeline = spans.iter().find(|span| span.name == "PIPELINE").expect("the pipeline has a span");
    assert_eq!(&pipeline.parent_span_id[..], &client[..]);
    let commands: Vec<_> =
        spans.iter().filter(|span| matches!(&*span.name, "SET" | "cluster.execute")).collect();
    assert_eq!((commands.len(), &batch.parent_span_id[..]), (2, &client[..]));
    let child_of = |parent: &Span| commands.iter().find(|span| span.parent_span_id == parent.span_id);
    let (received, run) =
        (child_of(pipeline).expect("the command's span"), child_of(batch).expect("the leader's span"));
    assert_eq!([received, run].map(|span| attribute(span, "network.transport")), ["unix"; 2]);
    let kinds = [pipeline, received, batch, run].map(Span::kind);
    assert_eq!(kinds, [SpanKind::Server, SpanKind::Internal, SpanKind::Client, SpanKind::Server]);
}
