//! Eviction at the memory limit, as clients see it.

use hypercache_test_support::{Client, TestNode, text, wait_for, wait_until, wire};

use crate::support::counting::Metrics;

fn info(client: &mut Client, field: &str) -> String {
    let page = client.text("INFO everything");
    let value = page.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')).map(str::to_owned);
    value.unwrap_or_else(|| panic!("{field} is not in {page}"))
}

fn start() -> TestNode {
    TestNode::configured("cache: {value_compression: no}")
}

fn number(client: &mut Client, field: &str) -> u64 {
    info(client, field).parse().unwrap()
}

fn write(client: &mut Client, keys: std::ops::Range<u32>, bytes: usize) {
    let value = "x".repeat(bytes);
    for key in keys.clone() {
        client.send(wire(&["SET", &format!("key:{key}"), &value]));
    }
    keys.for_each(|_| assert_eq!(text(&client.reply()), "OK"));
}

#[test]
fn writes_succeed_at_the_limit_and_evictions_are_reported() {
    let node = start();
    let (mut writer, mut listener, mut watcher) = (node.client(), node.client(), node.client());
    writer.run("CONFIG SET notify-keyspace-events Ee maxmemory 2mb maxmemory-policy allkeys-lru");
    listener.run("SUBSCRIBE __keyevent@0__:evicted");
    // Sampling decides which keys are evicted, so all that exist before the first eviction are watched.
    write(&mut writer, 0..1000, 1000);
    let watched: String = (0..1000).map(|key| format!(" key:{key}")).collect();
    assert_eq!(watcher.query(&format!("WATCH{watched}; MULTI; SET mine 1")), "QUEUED");
    assert_eq!(number(&mut writer, "evicted_keys"), 0);
    write(&mut writer, 1000..6000, 1000);
    let dataset = number(&mut writer, "used_memory_dataset");
    assert!((1_800_000..=2_200_000).contains(&dataset), "{dataset}");
    // Background eviction may still be running.
    let (left, evicted) = wait_for("every missing key counts as evicted", || {
        let counts = (writer.text("DBSIZE").parse::<u64>().unwrap(), number(&mut writer, "evicted_keys"));
        (counts.0 + counts.1 == 6000).then_some(counts)
    });
    assert!(evicted > 3000 && left > 1200, "{left}");
    let message = text(&listener.reply());
    assert!(message.contains("evicted"), "{message}");
    let still_watched: u32 = writer.text(&format!("EXISTS{watched}")).parse().unwrap();
    assert!(still_watched < 500, "{still_watched} of the oldest 1000 keys are left");
    assert_eq!(watcher.text("EXEC"), "(nil)", "watched keys are gone");
    let metrics = wait_for("evictions are counted", || {
        Some(Metrics::of(&node)).filter(|it| it.sum("evicted_keys_total", &["default", "allkeys-lru"]) > 0.0)
    });
    for metric in ["evicted_age_seconds", "evicted_idle_seconds", "evicted_hits", "eviction_duration_seconds"]
    {
        assert!(metrics.sum(&format!("{metric}_count"), &[]) > 0.0, "{metric}");
    }
}

#[test]
fn lowering_the_limit_evicts_just_enough_without_writes() {
    let node = start();
    let mut client = node.client();
    client.run("CONFIG SET maxmemory-policy allkeys-random");
    write(&mut client, 0..4000, 1000);
    let before = number(&mut client, "used_memory_dataset");
    let limit = before / 2;
    client.run(&format!("CONFIG SET maxmemory {limit}"));
    let after = wait_for("memory is below its limit", || {
        let now = number(&mut client, "used_memory_dataset");
        (now <= limit).then_some(now)
    });
    assert!(after > limit - 50_000, "{after} of {limit}: too much was evicted");
    assert!(client.text("DBSIZE").parse::<u64>().unwrap() > 1500);
}

#[test]
fn a_volatile_policy_keeps_keys_without_a_ttl_and_then_refuses_writes() {
    let node = start();
    let mut client = node.client();
    client.run("CONFIG SET maxmemory 1mb maxmemory-policy volatile-ttl");
    for key in 0..200 {
        client.command(&["SET", &format!("soon:{key}"), &"x".repeat(1000), "EX", &(1000 + key).to_string()]);
    }
    write(&mut client, 0..600, 1000);
    assert_eq!(client.text("EXISTS soon:199"), "1", "the longest TTL is evicted last");
    let refused = (600..2000).find(|key| {
        text(&client.command(&["SET", &format!("key:{key}"), &"x".repeat(1000)])).starts_with("OOM")
    });
    assert!(refused.is_some());
    assert_eq!(client.text("EXISTS key:0 key:599 soon:199"), "2");
    assert_eq!(text(&client.run("SET more 1")), "OOM command not allowed when used memory > 'maxmemory'.");
    assert_eq!(client.text("DEL key:0 key:1 key:2"), "3");
    assert_eq!(client.text("SET more 1"), "OK");
}

#[test]
fn eviction_catches_up_with_writes_that_allocate_more_than_they_send() {
    let node = start();
    let mut client = node.client();
    client.run("CONFIG SET maxmemory 8mb maxmemory-policy allkeys-lru");
    write(&mut client, 0..6000, 1000);
    assert_eq!(number(&mut client, "evicted_keys"), 0);
    for round in 0..3 {
        assert_eq!(client.text(&format!("SETRANGE grown:{round} 1999999 x")), "2000000");
        assert_eq!(client.text("SET more 1"), "OK");
        // A write evicts for earlier writes only as long as `maxmemory-eviction-tenacity` allows. Background eviction
        // does the rest.
        wait_until("memory is below its limit", || number(&mut client, "used_memory_dataset") <= 8 << 20);
    }
    assert!(client.text("DBSIZE").parse::<u64>().unwrap() > 500, "too many keys were evicted");
}
