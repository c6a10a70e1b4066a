//! Client-side caching over real connections.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text};

/// Flattens a message into space-separated text.
pub fn shown(frame: &Frame) -> String {
    match frame {
        Frame::Array(parts) | Frame::Push(parts) | Frame::Set(parts) => {
            parts.iter().map(shown).collect::<Vec<_>>().join(" ")
        }
        other => text(other),
    }
}

/// Opens a RESP3 connection and enables tracking with `options`.
pub fn tracker(node: &TestNode, options: &str) -> Client {
    let mut client = node.client();
    client.run("HELLO 3");
    assert_eq!(client.text(&format!("CLIENT TRACKING ON {options}")), "OK");
    client
}
