//! Going back estimates the memory that Redis needs.

use hypercache_test_support::{REDIS_7, REDIS_8, RedisKind, VALKEY, wait_until};

use crate::support::import::assert_exit;
use crate::support::import::service::room::{filled, needs, repeat, with_arguments};
use crate::support::import::service::{Service, info};

/// Redis must need no more than the estimate, and not much less.
fn compare_estimates(kind: RedisKind, format: &str) {
    let mut shapes = vec![
        ("short strings", 70_000, "r('SET', 'key:' .. i, x(20))"),
        ("TTLs", 70_000, "r('SET', 'key:' .. i, i, 'EX', 86400)"),
        ("texts", 6000, "r('SET', 'key:' .. i, x(500 + i % 400 * 5))"),
        ("long texts", 500, "r('SET', 'key:' .. i, x(16000 + i * 10))"),
        ("small hashes", 30_000, "r('HSET', 'key:' .. i, 'name', x(30), 'id', i, 'about', x(60))"),
        ("hashes of a text", 20_000, "r('HSET', 'key:' .. i, 'id', i, 'about', x(100))"),
        ("large hashes", 70_000, "r('HSET', 'key:' .. i % 4, 'field:' .. i, x(40))"),
        ("small lists", 30_000, "r('RPUSH', 'key:' .. i, x(50), i, x(50))"),
        ("large lists", 20_000, "r('RPUSH', 'key:' .. i % 4, x(200), x(200))"),
        ("small sets", 30_000, "r('SADD', 'key:' .. i, 'a', x(50), x(55)) r('SADD', 'n:' .. i, 1, 2, i)"),
        ("large sets", 50_000, "r('SADD', 'key:' .. i % 4, 'member:' .. i, i, x(30) .. i)"),
        ("small sorted sets", 30_000, "r('ZADD', 'key:' .. i, i, x(50), i / 7, x(55))"),
        ("large sorted sets", 40_000, "r('ZADD', 'key:' .. i % 4, i, 'member:' .. i, -i, i)"),
        ("streams", 30_000, "r('XADD', 'key:' .. i % 4, i .. '-1', 'id', i, 'about', x(250))"),
        (
            "consumer groups",
            30_000,
            "local k = 'key:' .. i % 1000 r('XADD', k, i * 1000 .. '-1', 'f', 'v') \
             if i <= 1000 then r('XGROUP', 'CREATE', k, 'g', 0) end r('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', k, '>')",
        ),
    ];
    if format != "redis-7.0" {
        shapes.push((
            "field TTLs",
            60_000,
            "r('HSETEX', 'key:' .. i % 4, 'EX', 86400 + i, 'FIELDS', 1, i, x(40))",
        ));
    }
    let mut wrong = Vec::new();
    for (shape, count, body) in shapes {
        let service = Service::new("");
        let mut node = service.start();
        repeat(&mut node.client(), count, body);
        node.stop();
        let [max_memory, limit] = needs(&service.go_back(format));
        let redis = service.redis(kind);
        let mut client = redis.client();
        let used: f64 = info(&mut client, "used_memory").parse().unwrap();
        let resident = || info(&mut redis.client(), "used_memory_rss").parse::<f64>().unwrap();
        // Redis samples its resident size in the background.
        wait_until("the resident size is known", || resident() > used / 2.0);
        let ratios = [max_memory as f64 / used, limit as f64 / resident()];
        println!("{format}, {shape}: {used} bytes; estimate / used_memory, limit / RSS: {ratios:.2?}");
        if !(1.0..2.0).contains(&ratios[0]) || ratios[1] < 1.0 {
            wrong.push(shape);
        }
    }
    assert_eq!(wrong, [""; 0]);
}

mod against_redis {
    use super::*;

    #[test]
    fn the_estimate_suffices() {
        compare_estimates(REDIS_7, "redis-7.0");
    }

    #[test]
    fn an_evicting_cache_gets_the_most_recently_used_keys_that_fit() {
        let service = filled();
        for (arguments, permanent) in [
            ("--maxmemory|8mb|--maxmemory-policy|allkeys-lru", 0),
            ("--maxmemory|8mb|--maxmemory-policy|volatile-ttl", 200),
        ] {
            let service = with_arguments(&service, arguments);
            let outcome = service.go_back("recent-keys");
            let redis = service.redis(REDIS_7);
            let mut client = redis.client();
            let counts = ["permanent", "new", "old"]
                .map(|kind| client.query(&format!("KEYS {kind}:*")).matches(':').count());
            assert!(counts[..2] == [permanent, 100] && counts[2] > 200, "{arguments}: {counts:?}");
            let left_out = 1200 - counts.iter().sum::<usize>();
            assert_exit(&outcome, 0, &format!(". {left_out} less recently used keys were left out"));
            assert_eq!(client.query("SET more 1"), "OK");
            assert_eq!(info(&mut client, "evicted_keys"), "0");
        }
    }
}

mod against_redis_8 {
    use super::*;

    #[test]
    fn the_estimate_suffices() {
        compare_estimates(REDIS_8, "redis-8.8");
    }
}

mod against_valkey {
    use super::*;

    #[test]
    fn the_estimate_suffices() {
        compare_estimates(VALKEY, "valkey-9");
    }
}
