//! The manifest lists which files of a data directory belong to which store.
//!
//! It is a JSON document followed by a line with its checksum, and is replaced atomically. A second copy is written
//! afterwards, in case the disk corrupts the first.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_config::index::StoredIndex;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::{Disk, DiskFile, append_all, if_found};
use crate::layout;
use crate::log::Sequence;

/// The format version that this build writes. It also reads version 1, which has no store indexes.
const FORMAT: u32 = 2;
/// The version of a manifest that has search indexes, which older builds must refuse.
const FORMAT_WITH_INDEXES: u32 = 3;

/// The file names of the two copies.
const NAMES: [&str; 2] = [layout::MANIFEST, layout::MANIFEST_COPY];

/// The suffix of a copy while it is written.
const UNFINISHED: &str = "new";

/// A node has few stores, so a larger file is rejected.
const BYTES_MAX: u64 = 16 << 20;

/// The persisted state of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    format: u32,
    pub log_id: u64,
    /// The secret hash seed. Persisting it keeps `SCAN` cursors valid across restarts.
    pub hash_seed: u64,
    /// The last `StoreEntry::number` that was assigned.
    pub last_number: u64,
    /// The persistent stores.
    pub stores: Vec<StoreEntry>,
    /// The swaps among `stores` whose transaction or script may not be in the WAL.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tentative: Option<Tentative>,
    /// By store name, the protected prefixes that the configuration had at the last start of 0.5.0. Read only until the
    /// node has a settings file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub configured_prefixes: BTreeMap<String, String>,
}

/// Swaps that hold only if the WAL has `record`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Tentative {
    pub record: Sequence,
    /// The `StoreEntry::number`s of each swap, in order.
    pub swaps: Vec<(u64, u64)>,
}

/// The persisted state of a store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Default)]
#[serde(deny_unknown_fields)]
pub struct StoreEntry {
    /// The ID that identifies the store's keys in WAL records and snapshots.
    pub number: u64,
    /// The name of the store that currently has these keys.
    pub name: String,
    /// The store's last index.
    #[serde(default)]
    pub index: Option<usize>,
    /// The store's cluster-wide id, if it has one.
    #[serde(default)]
    pub shared_as: Option<u64>,
    /// The store's last settings, by name. These settings recreate a store that is not in the configuration file.
    pub rules: BTreeMap<String, String>,
    /// The store's search indexes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub indexes: Vec<StoredIndex>,
    /// The WAL has every change after this record. `None` if the store does not use the WAL.
    pub logged_since: Option<Sequence>,
    /// The first and the last record at which the store has resumed its WAL since its last snapshot. The WAL lacks the
    /// writes that came before each, so a replay ends at the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resumed_at: Option<[Sequence; 2]>,
    /// Whether the store was empty at `logged_since`, so that the WAL alone can rebuild it.
    pub was_empty: bool,
    /// Newest first.
    pub snapshots: Vec<SnapshotFile>,
}

/// A starting point for recovering a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Base<'a> {
    /// `None` means an empty store.
    pub snapshot: Option<&'a SnapshotFile>,
    /// The last record that the base includes; the WAL has all later records. `None` if the WAL does not continue from
    /// this base.
    pub covered: Option<Sequence>,
}

impl StoreEntry {
    /// The possible starting points for recovery, best first.
    pub fn bases(&self) -> impl Iterator<Item = Base<'_>> {
        let from_snapshot = |snapshot| Base { snapshot: Some(snapshot), covered: self.continues(snapshot) };
        let nothing = Base { snapshot: None, covered: self.logged_since };
        let from_nothing = (self.was_empty && self.logged_since.is_some()).then_some(nothing);
        let all = || self.snapshots.iter().map(from_snapshot);
        // A snapshot from which the WAL does not continue comes last, because a replay into an empty store gives newer
        // data.
        let left_behind = all().filter(|base| base.covered.is_none());
        all().filter(|base| base.covered.is_some()).chain(from_nothing).chain(left_behind)
    }

    /// Whether the files have every write of a store that uses the WAL.
    pub fn is_complete(&self) -> bool {
        self.resumed_at.is_none() && self.bases().any(|base| base.covered.is_some())
    }

    /// Notes that the WAL has the store's writes after `record`. The earlier files stay valid until the next snapshot.
    pub fn begin_wal(&mut self, record: Sequence, is_empty: bool) {
        if is_empty || self.logged_since.is_none() {
            (self.logged_since, self.resumed_at, self.was_empty) = (Some(record), None, is_empty);
        } else {
            self.resumed_at = Some([self.resumed_at.map_or(record, |[first, _]| first), record]);
        }
    }

    /// Adds a snapshot, and retains this many. `logs` is whether the store uses the WAL.
    pub fn add_snapshot(&mut self, snapshot: SnapshotFile, retained: usize, logs: bool) {
        if !logs {
            (self.logged_since, self.resumed_at) = (None, None);
        } else if let Some([_, last]) = self.resumed_at.take_if(|[_, last]| *last <= snapshot.covered) {
            self.logged_since = Some(last);
        }
        self.snapshots.insert(0, snapshot);
        self.snapshots.truncate(retained);
        self.was_empty = false;
    }

    /// The store needs all WAL records after the returned record, so that the store can recover from any of its
    /// snapshots. `None` if the store needs no record.
    pub fn needs_after(&self) -> Option<Sequence> {
        let since = self.logged_since?;
        let oldest = self.snapshots.iter().filter_map(|snapshot| self.continues(snapshot)).min();
        Some(oldest.unwrap_or(since))
    }

    fn continues(&self, snapshot: &SnapshotFile) -> Option<Sequence> {
        Some(snapshot.covered).filter(|covered| self.logged_since.is_some_and(|since| since <= *covered))
    }
}

/// A complete snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotFile {
    /// The snapshot's name in the snapshot directory.
    pub file: String,
    /// The last WAL record that the snapshot includes.
    pub covered: Sequence,
    /// The snapshot's start time in Unix milliseconds.
    pub taken_at: u64,
    pub keys: u64,
    /// The file size.
    pub bytes: u64,
}

#[derive(Debug, Error)]
pub enum ManifestError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    /// Both copies are corrupt or truncated.
    #[error(
        "{path}: {reason}, and the second copy of the manifest is also unusable; restore the data \
         directory from a backup"
    )]
    Damaged { path: PathBuf, reason: String },
    /// A newer version wrote the manifest.
    #[error("{path}: format {format} was written by a newer version of HyperCache")]
    Later { path: PathBuf, format: u32 },
}

/// The field that every format version has.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Manifest {
    pub fn new(log_id: u64, hash_seed: u64) -> Self {
        let (stores, configured_prefixes) = (Vec::new(), BTreeMap::new());
        Self {
            format: FORMAT,
            log_id,
            hash_seed,
            last_number: 0,
            stores,
            tentative: None,
            configured_prefixes,
        }
    }

    /// Reads a directory's manifest, if it has one. The flag is true if the second copy had to be used.
    pub fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<(Self, bool)>, ManifestError> {
        let [first, second] = NAMES.map(|name| read_copy(disk, &directory.join(name)));
        match (first, second) {
            (Ok(Some(manifest)), _) => Ok(Some((manifest, false))),
            (_, Ok(Some(manifest))) => Ok(Some((manifest, true))),
            (Ok(None), Ok(None)) => Ok(None),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// Writes the manifest durably. After an error, either the old or the new manifest is intact.
    pub fn write(&self, disk: &dyn Disk, directory: &Path) -> io::Result<()> {
        let has_indexes = self.stores.iter().any(|store| !store.indexes.is_empty());
        let format = if has_indexes { FORMAT_WITH_INDEXES } else { self.format };
        let mut text =
            serde_json::to_string_pretty(&Self { format, ..self.clone() }).map_err(io::Error::other)?;
        text.push('\n');
        let checksum = xxh3_64(text.as_bytes());
        text.push_str(&format!("{checksum:016x}\n"));
        let [first, copy] = NAMES;
        replace(disk, directory, first, text.as_bytes())?;
        // The second copy only guards against corruption of the first, so it needs no fsync.
        let (new, _) = begin_new(disk, directory, copy, text.as_bytes())?;
        disk.rename(&new, &directory.join(copy))
    }

    /// Gives the keys with each of these numbers to the store that has the other's.
    pub fn exchange(&mut self, numbers: (u64, u64)) {
        let at = |number| self.stores.iter().position(|store| store.number == number);
        let (Some(left), Some(right)) = (at(numbers.0), at(numbers.1)) else { return };
        if let Ok([left, right]) = self.stores.get_disjoint_mut([left, right]) {
            std::mem::swap(&mut left.name, &mut right.name);
            std::mem::swap(&mut left.rules, &mut right.rules);
            std::mem::swap(&mut left.indexes, &mut right.indexes);
            std::mem::swap(&mut left.index, &mut right.index);
            std::mem::swap(&mut left.shared_as, &mut right.shared_as);
        }
    }

    /// The store with this `StoreEntry::number`.
    pub fn store_entry(&self, number: u64) -> Option<&StoreEntry> {
        self.stores.iter().find(|store_entry| store_entry.number == number)
    }

    pub fn store_entry_mut(&mut self, number: u64) -> Option<&mut StoreEntry> {
        self.stores.iter_mut().find(|store_entry| store_entry.number == number)
    }

    /// Adds a store without files, and returns its new number.
    pub fn add(&mut self, name: &str, rules: BTreeMap<String, String>) -> u64 {
        self.last_number += 1;
        let (number, name) = (self.last_number, name.to_owned());
        self.stores.push(StoreEntry { number, name, rules, ..StoreEntry::default() });
        number
    }
}

/// Replaces a file atomically and durably. After an error, either the old or the new file is intact.
pub fn replace(disk: &dyn Disk, directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let (new, file) = begin_new(disk, directory, name, bytes)?;
    file.sync_data()?;
    disk.rename(&new, &directory.join(name))?;
    disk.sync_dir(directory)
}

/// Writes a file under its temporary name.
fn begin_new(
    disk: &dyn Disk,
    directory: &Path,
    name: &str,
    bytes: &[u8],
) -> io::Result<(PathBuf, Arc<dyn DiskFile>)> {
    let path = directory.join(format!("{name}.{UNFINISHED}"));
    if_found(disk.remove(&path))?;
    let file = disk.create(&path)?;
    append_all(&*file, bytes)?;
    Ok((path, file))
}

fn read_copy(disk: &dyn Disk, path: &Path) -> Result<Option<Manifest>, ManifestError> {
    let disk_error = |error| ManifestError::Disk { path: path.to_owned(), error };
    let Some(bytes) = if_found(disk.read(path, BYTES_MAX)).map_err(disk_error)? else { return Ok(None) };
    let damaged = |reason: &str| ManifestError::Damaged { path: path.to_owned(), reason: reason.to_owned() };
    let text = std::str::from_utf8(&bytes).map_err(|_| damaged("the file is not valid UTF-8"))?;
    let (document, checksum) =
        text.trim_end().rsplit_once('\n').ok_or_else(|| damaged("the file is truncated"))?;
    let document = &text[..=document.len()];
    if u64::from_str_radix(checksum, 16) != Ok(xxh3_64(document.as_bytes())) {
        return Err(damaged("checksum mismatch"));
    }
    let Versioned { format } = serde_json::from_str(document).map_err(|error| damaged(&error.to_string()))?;
    if format > FORMAT_WITH_INDEXES {
        return Err(ManifestError::Later { path: path.to_owned(), format });
    }
    let manifest: Manifest = serde_json::from_str(document).map_err(|error| damaged(&error.to_string()))?;
    Ok(Some(Manifest { format: FORMAT, ..manifest }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;
    use crate::disk::faulty::{Fault, FaultyDisk, Tear};

    fn manifest() -> Manifest {
        let mut manifest = Manifest::new(7, u64::MAX);
        let rules = BTreeMap::from([("eviction".to_owned(), "lru".to_owned())]);
        let number = manifest.add("default", rules);
        manifest.store_entry_mut(number).unwrap().snapshots.push(SnapshotFile {
            file: "1-12.hcs".to_owned(),
            covered: 12,
            taken_at: 1_700_000_000_000,
            keys: 3,
            bytes: 400,
        });
        manifest.add("pages", BTreeMap::new());
        manifest
    }

    #[test]
    fn a_manifest_round_trips() {
        let directory = tempfile::tempdir().unwrap();
        assert!(Manifest::read(&RealDisk, directory.path()).unwrap().is_none());
        let mut written = manifest();
        written.write(&RealDisk, directory.path()).unwrap();
        assert_eq!(Manifest::read(&RealDisk, directory.path()).unwrap(), Some((written.clone(), false)));
        assert_eq!(written.add("third", BTreeMap::new()), 3);
        written.write(&RealDisk, directory.path()).unwrap();
        assert_eq!(Manifest::read(&RealDisk, directory.path()).unwrap(), Some((written, false)));
    }

    #[test]
    fn recovery_prefers_bases_that_the_wal_continues_from() {
        let snapshot = |covered: Sequence| SnapshotFile {
            file: covered.to_string(),
            covered,
            taken_at: 0,
            keys: 0,
            bytes: 0,
        };
        let recovery_plan = |store_entry: &StoreEntry| {
            let bases = store_entry.bases().map(|base| (base.snapshot.map(|one| one.covered), base.covered));
            (bases.collect::<Vec<_>>(), store_entry.needs_after())
        };
        let mut manifest = Manifest::new(1, 2);
        let number = manifest.add("default", BTreeMap::new());
        let store_entry = manifest.store_entry_mut(number).unwrap();
        assert_eq!(recovery_plan(store_entry), (vec![], None));
        store_entry.logged_since = Some(5);
        assert_eq!(recovery_plan(store_entry), (vec![], Some(5)), "no file has the store's earlier keys");
        store_entry.was_empty = true;
        assert_eq!(recovery_plan(store_entry), (vec![(None, Some(5))], Some(5)));
        store_entry.snapshots = vec![snapshot(9), snapshot(7)];
        let all = vec![(Some(9), Some(9)), (Some(7), Some(7)), (None, Some(5))];
        assert_eq!(recovery_plan(store_entry), (all, Some(7)));
        // The WAL was enabled after the older snapshot.
        (store_entry.logged_since, store_entry.was_empty) = (Some(8), false);
        assert_eq!(recovery_plan(store_entry), (vec![(Some(9), Some(9)), (Some(7), None)], Some(9)));
        // The store was empty when the WAL was enabled.
        (store_entry.logged_since, store_entry.was_empty) = (Some(12), true);
        assert_eq!(
            recovery_plan(store_entry),
            (vec![(None, Some(12)), (Some(9), None), (Some(7), None)], Some(12))
        );
        (store_entry.logged_since, store_entry.was_empty) = (None, false);
        assert_eq!(recovery_plan(store_entry), (vec![(Some(9), None), (Some(7), None)], None));
    }

    #[test]
    fn a_corrupt_manifest_falls_back_to_its_copy() {
        let directory = tempfile::tempdir().unwrap();
        let written = manifest();
        written.write(&RealDisk, directory.path()).unwrap();
        let [first, copy] = NAMES.map(|name| directory.path().join(name));
        let intact = std::fs::read(&first).unwrap();
        for at in 0..intact.len() {
            let mut changed = intact.clone();
            changed[at] ^= 1;
            std::fs::write(&first, &changed).unwrap();
            // Whitespace after the checksum is ignored.
            let expected = (written.clone(), at + 1 < intact.len());
            assert_eq!(
                Manifest::read(&RealDisk, directory.path()).unwrap().unwrap().0,
                expected.0,
                "byte {at}"
            );
        }
        std::fs::write(&first, &intact[..intact.len() / 2]).unwrap();
        assert_eq!(Manifest::read(&RealDisk, directory.path()).unwrap(), Some((written, true)));
        std::fs::write(&copy, b"").unwrap();
        let error = Manifest::read(&RealDisk, directory.path()).unwrap_err();
        assert!(error.to_string().contains("restore the data directory from a backup"), "{error}");
    }

    #[test]
    fn only_a_manifest_with_search_indexes_has_the_newer_format() {
        let directory = tempfile::tempdir().unwrap();
        let mut written = manifest();
        for (indexes, format) in [(vec![StoredIndex { id: 1, args: vec![b"a".into()] }], 3), (Vec::new(), 2)]
        {
            written.stores[0].indexes = indexes;
            written.write(&RealDisk, directory.path()).unwrap();
            let text = std::fs::read_to_string(directory.path().join(NAMES[0])).unwrap();
            assert!(text.contains(&format!("\"format\": {format}")), "{text}");
            assert_eq!(text.contains("indexes"), format == 3);
            assert_eq!(Manifest::read(&RealDisk, directory.path()).unwrap(), Some((written.clone(), false)));
        }
    }

    #[test]
    fn a_later_format_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let later = Manifest { format: 9, ..manifest() };
        later.write(&RealDisk, directory.path()).unwrap();
        let error = Manifest::read(&RealDisk, directory.path()).unwrap_err();
        assert!(error.to_string().contains("format 9 was written by a newer version"), "{error}");
    }

    #[test]
    fn a_crash_leaves_the_old_or_the_new_manifest() {
        let directory = Path::new("/data");
        let (old, new) = (manifest(), Manifest::new(8, 9));
        let mut survived = [false; 2];
        for calls in 1..60 {
            let disk = FaultyDisk::default();
            disk.create_dir(directory).unwrap();
            old.write(&disk, directory).unwrap();
            disk.fail(calls, Fault::Crash);
            let done = new.write(&disk, directory);
            let after = disk.crash(Tear::Tails(calls));
            let (found, _) = Manifest::read(&after, directory).unwrap().unwrap();
            assert!(found == old || found == new, "{calls}: {found:?}");
            if done.is_ok() {
                assert_eq!(found, new, "{calls}");
            }
            survived[usize::from(found == new)] = true;
        }
        assert_eq!(survived, [true; 2]);
    }
}
