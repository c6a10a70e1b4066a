//! Authentication, its rate limit, protected mode, and panic isolation.

use std::io::{Read as _, Write as _};
use std::net::{IpAddr, SocketAddr, TcpStream};

use hypercache_test_support::{
    Client, Outcome, Request, TestNode, hypercache, temp_dir, text, tool, wait_for,
};

use crate::support::telemetry::value_of;

/// A non-loopback address of this machine.
fn outer_address() -> Option<IpAddr> {
    let addresses = Outcome::of(tool("hostname").arg("-I")).success();
    addresses.split_whitespace().filter_map(|address| address.parse().ok()).find(IpAddr::is_ipv4)
}

#[test]
#[cfg(target_os = "linux")]
fn without_a_password_remote_clients_are_denied_with_an_explanation() {
    let outside = outer_address().expect("this test needs a non-loopback address");
    let directory = temp_dir();
    let node = TestNode::spawn(hypercache(directory.path()).args([
        "--resp-addr",
        "0.0.0.0:0",
        "--http-addr",
        "0.0.0.0:0",
    ]));
    let from_outside = |port: u16| Client::connect(SocketAddr::new(outside, port));
    let mut remote = from_outside(node.resp.port());
    let denial = text(&remote.reply());
    assert!(denial.starts_with("DENIED Redis is running in protected mode"), "{denial}");
    assert!(remote.has_ended());
    let get_from_outside =
        |path| Request::new(SocketAddr::new(outside, node.http.port()), "GET", path).send();
    for path in ["/api/cache/a", "/metrics", "/stats", "/api/stores"] {
        let refused = get_from_outside(path);
        assert!(refused.status == 403 && refused.text().contains("DENIED"), "{path}: {}", refused.text());
    }
    assert_eq!(get_from_outside("/health/ready").status, 200, "health checks stay open");
    let page = node.metrics();
    assert!(value_of(&page, "hypercache_connections_rejected_total{reason=\"protected_mode\"}") >= 5.0);
    let mut kept_alive = TcpStream::connect((outside, node.http.port())).unwrap();
    let request = "GET /stats HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer s3cret\r\n\r\n";
    let mut status = [0; 12];
    kept_alive.write_all(request.as_bytes()).and_then(|()| kept_alive.read_exact(&mut status)).unwrap();
    assert_eq!(&status, b"HTTP/1.1 403");
    // Try each remedy that the error names.
    let mut inside = Client::connect(SocketAddr::new([127, 0, 0, 1].into(), node.resp.port()));
    assert_eq!(inside.text("CONFIG SET protected-mode no"), "OK");
    assert_eq!(from_outside(node.resp.port()).text("PING"), "PONG");
    assert_eq!(inside.text("CONFIG SET protected-mode yes requirepass s3cret"), "OK");
    kept_alive.write_all(request.as_bytes()).unwrap();
    wait_for("an authentication after a refusal is logged", || {
        node.lines("audit").into_iter().find(|line| line["event.action"] == "authentication-succeeded")
    });
    let mut guest = from_outside(node.resp.port());
    assert_eq!(guest.text("PING"), "NOAUTH Authentication required.");
    assert_eq!(guest.text("AUTH s3cret"), "OK");
}
