//! What the operating system and the allocator say about this process.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::sync::OnceLock;
use std::time::Duration;

use hypercache_system::allocator;
use nix::sys::resource::Usage;
use nix::sys::resource::UsageWho;
use nix::sys::resource::getrusage;
use nix::sys::time::TimeVal;
use nix::sys::time::TimeValLike;

/// `USER_HZ`, in which Linux tells times in `/proc`: fixed by its interface on all machines we build for.
const TICKS_PER_SECOND: f64 = 100.0;

/// One reading; what the system does not tell is left out.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ProcessStats {
    /// Processor time, user and system.
    pub cpu_seconds: Option<f64>,
    /// Resident memory.
    pub resident_bytes: Option<u64>,
    /// Virtual memory.
    pub virtual_bytes: Option<u64>,
    /// Open file descriptors.
    pub open_fds: Option<u64>,
    /// File descriptors that may be open.
    pub max_fds: Option<u64>,
    /// Threads.
    pub threads: Option<u64>,
    /// When the process started, in Unix time.
    pub start_seconds: Option<f64>,
}

impl ProcessStats {
    /// Reads them from `/proc`; all are missing on a system without it.
    pub fn read() -> Self {
        let max_fds = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
        let mut stats =
            Self { open_fds: open_fds(), max_fds, resident_bytes: resident_bytes(), ..Self::default() };
        stats.take(&std::fs::read_to_string("/proc/self/stat").unwrap_or_default(), boot_seconds());
        stats
    }

    /// Takes the numbers from a line of `/proc/self/stat`; the fields after the name in brackets count from 3.
    fn take(&mut self, stat: &str, boot_seconds: Option<f64>) {
        let Some((_, rest)) = stat.rsplit_once(") ") else { return };
        let fields: Vec<&str> = rest.split_ascii_whitespace().collect();
        let field = |number: usize| fields.get(number - 3).and_then(|text| text.parse::<u64>().ok());
        let ticks = TICKS_PER_SECOND;
        self.cpu_seconds = field(14).zip(field(15)).map(|(user, system)| (user + system) as f64 / ticks);
        self.threads = field(20);
        self.start_seconds = field(22).zip(boot_seconds).map(|(start, boot)| boot + start as f64 / ticks);
        self.virtual_bytes = field(23);
    }
}

fn open_fds() -> Option<u64> {
    // Linux tells it as the folder's size from 6.2 on; to list 10,000 takes milliseconds.
    if let told @ 1.. = std::fs::metadata("/proc/self/fd").ok()?.len() {
        return Some(told);
    }
    let entries = std::fs::read_dir("/proc/self/fd").ok()?.count() as u64;
    // The one that reads the folder is among them.
    Some(entries.saturating_sub(1))
}

fn boot_seconds() -> Option<f64> {
    static BOOT: LazyLock<Option<f64>> = LazyLock::new(|| {
        let stat = std::fs::read_to_string("/proc/stat").ok()?;
        stat.lines().find_map(|line| line.strip_prefix("btime "))?.trim().parse().ok()
    });
    *BOOT
}

/// Processor time of all threads so far, to the microsecond.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessorTime {
    /// In user mode.
    pub user: Duration,
    /// In the kernel.
    pub system: Duration,
}

impl ProcessorTime {
    /// Nothing on a system that does not tell.
    pub fn read() -> Self {
        let duration = |time: TimeVal| Duration::from_micros(time.num_microseconds().unsigned_abs());
        let of =
            |usage: Usage| Self { user: duration(usage.user_time()), system: duration(usage.system_time()) };
        getrusage(UsageWho::RUSAGE_SELF).map(of).unwrap_or_default()
    }
}

/// What the process takes in memory, as far as limits are concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryUsage {
    /// Resident bytes.
    pub resident_bytes: u64,
    /// Bytes that the allocator has given out; the resident ones where it does not tell.
    pub allocated_bytes: u64,
    /// Resident bytes that the allocator keeps although nothing is in them; 0 where it does not tell.
    pub unused_bytes: u64,
}

/// Reads it; none on a system that does not tell. Takes some tens of microseconds.
pub fn memory() -> Option<MemoryUsage> {
    let resident_bytes = resident_bytes()?;
    let states = allocator::States::read();
    let in_use = states.of("active").unwrap_or(0) + states.of("metadata").unwrap_or(0);
    Some(MemoryUsage {
        resident_bytes,
        allocated_bytes: states.of("allocated").unwrap_or(resident_bytes),
        unused_bytes: states.of("resident").map_or(0, |resident| resident.saturating_sub(in_use)),
    })
}

/// As `memory`, without asking the allocator, which takes many times as long.
pub fn resident_bytes() -> Option<u64> {
    // It stays open: to open it takes several times as long as to read it, and a descriptor, of which none may be left.
    static STATM: OnceLock<File> = OnceLock::new();
    if STATM.get().is_none() {
        STATM.set(File::open("/proc/self/statm").ok()?).ok();
    }
    let mut line = [0; 128];
    let bytes = STATM.get()?.read_at(&mut line, 0).ok()?;
    resident_pages(std::str::from_utf8(&line[..bytes]).ok()?)?.checked_mul(rustix::param::page_size() as u64)
}

/// The second number of `/proc/self/statm`.
fn resident_pages(statm: &str) -> Option<u64> {
    statm.split_ascii_whitespace().nth(1)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_with_brackets_and_blanks_confuses_nobody() {
        let mut stats = ProcessStats::default();
        let numbers: Vec<String> = (4..=52).map(|field| (field * 100).to_string()).collect();
        stats.take(&format!("42 (a) b) c) S {}", numbers.join(" ")), Some(1000.0));
        assert_eq!(stats.threads, Some(2000));
        assert_eq!(stats.virtual_bytes, Some(2300));
        assert_eq!(stats.cpu_seconds, Some(29.0));
        assert_eq!(stats.start_seconds, Some(1022.0));
    }

    #[test]
    fn this_process_has_plausible_numbers() {
        let stats = ProcessStats::read();
        assert!(stats.resident_bytes.unwrap() > 1 << 20);
        assert!(stats.virtual_bytes.unwrap() >= stats.resident_bytes.unwrap());
        assert!(memory().unwrap().resident_bytes.abs_diff(stats.resident_bytes.unwrap()) < 64 << 20);
        assert_eq!(
            (resident_pages("9 8 7"), resident_pages("9 x"), resident_pages("")),
            (Some(8), None, None)
        );
        let ProcessorTime { user, system } = ProcessorTime::read();
        assert!((0.0..60.0).contains(&((user + system).as_secs_f64() + 0.001 - stats.cpu_seconds.unwrap())));
        assert!(stats.open_fds.unwrap() >= 3 && stats.threads.unwrap() >= 1);
        assert!(stats.open_fds.unwrap() < stats.max_fds.unwrap());
        let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap().as_secs_f64();
        let age = now - stats.start_seconds.unwrap();
        assert!((-2.0..86_400.0).contains(&age), "started {age} s ago");
    }
}
