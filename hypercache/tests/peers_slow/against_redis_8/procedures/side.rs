//! Runs the steps of a procedure on one side: with Redis, or with nodes that are started like it.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{
    Client, Outcome, Port, Process, REDIS_8, hypercache, temp_dir, text, tool, wait_for, wait_until,
};
use rustix::process::Signal;
use tempfile::TempDir;

use crate::support::import::service::info;
use crate::support::redis_replication::catch_up;

pub const HOSTS: [&str; 2] = ["A", "B"];
/// What the control has for `SHORT`. It saves only at `save-point`, or it could win a race with the node's timer.
pub const NEVER_DUE: &str = "86400 1";

pub struct Side {
    processes: [Option<Process>; 2],
    ports: [Port; 2],
    root: Arc<TempDir>,
    is_control: bool,
    /// The index of the host that the steps apply to.
    pub host: usize,
}

impl Side {
    pub fn new(is_control: bool) -> Self {
        let root = temp_dir();
        for host in HOSTS {
            fs::create_dir(root.path().join(host)).unwrap();
            fs::write(root.path().join(host).join("redis.conf"), "").unwrap();
        }
        Self { processes: [None, None], ports: HOSTS.map(|_| Port::reserve()), root, is_control, host: 0 }
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(HOSTS[self.host]).join(name)
    }

    pub fn is_running(&self) -> bool {
        self.processes[self.host].is_some()
    }

    pub fn client(&self) -> Client {
        self.connect(self.host).unwrap()
    }

    fn connect(&self, host: usize) -> Option<Client> {
        let mut client = Client::try_connect(self.ports[host].address()).ok()?;
        client.try_text("AUTH secret").map(|_| client)
    }

    /// The error is what an operator would see.
    pub fn run(&mut self, step: &str) -> Result<(), String> {
        let other = self.ports[1 - self.host].number();
        let step = step.replace("OTHER", &format!("127.0.0.1 {other}"));
        let step = step.replace("SHORT", if self.is_control { NEVER_DUE } else { "1 1" });
        match step.split_once(' ').unwrap_or((&step, "")) {
            ("A" | "B", _) => self.host = usize::from(step == "B"),
            ("configure", lines) => fs::write(self.path("redis.conf"), lines.replace(", ", "\n")).unwrap(),
            ("start", program) => return self.start(self.is_control || program == "Redis"),
            ("stop" | "kill" | "SHUTDOWN", _) => self.end(&step),
            ("save-point", _) if self.is_control => return self.send("SAVE"),
            ("save-point", _) => {
                self.wait_for_zero(&["rdb_changes_since_last_save", "rdb_bgsave_in_progress"])
            }
            ("catch-up", _) => catch_up(&mut self.client(), &mut self.connect(1 - self.host).unwrap()),
            ("$", line) => {
                let port = self.ports[self.host].number().to_string();
                let outcome =
                    Outcome::of(tool("sh").args(["-c", line]).env("PORT", port).current_dir(self.path("")));
                return if outcome.is_success() { Ok(()) } else { Err(outcome.text()) };
            }
            _ => return self.send(&step),
        }
        Ok(())
    }

    fn start(&mut self, is_redis: bool) -> Result<(), String> {
        let mut command = if is_redis { REDIS_8.command() } else { hypercache(&self.path("")) };
        command.current_dir(self.path("")).arg("redis.conf").args(["--repl-diskless-sync-delay", "0"]);
        command.args(["--bind", "127.0.0.1", "--port", &self.ports[self.host].number().to_string()]);
        let process = Process::spawn(command.args((!is_redis).then_some("--http-addr=127.0.0.1:0")));
        wait_for("the server has loaded its data or exited", || match process.exit_status() {
            Some(_) => Some(Err(process.stderr())),
            None => self.connect(self.host)?.try_text("DBSIZE")?.parse::<u64>().ok().map(Ok),
        })?;
        self.processes[self.host] = Some(process);
        Ok(())
    }

    fn end(&mut self, step: &str) {
        let process = self.processes[self.host].take().unwrap();
        match step {
            "stop" => process.signal(Signal::TERM),
            "kill" => process.signal(Signal::KILL),
            _ => assert_eq!(self.client().try_text(step), None),
        }
        assert_eq!(process.wait_for_exit().success(), step != "kill");
    }

    fn send(&self, commands: &str) -> Result<(), String> {
        let mut client = self.client();
        for command in commands.split(" & ") {
            let reply = wait_for("no save point is in the way", || {
                client.send(format!("{command}\r\n"));
                Some(client.reply()).filter(|reply| !text(reply).contains("already in progress"))
            });
            if let Frame::Error(_) = reply {
                return Err(text(&reply));
            }
        }
        if commands.starts_with("BG") || commands.contains("appendonly yes") {
            self.wait_for_zero(&[
                "aof_rewrite_scheduled",
                "aof_rewrite_in_progress",
                "rdb_bgsave_in_progress",
            ]);
        }
        Ok(())
    }

    fn wait_for_zero(&self, fields: &[&str]) {
        let mut client = self.client();
        wait_until(&format!("{fields:?} are 0"), || {
            fields.iter().all(|field| info(&mut client, field) == "0")
        });
    }
}
