//! Undoes the swaps of a transaction or a script that a crash has interrupted.

use std::sync::Arc;

use hypercache_persistence_files::Manifest;
use hypercache_persistence_files::log::read::{self, Item, Reader};

use crate::startup::{OpenParams, RecoveryError};
use crate::wal_directory;

impl OpenParams<'_> {
    /// The manifest without the swaps whose WAL record is missing. `Manifest::tentative` remains, but without swaps, so
    /// that the manifest is rewritten before the record's number is used again.
    pub(super) fn undo_tentative_swaps(&self, mut manifest: Manifest) -> Result<Manifest, RecoveryError> {
        let Some(tentative) = &mut manifest.tentative else { return Ok(manifest) };
        let (record, swaps) = (tentative.record, std::mem::take(&mut tentative.swaps));
        let segments = read::segments(&*self.disk, &wal_directory(self.directory, manifest.log_id))?;
        let mut reader = Reader::of(Arc::clone(&self.disk), segments, Some(manifest.log_id), record)?;
        while let Some(item) = reader.next_item()? {
            if matches!(item, Item::Block(_)) {
                return Ok(manifest);
            }
        }
        swaps.into_iter().rev().for_each(|numbers| manifest.exchange(numbers));
        Ok(manifest)
    }
}
