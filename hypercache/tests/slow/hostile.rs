//! Malicious input and overload: each limit holds, and other clients are still served.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use hypercache_test_support::TestNode;

use crate::support::telemetry::value_of;

#[test]
fn endless_http_headers_time_out() {
    let node = TestNode::start();
    let mut slow = TcpStream::connect(node.http).unwrap();
    slow.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n").unwrap();
    let began = std::time::Instant::now();
    // One header per second: each arrives promptly, but together they exceed the timeout.
    while slow.write_all(b"x: y\r\n").is_ok() {
        assert!(began.elapsed() < Duration::from_secs(50), "the node never closes the connection");
        assert_eq!(node.get("/health").status, 200);
        std::thread::sleep(Duration::from_secs(1));
    }
    let page = node.metrics();
    assert!(value_of(&page, "hypercache_connections_closed_total{proto=\"http\",reason=\"idle\"}") >= 1.0);
}
