//! Variables that are meant for another program.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use hypercache_test_support::{Outcome, Port, TestNode, hypercache, wait_until};

use super::items;
use crate::support::otlp::export_all;
use crate::support::otlp::receiver::Receiver;

/// What the node and its libraries read, apart from `OPTIONS` and the variables that name servers.
const NAMES: &str = "OTEL_SERVICE_NAME OTEL_RESOURCE_ATTRIBUTES OTEL_SDK_DISABLED OTEL_TRACES_SAMPLER_ARG \
    OTEL_TRACES_SAMPLER OTEL_TRACES_EXPORTER OTEL_BSP_EXPORT_TIMEOUT OTEL_BSP_SCHEDULE_DELAY OTEL_BSP_MAX_QUEUE_SIZE \
    OTEL_BSP_MAX_EXPORT_BATCH_SIZE OTEL_METRIC_EXPORT_INTERVAL OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT \
    OTEL_SPAN_EVENT_COUNT_LIMIT OTEL_SPAN_LINK_COUNT_LIMIT OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE \
    AWS_REGION AWS_DEFAULT_REGION AWS_CA_BUNDLE AWS_SESSION_TOKEN NO_PROXY SSL_CERT_FILE SSL_CERT_DIR \
    TOKIO_WORKER_THREADS RUST_MIN_STACK RUST_LOG RUST_BACKTRACE MALLOC_CONF REDIS_URL REDIS_PORT TMPDIR TZ LANG TERM \
    NO_COLOR COLUMNS HYPERCACHE_URL HYPERCACHE_VERSION";
const OPTIONS: [&str; 7] =
    ["PROTOCOL", "TIMEOUT", "COMPRESSION", "HEADERS", "CERTIFICATE", "CLIENT_CERTIFICATE", "CLIENT_KEY"];

#[test]
fn no_value_stops_a_node_or_a_subcommand() {
    let port = Port::reserve();
    for value in [&b" "[..], b"0", b"1", b"4294967295", b"zstd", b"a\xff"].map(OsStr::from_bytes) {
        let mut node = TestNode::start_with(|command| {
            command.envs(NAMES.split(' ').map(|name| (name, value)));
            for prefix in ["OTEL_EXPORTER_OTLP", "OTEL_EXPORTER_OTLP_TRACES", "OTEL_EXPORTER_OTLP_LOGS"] {
                command.envs(OPTIONS.map(|option| (format!("{prefix}_{option}"), value)));
            }
            command.env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("https://{}", port.address()));
            command.env("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", value).env("OTEL_LOGS_EXPORTER", "otlp");
        });
        assert_eq!(node.query("PING"), "PONG", "{value:?}");
        let mut check = hypercache("/".as_ref());
        check.envs(NAMES.split(' ').chain(["OTEL_EXPORTER_OTLP_ENDPOINT"]).map(|name| (name, value)));
        check.env("HYPERCACHE_HTTP_ADDR", node.http.to_string()).args(["healthcheck", "--timeout", "30s"]);
        Outcome::of(&mut check).success();
        node.stop().success();
    }
}

#[test]
fn a_signal_with_an_unusable_endpoint_or_headers_is_sent_nowhere() {
    let receiver = Receiver::start("grpc", None);
    let mut node = TestNode::start_with(|command| {
        export_all(command, &receiver);
        command.env("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://user:hunter2@127.0.0.1:1");
        command.env("OTEL_EXPORTER_OTLP_LOGS_HEADERS", OsStr::from_bytes(b"hunter2\xff"));
        command.env("OTEL_EXPORTER_OTLP_COMPRESSION", "zstd").env("OTEL_EXPORTER_OTLP_TIMEOUT", "0");
    });
    wait_until("metrics are exported", || items(&node, "metrics", "exported") > 0.0);
    node.stop().success();
    assert!(receiver.got.spans.lock().items.is_empty() && receiver.got.logs.lock().items.is_empty());
    let log = std::fs::read_to_string(node.log("node")).unwrap();
    for expected in
        ["traces are not exported", "logs are not exported", "COMPRESSION is ignored", "100 to 300000"]
    {
        assert!(log.contains(expected) && !log.contains("hunter2"), "{expected}: {log}");
    }
}
