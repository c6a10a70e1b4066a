//! `hypercache log repair`: discards corrupt data.

use std::path::Path;

use hypercache_persistence_files::DataDir;
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::survey::find_manifest;

use crate::log::verify::{inspect, report, verify};

/// Loads the intact data of a data directory, and rewrites it if needed or if `is_damaged` is set. Returns lines that
/// say what was discarded, and where the previous files are.
pub type Rewrite = fn(directory: &Path, is_damaged: bool) -> Result<Vec<String>, String>;

/// Reports what a repair would discard, and repairs if `yes` is set. Returns whether the directory is then intact.
pub(super) fn repair(directory: &Path, yes: bool, rewrite: Rewrite) -> Result<bool, String> {
    // Checked first, because taking the lock would create a missing directory.
    find_manifest(&RealDisk, directory).map_err(|error| error.to_string())?;
    let _held = DataDir::open(directory).map_err(|error| error.to_string())?;
    let survey = inspect(directory)?;
    let is_damaged = !survey.damages.is_empty();
    print!("{}", report(&survey));
    for loss in survey.losses() {
        println!("WILL BE LOST: {loss}");
    }
    if is_damaged && survey.losses().is_empty() {
        println!("Nothing will be lost: all data can be recovered from the intact files.");
    }
    if !yes {
        println!(
            "{}",
            if is_damaged {
                "No files were changed. Run again with --yes to repair."
            } else {
                "No corruption found."
            }
        );
        return Ok(!is_damaged);
    }
    for line in rewrite(directory, is_damaged)? {
        println!("{line}");
    }
    println!("After the repair:");
    verify(directory)
}
