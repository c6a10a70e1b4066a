//! `hypercache import` and `RESTORE` with the files of real servers. The expected result is what the server itself has
//! after a restart on the same files.

mod against_redis;
mod against_redis_8;
mod against_valkey;
mod failures;
pub mod image;
pub mod load;
mod replay;
pub mod source;

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use hypercache::resp::frame::Frame;
use tempfile::TempDir;

use crate::client::Client;
use crate::client::wire;
use crate::process::TestNode;

/// The exit status of the program, and its standard output and standard error.
struct Outcome {
    code: Option<i32>,
    text: String,
}

impl Outcome {
    #[track_caller]
    fn assert(&self, code: i32, expected: &str) {
        assert!(self.code == Some(code) && self.text.contains(expected), "{:?}: {}", self.code, self.text);
    }
}

fn directory() -> Arc<TempDir> {
    Arc::new(tempfile::tempdir().unwrap())
}

fn import_command(directory: &Path, file: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_hypercache"));
    command.env_clear().current_dir(directory).arg("import").arg(file);
    command
}

fn outcome(command: &mut Command) -> Outcome {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    Outcome { code: output.status.code(), text }
}

/// Imports into the default data directory below `directory`.
fn import(directory: &TempDir, file: &Path, options: &[&str]) -> Outcome {
    outcome(import_command(directory.path(), file).arg("--persistence=aof+snapshot").args(options))
}

/// Replaces the keys of a running node.
fn import_into(node: &TestNode, file: &Path, options: &[&str]) -> Outcome {
    let url = format!("--url=http://{}", node.http);
    outcome(import_command(file.parent().unwrap(), file).args([&url, "--replace"]).args(options))
}

fn start(directory: &Arc<TempDir>) -> TestNode {
    TestNode::start_in(directory, |command| {
        command.arg("--persistence=aof+snapshot");
    })
}

/// A node that has started on an offline import.
fn imported(file: &Path) -> TestNode {
    let directory = directory();
    import(&directory, file, &[]).assert(0, " keys and ");
    start(&directory)
}

/// An append-only file of these commands.
fn aof(lines: &[&str]) -> Vec<u8> {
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
fn expect(client: &mut Client, replies: &[(&str, &str)]) {
    for (line, expected) in replies {
        assert_eq!(client.text(line), *expected, "{line}");
    }
}
