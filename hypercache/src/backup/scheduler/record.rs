//! What the scheduler keeps in the data directory. A node that loses it only starts a new series of archives.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::path::PathBuf;
use std::time::SystemTime;

use serde::Deserialize;
use serde::Serialize;

use crate::backup::listing::Receipt;
use crate::backup::scheduler::series::Series;
use crate::config::backup::Location;
use crate::persistence::disk::RealDisk;
use crate::persistence::manifest;
use crate::telemetry::Event;
use crate::telemetry::events::config::ConfigWarned;

const FILE: &str = "scheduled-backups.json";

/// A directory's inode number and creation time. A move within its file system keeps them; a copy of its files does not.
type Origin = (u64, Option<SystemTime>);

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// Distinguishes standalone nodes that have the same name.
    pub id: u32,
    pub destination: String,
    /// Since when backups to that destination have been scheduled, in Unix seconds.
    pub since: u64,
    /// Keeps the age of the last backup right after a restart, even if the destination is unreachable.
    pub last: Option<Receipt>,
    pub series: Option<Series>,
    /// No backup of this node began after this time. None in the file of a release without series.
    pub attempted: Option<u64>,
    /// The archives that retention has kept, if this node has run the last backup.
    pub kept: BTreeSet<String>,
    /// The data was not written in this directory, or not while backups were scheduled.
    pub is_copy: bool,
    /// A release without series has written the file, and the node has yet to continue that release's archives.
    pub is_released: bool,
    origin: Option<Origin>,
    #[serde(skip)]
    directory: PathBuf,
    #[serde(skip)]
    has_warned: bool,
}

impl Record {
    /// `has_keys` is whether the node has loaded any.
    pub fn load(directory: &Path, location: &Location, has_keys: bool, now: u64) -> Self {
        let origin = directory.metadata().ok().map(|metadata| (metadata.ino(), metadata.created().ok()));
        let stored: Option<Self> =
            std::fs::read(directory.join(FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let mut record = match stored {
            Some(stored) if stored.attempted.is_none() => Self { is_released: true, ..stored },
            Some(stored) if stored.origin == origin => stored,
            other => Self { id: rand::random(), is_copy: has_keys || other.is_some(), ..Self::default() },
        };
        let destination = location.to_string();
        if record.destination != destination {
            record = Self { destination, since: now, last: None, kept: BTreeSet::new(), ..record };
        }
        let (since, attempted) = (record.since.min(now), record.attempted.or(Some(now)));
        Self { since, attempted, origin, directory: directory.to_owned(), ..record }
    }

    pub fn save(&mut self) {
        let json = serde_json::to_vec(self).map_err(std::io::Error::other);
        if let Err(error) = json.and_then(|json| manifest::replace(&RealDisk, &self.directory, FILE, &json))
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let message = format!(
                "cannot write {}: {error}; after a restart, this node may start a new series of archives",
                self.directory.join(FILE).display()
            );
            ConfigWarned { name: "backup.name", message: &message }.emit();
        }
    }
}
