//! Checks whether the files reach back to the target of a point-in-time recovery.

use serde::Deserialize;
use serde::Serialize;

use crate::clock::unix_millis;
use crate::config::RecoverTo;
use crate::persistence::Manifest;
use crate::persistence::manifest;
use crate::persistence::manifest::Base;
use crate::persistence::manifest::StoreEntry;
use crate::recovery::startup::OpenParams;
use crate::recovery::startup::RecoveryError;

const FILE: &str = "recovered-to.json";
const BYTES_MAX: u64 = 1024;

/// The last point-in-time recovery of a cluster node, in Unix milliseconds. Its files lack the writes between the two
/// times.
#[derive(Serialize, Deserialize)]
struct Rewind {
    target: u64,
    time: u64,
}

impl OpenParams<'_> {
    /// Whether a base has no write after the recovery target.
    pub(super) fn is_in_time(&self, base: &Base<'_>) -> bool {
        match self.settings.recover_to {
            None => true,
            Some(RecoverTo::Time(time)) => base.snapshot.is_none_or(|snapshot| snapshot.taken_at <= time),
            Some(RecoverTo::Record(record)) => {
                base.snapshot.map_or(base.covered.unwrap_or(0), |snapshot| snapshot.covered) <= record
            }
        }
    }

    /// Fails if all files of a store are more recent than the target.
    pub(super) fn check_target(&self, manifest: &Manifest) -> Result<(), RecoveryError> {
        let is_too_recent = |store: &&StoreEntry| {
            store.bases().next().is_some() && !store.bases().any(|base| self.is_in_time(&base))
        };
        match self.settings.recover_to.zip(manifest.stores.iter().find(is_too_recent)) {
            Some((moment, store)) => Err(RecoveryError::TooEarly { store: store.name.clone(), moment }),
            None => Ok(()),
        }
    }

    /// Whether the node was already recovered to another time, after the target. Its replicas would pass for recovered
    /// ones.
    pub(super) fn has_other_rewind(&self) -> bool {
        let Some(RecoverTo::Time(target)) = self.settings.recover_to else { return false };
        let json = self.disk.read(&self.directory.join(FILE), BYTES_MAX).ok();
        let last = json.and_then(|json| serde_json::from_slice::<Rewind>(&json).ok());
        last.is_some_and(|last| last.target != target && target < last.time)
    }

    pub(super) fn record_rewind(&self) -> Result<(), RecoveryError> {
        let Some(RecoverTo::Time(target)) = self.settings.recover_to else { return Ok(()) };
        serde_json::to_vec(&Rewind { target, time: unix_millis() })
            .map_err(std::io::Error::other)
            .and_then(|json| manifest::replace(&*self.disk, self.directory, FILE, &json))
            .map_err(|error| RecoveryError::Disk { path: self.directory.join(FILE), error })
    }
}
