//! `BULK` jobs.

use hypercache_test_support::{Client, TestNode, text, wait_for};
use serde_json::Value;

pub fn fill(client: &mut Client, prefix: &str, count: usize) {
    let pairs = (0..count).flat_map(|number| [format!("{prefix}:{number}"), "value".to_owned()]);
    let command: Vec<_> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
    assert_eq!(text(&client.command_when_served(&command)), "OK");
}

#[track_caller]
pub fn start(client: &mut Client, arguments: &str) -> String {
    let id = client.text(&format!("BULK {arguments}"));
    assert!(id.len() == 16 && !id.contains(' '), "{arguments}: {id}");
    id
}

pub fn wait_for_job(node: &TestNode, id: &str, holds: impl Fn(&Value) -> bool) -> Value {
    wait_for("the job's status", || Some(node.get(&format!("/api/bulk/{id}")).json()).filter(&holds))
}

pub fn ended(node: &TestNode, id: &str) -> Value {
    wait_for_job(node, id, |job| job["ended"].is_u64())
}

pub fn under_way(node: &TestNode, id: &str) {
    let job = wait_for_job(node, id, |job| job["changed"].as_u64() > Some(0) || job["ended"].is_u64());
    assert_eq!(job["state"], "running", "{job}");
}

#[track_caller]
pub fn assert_fails(node: &TestNode, id: &str, reason: &str) {
    let job = ended(node, id);
    assert!(job["state"] == "failed" && job["error"].as_str().unwrap().contains(reason), "{job}");
}
