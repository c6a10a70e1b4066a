//! What the scheduler keeps in the data directory. A node that loses it only starts a new series of archives.

use std::path::Path;
use std::path::PathBuf;

use serde::Deserialize;
use serde::Serialize;

use crate::backup::listing::Receipt;
use crate::config::backup::Location;
use crate::persistence::disk::RealDisk;
use crate::persistence::manifest;
use crate::telemetry::Event;
use crate::telemetry::events::config::ConfigWarned;

const FILE: &str = "scheduled-backups.json";

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Record {
    /// Distinguishes standalone nodes that have the same name.
    pub id: u32,
    pub destination: String,
    /// Since when backups to that destination have been scheduled, in Unix seconds.
    pub since: u64,
    /// Keeps the age of the last backup right after a restart, even if the destination is unreachable.
    pub last: Option<Receipt>,
    #[serde(skip)]
    directory: PathBuf,
    #[serde(skip)]
    has_warned: bool,
}

impl Record {
    pub fn load(directory: &Path, location: &Location, now: u64) -> Self {
        let stored =
            std::fs::read(directory.join(FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let (destination, id) =
            (location.to_string(), stored.as_ref().map_or_else(rand::random, |it: &Self| it.id));
        let stored = stored.filter(|stored| stored.destination == destination);
        let (since, last) = stored.map_or((now, None), |stored| (stored.since.min(now), stored.last));
        Self { id, destination, since, last, directory: directory.to_owned(), has_warned: false }
    }

    pub fn save(&mut self) {
        let json = serde_json::to_vec(self).map_err(std::io::Error::other);
        if let Err(error) = json.and_then(|json| manifest::replace(&RealDisk, &self.directory, FILE, &json))
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let message = format!(
                "cannot write {}: {error}; after a restart, retention finds this node's archives only if backup.name \
                 is set",
                self.directory.join(FILE).display()
            );
            ConfigWarned { name: "backup.name", message: &message }.emit();
        }
    }
}
