//! Child processes whose output goes to files.

use std::env;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal};
use tempfile::NamedTempFile;

use crate::wait::{TIMEOUT, poll};
use crate::{failure_report, wait_for};

/// A child process. Dropping it kills the process.
pub struct Process {
    pub(crate) name: String,

    child: Mutex<Child>,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    /// Starts a command, and redirects its output to files.
    pub fn spawn(command: &mut Command) -> Self {
        let [stdout, stderr] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        command.stdin(Stdio::null()).stdout(stdout.reopen().unwrap()).stderr(stderr.reopen().unwrap());
        let program = command.get_program().display().to_string();
        let child = command.spawn().unwrap_or_else(|error| panic!("cannot run {program}: {error}"));
        let name = format!("{program} (process {})", child.id());
        Self { name, child: Mutex::new(child), stdout, stderr }
    }

    /// The process ID.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.child.lock())
    }

    /// Sends a signal. Fails if the process has exited, because its ID may have been reused.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        let mut child = self.child.lock();
        assert_eq!(child.try_wait().unwrap(), None, "{} has already exited", self.name);
        rustix::process::kill_process(Pid::from_child(&child), signal).unwrap();
    }

    /// The exit status, if the process has exited.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.child.lock().try_wait().unwrap()
    }

    /// Waits until the process has exited.
    #[track_caller]
    pub fn wait_for_exit(&self) -> ExitStatus {
        wait_for(&format!("{} has exited", self.name), || self.exit_status())
    }

    /// The standard output so far.
    pub fn stdout(&self) -> String {
        read(self.stdout.path())
    }

    /// The standard error so far.
    pub fn stderr(&self) -> String {
        read(self.stderr.path())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let state =
            self.exit_status().map_or_else(|| "still running".to_owned(), |status| status.to_string());
        drop(self.child.get_mut().kill());
        drop(self.child.get_mut().wait());
        failure_report::add(&format!("stderr of {}, {state}", self.name), self.stderr.path());
        failure_report::add(&format!("stdout of {}", self.name), self.stdout.path());
    }
}

fn read(file: &Path) -> String {
    String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned()
}

/// The result of a command that has exited.
#[derive(Debug)]
pub struct Outcome {
    /// The exit code; `None` after a signal.
    pub code: Option<i32>,
    /// The standard output.
    pub stdout: String,
    /// The standard error.
    pub stderr: String,
}

impl Outcome {
    /// Runs a command. Fails if it hangs.
    pub fn of(command: &mut Command) -> Self {
        let process = Process::spawn(command);
        let Some(status) = poll(3 * TIMEOUT, || process.exit_status()) else {
            panic!("{command:?} did not exit")
        };
        Self { code: status.code(), stdout: process.stdout(), stderr: process.stderr() }
    }

    /// Whether the exit code is 0.
    pub fn is_success(&self) -> bool {
        self.code == Some(0)
    }

    /// The standard output, followed by the standard error.
    pub fn text(&self) -> String {
        format!("{}{}", self.stdout, self.stderr)
    }

    /// Asserts success, and returns the standard output.
    #[track_caller]
    pub fn success(self) -> String {
        assert!(self.is_success(), "exit code {:?}: {}", self.code, self.text());
        self.stdout
    }

    /// Asserts failure, and returns the standard error.
    #[track_caller]
    pub fn failure(self) -> String {
        assert!(!self.is_success(), "the command succeeded: {}", self.text());
        self.stderr
    }
}

/// Runs the calling test alone in a new process. For tests of process-wide state.
pub fn in_own_process(test: impl FnOnce()) {
    const MARKER: &str = "TEST_IN_OWN_PROCESS";
    if env::var_os(MARKER).is_some() {
        return test();
    }
    // The test runner names each thread after its test.
    let thread = std::thread::current();
    let mut command = Command::new(env::current_exe().unwrap());
    command.args([thread.name().unwrap(), "--exact", "--include-ignored"]).env(MARKER, "1");
    let output = Outcome::of(&mut command).success();
    assert!(output.contains(" 1 passed;"), "{output}");
}
