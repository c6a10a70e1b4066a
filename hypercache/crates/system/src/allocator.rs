//! Reads jemalloc's statistics and purges its unused pages.

mod global;
mod options;
pub mod sparse;

use std::hint::black_box;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

pub use global::Jemalloc;
pub use options::OPTIONS;
use parking_lot::Mutex;
use tikv_jemalloc_ctl::{Access, AsName, epoch, stats, thread};

/// The size of the allocation that detects whether jemalloc is the global allocator.
const PROBE_BYTES: usize = 64 << 10;

/// The bytes in thread caches, over all arenas. 4096 is `MALLCTL_ARENAS_ALL`.
const THREAD_CACHES: &str = "stats.arenas.4096.tcache_bytes\0";
/// The unused resident pages, over all arenas.
const DIRTY_PAGES: &str = "stats.arenas.4096.pdirty\0";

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
        if !is_jemalloc() || epoch::advance().is_err() {
            return Self::default();
        }
        let states = [
            ("allocated", stats::allocated::read()),
            ("active", stats::active::read()),
            ("resident", stats::resident::read()),
            ("retained", stats::retained::read()),
            ("metadata", stats::metadata::read()),
            ("mapped", stats::mapped::read()),
            // Freed into a thread cache, but still counted as allocated.
            ("thread_caches", Access::read(THREAD_CACHES.name())),
        ];
        Self(states.into_iter().filter_map(|(state, bytes)| Some((state, bytes.ok()? as u64))).collect())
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
    let Ok(arenas) = tikv_jemalloc_ctl::arenas::narenas::read() else { return false };
    let mut accepted = false;
    for arena in 0..arenas {
        for kind in ["dirty", "muzzy"] {
            let name = format!("arena.{arena}.{kind}_decay_ms\0");
            let name = name.name();
            // The setting does not exist in an uninitialized arena.
            let Ok(before) = Access::<isize>::update(name, 0) else { continue };
            accepted |= Access::<isize>::write(name, before).is_ok();
        }
    }
    accepted
}

/// Makes the calling thread free memory directly. Its cache would keep blocks from all over the heap, and so their pages.
pub fn disable_thread_cache() {
    // Without jemalloc there is no such cache.
    Access::write("thread.tcache.enabled\0".name(), false).unwrap_or_default();
}

/// Returns the calling thread's cached blocks and all unused pages to the OS. A slab that reused such pages would be wholly
/// resident from its first block.
pub fn release_temporary_memory() {
    let cache = "thread.tcache.enabled\0".name();
    let had_cache = Access::update(cache, false).unwrap_or(false);
    purge();
    Access::write(cache, had_cache).unwrap_or_default();
}

/// The size of the unused resident pages, or 0 if it is unavailable.
fn dirty_bytes() -> usize {
    let pages: usize = epoch::advance().and_then(|_| Access::read(DIRTY_PAGES.name())).unwrap_or(0);
    pages * Access::<usize>::read("arenas.page\0".name()).unwrap_or(0)
}

pub fn is_jemalloc() -> bool {
    static IN_USE: LazyLock<bool> = LazyLock::new(|| jemalloc_serves().unwrap_or(false));
    *IN_USE
}

/// jemalloc is always linked, so only an allocation shows whether it is in use.
fn jemalloc_serves() -> Result<bool, tikv_jemalloc_ctl::Error> {
    let allocated = thread::allocatedp::read()?;
    let before = allocated.get();
    let probe: Vec<u8> = black_box(Vec::with_capacity(PROBE_BYTES));
    let after = allocated.get();
    drop(probe);
    Ok(after - before >= PROBE_BYTES as u64)
}
