//! Key diagnostics: miss-ratio curves, hot keys and big keys.

use hypercache_test_support::{TestNode, text, wire};
use serde_json::Value;

/// The value of a series in `/metrics`.
pub fn metric(node: &TestNode, series: &str) -> Option<f64> {
    let page = node.metrics();
    page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok())
}

pub fn json(node: &TestNode, path: &str) -> Value {
    node.get(path).json()
}

/// Checks that keys written once are not hot, and that a few reads of a large value are counted exactly.
/// `node` must lead the key `large`, because each node applies the floor to the accesses that it serves.
pub fn check_noise_floor(node: &TestNode, large: &str) {
    let mut client = node.client();
    client.send((0..1000).flat_map(|key| wire(&["SET", &format!("once:{key}"), "v"])).collect::<Vec<_>>());
    (0..1000).for_each(|_| assert_eq!(text(&client.reply()), "OK"));
    // One sampled key of this command stands for 2,000 accesses.
    let pairs: Vec<_> = (0..2000).map(|key| format!("{{batch}}:{key} value")).collect();
    assert_eq!(client.text(&format!("MSET {}", pairs.join(" "))), "OK");
    for by in ["count", "bytes"] {
        let top = json(node, &format!("/api/hotkeys?by={by}"));
        assert!(top["estimated"] == true && top["total"].as_u64() > Some(0), "{top}");
        assert_eq!(top["keys"], serde_json::json!([]));
    }
    assert_eq!(text(&client.command(&["SET", large, &"x".repeat(8 << 20)])), "OK");
    (0..3).for_each(|_| assert_eq!(client.text(&format!("GET {large}")).len(), 8 << 20));
    let top = client.text("HOTKEYS TOP BY BYTES");
    assert!(top.contains(large) && top.contains("estimated"), "{top}");
    assert_eq!(json(node, "/api/hotkeys?by=bytes")["keys"][0]["bytes"].as_u64().unwrap() >> 20, 32);
    assert_eq!(json(node, "/api/hotkeys")["keys"][0]["count"], 4);
}
