//! A node process.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions};
use serde_json::Value;
use tempfile::TempDir;

use crate::wait::poll;
use crate::{
    Client, Outcome, Process, Request, Response, baseline, emitted, failure_report, hypercache, wait_for,
};

/// The flags that let the kernel choose a node's client ports.
pub const FREE_PORTS: [&str; 4] = ["--resp-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"];

/// A node may load gigabytes before it listens.
const START_TIMEOUT: Duration = Duration::from_secs(300);

/// A temporary directory that several nodes can use in turn.
pub fn temp_dir() -> Arc<TempDir> {
    Arc::new(tempfile::tempdir().unwrap())
}

/// The command of a standalone node on free ports.
pub fn node_command(directory: &Path) -> Command {
    let mut command = hypercache(directory);
    command.args(FREE_PORTS);
    command
}

/// A node that has started. Dropping it kills the process.
pub struct TestNode {
    /// The RESP address.
    pub resp: SocketAddr,
    /// The HTTP address.
    pub http: SocketAddr,
    /// Whether the test has waited for the exit. A node that crashes is not stopped in this sense.
    pub(crate) is_stopped: bool,
    process: Process,
    log_dir: PathBuf,
    directory: Option<Arc<TempDir>>,
}

impl TestNode {
    /// Starts a node with the default configuration, but without persistence.
    pub fn start() -> Self {
        Self::start_with(|_| {})
    }

    /// Starts a node with this configuration file.
    pub fn configured(yaml: &str) -> Self {
        Self::start_with(|command| {
            let file = command.get_current_dir().unwrap().join("node.yaml");
            fs::write(&file, yaml).unwrap();
            command.arg("--config").arg(file);
        })
    }

    /// Starts a node after `change` has added flags or variables.
    pub fn start_with(change: impl FnOnce(&mut Command)) -> Self {
        Self::start_in(&temp_dir(), change)
    }

    /// As `start_with`, in this working directory.
    pub fn start_in(directory: &Arc<TempDir>, change: impl FnOnce(&mut Command)) -> Self {
        let mut command = node_command(directory.path());
        change(&mut command);
        baseline::apply(&mut command);
        let mut node = Self::spawn(&mut command);
        node.directory = Some(Arc::clone(directory));
        node
    }

    /// Starts exactly this command, which may name any build of the server.
    pub fn spawn(command: &mut Command) -> Self {
        Self::try_spawn(command).unwrap_or_else(|errors| panic!("the node did not start: {errors}"))
    }

    /// As `spawn`, but returns the standard error of a node that refuses to start with exit code 1.
    pub fn try_spawn(command: &mut Command) -> Result<Self, String> {
        let mut process = Process::spawn(command);
        let started = poll(START_TIMEOUT, || {
            let (status, errors) = (process.exit_status(), process.stderr());
            if let Some(banner) = parse_banner(&errors) {
                return Some(Ok(banner));
            }
            let status = status?;
            assert!(status.code() == Some(1), "the node ended with {status} while it was starting: {errors}");
            Some(Err(errors))
        });
        let (id, resp, http) = started.expect("the node neither listens nor exits")?;
        process.name = format!("{id} (process {})", process.pid());
        let log_dir = command.get_args().skip_while(|flag| *flag != "--log-dir").nth(1);
        let log_dir = log_dir.map_or_else(|| Path::new("logs").join(id), PathBuf::from);
        let log_dir = command.get_current_dir().expect("a node needs a working directory").join(log_dir);
        Ok(Self { resp, http, is_stopped: false, process, log_dir, directory: None })
    }

    /// The process ID.
    pub fn pid(&self) -> Pid {
        self.process.pid()
    }

    /// Sends a signal.
    #[track_caller]
    pub fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Sends `SIGSTOP`, and waits until all threads have stopped.
    pub fn freeze(&self) {
        self.signal(Signal::STOP);
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        wait_for("the node is frozen", || rustix::process::waitid(WaitId::Pid(self.pid()), options).unwrap());
    }

    /// Resumes a frozen node.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    /// Sends `SIGKILL`, and waits for the exit.
    #[track_caller]
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        self.wait_for_exit();
    }

    /// Sends `SIGTERM`, and asserts a clean exit.
    #[track_caller]
    pub fn stop(&mut self) -> Outcome {
        self.signal(Signal::TERM);
        let status = self.wait_for_exit();
        assert!(status.success(), "{} stopped with {status}", self.process.name);
        Outcome { code: status.code(), stdout: self.process.stdout(), stderr: self.stderr() }
    }

    /// Waits until the process has exited.
    #[track_caller]
    pub fn wait_for_exit(&mut self) -> ExitStatus {
        self.is_stopped = true;
        self.process.wait_for_exit()
    }

    /// The exit status, if the process has exited.
    pub fn exit_status(&self) -> Option<ExitStatus> {
        self.process.exit_status()
    }

    /// A new RESP connection.
    pub fn client(&self) -> Client {
        Client::connect(self.resp)
    }

    /// Runs [`Client::query`] on a new connection.
    pub fn query(&self, commands: &str) -> String {
        self.client().query(commands)
    }

    /// Begins an HTTP request.
    pub fn request(&self, method: &str, path: &str) -> Request {
        Request::new(self.http, method, path)
    }

    /// Sends a `GET` request.
    #[track_caller]
    pub fn get(&self, path: &str) -> Response {
        self.request("GET", path).send()
    }

    /// Sends a `POST` request without a body.
    #[track_caller]
    pub fn post(&self, path: &str) -> Response {
        self.request("POST", path).send()
    }

    /// The metrics page.
    #[track_caller]
    pub fn metrics(&self) -> String {
        self.get("/metrics").success().text()
    }

    /// Runs a subcommand with this node's `--url`.
    pub fn cli(&self, arguments: &[&str]) -> Outcome {
        Outcome::of(
            hypercache(temp_dir().path()).args(arguments).args(["--url", &format!("http://{}", self.http)]),
        )
    }

    /// The standard error so far.
    pub fn stderr(&self) -> String {
        self.process.stderr()
    }

    /// The file of a log stream: `node`, `command` or `audit`.
    pub fn log(&self, stream: &str) -> PathBuf {
        self.log_dir.join(format!("{stream}.ndjson"))
    }

    /// The complete lines of a log stream so far. Each must be JSON.
    pub fn lines(&self, stream: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.log(stream)).unwrap_or_default();
        let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        complete
            .map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}")))
            .collect()
    }

    /// The `event.action` of each line in the node and audit logs so far.
    pub fn events(&self) -> Vec<String> {
        let lines = ["node", "audit"].into_iter().flat_map(|stream| self.lines(stream));
        lines.filter_map(|line| line["event.action"].as_str().map(str::to_owned)).collect()
    }

    /// Waits for an event in the node or audit log, and returns its first line.
    #[track_caller]
    pub fn wait_for_event(&self, action: &str) -> Value {
        wait_for(&format!("{action} is logged"), || {
            let mut lines = ["node", "audit"].into_iter().flat_map(|stream| self.lines(stream));
            lines.find(|line| line["event.action"] == action)
        })
    }

    /// Resident memory in bytes. Linux only.
    pub fn resident_bytes(&self) -> u64 {
        self.memory_bytes("VmRSS:")
    }

    /// The part of resident memory that is code, in bytes. Linux only.
    pub fn code_bytes(&self) -> u64 {
        self.memory_bytes("RssFile:")
    }

    /// Peak resident memory in bytes. Linux only.
    pub fn resident_bytes_max(&self) -> u64 {
        self.memory_bytes("VmHWM:")
    }

    fn memory_bytes(&self, name: &str) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.pid())).unwrap();
        let line = status.lines().find(|line| line.starts_with(name)).unwrap();
        line.split_whitespace().nth(1).unwrap().parse::<u64>().unwrap() * 1024
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            emitted::record(self);
        }
        // The standard output has the log lines of this process alone, whereas restarts share the log file.
        if self.process.stdout().is_empty() {
            failure_report::add(&format!("log of {}", self.process.name), &self.log("node"));
        }
    }
}

/// The node ID and the RESP and HTTP addresses, once their line is complete.
fn parse_banner(stderr: &str) -> Option<(String, SocketAddr, SocketAddr)> {
    let (before, after) = stderr.split_once(": RESP on ")?;
    let (resp, http) = after.split_once('\n')?.0.split_once(", HTTP on ")?;
    Some((before.rsplit(' ').next()?.to_owned(), resp.parse().ok()?, http.parse().ok()?))
}
