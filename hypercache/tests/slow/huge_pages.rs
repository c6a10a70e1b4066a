//! An evicting store keeps accepting writes when resident memory far exceeds allocated memory.

use crate::support::huge_pages::{MB, info, lru_cache, write_megabyte};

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
