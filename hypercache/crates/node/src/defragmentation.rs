//! The thread that defragments memory when the allocator's pages have much unused space.

use std::sync::Arc;
use std::time::Duration;

use hypercache_admin::NodeState;
use hypercache_base::memory_policy;
use hypercache_data::keyspace::relocation::Extent;
use hypercache_data::keyspace::shard::relocating::Relocated;
use hypercache_store::defragmentation::{Pass, Step};
use hypercache_store::pressure::Level;
use hypercache_store::slices::Slices;
use hypercache_system::allocator;
use hypercache_system::allocator::sparse::Sparse;

use crate::NodeError;
use crate::stoppable::StoppableThread;

/// How often fragmentation is checked.
const INTERVAL: Duration = Duration::from_secs(1);
/// Less fragmentation than this is not worth a full pass, unless memory is short.
const IDLE_BYTES_MIN: u64 = 16 << 20;
/// Compression frees most values, and leaves their pages half empty. Once compression has caught up, a full pass needs
/// only this much fragmentation.
const COMPRESSED_IDLE_BYTES_MIN: u64 = 2 << 20;
/// After compression, a full pass also needs fragmentation of at least the allocated bytes divided by this.
const COMPRESSED_IDLE_DIVISOR: u64 = 16;
/// The lists of a hash table grow together from one size class to the next, and leave half-empty pages behind. A pass
/// over only the tables is cheap, so it needs fragmentation to have grown by only this many bytes.
const TABLES_IDLE_BYTES_MIN: u64 = 1 << 20;
/// A table pass also needs fragmentation to have grown by the allocated bytes divided by this.
const TABLES_IDLE_DIVISOR: u64 = 128;

/// A full pass is productive if it moves more than one key per this many unmoved keys, or more than the allocated bytes
/// divided by this. The next pass will then probably find work too.
const PRODUCTIVE_KEYS_DIVISOR: u64 = 16;
/// A full pass that changes fragmentation by fewer bytes is not productive, because the keys of a small store can move
/// between the same pages forever.
const PRODUCTIVE_IDLE_BYTES_MIN: u64 = 64 << 10;
/// A table pass is productive if it moves at least the allocated bytes divided by this.
const PRODUCTIVE_TABLES_DIVISOR: u64 = 512;
/// A table pass that moves fewer bytes is not productive.
const PRODUCTIVE_TABLES_BYTES_MIN: u64 = 256 << 10;
/// The result of a pass that skipped locked or shared values is discarded after this many checks.
const RETRY_CHECKS: u32 = 10;

pub fn start(state: Arc<NodeState>) -> Result<StoppableThread, NodeError> {
    StoppableThread::start("defragmentation", move |stop| {
        let Some(mut sparse) = Sparse::finder() else { return };
        let mut unreclaimed = Unreclaimed::default();
        // The compressed keys and the written bytes of the stores that compress.
        let mut compressed = (0, 0);
        while stop.sleep(INTERVAL) {
            let pressure = &state.registry.pressure;
            let active = state.registry.all().filter(|it| it.keyspace().compression().goal().compresses());
            let figures = active.map(|store| store.keyspace().compression_figures());
            let now = figures.fold((0, 0), |sum, it| (sum.0 + it.keys, sum.1 + it.written_bytes));
            let is_settled = std::mem::replace(&mut compressed, now) == now && now.0 > 0;
            let occasion = if pressure.level() >= Level::Elevated {
                Occasion::Pressure { limit: pressure.limit().bytes }
            } else if is_settled {
                Occasion::Compressed
            } else {
                Occasion::Usual
            };
            if !state.registry.has_open_pass()
                && let Some(extent) = unreclaimed.next_pass(Heap::now(), occasion)
            {
                let (mut pass, mut slices) = (Pass::begin(&state.registry, extent), Slices::begin());
                while pass.step(&state.registry, &mut sparse) != Step::Finished && !stop.is_requested() {
                    slices.step(Duration::ZERO);
                }
                unreclaimed.note(extent, pass.end(&state.registry), Heap::now());
            }
        }
    })
}

/// Determines how much fragmentation is worth a full pass.
#[derive(Clone, Copy)]
enum Occasion {
    Usual,
    /// Values are compressed, and none has been written, compressed or expanded since the last check.
    Compressed,
    /// The process is near its memory limit.
    Pressure {
        limit: u64,
    },
}

/// Allocator statistics, in bytes.
#[derive(Clone, Copy, Default)]
struct Heap {
    allocated: u64,
    /// Unused bytes in pages that are partly in use.
    idle: u64,
}

impl Heap {
    fn now() -> Self {
        let states = allocator::States::read();
        let of = |state| states.of(state).unwrap_or(0);
        Self { allocated: of("allocated"), idle: of("active").saturating_sub(of("allocated")) }
    }
}

/// The idle bytes that the last pass of each kind could not reclaim.
#[derive(Default)]
struct Unreclaimed {
    by_everything: u64,
    by_tables: u64,
    /// The heap at the last check.
    checked: Heap,
    /// The checks until `by_everything` is forgotten, or 0.
    retry_checks: u32,
}

impl Unreclaimed {
    /// The pass that is worth running now, if any.
    fn next_pass(&mut self, Heap { allocated, idle }: Heap, occasion: Occasion) -> Option<Extent> {
        (self.by_everything, self.by_tables) = (self.by_everything.min(idle), self.by_tables.min(idle));
        self.checked = Heap { allocated, idle };
        if self.retry_checks == 1 {
            self.by_everything = 0;
        }
        self.retry_checks = self.retry_checks.saturating_sub(1);
        let much = match occasion {
            Occasion::Usual => IDLE_BYTES_MIN.max(allocated / 4),
            Occasion::Compressed => COMPRESSED_IDLE_BYTES_MIN.max(allocated / COMPRESSED_IDLE_DIVISOR),
            Occasion::Pressure { limit } => memory_policy::DEFRAGMENTATION.of(limit),
        };
        if idle >= much && idle > self.by_everything + self.by_everything / 4 {
            return Some(Extent::Everything);
        }
        (idle - self.by_tables >= TABLES_IDLE_BYTES_MIN.max(allocated / TABLES_IDLE_DIVISOR))
            .then_some(Extent::Tables)
    }

    /// Records the result of a pass. A productive pass is repeated, because keys may have been added or removed in the
    /// part that it had already visited.
    fn note(&mut self, extent: Extent, moved: Relocated, Heap { allocated, idle }: Heap) {
        match extent {
            Extent::Tables => {
                let much = PRODUCTIVE_TABLES_BYTES_MIN.max(allocated / PRODUCTIVE_TABLES_DIVISOR);
                self.by_tables = if moved.bytes >= much { 0 } else { idle };
            }
            Extent::Everything => {
                self.retry_checks = if moved.has_skipped { RETRY_CHECKS } else { 0 };
                let is_productive = (moved.keys > moved.kept / PRODUCTIVE_KEYS_DIVISOR
                    || moved.bytes > allocated / PRODUCTIVE_KEYS_DIVISOR)
                    && self.checked.idle.abs_diff(idle) >= PRODUCTIVE_IDLE_BYTES_MIN;
                // Memory that was freed during the pass may be in the part that the pass had already visited.
                let freed = self.checked.allocated.saturating_sub(allocated);
                let examined = self.checked.idle.min(idle.saturating_sub(freed));
                (self.by_tables, self.by_everything) = (idle, if is_productive { 0 } else { examined });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_passes_start_before_full_passes_and_unproductive_ones_are_not_repeated() {
        let heap = |idle_mb: u64| Heap { allocated: 512 << 20, idle: idle_mb << 20 };
        let mut unreclaimed = Unreclaimed::default();
        assert_eq!(unreclaimed.next_pass(heap(3), Occasion::Usual), None);
        assert_eq!(unreclaimed.next_pass(heap(30), Occasion::Usual), Some(Extent::Tables));
        assert_eq!(unreclaimed.next_pass(heap(30), Occasion::Compressed), Some(Extent::Tables));
        assert_eq!(unreclaimed.next_pass(heap(32), Occasion::Compressed), Some(Extent::Everything));
        let pressure = Occasion::Pressure { limit: 1 << 30 };
        assert_eq!(unreclaimed.next_pass(heap(30), pressure), Some(Extent::Everything));
        let (much, little) = (
            Relocated { keys: 9, kept: 9, bytes: 1 << 20, has_skipped: false },
            Relocated { keys: 1, kept: 99, bytes: 1 << 19, has_skipped: false },
        );
        unreclaimed.note(Extent::Tables, much, heap(20));
        assert_eq!(unreclaimed.next_pass(heap(20), Occasion::Usual), Some(Extent::Tables));
        unreclaimed.note(Extent::Tables, little, heap(20));
        assert_eq!(unreclaimed.next_pass(heap(23), Occasion::Usual), None);
        assert_eq!(unreclaimed.next_pass(heap(24), Occasion::Usual), Some(Extent::Tables));
        assert_eq!(unreclaimed.next_pass(heap(200), Occasion::Usual), Some(Extent::Everything));
        unreclaimed.note(Extent::Everything, much, heap(190));
        assert_eq!(unreclaimed.next_pass(heap(190), Occasion::Usual), Some(Extent::Everything));
        unreclaimed.note(Extent::Everything, little, heap(180));
        assert_eq!(unreclaimed.next_pass(heap(180), Occasion::Usual), None);
        assert_eq!(unreclaimed.next_pass(heap(300), Occasion::Usual), Some(Extent::Everything));
        unreclaimed.note(Extent::Everything, much, heap(300));
        assert_eq!(unreclaimed.next_pass(heap(300), Occasion::Usual), None, "moving the keys gained nothing");
    }

    #[test]
    fn a_pass_is_repeated_if_memory_was_freed_behind_it() {
        let heap =
            |allocated_mb: u64, idle_mb: u64| Heap { allocated: allocated_mb << 20, idle: idle_mb << 20 };
        let pressure = Occasion::Pressure { limit: 96 << 20 };
        let little = Relocated { keys: 1, kept: 99, bytes: 1 << 10, has_skipped: false };
        // In the second case, another thread has also reclaimed pages. In the third, values have changed their size.
        for (before, after) in
            [(heap(60, 2), heap(23, 22)), (heap(40, 22), heap(23, 22)), (heap(60, 2), heap(60, 22))]
        {
            let mut unreclaimed = Unreclaimed::default();
            for (at_start, next) in [(before, Some(Extent::Everything)), (after, None)] {
                assert_eq!(unreclaimed.next_pass(at_start, pressure), Some(Extent::Everything));
                unreclaimed.note(Extent::Everything, little, after);
                assert_eq!(unreclaimed.next_pass(after, pressure), next);
            }
        }
    }

    #[test]
    fn a_pass_that_left_out_a_value_is_repeated_after_a_pause() {
        let heap = Heap { allocated: 20 << 20, idle: 80 << 20 };
        for has_skipped in [false, true] {
            let mut unreclaimed = Unreclaimed::default();
            assert_eq!(unreclaimed.next_pass(heap, Occasion::Usual), Some(Extent::Everything));
            unreclaimed.note(Extent::Everything, Relocated { has_skipped, ..Relocated::default() }, heap);
            let repeated = (1..100).find(|_| unreclaimed.next_pass(heap, Occasion::Usual).is_some());
            assert_eq!(repeated, has_skipped.then_some(RETRY_CHECKS));
        }
    }
}
