//! A real Redis or Valkey server that writes the files.

use std::net::SocketAddr;
use std::net::TcpListener;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Child;
use std::process::Command;
use std::process::Stdio;
use std::sync::Arc;

use tempfile::TempDir;

use crate::client::Client;
use crate::client::text;
use crate::client::wire;
use crate::telemetry_support::wait_for;

/// A server version.
#[derive(Debug, Clone, Copy)]
pub struct Kind {
    /// Its mark in `load.txt`.
    pub mark: char,
    variable: &'static str,
    program: &'static str,
    version: &'static str,
}

pub const REDIS_7: Kind =
    Kind { mark: '7', variable: "REDIS_SERVER", program: "redis-server", version: "7.0" };
pub const REDIS_8: Kind =
    Kind { mark: '8', variable: "REDIS8_SERVER", program: "redis-server-8.8", version: "8.8" };
pub const VALKEY: Kind =
    Kind { mark: 'v', variable: "VALKEY_SERVER", program: "valkey-server", version: "9.1" };

impl Kind {
    /// The server's program. Any other version fails the test.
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

/// A running server, which is killed when this is dropped.
pub struct Source {
    kind: Kind,
    child: Child,
    address: SocketAddr,
    directory: Arc<TempDir>,
}

impl Source {
    /// An empty server with an append-only file.
    pub fn start(kind: Kind) -> Self {
        Self::start_in(kind, super::directory(), "yes")
    }

    /// An empty server without persistence. In `flags`, `{port}` stands for another free port.
    pub fn start_with(kind: Kind, flags: &[&str]) -> Self {
        Self::spawn(kind, super::directory(), flags)
    }

    fn start_in(kind: Kind, directory: Arc<TempDir>, append_only: &str) -> Self {
        Self::spawn(kind, directory, &["--appendonly", append_only])
    }

    fn spawn(kind: Kind, directory: Arc<TempDir>, flags: &[&str]) -> Self {
        let log = directory.path().join("server.log");
        loop {
            let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
            let mut command = kind.command();
            command
                .current_dir(directory.path())
                .stdout(std::fs::File::create(&log).unwrap())
                .stderr(Stdio::null());
            command.args(["--bind", "127.0.0.1", "--port", &address.port().to_string(), "--save", ""]);
            command.args(["--appendfsync", "no", "--hz", "100", "--repl-diskless-sync-delay", "0"]);
            let second = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port().to_string();
            command.args(flags.iter().map(|flag| flag.replace("{port}", &second)));
            let mut source =
                Self { kind, child: command.spawn().unwrap(), address, directory: Arc::clone(&directory) };
            let read_log = || std::fs::read_to_string(&log).unwrap();
            let is_ready =
                wait_for("the server is ready or has ended", || match source.child.try_wait().unwrap() {
                    Some(_) => Some(false),
                    None => read_log().contains("Ready to accept connections").then_some(true),
                });
            if is_ready {
                return source;
            }
            // Another process may have taken the port.
            assert!(read_log().contains("Address already in use"), "{}", read_log());
        }
    }

    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.path().join("server.log")).unwrap()
    }

    pub fn aof(&self) -> PathBuf {
        self.directory.path().join("appendonlydir")
    }

    pub fn rdb(&self) -> PathBuf {
        self.directory.path().join("dump.rdb")
    }

    /// Replaces the append-only file with a base file, in RDB format or as commands.
    pub fn rewrite(&self, preamble: &str) {
        let mut client = self.client();
        super::run_all(
            &mut client,
            &[&format!("CONFIG SET aof-use-rdb-preamble {preamble}"), "BGREWRITEAOF"],
        );
        wait_for("the rewrite has ended", || {
            let info = text(&client.run("INFO persistence"));
            let done =
                ["aof_rewrite_in_progress:0", "aof_rewrite_scheduled:0", "aof_last_bgrewrite_status:ok"];
            done.iter().all(|line| info.contains(line)).then_some(())
        });
    }

    /// Saves an RDB file, completes the append-only file and stops.
    pub fn stop(&mut self) {
        let mut stream = TcpStream::connect(self.address).unwrap();
        std::io::Write::write_all(&mut stream, &wire(&["SHUTDOWN", "SAVE"])).unwrap();
        assert!(wait_for("the server has stopped", || self.child.try_wait().unwrap()).success());
    }

    /// Starts a server on this one's append-only file. It appends the deletions of expired keys to a copy.
    pub fn restart_on_aof(&self) -> Self {
        let directory = super::directory();
        let copy = directory.path().join("appendonlydir");
        std::fs::create_dir(&copy).unwrap();
        for file in std::fs::read_dir(self.aof()).unwrap().map(Result::unwrap) {
            std::fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
        Self::start_in(self.kind, directory, "yes")
    }

    pub fn restart_on_rdb(&self) -> Self {
        Self::start_in(self.kind, Arc::clone(&self.directory), "no")
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        drop(self.child.kill());
        drop(self.child.wait());
    }
}
