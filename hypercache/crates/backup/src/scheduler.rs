//! Runs the backups of `backup.schedule`, on a background thread of every node.
//!
//! A backup is due while no verified archive has begun since the last scheduled time. So a missed or interrupted backup
//! is run later, once, and the cluster metadata needs no record of backups. `turn` decides which node runs the backup.

mod attempt;
mod local;
mod missing;
mod output;
mod record;
mod series;
mod status;
mod turn;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, panic};

use hypercache_base::backoff::Backoff;
use hypercache_cluster::Cluster;
use hypercache_command_script::Scripting;
use hypercache_config::Config;
use hypercache_config::backup::{Backup, Location, Schedule};
use hypercache_store::clock::unix_millis;
use hypercache_system::background;
use hypercache_telemetry::events::backup::ScheduledBackupFailed;
use hypercache_telemetry::{Event, Telemetry};
pub use status::{Report, StateQuery, Status};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::oneshot;

use crate::listing::Receipt;
use crate::scheduler::attempt::Attempt;
use crate::scheduler::record::Record;
use crate::scheduler::series::Peers;
use crate::scheduler::turn::Turn;
use crate::{ReadSettings, Source};

/// How far another node's clock may be ahead, in seconds. An archive with a later time was made before a clock was set
/// back.
const CLOCK_SKEW: u64 = 60;
/// The shortest time between two checks while a backup is due.
const PAUSE_MIN: Duration = Duration::from_millis(100);
/// The longest time between two checks. It also limits how long a clock jump goes unnoticed.
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// How long a failover or a restart may delay a backup before that counts as a failure.
const PATIENCE: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// How long a stopping node waits for an interrupted backup to clean up.
const STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// The parts of the node that the scheduler uses.
pub struct Dependencies {
    pub source: Source,
    pub scripting: Arc<Scripting>,
    pub settings: ReadSettings,
    pub cluster: Option<Arc<Cluster>>,
    pub telemetry: Telemetry,
    pub status: Arc<Status>,
    /// The runtime for captures. A capture holds shard locks, so it must not run at a low priority.
    pub runtime: Handle,
}

/// The scheduler's thread. Dropping it also requests the stop, but does not wait.
pub struct SchedulerThread {
    status: Arc<Status>,
    ended: oneshot::Receiver<()>,
}

impl SchedulerThread {
    /// Starts no thread if there is no schedule.
    pub fn start(config: &Config, node: Dependencies) -> io::Result<Self> {
        let ((end, ended), status) = (oneshot::channel::<()>(), Arc::clone(&node.status));
        if let Backup { schedule: Some(schedule), destination: Some(location), .. } = &config.backup {
            let has_keys = node.source.durability.storage().is_some_and(|storage| storage.loaded_keys() > 0);
            let record = Record::load(config, location, has_keys, unix_seconds());
            status.begin(schedule, &record);
            let scheduler = Scheduler {
                config: config.backup.clone(),
                schedule: schedule.clone(),
                location: location.clone(),
                node_name: config.node.id.clone(),
                source_name: if node.cluster.is_some() { &config.cluster.name } else { &config.node.id }
                    .clone(),
                runtime: tokio::runtime::Builder::new_current_thread().enable_time().build()?,
                node,
                record,
                peers: Peers::default(),
                has_written: false,
                has_only_name: false,
                lost: None,
                checked_at: Instant::now(),
                due_since: None,
                blocked_since: None,
                retry_at: Instant::now(),
            };
            background::spawn("backup", move || {
                scheduler.node.telemetry.clone().scope(|| scheduler.run());
                drop(end);
            })?;
        }
        Ok(Self { status, ended })
    }

    /// Requests the stop immediately. The future waits for the cleanup, unless the destination is stalled.
    pub fn stop(mut self) -> impl Future<Output = ()> {
        self.status.stop();
        let deadline = tokio::time::Instant::now() + STOP_TIMEOUT;
        async move { drop(tokio::time::timeout_at(deadline, &mut self.ended).await) }
    }
}

impl Drop for SchedulerThread {
    fn drop(&mut self) {
        self.status.stop();
    }
}

struct Scheduler {
    config: Backup,
    schedule: Schedule,
    location: Location,
    node_name: String,
    /// The name of the cluster, or of the standalone node.
    source_name: String,
    node: Dependencies,
    /// Waits for other nodes and for pages.
    runtime: Runtime,
    record: Record,
    peers: Peers,
    /// This process has begun a backup.
    has_written: bool,
    /// This node has continued an existing series only because `backup.name` matches, and has not written to it yet.
    has_only_name: bool,
    /// The time of the last archive if that archive has gone missing. Other nodes may still report it.
    lost: Option<u64>,
    /// When `check_archives` last ran.
    checked_at: Instant,
    due_since: Option<Instant>,
    blocked_since: Option<Instant>,
    retry_at: Instant,
}

fn unix_seconds() -> u64 {
    unix_millis() / 1000
}

/// Whether an archive that began at `time` makes a backup at the time `now` unnecessary.
fn is_current(schedule: &Schedule, time: u64, now: u64) -> bool {
    (schedule.at_or_before(now)..=now + CLOCK_SKEW).contains(&time)
}

impl Scheduler {
    fn run(mut self) {
        self.record.save();
        loop {
            let pause = panic::catch_unwind(AssertUnwindSafe(|| self.step())).unwrap_or_else(|_| {
                self.fail_and_back_off("internal error; see the node's log");
                PAUSE_MAX
            });
            self.node.status.update(|state| (state.has_claim, state.is_running) = (false, false));
            if self.node.status.sleep(pause).is_err() {
                self.record.is_stopped = true;
                return self.record.save();
            }
        }
    }

    /// Returns how long to sleep.
    fn step(&mut self) -> Duration {
        if let Ok(cluster) = self.cluster_id() {
            self.review_series(cluster);
        }
        if !self.is_due() {
            self.check_archives();
        }
        if self.is_due() {
            self.due_since.get_or_insert_with(Instant::now);
            match turn::take(self) {
                Turn::Mine(since) => {
                    self.blocked_since = None;
                    Attempt::run(self, since);
                }
                Turn::Wait => self.blocked_since = None,
                Turn::Blocked(reason) => self.note_blocked(&reason),
            }
        }
        if self.is_due() {
            return self
                .due_since
                .map_or(PAUSE_MIN, |since| (since.elapsed() / 8).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        (self.due_since, self.blocked_since) = (None, None);
        self.time_to_next().min(PAUSE_MAX)
    }

    fn is_due(&self) -> bool {
        let confirmed = self.node.status.update(|state| state.confirmed);
        !confirmed.is_some_and(|time| is_current(&self.schedule, time, unix_seconds()))
    }

    fn time_to_next(&self) -> Duration {
        let now = unix_millis();
        Duration::from_millis(self.schedule.after(now / 1000).saturating_mul(1000).saturating_sub(now))
    }

    /// Records a verified archive. `is_confirmed` is whether a running node has written or listed the archive.
    fn learn(&mut self, receipt: &Receipt, is_confirmed: bool) {
        if self.lost == Some(receipt.time) {
            return;
        }
        let horizon = unix_seconds() + CLOCK_SKEW;
        let is_newer = |known: Option<u64>| {
            receipt.time <= horizon && known.is_none_or(|time| time < receipt.time || time > horizon)
        };
        if is_newer(self.record.last.as_ref().map(|last| last.time)) {
            self.record.last = Some(receipt.clone());
            self.record.kept.clear();
            self.publish();
        }
        if is_confirmed && is_newer(self.node.status.update(|state| state.confirmed)) {
            let is_current = is_current(&self.schedule, receipt.time, unix_seconds());
            if self.node.status.update(|state| state.confirm(receipt.time, is_current)) {
                (self.due_since, self.retry_at) = (None, Instant::now());
            }
        }
    }

    fn note_blocked(&mut self, reason: &str) {
        let limit = PATIENCE + BACKOFF.delay(self.node.status.update(|state| state.failures));
        if self.blocked_since.get_or_insert_with(Instant::now).elapsed() > limit {
            self.blocked_since = None;
            self.fail(reason);
        }
    }

    /// Returns the number of consecutive failures.
    fn fail(&self, message: &str) -> u32 {
        ScheduledBackupFailed { destination: &self.location.to_string(), message }.emit();
        self.node.status.update(|state| state.note_failure(message, unix_seconds()))
    }

    fn fail_and_back_off(&mut self, message: &str) {
        self.retry_at = Instant::now() + BACKOFF.delay(self.fail(message)).min(self.time_to_next());
    }

    /// Persists the record, and shows it to other threads and nodes.
    fn publish(&mut self) {
        self.record.save();
        self.node.status.update(|state| state.show(&self.record));
    }

    /// Whether an archive may be in a directory that only another node can read.
    fn is_elsewhere(&self, receipt: &Receipt) -> bool {
        matches!(self.location, Location::Path(_)) && receipt.node != self.node_name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_from_the_future_does_not_suppress_backups() {
        let (schedule, now) = ("1h".parse().unwrap(), 36_000 + 600);
        for (time, expected) in
            [(35_999, false), (36_000, true), (now + CLOCK_SKEW, true), (now + 86_400, false)]
        {
            assert_eq!(is_current(&schedule, time, now), expected, "{time}");
        }
    }
}
