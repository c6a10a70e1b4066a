//! `MONITOR`, the slow log, the latency monitor and client buffer limits.

use hypercache_test_support::TestNode;

use crate::support::observe::info;

#[test]
fn memory_is_purged() {
    let node = TestNode::start();
    let mut client = node.client();
    // Freeing this much wakes the allocator's background thread, so some purges race with it.
    for round in 0..30 {
        for key in 0..64 {
            client.run(&format!("SETRANGE k{key} 999999 x"));
        }
        let before: u64 = info(&mut client, "allocator_resident").parse().unwrap();
        client.run("FLUSHALL SYNC");
        assert_eq!(client.text("MEMORY PURGE"), "OK");
        let after: u64 = info(&mut client, "allocator_resident").parse().unwrap();
        assert!(before > after + (50 << 20), "round {round}: {before} before, {after} after");
    }
    assert!(client.text("MEMORY MALLOC-STATS").starts_with("Allocator: jemalloc\nallocated: "));
}
