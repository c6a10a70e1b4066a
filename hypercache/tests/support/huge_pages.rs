//! An evicting store keeps accepting writes when resident memory far exceeds allocated memory.

use hypercache_test_support::{Client, TestNode, text, wire};

pub const MB: u64 = 1 << 20;

pub fn lru_cache(variables: &[(&str, &str)]) -> TestNode {
    TestNode::start_with(|command| {
        command
            .env("HYPERCACHE_EVICTION_POLICY", "allkeys-lru")
            .env("HYPERCACHE_VALUE_COMPRESSION", "no")
            .envs(variables.iter().copied());
    })
}

pub fn info(client: &mut Client, field: &str) -> u64 {
    let info = client.text("INFO memory stats");
    info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok()).unwrap()
}

/// Writes 1 MB of new keys, with values of 32 bytes to 32 KB. Returns the number of refused writes.
pub fn write_megabyte(client: &mut Client, batch: usize) -> usize {
    const KEYS: usize = 16 * 11;
    for key in 0..KEYS {
        client.send(wire(&["SET", &format!("{batch}:{key}"), &"v".repeat(32 << (key % 11))]));
    }
    (0..KEYS).filter(|_| text(&client.reply()) != "OK").count()
}
