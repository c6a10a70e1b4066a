//! `places.json`: how the last process started and stopped.
//!
//! The file records the end of the WAL (`log::end`), and shows a restarted cluster node how far the positions in its
//! WAL can be trusted. A release that writes no positions to the WAL removes the file at startup. After a clean stop
//! the file also lists the positions, so that such a release can resume from them after a downgrade. The listed
//! positions are valid only if the WAL still ends at the same record.

use std::io;
use std::path::Path;

use hypercache_base::epoch::since_epoch;
use hypercache_cluster::progress::Loaded;
use hypercache_cluster_replication::positions::Place;
use hypercache_config::{Fsync, PersistenceMode, PlacementGroup};
use hypercache_persistence_files::disk::Disk;
use hypercache_persistence_files::layout::wal_directory;
use hypercache_persistence_files::log::end::{FILE_BYTES_MAX, RecordedEnd};
use hypercache_persistence_files::manifest;
use hypercache_store::recorder::Sequence;
use hypercache_store::{Registry, Store};
use hypercache_system::os;
use serde::{Deserialize, Serialize};

use crate::Storage;

const FILE: &str = hypercache_persistence_files::layout::POSITIONS;
const FORMAT: u32 = 1;
/// The placeholder for the last record while the node runs.
const RUNNING: Sequence = Sequence::MAX;

/// The last start that the cluster has numbered (`cluster::progress`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Start {
    #[default]
    None,
    /// The start of this process, with its number.
    Own(u64),
    /// The start of an earlier process. The records that were appended since that start do not count.
    Earlier(Loaded),
}

/// The circumstances of a process that writes positions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Run {
    /// Changes when the machine restarts, which is when the page cache is lost.
    pub boot_id: Option<String>,
    /// When the WAL's directory was created, in nanoseconds since the Unix epoch. A different time shows that the
    /// directory was copied or moved. An equal time does not prove the opposite.
    pub created: Option<u64>,
    pub start: Start,
    /// The WAL was on disk up to this record.
    pub synced: Sequence,
    /// The replication factors whose stores synced each write.
    pub synced_factors: Vec<PlacementGroup>,
    /// At the stop, every store without a WAL had a current snapshot.
    pub is_saved: bool,
}

impl Run {
    /// The current values from the operating system, for the WAL with this ID.
    pub(super) fn present(directory: &Path, log_id: u64) -> Self {
        let created =
            std::fs::metadata(wal_directory(directory, log_id)).and_then(|metadata| metadata.created());
        let created = created.ok().map(since_epoch);
        Self {
            boot_id: os::boot_id(),
            created: created.and_then(|time| u64::try_from(time.as_nanos()).ok()),
            ..Self::default()
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
struct Content {
    format: u32,
    log_id: u64,
    /// The last record of the WAL.
    record: Sequence,
    places: Vec<Place>,
    #[serde(default)]
    wal: RecordedEnd,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<Run>,
}

/// What the file says about the previous process.
#[derive(Debug, Default)]
pub(super) struct Previous {
    /// The previous process stopped cleanly, and the WAL has not changed since.
    pub is_stopped: bool,
    /// The positions of the previous process, if that process stopped cleanly.
    pub places: Vec<Place>,
    /// `None` if the previous process wrote no positions to the WAL.
    pub run: Option<Run>,
}

/// Reads the file for a WAL that ends at `record`. An unreadable file counts as missing.
pub(super) fn read(disk: &dyn Disk, directory: &Path, log_id: u64, record: Sequence) -> Previous {
    let bytes = disk.read(&directory.join(FILE), FILE_BYTES_MAX).ok();
    let content = bytes.and_then(|bytes| serde_json::from_slice::<Content>(&bytes).ok());
    let Some(content) = content.filter(|content| (content.format, content.log_id) == (FORMAT, log_id)) else {
        return Previous::default();
    };
    let is_stopped = content.record == record;
    Previous { is_stopped, places: if is_stopped { content.places } else { Vec::new() }, run: content.run }
}

/// What a cluster node has learned from the file at startup.
#[derive(Debug, Default)]
pub(super) struct Resumed {
    /// The positions that a clean stop saved, if the data still matches them.
    pub places: Vec<Place>,
    pub loaded: Loaded,
}

/// What this process has recorded in the file.
#[derive(Debug, Default)]
pub(super) struct Lifetime {
    /// The number that the cluster gave to this process's start.
    start: Option<u64>,
    is_stopped: bool,
}

impl Storage {
    /// The positions that the previous process saved at a clean stop.
    pub fn places(&self) -> &[Place] {
        &self.resumed.places
    }

    /// Where the data that was loaded ends.
    pub fn loaded(&self) -> Loaded {
        self.resumed.loaded
    }

    /// Persists the replicas' current positions and integrity, and then the number of this start.
    pub fn save_start(&self, number: u64) -> io::Result<()> {
        self.sync_positions()?;
        let mut lifetime = self.lifetime.lock();
        if lifetime.is_stopped {
            return Err(io::Error::other("the node has stopped"));
        }
        lifetime.start = Some(number);
        self.write_places(RUNNING, Vec::new(), lifetime.start)
    }

    /// On a cluster node, syncs a checkpoint of all positions.
    pub fn sync_positions(&self) -> io::Result<()> {
        self.checkpoint(&[]);
        self.log.sync().map_err(io::Error::other)
    }

    /// Records a clean stop. The WAL must be closed.
    pub fn save_positions(&self, places: Vec<Place>) -> io::Result<()> {
        let mut lifetime = self.lifetime.lock();
        lifetime.is_stopped = true;
        // A standalone node does not record its stop as clean, because a later start as a cluster node must not trust
        // it.
        let is_replica = self.positions.is_some() || !places.is_empty();
        self.write_places(if is_replica { self.log.appended() } else { RUNNING }, places, lifetime.start)
    }

    /// Records that the node runs.
    pub(super) fn note_running(&self) -> io::Result<()> {
        if self.positions.is_some() {
            self.sync_positions()?;
        }
        self.write_places(RUNNING, Vec::new(), None)
    }

    fn write_places(&self, record: Sequence, places: Vec<Place>, start: Option<u64>) -> io::Result<()> {
        let earlier = Some(self.loaded()).filter(|loaded| loaded.start > 0).map(Start::Earlier);
        let log_id = self.manifest.upgradable_read().log_id;
        let is_unsaved = |(index, changes): (usize, u64)| {
            changes > 0 && self.registry.get(index).is_some_and(|store| store.wal_policy().is_none())
        };
        let changes = || self.snapshot_statuses().into_iter().map(|(index, status)| (index, status.changes));
        let run = self.positions.as_ref().map(|_| Run {
            start: start.map(Start::Own).or(earlier).unwrap_or_default(),
            synced: self.log.synced(),
            synced_factors: synced_factors(&self.registry),
            is_saved: record != RUNNING && !changes().any(is_unsaved),
            ..Run::present(&self.directory, log_id)
        });
        let text = serde_json::to_vec(&Content {
            format: FORMAT,
            log_id,
            record,
            places,
            wal: self.log.end(),
            run,
        })?;
        manifest::replace(&*self.disk, &self.directory, FILE, &text)
    }
}

/// How the persistent stores of one placement group are written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Persistence {
    /// The group has no persistent store.
    None,
    /// At least one store has only snapshots.
    Snapshots,
    /// Each write is in the page cache before it is acknowledged.
    Written,
    /// Each write is on disk before it is acknowledged.
    Synced,
}

impl Persistence {
    pub(crate) fn of(registry: &Registry, group: PlacementGroup) -> Self {
        let is_persistent =
            |store: &&Store| store.group() == group && store.persistence_mode() != PersistenceMode::Disabled;
        let policies: Vec<_> = registry.all().filter(is_persistent).map(Store::wal_policy).collect();
        match () {
            () if policies.is_empty() => Self::None,
            () if policies.contains(&None) => Self::Snapshots,
            () if policies.iter().flatten().all(|wal_policy| wal_policy.fsync == Fsync::Always) => {
                Self::Synced
            }
            () => Self::Written,
        }
    }
}

/// The placement groups whose persistent stores all sync each write.
fn synced_factors(registry: &Registry) -> Vec<PlacementGroup> {
    PlacementGroup::all().filter(|group| Persistence::of(registry, *group) == Persistence::Synced).collect()
}
