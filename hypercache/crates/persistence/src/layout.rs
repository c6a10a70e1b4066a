//! Where the files of a data folder lie.

use std::path::Path;
use std::path::PathBuf;

/// The folder of a log. Each log has one of its own, so that a new one never meets the records of another.
pub fn log_folder(folder: &Path, log_id: u64) -> PathBuf {
    folder.join("log").join(format!("{log_id:016x}"))
}

/// The folder of the snapshots.
pub fn snapshot_folder(folder: &Path) -> PathBuf {
    folder.join("snapshots")
}

/// The file with the libraries of functions, where there are any. It is replaced as a whole.
pub fn functions_file(folder: &Path) -> PathBuf {
    folder.join("functions")
}

/// The folder of copies that were made while the node ran. Each is laid out as a data folder.
pub fn backup_folder(folder: &Path) -> PathBuf {
    folder.join("backups")
}

/// The directory of full syncs that a replica has received and not yet loaded.
pub fn full_sync_directory(directory: &Path) -> PathBuf {
    directory.join("full-sync")
}

/// The directory of data that a cluster node kept before a leader with less data replaced it. Each subdirectory is a data directory.
pub fn set_aside_folder(folder: &Path) -> PathBuf {
    folder.join("set-aside")
}
