//! Tests that need jemalloc as the global allocator. Each measures the whole process, so each runs in its own.

#[cfg(test)]
#[path = "allocator/growth.rs"]
mod growth;
#[cfg(test)]
#[path = "allocator/uses.rs"]
mod uses;

use std::time::Duration;

use hypercache_config::Config;
use hypercache_data::keyspace::key::HashSeed;
use hypercache_store::Registry;
use hypercache_store::compression::Relief;
use hypercache_store::reclaim::Urgency;
use hypercache_system::allocator;
use hypercache_system::allocator::sparse::Sparse;
use hypercache_telemetry::{NodeIdentity, Telemetry};
use hypercache_test_support::in_own_process;

#[global_allocator]
static ALLOCATOR: hypercache_system::allocator::Jemalloc = hypercache_system::allocator::Jemalloc;

/// Bytes in pages that hold at least one allocation.
fn active() -> u64 {
    allocator::States::read().of("active").expect("jemalloc reports active bytes")
}

/// Allocates blocks of `size` on two threads, and so in two arenas, then frees a random three quarters of them.
fn fragmented(size: usize) -> Vec<Box<[u8]>> {
    let make = |byte| move || (0..(8 << 20) / size).map(|_| vec![byte; size].into_boxed_slice()).collect();
    let made: Vec<Vec<_>> = (0..2)
        .map(|byte| std::thread::spawn(make(byte)).join().expect("the thread does not panic"))
        .collect();
    let mut random = 0_u32;
    let mut one_of_four = || {
        random = random.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        random >> 30 == 0
    };
    made.into_iter().flatten().filter(|_| one_of_four()).collect()
}

#[test]
fn defragmentation_frees_sparse_pages() {
    in_own_process(|| {
        for size in [40, 300, 440, 3000] {
            let mut left = fragmented(size);
            let (before, bytes) = (active(), (left.len() * size) as u64);
            let moving = std::thread::spawn(move || {
                let mut sparse = Sparse::finder().expect("the process runs on jemalloc");
                let mut moved = [0, 0];
                for moved in &mut moved {
                    for block in &mut left {
                        if sparse.holds(block.as_ptr()) {
                            *block = block.clone();
                            *moved += 1;
                        }
                    }
                }
                (left, moved)
            });
            let (left, moved) = moving.join().expect("the thread does not panic");
            assert!(moved[0] > left.len() / 2, "{size}: {moved:?} of {}", left.len());
            assert!(
                moved[1] < left.len() / 20,
                "{size}: the second pass should move little: {moved:?} of {}",
                left.len()
            );
            let freed = before.saturating_sub(active());
            assert!(freed > bytes, "{size}: {freed} bytes are free, and {bytes} are in use");
        }
    });
}

#[test]
fn a_write_that_reclaims_pages_waits_for_one_locked_shard_at_most() {
    in_own_process(|| {
        let mut config = Config::default();
        config.cache.shards = 2;
        let registry = Registry::new(&config.stores[..1], &config.cache, HashSeed(11));
        let _sparse = fragmented(300);
        // Hold the shard locks, as a script does.
        let _locked = [0, 1].map(|shard| registry.get(0).unwrap().keyspace().lock(shard));
        for _ in 0..2 {
            assert_eq!(registry.reclaim(0, Urgency::Early, Duration::from_millis(5)), Relief::Later);
            assert!(registry.has_open_pass());
        }
    });
}

fn allocated(page: &str) -> u64 {
    let series = "hypercache_allocator_bytes{state=\"allocated\"} ";
    let line = page.lines().find_map(|line| line.strip_prefix(series)).expect("the series is on the page");
    line.parse().expect("bytes are a whole number")
}

#[test]
fn the_allocated_bytes_metric_tracks_allocations() {
    in_own_process(|| {
        let mut config = Config::default().telemetry;
        config.log.files = false;
        config.log.stdout = false;
        let node = NodeIdentity { id: "n1".to_owned(), version: "1" };
        let (telemetry, _guard) = Telemetry::builder(&config, &node, vec![], vec![]).build().unwrap();
        let before = allocated(&telemetry.render());
        let held = std::hint::black_box(vec![1_u8; 64 << 20]);
        let with = allocated(&telemetry.render());
        assert!(with >= before + (60 << 20), "{before} before, {with} with 64 MiB more");
        drop(held);
        let after = allocated(&telemetry.render());
        assert!(after < with - (32 << 20), "{with} before, {after} after 64 MiB were freed");
    });
}
