//! The scheduler's state, which other threads and other nodes read.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use hypercache_cluster::Cluster;
use hypercache_cluster::survey::Query;
use hypercache_config::backup::Schedule;
use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};

use crate::listing::Receipt;
use crate::scheduler::record::Record;
use crate::scheduler::series::Series;
use crate::scheduler::{CLOCK_SKEW, unix_seconds};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct State {
    /// False without a schedule, before the data is loaded, and during the shutdown.
    pub(super) is_active: bool,
    pub(super) destination: String,
    pub(super) series: Option<Series>,
    /// `Record::attempted`. None until the node has read its record.
    pub(super) attempted: Option<u64>,
    /// `Record::inherited_until`.
    pub(super) inherited_until: Option<u64>,
    /// The archives that this process has found missing.
    #[serde(skip)]
    pub(super) missing: u64,
    /// The newest verified archive that this node knows of.
    pub(super) last: Option<Receipt>,
    /// The time of the newest archive that a running node has written or listed.
    pub(super) confirmed: Option<u64>,
    /// The number of this node's failures since any node last succeeded.
    pub(super) failures: u32,
    #[serde(skip)]
    pub(super) error: Option<String>,
    /// When the first of the counted `failures` happened.
    #[serde(skip)]
    pub(super) failing_since: Option<u64>,
    /// While it is set, no other node starts a backup.
    pub(super) has_claim: bool,
    pub(super) is_running: bool,
    /// Only in a reply: the version of the cluster map, read before the other fields.
    pub(super) map_version: u64,
}

impl State {
    pub(super) fn show(&mut self, record: &Record) {
        (self.series, self.attempted, self.last) = (record.series, record.attempted, record.last.clone());
        self.inherited_until = Some(record.inherited_until);
    }

    /// Returns the number of consecutive failures.
    pub(super) fn note_failure(&mut self, message: &str, now: u64) -> u32 {
        self.failing_since.get_or_insert(now);
        (self.failures, self.error) = (self.failures.saturating_add(1), Some(message.to_owned()));
        self.failures
    }

    /// Records a newer archive that began at `time`. Returns whether that ends the failures.
    pub(super) fn confirm(&mut self, time: u64, is_current: bool) -> bool {
        // The first archive that this process learns of may predate the failures, and then does not reset them.
        let is_success = self.confirmed.replace(time).is_some()
            || is_current
            || self.failing_since.is_some_and(|since| since <= time);
        if is_success {
            (self.failures, self.error, self.failing_since) = (0, None, None);
        }
        is_success
    }
}

/// For `INFO` and the metrics. Times are Unix seconds.
#[derive(Debug, Clone)]
pub struct Report {
    pub last: Option<Receipt>,
    /// The seconds since the last verified backup began, or since backups were scheduled if there is none.
    pub age: u64,
    /// The age at which two scheduled times have passed without a backup.
    pub age_limit: u64,
    pub next_time: u64,
    pub failures: u32,
    pub missing: u64,
    pub error: Option<String>,
    pub is_running: bool,
}

#[derive(Default)]
pub struct Status {
    cluster: Option<Arc<Cluster>>,
    /// The schedule, and since when it has applied.
    schedule: OnceLock<(Schedule, u64)>,
    state: Mutex<State>,
    stopped: Condvar,
    pub(super) buffered_bytes: AtomicU64,
}

impl Status {
    pub fn new(cluster: Option<Arc<Cluster>>) -> Arc<Self> {
        Arc::new(Self { cluster, ..Self::default() })
    }

    /// The memory of the parts that wait to be uploaded.
    pub fn buffered_bytes(&self) -> u64 {
        self.buffered_bytes.load(Relaxed)
    }

    /// None if no scheduler has started.
    pub fn report(&self) -> Option<Report> {
        let (schedule, since) = self.schedule.get()?;
        let (now, state) = (unix_seconds(), self.state.lock().clone());
        let last = state.last.filter(|last| last.time <= now + CLOCK_SKEW);
        let start = last.as_ref().map_or(*since, |last| last.time);
        Some(Report {
            last,
            age: now.saturating_sub(start),
            age_limit: schedule.after(schedule.after(start)).saturating_sub(start),
            next_time: schedule.after(now),
            failures: state.failures,
            missing: state.missing,
            error: state.error,
            is_running: state.is_running,
        })
    }

    pub(super) fn begin(&self, schedule: &Schedule, record: &Record) {
        let mut state =
            State { is_active: true, destination: record.destination.clone(), ..State::default() };
        state.show(record);
        *self.state.lock() = state;
        self.schedule.get_or_init(|| (schedule.clone(), record.since));
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        change(&mut self.state.lock())
    }

    pub(super) fn stop(&self) {
        self.state.lock().is_active = false;
        self.stopped.notify_all();
    }

    /// Fails as soon as the node stops.
    pub(super) fn sleep(&self, time: Duration) -> Result<(), String> {
        let mut state = self.state.lock();
        if !time.is_zero() {
            self.stopped.wait_while_for(&mut state, |state| state.is_active, time);
        }
        if state.is_active { Ok(()) } else { Err("the node is stopping".to_owned()) }
    }
}

/// Asks a node for its scheduler's state.
#[derive(Clone, Serialize, Deserialize)]
pub struct StateQuery;

impl Query for StateQuery {
    const NAME: &'static str = "backup-schedule";
    const BLOCKS: bool = false;
    type Source = Status;
    type Reply = State;

    fn answer(&self, status: &Status) -> Result<State, String> {
        let map_version = status.cluster.as_ref().map_or(0, |cluster| cluster.status().metadata.map.version);
        Ok(State { map_version, ..status.state.lock().clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_archive_ends_the_failures_unless_it_is_older_than_they_are() {
        for (time, failures) in [(99, 2), (100, 0), (108, 0)] {
            let mut state = State::default();
            state.note_failure("refused", 100);
            state.note_failure("refused", 105);
            // The next scheduled time has passed meanwhile.
            state.confirm(time, false);
            assert_eq!((state.failures, state.error.is_some()), (failures, failures > 0), "{time}");
        }
    }
}
