//! `hypercache migrate`.

use std::fmt::Display;
use std::net::SocketAddr;
use std::process::Command;

use hypercache_test_support::{Process, program};

/// Starts the command. `from` is a URL, or what follows `redis://` in one.
pub fn spawn(from: impl Display, to: SocketAddr, flags: &[&str]) -> Process {
    let mut command = Command::new(program());
    command.args([
        "migrate",
        "--from",
        &from.to_string(),
        "--to",
        &format!("redis://{to}"),
        "--timeout",
        "2m",
    ]);
    Process::spawn(command.args(flags))
}

/// The exit status and all output.
pub fn finish(process: &Process) -> (i32, String) {
    let (code, text) = (process.wait_for_exit().code(), process.stdout() + &process.stderr());
    assert_eq!(code == Some(0), text.lines().any(|line| line.starts_with("safe to switch")), "{text}");
    (code.expect(&text), text)
}

pub fn migrate(from: impl Display, to: SocketAddr, flags: &[&str]) -> (i32, String) {
    finish(&spawn(from, to, flags))
}
