//! Fallbacks that need only POSIX and jemalloc.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::LazyLock;
use std::time::UNIX_EPOCH;

use nix::sys::resource::{UsageWho, getrusage};
use rustix::process::{Resource, getrlimit};

use crate::allocator::{self, is_jemalloc};
use crate::os::{CpuTime, ProcessStats, count_descriptors};

/// The unit of `ru_maxrss`.
const MAX_RSS_UNIT_BYTES: u64 = if cfg!(target_vendor = "apple") { 1 } else { 1024 };

static START_SECONDS: LazyLock<Option<f64>> =
    LazyLock::new(|| Some(UNIX_EPOCH.elapsed().ok()?.as_secs_f64()));

/// Records the start time, and stops jemalloc's background threads if this build has them.
pub fn prepare_process(_disable_huge_pages: bool) {
    LazyLock::force(&START_SECONDS);
    allocator::stop_background_threads();
}

/// jemalloc's resident bytes, which exclude code and stacks. With another allocator, the peak resident size.
pub fn resident_bytes() -> Option<u64> {
    if !is_jemalloc() {
        return peak_resident_bytes();
    }
    allocator::resident_bytes()
}

/// The size that counts towards a memory limit.
pub fn footprint_bytes() -> Option<u64> {
    resident_bytes()
}

/// Always 0, because `footprint_bytes` includes no code here.
pub fn code_bytes() -> u64 {
    0
}

pub(super) fn peak_resident_bytes() -> Option<u64> {
    u64::try_from(getrusage(UsageWho::RUSAGE_SELF).ok()?.max_rss()).ok()?.checked_mul(MAX_RSS_UNIT_BYTES)
}

/// Measures the process, except for its virtual size and its threads.
pub fn process_stats() -> ProcessStats {
    let CpuTime { user, system } = CpuTime::read();
    ProcessStats {
        cpu_seconds: Some((user + system).as_secs_f64()),
        resident_bytes: resident_bytes(),
        open_fds: count_descriptors("/dev/fd"),
        max_fds: getrlimit(Resource::Nofile).current,
        start_seconds: *START_SECONDS,
        ..ProcessStats::default()
    }
}

/// There is no `proc` or `sys` file system.
pub fn kernel_files_root() -> Option<&'static Path> {
    None
}

/// Always `None`: POSIX has no interface for the mount table.
pub fn mount_table() -> Option<String> {
    None
}

/// Always `None`, so the caller must assume that the machine has restarted.
pub fn boot_id() -> Option<String> {
    None
}

/// Does nothing: in POSIX, the nice value belongs to the whole process.
pub fn lower_thread_priority(_niceness: i32) {}

/// Always fails. The system frees the pages when the file is removed.
pub fn drop_cached_pages(_file: &File, _bytes: Range<u64>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Always `None`: POSIX does not report the CPU that receives a socket's packets.
pub fn incoming_cpu(_socket: &impl AsFd) -> Option<usize> {
    None
}

/// Threads cannot be pinned.
pub fn pin_to_current_cpu() -> Option<usize> {
    None
}

/// Always `None`: POSIX does not report idle CPU time.
pub fn idle_cpu_seconds() -> Option<f64> {
    None
}

/// A placeholder for a thread's identifier.
#[derive(Debug, Clone, Copy)]
pub struct ThreadId;

impl ThreadId {
    pub fn current() -> Self {
        Self
    }
}

/// A placeholder for a thread's scheduler statistics.
#[derive(Debug)]
pub struct SchedulerStats;

impl SchedulerStats {
    /// Always `None`: POSIX has no scheduler statistics.
    pub fn open(_thread: ThreadId) -> Option<Self> {
        None
    }

    /// Always `None`.
    pub fn seconds(&self) -> Option<(f64, f64)> {
        None
    }
}
