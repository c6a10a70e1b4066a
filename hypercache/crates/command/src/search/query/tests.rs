use std::cell::Cell;

use hypercache_base::budget::{BUDGET, Process, Purpose};

use crate::test_bench::Bench;

/// A limit so large that the other tests, which share the budget, never reach it.
const LIMIT: usize = usize::MAX / 2;

thread_local! {
    static IS_FULL: Cell<bool> = const { Cell::new(false) };
    static CAN_EVICT: Cell<bool> = const { Cell::new(false) };
}

/// A process that has no memory for writes while the calling thread has set `IS_FULL`.
struct FullProcess;

impl Process for FullProcess {
    fn resident_bytes(&self) -> usize {
        if IS_FULL.get() { LIMIT / 100 * 96 } else { 0 }
    }

    fn reclaim(&self, _: usize) {}

    fn make_room(&self, _: usize, _: bool) {
        IS_FULL.set(!CAN_EVICT.get());
    }

    fn refused(&self, _: Purpose, _: usize) {}
}

#[test]
fn a_search_makes_room_to_build_its_index_and_fails_only_if_it_cannot() {
    BUDGET.limit(LIMIT, FullProcess);
    let mut bench = Bench::new();
    bench.table(&[("HSET doc color red", ":1")]);
    // The first index counts as recovered at startup, so its build may exceed the limit for writes.
    bench.set_index("recovered ON HASH SCHEMA color TAG");
    IS_FULL.set(true);
    bench.table(&[("FT.SEARCH recovered @color:{red} NOCONTENT TIMEOUT 0", "*2 :1 $3 doc")]);
    IS_FULL.set(false);
    bench.set_index("colors ON HASH SCHEMA color TAG");
    let search = "FT.SEARCH colors @color:{red} NOCONTENT TIMEOUT 0";

    IS_FULL.set(true);
    bench.table(&[(search, "-OOM the index cannot be completed within the node's memory limit")]);
    CAN_EVICT.set(true);
    bench.table(&[(search, "*2 :1 $3 doc")]);
}
