//! Tests that need jemalloc as the global allocator. Each measures the whole process, so each runs in its own.

use hypercache::allocator;
use hypercache::allocator::sparse::Sparse;
use hypercache::config::Config;
use hypercache::telemetry::NodeIdentity;
use hypercache::telemetry::Telemetry;
use hypercache_test_support::in_own_process;

#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Bytes of the pages that something lies in.
fn active() -> u64 {
    allocator::States::read().of("active").expect("jemalloc tells it")
}

/// Pieces of this size from two threads, which have their memory from arenas of their own, of which three of four are gone.
fn scattered(size: usize) -> Vec<Box<[u8]>> {
    let make = |byte| move || (0..(8 << 20) / size).map(|_| vec![byte; size].into_boxed_slice()).collect();
    let made: Vec<Vec<_>> =
        (0..2).map(|byte| std::thread::spawn(make(byte)).join().expect("it only allocates")).collect();
    let mut chance = 0_u32;
    let mut one_of_four = || {
        chance = chance.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        chance >> 30 == 0
    };
    made.into_iter().flatten().filter(|_| one_of_four()).collect()
}

#[test]
fn pages_become_free_where_little_is_left_in_them() {
    in_own_process(|| {
        for size in [40, 300, 440, 3000] {
            let mut left = scattered(size);
            let (before, bytes) = (active(), (left.len() * size) as u64);
            let moving = std::thread::spawn(move || {
                let mut sparse = Sparse::finder().expect("the process runs on jemalloc");
                let mut moved = [0, 0];
                for moved in &mut moved {
                    for piece in &mut left {
                        if sparse.holds(piece.as_ptr()) {
                            *piece = piece.clone();
                            *moved += 1;
                        }
                    }
                }
                (left, moved)
            });
            let (left, moved) = moving.join().expect("it only allocates");
            assert!(moved[0] > left.len() / 2, "{size}: {moved:?} of {}", left.len());
            assert!(moved[1] < left.len() / 20, "{size}: it has come to an end: {moved:?} of {}", left.len());
            let freed = before.saturating_sub(active());
            assert!(freed > bytes, "{size}: {freed} bytes are free, and {bytes} are in use");
        }
    });
}

fn allocated(page: &str) -> u64 {
    let series = "hypercache_allocator_bytes{state=\"allocated\"} ";
    let line = page.lines().find_map(|line| line.strip_prefix(series)).expect("the series is on the page");
    line.parse().expect("bytes are a whole number")
}

#[test]
fn the_page_follows_what_is_allocated() {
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
