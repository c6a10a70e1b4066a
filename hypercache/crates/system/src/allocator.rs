//! The memory allocator: what it holds, and where what it has given out lies.

pub mod sparse;

use std::hint::black_box;
use std::sync::LazyLock;
use std::time::Duration;
use std::time::Instant;

use parking_lot::Mutex;
use tikv_jemalloc_ctl::Access;
use tikv_jemalloc_ctl::AsName;
use tikv_jemalloc_ctl::epoch;
use tikv_jemalloc_ctl::stats;
use tikv_jemalloc_ctl::thread;

/// Size of the probe that tells whether jemalloc serves allocations.
const PROBE_BYTES: usize = 64 << 10;

/// What all arenas together have in the caches of threads; 4096 is `MALLCTL_ARENAS_ALL`.
const THREAD_CACHES: &str = "stats.arenas.4096.tcache_bytes\0";
/// Their resident pages that nothing uses.
const DIRTY_PAGES: &str = "stats.arenas.4096.pdirty\0";

/// A purge is done when this part of such pages is left, as a divisor, or so many: other threads go on freeing meanwhile.
const DIRTY_PART_LEFT: usize = 16;
const DIRTY_PAGES_LEFT_MIN: usize = 256;
/// Time between two attempts at that, and after which there is no other.
const PURGE_RETRY: Duration = Duration::from_millis(1);
const PURGE_PATIENCE: Duration = Duration::from_millis(100);

/// Bytes that the allocator has held at one moment, by state.
#[derive(Debug, Default)]
pub struct States(Vec<(&'static str, u64)>);

impl States {
    /// Asks the allocator; there are none if the process does not run on jemalloc.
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
            // Part of what is allocated: freed, but kept by a thread for itself.
            ("thread_caches", Access::read(THREAD_CACHES.name())),
        ];
        Self(states.into_iter().filter_map(|(state, bytes)| Some((state, bytes.ok()? as u64))).collect())
    }

    /// Bytes in one state; none where there is no such state.
    pub fn of(&self, wanted: &str) -> Option<u64> {
        self.0.iter().find(|(state, _)| *state == wanted).map(|(_, bytes)| *bytes)
    }

    /// Each state with its bytes.
    pub fn all(&self) -> &[(&'static str, u64)] {
        &self.0
    }
}

/// Has the allocator return the memory that it keeps unused to the system; whether it could. Where its own thread is at that, too, this waits
/// for it, for about 100 ms at the most.
pub fn purge() -> bool {
    // Of two at once, one would take the other's time of decay for the usual one.
    static TURN: Mutex<()> = Mutex::new(());
    if !is_jemalloc() {
        return false;
    }
    let _turn = TURN.lock();
    let (began, enough) = (Instant::now(), DIRTY_PAGES_LEFT_MIN.max(dirty_pages() / DIRTY_PART_LEFT));
    // An arena of which that thread is returning a few pages leaves all others where they are, and does not say so.
    while decay_at_once() {
        if dirty_pages() <= enough || began.elapsed() >= PURGE_PATIENCE {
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

/// Pages that nothing uses decay with time: a time of 0 releases them at once, then the time is what it was. Whether any arena has taken that.
fn decay_at_once() -> bool {
    let Ok(arenas) = tikv_jemalloc_ctl::arenas::narenas::read() else { return false };
    let mut taken = false;
    for arena in 0..arenas {
        for kind in ["dirty", "muzzy"] {
            let name = format!("arena.{arena}.{kind}_decay_ms\0");
            let name = name.name();
            // An arena that was never used does not know the name.
            let Ok(before) = Access::<isize>::update(name, 0) else { continue };
            taken |= Access::<isize>::write(name, before).is_ok();
        }
    }
    taken
}

/// Resident pages that nothing uses; 0 where the allocator does not tell.
fn dirty_pages() -> usize {
    epoch::advance().and_then(|_| Access::read(DIRTY_PAGES.name())).unwrap_or(0)
}

/// Whether the process runs on jemalloc.
pub fn is_jemalloc() -> bool {
    static IN_USE: LazyLock<bool> = LazyLock::new(|| jemalloc_serves().unwrap_or(false));
    *IN_USE
}

/// The allocator is linked in any case; whether it is in use shows when something is allocated.
fn jemalloc_serves() -> Result<bool, tikv_jemalloc_ctl::Error> {
    let allocated = thread::allocatedp::read()?;
    let before = allocated.get();
    let probe: Vec<u8> = black_box(Vec::with_capacity(PROBE_BYTES));
    let after = allocated.get();
    drop(probe);
    Ok(after - before >= PROBE_BYTES as u64)
}
