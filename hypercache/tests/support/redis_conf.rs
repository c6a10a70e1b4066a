//! Real nodes, started like `redis-server`.

use std::path::Path;
use std::process::Command;

use hypercache_test_support::{FREE_PORTS, hypercache};

/// The program with these space-separated arguments, on free ports.
pub fn server(directory: &Path, arguments: &str) -> Command {
    let mut command = hypercache(directory);
    command.args(arguments.split(' ')).args(FREE_PORTS);
    command
}

/// The exit code, standard output and standard error of `check-config`.
pub fn check(directory: &Path, arguments: &str) -> (i32, String, String) {
    let output = hypercache(directory).arg("check-config").args(arguments.split(' ')).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}
