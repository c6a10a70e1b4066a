//! The RDB file that `SAVE`, `BGSAVE` and `SHUTDOWN SAVE` write on a node that is started like `redis-server`.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use hypercache_store::clock::unix_millis;
use hypercache_telemetry::events::config::ConfigWarned;
use hypercache_telemetry::events::persistence::SnapshotFailed;
use hypercache_telemetry::{Event, nanoseconds};
use parking_lot::{Condvar, Mutex};

use crate::NodeState;

/// Writes the file. A higher crate implements it, because the next start must recognize the file.
pub trait RdbWriter: Send + Sync {
    /// The absolute path of the file.
    fn path(&self) -> &Path;

    /// Replaces the file, and takes a snapshot of the persistent stores. Gives up when `is_cancelled` is set.
    fn save(&self, node: &NodeState, is_cancelled: &AtomicBool) -> Result<Skipped, String>;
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

/// The saves since the start.
#[derive(Debug, Clone, Default)]
pub struct Status {
    pub running_since: Option<Instant>,
    /// When the file was last replaced, in Unix seconds.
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
    /// The node's change counter when the last file was begun.
    changes: u64,
}

/// Runs one save at a time, and records the results.
pub struct RdbFile {
    node: Weak<NodeState>,
    writer: Box<dyn RdbWriter>,
    status: Mutex<Status>,
    ended: Condvar,
    is_cancelled: AtomicBool,
    saves_at_stop: AtomicBool,
    stop_error: Mutex<Option<String>>,
}

impl RdbFile {
    /// Makes the save commands of a node use `writer`.
    pub fn install(node: &Arc<NodeState>, writer: Box<dyn RdbWriter>) {
        node.rdb_file.get_or_init(|| {
            Arc::new(Self {
                node: Arc::downgrade(node),
                writer,
                status: Mutex::default(),
                ended: Condvar::new(),
                is_cancelled: AtomicBool::new(false),
                saves_at_stop: AtomicBool::new(false),
                stop_error: Mutex::default(),
            })
        });
    }

    /// The value of `dir`.
    pub(crate) fn directory(&self) -> String {
        self.writer.path().parent().unwrap_or(Path::new("/")).display().to_string()
    }

    /// The value of `dbfilename`.
    pub(crate) fn name(&self) -> String {
        self.writer.path().file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(crate) fn status(&self) -> Status {
        self.status.lock().clone()
    }

    /// The changes that the file may lack.
    pub(crate) fn unsaved_changes(&self) -> u64 {
        let saved = self.status.lock().changes;
        self.changes().saturating_sub(saved)
    }

    fn changes(&self) -> u64 {
        self.node.upgrade().map_or(0, |node| node.telemetry.meters().sums().changes)
    }

    /// Reports a save as in progress. Returns none if one already is.
    pub(crate) fn begin(self: &Arc<Self>) -> Option<Save> {
        let mut status = self.status.lock();
        if status.running_since.is_some() {
            return None;
        }
        status.running_since = Some(Instant::now());
        Some(Save(Arc::clone(self)))
    }

    /// Cancels a running save, and begins another.
    fn interrupt(self: &Arc<Self>) -> Save {
        let mut status = self.status.lock();
        while status.running_since.is_some() {
            self.is_cancelled.store(true, Relaxed);
            self.ended.wait(&mut status);
        }
        self.is_cancelled.store(false, Relaxed);
        status.running_since = Some(Instant::now());
        Save(Arc::clone(self))
    }

    /// The save of `SHUTDOWN SAVE`. Skipped keys are an error unless the node persists them itself.
    pub(crate) fn save_before_stop(self: &Arc<Self>, is_persistent: bool) -> Result<(), String> {
        let skipped = self.interrupt().write()?;
        skipped.message(self.writer.path(), true).filter(|_| !is_persistent).map_or(Ok(()), Err)
    }

    /// Makes `stop` bring the file up to date.
    pub(crate) fn save_at_stop(&self) {
        self.saves_at_stop.store(true, Relaxed);
    }

    /// Cancels a running save. After `SHUTDOWN SAVE`, saves again if clients have written since. Call this when no
    /// client is connected.
    pub fn stop(self: &Arc<Self>) {
        let save = self.interrupt();
        let is_outdated = self.unsaved_changes() > 0 || self.status().saves == 0;
        if self.saves_at_stop.load(Relaxed) && is_outdated {
            let error = save.write().err();
            *self.stop_error.lock() = error;
        }
    }

    /// Why `stop` could not write the file.
    pub fn stop_error(&self) -> Option<String> {
        self.stop_error.lock().clone()
    }
}

/// The right to write the file. The save is in progress until this is dropped.
pub(crate) struct Save(Arc<RdbFile>);

impl Save {
    /// Fails unless the file has all the data. The error is logged.
    pub(crate) fn run(self) -> Result<(), String> {
        self.write()?.message(self.0.writer.path(), true).map_or(Ok(()), Err)
    }

    fn write(&self) -> Result<Skipped, String> {
        let file = &self.0;
        let node = file.node.upgrade().ok_or("the node has stopped")?;
        let (path, began, changes) = (file.writer.path(), Instant::now(), file.changes());
        let save = AssertUnwindSafe(|| file.writer.save(&node, &file.is_cancelled));
        let outcome = node.telemetry.scope(|| catch_unwind(save));
        let outcome = outcome.unwrap_or_else(|_| Err("internal error; see the node's log".to_owned()));
        let outcome = outcome.map_err(|error| format!("cannot save {}: {error}", path.display()));
        let error = outcome.as_ref().map_or_else(|error| Some(error.clone()), |it| it.message(path, false));
        if let Some(message) = error.as_deref().filter(|_| !file.is_cancelled.load(Relaxed)) {
            let store = node.registry.get(0).map(|store| store.name()).unwrap_or_default();
            let duration_ns = nanoseconds(began.elapsed());
            node.telemetry.scope(|| match outcome {
                Ok(_) => ConfigWarned { name: "dbfilename", message }.emit(),
                Err(_) => SnapshotFailed { store: &store, reason: "command", message, duration_ns }.emit(),
            });
        }
        let mut status = file.status.lock();
        if let Ok(skipped) = &outcome {
            (status.saved_at, status.changes) = (Some(unix_millis() / 1000), changes);
            (status.saves, status.skipped) = (status.saves + 1, skipped.count);
        }
        status.consecutive_failures = if error.is_some() { status.consecutive_failures + 1 } else { 0 };
        (status.took, status.error) = (Some(began.elapsed()), error);
        outcome
    }
}

impl Drop for Save {
    fn drop(&mut self) {
        self.0.status.lock().running_since = None;
        self.0.ended.notify_all();
    }
}
