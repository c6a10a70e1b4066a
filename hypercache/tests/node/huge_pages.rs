//! An evicting store keeps accepting writes when resident memory far exceeds allocated memory.

use hypercache_test_support::Client;

use crate::support::huge_pages::{MB, info, lru_cache, write_megabyte};

/// Emulates a large host whose transparent huge pages are set to `always`.
const HUGE_PAGES: &str = "narenas:64,thp:always,metadata_thp:always";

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
