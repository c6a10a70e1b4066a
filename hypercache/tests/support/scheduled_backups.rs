//! Scheduled backups of a standalone node to a directory. `cluster::transfer` has those of clusters, and buckets.

pub mod copies;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use hypercache_test_support::{Client, Outcome, TestNode, hypercache, wait_for};
use serde_json::Value;

pub fn schedule(command: &mut Command, schedule: &str, destination: impl AsRef<Path>) {
    command
        .env("HYPERCACHE_BACKUP_SCHEDULE", schedule)
        .env("HYPERCACHE_BACKUP_DESTINATION", destination.as_ref());
}

/// The lines of one of the `scheduled-backup-*` events.
pub fn logged(node: &TestNode, event: &str) -> Vec<Value> {
    let action = format!("scheduled-backup-{event}");
    node.lines("node").into_iter().filter(|line| line["event.action"] == *action).collect()
}

/// Waits for a failure with this text, and returns its message.
#[track_caller]
pub fn wait_for_failure(node: &TestNode, text: &str) -> String {
    wait_for(&format!("a backup has failed with {text:?}"), || {
        let failures = logged(node, "failed");
        let mut messages = failures.iter().filter_map(|line| line["error.message"].as_str());
        messages.find(|message| message.contains(text)).map(str::to_owned)
    })
}

/// The `backup_*` field of `INFO` with this name.
pub fn info(client: &mut Client, name: &str) -> String {
    let (page, prefix) = (client.text("INFO persistence"), format!("backup_{name}:"));
    let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
    value.unwrap_or_else(|| panic!("{prefix} is not in {page}")).to_owned()
}

pub fn files(directory: &Path) -> BTreeSet<String> {
    fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().file_name().display().to_string()).collect()
}

pub fn cli(directory: &Path, line: &str) -> Outcome {
    Outcome::of(hypercache(directory).args(line.split(' ')))
}
