//! The file that keeps votes and entries of the consensus. Everything is on disk before anybody is told of it.
//!
//! It is a row of frames, each written and synced before the next: length (4 bytes), checksum (8, beginning with the frame's place in
//! the file), records as JSON. So a frame that is not whole was never promised, unless one follows it.
//!
//! A log without a `Record::Format` has format 1. That record is appended once feature level 2 is active.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use hypercache_persistence::disk::Disk;
use hypercache_persistence::disk::DiskFile;
use hypercache_persistence::disk::append_all;
use hypercache_persistence::manifest;
use serde::Deserialize;
use serde::Serialize;
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::identity::FORMAT;
use crate::identity::NEWER;
use crate::raft::format::Entry;
use crate::raft::format::Place;
use crate::raft::format::Vote;

pub(super) const FILE: &str = "consensus.log";
const HEAD_BYTES: usize = 12;
/// Longer files are not read: entries are few and short, and those that a snapshot has are removed.
const BYTES_MAX: u64 = 256 << 20;

/// What is written at once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    /// A vote, in place of any before.
    Vote(Vote),
    /// Entries that follow those before.
    Entries(Vec<Entry>),
    /// All entries from this index on are void.
    Cut(u64),
    /// All entries up to this one are in a snapshot and gone.
    Purged(Place),
    /// The file has this format from here on.
    Format(u32),
}

/// What the file comes to.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Kept {
    /// The format, if the file declares one.
    pub format: Option<u32>,
    /// The last vote.
    pub vote: Option<Vote>,
    /// The last entry that is gone because a snapshot has it.
    pub purged: Option<Place>,
    /// The entries, by index.
    pub entries: BTreeMap<u64, Entry>,
}

impl Kept {
    /// Takes in a record.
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

    /// The last entry there is or was.
    pub fn last(&self) -> Option<Place> {
        self.entries.last_key_value().map(|(_, entry)| entry.place).or(self.purged)
    }

    fn records(&self) -> Vec<Record> {
        let entries: Vec<Entry> = self.entries.values().cloned().collect();
        let vote = self.vote.map(Record::Vote);
        let purged = self.purged.map(Record::Purged);
        let entries = Some(Record::Entries(entries)).filter(|_| !self.entries.is_empty());
        self.format.map(Record::Format).into_iter().chain(vote).chain(purged).chain(entries).collect()
    }
}

/// Why the file cannot be used.
#[derive(Debug, Error)]
pub enum LogError {
    /// The disk refuses.
    #[error("{path}: {error}")]
    Disk {
        /// The file.
        path: PathBuf,
        /// What the system says.
        error: io::Error,
    },
    /// The file has a later format, or an intact record of an unknown kind.
    #[error("{0}: {NEWER}")]
    Newer(PathBuf),
    /// What others may rely on is not there any more.
    #[error("{path}: corrupt at byte {offset}; remove this file to rejoin the cluster as a new node")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Where the damage begins.
        offset: u64,
    },
}

/// The file, open to be written.
#[derive(Debug)]
pub struct LogFile {
    disk: Arc<dyn Disk>,
    folder: PathBuf,
    file: Arc<dyn DiskFile>,
    length: u64,
}

impl LogFile {
    /// Opens that of a folder, which is made where there is none, and cuts off what a crash has interrupted.
    ///
    /// # Errors
    /// The disk refuses, or the file is damaged.
    pub fn open(disk: Arc<dyn Disk>, folder: &Path) -> Result<(Self, Kept), LogError> {
        let path = folder.join(FILE);
        let refused = |error| LogError::Disk { path: path.clone(), error };
        let bytes = match disk.read(&path, BYTES_MAX) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                manifest::replace(&*disk, folder, FILE, &[]).map_err(refused)?;
                Vec::new()
            }
            Err(error) => return Err(refused(error)),
        };
        let (kept, offset) = parse(&bytes, &path)?;
        let file = disk.open(&path).map_err(refused)?;
        if offset < bytes.len() {
            file.truncate(offset as u64).and_then(|()| file.sync_data()).map_err(refused)?;
        }
        Ok((Self { disk, folder: folder.to_owned(), file, length: offset as u64 }, kept))
    }

    /// Adds records; on disk when this returns.
    ///
    /// # Errors
    /// The disk refuses. Nobody knows then what the file has, and it must be opened anew.
    pub fn append(&mut self, records: &[Record]) -> io::Result<()> {
        let frame = frame(self.length, records)?;
        append_all(&*self.file, &frame)?;
        self.file.sync_data()?;
        self.length += frame.len() as u64;
        Ok(())
    }

    /// Writes the file anew, with this alone.
    ///
    /// # Errors
    /// As `append`; either the old file or the new one is there, whole.
    pub fn rewrite(&mut self, kept: &Kept) -> io::Result<()> {
        let frame = frame(0, &kept.records())?;
        manifest::replace(&*self.disk, &self.folder, FILE, &frame)?;
        self.file = self.disk.open(&self.folder.join(FILE))?;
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
pub(super) fn read(disk: &dyn Disk, directory: &Path) -> Result<Option<Kept>, LogError> {
    let path = directory.join(FILE);
    match disk.read(&path, BYTES_MAX) {
        Ok(bytes) => Ok(Some(parse(&bytes, &path)?.0)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::Disk { path, error }),
    }
}

/// Atomically replaces a directory's log, which must not be open.
pub(super) fn write(disk: &dyn Disk, directory: &Path, kept: &Kept) -> io::Result<()> {
    manifest::replace(disk, directory, FILE, &frame(0, &kept.records())?)
}

/// The contents of the intact frames, and their total length.
fn parse(bytes: &[u8], path: &Path) -> Result<(Kept, usize), LogError> {
    let (mut kept, mut offset) = (Kept::default(), 0);
    while let Some(payload) = payload_at(bytes, offset) {
        // The checksum is right, so a frame that cannot be parsed is neither torn nor corrupt.
        let records: Vec<Record> =
            serde_json::from_slice(payload).map_err(|_| LogError::Newer(path.to_owned()))?;
        records.into_iter().for_each(|record| kept.take(record));
        if kept.format.is_some_and(|format| format > FORMAT) {
            return Err(LogError::Newer(path.to_owned()));
        }
        offset += HEAD_BYTES + payload.len();
    }
    if (offset + 1..bytes.len()).any(|later| payload_at(bytes, later).is_some()) {
        return Err(LogError::Damaged { path: path.to_owned(), offset: offset as u64 });
    }
    Ok((kept, offset))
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
    use hypercache_persistence::disk::faulty::Fault;
    use hypercache_persistence::disk::faulty::FaultyDisk;
    use hypercache_persistence::disk::faulty::Tear;

    use super::*;
    use crate::raft::format::Says;

    const FOLDER: &str = "/data/cluster";

    fn entry(term: u64, index: u64) -> Entry {
        Entry { place: Place { term, node: 1, index }, says: Says::Nothing }
    }

    fn disk() -> FaultyDisk {
        let disk = FaultyDisk::default();
        disk.create_dir(Path::new(FOLDER)).unwrap();
        disk
    }

    fn open(disk: &FaultyDisk) -> Result<(LogFile, Kept), LogError> {
        LogFile::open(Arc::new(disk.clone()), Path::new(FOLDER))
    }

    /// A life of a log: votes, entries, some void, some purged.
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

    fn run(file: &mut LogFile, kept: &mut Kept, step: Record) -> io::Result<()> {
        let purges = matches!(step, Record::Purged(_));
        kept.take(step.clone());
        if purges { file.rewrite(kept) } else { file.append(&[step]) }
    }

    #[test]
    fn what_was_written_is_read() {
        let disk = disk();
        let (mut file, mut kept) = open(&disk).unwrap();
        assert_eq!(kept, Kept::default());
        for step in steps() {
            run(&mut file, &mut kept, step).unwrap();
            assert_eq!(open(&disk).unwrap().1, kept);
        }
        assert_eq!((kept.entries.len(), kept.last()), (11, Some(entry(2, 31).place)));
        assert_eq!(kept.vote.unwrap().term, 3);
    }

    /// Whatever a crash leaves, all that was promised is there, and at the most one step more.
    #[test]
    fn a_crash_takes_nothing_that_was_promised() {
        let mut crashes = 0;
        for calls in 1..200 {
            for tear in [Tear::Nothing, Tear::All, Tear::Tails(calls), Tear::Sectors(calls)] {
                let disk = disk();
                let (mut file, mut kept) = open(&disk).unwrap();
                disk.fail(calls, Fault::Crash);
                let mut promised = kept.clone();
                let mut has_failed = false;
                for step in steps() {
                    if run(&mut file, &mut kept, step).is_err() {
                        has_failed = true;
                        break;
                    }
                    promised = kept.clone();
                }
                let found =
                    open(&disk.crash(tear)).unwrap_or_else(|error| panic!("{calls} {tear:?}: {error}")).1;
                assert!(found == promised || found == kept, "{calls} {tear:?}: {found:?}");
                crashes += u32::from(has_failed);
            }
        }
        assert!(crashes > 40, "{crashes}");
    }

    #[test]
    fn a_log_of_a_newer_build_is_neither_truncated_nor_called_corrupt() {
        for payload in [&br#"[{"Format":3}]"#[..], br#"[{"Unknown":1}]"#] {
            let (disk, path) = (disk(), Path::new(FOLDER).join(FILE));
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
    fn damage_is_told_from_a_torn_end() {
        let disk = disk();
        let (mut file, mut kept) = open(&disk).unwrap();
        for step in steps().into_iter().take(4) {
            run(&mut file, &mut kept, step).unwrap();
        }
        let path = Path::new(FOLDER).join(FILE);
        let whole = disk.read(&path, BYTES_MAX).unwrap();
        disk.edit(&path, |bytes| bytes[20] ^= 1);
        let error = open(&disk).unwrap_err().to_string();
        assert!(error.contains("corrupt at byte 0") && error.contains("remove this file"), "{error}");
        disk.edit(&path, |bytes| *bytes = whole[..whole.len() - 1].to_vec());
        assert_eq!(open(&disk).unwrap().1.vote.unwrap().term, 1, "the last vote was not promised");
    }
}
