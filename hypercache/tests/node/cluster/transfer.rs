//! Backup, restore, import and export between clusters and standalone nodes.

mod against_redis;
mod data;
mod failures;
mod large;
mod offline;
mod redis_8;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use tempfile::TempDir;

use self::data::DATABASES;
use self::data::assert_same;
use self::data::image;
use super::Plan;
use super::folder;
use super::is_well;
use super::replicated::Cluster;
use crate::process::TestNode;
use crate::telemetry_support::wait_for;

/// Runs a subcommand in a directory. Returns whether it succeeded, and its output.
fn hypercache(directory: &Path, line: &str) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hypercache"));
    let output = command.env_clear().current_dir(directory).args(line.split(' ')).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[track_caller]
fn succeeds(directory: &Path, line: &str) -> String {
    let (success, output) = hypercache(directory, line);
    assert!(success, "{line}: {output}");
    output
}

#[track_caller]
fn fails(directory: &Path, line: &str, reason: &str) {
    let (success, output) = hypercache(directory, line);
    assert!(!success && output.contains(reason), "{line}: {output}");
}

fn url(node: &TestNode) -> String {
    format!("--url http://{}", node.http)
}

/// Starts a cluster with one node in each directory, and waits until every replica is in sync.
fn start_cluster(plan: &Plan, directories: &[Arc<TempDir>], configuration: &str) -> Vec<TestNode> {
    let start = |(index, directory): (usize, &Arc<TempDir>)| {
        std::fs::write(directory.path().join("node.yaml"), configuration).unwrap();
        plan.start_with(index, directory, |command| {
            command.args(["--config", "node.yaml"]);
        })
    };
    let nodes: Vec<TestNode> = directories.iter().enumerate().map(start).collect();
    for node in &nodes {
        wait_for("the cluster has settled", || {
            let status = is_well(node)?;
            let count = |list: &serde_json::Value| list.as_array().unwrap().len();
            let mut partitions = status["partitions"].as_array().unwrap().iter();
            let is_in_sync = partitions.all(|one| count(&one["in_sync"]) == count(&one["replicas"]));
            (is_in_sync && status["misplaced"] == 0 && count(&status["nodes"]) == nodes.len()).then_some(())
        });
    }
    nodes
}

/// The value of one field of `STORE INFO`.
fn setting(node: &TestNode, store: &str, field: &str) -> String {
    let info = node.client().run(&format!("STORE INFO {store}"));
    let hypercache::resp::frame::Frame::Array(info) = info else { panic!("{store}: {info:?}") };
    let pair = info.chunks(2).find(|pair| crate::client::text(&pair[0]) == field).unwrap();
    crate::client::text(&pair[1])
}

fn assert_restored(node: &TestNode, expected: &data::Image, factor: &str) {
    assert_same(&image(&mut node.client(), &DATABASES), expected);
    for (store, field, value) in [
        ("pages", "index", "3"),
        ("pages", "max-memory", "52428800"),
        ("pages", "eviction", "lfu"),
        ("pages", "default-ttl-ms", "7200000"),
        ("pages", "persistence", "disabled"),
        ("pages", "replication-factor", factor),
        ("sessions", "eviction", "session"),
        ("db9", "eviction", "lru"),
        ("db9", "replication-factor", factor),
    ] {
        assert_eq!(setting(node, store, field), value, "{field} of {store}");
    }
    let mut client = node.client();
    assert!(!client.text("STORE LIST").contains("placeholder"));
    for key in ["a", "b", "c", "d"] {
        assert_eq!(client.text(&format!("FCALL answer 1 {key}")), "42");
    }
}

#[test]
fn a_cluster_is_restored_into_a_larger_cluster_and_into_a_standalone_node() {
    let work = folder();
    let source = Cluster::start("aof+snapshot");
    data::fill(&mut source.nodes[0].client());
    let expected = image(&mut source.nodes[1].client(), &DATABASES);
    let output = succeeds(work.path(), &format!("backup all.hcb {}", url(&source.nodes[2])));
    assert!(output.contains(&format!("{} keys in 5 stores and 1 function", expected.len())), "{output}");
    wait_for("the backup is audited", || {
        let audit = source.nodes[2].lines("audit");
        let requests = audit.iter().filter(|line| line["event.action"] == "backup-partition-requested");
        (requests.count() >= 16).then_some(())
    });
    drop(source);

    let standalone = TestNode::start();
    succeeds(work.path(), &format!("restore all.hcb {}", url(&standalone)));
    assert_restored(&standalone, &expected, "1");
    wait_for("the restore is audited", || {
        standalone.lines("audit").into_iter().find(|line| line["event.action"] == "restore-started")
    });

    let directories = [folder(), folder(), folder(), folder()];
    let target =
        start_cluster(&Plan::new(4), &directories, "cluster: {replication_factor: 3, partitions: 4}");
    succeeds(work.path(), &format!("restore all.hcb {}", url(&target[3])));
    assert_restored(&target[0], &expected, "3");
}

#[test]
fn a_standalone_node_is_restored_into_a_cluster_and_survives_a_failover() {
    let (work, source) = (folder(), TestNode::start());
    data::fill(&mut source.client());
    let expected = image(&mut source.client(), &DATABASES);
    succeeds(work.path(), &format!("backup all.hcb {}", url(&source)));
    let mut target = Cluster::start("disabled");
    data::run(&mut target.nodes[0].client(), &["SELECT 1", "SET stale 1"]);
    let restore = format!("restore all.hcb {}", url(&target.nodes[1]));
    fails(work.path(), &restore, "the target already has 1 keys");
    succeeds(work.path(), &format!("{restore} --replace --dry-run"));
    assert_eq!(image(&mut target.nodes[0].client(), &[0, 1]).len(), 1);
    assert!(!target.nodes[0].client().text("STORE LIST").contains("pages"));
    succeeds(work.path(), &format!("{restore} --replace"));
    target.wait_until_in_sync();
    target.kill(1);
    assert_restored(&target.nodes[2], &expected, "2");
}
