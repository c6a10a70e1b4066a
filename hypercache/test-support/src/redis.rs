//! A real Redis or Valkey server.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::{Client, Port, Process, temp_dir, wait_until, wire};

/// These make a server expire keys and start a full sync promptly, and never delay a write to its AOF.
const PROMPT: [&str; 6] = ["--appendfsync", "no", "--hz", "100", "--repl-diskless-sync-delay", "0"];

/// A server and its version.
#[derive(Debug, Clone, Copy)]
pub struct RedisKind {
    /// The character that stands for it in test data.
    pub mark: char,
    variable: &'static str,
    program: &'static str,
    version: &'static str,
}

/// Redis 7.0, for tests in a module `against_redis`.
pub const REDIS_7: RedisKind =
    RedisKind { mark: '7', variable: "REDIS_SERVER", program: "redis-server", version: "7.0" };
/// Redis 8.8, for tests in a module `against_redis_8`.
pub const REDIS_8: RedisKind =
    RedisKind { mark: '8', variable: "REDIS8_SERVER", program: "redis-server-8.8", version: "8.8" };
/// Valkey 9.1, for tests in a module `against_valkey`.
pub const VALKEY: RedisKind =
    RedisKind { mark: 'v', variable: "VALKEY_SERVER", program: "valkey-server", version: "9.1" };

impl RedisKind {
    /// The program without arguments. Any other version fails the test, because replies differ between versions.
    pub fn command(self) -> Command {
        let program = std::env::var(self.variable).unwrap_or_else(|_| self.program.to_owned());
        let output = Command::new(&program).arg("--version").output();
        let found = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
        assert!(
            found.as_ref().is_ok_and(|found| found.contains(&format!(" v={}.", self.version))),
            "this test needs version {} of {program}: set {} to its path\n{found:?}",
            self.version,
            self.variable
        );
        Command::new(program)
    }
}

/// A running server. Dropping it kills the process.
pub struct Redis {
    /// The RESP address.
    pub address: SocketAddr,
    kind: RedisKind,
    process: Process,
    directory: Arc<TempDir>,
    port: Port,
}

impl Redis {
    /// Starts an empty server without persistence, which expires keys and serves replicas promptly.
    pub fn start(kind: RedisKind, flags: &[&str]) -> Self {
        Self::start_in(kind, &temp_dir(), &[&PROMPT, flags].concat())
    }

    /// As `start`, with an append-only file.
    pub fn start_with_aof(kind: RedisKind) -> Self {
        Self::start(kind, &["--appendonly", "yes"])
    }

    /// Starts a server on the files in a directory. It has its default settings, but takes no periodic snapshots.
    pub fn start_in(kind: RedisKind, directory: &Arc<TempDir>, flags: &[&str]) -> Self {
        Self::start_on(Port::reserve(), kind, directory, flags)
    }

    fn start_on(port: Port, kind: RedisKind, directory: &Arc<TempDir>, flags: &[&str]) -> Self {
        let mut command = kind.command();
        command.args(["--bind", "127.0.0.1", "--port", &port.number().to_string(), "--save", ""]);
        let process = Process::spawn(command.args(flags).current_dir(directory.path()));
        wait_until("the server is ready", || {
            assert_eq!(process.exit_status(), None, "{} did not start", kind.program);
            process.stdout().contains("Ready to accept connections")
        });
        Self { address: port.address(), kind, process, directory: Arc::clone(directory), port }
    }

    /// Kills the process. The port stays reserved.
    pub fn kill(&self) {
        self.process.signal(Signal::KILL);
        self.process.wait_for_exit();
    }

    /// Kills the server, and starts an empty one on the same port.
    #[must_use]
    pub fn restart_empty(self, flags: &[&str]) -> Self {
        drop(self.process);
        Self::start_on(self.port, self.kind, &temp_dir(), &[&PROMPT, flags].concat())
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    /// The log so far.
    pub fn log(&self) -> String {
        self.process.stdout()
    }

    /// The working directory.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The directory of the append-only file.
    pub fn aof(&self) -> PathBuf {
        self.directory().join("appendonlydir")
    }

    /// The RDB file.
    pub fn rdb(&self) -> PathBuf {
        self.directory().join("dump.rdb")
    }

    /// Rewrites the append-only file, with this value of `aof-use-rdb-preamble`.
    pub fn rewrite(&self, preamble: &str) {
        let mut client = self.client();
        let reply = client.query(&format!("CONFIG SET aof-use-rdb-preamble {preamble}; BGREWRITEAOF"));
        assert!(reply.starts_with("Background"), "{reply}");
        wait_until("the rewrite has ended", || {
            let info = client.text("INFO persistence");
            let done =
                ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0", "aof_last_bgrewrite_status:ok"];
            done.iter().all(|line| info.contains(line))
        });
    }

    /// Saves an RDB file, completes the append-only file and stops.
    pub fn stop(&mut self) {
        let mut client = self.client();
        client.send(wire(&["SHUTDOWN", "SAVE"]));
        assert!(self.process.wait_for_exit().success());
    }

    /// Starts a server on a copy of this one's append-only file.
    pub fn restart_on_aof(&self) -> Self {
        let directory = temp_dir();
        let copy = directory.path().join("appendonlydir");
        fs::create_dir(&copy).unwrap();
        for file in fs::read_dir(self.aof()).unwrap().map(Result::unwrap) {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        Self::start_in(self.kind, &directory, &[&PROMPT[..], &["--appendonly", "yes"]].concat())
    }

    /// Starts a server on this one's RDB file.
    pub fn restart_on_rdb(&self) -> Self {
        Self::start_in(self.kind, &self.directory, &PROMPT)
    }
}
