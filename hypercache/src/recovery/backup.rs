//! Copies of all that is on disk, made while the node goes on.
//!
//! A copy takes no room at first: snapshots and complete segments never change, so it has second names of the same files. They
//! stay for as long as it does, whatever the node removes meanwhile.

use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::time::SystemTime;

use crate::persistence::Manifest;
use crate::persistence::disk::append_all;
use crate::persistence::layout::backup_folder;
use crate::persistence::layout::functions_file;
use crate::persistence::layout::log_folder;
use crate::persistence::layout::snapshot_folder;
use crate::persistence::log::Sealed;
use crate::persistence::log::segment;
use crate::persistence::manifest::Kept;
use crate::recovery::Reason;
use crate::recovery::SnapshotError;
use crate::recovery::Storage;
use crate::store::Store;
use crate::store::bulk::Work;
use crate::store::recorder::Sequence;

/// A copy that is whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Backup {
    /// Its name: when it was begun, and a number drawn by chance.
    pub name: String,
    /// Where it is, laid out as a data folder.
    pub folder: PathBuf,
    /// The last change that it has.
    pub record: Sequence,
    /// How many files there are beside the manifest.
    pub files: u64,
    /// Bytes that these have.
    pub bytes: u64,
}

impl Storage {
    /// Makes a copy below the data folder, to be taken elsewhere and removed by the caller. It has every change that was
    /// acknowledged before the call; stores without a log get a new snapshot first. May take as long as that.
    ///
    /// # Errors
    /// There is no copy.
    pub fn back_up(&self) -> Result<Backup, SnapshotError> {
        self.back_up_while(Work::Snapshot, || true)
    }

    /// As `back_up`. A snapshot that it needs runs as `work`, and waits for other work while `keep_waiting` returns true.
    pub(super) fn back_up_while(
        &self,
        work: Work,
        keep_waiting: impl Fn() -> bool,
    ) -> Result<Backup, SnapshotError> {
        let stores = self.unsaved_stores();
        if !stores.is_empty() {
            self.take_snapshots_while(&stores, (Reason::Command, work), keep_waiting)?;
        }
        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
        let name = format!("{time}-{:08x}", rand::random::<u32>());
        let folder = backup_folder(&self.folder).join(&name);
        let made = self.copy_to(&folder).map(|(record, files, bytes)| {
            let folder = folder.clone();
            Backup { name, folder, record, files, bytes }
        });
        if made.is_err() {
            // What is left of it is no copy, since it has no manifest.
            drop(self.disk.remove_folder(&folder));
        }
        made
    }

    /// The stores whose files lack some of their data.
    fn unsaved_stores(&self) -> Vec<usize> {
        let standings = self.standings();
        let incomplete = self.incomplete(&self.manifest.lock());
        let is_behind = |index: &usize| {
            incomplete.contains(index)
                || self.registry.get(*index).is_some_and(|store| store.promise().is_none())
                    && standings.get(index).is_some_and(|standing| standing.changes > 0)
        };
        self.kept_stores().into_iter().filter(is_behind).collect()
    }

    /// The stores with a log that cannot be made again from files: the log does not have their beginning.
    fn incomplete(&self, manifest: &Manifest) -> Vec<usize> {
        let is_whole = |kept: &Kept| kept.bases().any(|base| base.covered.is_some());
        let is_incomplete = |store: &&Store| {
            store.promise().is_some() && !manifest.kept(store.kept_as()).is_some_and(is_whole)
        };
        self.registry.all().filter(is_incomplete).map(Store::index).collect()
    }

    /// Makes the copy; the last record that it has, its files and their bytes.
    fn copy_to(&self, folder: &Path) -> Result<(Sequence, u64, u64), SnapshotError> {
        // As long as the manifest stays as it is, what it names is not removed.
        let manifest = self.manifest.lock();
        self.log.check().map_err(SnapshotError::Log)?;
        if !self.incomplete(&manifest).is_empty() {
            return Err(SnapshotError::Running);
        }
        // The manifest tells of no later record than those that are in the log by now.
        let Sealed { segments, next } = self.log.seal().map_err(SnapshotError::Log)?;
        let mut copied = manifest.clone();
        copied.stores.iter_mut().for_each(|kept| kept.snapshots.truncate(1));
        let log = log_folder(folder, copied.log_id);
        self.disk.create_dir(&log)?;
        self.disk.create_dir(&snapshot_folder(folder))?;
        for snapshot in copied.stores.iter().flat_map(|kept| &kept.snapshots) {
            let path = snapshot_folder(&self.folder).join(&snapshot.file);
            self.disk.link(&path, &snapshot_folder(folder).join(&snapshot.file))?;
        }
        match self.disk.link(&functions_file(&self.folder), &functions_file(folder)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error.into()),
            _ => {}
        }
        for path in needed(&copied, &segments, next) {
            if let Some(name) = path.file_name() {
                self.disk.link(path, &log.join(name))?;
            }
        }
        drop(manifest);
        self.end_log(&log, copied.log_id, next)?;
        let (mut files, mut bytes) = (0, 0);
        for folder in [&log, &snapshot_folder(folder), folder] {
            for path in self.disk.list(folder)? {
                files += 1;
                bytes += self.disk.open_to_read(&path)?.length()?;
            }
            self.disk.sync_dir(folder)?;
        }
        // Last: without it nobody takes the folder for a copy.
        copied.write(&*self.disk, folder)?;
        Ok((next - 1, files, bytes))
    }

    /// Says where the copied log ends, so that nobody takes a lost part for a write that was interrupted.
    fn end_log(&self, folder: &Path, log_id: u64, next: Sequence) -> io::Result<()> {
        let end = segment::Header { first: next, log_id, synced: next - 1, record: Vec::new() };
        let file = self.disk.create(&segment::path(folder, next))?;
        append_all(&*file, &end.encode())?;
        file.sync_data()
    }
}

/// The segments that have records which a store needs. `next`: the first record behind them.
fn needed<'a>(
    manifest: &Manifest,
    segments: &'a [PathBuf],
    next: Sequence,
) -> impl Iterator<Item = &'a PathBuf> {
    let after = manifest.stores.iter().filter_map(Kept::needs_after).min().unwrap_or(next);
    let ends = segments.iter().skip(1).map(move |path| segment::first_of(path).unwrap_or(next)).chain([next]);
    segments.iter().zip(ends).filter(move |(_, end)| *end > after.saturating_add(1)).map(|(path, _)| path)
}
