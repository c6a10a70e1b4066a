//! The state of the running script, through which other threads inspect and kill it.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use hypercache_base::budget;
use hypercache_command::spec::Flags;
use hypercache_command::{Outcome, ReplyError};
use hypercache_config::RedisVersion;
use hypercache_config::setting::Slot;
use hypercache_resp::{Args, OwnedArgs};
use hypercache_store::Registry;
use hypercache_store::script_gate::Overdue;
use hypercache_telemetry::events::script::ScriptOverdue;
use hypercache_telemetry::{Event, nanoseconds};
use parking_lot::{Mutex, MutexGuard};

use crate::fault::Fault;

/// How long a library may take to load.
const LOAD_TIME_MAX: Duration = Duration::from_millis(500);

/// A running script or function.
#[derive(Debug, Clone)]
pub struct Run {
    /// Whether it is a script or a function.
    pub kind: Overdue,
    /// The script's digest, or the function's name.
    pub name: String,
    /// The command that started it.
    pub command: OwnedArgs,
    /// Its start time.
    pub began: Instant,
    /// How long it may run on this thread, or `None` for no limit. After that it is deferred to the script
    /// thread, unless it has already had side effects.
    pub time_slice: Option<Duration>,
}

enum Activity {
    Idle,
    Loading(Instant),
    Running,
}

struct Now {
    activity: Activity,
    /// The current or the last run. The next run reuses its buffers.
    run: Run,
    /// The node has closed its connections, so a script that starts now is killed before it writes.
    is_closed: bool,
}

/// Tracks the script that the node is running, if any.
pub struct Running {
    /// The Redis version that scripts see.
    pub version: RedisVersion,
    registry: Arc<Registry>,
    now: Mutex<Now>,
    killed: AtomicBool,
    /// The script may have changed data.
    written: AtomicBool,
    /// The script has called a command that is not read-only.
    acted: AtomicBool,
    defer: AtomicBool,
}

impl Running {
    /// Starts idle.
    pub fn new(registry: Arc<Registry>, version: RedisVersion) -> Self {
        let run = Run {
            kind: Overdue::Script,
            name: String::new(),
            command: OwnedArgs::default(),
            began: Instant::now(),
            time_slice: None,
        };
        Self {
            version,
            registry,
            now: Mutex::new(Now { activity: Activity::Idle, run, is_closed: false }),
            killed: AtomicBool::new(false),
            written: AtomicBool::new(false),
            acted: AtomicBool::new(false),
            defer: AtomicBool::new(false),
        }
    }

    /// Records the start of a script that `command` called. `name` is its digest or function name. The run
    /// ends when the returned guard is dropped.
    pub fn begin(
        &self,
        (kind, name): (Overdue, &str),
        command: Args<'_>,
        (began, time_slice): (Instant, Option<Duration>),
    ) -> Ending<'_> {
        let mut now = self.now.lock();
        let run = &mut now.run;
        (run.kind, run.began, run.time_slice) = (kind, began, time_slice);
        run.name.clear();
        run.name.push_str(name);
        run.command.clear();
        run.command.extend(command);
        self.killed.store(now.is_closed, Relaxed);
        self.enter(now, Activity::Running)
    }

    /// Records the start of a library load.
    pub fn begin_load(&self) -> Ending<'_> {
        let now = self.now.lock();
        self.killed.store(false, Relaxed);
        self.enter(now, Activity::Loading(Instant::now()))
    }

    fn enter(&self, mut now: MutexGuard<'_, Now>, activity: Activity) -> Ending<'_> {
        self.written.store(false, Relaxed);
        self.acted.store(false, Relaxed);
        self.defer.store(false, Relaxed);
        now.activity = activity;
        Ending { running: self }
    }

    /// Aborts the script at its next check, so that it runs again on the script thread. It must not have had
    /// side effects yet.
    pub fn defer(&self) {
        self.defer.store(true, Relaxed);
    }

    /// Records that the script is about to run a command with these flags. Once it may have written, `kill`
    /// refuses to stop it. Fails if it has been killed since its last `poll`.
    pub fn note_command(&self, flags: Flags) -> Result<(), Fault> {
        if flags.has(Flags::READONLY) {
            return Ok(());
        }
        self.acted.store(true, Relaxed);
        if flags.has(Flags::WRITE) && !self.has_written() {
            // The lock orders the first write and a kill, so that only one of them happens.
            let _now = self.now.lock();
            if self.killed.load(Relaxed) {
                return Err(Fault::Killed);
            }
            self.written.store(true, Relaxed);
        }
        Ok(())
    }

    /// Whether the script may have changed data.
    pub fn has_written(&self) -> bool {
        self.written.load(Relaxed)
    }

    /// The running script, if there is one.
    pub fn current(&self) -> Option<Run> {
        let now = self.now.lock();
        matches!(now.activity, Activity::Running).then(|| now.run.clone())
    }

    /// Called periodically while Lua code runs. An error aborts that code.
    pub fn poll(&self) -> Result<(), Fault> {
        if self.killed.load(Relaxed) {
            return Err(Fault::Killed);
        }
        if self.defer.load(Relaxed) {
            return Err(Fault::PutOff);
        }
        let now = self.now.lock();
        match &now.activity {
            Activity::Idle => {}
            Activity::Loading(began) if began.elapsed() > LOAD_TIME_MAX => return Err(Fault::LoadTimeout),
            Activity::Loading(_) => {}
            Activity::Running => {
                let run = &now.run;
                let took = run.began.elapsed();
                let threshold = self.registry.settings.get(const { Slot::of("scripts.busy_after") });
                if run.time_slice.is_some_and(|time_slice| took >= time_slice) && !self.acted.load(Relaxed) {
                    self.defer();
                    return Err(Fault::PutOff);
                }
                let gate = &self.registry.script_gate;
                if threshold > 0 && took >= Duration::from_millis(threshold) && gate.overdue().is_none() {
                    gate.set_overdue(Some(run.kind));
                    ScriptOverdue { script: &run.name, duration_ns: nanoseconds(took) }.emit();
                }
            }
        }
        Ok(())
    }

    /// Implements `SCRIPT KILL` and `FUNCTION KILL`.
    pub fn kill(&self, kind: Overdue) -> Outcome {
        let now = self.now.lock();
        if !matches!(now.activity, Activity::Running) {
            return Err(NOT_BUSY);
        }
        if self.has_written() {
            return Err(UNKILLABLE);
        }
        if now.run.kind != kind {
            return Err(ReplyError::busy(now.run.kind));
        }
        self.killed.store(true, Relaxed);
        Ok(())
    }

    /// How long the current script has run, if there is one.
    pub fn elapsed(&self) -> Option<Duration> {
        let now = self.now.lock();
        matches!(now.activity, Activity::Running).then(|| now.run.began.elapsed())
    }

    /// Kills a script that has run for longer than `limit`. If it has written, returns its name and start time
    /// instead.
    pub fn kill_after(&self, limit: Duration) -> Option<(String, Instant)> {
        let now = self.now.lock();
        if !matches!(now.activity, Activity::Running) || now.run.began.elapsed() <= limit {
            return None;
        }
        if self.has_written() {
            return Some((now.run.name.clone(), now.run.began));
        }
        self.killed.store(true, Relaxed);
        None
    }

    /// Kills every script that starts from now on.
    pub fn close(&self) {
        self.now.lock().is_closed = true;
    }
}

/// A guard that ends a run or a library load when it is dropped.
pub struct Ending<'a> {
    running: &'a Running,
}

impl Ending<'_> {
    /// Whether the script was aborted in order to run again on the script thread.
    pub fn is_deferred(&self) -> bool {
        self.running.defer.load(Relaxed)
    }
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        let mut now = self.running.now.lock();
        now.activity = Activity::Idle;
        if now.run.command.view().extent() >= budget::BYTES_MIN {
            now.run.command = OwnedArgs::default();
        }
        drop(now);
        self.running.registry.script_gate.set_overdue(None);
    }
}

const NOT_BUSY: ReplyError = ReplyError::new("NOTBUSY", "No scripts in execution right now.");
const UNKILLABLE: ReplyError = ReplyError::new(
    "UNKILLABLE",
    "Sorry the script already executed write commands against the dataset. You can either wait the script termination \
     or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_bench::scripting;

    fn begin(running: &Running) -> Ending<'_> {
        running.begin((Overdue::Script, "script"), OwnedArgs::default().view(), (Instant::now(), None))
    }

    #[test]
    fn a_script_is_either_killed_or_writes() {
        let scripting = scripting();
        let running = &scripting.running;
        let run = begin(running);
        assert!(running.kill(Overdue::Script).is_ok());
        assert_eq!(running.note_command(Flags::WRITE), Err(Fault::Killed));
        drop(run);

        let _run = begin(running);
        assert_eq!(running.note_command(Flags::WRITE), Ok(()));
        assert_eq!(running.kill(Overdue::Script).err(), Some(UNKILLABLE));
        assert_eq!(running.poll(), Ok(()));
    }

    #[test]
    fn closing_kills_only_later_scripts() {
        let scripting = scripting();
        let running = &scripting.running;
        let run = begin(running);
        running.close();
        assert_eq!(running.note_command(Flags::WRITE), Ok(()));
        drop(run);

        let run = begin(running);
        assert_eq!(running.note_command(Flags::WRITE), Err(Fault::Killed));
        drop(run);

        let _load = running.begin_load();
        assert_ne!(running.poll(), Err(Fault::Killed));
    }
}
