//! Connection and buffer limits, and isolation between clients.

use hypercache_resp::frame::Frame;
use hypercache_test_support::{TestNode, text, wire};

#[test]
#[cfg(target_os = "linux")]
fn large_values_are_stored_and_sent_without_copying() {
    let node = TestNode::start();
    let mut client = node.client();
    let (before, len) = (node.resident_bytes_max(), 64_000_000);
    client.command(&[&b"SET"[..], b"big", &vec![b'x'; len]]);
    let grown = node.resident_bytes_max() - before;
    assert!(grown < (len * 3 / 2) as u64, "{} MiB for a value of 61 MiB", grown >> 20);

    let before = node.resident_bytes();
    let mut readers: Vec<_> = (0..8).map(|_| node.client()).collect();
    for reader in &mut readers {
        reader.send([wire(&["GET", "big"]), wire(&["ECHO", "next"])].concat());
        reader.wait_for_data();
    }
    let grown = node.resident_bytes().saturating_sub(before);
    assert!(grown < 32 << 20, "{} MiB for unread replies", grown >> 20);
    // A read that precedes a change returns the old value, even after the key is deleted.
    assert_eq!(client.text("SETRANGE big 0 y"), len.to_string());
    assert_eq!(client.text("GETRANGE big 0 1"), "yx");
    assert_eq!(client.text("DEL big"), "1");
    for reader in &mut readers {
        let Frame::Bulk(value) = reader.reply() else { panic!("no bulk string") };
        assert!(value.len() == len && value.iter().all(|byte| *byte == b'x'));
        assert_eq!(text(&reader.reply()), "next");
    }
}
