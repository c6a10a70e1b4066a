//! The file that persists Raft votes and entries. Every write is synced before it is acknowledged.
//!
//! The file is a sequence of frames, each synced before the next is written: a 4-byte length, an 8-byte checksum seeded
//! with the frame's offset, and records as JSON. An incomplete frame was therefore never acknowledged, unless another
//! frame follows it.
//!
//! A log without a `Record::Format` has format 1. That record is appended once the node has metadata.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hypercache_persistence_files::disk::{Disk, DiskFile, append_all, if_found};
use hypercache_persistence_files::manifest;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::identity::{FORMAT, NEWER};
use crate::raft::format::{Entry, LogPosition, Vote};

pub(super) const FILE: &str = "consensus.log";
const HEAD_BYTES: usize = 12;
/// The size limit for reading the file. Entries are few and small, and snapshots purge them.
const BYTES_MAX: u64 = 256 << 20;

/// One change to the log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// Replaces the vote.
    Vote(Vote),
    /// Appends entries.
    Entries(Vec<Entry>),
    /// Truncates the entries from this index on.
    Cut(u64),
    /// Purges the entries up to and including this one, which a snapshot covers.
    Purged(LogPosition),
    /// The file has this format from here on.
    Format(u32),
}

/// The state that results from the file's records.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogContents {
    /// The format, if the file declares one.
    pub format: Option<u32>,
    /// The last vote.
    pub vote: Option<Vote>,
    /// The last purged entry.
    pub purged: Option<LogPosition>,
    /// The entries, by index.
    pub entries: BTreeMap<u64, Entry>,
}

impl LogContents {
    pub fn take(&mut self, record: Record) {
        match record {
            Record::Format(format) => self.format = Some(format),
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Entries(entries) => {
                self.entries.extend(entries.into_iter().map(|entry| (entry.place.index, entry)));
            }
            Record::Cut(from) => drop(self.entries.split_off(&from)),
            Record::Purged(place) => {
                self.entries = self.entries.split_off(&(place.index + 1));
                self.purged = Some(place);
            }
        }
    }

    /// The last entry, even if it was purged.
    pub fn last(&self) -> Option<LogPosition> {
        self.entries.last_key_value().map(|(_, entry)| entry.place).or(self.purged)
    }

    fn records(&self) -> Vec<Record> {
        let entries: Vec<Entry> = self.entries.values().cloned().collect();
        let vote = self.vote.map(Record::Vote);
        let purged = self.purged.map(Record::Purged);
        let entries = (!self.entries.is_empty()).then_some(Record::Entries(entries));
        self.format.map(Record::Format).into_iter().chain(vote).chain(purged).chain(entries).collect()
    }
}

/// Why the file cannot be used.
#[derive(Debug, Error)]
pub enum LogError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    /// The file has a later format, or an intact record of an unknown kind.
    #[error("{0}: {NEWER}")]
    Newer(PathBuf),
    /// Acknowledged records are corrupt.
    #[error("{path}: corrupt at byte {offset}; remove this file to rejoin the cluster as a new node")]
    Damaged { path: PathBuf, offset: u64 },
}

/// The file, open for writing.
#[derive(Debug)]
pub struct LogFile {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    file: Arc<dyn DiskFile>,
    length: u64,
}

impl LogFile {
    /// Opens or creates a directory's log, and truncates a torn write at its end.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> Result<(Self, LogContents), LogError> {
        let path = directory.join(FILE);
        let disk_error = |error| LogError::Disk { path: path.clone(), error };
        let found = if_found(disk.read(&path, BYTES_MAX)).map_err(disk_error)?;
        if found.is_none() {
            manifest::replace(&*disk, directory, FILE, &[]).map_err(disk_error)?;
        }
        let bytes = found.unwrap_or_default();
        let (contents, offset) = parse(&bytes, &path)?;
        let file = disk.open(&path).map_err(disk_error)?;
        if offset < bytes.len() {
            file.truncate(offset as u64).and_then(|()| file.sync_data()).map_err(disk_error)?;
        }
        Ok((Self { disk, directory: directory.to_owned(), file, length: offset as u64 }, contents))
    }

    /// Appends and syncs records. After an error the contents are unknown, and the file must be reopened.
    pub fn append(&mut self, records: &[Record]) -> io::Result<()> {
        let frame = frame(self.length, records)?;
        append_all(&*self.file, &frame)?;
        self.file.sync_data()?;
        self.length += frame.len() as u64;
        Ok(())
    }

    /// Atomically replaces the file. After an error it must be reopened.
    pub fn rewrite(&mut self, contents: &LogContents) -> io::Result<()> {
        let frame = frame(0, &contents.records())?;
        manifest::replace(&*self.disk, &self.directory, FILE, &frame)?;
        self.file = self.disk.open(&self.directory.join(FILE))?;
        self.length = frame.len() as u64;
        Ok(())
    }
}

fn frame(offset: u64, records: &[Record]) -> io::Result<Vec<u8>> {
    let payload = serde_json::to_vec(records).map_err(io::Error::other)?;
    let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
    let checksum = xxh3_64_with_seed(&payload, offset);
    Ok([&length.to_le_bytes()[..], &checksum.to_le_bytes(), &payload].concat())
}

/// Reads a directory's log without changing it. Returns none if the file is missing.
pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<LogContents>, LogError> {
    let path = directory.join(FILE);
    match disk.read(&path, BYTES_MAX) {
        Ok(bytes) => Ok(Some(parse(&bytes, &path)?.0)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::Disk { path, error }),
    }
}

/// Atomically replaces a directory's log, which must not be open.
pub(super) fn write(disk: &dyn Disk, directory: &Path, contents: &LogContents) -> io::Result<()> {
    manifest::replace(disk, directory, FILE, &frame(0, &contents.records())?)
}

/// The contents of the intact frames, and their total length.
fn parse(bytes: &[u8], path: &Path) -> Result<(LogContents, usize), LogError> {
    let (mut contents, mut offset) = (LogContents::default(), 0);
    while let Some(payload) = payload_at(bytes, offset) {
        // The checksum is right, so a frame that cannot be parsed is neither torn nor corrupt.
        let records: Vec<Record> =
            serde_json::from_slice(payload).map_err(|_| LogError::Newer(path.to_owned()))?;
        records.into_iter().for_each(|record| contents.take(record));
        if contents.format.is_some_and(|format| format > FORMAT) {
            return Err(LogError::Newer(path.to_owned()));
        }
        offset += HEAD_BYTES + payload.len();
    }
    if (offset + 1..bytes.len()).any(|later| payload_at(bytes, later).is_some()) {
        return Err(LogError::Damaged { path: path.to_owned(), offset: offset as u64 });
    }
    Ok((contents, offset))
}

/// The payload of the frame at `offset`, if there is an intact one.
fn payload_at(bytes: &[u8], offset: usize) -> Option<&[u8]> {
    let (head, rest) = bytes.get(offset..)?.split_at_checked(HEAD_BYTES)?;
    let (length, checksum) = head.split_first_chunk::<4>()?;
    let payload = rest.get(..u32::from_le_bytes(*length) as usize).filter(|payload| !payload.is_empty())?;
    (checksum == xxh3_64_with_seed(payload, offset as u64).to_le_bytes()).then_some(payload)
}

#[cfg(test)]
mod tests {
    use hypercache_fixtures::faulty_disk::{Fault, FaultyDisk, Tear};

    use super::*;
    use crate::raft::format::Payload;

    const DIRECTORY: &str = "/data/cluster";

    fn entry(term: u64, index: u64) -> Entry {
        Entry { place: LogPosition { term, node: 1, index }, says: Payload::Nothing }
    }

    fn disk() -> FaultyDisk {
        let disk = FaultyDisk::default();
        disk.create_dir(Path::new(DIRECTORY)).unwrap();
        disk
    }

    fn open(disk: &FaultyDisk) -> Result<(LogFile, LogContents), LogError> {
        LogFile::open(Arc::new(disk.clone()), Path::new(DIRECTORY))
    }

    /// Votes, appends, a truncation and a purge.
    fn steps() -> Vec<Record> {
        let vote = |term| Record::Vote(Vote { term, node: 1, has_won: false });
        vec![
            vote(1),
            Record::Entries(vec![entry(1, 0), entry(1, 1)]),
            Record::Entries((2..40).map(|index| entry(1, index)).collect()),
            vote(2),
            Record::Format(FORMAT),
            Record::Cut(30),
            Record::Entries(vec![entry(2, 30)]),
            Record::Purged(entry(1, 20).place),
            Record::Entries(vec![entry(2, 31)]),
            vote(3),
        ]
    }

    fn run(file: &mut LogFile, contents: &mut LogContents, step: Record) -> io::Result<()> {
        let purges = matches!(step, Record::Purged(_));
        contents.take(step.clone());
        if purges { file.rewrite(contents) } else { file.append(&[step]) }
    }

    #[test]
    fn appended_records_are_read_back() {
        let disk = disk();
        let (mut file, mut contents) = open(&disk).unwrap();
        assert_eq!(contents, LogContents::default());
        for step in steps() {
            run(&mut file, &mut contents, step).unwrap();
            assert_eq!(open(&disk).unwrap().1, contents);
        }
        assert_eq!((contents.entries.len(), contents.last()), (11, Some(entry(2, 31).place)));
        assert_eq!(contents.vote.unwrap().term, 3);
    }

    /// After a crash, the log has every acknowledged step and at most one more.
    #[test]
    fn a_crash_loses_no_acknowledged_record() {
        let mut crashes = 0;
        for calls in 1..200 {
            for tear in [Tear::Nothing, Tear::All, Tear::Tails(calls), Tear::Sectors(calls)] {
                let disk = disk();
                let (mut file, mut contents) = open(&disk).unwrap();
                disk.fail(calls, Fault::Crash);
                let mut promised = contents.clone();
                let mut has_failed = false;
                for step in steps() {
                    if run(&mut file, &mut contents, step).is_err() {
                        has_failed = true;
                        break;
                    }
                    promised = contents.clone();
                }
                let found =
                    open(&disk.crash(tear)).unwrap_or_else(|error| panic!("{calls} {tear:?}: {error}")).1;
                assert!(found == promised || found == contents, "{calls} {tear:?}: {found:?}");
                crashes += u32::from(has_failed);
            }
        }
        assert!(crashes > 40, "{crashes}");
    }

    #[test]
    fn a_log_of_a_newer_build_is_neither_truncated_nor_called_corrupt() {
        for payload in [&br#"[{"Format":3}]"#[..], br#"[{"Unknown":1}]"#] {
            let (disk, path) = (disk(), Path::new(DIRECTORY).join(FILE));
            open(&disk).unwrap().0.append(&steps()).unwrap();
            disk.edit(&path, |bytes| {
                let checksum = xxh3_64_with_seed(payload, bytes.len() as u64);
                bytes.extend(
                    [&(payload.len() as u32).to_le_bytes()[..], &checksum.to_le_bytes(), payload].concat(),
                );
            });
            let before = disk.read(&path, BYTES_MAX).unwrap();
            assert!(matches!(open(&disk), Err(LogError::Newer(_))));
            assert_eq!(disk.read(&path, BYTES_MAX).unwrap(), before);
        }
    }

    #[test]
    fn corruption_is_distinguished_from_a_torn_write() {
        let disk = disk();
        let (mut file, mut contents) = open(&disk).unwrap();
        for step in steps().into_iter().take(4) {
            run(&mut file, &mut contents, step).unwrap();
        }
        let path = Path::new(DIRECTORY).join(FILE);
        let intact = disk.read(&path, BYTES_MAX).unwrap();
        disk.edit(&path, |bytes| bytes[20] ^= 1);
        let error = open(&disk).unwrap_err().to_string();
        assert!(error.contains("corrupt at byte 0") && error.contains("remove this file"), "{error}");
        disk.edit(&path, |bytes| *bytes = intact[..intact.len() - 1].to_vec());
        assert_eq!(open(&disk).unwrap().1.vote.unwrap().term, 1, "the last vote was not acknowledged");
    }
}
