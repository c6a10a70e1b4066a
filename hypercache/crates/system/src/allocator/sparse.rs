//! Finds what lies in pages that are hardly used, so that it can be moved together and the pages become free.
//!
//! jemalloc takes memory for small things from slabs, each for things of one size class. A slab goes back only when nothing is left in it, so
//! after many things of many sizes have gone the rest may hold several times the memory that it needs.

#![expect(unsafe_code, reason = "the allocator tells about an address only through its C interface")]

use std::ffi::CStr;
use std::ffi::c_void;
use std::ptr::from_mut;

use tikv_jemalloc_sys::mallctlbymib;
use tikv_jemalloc_sys::mallctlnametomib;

use crate::allocator::is_jemalloc;

/// A slab is hardly used while one of so many of its places is free.
const FREE_PART: usize = 4;

/// Finds it, for the thread that has made it.
///
/// That thread's memory comes from slabs and goes back to them at once, without being kept for its next use: else what was just given up would be
/// taken again.
#[derive(Debug)]
pub struct Sparse {
    utilization: Control<3>,
    lookup: Control<2>,
    thread_arena: Control<2>,
    /// The arena that the thread has its memory from.
    arena: u32,
}

/// What the allocator tells of the slab that an address is in; of what has pages of its own that one of one place is in use.
#[repr(C)]
#[derive(Debug, Default)]
struct Utilization {
    free: usize,
    places: usize,
    bytes: usize,
}

impl Sparse {
    /// For the calling thread; none where the allocator is another, or does not tell.
    pub fn finder() -> Option<Self> {
        if !is_jemalloc() {
            return None;
        }
        let keeps = Control::<3>::new(c"thread.tcache.enabled")?;
        keeps.exchange::<(), bool>(None, Some(&mut false))?;
        let thread_arena = Control::new(c"thread.arena")?;
        let mut arena = 0;
        thread_arena.exchange::<u32, ()>(Some(&mut arena), None)?;
        Some(Self {
            utilization: Control::new(c"experimental.utilization.batch_query")?,
            lookup: Control::new(c"arenas.lookup")?,
            thread_arena,
            arena,
        })
    }

    /// Whether what lies at this address is in a slab that is hardly used. Then what the thread asks for next comes from the same arena, where other
    /// slabs have room for it.
    pub fn holds(&mut self, address: *const u8) -> bool {
        let (mut asked, mut told) = (address, Utilization::default());
        if self.utilization.exchange(Some(&mut told), Some(&mut asked)).is_none()
            || told.free * FREE_PART < told.places
            || told.free == 0
        {
            return false;
        }
        let mut arena = self.arena;
        if self.lookup.exchange(Some(&mut arena), Some(&mut asked)).is_none() {
            return false;
        }
        if arena != self.arena && self.thread_arena.exchange::<(), u32>(None, Some(&mut arena)).is_some() {
            self.arena = arena;
        }
        arena == self.arena
    }
}

/// Something that the allocator can be asked or told, whose name has `N` parts.
#[derive(Debug)]
struct Control<const N: usize>([usize; N]);

impl<const N: usize> Control<N> {
    fn new(name: &CStr) -> Option<Self> {
        let (mut parts, mut len) = ([0; N], N);
        // SAFETY: the name ends with a zero, and there is room for as many parts as `len` says.
        let error = unsafe { mallctlnametomib(name.as_ptr(), parts.as_mut_ptr(), &raw mut len) };
        (error == 0 && len == N).then_some(Self(parts))
    }

    /// Reads into `old` and takes `new`, where they are given; none where the allocator refuses, as it does where one of them has another size than
    /// it expects.
    fn exchange<Old, New>(&self, old: Option<&mut Old>, new: Option<&mut New>) -> Option<()> {
        let mut old_len = if old.is_some() { size_of::<Old>() } else { 0 };
        let new_len = if new.is_some() { size_of::<New>() } else { 0 };
        let old = old.map_or(std::ptr::null_mut(), |old| from_mut(old).cast::<c_void>());
        let new = new.map_or(std::ptr::null_mut(), |new| from_mut(new).cast::<c_void>());
        let old_len_at = if old.is_null() { std::ptr::null_mut() } else { &raw mut old_len };
        // SAFETY: the parts are those of a name that the allocator knows; it reads and writes as many bytes as it is told there are. What is written
        // are numbers, for which all bytes will do. It only looks up the addresses that it is given.
        let error = unsafe { mallctlbymib(self.0.as_ptr(), N, old, old_len_at, new, new_len) };
        (error == 0).then_some(())
    }
}
