//! The attributes that say how a request reached the node.

use std::process::Command;

use hypercache_fixtures::certificates::{Authority, Files};
use hypercache_test_support::{Client, TestNode, program, temp_dir, wait_for};
use opentelemetry_proto::tonic::trace::v1::Span;

use crate::support::telemetry::{Collector, attribute};

fn traced_node(collector: &Collector, change: impl FnOnce(&mut Command)) -> TestNode {
    TestNode::start_with(|command| {
        command.args(["--otlp-endpoint", &collector.endpoint()]);
        change(command.envs([("HYPERCACHE_TRACING_MODE", "all"), ("OTEL_BSP_SCHEDULE_DELAY", "20")]));
    })
}

fn span(collector: &Collector, name: &str) -> Span {
    wait_for(name, || collector.spans().into_iter().find(|span| span.name == name))
}

#[test]
fn the_transport_is_that_of_the_connection() {
    let (collector, directory) = (Collector::start(), temp_dir());
    let socket = directory.path().join("r.sock");
    let node = traced_node(&collector, |command| {
        command.arg("--unix-socket").arg(&socket);
    });
    assert_eq!(Client::connect_unix(&socket).text("SET a 1"), "OK");
    assert_eq!(node.query("STRLEN a"), "1");
    node.request("GET", "/api/stores/default/hashes/h/fields/f").send();
    let transport = |name| attribute(&span(&collector, name), "network.transport");
    assert_eq!(["SET", "STRLEN", "HGET"].map(transport), ["unix", "tcp", "tcp"]);
}

#[test]
fn the_scheme_is_that_of_the_connection() {
    let (collector, authority) = (Collector::start(), Authority::new());
    let Files { cert, key } = authority.sign(&["127.0.0.1"]);
    let node = traced_node(&collector, |command| {
        command.arg("--tls-cert-file").arg(cert).arg("--tls-key-file").arg(key);
    });
    let mut healthcheck = Command::new(program());
    healthcheck.args(["healthcheck", "--url", &format!("https://{}/health/live", node.http)]);
    let output = healthcheck.arg("--cacert").arg(authority.file()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    node.get("/api/stores");
    let scheme = |name| attribute(&span(&collector, name), "url.scheme");
    assert_eq!(["GET /health/live", "GET /api/stores"].map(scheme), ["https", "http"]);
}

#[test]
fn the_path_follows_the_setting_for_keys() {
    for (mode, shown) in [
        ("plain", Some("user%3Aada")),
        ("prefix", Some("user:{key}")),
        ("off", Some("{key}")),
        ("hashed", None),
    ] {
        let collector = Collector::start();
        let node = traced_node(&collector, |command| {
            command.env("HYPERCACHE_LOG_KEYS", mode);
        });
        node.request("GET", "/api/stores/default/hashes/user%3Aada/fields/mail:home").send();
        node.request("GET", "/api/cache/ada/mail?query=1").send();
        let hash = |name| attribute(&span(&collector, name), "hypercache.key.hash");
        let shown = shown.map_or_else(|| hash("HGET"), str::to_owned);
        if mode != "off" {
            assert_eq!(attribute(&span(&collector, "HGET"), "hypercache.key.pattern"), "user:*", "{mode}");
        }
        let path = |name| attribute(&span(&collector, name), "url.path");
        assert_eq!(
            ["GET /api/stores/{store}/hashes/{key}/fields/{field}", "GET _OTHER"].map(path),
            [&format!("/api/stores/default/hashes/{shown}/fields/{{field}}"), "/{path}"],
            "{mode}"
        );
    }
}
