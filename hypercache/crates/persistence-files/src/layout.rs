//! The paths inside a data directory.

use std::path::{Path, PathBuf};

pub const MANIFEST: &str = "manifest.json";
pub const MANIFEST_COPY: &str = "manifest.copy.json";
pub const WAL: &str = "log";
pub const SNAPSHOTS: &str = "snapshots";
pub const FUNCTIONS: &str = "functions";
/// The directory of earlier definitions of stores and function libraries.
pub const DEFINITIONS: &str = "definitions";
/// The directory of a cluster member's identity and Raft files.
pub const CLUSTER: &str = "cluster";
/// The file that names the Redis primary of a standalone node. A backup omits it, so that no full sync erases the
/// restored data.
pub const REPLICAOF: &str = "replicaof.json";
/// The settings that commands have changed.
pub const SETTINGS: &str = "settings.json";
/// The end of the WAL and the replication positions at the last start or stop. They are valid only for the data that
/// they were written with.
pub const POSITIONS: &str = "places.json";

/// The files and directories that a restore replaces or removes. The manifests are last, because they mark the data as
/// complete.
pub const DATA: [&str; 8] =
    [CLUSTER, REPLICAOF, DEFINITIONS, FUNCTIONS, SNAPSHOTS, WAL, MANIFEST_COPY, MANIFEST];

/// The data files that an online backup lacks, in the order to copy them from a running node. The order matters: the
/// Raft snapshot may be ahead of the Raft log, but must not be older than the start of that log.
pub const CLUSTER_FILES: [&str; 3] =
    ["cluster/identity.json", "cluster/consensus.log", "cluster/agreement.json"];

/// Whether a path, relative to a data directory, is one of the node's data files. Temporary files are not.
pub fn is_data_file(path: &str) -> bool {
    let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    match path.split('/').collect::<Vec<_>>()[..] {
        [MANIFEST | MANIFEST_COPY | FUNCTIONS] => true,
        [SNAPSHOTS, file] => file.strip_suffix(".hcs").is_some_and(is_id),
        [WAL, log, file] => is_id(log) && file.strip_suffix(".hcl").is_some_and(is_id),
        _ => CLUSTER_FILES.contains(&path),
    }
}

/// Each WAL has its own directory, so that a new WAL never finds the records of an old one.
pub fn wal_directory(directory: &Path, log_id: u64) -> PathBuf {
    directory.join(WAL).join(format!("{log_id:016x}"))
}

/// The definitions that have been replaced since a WAL began.
pub fn definitions_directory(directory: &Path, log_id: u64) -> PathBuf {
    directory.join(DEFINITIONS).join(format!("{log_id:016x}"))
}

pub fn snapshot_directory(directory: &Path) -> PathBuf {
    directory.join(SNAPSHOTS)
}

/// The file of function libraries, if there are any. It is always replaced atomically.
pub fn functions_file(directory: &Path) -> PathBuf {
    directory.join(FUNCTIONS)
}

/// The directory of online backups. Each subdirectory is a data directory.
pub fn backup_directory(directory: &Path) -> PathBuf {
    directory.join("backups")
}

/// The directory of full syncs that a replica has received and not yet loaded.
pub fn full_sync_directory(directory: &Path) -> PathBuf {
    directory.join("full-sync")
}

/// The directory of data that a recovery or a full sync would have discarded. Each subdirectory is a data directory.
pub fn set_aside_directory(directory: &Path) -> PathBuf {
    directory.join("set-aside")
}
