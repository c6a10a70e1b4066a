//! Memory that is freed inside a large collection can be used again.

use hypercache_test_support::wire;
use serde_json::Value;

use super::limited;
use crate::support::memory::fragmentation::{add_to_sorted_set, grow};
use crate::support::memory::small_limit;

#[test]
fn a_node_that_cannot_defragment_yet_reports_the_cause() {
    let mut node = limited(&small_limit().to_string());
    let mut client = node.client();
    grow(&mut client, 0, usize::MAX, add_to_sorted_set);
    assert_eq!(node.get("/health").json()["checks"]["fragmented_bytes"], Value::Null);
    // The script never releases the key's shard.
    let script = "redis.call('ZREMRANGEBYSCORE', KEYS[1], 200, 1000) while true do end";
    client.send(wire(&["EVAL", script, "1", "key"]));
    let event = node.wait_for_event("memory-fragmented");
    assert!(event["hypercache.bytes"].as_u64() > Some(small_limit() / 11), "{event}");
    let health = node.get("/health").json();
    assert!(health["checks"]["fragmented_bytes"].as_u64() > Some(small_limit() / 11), "{health}");
    node.kill();
}
