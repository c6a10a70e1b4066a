//! `HOTKEYS` tracking sessions, which find the keys that use the most CPU time or network traffic.
//!
//! Without an active session, the cost per command is one relaxed load.

use std::time::{Duration, Instant};

use hypercache_command::Call;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::heavy_hitters::HeavyHitters;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::profiler::Measured;
use crate::profiler::observers::{Observer, Observers};

/// Counters per reported key. More counters reduce the error.
const COUNTERS_PER_KEY: usize = 10;
/// Longer keys count only in the totals, which bounds a session's memory.
const KEY_BYTES_MAX: usize = 4096;

/// The options of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrackingOptions {
    /// Whether time is counted by key.
    pub cpu: bool,
    /// Whether bytes of requests and replies are counted by key.
    pub net: bool,
    /// The number of keys to report.
    pub keys: usize,
    /// The session stops automatically after this time.
    pub duration: Option<Duration>,
    /// One in this many commands is sampled at random. At least 1.
    pub sample: u32,
}

/// The CPU time that the process has used.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CpuTime {
    pub user_ms: u64,
    pub system_ms: u64,
}

/// A key with what was counted for it.
pub type Counted = (Box<[u8]>, u64);

/// The results of a session.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub active: bool,
    /// The maximum number of keys in each list.
    pub keys: usize,
    /// The sampling ratio.
    pub sample: u32,
    /// Microseconds of all commands with keys.
    pub all_us: u64,
    /// Bytes of all commands with keys.
    pub all_bytes: u64,
    pub began: UnixMillis,
    /// The session's duration so far.
    pub took: Duration,
    /// The process's CPU time at the start.
    pub cpu_then: CpuTime,
    /// Microseconds by key, in descending order. None if not tracked.
    pub by_cpu_us: Option<Vec<Counted>>,
    /// Bytes by key, in descending order. None if not tracked.
    pub by_net_bytes: Option<Vec<Counted>>,
    /// Bytes of the sampled commands.
    pub net_bytes: u64,
}

/// The most recent session, which may still be active.
#[derive(Debug, Default)]
pub struct HotKeys {
    pub(super) observers: Observers,
    session: Mutex<Option<Collection>>,
}

#[derive(Debug)]
struct Collection {
    wanted: TrackingOptions,
    began: UnixMillis,
    since: Instant,
    /// None while the session is active.
    took: Option<Duration>,
    cpu_then: CpuTime,
    all_ns: u64,
    all_bytes: u64,
    cpu: Option<HeavyHitters>,
    net: Option<HeavyHitters>,
}

impl HotKeys {
    /// Whether a session is active. Its expiry is noticed only by a later command.
    #[inline]
    pub fn active(&self) -> bool {
        self.observers.has(Observer::HotKeys)
    }

    /// Starts a session that replaces the previous one. Returns false if that is still active.
    pub fn start(&self, wanted: TrackingOptions, now: UnixMillis, cpu_then: CpuTime) -> bool {
        let mut session = self.session.lock();
        if session.as_mut().is_some_and(|before| !before.is_over()) {
            return false;
        }
        let counters = || HeavyHitters::new(wanted.keys.saturating_mul(COUNTERS_PER_KEY));
        *session = Some(Collection {
            wanted,
            began: now,
            since: Instant::now(),
            took: None,
            cpu_then,
            all_ns: 0,
            all_bytes: 0,
            cpu: wanted.cpu.then(counters),
            net: wanted.net.then(counters),
        });
        self.observers.set(Observer::HotKeys, true);
        true
    }

    /// Stops the session and keeps its results. Returns false if none is active.
    pub fn stop(&self) -> bool {
        let mut session = self.session.lock();
        self.observers.set(Observer::HotKeys, false);
        let Some(session) = session.as_mut() else { return false };
        if session.is_over() {
            return false;
        }
        session.took = Some(session.since.elapsed());
        true
    }

    /// Discards the last session's results. Returns false if it is still active.
    pub fn reset(&self) -> bool {
        let mut session = self.session.lock();
        if session.as_mut().is_some_and(|session| !session.is_over()) {
            return false;
        }
        *session = None;
        true
    }

    /// The last session's results so far.
    pub fn report(&self) -> Option<Report> {
        self.session.lock().as_mut().map(Collection::report)
    }

    /// Counts a command that was executed.
    #[cold]
    pub fn note(&self, call: &Call<'_>, measured: Measured) {
        let mut session = self.session.lock();
        let Some(session) = session.as_mut() else { return };
        if session.is_over() {
            self.observers.set(Observer::HotKeys, false);
            return;
        }
        session.note(call, measured);
    }
}

impl Collection {
    /// Whether the session was stopped or has expired.
    fn is_over(&mut self) -> bool {
        if let Some(duration) = self.wanted.duration
            && self.took.is_none()
            && self.since.elapsed() >= duration
        {
            self.took = Some(duration);
        }
        self.took.is_some()
    }

    /// As in Redis, a command's cost is divided equally among its keys.
    fn note(&mut self, call: &Call<'_>, measured: Measured) {
        let count = call.keys().count() as u64;
        if count == 0 {
            return;
        }
        let bytes = (call.args.extent() + measured.reply_bytes) as u64;
        self.all_ns = self.all_ns.saturating_add(measured.execution_ns);
        self.all_bytes = self.all_bytes.saturating_add(bytes);
        if self.wanted.sample > 1 && rand::random_range(0..self.wanted.sample) != 0 {
            return;
        }
        for key in call.keys().filter(|key| key.len() <= KEY_BYTES_MAX) {
            if let Some(cpu) = &mut self.cpu {
                cpu.add(key, measured.execution_ns / count);
            }
            if let Some(net) = &mut self.net {
                net.add(key, bytes / count);
            }
        }
    }

    fn report(&mut self) -> Report {
        let active = !self.is_over();
        let top = |hitters: &HeavyHitters, unit: u64| -> Vec<Counted> {
            let all = hitters.top(self.wanted.keys).into_iter();
            all.map(|(key, count)| (Box::from(key), count / unit)).filter(|(_, count)| *count > 0).collect()
        };
        Report {
            active,
            keys: self.wanted.keys,
            sample: self.wanted.sample,
            all_us: self.all_ns / 1000,
            all_bytes: self.all_bytes,
            began: self.began,
            took: self.took.unwrap_or_else(|| self.since.elapsed()),
            cpu_then: self.cpu_then,
            by_cpu_us: self.cpu.as_ref().map(|cpu| top(cpu, 1000)),
            by_net_bytes: self.net.as_ref().map(|net| top(net, 1)),
            net_bytes: self.net.as_ref().map_or(0, HeavyHitters::total),
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_command::table::table;
    use hypercache_resp::OwnedArgs;

    use super::*;

    const WANTED: TrackingOptions =
        TrackingOptions { cpu: true, net: true, keys: 2, duration: None, sample: 1 };

    fn note(hot: &HotKeys, parts: &[&str], execution_ns: u64) {
        let args = OwnedArgs::new(parts);
        let command = table().resolve(args.view());
        let call = Call { command, args: args.view(), received: Instant::now(), position: 0 };
        hot.note(&call, Measured::new(execution_ns, 10));
    }

    fn named(counted: Option<Vec<Counted>>) -> Vec<(String, u64)> {
        let text = |key: &[u8]| String::from_utf8(key.to_vec()).unwrap();
        counted.unwrap().into_iter().map(|(key, count)| (text(&key), count)).collect()
    }

    #[test]
    fn the_keys_of_a_command_share_its_cost() {
        let hot = HotKeys::default();
        assert!(!hot.active() && hot.report().is_none() && !hot.stop() && hot.reset());
        assert!(hot.start(WANTED, 77, CpuTime::default()) && hot.active());
        note(&hot, &["GET", "a"], 5000);
        note(&hot, &["MGET", "a", "b"], 6000);
        note(&hot, &["GET", "c"], 900);
        note(&hot, &["PING"], 1_000_000);
        let report = hot.report().unwrap();
        assert_eq!((report.active, report.all_us, report.began), (true, 11, 77));
        assert_eq!(named(report.by_cpu_us), [("a".to_owned(), 8), ("b".to_owned(), 3)]);
        assert!(report.all_bytes - report.net_bytes <= 1, "the division may lose one byte");
        assert_eq!(named(report.by_net_bytes)[0].0, "a");
    }

    #[test]
    fn a_session_must_stop_before_a_reset_and_then_counts_nothing() {
        let hot = HotKeys::default();
        assert!(hot.start(WANTED, 1, CpuTime::default()));
        assert!(!hot.start(WANTED, 2, CpuTime::default()) && !hot.reset());
        note(&hot, &["GET", "a"], 5000);
        assert!(hot.stop() && !hot.stop() && !hot.active());
        let stopped = hot.report().unwrap();
        note(&hot, &["GET", "a"], 5000);
        assert_eq!(hot.report().unwrap(), stopped);
        assert!(hot.start(TrackingOptions { net: false, ..WANTED }, 2, CpuTime::default()));
        let report = hot.report().unwrap();
        assert_eq!((report.by_cpu_us, report.by_net_bytes), (Some(Vec::new()), None));
        assert!(hot.stop() && hot.reset() && hot.report().is_none());
    }

    #[test]
    fn a_session_stops_after_its_duration() {
        let hot = HotKeys::default();
        let duration = Some(Duration::from_millis(1));
        assert!(hot.start(TrackingOptions { duration, ..WANTED }, 1, CpuTime::default()));
        std::thread::sleep(Duration::from_millis(5));
        note(&hot, &["GET", "a"], 5000);
        assert!(!hot.active() && !hot.stop());
        let report = hot.report().unwrap();
        assert_eq!((report.active, report.took, report.all_us), (false, Duration::from_millis(1), 0));
        assert!(hot.reset());
    }

    #[test]
    fn unsampled_commands_and_long_keys_count_only_in_the_totals() {
        let hot = HotKeys::default();
        assert!(hot.start(TrackingOptions { sample: i32::MAX as u32, ..WANTED }, 1, CpuTime::default()));
        (0..100).for_each(|_| note(&hot, &["GET", "a"], 5000));
        let report = hot.report().unwrap();
        assert_eq!((report.all_us, report.by_cpu_us, report.net_bytes), (500, Some(Vec::new()), 0));
        assert!(hot.stop() && hot.start(WANTED, 1, CpuTime::default()));
        note(&hot, &["GET", &"k".repeat(KEY_BYTES_MAX + 1)], 5000);
        let report = hot.report().unwrap();
        assert_eq!((report.all_us, report.by_cpu_us), (5, Some(Vec::new())));
    }
}
