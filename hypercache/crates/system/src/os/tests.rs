//! Runs the same tests against each implementation, which also keeps their interfaces equal.

use std::io::Write;
use std::os::unix::net::UnixStream;

use parking_lot::Mutex;

use super::*;

#[global_allocator]
static ALLOCATOR: crate::allocator::Jemalloc = crate::allocator::Jemalloc;

/// Held by tests that change the resident size.
static HEAP: Mutex<()> = Mutex::new(());

macro_rules! contract {
    ($name:ident, $os:ident) => {
        mod $name {
            use super::*;

            #[test]
            fn the_resident_size_rises_and_falls_with_the_heap() {
                let _alone = HEAP.lock();
                let before = $os::resident_bytes().unwrap();
                let block = std::hint::black_box(vec![1_u8; 96 << 20]);
                assert!($os::resident_bytes().unwrap() > before + (48 << 20));
                assert!((48 << 20..4 << 30).contains(&portable::peak_resident_bytes().unwrap()));
                drop(block);
                let has_fallen =
                    |_| crate::allocator::purge() && $os::resident_bytes().unwrap() < before + (48 << 20);
                assert!((0..100).any(has_fallen));
            }

            #[test]
            fn process_statistics_are_plausible() {
                $os::prepare_process(false);
                let stats = $os::process_stats();
                assert!(stats.resident_bytes > Some(0));
                assert!((3..stats.max_fds.unwrap_or(u64::MAX)).contains(&stats.open_fds.unwrap()));
                let CpuTime { user, system } = CpuTime::read();
                let since = (user + system).as_secs_f64() - stats.cpu_seconds.unwrap();
                assert!((-0.001..60.0).contains(&since), "{since}");
                let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs_f64();
                assert!((-2.0..86_400.0).contains(&(now - stats.start_seconds.unwrap())));
            }

            #[test]
            fn a_low_priority_thread_leaves_other_threads_alone() {
                let before = rustix::process::getpriority_process(None);
                std::thread::spawn(|| $os::lower_thread_priority(5)).join().unwrap();
                assert_eq!(rustix::process::getpriority_process(None), before);
            }

            #[test]
            fn dropping_cached_pages_keeps_the_content() {
                let mut file = tempfile::NamedTempFile::new().unwrap();
                file.write_all(&[7; 8192]).unwrap();
                if let Err(error) = $os::drop_cached_pages(file.as_file(), 0..8192) {
                    assert_eq!(error.kind(), std::io::ErrorKind::Unsupported);
                }
                assert_eq!(std::fs::read(file.path()).unwrap(), [7; 8192]);
            }

            #[test]
            fn optional_values_are_valid_or_absent() {
                assert!($os::boot_id().is_none_or(|id| !id.is_empty()));
                assert!($os::kernel_files_root().is_none_or(|root| root.join("proc").is_dir()));
                assert!($os::idle_cpu_seconds().is_none_or(|seconds| seconds >= 0.0));
                let stats = $os::SchedulerStats::open($os::ThreadId::current());
                assert!(stats.is_none_or(|stats| stats.seconds().is_some()));
                assert_eq!($os::incoming_cpu(&UnixStream::pair().unwrap().0), None);
                let cpu = $os::pin_to_current_cpu();
                assert_eq!($os::pin_to_current_cpu(), cpu);
            }
        }
    };
}

#[cfg(target_os = "linux")]
contract!(on_linux, linux);
contract!(fallbacks, portable);

#[test]
fn the_machine_is_described() {
    assert!(physical_memory() > Some(64 << 20));
    assert!(!host_name().is_empty() && kernel().contains(' '));
}

#[test]
fn the_open_file_limit_rises_even_if_the_hard_limit_is_rejected() {
    let unlimited = |current| Rlimit { current: Some(current), maximum: None };
    assert_eq!(raise(unlimited(256), |_| true), None);
    assert_eq!(raise(unlimited(256), |to| to.is_some()), Some(OPEN_MAX));
    assert_eq!(raise(unlimited(50_000), |to| to.is_some()), Some(50_000));
    assert_eq!(raise(unlimited(256), |_| false), Some(256));
    assert_eq!(raise_open_file_limit(), getrlimit(Resource::Nofile).current);
}
