//! `hypercache archive`: tar archives of the nodes' data files, as the backup and restore scripts use them.

/// Returns an error with the formatted message unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+).into());
        }
    };
}

mod create;
mod data_dir;
mod format;
mod restore;
mod scratch;

use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;
pub(super) use restore::open_backup;
pub(super) use scratch::{Scratch, remove_all_and_exit};

use crate::log::verify;
use crate::process;

type Result<T = (), E = Box<dyn std::error::Error>> = std::result::Result<T, E>;

#[derive(Debug, Clone, Subcommand)]
pub enum Task {
    /// Archive the data files of running nodes on this machine, and print the archive's name
    Create(create::Create),
    /// Restore the data files in a tar archive into the data directories of stopped nodes
    Restore(restore::Restore),
}

pub fn archive(task: &Task) -> ExitCode {
    let done = match task {
        Task::Create(options) => options.run(),
        Task::Restore(options) => options.run(),
    };
    process::exit_code(done.map_err(|error| format!("error: {error}")))
}

/// Checks the snapshots and the WAL as `hypercache log verify` does.
fn verify_data(directory: &Path) -> Result {
    let survey = verify::inspect(directory)?;
    if survey.damages.is_empty() {
        return Ok(());
    }
    eprint!("{}", verify::report(&survey));
    Err("the data is corrupt".into())
}

/// The current time, for use in a file name.
fn timestamp() -> String {
    humantime::format_rfc3339_seconds(std::time::SystemTime::now()).to_string().replace(['-', ':'], "")
}
