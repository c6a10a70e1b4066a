//! Finds what a node had at the target of a point-in-time recovery, and whether its files reach back that far.

use std::path::Path;
use std::sync::Arc;

use hypercache_config::RecoverTo;
use hypercache_persistence_files::disk::{Disk, if_found};
use hypercache_persistence_files::manifest::{Base, StoreEntry};
use hypercache_persistence_files::{Manifest, layout, manifest};
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use serde::{Deserialize, Serialize};

use crate::Storage;
use crate::definitions::Definitions;
use crate::startup::{OpenParams, RecoveryError};

const FILE: &str = "recovered-to.json";
const BYTES_MAX: u64 = 1024;

/// The stores at the target, and the function libraries if they have changed since.
type Rewound = (Manifest, Option<Vec<u8>>);

/// The last point-in-time recovery of a cluster node. The node's files lack the writes between `target` and `time`,
/// which are in Unix milliseconds.
#[derive(Serialize, Deserialize)]
struct Rewind {
    target: u64,
    time: u64,
    /// The ID of the WAL that the recovery began.
    log_id: u64,
}

/// Whether a base has no write after a target.
fn is_in_time(base: &Base<'_>, target: RecoverTo) -> bool {
    match target {
        RecoverTo::Time(time) => base.snapshot.is_none_or(|snapshot| snapshot.taken_at <= time),
        RecoverTo::Record(record) => {
            base.snapshot.map_or(base.covered.unwrap_or(0), |snapshot| snapshot.covered) <= record
        }
    }
}

fn last_rewind(disk: &dyn Disk, directory: &Path) -> Option<Rewind> {
    serde_json::from_slice(&disk.read(&directory.join(FILE), BYTES_MAX).ok()?).ok()
}

impl Storage {
    /// The target and the WAL's ID, if the WAL began with a cluster node's point-in-time recovery.
    pub fn last_rewind(&self) -> Option<(u64, u64)> {
        let last = last_rewind(&*self.disk, &self.directory)?;
        (last.log_id == self.manifest.read().log_id).then_some((last.target, last.log_id))
    }
}

impl OpenParams<'_> {
    /// Whether a base has no write after the recovery target.
    pub(super) fn is_in_time(&self, base: &Base<'_>) -> bool {
        self.settings.recover_to.is_none_or(|target| is_in_time(base, target))
    }

    /// The manifest with the stores that a data directory had at a target. Fails if all files of some store are more
    /// recent than the target.
    pub fn manifest_at(
        disk: &Arc<dyn Disk>,
        directory: &Path,
        manifest: &Manifest,
        moment: RecoverTo,
    ) -> Result<Manifest, RecoveryError> {
        Self::reachable(&Definitions::read(disk, directory, manifest.log_id)?, manifest, moment)
            .map(|(rewound, _)| rewound)
    }

    /// The stores and function libraries that this start loads.
    pub(super) fn rewind(&self, manifest: &Manifest) -> Result<Rewound, RecoveryError> {
        let Some(target) = self.settings.recover_to else { return Ok((manifest.clone(), None)) };
        let definitions = Definitions::read(&self.disk, self.directory, manifest.log_id)?;
        let rewound = Self::reachable(&definitions, manifest, target)?;
        if definitions.may_lack_drop(manifest, target) {
            let message = "a store was dropped or migrated at a time that this data directory has no record of. If \
                that was after the target, the recovery lacks the store; restore it from a backup";
            ConfigWarned { name: "persistence.recover_to", message }.emit();
        }
        Ok(rewound)
    }

    fn reachable(
        definitions: &Definitions,
        manifest: &Manifest,
        moment: RecoverTo,
    ) -> Result<Rewound, RecoveryError> {
        let rewound = definitions.manifest_at(manifest, moment)?;
        let is_too_recent = |store: &&StoreEntry| {
            store.bases().next().is_some() && !store.bases().any(|base| is_in_time(&base, moment))
        };
        if let Some(store) = rewound.stores.iter().find(is_too_recent) {
            return Err(RecoveryError::TooEarly { store: store.name.clone(), moment });
        }
        Ok((rewound, definitions.functions_at(moment)?))
    }

    /// Puts back the function libraries that the node had at the recovery target.
    pub(super) fn rewind_functions(&self, payload: Option<Vec<u8>>) -> Result<(), RecoveryError> {
        let path = layout::functions_file(self.directory);
        let replaced = match payload {
            None => Ok(()),
            Some(payload) if payload.is_empty() => if_found(self.disk.remove(&path)).map(drop),
            Some(payload) => manifest::replace(&*self.disk, self.directory, layout::FUNCTIONS, &payload),
        };
        replaced.map_err(|error| RecoveryError::Disk { path, error })
    }

    /// Whether an earlier recovery to a different target ran after the current target. If the node started anyway, its
    /// replicas would be mistaken for replicas at the current target.
    pub(super) fn has_other_rewind(&self) -> bool {
        let Some(RecoverTo::Time(target)) = self.settings.recover_to else { return false };
        last_rewind(&*self.disk, self.directory)
            .is_some_and(|last| last.target != target && target < last.time)
    }

    pub(super) fn record_rewind(&self, log_id: u64) -> Result<(), RecoveryError> {
        let Some(RecoverTo::Time(target)) = self.settings.recover_to else { return Ok(()) };
        serde_json::to_vec(&Rewind { target, time: unix_millis(), log_id })
            .map_err(std::io::Error::other)
            .and_then(|json| manifest::replace(&*self.disk, self.directory, FILE, &json))
            .map_err(|error| RecoveryError::Disk { path: self.directory.join(FILE), error })
    }
}
