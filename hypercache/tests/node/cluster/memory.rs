//! Replicas count towards a node's memory: in writes, in placement and in the account.

use std::sync::Arc;

use hypercache::resp::frame::Frame;
use rustix::process::Signal;
use tempfile::TempDir;

use super::Plan;
use super::actions;
use super::folder;
use super::is_well;
use super::standing;
use super::status;
use crate::client::Client;
use crate::client::text;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

const LIMIT: u64 = 4 << 20;
/// The limit and the documented tolerance.
const MOST: u64 = LIMIT + LIMIT / 16;
const VALUE_BYTES: usize = 16_000;
const USED: &str = "hypercache_memory_used_bytes";
const MISSING: &str = "hypercache_cluster_memory_missing_bytes";

struct Nodes {
    plan: Plan,
    directories: [Arc<TempDir>; 3],
    running: Vec<TestNode>,
}

impl Nodes {
    fn start(factor: u8, policy: &str, limits: [u64; 3]) -> Self {
        let mut nodes =
            Self { plan: Plan::new(3), directories: [folder(), folder(), folder()], running: Vec::new() };
        for (index, limit) in limits.into_iter().enumerate() {
            let yaml = format!(
                "cluster: {{replication_factor: {factor}, sharded: true, election_timeout: 2s}}\ncache: {{max_memory: {limit}, eviction_policy: {policy}}}"
            );
            std::fs::write(nodes.directories[index].path().join("node.yaml"), yaml).unwrap();
            nodes.running.push(nodes.start_node(index, &["--persistence", "aof_only"]));
        }
        nodes.wait_until_replicated();
        for node in &nodes.running {
            let sent = r#"hypercache_rpc_requests_total{lane="control",kind="memory",outcome="ok"}"#;
            wait_for("the node has reported its limits", || (metric(node, sent) >= 2).then_some(()));
        }
        nodes
    }

    fn start_node(&self, index: usize, arguments: &[&str]) -> TestNode {
        self.plan.start_with(index, &self.directories[index], |command| {
            command.args(["--config", "node.yaml"]).args(arguments);
        })
    }

    fn wait_until_replicated(&self) {
        for node in &self.running {
            wait_for("every replica is in sync", || {
                is_well(node).filter(|status| status["misplaced"] == 0 && missing_replicas(node) == 0)
            });
        }
    }

    /// One hash tag that each node leads.
    fn tags(&self) -> [String; 3] {
        let partitions = status(&self.running[0])["partitions"].take();
        let leader = |tag: &String| {
            &partitions[usize::from(hypercache::keyspace::slot::slot_of(tag.as_bytes())) / 1024]["leader"]
        };
        ["node-1", "node-2", "node-3"]
            .map(|name| (0..999).map(|n| format!("{{{n}}}")).find(|tag| leader(tag) == name).unwrap())
    }

    fn kill_third(&mut self) {
        let mut node = self.running.pop().unwrap();
        node.signal(Signal::KILL);
        node.ended();
        wait_for("it is down", || is_well(&self.running[0]).filter(|it| standing(it, "node-3") == "down"));
    }

    fn remove_third(&mut self) {
        self.kill_third();
        assert_eq!(self.run(&["remove", "node-3"]), Ok(()));
    }

    fn run(&self, task: &[&str]) -> Result<(), String> {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_hypercache"));
        command.arg("cluster").args(task).args(["--url", &format!("http://{}", self.running[0].http)]);
        let output = command.output().unwrap();
        if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
    }

    fn fullest(&self) -> u64 {
        self.running.iter().map(|node| metric(node, USED)).max().unwrap()
    }
}

fn metric(node: &TestNode, series: &str) -> u64 {
    let page = node.curl("/metrics", &[]);
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("{series} is missing")).parse::<f64>().unwrap() as u64
}

fn missing_replicas(node: &TestNode) -> u64 {
    metric(node, r#"hypercache_cluster_replicas{state="missing"}"#)
}

fn set(client: &mut Client, key: &str) -> String {
    text(&client.command(&["SET", key, &"v".repeat(VALUE_BYTES)]))
}

/// Writes until `-OOM`, and returns the keys that were acknowledged.
fn fill(client: &mut Client, prefix: &str) -> Vec<String> {
    let keys = (0..1000).map(|number| format!("{prefix}{number}")).take_while(|key| {
        let reply = set(client, key);
        assert!(reply == "OK" || reply.starts_with("OOM"), "{reply}");
        reply == "OK"
    });
    keys.collect()
}

fn memory_stat(node: &TestNode, name: &str) -> u64 {
    let Frame::Array(fields) = node.client().run("MEMORY STATS") else { panic!("not an array") };
    text(&fields.chunks(2).find(|pair| text(&pair[0]) == name).unwrap()[1]).parse().unwrap()
}

#[test]
fn a_full_replica_makes_every_leader_refuse_writes_until_keys_are_deleted() {
    let nodes = Nodes::start(3, "none", [4 * LIMIT, 4 * LIMIT, LIMIT]);
    let (tags, mut client, small) = (nodes.tags(), nodes.running[0].client(), &nodes.running[2]);
    let keys = fill(&mut client, &tags[0]);
    for tag in &tags[1..] {
        assert!(fill(&mut client, tag).len() <= 1);
    }
    assert!((LIMIT * 9 / 10..MOST).contains(&nodes.fullest()), "{}", nodes.fullest());
    let refused = r#"hypercache_writes_refused_total{store="default",reason="replica_limit"}"#;
    assert_eq!(metric(&nodes.running[0], refused), 1);
    let script = text(&client.command(&["EVAL", "return redis.call('SET', KEYS[1], 1)", "1", &tags[0]]));
    assert!(script.starts_with("OOM"), "{script}");

    let written = (keys.len() * VALUE_BYTES) as u64;
    assert!(metric(small, "hypercache_memory_replica_bytes") >= written);
    assert!(memory_stat(small, "replication.dataset") >= written);
    assert!(memory_stat(&nodes.running[0], "replication.dataset") < written / 10);
    assert!(memory_stat(small, "replication.backlog") >= written / 2);
    assert!(memory_stat(small, "aof.buffer") >= VALUE_BYTES as u64);
    wait_for("no message is in flight", || (memory_stat(small, "replication.buffers") == 0).then_some(()));

    keys[..10].iter().for_each(|key| assert_eq!(client.text(&format!("DEL {key}")), "1"));
    tags.iter().for_each(|tag| assert_eq!(set(&mut client, tag), "OK"));
    fill(&mut client, "more");
    assert_eq!(client.text("CONFIG SET maxmemory 0"), "OK");
    tags.iter().for_each(|tag| assert_eq!(set(&mut client, tag), "OK"));
}

#[test]
fn leaders_evict_for_their_replicas_and_a_full_cache_regains_its_replicas() {
    let mut nodes = Nodes::start(2, "lru", [LIMIT; 3]);
    let (tags, mut client) = (nodes.tags(), nodes.running[0].client());
    for tag in &tags {
        (0..300).for_each(|number| assert_eq!(set(&mut client, &format!("{tag}{number}")), "OK"));
        assert!(nodes.fullest() < MOST, "{}", nodes.fullest());
    }
    for tag in &tags {
        let kept = (0..300).filter(|number| client.text(&format!("EXISTS {tag}{number}")) == "1").count();
        assert!(kept >= 15, "the other leaders have left {tag} only {kept} keys");
    }
    nodes.remove_third();
    nodes.wait_until_replicated();
    wait_for("the leaders have evicted", || (nodes.fullest() < MOST).then_some(()));
    assert!(nodes.fullest() > LIMIT / 2);
}

#[test]
fn replicas_that_do_not_fit_are_placed_once_memory_is_free() {
    let mut nodes = Nodes::start(2, "none", [LIMIT; 3]);
    let (mut client, forecast) =
        (nodes.running[0].client(), "hypercache_cluster_failover_memory_missing_bytes");
    assert_eq!(metric(&nodes.running[0], forecast), 0);
    let keys = fill(&mut client, "key");
    assert!(metric(&nodes.running[0], forecast) > LIMIT / 2);
    assert_eq!(metric(&nodes.running[0], MISSING), 0);

    nodes.remove_third();
    assert!(nodes.run(&["rebalance"]).unwrap_err().contains("some replicas do not fit"));
    wait_for("the shortage is logged", || {
        nodes.running.iter().flat_map(actions).find(|it| it == "cluster-memory-missing")
    });
    assert!(nodes.running.iter().all(|node| metric(node, MISSING) > LIMIT / 2 && missing_replicas(node) > 0));
    assert!(nodes.fullest() < MOST, "{}", nodes.fullest());

    let (deleted, kept) = keys.split_at(keys.len() / 2);
    deleted.iter().for_each(|key| assert_eq!(client.text(&format!("DEL {key}")), "1"));
    nodes.wait_until_replicated();
    assert!(nodes.running.iter().all(|node| metric(node, MISSING) == 0));
    kept.iter().for_each(|key| assert_eq!(client.text(&format!("STRLEN {key}")), VALUE_BYTES.to_string()));
}

#[test]
fn a_node_that_returns_with_less_memory_gets_no_full_sync_that_would_overfill_it() {
    let mut nodes = Nodes::start(3, "none", [0; 3]);
    let (tags, mut client) = (nodes.tags(), nodes.running[0].client());
    nodes.kill_third();
    let value = "v".repeat(1 << 20);
    for number in 0..100 {
        assert_eq!(text(&client.command(&["SET", &format!("{}{number}", tags[0]), &value])), "OK");
    }
    nodes.running.push(nodes.start_node(2, &["--persistence", "aof_only", "--memory-limit", "128MB"]));
    wait_for("the other partitions are in sync", || {
        (missing_replicas(&nodes.running[0]) == 1 && metric(&nodes.running[0], MISSING) > 0).then_some(())
    });
    assert!(metric(&nodes.running[2], USED) < 1 << 20);
    (5..100).for_each(|number| assert_eq!(client.text(&format!("DEL {}{number}", tags[0])), "1"));
    nodes.wait_until_replicated();
    assert!(metric(&nodes.running[2], USED) >= 5 << 20);
}
