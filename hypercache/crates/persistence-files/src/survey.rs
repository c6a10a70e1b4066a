//! Inspects a data directory and reports its content and any corruption. It changes nothing, and works while a node
//! uses the directory.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_data::value::limits::Limits;
use thiserror::Error;

use crate::disk::Disk;
use crate::layout::{snapshot_directory, wal_directory};
use crate::log::end::RecordedEnd;
use crate::log::read::{Block, Ending, Item, Reader, TornTail};
use crate::log::{Sequence, read, segment};
use crate::manifest::{ManifestError, SnapshotFile, StoreEntry};
use crate::record::Requests;
use crate::snapshot::Snapshot;
use crate::snapshot::read::Findings;
use crate::{Manifest, record, snapshot};

/// The most attempts at an inspection, which is repeated if a running node removes files meanwhile.
const ATTEMPTS: usize = 5;

#[derive(Debug, Error)]
pub enum SurveyError {
    /// The directory has no manifest.
    #[error("{0}: no manifest found; no node has persisted data in this directory")]
    Empty(PathBuf),
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    Log(#[from] read::ReadError),
    #[error(transparent)]
    Snapshot(#[from] snapshot::read::ReadError),
}

/// A corrupt part of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    pub path: PathBuf,
    pub offset: u64,
    pub reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundSnapshot {
    /// The snapshot's manifest entry.
    pub file: SnapshotFile,
    /// The number of readable keys.
    pub keys: u64,
    /// Whether it has no corruption.
    pub is_intact: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundStore {
    /// The store's manifest entry.
    pub store_entry: StoreEntry,
    /// Newest first.
    pub snapshots: Vec<FoundSnapshot>,
}

/// The state of the WAL. Records are counted from the first that a store may need.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FoundLog {
    pub segments: u64,
    pub bytes: u64,
    /// The number of readable records.
    pub records: u64,
    /// The first readable record, with its time in Unix milliseconds.
    pub first: Option<(Sequence, u64)>,
    /// The last readable record, with its time in Unix milliseconds.
    pub last: Option<(Sequence, u64)>,
    /// The unreadable records.
    pub missing: Vec<Range<Sequence>>,
    /// An unknown number of records is lost, starting with this one.
    pub lost_from: Option<Sequence>,
    /// A torn write at the end of the WAL. It does not count as corruption.
    pub tail: Option<TornTail>,
}

/// The result of inspecting a data directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    pub stores: Vec<FoundStore>,
    pub log: FoundLog,
    /// In no particular order.
    pub damages: Vec<Damage>,
}

impl Survey {
    pub fn of(disk: &Arc<dyn Disk>, directory: &Path) -> Result<Self, SurveyError> {
        let mut attempt = 1;
        loop {
            let manifest = find_manifest(&**disk, directory)?;
            let found = inspect(disk, directory, &manifest);
            let is_final = match &found {
                Ok(survey) if survey.damages.is_empty() => true,
                // The listed files existed when the manifest was written, so only a new manifest explains a missing
                // file.
                Ok(_) => find_manifest(&**disk, directory).is_ok_and(|(now, _)| now == manifest.0),
                Err(_) => false,
            };
            if is_final || attempt == ATTEMPTS {
                return found;
            }
            attempt += 1;
        }
    }

    /// Describes the data that a repair would lose. Empty if other files still have everything.
    pub fn losses(&self) -> Vec<String> {
        let of_log = self.log.missing.iter().map(|missing| match missing.end.saturating_sub(1) {
            last if last == missing.start => format!("the writes in record {last}"),
            last => format!("the writes in records {} to {last}", missing.start),
        });
        let of_end = self.log.lost_from.map(|first| format!("all writes from record {first} onward"));
        let of_store = |store: &FoundStore| {
            let (newest, name) = (store.snapshots.first()?, &store.store_entry.name);
            let has_other =
                store.snapshots.iter().any(|snapshot| snapshot.is_intact) || store.store_entry.was_empty;
            let lost = newest.file.keys.saturating_sub(newest.keys);
            (!has_other).then(|| format!("{lost} of {} keys in store {name}", newest.file.keys))
        };
        self.stores.iter().filter_map(of_store).chain(of_log).chain(of_end).collect()
    }
}

/// Reads the manifest, which must exist. The flag is true if its first copy was unusable.
pub fn find_manifest(disk: &dyn Disk, directory: &Path) -> Result<(Manifest, bool), SurveyError> {
    Manifest::read(disk, directory)?.ok_or_else(|| SurveyError::Empty(directory.to_owned()))
}

fn inspect(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    (manifest, is_copy): &(Manifest, bool),
) -> Result<Survey, SurveyError> {
    let mut damages = Vec::new();
    if *is_copy {
        let reason =
            "the first copy of the manifest is missing or corrupt; the second copy is intact".to_owned();
        damages.push(Damage { path: directory.to_owned(), offset: 0, reason });
    }
    let mut stores = Vec::new();
    for store_entry in &manifest.stores {
        let mut snapshots = Vec::new();
        for file in &store_entry.snapshots {
            let path = snapshot_directory(directory).join(&file.file);
            let findings = inspect_snapshot(&**disk, &path)?;
            let is_intact = findings.damage.is_empty();
            damages.extend(findings.damage.into_iter().map(|damage| Damage {
                path: path.clone(),
                offset: damage.offset,
                reason: damage.reason,
            }));
            snapshots.push(FoundSnapshot { file: file.clone(), keys: findings.keys, is_intact });
        }
        stores.push(FoundStore { store_entry: store_entry.clone(), snapshots });
    }
    let log = inspect_wal(disk, directory, manifest, &mut damages)?;
    Ok(Survey { stores, log, damages })
}

fn inspect_snapshot(disk: &dyn Disk, path: &Path) -> Result<Findings, SurveyError> {
    let limits = Limits::default();
    let unreadable =
        |reason: String| Findings { keys: 0, damage: vec![snapshot::read::Damage { offset: 0, reason }] };
    match Snapshot::open(disk, path, false) {
        Ok(snapshot) => Ok(snapshot.verify(limits)?),
        Err(snapshot::read::ReadError::Disk { error, .. }) if error.kind() == io::ErrorKind::NotFound => {
            Ok(unreadable("the file is listed in the manifest but missing".to_owned()))
        }
        Err(snapshot::read::ReadError::Damaged { damage, .. }) => {
            // Count the keys that are still readable.
            let rest = Snapshot::open(disk, path, true).and_then(|snapshot| snapshot.verify(limits));
            let mut findings = rest.unwrap_or_else(|_| Findings { keys: 0, damage: Vec::new() });
            if !findings.damage.contains(&damage) {
                findings.damage.insert(0, damage);
            }
            Ok(findings)
        }
        Err(error) => Err(error.into()),
    }
}

fn inspect_wal(
    disk: &Arc<dyn Disk>,
    directory: &Path,
    manifest: &Manifest,
    damages: &mut Vec<Damage>,
) -> Result<FoundLog, SurveyError> {
    // Read the recorded end first, because a running node's WAL only grows afterwards.
    let recorded = RecordedEnd::read(&**disk, directory, manifest.log_id);
    let directory = wal_directory(directory, manifest.log_id);
    let mut found = FoundLog::default();
    let segments = read::segments(&**disk, &directory)?;
    found.segments = segments.len() as u64;
    found.bytes = segment::bytes_of(&segments);
    let needed = manifest.stores.iter().filter_map(StoreEntry::needs_after).min();
    let from = needed.map_or(0, |after| after.saturating_add(1));
    let mut reader = Reader::of(Arc::clone(disk), segments, Some(manifest.log_id), from)?;
    if found.segments == 0 {
        // A node that persists anything has at least one segment.
        damages.push(Damage { path: directory, offset: 0, reason: "the WAL is missing".to_owned() });
        found.lost_from = needed.map(|_| from);
        return Ok(found);
    }
    let mut requests = Requests::default();
    while let Some(item) = reader.next_item()? {
        match item {
            Item::Header(_) => found.lost_from = None,
            Item::Block(block) => {
                found.lost_from = None;
                found.count(&block, &mut requests, damages);
            }
            Item::Damage(damage) => found.note_damage(damage, damages),
        }
    }
    match reader.ending() {
        Some(Ending::Torn(tail)) if found.lost_from.is_none() => found.tail = Some(tail.clone()),
        Some(Ending::Torn(_)) => {}
        _ => found.lost_from = None,
    }
    if let Some(damage) = reader.shortfall(recorded) {
        found.tail = None;
        found.note_damage(damage, damages);
    }
    Ok(found)
}

impl FoundLog {
    fn note_damage(&mut self, damage: read::Damage, damages: &mut Vec<Damage>) {
        let read::Damage { path, offset, reason, missing } = damage;
        damages.push(Damage { path, offset, reason });
        // If no valid frame follows, the number of lost records is unknown.
        self.lost_from = missing.is_empty().then_some(missing.start);
        self.missing.extend(Some(missing).filter(|missing| !missing.is_empty()));
    }

    fn count(&mut self, block: &Block, requests: &mut Requests, damages: &mut Vec<Damage>) {
        for (sequence, bytes) in block.records() {
            if let Err(malformed) = requests.read(bytes, |_| ()) {
                let reason = format!("record {sequence}: {malformed}");
                damages.push(Damage { path: block.path.clone(), offset: block.offset, reason });
                self.missing.push(sequence..sequence.saturating_add(1));
                continue;
            }
            let here = (sequence, record::time(bytes).unwrap_or(0));
            self.records += 1;
            self.first.get_or_insert(here);
            self.last = Some(here);
        }
    }
}

#[cfg(test)]
mod tests;
