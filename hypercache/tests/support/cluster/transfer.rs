//! Backup, restore, import and export between clusters and standalone nodes.

pub mod data;

use std::path::Path;

use hypercache_test_support::{Outcome, TestNode, hypercache, text};

use self::data::{DATABASES, assert_same, image};

/// Runs a subcommand in a directory. Returns whether it succeeded, and its output.
pub fn run_cli(directory: &Path, line: &str) -> (bool, String) {
    let outcome = Outcome::of(hypercache(directory).args(line.split(' ')));
    (outcome.is_success(), outcome.text())
}

#[track_caller]
pub fn succeeds(directory: &Path, line: &str) -> String {
    let (success, output) = run_cli(directory, line);
    assert!(success, "{line}: {output}");
    output
}

#[track_caller]
pub fn fails(directory: &Path, line: &str, reason: &str) {
    let (success, output) = run_cli(directory, line);
    assert!(!success && output.contains(reason), "{line}: {output}");
}

pub fn url(node: &TestNode) -> String {
    format!("--url http://{}", node.http)
}

/// The value of one field of `STORE INFO`.
pub fn setting(node: &TestNode, store: &str, field: &str) -> String {
    let info = node.client().run(&format!("STORE INFO {store}"));
    let hypercache_resp::frame::Frame::Array(info) = info else { panic!("{store}: {info:?}") };
    let pair = info.chunks(2).find(|pair| text(&pair[0]) == field).unwrap();
    text(&pair[1])
}

pub fn assert_restored(node: &TestNode, expected: &data::Image, factor: &str) {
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
    for key in ["a", "b", "c", "d"] {
        assert_eq!(client.text(&format!("FCALL answer 1 {key}")), "42");
    }
}
