//! The RDB file of a node that is started like `redis-server`, and when it is written: on request, at save points,
//! after `FLUSHALL` and at a stop.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hypercache_config::SavePoints;
use hypercache_persistence::Reason;
use hypercache_persistence::durability::ShutdownSnapshots;
use hypercache_telemetry::events::persistence::SnapshotFailed;
use hypercache_telemetry::{Event, nanoseconds};
use parking_lot::Mutex;

use crate::NodeState;

/// The delay after a failed save, as in Redis.
const RETRY: Duration = Duration::from_secs(5);

/// Writes the file. A higher crate implements it, because the next start must recognize the file.
pub trait RdbWriter: Send + Sync {
    /// The absolute path of the file.
    fn path(&self) -> &Path;

    /// Takes charge of Redis's files, once the node has loaded its data. Returns when the file was last saved
    /// completely, in Unix seconds, and how many changes it lacks.
    fn start(&self, node: &NodeState) -> (Option<u64>, u64);

    /// Replaces the file, and takes the node's own snapshots.
    fn save(
        &self,
        node: &NodeState,
        reason: Reason,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Saved, String>;
}

/// A file that has replaced the previous one.
pub struct Saved {
    pub skipped: Skipped,
    /// As from `RdbWriter::start`.
    pub saved_at: Option<u64>,
    /// When it was written. The node's own snapshots begin later, so none is due before the next file.
    pub written: Instant,
}

/// The keys and function libraries that a file lacks, because Redis cannot load them.
#[derive(Debug, Default)]
pub struct Skipped {
    pub count: u64,
    /// For each reason, the first item that it applies to.
    examples: Vec<(&'static str, String)>,
}

impl Skipped {
    pub fn add(&mut self, reason: &'static str, describe: impl FnOnce() -> String) {
        self.count += 1;
        if self.examples.iter().all(|(known, _)| *known != reason) {
            self.examples.push((reason, describe()));
        }
    }

    /// The error message, if any items were skipped. `names_keys` must be false for logs and `INFO`.
    fn message(&self, path: &Path, names_keys: bool) -> Option<String> {
        let reasons = Vec::from_iter(self.examples.iter().map(|(reason, example)| {
            if names_keys { format!("{example}: {reason}") } else { (*reason).to_owned() }
        }));
        let (path, count, reasons) = (path.display(), self.count, reasons.join("; "));
        (count > 0)
            .then(|| format!("{path} was written without {count} items that Redis cannot load: {reasons}"))
    }
}

/// The file, and the saves since the start.
#[derive(Debug, Clone, Default)]
pub struct Status {
    pub running_since: Option<Instant>,
    /// When the file was last replaced by a complete one, in Unix seconds.
    pub saved_at: Option<u64>,
    /// How often the file was replaced.
    pub saves: u64,
    /// The items that the file lacks.
    pub skipped: u64,
    /// The duration of the last attempt.
    pub took: Option<Duration>,
    /// Why the last attempt wrote no file, or an incomplete one.
    pub error: Option<String>,
    pub consecutive_failures: u64,
    /// The node's change counter when the last file was begun, or at the start.
    changes: u64,
    /// The changes that the file already lacked at the start.
    earlier_changes: u64,
    /// When the last file was written, or the node was built.
    written: Option<Instant>,
    /// When an attempt last wrote no file.
    failed: Option<Instant>,
    /// Whether the file is to be replaced without waiting for a save point.
    is_overdue: bool,
    /// The saves that run or wait for their turn.
    pending: usize,
    /// Whether one of them is a client's.
    is_requested: bool,
}

/// Runs one save at a time, and records the results.
pub struct RdbFile {
    node: Weak<NodeState>,
    writer: Box<dyn RdbWriter>,
    status: Mutex<Status>,
    turn: Mutex<()>,
    /// An increment cancels the pending saves.
    interruptions: AtomicU64,
    saves_at_stop: AtomicBool,
    stop_error: Mutex<Option<String>>,
}

/// The rules of `save`. A cluster member has only a part of the data, so it writes the file only on request.
fn save_points(node: &NodeState) -> Option<SavePoints> {
    let points = node.registry.get(0)?.rules().persistence.save();
    (!points.0.is_empty() && node.cluster.is_none() && !node.registry.following.is_loading())
        .then_some(points)
}

/// The node's change counter.
pub fn changes(node: &NodeState) -> u64 {
    node.telemetry.meters().sums().changes
}

impl RdbFile {
    /// Makes a node keep the file of `writer`.
    pub fn install(node: &Arc<NodeState>, writer: Box<dyn RdbWriter>) {
        node.rdb_file.get_or_init(|| {
            Arc::new(Self {
                node: Arc::downgrade(node),
                writer,
                status: Mutex::new(Status { written: Some(Instant::now()), ..Status::default() }),
                turn: Mutex::default(),
                interruptions: AtomicU64::new(0),
                saves_at_stop: AtomicBool::new(false),
                stop_error: Mutex::default(),
            })
        });
    }

    /// Call it once, when the data is loaded.
    pub fn start(&self, node: &NodeState) {
        let _turn = self.turn.lock();
        let ((saved_at, lacking), changes) = (self.writer.start(node), changes(node));
        let mut status = self.status.lock();
        (status.saved_at, status.changes) = (saved_at, changes);
        (status.earlier_changes, status.is_overdue) = (lacking, lacking > 0);
    }

    /// The value of `dir`.
    pub(crate) fn directory(&self) -> String {
        self.writer.path().parent().unwrap_or(Path::new("/")).display().to_string()
    }

    /// The value of `dbfilename`.
    pub(crate) fn name(&self) -> String {
        self.writer.path().file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// The changes that the file may lack.
    pub(crate) fn unsaved_changes(&self) -> u64 {
        let Status { changes: saved, earlier_changes, .. } = self.status();
        self.node.upgrade().map_or(0, |node| changes(&node)).saturating_sub(saved) + earlier_changes
    }

    /// Reports a save as in progress.
    fn begin(self: &Arc<Self>, status: &mut Status, reason: Reason) -> Save {
        status.pending += 1;
        status.running_since.get_or_insert_with(Instant::now);
        Save { file: Arc::clone(self), reason, interruptions: self.interruptions.load(Relaxed) }
    }

    /// Begins a client's save, which follows any other kind. Returns none if a client's save is in progress.
    pub(crate) fn request(self: &Arc<Self>) -> Option<Save> {
        let mut status = self.status.lock();
        (!std::mem::replace(&mut status.is_requested, true)).then(|| self.begin(&mut status, Reason::Command))
    }

    /// Cancels the pending saves, and begins another.
    fn interrupt(self: &Arc<Self>, reason: Reason) -> Save {
        let mut status = self.status.lock();
        self.interruptions.fetch_add(1, Relaxed);
        self.begin(&mut status, reason)
    }

    /// Begins a save in the background if a save point is reached. Call it once per second.
    pub fn save_if_due(self: &Arc<Self>, node: &NodeState) {
        let Some(points) = save_points(node) else { return };
        let changes = self.unsaved_changes();
        let mut status = self.status.lock();
        let is_due =
            status.is_overdue || status.written.is_some_and(|at| points.is_met(at.elapsed(), changes));
        if is_due && status.pending == 0 && status.failed.is_none_or(|at| at.elapsed() >= RETRY) {
            let save = self.begin(&mut status, Reason::Interval);
            drop(status);
            // The next call tries again.
            drop(save.spawn());
        }
    }

    /// As in Redis, `FLUSHALL` replaces the file if there are save points. Blocks the thread.
    pub fn save_flush(self: &Arc<Self>, node: &NodeState) {
        if save_points(node).is_some() {
            // The error is logged, and the save is retried.
            drop(self.interrupt(Reason::Flush).write());
        }
    }

    /// The save of `SHUTDOWN SAVE`. Skipped keys are no error, because the node's own snapshots have them.
    pub(crate) fn save_before_stop(self: &Arc<Self>) -> Result<(), String> {
        self.interrupt(Reason::Stop).write().map(drop)
    }

    /// Makes `stop` bring the file up to date, even without save points.
    pub(crate) fn save_at_stop(&self) {
        self.saves_at_stop.store(true, Relaxed);
    }

    /// Cancels the pending saves, and writes the last file. Call this when no client is connected.
    pub fn stop(self: &Arc<Self>, node: &NodeState) {
        let save = self.interrupt(Reason::Stop);
        drop(self.turn.lock());
        let is_wanted = if self.saves_at_stop.load(Relaxed) {
            let status = self.status();
            self.unsaved_changes() > 0 || status.saves == 0 || status.failed.is_some()
        } else {
            save_points(node).is_some() && node.durability.ending() != ShutdownSnapshots::Nothing
        };
        if is_wanted {
            *self.stop_error.lock() = save.write().err();
        }
    }

    /// Why `stop` could not write the file.
    pub fn stop_error(&self) -> Option<String> {
        self.stop_error.lock().clone()
    }
}

/// A save, which is in progress until this is dropped.
pub(crate) struct Save {
    file: Arc<RdbFile>,
    reason: Reason,
    /// The file's counter when the save began.
    interruptions: u64,
}

impl Save {
    /// Fails unless the file has all the data. The error is logged.
    pub(crate) fn run(self) -> Result<(), String> {
        self.write()?.message(self.file.writer.path(), true).map_or(Ok(()), Err)
    }

    /// Runs in the background. `INFO` and the log report the result.
    pub(crate) fn spawn(self) -> std::io::Result<()> {
        std::thread::Builder::new().name("save".to_owned()).spawn(|| drop(self.run())).map(drop)
    }

    fn write(&self) -> Result<Skipped, String> {
        let (file, reason) = (&self.file, self.reason);
        let _turn = file.turn.lock();
        let node = file.node.upgrade().ok_or("the node has stopped")?;
        let is_cancelled = || file.interruptions.load(Relaxed) != self.interruptions;
        let (path, began, changes) = (file.writer.path(), Instant::now(), changes(&node));
        let save = AssertUnwindSafe(|| file.writer.save(&node, reason, &is_cancelled));
        let outcome = node.telemetry.scope(|| catch_unwind(save));
        let outcome = outcome.unwrap_or_else(|_| Err("internal error; see the node's log".to_owned()));
        let outcome = outcome.map_err(|error| format!("cannot save {}: {error}", path.display()));
        let error = match &outcome {
            Ok(saved) => saved.skipped.message(path, false),
            Err(error) if is_cancelled() => return Err(error.clone()),
            Err(error) => Some(error.clone()),
        };
        if let Some(message) = &error {
            let store = node.registry.get(0).map(|store| store.name()).unwrap_or_default();
            let (reason, duration_ns) = (reason.word(), nanoseconds(began.elapsed()));
            node.telemetry.scope(|| SnapshotFailed { store: &store, reason, message, duration_ns }.emit());
        }
        let mut status = file.status.lock();
        if let Ok(saved) = &outcome {
            (status.saved_at, status.written) = (saved.saved_at, Some(saved.written));
            (status.changes, status.earlier_changes) = (changes, 0);
            (status.saves, status.skipped) = (status.saves + 1, saved.skipped.count);
        }
        status.failed = outcome.is_err().then(Instant::now);
        status.is_overdue = outcome.is_err() && (status.is_overdue || reason == Reason::Flush);
        status.consecutive_failures = if error.is_some() { status.consecutive_failures + 1 } else { 0 };
        (status.took, status.error) = (Some(began.elapsed()), error);
        outcome.map(|saved| saved.skipped)
    }
}

impl Drop for Save {
    fn drop(&mut self) {
        let mut status = self.file.status.lock();
        status.pending -= 1;
        status.is_requested &= self.reason != Reason::Command;
        status.running_since = status.running_since.filter(|_| status.pending > 0);
    }
}
