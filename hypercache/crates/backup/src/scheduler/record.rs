//! The record that the scheduler persists in the data directory. A node that loses it only starts a new series of
//! archives.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

use hypercache_config::Config;
use hypercache_config::backup::Location;
use hypercache_persistence_files::data_dir::{Origin, origin};
use hypercache_persistence_files::disk::RealDisk;
use hypercache_persistence_files::manifest;
use hypercache_system::os;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::config::ConfigWarned;
use serde::{Deserialize, Serialize};

use crate::listing::Receipt;
use crate::scheduler::series::Series;

const FILE: &str = "scheduled-backups.json";

/// How long, in seconds, the archives of a process that may still be running elsewhere are exempt from retention.
const INHERITED_AGE_MAX: u64 = 30 * 24 * 3600;

/// Where a process has run. A block-level clone has the original's `Origin`, but not its mount.
#[derive(Debug, Serialize, Deserialize)]
struct Place {
    /// The boot ID and the device number. If they are unchanged, the directory's lock proves that the previous process
    /// has ended.
    mount: Option<(String, u64)>,
    /// The announced host, or else the host name.
    host: String,
    path: String,
}

impl Place {
    fn present(config: &Config) -> Self {
        let (directory, host) = (&config.node.data_dir, &config.cluster.announce.host);
        Self {
            mount: os::boot_id().zip(directory.metadata().ok().map(|metadata| metadata.dev())),
            host: if host.is_empty() { os::host_name() } else { host.clone() },
            path: directory.canonicalize().unwrap_or_default().display().to_string(),
        }
    }

    fn has_mount_of(&self, other: &Self) -> bool {
        self.mount.is_some() && self.mount == other.mount
    }

    /// Whether a process in this place can be the restart of a process in `other`.
    fn may_follow(&self, other: &Self) -> bool {
        self.has_mount_of(other) || (&self.host, &self.path) == (&other.host, &other.path)
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Record {
    /// Distinguishes standalone nodes that have the same name.
    pub id: u32,
    pub destination: String,
    /// Since when backups to that destination have been scheduled, in Unix seconds.
    pub since: u64,
    /// The last archive, so that its age is known after a restart even if the destination is unreachable.
    pub last: Option<Receipt>,
    pub series: Option<Series>,
    /// An upper bound on the start time of this node's last backup. None if a release without series wrote the file.
    pub attempted: Option<u64>,
    /// The archives that retention has kept, if this node has run the last backup.
    pub kept: BTreeSet<String>,
    /// The data was not written in this directory, or not while backups were scheduled.
    pub is_copy: bool,
    /// An older release without series wrote the file, and the node has not yet continued that release's archives.
    pub is_released: bool,
    origin: Option<Origin>,
    place: Option<Place>,
    /// When the node last started in another place after a crash, in Unix seconds. It may then be a clone of a running
    /// node.
    pub inherited_until: u64,
    /// When the node last started in another place after a clean stop.
    moved_at: u64,
    /// The process has stopped cleanly, and no other process has started on this data.
    pub is_stopped: bool,
    #[serde(skip)]
    directory: PathBuf,
    #[serde(skip)]
    has_warned: bool,
}

impl Record {
    /// Loads or creates the record. `has_keys` is whether the node has loaded any keys.
    pub fn load(config: &Config, location: &Location, has_keys: bool, now: u64) -> Self {
        let (directory, place) = (&config.node.data_dir, Place::present(config));
        let origin = origin(directory).ok();
        let stored: Option<Self> =
            std::fs::read(directory.join(FILE)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        let mut record = match stored {
            Some(stored) if stored.attempted.is_none() => Self { is_released: true, ..stored },
            Some(stored)
                if stored.origin == origin && stored.place.as_ref().is_none_or(|it| place.may_follow(it)) =>
            {
                match &stored.place {
                    Some(previous) if place.has_mount_of(previous) => stored,
                    _ if stored.is_stopped => Self { moved_at: now, ..stored },
                    _ => Self { inherited_until: now, ..stored },
                }
            }
            other => Self { id: rand::random(), is_copy: has_keys || other.is_some(), ..Self::default() },
        };
        let destination = location.to_string();
        if record.destination != destination {
            record = Self { destination, since: now, last: None, kept: BTreeSet::new(), ..record };
        }
        let (since, attempted) = (record.since.min(now), record.attempted.or(Some(now)));
        Self {
            since,
            attempted,
            origin,
            place: Some(place),
            is_stopped: false,
            directory: directory.to_owned(),
            ..record
        }
    }

    /// Whether retention must spare an archive, because this node may be a clone of the node that wrote it. A crash is
    /// indistinguishable from cloning, so after a crash the archive is spared until it is `INHERITED_AGE_MAX` old.
    /// After a clean stop it is spared only until the second backup: a running original would have written an archive
    /// by then. `previous` is the time of the backup before the present one.
    pub fn is_inherited(&self, receipt: &Receipt, previous: u64, now: u64) -> bool {
        let until = if previous > self.moved_at {
            self.inherited_until
        } else {
            self.inherited_until.max(self.moved_at)
        };
        receipt.time <= until && now.saturating_sub(receipt.time) < INHERITED_AGE_MAX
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
