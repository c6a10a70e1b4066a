//! Nodes that form a cluster, as processes of their own.

mod counting;
mod databases;
mod failover;
mod founding;
mod members;
mod memory;
mod migration;
mod recovery;
mod redis_rs;
mod replicated;
mod reservations;
mod sentinel;
mod settings;
mod split_commands;
mod store_wide;
mod tips;
mod tls;
mod traces;
mod transfer;
mod unsharded;
mod users;
mod views;

use std::net::UdpSocket;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use rustix::process::Signal;
use serde_json::Value;

use crate::process::TestNode;
use crate::telemetry_support::wait_for;

/// Where each node of a cluster to be has its gossip.
pub struct Plan {
    gossip: Vec<String>,
    name: &'static str,
    secret: &'static str,
}

impl Plan {
    pub fn new(nodes: usize) -> Self {
        // All at the same time, so that no port is drawn twice.
        let sockets: Vec<UdpSocket> = (0..nodes).map(|_| UdpSocket::bind("127.0.0.1:0").unwrap()).collect();
        let gossip = sockets.iter().map(|socket| socket.local_addr().unwrap().to_string()).collect();
        Self { gossip, name: "tests", secret: "the secret of these tests" }
    }

    /// Starts the node of this index, in a folder that it may have used before.
    fn start(&self, index: usize, folder: &Arc<tempfile::TempDir>) -> TestNode {
        self.start_with(index, folder, |_| {})
    }

    /// The same, with a command line that `change` completes.
    pub fn start_with(
        &self,
        index: usize,
        folder: &Arc<tempfile::TempDir>,
        change: impl FnOnce(&mut Command),
    ) -> TestNode {
        let secret = folder.path().join("secret");
        std::fs::write(&secret, self.secret).unwrap();
        TestNode::start_in(folder, |command| {
            command.arg("--node-id").arg(format!("node-{}", index + 1)).args(["--log-dir", "logs/node-1"]);
            command.args([
                "--data-dir",
                "data",
                "--cluster-enabled",
                "true",
                "--cluster-addr",
                "127.0.0.1:0",
            ]);
            command.args(["--rpc-addr", "127.0.0.1:0", "--gossip-addr", &self.gossip[index]]);
            command.args(["--cluster-name", self.name, "--cluster-seeds", &self.gossip.join(",")]);
            command.args(["--cluster-expect", "3", "--cluster-secret-file"]).arg(&secret);
            change(command);
        })
    }
}

pub fn folder() -> Arc<tempfile::TempDir> {
    Arc::new(tempfile::tempdir().unwrap())
}

fn status(node: &TestNode) -> Value {
    serde_json::from_str(&node.curl("/api/cluster", &[])).unwrap()
}

pub fn is_well(node: &TestNode) -> Option<Value> {
    Some(status(node)).filter(|status| status["state"] == "ok")
}

fn standing(status: &Value, node: &str) -> String {
    let nodes = status["nodes"].as_array().unwrap();
    let found = nodes.iter().find(|known| known["name"] == node).unwrap();
    found["standing"].as_str().unwrap().to_owned()
}

fn actions(node: &TestNode) -> Vec<String> {
    let lines = node.lines("node");
    lines.iter().filter_map(|line| line["event.action"].as_str().map(str::to_owned)).collect()
}

/// What `hypercache cluster status` says of a node, and whether it is content.
fn told(node: &TestNode) -> (String, bool) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hypercache"));
    let output =
        command.args(["cluster", "status", "--url", &format!("http://{}", node.http)]).output().unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.success())
}

#[test]
fn three_nodes_form_a_cluster_and_one_that_was_killed_comes_back() {
    let plan = Plan::new(3);
    let folders = [folder(), folder(), folder()];
    let mut nodes = vec![plan.start(0, &folders[0]), plan.start(1, &folders[1])];
    wait_for("two wait for a third", || {
        nodes.iter().all(|node| status(node)["sighted"].as_array().unwrap().len() == 2).then_some(())
    });
    assert_eq!(status(&nodes[0])["state"], "fail");
    assert!(nodes[0].curl("/health/ready", &[]).contains("joining the cluster"));
    nodes.push(plan.start(2, &folders[2]));
    let maps: Vec<Value> = nodes
        .iter()
        .map(|node| wait_for("the cluster has formed", || is_well(node))["partitions"].take())
        .collect();
    assert!(maps.iter().all(|map| *map == maps[0] && map.as_array().unwrap().len() == 16), "{maps:?}");
    assert!(nodes[1].curl("/health/ready", &[]).contains("ok"));
    assert!(nodes[2].curl("/metrics", &[]).contains("hypercache_cluster_nodes{standing=\"up\"} 3"));
    let (table, content) = told(&nodes[0]);
    assert!(content && table.contains("node-3") && table.contains("leader"), "{table}");

    // Stores are the same on all nodes.
    let mut client = nodes[1].client();
    assert_eq!(client.text("STORE CREATE pages EVICTION lru"), "1");
    for node in &nodes {
        let mut client = node.client();
        wait_for("the store is there", || client.text("STORE INFO pages").contains("lru").then_some(()));
    }
    let made = r#"{"name": "more"}"#;
    let json = ["-X", "POST", "-H", "content-type: application/json", "-d", made];
    assert!(nodes[2].curl("/api/stores", &json).contains("\"more\""));
    assert!(client.text("STORE CREATE more").contains("exists already"));
    assert_eq!(client.text("STORE DROP pages"), "OK");

    // A killed node is seen as down, and finds its place by its folder.
    let before = status(&nodes[2])["id"].clone();
    nodes[2].signal(Signal::KILL);
    nodes[2].ended();
    wait_for("it is down", || {
        let status = status(&nodes[0]);
        (standing(&status, "node-3") == "down" && status["state"] == "fail").then_some(())
    });
    let (table, content) = told(&nodes[1]);
    assert!(!content && table.contains("down") && table.contains("have no leader"), "{table}");
    nodes[2] = plan.start(2, &folders[2]);
    for node in &nodes {
        wait_for("all are well again", || is_well(node));
    }
    let restarted = status(&nodes[2]);
    assert_eq!(restarted["id"], before);
    let own = restarted["nodes"].as_array().unwrap().iter().find(|it| it["name"] == "node-3").unwrap();
    assert_eq!(own["addresses"]["http"], nodes[2].http.to_string(), "a healthy node is at its new address");
    let mut back = nodes[2].client();
    wait_for("it has the stores of the cluster", || {
        let list = back.text("STORE LIST");
        (list.contains("more") && !list.contains("pages")).then_some(())
    });
    let seen: Vec<String> = nodes[..2].iter().flat_map(actions).collect();
    for action in [
        "cluster-waiting",
        "cluster-formed",
        "cluster-leader-changed",
        "cluster-node-down",
        "cluster-node-up",
    ] {
        let told = seen.iter().any(|known| known == action)
            || actions(&nodes[2]).iter().any(|known| known == action);
        assert!(told, "{action} is not in {seen:?}");
    }
}

#[test]
fn a_store_that_may_evict_takes_every_write_though_copies_take_room() {
    let (plan, folders) = (Plan::new(3), [folder(), folder(), folder()]);
    let nodes: Vec<TestNode> = (0..3).map(|index| plan.start(index, &folders[index])).collect();
    nodes.iter().for_each(|node| drop(wait_for("the cluster has formed", || is_well(node))));
    let mut client = nodes[0].client();
    assert_eq!(client.text("STORE CREATE pages MAXMEMORY 512kb EVICTION lru REPLICAS 2"), "1");
    assert_eq!(client.text("SELECT 1"), "OK");
    wait_for("the store takes writes", || (client.text("SET first 1") == "OK").then_some(()));
    let value = "v".repeat(2000);
    for number in 0..3000 {
        // Most go to one partition, so that who leads it fills what others have for copies.
        let key = if number % 3 == 0 { format!("page:{number}") } else { format!("{{one}}:{number}") };
        let reply = crate::client::text(&client.command(&["SET", &key, &value]));
        assert_eq!(reply, "OK", "{key}");
    }
}

#[test]
fn a_node_of_another_cluster_or_with_another_secret_stays_outside() {
    let plan = Plan::new(3);
    let first = plan.start(0, &folder());
    let other = |name, secret| Plan { gossip: plan.gossip.clone(), name, secret };
    let strangers = [
        other("others", plan.secret).start(1, &folder()),
        other(plan.name, "some secret that is not it").start(2, &folder()),
    ];
    wait_for("they are told of", || {
        actions(&first).iter().any(|action| action == "gossip-stranger-ignored").then_some(())
    });
    for node in strangers.iter().chain([&first]) {
        assert_eq!(status(node)["sighted"].as_array().unwrap().len(), 1);
    }
}

#[test]
fn a_damaged_folder_is_told_with_what_to_do() {
    let folder = folder();
    let cluster = folder.path().join("data/cluster");
    std::fs::create_dir_all(&cluster).unwrap();
    std::fs::write(cluster.join("identity.json"), "{").unwrap();
    let mut command = crate::process::command(Path::new(folder.path()));
    command.args(["--data-dir", "data", "--cluster-enabled", "true", "--rpc-addr", "127.0.0.1:0"]);
    let output = command.args(["--gossip-addr", "127.0.0.1:0"]).output().unwrap();
    let told = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && told.contains("remove this file"), "{told}");
}
