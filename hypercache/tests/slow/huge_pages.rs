//! An evicting store keeps accepting writes when resident memory far exceeds allocated memory.

use hypercache_test_support::{Client, TestNode, text, wire};

const MB: u64 = 1 << 20;
/// Emulates a large host whose transparent huge pages are set to `always`.
const HUGE_PAGES: &str = "narenas:64,thp:always,metadata_thp:always";

fn lru_cache(variables: &[(&str, &str)]) -> TestNode {
    TestNode::start_with(|command| {
        command
            .env("HYPERCACHE_EVICTION_POLICY", "allkeys-lru")
            .env("HYPERCACHE_VALUE_COMPRESSION", "no")
            .envs(variables.iter().copied());
    })
}

fn info(client: &mut Client, field: &str) -> u64 {
    let info = client.text("INFO memory stats");
    info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':')?.parse().ok()).unwrap()
}

/// Writes 1 MB of new keys, with values of 32 bytes to 32 KB. Returns the number of refused writes.
fn write_megabyte(client: &mut Client, batch: usize) -> usize {
    const KEYS: usize = 16 * 11;
    for key in 0..KEYS {
        client.send(wire(&["SET", &format!("{batch}:{key}"), &"v".repeat(32 << (key % 11))]));
    }
    (0..KEYS).filter(|_| text(&client.reply()) != "OK").count()
}

#[test]
fn huge_pages_are_disabled_unless_configured_otherwise() {
    let are_enabled = |pid: &str| {
        std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap().contains("THP_enabled:\t1")
    };
    for (setting, expected) in [("", false), ("no", are_enabled("self"))] {
        let node = lru_cache(&[("HYPERCACHE_DISABLE_THP", setting)]);
        assert_eq!(are_enabled(&node.pid().to_string()), expected, "{setting:?}");
    }
}

#[test]
fn a_host_with_huge_pages_refuses_no_write() {
    let node = lru_cache(&[
        ("_RJEM_MALLOC_CONF", HUGE_PAGES),
        ("HYPERCACHE_IO_THREADS", "16"),
        ("HYPERCACHE_MAX_MEMORY", "48MB"),
        ("HYPERCACHE_MEMORY_LIMIT", "208MB"),
    ]);
    let mut clients: Vec<Client> = (0..16).map(|_| node.client()).collect();
    for batch in 0..80 {
        assert_eq!(write_megabyte(&mut clients[batch % 16], batch), 0, "batch {batch}");
    }
    assert!(info(&mut clients[0], "evicted_keys") > 0);
    assert!(info(&mut clients[0], "used_memory_dataset") > 40 * MB);
}

/// With so small a limit, the program's code is the overhead: it is resident, but not allocated.
#[test]
fn a_store_evicts_when_only_resident_memory_is_near_the_limit() {
    let threads = ("HYPERCACHE_IO_THREADS", "1");
    let limit = lru_cache(&[threads]).resident_bytes() + 56 * MB;
    let node = lru_cache(&[
        threads,
        ("HYPERCACHE_MAX_MEMORY", "0"),
        ("HYPERCACHE_MEMORY_LIMIT", &limit.to_string()),
    ]);
    let mut client = node.client();
    for batch in 0..120 {
        assert_eq!(write_megabyte(&mut client, batch), 0, "batch {batch}");
    }
    assert!(info(&mut client, "evicted_keys") > 0);
    let data = info(&mut client, "used_memory_dataset");
    assert!(data > 14 * MB, "only {data} bytes remain");
}
