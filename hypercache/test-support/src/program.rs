//! Finds the server and external tools.

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The path in an environment variable. Cargo changes the working directory, so it is relative to the repository.
pub fn path_variable(name: &str) -> Option<PathBuf> {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    env::var_os(name).filter(|path| !path.is_empty()).map(|path| repository.join(path))
}

/// The server under test: `$BINARY`, or else the one that Cargo built.
pub fn program() -> PathBuf {
    // A test binary that runs without Cargo is somewhere below the directory of the server.
    let above_this_program = || {
        let this = env::current_exe().unwrap();
        this.ancestors().skip(1).map(|directory| directory.join("hypercache")).find(|path| path.is_file())
    };
    let path = path_variable("BINARY")
        .or_else(|| path_variable("CARGO_BIN_EXE_hypercache"))
        .or_else(above_this_program)
        .expect("the server was not found: build it, or set BINARY");
    assert!(path.is_file(), "{} does not exist: build it, or set BINARY", path.display());
    path
}

/// The load generator: `$LOADGEN`, or else the one beside the server.
pub fn loadgen() -> Command {
    let path = path_variable("LOADGEN").unwrap_or_else(|| program().with_file_name("loadgen"));
    assert!(path.is_file(), "{} does not exist: build it, or set LOADGEN", path.display());
    Command::new(path)
}

/// Makes a node compress every value as soon as it is written.
pub const FORCE_COMPRESSION: &str = "HYPERCACHE_DEBUG_FORCE_COMPRESSION";

/// Plants a bug in a node's replica reads: `no-lease` or `uncommitted`.
pub const REPLICA_READ_FAULT: &str = "HYPERCACHE_DEBUG_REPLICA_READ_FAULT";

/// The part of the tests' environment that the nodes inherit.
pub fn inherited_variables() -> impl Iterator<Item = (OsString, OsString)> {
    env::vars_os().filter(|(name, _)| name == FORCE_COMPRESSION || name == REPLICA_READ_FAULT)
}

/// The server with this working directory, and only the inherited variables.
pub fn hypercache(directory: &Path) -> Command {
    let mut command = Command::new(program());
    command.env_clear().envs(inherited_variables()).current_dir(directory);
    command
}

/// A program in the `PATH`. Fails with its name if it is missing.
#[track_caller]
pub fn tool(name: &str) -> Command {
    let directories = env::var_os("PATH").unwrap_or_default();
    let found =
        env::split_paths(&directories).map(|directory| directory.join(name)).find(|path| path.is_file());
    let Some(path) = found else { panic!("this test needs {name}, which is not in the PATH") };
    Command::new(path)
}
