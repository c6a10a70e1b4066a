//! `hypercache import` and `RESTORE` with the files of real servers. The expected result is what the server itself has
//! after a restart on the same files.

pub mod image;
pub mod load;
pub mod service;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use hypercache_resp::frame::Frame;
use hypercache_test_support::{Client, Outcome, TestNode, hypercache, temp_dir, wire};
use tempfile::TempDir;

#[track_caller]
pub fn assert_exit(outcome: &Outcome, code: i32, expected: &str) {
    assert!(outcome.code == Some(code) && outcome.text().contains(expected), "{outcome:?}");
}

pub fn import_command(directory: &Path, file: &Path) -> Command {
    let mut command = hypercache(directory);
    command.arg("import").arg(file);
    command
}

/// Imports into the default data directory below `directory`.
pub fn import(directory: &TempDir, file: &Path, options: &[&str]) -> Outcome {
    Outcome::of(import_command(directory.path(), file).arg("--persistence=aof+snapshot").args(options))
}

/// Replaces the keys of a running node.
pub fn import_into(node: &TestNode, file: &Path, options: &[&str]) -> Outcome {
    let url = format!("--url=http://{}", node.http);
    Outcome::of(import_command(file.parent().unwrap(), file).args([&url, "--replace"]).args(options))
}

pub fn start(directory: &Arc<TempDir>) -> TestNode {
    TestNode::start_in(directory, |command| {
        command.arg("--persistence=aof+snapshot");
    })
}

/// A node that has started on an offline import.
pub fn imported(file: &Path) -> TestNode {
    let directory = temp_dir();
    assert_exit(&import(&directory, file, &[]), 0, " keys and ");
    start(&directory)
}

/// An append-only file of these commands.
pub fn aof(lines: &[&str]) -> Vec<u8> {
    lines.iter().flat_map(|line| wire(&line.split(' ').collect::<Vec<_>>())).collect()
}

#[track_caller]
pub fn run_all(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.run(line);
        assert!(!matches!(reply, Frame::Error(_)), "{line}: {reply:?}");
    }
}

#[track_caller]
pub fn expect(client: &mut Client, replies: &[(&str, &str)]) {
    for (line, expected) in replies {
        assert_eq!(client.text(line), *expected, "{line}");
    }
}
