//! A real Redis or Valkey Sentinel.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

use tempfile::TempDir;

use crate::{Client, Port, Process, RedisKind, temp_dir, wait_until};

/// A Sentinel that alone monitors one primary, named [`Sentinel::NAME`]. Dropping it kills the process.
pub struct Sentinel {
    /// The RESP address.
    pub address: SocketAddr,
    process: Process,
    _directory: Arc<TempDir>,
    _port: Port,
}

impl Sentinel {
    /// The name of the primary.
    pub const NAME: &str = "source";

    /// Starts it with short polling periods. `options` are pairs for `SENTINEL SET`, such as `auth-pass secret`.
    ///
    /// It fails over by itself only after [`Sentinel::expect_failure`], so a busy machine causes no failover.
    pub fn start(kind: RedisKind, primary: SocketAddr, options: &[&str]) -> Self {
        let (port, directory) = (Port::reserve(), temp_dir());
        let file = directory.path().join("sentinel.conf");
        fs::write(&file, format!("bind 127.0.0.1\nport {}\n", port.number())).unwrap();
        let process =
            Process::spawn(kind.command().arg(file).arg("--sentinel").current_dir(directory.path()));
        wait_until("the Sentinel listens", || {
            assert_eq!(process.exit_status(), None, "the Sentinel did not start");
            Client::try_connect(port.address()).is_ok()
        });
        let sentinel = Self { address: port.address(), process, _directory: directory, _port: port };
        // A Sentinel that is not scheduled for `tilt-trigger` milliseconds stops acting for 30 seconds.
        sentinel.run("DEBUG info-period 200 publish-period 200 tilt-trigger 600000");
        sentinel.run(&format!("MONITOR {} {} {} 1", Self::NAME, primary.ip(), primary.port()));
        options.iter().for_each(|option| sentinel.set(option));
        sentinel
    }

    /// A new connection.
    pub fn client(&self) -> Client {
        Client::connect(self.address)
    }

    #[track_caller]
    fn run(&self, subcommand: &str) {
        assert_eq!(self.client().text(&format!("SENTINEL {subcommand}")), "OK", "{subcommand}");
    }

    /// Runs `SENTINEL SET` with a name and a value.
    pub fn set(&self, option: &str) {
        self.run(&format!("SET {} {option}", Self::NAME));
    }

    /// Makes it notice a failure within a second. Call it after the primary is killed.
    pub fn expect_failure(&self) {
        self.set("down-after-milliseconds 1000");
    }

    /// The log so far.
    pub fn log(&self) -> String {
        self.process.stdout()
    }

    /// Waits until the log has an event, such as `+slave` or `+sdown`, about the replica at this address.
    #[track_caller]
    pub fn wait_for_event(&self, event: &str, replica: SocketAddr) {
        let line = format!("{event} slave {replica} ");
        wait_until(&format!("the Sentinel logs {line}"), || self.log().contains(&line));
    }

    /// Waits until a failover to this replica has ended. That takes three minutes if any replica holds it up.
    #[track_caller]
    pub fn wait_for_switch(&self, promoted: SocketAddr) {
        let end = format!(" {} {}", promoted.ip(), promoted.port());
        wait_until("the failover has ended", || {
            self.log().lines().any(|line| line.contains("+switch-master") && line.ends_with(&end))
        });
        self.set("down-after-milliseconds 30000");
    }
}
