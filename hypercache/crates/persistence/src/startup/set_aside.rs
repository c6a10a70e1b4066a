//! Preserves the files of a data directory before a recovery replaces them with less data.

use std::io;
use std::path::{Path, PathBuf};

use hypercache_config::PersistenceMode;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::disk::{Disk, append_all, if_found, read_up_to};
use hypercache_persistence_files::layout::{definitions_directory, functions_file, set_aside_directory};
use hypercache_telemetry::Event;
use hypercache_telemetry::events::persistence::FilesSetAside;

use crate::backup::unique_name;
use crate::startup::{OpenParams, RecoveryError};
use crate::{snapshot_directory, wal_directory};

const COPY_BUFFER_BYTES: usize = 1 << 20;

impl OpenParams<'_> {
    /// Whether a store has loaded keys, but is no longer persistent.
    pub(super) fn unpersists_keys(&self) -> bool {
        self.registry.all().any(|store| {
            store.persistence_mode() == PersistenceMode::Disabled
                && store.disk_id() != 0
                && store.census().keys > 0
        })
    }

    /// Makes a data directory of the present files, and logs where it is. The node never writes to these files again, so
    /// hard links preserve them.
    pub(super) fn set_aside(&self, manifest: &Manifest, reason: &'static str) -> Result<(), RecoveryError> {
        let target = set_aside_directory(self.directory).join(unique_name());
        if let Err(error) = self.link_files(manifest, &target) {
            // Remove the incomplete directory, because the next start creates a new one.
            drop(self.disk.remove_directory(&target));
            return Err(RecoveryError::SetAside { path: target, error });
        }
        FilesSetAside { directory: &target.to_string_lossy(), reason }.emit();
        Ok(())
    }

    fn link_files(&self, manifest: &Manifest, target: &Path) -> io::Result<()> {
        let disk = &*self.disk;
        let directories = |root: &Path| {
            [
                wal_directory(root, manifest.log_id),
                snapshot_directory(root),
                definitions_directory(root, manifest.log_id),
            ]
        };
        for (from, to) in directories(self.directory).iter().zip(directories(target)) {
            disk.create_dir(&to)?;
            let paths: Vec<PathBuf> = if_found(disk.list(from))?.unwrap_or_default();
            for name in paths.iter().filter_map(|path| path.file_name()) {
                link_or_copy(disk, &from.join(name), &to.join(name))?;
            }
            to.ancestors().take_while(|path| *path != target).try_for_each(|path| disk.sync_dir(path))?;
        }
        if_found(link_or_copy(disk, &functions_file(self.directory), &functions_file(target)))?;
        manifest.write(disk, target)?;
        disk.sync_dir(&set_aside_directory(self.directory))?;
        disk.sync_dir(self.directory)
    }
}

/// Creates a hard link, or copies the file, because not every file system has hard links.
fn link_or_copy(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    if disk.link(from, to).is_ok() {
        return Ok(());
    }
    let (source, copy) = (disk.open_to_read(from)?, disk.create(to)?);
    let (mut buffer, mut offset) = (vec![0; COPY_BUFFER_BYTES], 0);
    loop {
        let count = read_up_to(&*source, offset, &mut buffer)?;
        if count == 0 {
            return copy.sync_data();
        }
        append_all(&*copy, &buffer[..count])?;
        offset += count as u64;
    }
}
