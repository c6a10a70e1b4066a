//! Online backups of the data directory.
//!
//! A backup initially uses no disk space: snapshots and sealed WAL segments never change, so it consists of hard links.
//! These keep the files alive after the node removes them.

use std::io;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::{append_all, if_found};
use hypercache_persistence_files::layout::{
    backup_directory, functions_file, snapshot_directory, wal_directory,
};
use hypercache_persistence_files::log::{Sealed, segment};
use hypercache_persistence_files::manifest::StoreEntry;
use hypercache_store::captures::Work;
use hypercache_store::recorder::Sequence;

use crate::{Reason, SnapshotError, Storage};

/// A complete backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// The backup's start time and a random number.
    pub name: String,
    /// The backup's directory, which has the layout of a data directory.
    pub directory: PathBuf,
    /// The last WAL record in the backup.
    pub record: Sequence,
    /// The number of files, excluding the manifest.
    pub files: u64,
    /// The total size of the backup's files.
    pub bytes: u64,
}

impl Storage {
    /// Creates a backup below the data directory, which the caller must move or remove. It has every write acknowledged
    /// before the call. Stores without a WAL get a new snapshot first, which the call waits for.
    pub fn back_up(&self) -> Result<Backup, SnapshotError> {
        self.back_up_while(Work::Snapshot, || true)
    }

    /// Like `back_up`. If the backup needs a snapshot, the snapshot runs as `work`, and waits for other capture work
    /// while `keep_waiting` returns true.
    pub(super) fn back_up_while(
        &self,
        work: Work,
        keep_waiting: impl Fn() -> bool,
    ) -> Result<Backup, SnapshotError> {
        let stores = self.unsaved_stores();
        if !stores.is_empty() {
            self.take_snapshots_while(&stores, (Reason::Command, work), keep_waiting)?;
        }
        let name = unique_name();
        let directory = backup_directory(&self.directory).join(&name);
        let (record, files, bytes) = self.copy_to(&directory).inspect_err(|_| {
            // Any leftovers have no manifest, so they cannot be mistaken for a backup.
            drop(self.disk.remove_directory(&directory));
        })?;
        Ok(Backup { name, directory, record, files, bytes })
    }

    /// The stores whose files differ from their data. Evictions and the ends of sessions do not count as changes, but
    /// lower the number of keys.
    pub fn unsaved_stores(&self) -> Vec<usize> {
        let snapshot_statuses = self.snapshot_statuses();
        let incomplete = self.incomplete_stores();
        let is_behind = |index: &usize| {
            incomplete.contains(index)
                || self.registry.get(*index).zip(snapshot_statuses.get(index)).is_some_and(
                    |(store, status)| {
                        store.wal_policy().is_none()
                            && (status.changes > 0 || status.keys != store.census().keys as u64)
                    },
                )
        };
        self.persistent_stores().into_iter().filter(is_behind).collect()
    }

    /// Creates the backup. Returns its last record, its number of files and their size.
    fn copy_to(&self, directory: &Path) -> Result<(Sequence, u64, u64), SnapshotError> {
        // The files that the manifest names are not removed while it is locked.
        let manifest = self.manifest.upgradable_read();
        self.log.check().map_err(SnapshotError::Log)?;
        if !self.incomplete(&manifest).is_empty() {
            return Err(SnapshotError::Running);
        }
        // Seal now, so that the manifest refers to no record beyond the sealed segments.
        let Sealed { segments, next } = self.log.seal().map_err(SnapshotError::Log)?;
        let mut copied = manifest.clone();
        copied.stores.iter_mut().for_each(|persisted| persisted.snapshots.truncate(1));
        let log = wal_directory(directory, copied.log_id);
        self.disk.create_dir(&log)?;
        self.disk.create_dir(&snapshot_directory(directory))?;
        for snapshot in copied.stores.iter().flat_map(|persisted| &persisted.snapshots) {
            let path = snapshot_directory(&self.directory).join(&snapshot.file);
            self.disk.link(&path, &snapshot_directory(directory).join(&snapshot.file))?;
        }
        if_found(self.disk.link(&functions_file(&self.directory), &functions_file(directory)))?;
        for path in needed(&copied, &segments, next) {
            if let Some(name) = path.file_name() {
                self.disk.link(path, &log.join(name))?;
            }
        }
        drop(manifest);
        self.end_log(&log, copied.log_id, next)?;
        let (mut files, mut bytes) = (0, 0);
        for directory in [&log, &snapshot_directory(directory), directory] {
            for path in self.disk.list(directory)? {
                files += 1;
                bytes += self.disk.open_to_read(&path)?.length()?;
            }
            self.disk.sync_dir(directory)?;
        }
        // Write the manifest last, because it marks the backup as complete.
        copied.write(&*self.disk, directory)?;
        Ok((next - 1, files, bytes))
    }

    /// Marks the end of the copied WAL, so that a lost tail is not mistaken for a torn write.
    fn end_log(&self, directory: &Path, log_id: u64, next: Sequence) -> io::Result<()> {
        let end = segment::Header { first: next, log_id, synced: next - 1, record: Vec::new() };
        let file = self.disk.create(&segment::path(directory, next))?;
        append_all(&*file, &end.encode())?;
        file.sync_data()
    }
}

/// The present time and a random number.
pub(super) fn unique_name() -> String {
    let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
    format!("{time}-{:08x}", rand::random::<u32>())
}

/// The segments with records that some store needs. `next` is the first record after the last segment.
fn needed<'a>(
    manifest: &Manifest,
    segments: &'a [PathBuf],
    next: Sequence,
) -> impl Iterator<Item = &'a PathBuf> {
    let after = manifest.stores.iter().filter_map(StoreEntry::needs_after).min().unwrap_or(next);
    let ends = segments.iter().skip(1).map(move |path| segment::first_of(path).unwrap_or(next)).chain([next]);
    segments.iter().zip(ends).filter(move |(_, end)| *end > after.saturating_add(1)).map(|(path, _)| path)
}
