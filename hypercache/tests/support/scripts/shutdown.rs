//! A shutdown keeps all writes of a running script, or none of them.

use hypercache_test_support::{Client, TestNode, wire};

use super::call;

pub const SLOW: &str = "redis.call('SET', 'first', 1) local began = os.clock() \
                    while os.clock() - began < tonumber(ARGV[1]) do end return redis.call('SET', 'last', 1)";
pub const KEYS: &str = "EXISTS before first last";

/// Sets `before`, and sends `SLOW` through `entry`. Returns when `runner` has found the script overdue.
pub fn start_slow(entry: &TestNode, runner: &TestNode, seconds: &str) -> Client {
    assert_eq!(runner.query("CONFIG SET busy-reply-threshold 50"), "OK");
    let mut client = entry.client();
    assert_eq!(client.text_when_served("SET before 1"), "OK");
    client.send(wire(&call(SLOW, &[], &[seconds])));
    runner.wait_for_event("script-overdue");
    client
}
