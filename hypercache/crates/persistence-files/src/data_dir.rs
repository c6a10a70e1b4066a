//! A node's data directory, and the lock that keeps other nodes out of it.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use rustix::fs::FlockOperation;
use thiserror::Error;

use crate::disk::{Disk as _, RealDisk};
use crate::layout;

pub const LOCK_FILE: &str = "node.lock";

/// A data directory that this process has locked. Dropping it releases the lock.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    /// The kernel releases the lock when this is closed, even after a crash.
    _lock: File,
}

#[derive(Debug, Error)]
pub enum DataDirError {
    /// Another process holds the lock.
    #[error("{path}: another node uses this data directory; give each node its own with --data-dir")]
    Taken { path: PathBuf },
    /// It cannot be created or written.
    #[error("{path}: {error}; {}", advice(path, error))]
    Unusable { path: PathBuf, error: io::Error },
}

/// Another directory would lack the data of an existing one.
fn advice(path: &Path, error: &io::Error) -> &'static str {
    if error.kind() == io::ErrorKind::PermissionDenied && path.exists() {
        "run the node as the owner of this directory, or give its user the directory and its files (chown -R)"
    } else if crate::disk::is_full(error) {
        "free some space on this file system, or enlarge it"
    } else {
        "choose a writable data directory with --data-dir, or run without files with --persistence disabled"
    }
}

/// A directory's inode number and creation time. A move within its file system keeps them; a copy of its files does not.
pub type Origin = (u64, Option<SystemTime>);

pub fn origin(directory: &Path) -> io::Result<Origin> {
    directory.metadata().map(|metadata| (metadata.ino(), metadata.created().ok()))
}

/// Whether the node has created this entry of a data directory. The directory itself and its other entries are the
/// operator's: it may be the working directory, or hold the logs.
fn is_own(name: &str) -> bool {
    let others = [LOCK_FILE, layout::POSITIONS, "backups", "full-sync", "set-aside"];
    let settings =
        [layout::SETTINGS, "client-rules.json", "recovered-to.json", "scheduled-backups.json", "users.json"];
    layout::DATA.contains(&name)
        || others.contains(&name)
        || settings.contains(&name)
        || name.starts_with("replaced-")
}

/// Takes all access from the group and from others, recursively. Older releases, and copies made by hand, follow the umask.
fn make_private(entry: &fs::DirEntry) {
    let Some(metadata) = entry.metadata().ok().filter(|it| !it.is_symlink()) else { return };
    if metadata.mode() & 0o077 != 0 {
        // Some file systems have no modes, and only a file's owner may change them. The node must start anyway.
        drop(fs::set_permissions(entry.path(), fs::Permissions::from_mode(metadata.mode() & 0o7700)));
    }
    fs::read_dir(entry.path()).into_iter().flatten().flatten().for_each(|it| make_private(&it));
}

impl DataDir {
    /// Creates the directory if needed, locks it, and makes the node's files private.
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        let unusable = |error| DataDirError::Unusable { path: path.to_owned(), error };
        // The parent may also hold `dump.rdb`, which other users copy.
        path.parent().map_or(Ok(()), fs::create_dir_all).map_err(unusable)?;
        RealDisk.create_dir(path).map_err(unusable)?;
        let lock =
            File::options().create(true).truncate(false).write(true).mode(0o600).open(path.join(LOCK_FILE));
        let mut lock = lock.map_err(unusable)?;
        match rustix::fs::flock(&lock, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => {}
            Err(rustix::io::Errno::WOULDBLOCK) => return Err(DataDirError::Taken { path: path.to_owned() }),
            Err(errno) => return Err(unusable(errno.into())),
        }
        // The process ID is only for operators, so a full disk may refuse it. The lock itself is the `flock`.
        drop(lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id())));
        let entries = fs::read_dir(path).into_iter().flatten().flatten();
        entries.filter(|it| is_own(&it.file_name().to_string_lossy())).for_each(|it| make_private(&it));
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    /// Deletes the lock file, so that the directory can be removed. A failure shows when that is tried.
    pub fn remove_lock_file(&self) {
        drop(fs::remove_file(self.path.join(LOCK_FILE)));
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_has_one_owner_at_a_time() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("data/node-1");
        let held = DataDir::open(&path).unwrap();
        assert!(matches!(DataDir::open(&path), Err(DataDirError::Taken { .. })));
        drop(held);
        assert_eq!(DataDir::open(&path).unwrap().path(), path);
    }

    #[test]
    fn a_path_that_is_a_file_is_rejected() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = DataDir::open(file.path()).unwrap_err();
        assert!(error.to_string().contains("--data-dir"), "{error}");
    }
}
