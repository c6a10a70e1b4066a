//! Finds allocations in sparsely used slabs, for defragmentation.
//!
//! jemalloc serves small allocations from slabs, each of one size class, and releases a slab only when it is empty.
//! After many deletions, the remaining allocations can pin several times their own size.

use crate::allocator::control::Control;
use crate::allocator::is_jemalloc;

/// A slab is sparse if at least one in this many of its regions is free.
const FREE_DIVISOR: usize = 4;

/// Tests addresses for sparse slabs. Use it only on the thread that created it.
///
/// While it exists, that thread's tcache is disabled. The tcache would otherwise hand back the region that was just
/// freed.
#[derive(Debug)]
pub struct Sparse {
    utilization: Control,
    lookup: Control,
    thread_arena: Control,
    tcache: Control,
    /// The arena that the thread allocates from.
    arena: u32,
    /// The thread's previous arena, and whether the thread had a tcache.
    before: (u32, bool),
    is_thorough: bool,
}

/// jemalloc's report on the slab that contains an address. A large allocation appears as a full slab with one region.
#[repr(C)]
#[derive(Debug, Default)]
struct Utilization {
    free: usize,
    regions: usize,
    bytes: usize,
}

impl Sparse {
    /// Returns `None` if the allocator is not jemalloc or lacks the controls.
    pub fn finder() -> Option<Self> {
        if !is_jemalloc() {
            return None;
        }
        let tcache = Control::new(c"thread.tcache.enabled")?;
        let thread_arena = Control::new(c"thread.arena")?;
        let utilization = Control::new(c"experimental.utilization.batch_query")?;
        let lookup = Control::new(c"arenas.lookup")?;
        let (mut arena, mut had_tcache) = (0, 0);
        thread_arena.exchange::<u32, ()>(Some(&mut arena), None)?;
        tcache.exchange::<u8, bool>(Some(&mut had_tcache), Some(&mut false))?;
        let before = (arena, had_tcache != 0);
        Some(Self { utilization, lookup, thread_arena, tcache, arena, before, is_thorough: false })
    }

    /// Makes every slab with a free region count as sparse. A pass then packs the slabs, but moves most allocations.
    pub fn set_thorough(&mut self, is_thorough: bool) {
        self.is_thorough = is_thorough;
    }

    /// Whether the address, which may be inside an allocation, is in a sparse slab. If so, the thread switches to that
    /// slab's arena, so that its next allocation fills another slab there.
    pub fn holds(&mut self, address: *const u8) -> bool {
        let (mut query, mut slab) = (address, Utilization::default());
        if self.utilization.exchange(Some(&mut slab), Some(&mut query)).is_none()
            || !self.is_thorough && slab.free * FREE_DIVISOR < slab.regions
            || slab.free == 0
        {
            return false;
        }
        let mut arena = self.arena;
        if self.lookup.exchange(Some(&mut arena), Some(&mut query)).is_none() {
            return false;
        }
        if arena != self.arena && self.thread_arena.exchange::<(), u32>(None, Some(&mut arena)).is_some() {
            self.arena = arena;
        }
        arena == self.arena
    }
}

impl Drop for Sparse {
    fn drop(&mut self) {
        self.thread_arena.exchange::<(), u32>(None, Some(&mut self.before.0));
        self.tcache.exchange::<(), bool>(None, Some(&mut self.before.1));
    }
}
