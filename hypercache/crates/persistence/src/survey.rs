//! Looks through a data folder and tells what is there and what is wrong with it. Changes nothing, and may look at the folder of a
//! node that runs.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use hypercache_data::value::limits::Limits;
use thiserror::Error;

use crate::Manifest;
use crate::disk::Disk;
use crate::layout::log_folder;
use crate::layout::snapshot_folder;
use crate::log::Sequence;
use crate::log::read;
use crate::log::read::Block;
use crate::log::read::Ending;
use crate::log::read::Item;
use crate::log::read::Reader;
use crate::log::read::TornTail;
use crate::log::segment;
use crate::manifest::Kept;
use crate::manifest::ManifestError;
use crate::manifest::SnapshotFile;
use crate::record;
use crate::record::Requests;
use crate::snapshot;
use crate::snapshot::Snapshot;
use crate::snapshot::read::Findings;

/// How often it is begun anew when a running node removes files meanwhile.
const ATTEMPTS: usize = 5;

/// Why nothing can be told of a folder.
#[derive(Debug, Error)]
pub enum SurveyError {
    /// It is no data folder, or there is nothing in it.
    #[error("{0}: no manifest found; no node has persisted data in this directory")]
    Empty(PathBuf),
    /// The manifest cannot be used.
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    /// The log cannot be read.
    #[error(transparent)]
    Log(#[from] read::ReadError),
    /// A snapshot cannot be read.
    #[error(transparent)]
    Snapshot(#[from] snapshot::read::ReadError),
}

/// A place that is not as it was written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The file.
    pub path: PathBuf,
    /// Where it begins in it.
    pub offset: u64,
    /// What is wrong.
    pub reason: String,
}

/// The snapshot of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundSnapshot {
    /// As the manifest has it.
    pub file: SnapshotFile,
    /// Keys that can be read.
    pub keys: u64,
    /// Whether all of it is as it was written.
    pub is_whole: bool,
}

/// What there is of a store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundStore {
    /// As the manifest has it.
    pub kept: Kept,
    /// Its snapshots, the newest first.
    pub snapshots: Vec<FoundSnapshot>,
}

/// What there is of the log, as far as stores may need it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FoundLog {
    /// Files.
    pub segments: u64,
    /// Bytes of these.
    pub bytes: u64,
    /// Records that can be read.
    pub records: u64,
    /// The number and the time, in milliseconds since the Unix epoch, of the first of them.
    pub first: Option<(Sequence, u64)>,
    /// The same of the last.
    pub last: Option<(Sequence, u64)>,
    /// Records that cannot be read.
    pub missing: Vec<Range<Sequence>>,
    /// From this record on nothing can be read, and it is not known how many there were.
    pub lost_from: Option<Sequence>,
    /// What is left of a write that was interrupted, if the log ends in one. That is no damage.
    pub tail: Option<TornTail>,
}

/// What is in a data folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// The stores.
    pub stores: Vec<FoundStore>,
    /// The log.
    pub log: FoundLog,
    /// All that is damaged, in no order.
    pub damages: Vec<Damage>,
}

impl Survey {
    /// Looks through a folder.
    ///
    /// # Errors
    /// There is no data, it is of a later version, or the disk refuses.
    pub fn of(disk: &Arc<dyn Disk>, folder: &Path) -> Result<Self, SurveyError> {
        let mut attempt = 1;
        loop {
            let manifest = find_manifest(&**disk, folder)?;
            let found = look(disk, folder, &manifest);
            let is_final = match &found {
                Ok(survey) if survey.damages.is_empty() => true,
                // What the manifest names was there when it was written, so that only a change of it explains what is missing.
                Ok(_) => find_manifest(&**disk, folder).is_ok_and(|(now, _)| now == manifest.0),
                Err(_) => false,
            };
            if is_final || attempt == ATTEMPTS {
                return found;
            }
            attempt += 1;
        }
    }

    /// What a repair gives up, in words; nothing: it finds another way to all that there was.
    pub fn losses(&self) -> Vec<String> {
        let of_log = self.log.missing.iter().map(|missing| match missing.end.saturating_sub(1) {
            last if last == missing.start => format!("the writes in record {last}"),
            last => format!("the writes in records {} to {last}", missing.start),
        });
        let of_end = self.log.lost_from.map(|first| format!("all writes from record {first} onward"));
        let of_store = |store: &FoundStore| {
            let (newest, name) = (store.snapshots.first()?, &store.kept.name);
            let has_other = store.snapshots.iter().any(|snapshot| snapshot.is_whole) || store.kept.was_empty;
            let lost = newest.file.keys.saturating_sub(newest.keys);
            (!has_other).then(|| format!("{lost} of {} keys in store {name}", newest.file.keys))
        };
        self.stores.iter().filter_map(of_store).chain(of_log).chain(of_end).collect()
    }
}

/// The manifest of a folder, and whether its first copy was damaged.
///
/// # Errors
/// There is none, or it cannot be used.
pub fn find_manifest(disk: &dyn Disk, folder: &Path) -> Result<(Manifest, bool), SurveyError> {
    Manifest::read(disk, folder)?.ok_or_else(|| SurveyError::Empty(folder.to_owned()))
}

fn look(
    disk: &Arc<dyn Disk>,
    folder: &Path,
    (manifest, is_copy): &(Manifest, bool),
) -> Result<Survey, SurveyError> {
    let mut damages = Vec::new();
    if *is_copy {
        let reason =
            "the first copy of the manifest is missing or corrupt; the second copy is intact".to_owned();
        damages.push(Damage { path: folder.to_owned(), offset: 0, reason });
    }
    let mut stores = Vec::new();
    for kept in &manifest.stores {
        let mut snapshots = Vec::new();
        for file in &kept.snapshots {
            let path = snapshot_folder(folder).join(&file.file);
            let findings = look_at_snapshot(&**disk, &path)?;
            let is_whole = findings.damage.is_empty();
            damages.extend(findings.damage.into_iter().map(|damage| Damage {
                path: path.clone(),
                offset: damage.offset,
                reason: damage.reason,
            }));
            snapshots.push(FoundSnapshot { file: file.clone(), keys: findings.keys, is_whole });
        }
        stores.push(FoundStore { kept: kept.clone(), snapshots });
    }
    let log = look_at_log(disk, folder, manifest, &mut damages)?;
    Ok(Survey { stores, log, damages })
}

fn look_at_snapshot(disk: &dyn Disk, path: &Path) -> Result<Findings, SurveyError> {
    let limits = Limits::default();
    let told =
        |reason: String| Findings { keys: 0, damage: vec![snapshot::read::Damage { offset: 0, reason }] };
    match Snapshot::open(disk, path, false) {
        Ok(snapshot) => Ok(snapshot.verify(limits)?),
        Err(snapshot::read::ReadError::Disk { error, .. }) if error.kind() == io::ErrorKind::NotFound => {
            Ok(told("the file is listed in the manifest but missing".to_owned()))
        }
        Err(snapshot::read::ReadError::Damaged { damage, .. }) => {
            // What of it can still be read.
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

fn look_at_log(
    disk: &Arc<dyn Disk>,
    folder: &Path,
    manifest: &Manifest,
    damages: &mut Vec<Damage>,
) -> Result<FoundLog, SurveyError> {
    let folder = log_folder(folder, manifest.log_id);
    let mut found = FoundLog::default();
    let segments = read::segments(&**disk, &folder)?;
    found.segments = segments.len() as u64;
    found.bytes = segment::bytes_of(&segments);
    let needed = manifest.stores.iter().filter_map(Kept::needs_after).min();
    let from = needed.map_or(0, |after| after.saturating_add(1));
    let mut reader = Reader::of(Arc::clone(disk), segments, Some(manifest.log_id), from)?;
    if found.segments == 0 {
        // A node that keeps anything has one at the least.
        damages.push(Damage { path: folder, offset: 0, reason: "the WAL is missing".to_owned() });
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
            Item::Damage(read::Damage { path, offset, reason, missing }) => {
                damages.push(Damage { path, offset, reason });
                // If nothing comes behind it, nobody knows how many there were.
                found.lost_from = missing.is_empty().then_some(missing.start);
                found.missing.extend(Some(missing).filter(|missing| !missing.is_empty()));
            }
        }
    }
    match reader.ending() {
        Some(Ending::Torn(tail)) if found.lost_from.is_none() => found.tail = Some(tail.clone()),
        Some(Ending::Torn(_)) => {}
        _ => found.lost_from = None,
    }
    Ok(found)
}

impl FoundLog {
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
