//! Defers loading each snapshot until the WAL replay reaches the point at which the snapshot was taken.
//!
//! Stores take their snapshots at different times. One store may have shrunk after its snapshot, and another store may
//! have grown into the freed memory before taking its own. The two snapshots then may not fit in memory together.

use std::cmp::Reverse;

use hypercache_base::memory_policy::FILES_LOADED_TOGETHER;
use hypercache_config::Recovery;
use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::snapshot::Snapshot;
use hypercache_store::recorder::Sequence;

use crate::snapshot_directory;
use crate::startup::{Found, OpenParams, RecoveryError};

/// A snapshot that is not loaded yet.
pub(super) struct Deferred {
    /// The store's on-disk number.
    pub number: u64,
    /// The last WAL record that the snapshot includes; `Sequence::MAX` if the WAL does not continue from the snapshot.
    pub covered: Sequence,
    file: String,
}

impl OpenParams<'_> {
    /// The snapshots that are newer than another store's data, the newest first. `bytes` is the size of the files.
    ///
    /// A replay cannot fall back to an older snapshot, so only intact snapshots are deferred.
    pub(super) fn deferrable(&self, manifest: &Manifest, bytes: u64) -> Vec<Deferred> {
        let (limit, mut deferred) = (self.registry.pressure.limit().bytes, Vec::new());
        let is_ordinary = self.settings.recovery == Recovery::Strict && self.settings.recover_to.is_none();
        if !is_ordinary || limit == 0 || bytes <= FILES_LOADED_TOGETHER.of(limit) {
            return deferred;
        }
        let is_loaded = |number| self.registry.all().any(|store| store.disk_id() == number);
        let stores = manifest.stores.iter().filter(|persisted| is_loaded(persisted.number));
        let bases: Vec<_> = stores.filter_map(|it| Some((it.number, it.bases().next()?))).collect();
        let earliest = bases.iter().filter_map(|(_, base)| base.covered).min().unwrap_or(Sequence::MAX);
        let is_intact = |file: &str| {
            let path = snapshot_directory(self.directory).join(file);
            Snapshot::open(&*self.disk, &path, false).is_ok_and(|snapshot| snapshot.is_intact())
        };
        for (number, base) in bases {
            let covered = base.covered.unwrap_or(Sequence::MAX);
            if let Some(snapshot) = base.snapshot.filter(|it| covered > earliest && is_intact(&it.file)) {
                deferred.push(Deferred { number, covered, file: snapshot.file.clone() });
            }
        }
        deferred.sort_by_key(|it| Reverse(it.covered));
        deferred
    }

    /// Loads the deferred snapshots that include no record after `last`. No record may be applied meanwhile.
    pub(super) fn load_deferred(&self, last: Sequence, found: &mut Found) -> Result<(), RecoveryError> {
        while let Some(Deferred { number, file, .. }) = found.deferred.pop_if(|it| it.covered <= last) {
            if let Some(store) = self.registry.all().find(|store| store.disk_id() == number) {
                self.load_file(&file, store, false, &found.overflow)
                    .map_err(|error| self.unreadable(error))?;
            }
        }
        Ok(())
    }
}
