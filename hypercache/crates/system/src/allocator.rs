//! Reads jemalloc's statistics and purges its unused pages.

mod control;
mod global;
mod options;
pub mod sparse;

use std::ffi::{CStr, CString};
use std::hint::black_box;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

pub use global::Jemalloc;
pub use options::OPTIONS;
use parking_lot::Mutex;

/// The size of the allocation that detects whether jemalloc is the global allocator.
const PROBE_BYTES: usize = 64 << 10;

/// The bytes in thread caches, over all arenas. 4096 is `MALLCTL_ARENAS_ALL`.
const THREAD_CACHES: &CStr = c"stats.arenas.4096.tcache_bytes";
/// The unused resident pages, over all arenas.
const DIRTY_PAGES: &CStr = c"stats.arenas.4096.pdirty";
/// Whether the calling thread has a cache.
const THREAD_CACHE_ENABLED: &CStr = c"thread.tcache.enabled";

/// A purge ends when this fraction of the dirty pages is left, or `DIRTY_BYTES_LEFT_MIN`. It cannot aim for zero,
/// because other threads keep freeing memory.
const DIRTY_LEFT_DIVISOR: usize = 16;
const DIRTY_BYTES_LEFT_MIN: usize = 1 << 20;
/// The interval between purge attempts, and their total timeout.
const PURGE_RETRY: Duration = Duration::from_millis(1);
const PURGE_TIMEOUT: Duration = Duration::from_millis(100);

/// A reading of the allocator's bytes by state.
#[derive(Debug, Default)]
pub struct States(Vec<(&'static str, u64)>);

impl States {
    /// The result is empty if the process does not use jemalloc.
    pub fn read() -> Self {
        if !is_jemalloc() || refresh_statistics().is_none() {
            return Self::default();
        }
        let states = [
            ("allocated", c"stats.allocated"),
            ("active", c"stats.active"),
            ("resident", c"stats.resident"),
            ("retained", c"stats.retained"),
            ("metadata", c"stats.metadata"),
            ("mapped", c"stats.mapped"),
            // Freed into a thread cache, but still counted as allocated.
            ("thread_caches", THREAD_CACHES),
        ];
        let read = |(state, name)| Some((state, control::read::<usize>(name)? as u64));
        Self(states.into_iter().filter_map(read).collect())
    }

    pub fn of(&self, wanted: &str) -> Option<u64> {
        self.0.iter().find(|(state, _)| *state == wanted).map(|(_, bytes)| *bytes)
    }

    pub fn all(&self) -> &[(&'static str, u64)] {
        &self.0
    }
}

/// Returns the allocator's unused memory to the OS, and reports whether that worked. Waits up to about 100 ms if
/// jemalloc's background thread is purging too.
pub fn purge() -> bool {
    // A concurrent purge would save the temporary decay time of 0 as the value to restore.
    static PURGING: Mutex<()> = Mutex::new(());
    if !is_jemalloc() {
        return false;
    }
    let _purging = PURGING.lock();
    let (began, enough) = (Instant::now(), DIRTY_BYTES_LEFT_MIN.max(dirty_bytes() / DIRTY_LEFT_DIVISOR));
    // An arena silently skips the purge while the background thread is purging it.
    while decay_immediately() {
        if dirty_bytes() <= enough || began.elapsed() >= PURGE_TIMEOUT {
            return true;
        }
        std::thread::sleep(PURGE_RETRY);
    }
    false
}

/// Purges if the caller has freed much memory and is about to allocate as much. The freed pages belong to the arenas of the
/// threads that allocated them, so they would stay resident beside the new ones.
pub fn purge_after_freeing(bytes: u64) {
    const MUCH_BYTES: u64 = 4 << 20;
    if bytes >= MUCH_BYTES {
        purge();
    }
}

/// Releases unused pages by setting each arena's decay time to 0 and restoring it. Returns whether any arena accepted
/// the setting.
fn decay_immediately() -> bool {
    let Some(arenas) = control::read::<u32>(c"arenas.narenas") else { return false };
    let mut accepted = false;
    for arena in 0..arenas {
        for kind in ["dirty", "muzzy"] {
            let name = CString::new(format!("arena.{arena}.{kind}_decay_ms")).unwrap_or_default();
            // The setting does not exist in an uninitialized arena.
            let Some(before) = control::replace(&name, 0_isize) else { continue };
            accepted |= control::replace(&name, before).is_some();
        }
    }
    accepted
}

/// Makes the calling thread free memory directly. Its cache would keep blocks from all over the heap, and so their pages.
pub fn disable_thread_cache() {
    // Without jemalloc there is no such cache.
    control::replace(THREAD_CACHE_ENABLED, false);
}

/// Returns the calling thread's cached blocks and all unused pages to the OS. A slab that reused such pages would be wholly
/// resident from its first block.
pub fn release_temporary_memory() {
    let had_cache = control::replace(THREAD_CACHE_ENABLED, false).unwrap_or(false);
    purge();
    control::replace(THREAD_CACHE_ENABLED, had_cache);
}

/// Does nothing if this build of jemalloc has no background threads.
pub fn stop_background_threads() {
    control::replace(c"background_thread", false);
}

/// The size of jemalloc's resident pages.
pub fn resident_bytes() -> Option<u64> {
    refresh_statistics()?;
    control::read::<usize>(c"stats.resident").map(|bytes| bytes as u64)
}

/// The size of the unused resident pages, or 0 if it is unavailable.
fn dirty_bytes() -> usize {
    let pages: usize = refresh_statistics().and_then(|_| control::read(DIRTY_PAGES)).unwrap_or(0);
    pages * control::read::<usize>(c"arenas.page").unwrap_or(0)
}

/// jemalloc reports the statistics that it collected at the last change of its epoch.
fn refresh_statistics() -> Option<u64> {
    control::replace(c"epoch", 1)
}

/// The bytes that the calling thread has allocated from jemalloc since it started.
pub fn thread_allocated_bytes() -> Option<u64> {
    control::read(c"thread.allocated")
}

/// The bytes that the calling thread has returned to jemalloc since it started.
pub fn thread_freed_bytes() -> Option<u64> {
    control::read(c"thread.deallocated")
}

pub fn is_jemalloc() -> bool {
    static IN_USE: LazyLock<bool> = LazyLock::new(|| jemalloc_serves().unwrap_or(false));
    *IN_USE
}

/// jemalloc is always linked, so only an allocation shows whether it is in use.
fn jemalloc_serves() -> Option<bool> {
    let before = thread_allocated_bytes()?;
    let probe: Vec<u8> = black_box(Vec::with_capacity(PROBE_BYTES));
    let after = thread_allocated_bytes()?;
    drop(probe);
    Some(after - before >= PROBE_BYTES as u64)
}
