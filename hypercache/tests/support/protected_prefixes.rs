//! `no-evict-prefixes`, as clients and operators see it.

use std::ops::Range;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, TestNode, text};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use serde_json::Value;

pub const MB: u64 = 1 << 20;
pub const VALUE_BYTES: usize = 40_000;
/// About 1 MB of values.
pub const KEYS_PER_MB: u32 = 25;
pub const CACHE: &str = "cache: {max_memory: 4MB, eviction_policy: lru, value_compression: no}";

/// Runs commands that are separated by semicolons. None may fail.
#[track_caller]
pub fn run(client: &mut Client, commands: &str) {
    for command in commands.split(';') {
        let reply = client.run(command);
        assert!(!matches!(reply, Frame::Error(_)), "{command}: {}", text(&reply));
    }
}

/// Random text, because a replica that is above its limit compresses values whatever the setting.
pub fn value(number: u32) -> String {
    let mut bytes = vec![0; VALUE_BYTES];
    SmallRng::seed_from_u64(number.into()).fill_bytes(&mut bytes);
    bytes.iter_mut().for_each(|byte| *byte = b'!' + *byte % 94);
    String::from_utf8(bytes).unwrap()
}

/// Returns the replies that are not `OK`.
pub fn try_write(client: &mut Client, prefix: &str, numbers: Range<u32>) -> Vec<String> {
    let set =
        |number| text(&client.command_when_served(&["SET", &format!("{prefix}{number}"), &value(number)]));
    numbers.map(set).filter(|reply| reply != "OK").collect()
}

#[track_caller]
pub fn write(client: &mut Client, prefix: &str, numbers: Range<u32>) {
    assert_eq!(try_write(client, prefix, numbers).first(), None, "{prefix}");
}

pub fn count(client: &mut Client, prefix: &str, numbers: Range<u32>) -> u32 {
    numbers.map(|number| u32::from(client.text_when_served(&format!("EXISTS {prefix}{number}")) == "1")).sum()
}

/// Writes three times the limit of `CACHE`, and checks that some of it was evicted.
#[track_caller]
pub fn overflow(client: &mut Client) {
    write(client, "page:", 0..12 * KEYS_PER_MB);
    assert!(count(client, "page:", 0..KEYS_PER_MB) < KEYS_PER_MB, "nothing was evicted");
}

pub fn store(node: &TestNode, name: &str) -> Value {
    node.get(&format!("/api/stores/{name}")).json()
}
