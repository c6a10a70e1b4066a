//! Only the `system` crate may use interfaces that are specific to Linux.

use crate::sources;
use crate::sources::report;

/// Platform checks, kernel files, raw bindings, and the Linux-only methods of `socket2` and `tokio`.
const FORBIDDEN: &str = r#"target_os os::linux os::portable "/proc" "/proc/ "/sys/ "proc/ "sys/ "/dev/shm libc:: io_uring
    background_thread .nonblocking() .cloexec() accept4 cpu_affinity quickack tcp_cork tcp_user_timeout tcp_congestion
    thin_linear_timeouts bind_device( freebind ip_transparent original_dst attach_filter abstract_name
    ClockId::Boottime ClockId::MonotonicCoarse ClockId::RealtimeCoarse"#;

/// The items of `rustix` that macOS has too. Check an item's `cfg` attributes before you add it.
const PORTABLE_RUSTIX: &str = "fs::Access fs::access fs::FlockOperation fs::flock fs::statvfs io::Errno \
    io::fcntl_dupfd_cloexec process::Resource process::Rlimit process::getrlimit process::setrlimit time::ClockId \
    time::clock_gettime";

const EXEMPT: &[&str] = &[
    "crates/system",
    // Parses files below `os::kernel_files_root`.
    "crates/config/src/memory_limit.rs",
    // Has its own fallback, because `system` would link jemalloc into loadgen.
    "../loadgen/src/timer.rs",
];

fn unportable(code: &str) -> bool {
    let is_listed = |path: String| PORTABLE_RUSTIX.split_whitespace().any(|item| path.starts_with(item));
    let is_portable = |path: &str| {
        path.split_once("::").is_some_and(|(module, rest)| {
            sources::leading_names(rest).iter().all(|name| is_listed(format!("{module}::{name}")))
        })
    };
    FORBIDDEN.split_whitespace().any(|word| code.contains(word))
        || !code.split("rustix::").skip(1).all(is_portable)
        || code.contains(" nix::")
}

#[test]
fn only_the_system_crate_uses_linux_interfaces() {
    let mut violations = Vec::new();
    let all = sources::server().into_iter().chain(sources::below(&["examples", "../loadgen/src"]));
    for source in all.filter(|source| !EXEMPT.iter().any(|exempt| source.path.starts_with(exempt))) {
        // Checking the whole file first is much faster.
        if !unportable(source.code()) {
            continue;
        }
        for line in source.code().lines().filter(|line| unportable(line)) {
            violations.push(format!("{}: move this to system::os: {}", source.path.display(), line.trim()));
        }
    }
    report(violations);
}

#[test]
fn the_rule_recognizes_linux_interfaces() {
    for line in [
        "rustix::thread::gettid()",
        "use rustix::fs;",
        "use rustix::fs::{flock, fadvise};",
        "use nix::sched;",
        r#"open("/proc/stat")"#,
    ] {
        assert!(unportable(line), "{line}");
    }
    assert!(!unportable("use std::os::unix::fs; use rustix::io::Errno;"));
}
