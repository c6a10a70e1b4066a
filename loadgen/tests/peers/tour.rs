//! What the tour leaves behind.

use hypercache_test_support::{Client, REDIS_7, Redis};

#[test]
fn no_job_stays_queued_and_every_large_row_expires() {
    let redis = Redis::start(REDIS_7, &[]);
    let mut client = Client::connect(redis.address);
    // As a killed run, or one of an earlier release, leaves them.
    assert_eq!(client.text("SET row:999 old"), "OK");
    assert_eq!(client.text("RPUSH queue:job:7 a b c"), "3");
    let flags = "--scenario tour --store 0 --duration 2s --rate 3000";
    let ended = crate::support::run(&format!("--target {} {flags}", redis.address));
    assert_eq!(ended.code, 0, "{}", ended.stderr);
    let lasting = "local count = 0 for _, key in ipairs(redis.call('KEYS', ARGV[1])) do \
                   if redis.call('TTL', key) == -1 then count = count + 1 end end return count";
    for pattern in ["row:*", "queue:*"] {
        let count = client.command(&["EVAL", lasting, "0", pattern]);
        assert_eq!(hypercache_test_support::text(&count), "0", "{pattern}");
    }
}
