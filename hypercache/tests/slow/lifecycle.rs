//! Startup, shutdown and startup errors.

use hypercache_test_support::{TestNode, wire};
use rustix::process::Signal;

#[test]
#[cfg(target_os = "linux")]
fn every_client_that_sent_before_the_signal_gets_its_replies() {
    // A single thread must notice all of them at shutdown.
    let mut node = TestNode::start_with(|command| {
        command.args(["--io-threads", "1"]);
    });
    let mut clients: Vec<_> = (0..60).map(|_| node.client()).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.text("PING"), "PONG"));
    let batch: Vec<u8> = (0..50).flat_map(|n| wire(&["SET", &format!("k{n}"), "v"])).collect();
    clients.iter_mut().for_each(|client| client.send(&batch));
    clients.iter().for_each(|client| client.delivered());
    node.signal(Signal::TERM);
    for client in &mut clients {
        assert_eq!(std::iter::from_fn(|| client.try_reply()).count(), 50);
    }
    assert_eq!(node.wait_for_exit().code(), Some(0));
}
