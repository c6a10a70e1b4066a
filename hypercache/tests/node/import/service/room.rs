//! Going back estimates the memory that Redis needs.

use hypercache_test_support::{REDIS_7, REDIS_8, RedisKind, VALKEY, text, wait_until};

use super::*;

/// Runs `body` for `i` from 1 to `count`. `r` runs a command, and `x` makes a text of some length.
fn repeat(client: &mut Client, count: u32, body: &str) {
    for first in (1..=count).step_by(1000) {
        let script = format!(
            "local r, x = redis.call, function(n) return string.rep('text ', n / 5) end \
             for i = {first}, {} do {body} end return 1",
            count.min(first + 999)
        );
        assert_eq!(text(&client.command(&["EVAL", &script, "0"])), "1");
    }
}

/// The `maxmemory` and the memory limit that a message names, in bytes.
fn needs(outcome: &Outcome) -> [u64; 2] {
    let message = outcome.text();
    ["Redis needs about ", " and a memory limit of "].map(|before| {
        let (_, rest) = message.split_once(before).expect(&message);
        rest.split_once("MB").unwrap().0.parse::<u64>().unwrap() << 20
    })
}

/// A stopped node with 12 MB of text. The keys `new:*` were read last. The keys `permanent:*` are the oldest, and have no
/// TTL.
fn filled() -> Service {
    let service = Service::new("");
    let mut node = service.start();
    let mut client = node.client();
    repeat(&mut client, 200, "r('SET', 'permanent:' .. i, x(10000))");
    wait_until("the keys are idle", || client.text("OBJECT IDLETIME permanent:200") != "0");
    repeat(&mut client, 100, "r('SET', 'new:' .. i, x(10000), 'EX', 86400)");
    repeat(&mut client, 900, "r('SET', 'old:' .. i, x(10000), 'EX', 86400)");
    wait_until("the keys are idle", || client.text("OBJECT IDLETIME old:900") != "0");
    repeat(&mut client, 100, "r('GET', 'new:' .. i)");
    assert_eq!(client.text("SAVE"), "OK");
    node.stop();
    service
}

fn with_arguments(service: &Service, arguments: &'static str) -> Service {
    Service { volume: Arc::clone(&service.volume), ..Service::new(arguments) }
}

#[test]
fn data_that_redis_cannot_hold_changes_nothing() {
    let service = filled();
    for (arguments, request, expected) in [
        ("--maxmemory|8mb", "yes", "but maxmemory is 8MB"),
        ("--maxmemory|8mb", "recent-keys,allow-partial", "noeviction, no key may be left out"),
        ("--maxmemory|8mb|--maxmemory-policy|allkeys-lru", "yes", "or add recent-keys"),
        ("--maxmemory|3mb|--maxmemory-policy|volatile-lru", "recent-keys", "never evicts already need"),
    ] {
        with_arguments(&service, arguments).assert_stays(request, 1, expected);
    }
    // Write the limit as a start in a container records it. A limit of the test's own cgroup would take precedence.
    if hypercache::config::MemoryLimit::Auto.resolve().source == hypercache::config::LimitSource::Machine {
        let file = service.path("hypercache-data/last-start");
        fs::write(&file, (24 << 20).to_string()).unwrap();
        service.assert_stays("yes", 1, "24MB (the cgroup limit when the server last started)");
        fs::remove_file(file).unwrap();
    }
    let small = with_arguments(&service, "--maxmemory|8mb");
    let [max_memory, _] = needs(&small.go_back("yes"));
    let outcome = Outcome::of(
        service
            .command()
            .args(["--maxmemory", &max_memory.to_string()])
            .env("HYPERCACHE_GO_BACK", "recent-keys"),
    );
    assert_exit(&outcome, 0, "has 1200 keys");
    assert_exit(&small.go_back("ignore-memory"), 0, "has 1200 keys");
}

#[test]
fn a_save_warns_if_redis_could_not_hold_the_file() {
    for (count, warns) in [(100, false), (1200, true)] {
        let service = Service::new("--maxmemory|8mb");
        let mut node = service.start();
        let mut client = node.client();
        for number in 0..count {
            assert_eq!(
                text(&client.command(&["SET", &format!("key:{number}"), &"text ".repeat(2000)])),
                "OK"
            );
        }
        assert_eq!(client.text("SAVE"), "OK");
        assert_eq!(node.stop().stdout.contains("to load the RDB file, Redis needs about 1"), warns);
    }
}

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
