//! A request that another node of the cluster runs is one trace from the client to there.

use std::sync::Arc;
use std::sync::OnceLock;
use std::time::Duration;

use hypercache::cluster::ClusterMap;
use hypercache::cluster::NodeId;
use hypercache::cluster::Peers;
use hypercache::cluster::View;
use hypercache::cluster::map::Partition;
use hypercache::cluster::peers::Answer;
use hypercache::cluster::peers::CallError;
use hypercache::cluster::peers::Request;
use hypercache::cluster::peers::Respond;
use hypercache::config::Config;
use hypercache::node::Membership;
use hypercache::node::Node;
use hypercache::node::start_telemetry;
use hypercache::routing::ForwardHandler;
use hypercache::telemetry::Telemetry;
use hypercache_test_support::in_own_process;
use hypercache_test_support::wait_for;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::telemetry_support::Collector;

/// Leads to one other node.
#[derive(Default)]
struct Wire(OnceLock<Arc<ForwardHandler>>);

impl std::fmt::Debug for Wire {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("a wire")
    }
}

impl Peers for Wire {
    fn call(&self, to: NodeId, request: Request) -> Answer<CallError> {
        let answer = self.0.get().expect("the other node is there").respond(NodeId(1), request);
        Box::pin(async move { answer.await.map_err(|_| CallError::Lost(to)) })
    }
}

/// What a node starts with, whose files are in this folder.
fn config(folder: &tempfile::TempDir, endpoint: String) -> Config {
    let mut config = Config::default();
    config.node.data_dir = folder.path().to_owned();
    config.network.resp_addr.set_port(0);
    config.network.http_addr.set_port(0);
    (config.telemetry.log.stdout, config.telemetry.log.files) = (false, false);
    config.telemetry.tracing.endpoint = Some(endpoint);
    config.telemetry.tracing.flush_interval = Duration::from_millis(50);
    config
}

/// Starts a node of a cluster in which all keys belong to the second one.
async fn start(id: NodeId, wire: Arc<Wire>, config: Config, telemetry: Telemetry) -> Node {
    let view = Arc::new(View::default());
    view.join(id);
    let partition = Partition { leader: Some(NodeId(2)), ..Partition::default() };
    view.show(ClusterMap {
        version: 1,
        placements: [(hypercache::config::PlacementGroup::sharded(1), vec![partition])].into(),
        ..ClusterMap::default()
    });
    let membership = Membership { view, peers: wire, partitions: 1, port: None, cluster: None };
    Node::start_in(config, None, telemetry, Some(membership)).await.expect("a node starts")
}

/// All spans of a trace in which a client of the first node writes a key.
async fn spans_of_a_forwarded_command(collector: &Collector) -> Vec<Span> {
    let (folder, other) = (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let wire = Arc::<Wire>::default();
    let config = |folder| config(folder, collector.endpoint());
    let (telemetry, _guard) = start_telemetry(&config(&folder)).expect("telemetry starts");
    let first = start(NodeId(1), Arc::clone(&wire), config(&folder), telemetry.clone()).await;
    let second = start(NodeId(2), Arc::default(), config(&other), telemetry).await;
    wire.0.get_or_init(|| Arc::clone(second.forward_handler().expect("it is one of a cluster")));
    let mut client = TcpStream::connect(first.resp_address()).await.expect("a node listens");
    let trace =
        "CLIENT TRACECONTEXT 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\r\nPING\r\nSET k v\r\n";
    client.write_all(trace.as_bytes()).await.expect("it takes requests");
    let mut replies = [0; 17];
    client.read_exact(&mut replies).await.expect("it replies");
    assert_eq!(&replies, b"+OK\r\n+PONG\r\n+OK\r\n");
    let trace_id = 0x4bf9_2f35_77b3_4da6_a3ce_929d_0e0e_4736_u128.to_be_bytes();
    wait_for("the spans of both nodes", || {
        let own: Vec<_> = collector.spans().into_iter().filter(|span| span.trace_id == trace_id).collect();
        let count = |name: &str| own.iter().filter(|span| span.name == name).count();
        (["SET", "cluster.execute", "PIPELINE", "cluster.letter"].map(count) == [1; 4]).then_some(own)
    })
}

#[test]
fn spans_lead_from_the_client_over_the_letter_to_the_other_node() {
    // Telemetry can be started only once per process.
    in_own_process(check_forwarded_spans);
}

fn check_forwarded_spans() {
    let collector = Collector::start();
    let runtime = tokio::runtime::Runtime::new().expect("threads can be started");
    let spans = runtime.block_on(spans_of_a_forwarded_command(&collector));
    let client = 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes();
    let letter = spans.iter().find(|span| span.name == "cluster.letter").expect("a letter was sent");
    let pipeline = spans.iter().find(|span| span.name == "PIPELINE").expect("requests came together");
    assert_eq!(&pipeline.parent_span_id[..], &client[..]);
    let commands: Vec<_> =
        spans.iter().filter(|span| matches!(&*span.name, "SET" | "cluster.execute")).collect();
    assert_eq!((commands.len(), &letter.parent_span_id[..]), (2, &client[..]));
    let below = |above: &Span| commands.iter().find(|span| span.parent_span_id == above.span_id);
    let (asked, run) = (below(pipeline).expect("the client's"), below(letter).expect("the other node's"));
    let kinds = [pipeline, asked, letter, run].map(Span::kind);
    assert_eq!(kinds, [SpanKind::Server, SpanKind::Internal, SpanKind::Client, SpanKind::Server]);
}
