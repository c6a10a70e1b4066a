//! Moves entries out of sparse allocator slabs, so that their pages can be released.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_base::memory_policy;
use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::relocation::Extent;
use hypercache_data::keyspace::shard::relocating::{Relocated, ShardCursor};
use hypercache_system::allocator;
use hypercache_system::allocator::sparse::Sparse;
use hypercache_telemetry::events::memory::MemoryDefragmented;
use hypercache_telemetry::operation::Operation;
use hypercache_telemetry::{Event, nanoseconds, operation};

use crate::Registry;
use crate::pressure::Level;

/// A shard that stays locked for longer, as by a script, is left for the next pass.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_millis(10);
/// Within a segment, a pass tries this many times in a row to lock the shard. Otherwise no pass would reach the end of
/// a huge value in a busy shard.
const LOCK_ATTEMPTS: u32 = 16;

/// The statistics of all passes.
#[derive(Debug, Default)]
pub struct Totals {
    running: AtomicU64,
    moved: AtomicU64,
    unmoved: AtomicU64,
}

impl Totals {
    pub fn is_running(&self) -> bool {
        self.running.load(Relaxed) > 0
    }

    /// The keys that were moved, and those that were examined but not moved.
    pub fn keys(&self) -> (u64, u64) {
        (self.moved.load(Relaxed), self.unmoved.load(Relaxed))
    }
}

/// The result of `Pass::step`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Advanced,
    /// A shard stayed locked.
    Skipped,
    Finished,
}

/// One pass over all stores.
pub struct Pass {
    extent: Extent,
    /// The next store and shard.
    at: (usize, usize),
    cursor: ShardCursor,
    /// The consecutive failed attempts to lock the current shard.
    timeouts: u32,
    relocated: Relocated,
    began: Instant,
    operation: Operation,
}

impl Pass {
    pub fn begin(registry: &Registry, extent: Extent) -> Self {
        registry.defragmentation.running.fetch_add(1, Relaxed);
        let (began, operation) = (Instant::now(), operation::MEMORY_DEFRAGMENT.start());
        Self {
            extent,
            at: (0, 0),
            cursor: ShardCursor::default(),
            timeouts: 0,
            relocated: Relocated::default(),
            began,
            operation,
        }
    }

    /// Defragments one table segment or a part of a large value. Holds the shard's lock for tens of microseconds.
    pub fn step(&mut self, registry: &Registry, sparse: &mut Sparse) -> Step {
        self.step_under(registry, sparse, &mut HeldShards::default())
    }

    /// As `step`, for a caller that has locked some shards.
    pub(crate) fn step_under(
        &mut self,
        registry: &Registry,
        sparse: &mut Sparse,
        held: &mut HeldShards<'_, '_>,
    ) -> Step {
        let (index, shard) = self.at;
        let Some(store) = registry.all().find(|store| store.index() >= index) else { return Step::Finished };
        let locked = held.with((store.keyspace(), shard), LOCK_TIMEOUT, |it| {
            it.relocate(&mut self.cursor, self.extent, &mut |at| sparse.holds(at))
        });
        let step = if locked.is_some() { Step::Advanced } else { Step::Skipped };
        self.timeouts = if locked.is_some() { 0 } else { self.timeouts + 1 };
        if self.cursor.is_within_segment() && (1..LOCK_ATTEMPTS).contains(&self.timeouts) {
            return step;
        }
        let relocated = locked.flatten();
        self.at = match relocated {
            Some(_) => (store.index(), shard),
            None if shard + 1 < registry.shards => (store.index(), shard + 1),
            None => (store.index() + 1, 0),
        };
        match relocated {
            Some(relocated) => self.relocated.add(relocated),
            None => self.cursor = ShardCursor::default(),
        }
        self.relocated.has_skipped |= step == Step::Skipped;
        step
    }

    /// Counts and logs the pass.
    pub fn end(self, registry: &Registry) -> Relocated {
        let (totals, Relocated { keys, kept, bytes, .. }) = (&registry.defragmentation, self.relocated);
        totals.moved.fetch_add(keys, Relaxed);
        totals.unmoved.fetch_add(kept, Relaxed);
        totals.running.fetch_sub(1, Relaxed);
        self.operation.succeed();
        MemoryDefragmented { keys, bytes, duration_ns: nanoseconds(self.began.elapsed()) }.emit();
        self.relocated
    }
}

impl Registry {
    /// The free bytes in partly used pages, if they are why the process is near its memory limit.
    pub fn fragmented_bytes(&self) -> Option<u64> {
        let pressure = &self.pressure;
        if pressure.level() < Level::High && self.pressure_limit().is_none() {
            return None;
        }
        let states = allocator::States::read();
        let page_bytes = states.of("active")?;
        let free_bytes = page_bytes.saturating_sub(states.of("allocated")?);
        memory_policy::is_fragmented(free_bytes, page_bytes, pressure.limit().bytes).then_some(free_bytes)
    }
}
