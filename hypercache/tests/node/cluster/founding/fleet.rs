//! Nodes whose data directories outlive their processes, and a comparison of all their keys.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;

use hypercache::resp::frame::Frame;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::client::text;
use crate::client::wire;
use crate::cluster::Plan;
use crate::cluster::folder;
use crate::cluster::is_well;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

const DURABLE: [&str; 4] = ["--persistence", "aof+snapshot", "--fsync", "always"];

/// By database, each key's value and expiry time.
pub type Contents = BTreeMap<usize, BTreeMap<String, (String, String)>>;

pub struct Fleet {
    plan: Plan,
    directories: Vec<Arc<TempDir>>,
    nodes: Vec<Option<TestNode>>,
    factor: usize,
    pub expect: usize,
    pub environment: Vec<(&'static str, &'static str)>,
}

impl Fleet {
    pub fn new(size: usize, factor: usize) -> Self {
        let (directories, nodes) = (0..size).map(|_| (folder(), None)).unzip();
        Self { plan: Plan::new(size), directories, nodes, factor, expect: size, environment: Vec::new() }
    }

    pub fn data_dir(&self, index: usize) -> PathBuf {
        self.directories[index].path().join("data")
    }

    pub fn start_standalone(&self, index: usize) -> TestNode {
        TestNode::start_in(&self.directories[index], |command| {
            command.args(["--data-dir", "data"]).args(DURABLE);
        })
    }

    pub fn start(&mut self, indexes: Range<usize>) {
        for index in indexes {
            let node = TestNode::start_in(&self.directories[index], |command| {
                command.args(["--data-dir", "data", "--log-dir", "logs/node-1", "--cluster-enabled", "true"]);
                command.args(["--node-id", &format!("node-{}", index + 1)]).args(DURABLE);
                command.args(["--cluster-addr", "127.0.0.1:0", "--rpc-addr", "127.0.0.1:0"]);
                command.args([
                    "--gossip-addr",
                    &self.plan.gossip[index],
                    "--cluster-seeds",
                    &self.plan.gossip.join(","),
                ]);
                command.args(["--cluster-expect", &self.expect.to_string()]);
                command.args(["--replication-factor", &self.factor.to_string()]);
                command
                    .env("HYPERCACHE_CLUSTER_SECRET", self.plan.secret)
                    .envs(self.environment.iter().copied());
            });
            self.nodes[index] = Some(node);
        }
    }

    /// Runs the binary in a node's working directory. Returns its output, or its error output if it fails.
    pub fn run(&self, index: usize, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_hypercache"));
        let output =
            command.env_clear().current_dir(self.directories[index].path()).args(arguments).output().unwrap();
        let [stdout, stderr] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        if output.status.success() { Ok(stdout) } else { Err(stderr) }
    }

    pub fn node(&self, index: usize) -> &TestNode {
        self.nodes[index].as_ref().unwrap()
    }

    pub fn take(&mut self, index: usize) -> TestNode {
        self.nodes[index].take().unwrap()
    }

    pub fn running(&self) -> impl Iterator<Item = &TestNode> {
        self.nodes.iter().flatten()
    }

    pub fn kill(&mut self, index: usize) {
        kill(self.take(index));
    }

    /// Kills all nodes together, so that none of them sees the others fail.
    pub fn kill_all(&mut self) {
        self.running().for_each(|node| node.signal(Signal::KILL));
        for mut node in self.nodes.iter_mut().filter_map(Option::take) {
            node.ended();
        }
    }

    /// Waits until every partition has a leader, and exactly the running nodes are up.
    pub fn wait_until_served(&self) {
        self.wait_until("every partition has a leader", |_| true);
    }

    pub fn wait_until_replicated(&self, factor: usize) {
        self.wait_until("every replica is in sync", |partition| {
            partition["replication_factor"] == factor
                && partition["in_sync"].as_array().unwrap().len() >= factor
        });
    }

    fn wait_until(&self, what: &str, holds: impl Fn(&Value) -> bool) {
        for node in self.running() {
            wait_for(what, || {
                let status = is_well(node)?;
                let up = status["nodes"].as_array()?.iter().filter(|node| node["standing"] == "up").count();
                (up == self.running().count() && status["partitions"].as_array()?.iter().all(&holds))
                    .then_some(())
            });
        }
    }

    /// Compares every key, value and TTL through each running node.
    pub fn assert_contents(&self, expected: &Contents) {
        let databases: Vec<usize> = expected.keys().copied().collect();
        for node in self.running() {
            for (database, found) in contents(node, &databases) {
                for key in found.keys().chain(expected[&database].keys()) {
                    assert_eq!(found.get(key), expected[&database].get(key), "{key} in database {database}");
                }
            }
        }
    }
}

pub fn kill(mut node: TestNode) {
    node.signal(Signal::KILL);
    node.ended();
}

/// Writes strings, strings with a TTL and lists to every partition of databases 0 and 5.
pub fn fill(node: &TestNode, prefix: &str) {
    let mut client = node.client();
    for database in [0, 5] {
        assert_eq!(client.text(&format!("SELECT {database}")), "OK");
        for number in 0..120 {
            let (key, value) = (format!("{prefix}:{database}:{number}"), number.to_string());
            client.send(match number % 3 {
                0 => wire(&["SET", &key, &value]),
                1 => wire(&["SET", &key, &value, "EX", "9000"]),
                _ => wire(&["RPUSH", &key, &value, "last"]),
            });
        }
        for number in 0..120 {
            assert_eq!(text(&client.reply()), if number % 3 == 2 { "2" } else { "OK" });
        }
    }
}

pub fn contents(node: &TestNode, databases: &[usize]) -> Contents {
    let mut client = node.client();
    let mut read = |database: usize| {
        assert_eq!(client.text(&format!("SELECT {database}")), "OK");
        let listed = client.run("KEYS *");
        let Frame::Array(keys) = &listed else { panic!("{}", text(&listed)) };
        let keys: Vec<String> = keys.iter().map(text).collect();
        assert_eq!(client.text("DBSIZE"), keys.len().to_string());
        for key in &keys {
            client.send([wire(&["DUMP", key.as_str()]), wire(&["PEXPIRETIME", key.as_str()])].concat());
        }
        let entry = |key: &String| (key.clone(), (format!("{:?}", client.reply()), text(&client.reply())));
        let entries: BTreeMap<_, _> = keys.iter().map(entry).collect();
        assert_eq!(entries.len(), keys.len(), "a key is listed twice: {keys:?}");
        entries
    };
    databases.iter().map(|database| (*database, read(*database))).collect()
}
