//! TLS with redis-cli and curl, and its logs and metrics.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use hypercache_fixtures::certificates::{Authority, Files};
use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Port, TestNode, hypercache, program, temp_dir, text, tool, wait_for, wait_until,
};
use rustix::process::Signal;
use serde_json::Value;

/// Starts a node with a certificate for localhost and these flags.
fn start(authority: &Authority, flags: &[&str]) -> TestNode {
    let Files { cert, key } = authority.sign(&["localhost", "127.0.0.1"]);
    TestNode::start_with(|command| {
        command.arg("--tls-cert-file").arg(cert).arg("--tls-key-file").arg(key);
        command.arg("--tls-ca-cert-file").arg(authority.file()).args(flags);
    })
}

/// Runs redis-cli over TLS, trusting `authority`, and returns its output.
fn redis_cli(node: &TestNode, authority: &Path, arguments: &[&str], input: &[u8]) -> String {
    let mut command = Command::new("timeout");
    command.arg("60").arg(tool("redis-cli").get_program()).args([
        "-h",
        "127.0.0.1",
        "-p",
        &node.resp.port().to_string(),
        "--tls",
        "--cacert",
    ]);
    command.arg(authority).args(arguments);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    // redis-cli may have exited already.
    drop(child.stdin.take().unwrap().write_all(input));
    let Output { stdout, stderr, .. } = child.wait_with_output().unwrap();
    String::from_utf8([stdout, stderr].concat()).unwrap()
}

/// Fetches a path over HTTPS with curl. The error is curl's standard error.
fn curl(node: &TestNode, authority: &Path, path: &str, arguments: &[&str]) -> Result<String, String> {
    let mut command = tool("curl");
    command.args(["-sS", "--max-time", "20", "--cacert"]).arg(authority).args(arguments);
    let Output { status, stdout, stderr } =
        command.arg(format!("https://localhost:{}{path}", node.http.port())).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    if status.success() { Ok(text(stdout)) } else { Err(text(stderr)) }
}

fn event(node: &TestNode, action: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    wait_for(action, || {
        node.lines("node").into_iter().find(|line| line["event.action"] == action && is_wanted(line))
    })
}

fn parameter(node: &TestNode, name: &str) -> String {
    match node.client().run(&format!("CONFIG GET {name}")) {
        Frame::Array(pair) => text(&pair[1]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_same_ports_accept_tls_and_plaintext() {
    let authority = Authority::new();
    let node = start(&authority, &["--log-level", "debug"]);
    let ca = &authority.file();
    assert_eq!(redis_cli(&node, ca, &["SET", "greeting", "hello"], b""), "OK\n");
    assert_eq!(node.client().text("GET greeting"), "hello");
    assert!(curl(&node, ca, "/api/cache/greeting", &[]).unwrap().contains("hello"));
    assert!(node.get("/api/cache/greeting").text().contains("hello"));

    // Far more than the socket buffers hold, in both directions.
    let value = "x".repeat(20 << 20);
    assert_eq!(redis_cli(&node, ca, &["-x", "SET", "long"], value.as_bytes()), "OK\n");
    assert_eq!(redis_cli(&node, ca, &["GET", "long"], b"").trim_end().len(), value.len());
    assert_eq!(
        curl(&node, ca, "/api/cache/long", &["-H", "Accept: application/octet-stream"]).unwrap().len(),
        value.len()
    );
    let pipeline = "PING\r\n".repeat(200_000);
    assert_eq!(
        redis_cli(&node, ca, &["--pipe"], pipeline.as_bytes()).lines().last(),
        Some("errors: 0, replies: 200000")
    );

    event(&node, "tls-handshake-completed", |line| {
        line["tls.version"] == "1.3" && line["network.protocol"] == "http"
    });
    let list = redis_cli(&node, ca, &["CLIENT", "LIST"], b"");
    assert!(list.lines().count() == 1 && list.contains(&format!("laddr={}", node.resp)), "{list}");
    assert_eq!(parameter(&node, "tls-port"), node.resp.port().to_string());
    assert_eq!(parameter(&node, "port"), node.resp.port().to_string());
    let metrics = curl(&node, ca, "/metrics", &[]).unwrap();
    assert!(
        metrics.contains(r#"hypercache_tls_handshakes_total{protocol="resp",result="ok"} 5"#),
        "{metrics}"
    );
    assert!(metrics.contains(r#"hypercache_tls_handshakes_total{protocol="http",result="timeout"} 0"#));
    assert!(metrics.contains("hypercache_tls_certificate_expiry_timestamp_seconds 67090118400"), "{metrics}");
}

#[test]
fn a_plaintext_client_gets_an_error_when_tls_is_required() {
    let authority = Authority::new();
    let node = start(&authority, &["--tls-require", "all"]);
    let ca = &authority.file();
    for (address, request, expected) in [
        (node.resp, &b"PING\r\n"[..], "-ERR this port accepts only TLS connections"),
        (node.http, b"GET /health HTTP/1.1\r\nHost: a\r\n\r\n", "HTTP/1.1 400 Bad Request"),
    ] {
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(request).unwrap();
        let mut received = String::new();
        stream.read_to_string(&mut received).unwrap();
        assert!(received.starts_with(expected), "{received}");
    }
    event(&node, "tls-handshake-failed", |line| line["event.reason"] == "plaintext");
    assert_eq!(redis_cli(&node, ca, &["PING"], b""), "PONG\n");
    assert!(redis_cli(&node, ca, &["CONFIG", "GET", "port"], b"").ends_with("\n0\n"));
    let metrics = curl(&node, ca, "/metrics", &[]).unwrap();
    for protocol in ["resp", "http"] {
        let line =
            format!(r#"hypercache_tls_handshakes_total{{protocol="{protocol}",result="plaintext"}} 1"#);
        assert!(metrics.contains(&line), "{metrics}");
    }

    // `healthcheck` follows the local node's configuration, and takes curl's flags for any other node.
    let healthcheck = |arguments: &[&str]| {
        let mut command = Command::new(program());
        command.env_clear().arg("healthcheck").args(arguments);
        command.env("HYPERCACHE_HTTP_ADDR", node.http.to_string()).env("HYPERCACHE_TLS_REQUIRE", "all");
        command.env("HYPERCACHE_TLS_CERT_FILE", authority.directory().join("localhost.crt"));
        command.env("HYPERCACHE_TLS_KEY_FILE", authority.directory().join("localhost.key"));
        let output = command.output().unwrap();
        (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    };
    assert_eq!(healthcheck(&[]), (true, format!("https://{}/health/ready: ok\n", node.http)));
    let url = format!("https://localhost:{}/health", node.http.port());
    assert!(healthcheck(&["--url", &url, "--cacert", &ca.display().to_string()]).0);
    let (is_healthy, printed) = healthcheck(&["--url", &url]);
    assert!(!is_healthy && printed.contains("not signed by a trusted CA"), "{printed}");
}

#[test]
fn client_certificates_can_be_required() {
    let (authority, other) = (Authority::new(), Authority::new());
    let node = start(&authority, &["--tls-auth-clients", "yes"]);
    let ca = &authority.file();
    let with = |Files { cert, key }: Files| {
        let files = [cert, key].map(|path| path.display().to_string());
        redis_cli(&node, ca, &["--cert", &files[0], "--key", &files[1], "PING"], b"")
    };
    assert_eq!(with(authority.sign(&["client"])), "PONG\n");
    for (refused, reason) in [
        (with(other.sign(&["client"])), "bad_certificate"),
        (with(authority.sign_until(&["client"], 2020)), "bad_certificate"),
        (redis_cli(&node, ca, &["PING"], b""), "no_certificate"),
    ] {
        assert!(!refused.contains("PONG"), "{refused}");
        event(&node, "tls-handshake-failed", |line| line["event.reason"] == reason);
    }
    assert!(curl(&node, ca, "/health", &[]).is_err());
    for address in [node.resp, node.http] {
        assert!(plaintext_reply(address).contains("accepts only"), "{address}");
    }
}

fn plaintext_reply(address: SocketAddr) -> String {
    let (mut stream, mut reply) = (TcpStream::connect(address).unwrap(), String::new());
    stream.write_all(b"PING\r\nQUIT\r\n").unwrap();
    stream.read_to_string(&mut reply).unwrap();
    reply
}

#[test]
fn tls_port_beside_port_accepts_only_tls() {
    let (authority, directory, ports) = (Authority::new(), temp_dir(), [Port::reserve(), Port::reserve()]);
    let Files { cert, key } = authority.sign(&["localhost", "127.0.0.1"]);
    let [plain, secure] = ports.each_ref().map(|port| port.number().to_string());
    let mut command = hypercache(directory.path());
    command.args([
        "--bind",
        "127.0.0.1",
        "--port",
        &plain,
        "--tls-port",
        &secure,
        "--tls-auth-clients",
        "no",
    ]);
    command.arg("--tls-cert-file").arg(cert).arg("--tls-key-file").arg(key);
    let node = TestNode::spawn(command.args(["--http-addr", "127.0.0.1:0"]));
    assert_eq!(redis_cli(&node, &authority.file(), &["-p", &secure, "PING"], b""), "PONG\n");
    assert!(plaintext_reply(ports[0].address()).starts_with("+PONG"));
    assert!(plaintext_reply(ports[1].address()).contains("TLS"));
    assert_eq!([parameter(&node, "port"), parameter(&node, "tls-port")], [plain, secure]);
}

#[test]
fn certificates_are_reloaded_without_disconnecting_clients() {
    let (authority, later) = (Authority::new(), Authority::new());
    let node = start(&authority, &[]);
    let ca = &authority.file();
    let mut open = node.client();
    let mut subscriber = Command::new("timeout");
    subscriber
        .arg("60")
        .arg(tool("redis-cli").get_program())
        .args(["-p", &node.resp.port().to_string(), "--tls", "--cacert"])
        .arg(ca);
    let mut subscriber = subscriber.args(["SUBSCRIBE", "news"]).stdout(Stdio::piped()).spawn().unwrap();
    wait_until("redis-cli has subscribed", || open.text("PUBLISH news first") == "1");

    // Overwrite the files with another certificate.
    authority.sign_until(&["localhost", "127.0.0.1"], 2999);
    node.signal(Signal::HUP);
    event(&node, "tls-certificate-loaded", |line| line["hypercache.tls.not_after"] == "2999-01-01T00:00:00Z");
    assert_eq!(redis_cli(&node, ca, &["PING"], b""), "PONG\n");
    assert!(node.metrics().contains("hypercache_tls_certificate_expiry_timestamp_seconds 32472144000"));

    // A certificate without its key, or an unusable file, changes nothing.
    let Files { cert, key } = later.sign(&["localhost", "127.0.0.1"]);
    let [cert, key] = [cert, key].map(|path| path.display().to_string());
    let refused = open.text(&format!("CONFIG SET tls-cert-file {cert}"));
    assert!(refused.contains("tls-cert-file") && refused.contains("cannot be used together"), "{refused}");
    assert_eq!(redis_cli(&node, ca, &["PING"], b""), "PONG\n");
    assert_eq!(open.text(&format!("CONFIG SET tls-cert-file {cert} tls-key-file {key}")), "OK");
    assert!(!redis_cli(&node, ca, &["PING"], b"").contains("PONG"));
    assert_eq!(redis_cli(&node, &later.file(), &["PING"], b""), "PONG\n");
    assert_eq!(parameter(&node, "tls-cert-file"), cert);

    std::fs::write(&cert, "no certificate").unwrap();
    node.signal(Signal::HUP);
    event(&node, "tls-certificate-refused", |line| {
        line["error.message"].as_str().unwrap().contains("no PEM certificate")
    });
    assert_eq!(redis_cli(&node, &later.file(), &["PING"], b""), "PONG\n");
    later.sign_until(&["localhost", "127.0.0.1"], 2020);
    node.signal(Signal::HUP);
    event(&node, "tls-certificate-expired", |_| true);

    // Connections from before the reloads still work.
    assert_eq!(open.text("PUBLISH news come"), "1");
    wait_until("the message is there", || {
        let mut part = [0; 256];
        let read = subscriber.stdout.as_mut().unwrap().read(&mut part).unwrap();
        String::from_utf8_lossy(&part[..read]).contains("come")
    });
    subscriber.kill().unwrap();
    subscriber.wait().unwrap();
}

#[test]
fn a_node_without_a_certificate_gets_one_while_it_runs() {
    let authority = Authority::new();
    let node = TestNode::start();
    let ca = &authority.file();
    assert_eq!(parameter(&node, "tls-port"), "0");
    assert!(!redis_cli(&node, ca, &["PING"], b"").contains("PONG"));
    let [cert, key] = {
        let Files { cert, key } = authority.sign(&["localhost", "127.0.0.1"]);
        [cert, key].map(|path| path.display().to_string())
    };
    assert_eq!(node.client().text(&format!("CONFIG SET tls-key-file {key} tls-cert-file {cert}")), "OK");
    assert_eq!(redis_cli(&node, ca, &["PING"], b""), "PONG\n");
    assert_eq!(parameter(&node, "tls-port"), node.resp.port().to_string());
}

#[test]
fn slow_handshakes_time_out_and_block_no_other_client() {
    let authority = Authority::new();
    let Files { cert, key } = authority.sign(&["localhost", "127.0.0.1"]);
    let [cert, key] = [cert, key].map(|path| path.display().to_string());
    let node = TestNode::configured(&format!(
        "network: {{io_threads: 1}}\nsecurity:\n  tls: {{cert_file: '{cert}', key_file: '{key}', handshake_timeout: 300ms}}\n"
    ));
    let slow: Vec<TcpStream> = [node.resp, node.http]
        .into_iter()
        .flat_map(|address| (0..20).map(move |_| address))
        .map(|address| {
            let mut stream = TcpStream::connect(address).unwrap();
            stream.write_all(b"\x16\x03").unwrap();
            stream
        })
        .collect();
    assert_eq!(redis_cli(&node, &authority.file(), &["PING"], b""), "PONG\n");
    for mut stream in slow {
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    }
    event(&node, "tls-handshake-failed", |line| line["event.reason"] == "timeout");
    let mut client = node.client();
    wait_until("no other client is counted", || {
        client.text("INFO clients").contains("connected_clients:1\r")
    });
}
