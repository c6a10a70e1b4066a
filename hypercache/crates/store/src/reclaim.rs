//! Lowers resident memory without removing a key, on the thread that needs the memory.
//!
//! Compression and deletion leave unused and sparse pages, which a background thread releases slowly. Near the process's
//! limit, the threads that add data share a pass of their own.

use std::time::{Duration, Instant};

use hypercache_base::memory_policy::{EARLY_RECLAIM, FULL_RECLAIM};
use hypercache_data::keyspace::HeldShards;
use hypercache_data::keyspace::relocation::Extent;
use hypercache_system::allocator;
use hypercache_system::allocator::sparse::Sparse;
use hypercache_telemetry::events::memory::MemoryPurged;
use hypercache_telemetry::{Event, nanoseconds, operation, process};
use parking_lot::Mutex;

use crate::Registry;
use crate::clock::Moment;
use crate::compression::Relief;
use crate::defragmentation::{LOCK_TIMEOUT, Pass, Step};
use crate::slices::thread_time;

/// The number of defragmentation steps between two measurements. These steps take about 2 ms.
const PASS_STEPS: usize = 64;
/// The bytes that one step of compression frees if the urgency is below `Urgency::Full`.
const STEP_BYTES: u64 = 512 << 10;
/// While fragmentation causes the pressure, even a pass that gained nothing is repeated after this long. The pass may
/// have skipped values that were locked or shared with a capture, or data may have been removed from the part that it
/// had finished.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Urgency {
    /// There is still room. Pages are reclaimed only if that can release `EARLY_RECLAIM`, and hot values stay as they are.
    Early,
    /// The process is full. A pass runs if it can release `FULL_RECLAIM`, and packs even the nearly full pages.
    Packing,
    /// The alternative is to evict keys, to refuse a write or to exit. As `Packing`, with every step of compression.
    Full,
}

#[derive(Default, derive_more::Debug)]
#[debug("Reclaim")]
pub(crate) struct Reclaim(Mutex<State>);

#[derive(Default)]
struct State {
    /// The open pass, whether it packs all pages, and the free bytes in partly used pages before it.
    pass: Option<(Pass, bool, u64)>,
    /// The free bytes that the last pass could not release, and those that the last packing pass could not release.
    unreclaimed: [u64; 2],
    /// When the last pass ended.
    ended: Moment,
}

impl Registry {
    /// Reclaims memory until the process takes at most `goal_bytes`, or for about `time`. Both CPU time and waiting for
    /// locked shards count toward `time`. The caller holds no lock.
    pub fn reclaim(&self, goal_bytes: u64, urgency: Urgency, mut time: Duration) -> Relief {
        let excess = || process::footprint_bytes()?.checked_sub(goal_bytes).filter(|bytes| *bytes > 0);
        let packs = urgency != Urgency::Early;
        let share = if packs { FULL_RECLAIM } else { EARLY_RECLAIM };
        let worthwhile = share.of(self.pressure.limit().bytes);
        let mut began = None;
        while excess().is_some() {
            let began = *began.get_or_insert_with(thread_time);
            let mut state = self.reclaim.0.lock();
            let sparse_bytes = purge_and_measure(worthwhile);
            let Some(excess) = excess() else { break };
            if let Some(waited) = self.defragment(&mut state, packs, sparse_bytes, worthwhile) {
                time = time.saturating_sub(waited);
            } else {
                drop(state);
                let is_exhausted = match urgency {
                    Urgency::Early | Urgency::Packing => self.compress_cold(STEP_BYTES) == 0,
                    Urgency::Full => {
                        self.compress_for(self.all(), excess.max(worthwhile)) == (Relief::Exhausted, 0)
                    }
                };
                if is_exhausted {
                    return Relief::Exhausted;
                }
            }
            if thread_time().saturating_sub(began) >= time {
                return Relief::Later;
            }
        }
        Relief::Enough
    }

    /// Packs all partly used pages and releases the unused pages, for a caller that has locked some shards. The shared
    /// pass would skip those shards.
    pub(crate) fn reclaim_under(&self, held: &mut HeldShards<'_, '_>) {
        if let Some(mut sparse) = Sparse::finder() {
            sparse.set_thorough(true);
            let mut pass = Pass::begin(self, Extent::Everything);
            while pass.step_under(self, &mut sparse, held) != Step::Finished {}
            pass.end(self);
        }
        purge();
    }

    /// Whether a pass is unfinished, because `reclaim` has reached its goal or run out of time in the middle of it.
    pub fn has_open_pass(&self) -> bool {
        self.reclaim.0.try_lock().is_none_or(|state| state.pass.is_some())
    }

    /// Advances the pass, or starts a pass that could release `worthwhile` bytes. Returns the time spent waiting for a
    /// shard, or `None` if no pass ran. Stops at a shard that stays locked, because other commands may be waiting for
    /// `state`.
    fn defragment(
        &self,
        state: &mut State,
        packs: bool,
        sparse_bytes: u64,
        worthwhile: u64,
    ) -> Option<Duration> {
        state.unreclaimed = state.unreclaimed.map(|bytes| bytes.min(sparse_bytes));
        let is_due = state.pass.is_some()
            || sparse_bytes - state.unreclaimed[usize::from(packs)] > worthwhile
            || !state.ended.is_within(RETRY_PAUSE) && self.fragmented_bytes().is_some();
        let mut sparse = is_due.then(Sparse::finder).flatten()?;
        let begin = || (Pass::begin(self, Extent::Everything), packs, sparse_bytes);
        let (mut pass, packs, before) = state.pass.take().unwrap_or_else(begin);
        sparse.set_thorough(packs);
        let last = (0..PASS_STEPS).map(|_| pass.step(self, &mut sparse)).find(|step| *step != Step::Advanced);
        if last == Some(Step::Finished) {
            pass.end(self);
            state.ended.note();
            // A productive pass may be repeated.
            let left = purge_and_measure(worthwhile);
            state.unreclaimed[..=usize::from(packs)].fill(if left + worthwhile <= before { 0 } else { left });
        } else {
            state.pass = Some((pass, packs, before));
        }
        Some(if last == Some(Step::Skipped) { LOCK_TIMEOUT } else { Duration::ZERO })
    }
}

/// Returns the allocator's unused pages to the OS.
pub fn purge() {
    let (began, running) = (Instant::now(), operation::MEMORY_PURGE.start());
    let before = process::resident_bytes().unwrap_or(0);
    if !allocator::purge() {
        return running.fail("purge_failed", "the allocator could not release unused pages");
    }
    running.succeed();
    let bytes = before.saturating_sub(process::resident_bytes().unwrap_or(before));
    MemoryPurged { bytes, duration_ns: nanoseconds(began.elapsed()) }.emit();
}

/// Purges if that releases half of `worthwhile`. Returns the free bytes in pages that are partly in use.
fn purge_and_measure(worthwhile: u64) -> u64 {
    let states = allocator::States::read();
    let of = |state| states.of(state).unwrap_or(0);
    if of("resident").saturating_sub(of("active") + of("metadata")) > worthwhile / 2 {
        purge();
    }
    of("active").saturating_sub(of("allocated"))
}
