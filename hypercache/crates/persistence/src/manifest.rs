//! The manifest: which files of the data folder belong together, and to which stores.
//!
//! It is one JSON document with a line behind it that has its checksum, written as a new file that takes the place of the old
//! one. A second copy is written after the first, for the case that the disk damages that.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use serde::Deserialize;
use serde::Serialize;
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::disk::Disk;
use crate::disk::DiskFile;
use crate::disk::append_all;
use crate::log::Sequence;

/// The version of the format that is written. Those before it are read, too: 1 did not have the index of a store.
const FORMAT: u32 = 2;

/// The names of the two copies.
const NAMES: [&str; 2] = ["manifest.json", "manifest.copy.json"];

/// What is added to the name while a copy is written.
const UNFINISHED: &str = "new";

/// Larger ones are not read: a node has few stores.
const BYTES_MAX: u64 = 16 << 20;

/// What a node has on disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Manifest {
    format: u32,
    /// The id of the log.
    pub log_id: u64,
    /// The secret start of hashes, so that positions of `SCAN` stay valid.
    pub hash_seed: u64,
    /// The last number that was given to the keys of a store.
    pub last_number: u64,
    /// The stores that keep something.
    pub stores: Vec<Kept>,
}

/// What is on disk of a store's keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Kept {
    /// By which the files know them.
    pub number: u64,
    /// The store that shows them.
    pub name: String,
    /// The index that it had last.
    #[serde(default)]
    pub index: Option<usize>,
    /// The number by which the nodes of its cluster know the store, if it was given one.
    #[serde(default)]
    pub shared_as: Option<u64>,
    /// The rules that it had last, each by its key: for a store that the configuration does not name.
    pub rules: BTreeMap<String, String>,
    /// Each change after this record is in the log; none: the log has none of them.
    pub logged_since: Option<Sequence>,
    /// Whether it had no key then, so that the log alone makes all of it.
    pub was_empty: bool,
    /// Its snapshots, the newest first.
    pub snapshots: Vec<SnapshotFile>,
}

/// From what the keys of a store are made again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Base<'a> {
    /// The snapshot; none: nothing.
    pub snapshot: Option<&'a SnapshotFile>,
    /// The last record whose changes are in it. All after it are in the log; none: the log has nothing that goes on from there.
    pub covered: Option<Sequence>,
}

impl Kept {
    /// From what it can be made again, the best first.
    pub fn bases(&self) -> impl Iterator<Item = Base<'_>> {
        let from_snapshot = |snapshot| Base { snapshot: Some(snapshot), covered: self.continues(snapshot) };
        let nothing = Base { snapshot: None, covered: self.logged_since };
        let from_nothing = (self.was_empty && self.logged_since.is_some()).then_some(nothing);
        let all = || self.snapshots.iter().map(from_snapshot);
        // One that the log does not go on from is older than what the log alone makes.
        let left_behind = all().filter(|base| base.covered.is_none());
        all().filter(|base| base.covered.is_some()).chain(from_nothing).chain(left_behind)
    }

    /// The last record of the log that it does not need, whichever of its snapshots can be read; none: it needs no record.
    pub fn needs_after(&self) -> Option<Sequence> {
        let since = self.logged_since?;
        let oldest = self.snapshots.iter().filter_map(|snapshot| self.continues(snapshot)).min();
        Some(oldest.unwrap_or(since))
    }

    fn continues(&self, snapshot: &SnapshotFile) -> Option<Sequence> {
        Some(snapshot.covered).filter(|covered| self.logged_since.is_some_and(|since| since <= *covered))
    }
}

/// A snapshot that is whole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SnapshotFile {
    /// Its name in the folder of snapshots.
    pub file: String,
    /// The last record whose changes it has.
    pub covered: Sequence,
    /// When it was begun, in milliseconds since the Unix epoch.
    pub taken_at: u64,
    /// How many keys it has.
    pub keys: u64,
    /// Bytes of the file.
    pub bytes: u64,
}

/// Why a folder's manifest cannot be used.
#[derive(Debug, Error)]
pub enum ManifestError {
    /// The disk refuses.
    #[error("{path}: {error}")]
    Disk {
        /// The file.
        path: PathBuf,
        /// What the system says.
        error: io::Error,
    },
    /// It was changed or cut off, and so was its copy.
    #[error(
        "{path}: {reason}, and the second copy of the manifest is also unusable; restore the data \
         directory from a backup"
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// A later version wrote it.
    #[error("{path}: format {format} was written by a newer version of HyperCache")]
    Later {
        /// The file.
        path: PathBuf,
        /// The version of the format.
        format: u32,
    },
}

/// What any version's manifest has.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

impl Manifest {
    /// That of an empty folder.
    pub fn new(log_id: u64, hash_seed: u64) -> Self {
        Self { format: FORMAT, log_id, hash_seed, last_number: 0, stores: Vec::new() }
    }

    /// Reads that of a folder; none where there is none. Whether the first copy was not whole is told beside it.
    ///
    /// # Errors
    /// Neither copy can be used.
    pub fn read(disk: &dyn Disk, folder: &Path) -> Result<Option<(Self, bool)>, ManifestError> {
        let [first, second] = NAMES.map(|name| read_copy(disk, &folder.join(name)));
        match (first, second) {
            (Ok(Some(manifest)), _) => Ok(Some((manifest, false))),
            (_, Ok(Some(manifest))) => Ok(Some((manifest, true))),
            (Ok(None), Ok(None)) => Ok(None),
            (Err(error), _) | (_, Err(error)) => Err(error),
        }
    }

    /// Writes it, on disk when this returns.
    ///
    /// # Errors
    /// The disk refuses. Then either the old one or this one is there, whole.
    pub fn write(&self, disk: &dyn Disk, folder: &Path) -> io::Result<()> {
        let mut text = serde_json::to_string_pretty(self).map_err(io::Error::other)?;
        text.push('\n');
        let checksum = xxh3_64(text.as_bytes());
        text.push_str(&format!("{checksum:016x}\n"));
        let [first, copy] = NAMES;
        replace(disk, folder, first, text.as_bytes())?;
        // It is for the case that the disk damages the first, and need not be on disk at once.
        let (new, _) = begin_new(disk, folder, copy, text.as_bytes())?;
        disk.rename(&new, &folder.join(copy))
    }

    /// The keys that a number tells.
    pub fn kept(&self, number: u64) -> Option<&Kept> {
        self.stores.iter().find(|kept| kept.number == number)
    }

    /// As `kept`, to be changed.
    pub fn kept_mut(&mut self, number: u64) -> Option<&mut Kept> {
        self.stores.iter_mut().find(|kept| kept.number == number)
    }

    /// Adds the keys of a store, of which nothing is on disk yet, under a number of their own, which is told.
    pub fn add(&mut self, name: &str, rules: BTreeMap<String, String>) -> u64 {
        self.last_number += 1;
        let (number, name) = (self.last_number, name.to_owned());
        let kept = Kept {
            number,
            name,
            index: None,
            shared_as: None,
            rules,
            logged_since: None,
            was_empty: false,
            snapshots: Vec::new(),
        };
        self.stores.push(kept);
        number
    }
}

/// Puts a file in place of another, whole and on disk.
///
/// # Errors
/// The disk refuses. Then either the old one or this one is there, whole.
pub fn replace(disk: &dyn Disk, folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let (new, file) = begin_new(disk, folder, name, bytes)?;
    file.sync_data()?;
    disk.rename(&new, &folder.join(name))?;
    disk.sync_dir(folder)
}

/// Writes a file that has yet to get its name: where it is, and the file.
fn begin_new(
    disk: &dyn Disk,
    folder: &Path,
    name: &str,
    bytes: &[u8],
) -> io::Result<(PathBuf, Arc<dyn DiskFile>)> {
    let path = folder.join(format!("{name}.{UNFINISHED}"));
    match disk.remove(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.create(&path)?;
    append_all(&*file, bytes)?;
    Ok((path, file))
}

fn read_copy(disk: &dyn Disk, path: &Path) -> Result<Option<Manifest>, ManifestError> {
    let bytes = match disk.read(path, BYTES_MAX) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(ManifestError::Disk { path: path.to_owned(), error }),
    };
    let damaged = |reason: &str| ManifestError::Damaged { path: path.to_owned(), reason: reason.to_owned() };
    let text = std::str::from_utf8(&bytes).map_err(|_| damaged("the file is not valid UTF-8"))?;
    let (document, checksum) =
        text.trim_end().rsplit_once('\n').ok_or_else(|| damaged("the file is truncated"))?;
    let document = &text[..=document.len()];
    if u64::from_str_radix(checksum, 16) != Ok(xxh3_64(document.as_bytes())) {
        return Err(damaged("checksum mismatch"));
    }
    let Versioned { format } = serde_json::from_str(document).map_err(|error| damaged(&error.to_string()))?;
    if format > FORMAT {
        return Err(ManifestError::Later { path: path.to_owned(), format });
    }
    let manifest: Manifest = serde_json::from_str(document).map_err(|error| damaged(&error.to_string()))?;
    Ok(Some(Manifest { format: FORMAT, ..manifest }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::RealDisk;
    use crate::disk::faulty::Fault;
    use crate::disk::faulty::FaultyDisk;
    use crate::disk::faulty::Tear;

    fn manifest() -> Manifest {
        let mut manifest = Manifest::new(7, u64::MAX);
        let rules = BTreeMap::from([("eviction".to_owned(), "lru".to_owned())]);
        let number = manifest.add("default", rules);
        manifest.kept_mut(number).unwrap().snapshots.push(SnapshotFile {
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
    fn it_is_read_as_it_was_written() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Manifest::read(&RealDisk, folder.path()).unwrap().is_none());
        let mut written = manifest();
        written.write(&RealDisk, folder.path()).unwrap();
        assert_eq!(Manifest::read(&RealDisk, folder.path()).unwrap(), Some((written.clone(), false)));
        assert_eq!(written.add("third", BTreeMap::new()), 3);
        written.write(&RealDisk, folder.path()).unwrap();
        assert_eq!(Manifest::read(&RealDisk, folder.path()).unwrap(), Some((written, false)));
    }

    #[test]
    fn a_store_is_made_again_from_what_the_log_goes_on_from() {
        let snapshot = |covered: Sequence| SnapshotFile {
            file: covered.to_string(),
            covered,
            taken_at: 0,
            keys: 0,
            bytes: 0,
        };
        let told = |kept: &Kept| {
            let bases = kept.bases().map(|base| (base.snapshot.map(|one| one.covered), base.covered));
            (bases.collect::<Vec<_>>(), kept.needs_after())
        };
        let mut manifest = Manifest::new(1, 2);
        let number = manifest.add("default", BTreeMap::new());
        let kept = manifest.kept_mut(number).unwrap();
        assert_eq!(told(kept), (vec![], None));
        kept.logged_since = Some(5);
        assert_eq!(told(kept), (vec![], Some(5)), "it had keys that no file has");
        kept.was_empty = true;
        assert_eq!(told(kept), (vec![(None, Some(5))], Some(5)));
        kept.snapshots = vec![snapshot(9), snapshot(7)];
        let all = vec![(Some(9), Some(9)), (Some(7), Some(7)), (None, Some(5))];
        assert_eq!(told(kept), (all, Some(7)));
        // The log was switched on after the older one was taken.
        (kept.logged_since, kept.was_empty) = (Some(8), false);
        assert_eq!(told(kept), (vec![(Some(9), Some(9)), (Some(7), None)], Some(9)));
        // It had no key any more when that was done.
        (kept.logged_since, kept.was_empty) = (Some(12), true);
        assert_eq!(told(kept), (vec![(None, Some(12)), (Some(9), None), (Some(7), None)], Some(12)));
        (kept.logged_since, kept.was_empty) = (None, false);
        assert_eq!(told(kept), (vec![(Some(9), None), (Some(7), None)], None));
    }

    #[test]
    fn a_damaged_one_is_told_and_its_copy_taken() {
        let folder = tempfile::tempdir().unwrap();
        let written = manifest();
        written.write(&RealDisk, folder.path()).unwrap();
        let [first, copy] = NAMES.map(|name| folder.path().join(name));
        let whole = std::fs::read(&first).unwrap();
        for at in 0..whole.len() {
            let mut changed = whole.clone();
            changed[at] ^= 1;
            std::fs::write(&first, &changed).unwrap();
            // White space behind the checksum tells nothing.
            let expected = (written.clone(), at + 1 < whole.len());
            assert_eq!(Manifest::read(&RealDisk, folder.path()).unwrap().unwrap().0, expected.0, "byte {at}");
        }
        std::fs::write(&first, &whole[..whole.len() / 2]).unwrap();
        assert_eq!(Manifest::read(&RealDisk, folder.path()).unwrap(), Some((written, true)));
        std::fs::write(&copy, b"").unwrap();
        let error = Manifest::read(&RealDisk, folder.path()).unwrap_err();
        assert!(error.to_string().contains("restore the data directory from a backup"), "{error}");
    }

    #[test]
    fn a_later_format_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let later = Manifest { format: 9, ..manifest() };
        later.write(&RealDisk, folder.path()).unwrap();
        let error = Manifest::read(&RealDisk, folder.path()).unwrap_err();
        assert!(error.to_string().contains("format 9 was written by a newer version"), "{error}");
    }

    /// Whatever a crash leaves, the old one or the new one is there.
    #[test]
    fn a_crash_leaves_one_of_two() {
        let folder = Path::new("/data");
        let (old, new) = (manifest(), Manifest::new(8, 9));
        let mut survived = [false; 2];
        for calls in 1..60 {
            let disk = FaultyDisk::default();
            disk.create_dir(folder).unwrap();
            old.write(&disk, folder).unwrap();
            disk.fail(calls, Fault::Crash);
            let done = new.write(&disk, folder);
            let after = disk.crash(Tear::Tails(calls));
            let (found, _) = Manifest::read(&after, folder).unwrap().unwrap();
            assert!(found == old || found == new, "{calls}: {found:?}");
            if done.is_ok() {
                assert_eq!(found, new, "{calls}");
            }
            survived[usize::from(found == new)] = true;
        }
        assert_eq!(survived, [true; 2]);
    }
}
