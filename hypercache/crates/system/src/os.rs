//! Everything that differs between operating systems.
//!
//! `linux` and `portable` have the same interface, and this module re-exports one of them. Linux compiles and tests both.

#[cfg(target_os = "linux")]
pub mod linux;
pub mod portable;
#[cfg(test)]
mod tests;

use std::time::Duration;

#[cfg(all(target_os = "linux", not(feature = "portable")))]
pub use linux::*;
use nix::sys::resource::{Usage, UsageWho, getrusage};
use nix::sys::time::{TimeVal, TimeValLike};
use nix::sys::utsname::uname;
#[cfg(any(not(target_os = "linux"), feature = "portable"))]
pub use portable::*;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The system call that the I/O threads wait in.
pub const MULTIPLEXING_API: &str = if cfg!(target_os = "linux") { "epoll" } else { "kqueue" };

/// The open file limit that macOS always accepts. It can reject its own hard limit, which is infinite.
const OPEN_MAX: u64 = 10_240;

/// The resource usage of this process. A field is `None` if the system does not report it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ProcessStats {
    /// User and system CPU time.
    pub cpu_seconds: Option<f64>,
    pub resident_bytes: Option<u64>,
    pub virtual_bytes: Option<u64>,
    pub open_fds: Option<u64>,
    pub max_fds: Option<u64>,
    pub threads: Option<u64>,
    /// When the process started, in Unix time.
    pub start_seconds: Option<f64>,
}

/// The CPU time of all threads so far, to the microsecond.
#[derive(Debug, Clone, Copy, Default)]
pub struct CpuTime {
    pub user: Duration,
    pub system: Duration,
}

impl CpuTime {
    /// Returns zeros if the system does not report it.
    pub fn read() -> Self {
        let duration = |time: TimeVal| Duration::from_micros(time.num_microseconds().unsigned_abs());
        let of =
            |usage: Usage| Self { user: duration(usage.user_time()), system: duration(usage.system_time()) };
        getrusage(UsageWho::RUSAGE_SELF).map(of).unwrap_or_default()
    }
}

/// The host name, or an empty string.
pub fn host_name() -> String {
    uname().map(|names| names.nodename().display().to_string()).unwrap_or_default()
}

/// The kernel's name and release, as `uname -sr` prints them.
pub fn kernel() -> String {
    match uname() {
        Ok(names) => format!("{} {}", names.sysname().display(), names.release().display()),
        Err(_) => std::env::consts::OS.to_owned(),
    }
}

/// The machine's memory in bytes.
#[expect(unsafe_code, reason = "nix offers this variable only on Linux")]
pub fn physical_memory() -> Option<u64> {
    // SAFETY: `sysconf` takes no pointers and has no preconditions.
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    u64::try_from(pages).ok()?.checked_mul(rustix::param::page_size() as u64)
}

/// Raises the open file limit as far as the system allows. Returns the limit in effect, or `None` if there is none.
pub fn raise_open_file_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    raise(limit, |current| setrlimit(Resource::Nofile, Rlimit { current, ..limit }).is_ok())
}

fn raise(limit: Rlimit, set: impl Fn(Option<u64>) -> bool) -> Option<u64> {
    let current = limit.current?;
    let mut higher =
        [limit.maximum, Some(OPEN_MAX)].into_iter().filter(|to| to.is_none_or(|to| to > current));
    higher.find(|to| set(*to)).unwrap_or(limit.current)
}

/// Counts the entries of a directory of file descriptors, without the one that reads it.
fn count_descriptors(directory: &str) -> Option<u64> {
    Some((std::fs::read_dir(directory).ok()?.count() as u64).saturating_sub(1))
}
