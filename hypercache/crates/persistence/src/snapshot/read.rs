//! Reads the file of a snapshot, and tells what is wrong with it.

use std::io;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;
use std::vec;

use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::Reader;
use hypercache_data::value::limits::Limits;
use thiserror::Error;

use crate::disk::Disk;
use crate::disk::DiskFile;
use crate::snapshot::entry;
use crate::snapshot::format::Block;
use crate::snapshot::format::END;
use crate::snapshot::format::End;
use crate::snapshot::format::HEAD;
use crate::snapshot::format::Head;
use crate::snapshot::format::HeadFault;
use crate::snapshot::format::Sums;
use crate::snapshot::format::VERSION;
use crate::snapshot::read::blocks::Blocks;
use crate::snapshot::read::blocks::Piece;
use crate::snapshot::read::blocks::Stored;
use crate::window::Window;

pub(super) mod blocks;
mod streamed;

/// A part of a file that is not as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("at byte {offset}: {reason}")]
pub struct Damage {
    /// Where it begins.
    pub offset: u64,
    /// What is wrong.
    pub reason: String,
}

/// Why a snapshot cannot be read.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The system refuses.
    #[error("{path}: {error}")]
    Disk {
        /// The file.
        path: PathBuf,
        /// What it says.
        error: io::Error,
    },
    /// It was written by another version of this program.
    #[error("{path}: unsupported format version {version}; this build supports versions up to {VERSION}")]
    Version {
        /// The file.
        path: PathBuf,
        /// Its version.
        version: u16,
    },
    /// It is not whole.
    #[error("{path}: corrupt {damage}")]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        damage: Damage,
    },
    /// It was given up.
    #[error("reading the snapshot was cancelled")]
    Cancelled,
}

/// What a file was found to have that was read to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Findings {
    /// Keys that can be read.
    pub keys: u64,
    /// What is wrong, in the order of the file.
    pub damage: Vec<Damage>,
}

/// The file of a snapshot.
#[derive(Debug)]
pub struct Snapshot {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    length: u64,
    head: Head,
    /// Whether the file begins with it.
    begins_whole: bool,
    /// None: its end is not whole.
    sums: Option<Sums>,
    repair: bool,
}

impl Snapshot {
    /// Opens one. With `repair` all blocks that are whole can be read from a damaged one.
    ///
    /// # Errors
    /// It cannot be read, or its beginning or its end is damaged; with `repair`: both are.
    pub fn open(disk: &dyn Disk, path: &Path, repair: bool) -> Result<Self, ReadError> {
        let path = path.to_owned();
        let read = || -> io::Result<_> {
            let file = disk.open_to_read(&path)?;
            let length = file.length()?;
            let mut window = Window::new(Arc::clone(&file), length);
            let end = length.checked_sub((HEAD + END) as u64).map(|begin| begin + HEAD as u64);
            let end = end.map(|end| window.get(end, END as u64).map(End::decode)).transpose()?.flatten();
            Ok((file, length, end, Head::decode(window.get(0, HEAD as u64)?)))
        };
        let (file, length, end, begin) = match read() {
            Ok(read) => read,
            Err(error) => return Err(ReadError::Disk { path, error }),
        };
        let head = match (begin, end) {
            (Ok(head), _) => head,
            (Err(_), Some(end)) => end.head,
            (Err(HeadFault::Version(version)), None) => return Err(ReadError::Version { path, version }),
            (Err(HeadFault::Damaged), None) => {
                let damage = Damage { offset: 0, reason: "not a snapshot file".to_owned() };
                return Err(ReadError::Damaged { path, damage });
            }
        };
        let sums = end.filter(|end| end.head == head).map(|end| end.sums);
        let snapshot = Self { path, file, length, head, begins_whole: begin.is_ok(), sums, repair };
        match snapshot.fault() {
            Some(damage) if !repair => Err(snapshot.damaged(damage)),
            _ => Ok(snapshot),
        }
    }

    /// What is wrong with its beginning or its end.
    fn fault(&self) -> Option<Damage> {
        let told = |offset, reason: &str| Some(Damage { offset, reason: reason.to_owned() });
        match (self.begins_whole, self.sums) {
            (false, _) => told(0, "the header is corrupt"),
            (_, None) => told(self.length, "the trailer is missing or corrupt"),
            _ => None,
        }
    }

    pub(super) fn damaged(&self, damage: Damage) -> ReadError {
        ReadError::Damaged { path: self.path.clone(), damage }
    }

    pub(super) fn refused(&self, error: io::Error) -> ReadError {
        ReadError::Disk { path: self.path.clone(), error }
    }

    /// Whether what is whole is to be read where something is damaged.
    pub(super) fn repairs(&self) -> bool {
        self.repair
    }

    /// Whose keys it has, and as of when.
    pub fn head(&self) -> Head {
        self.head
    }

    /// What it has in all; none where its end is damaged.
    pub fn sums(&self) -> Option<Sums> {
        self.sums
    }

    /// Bytes of the file.
    pub fn bytes(&self) -> u64 {
        self.length
    }

    pub(super) fn blocks(&self) -> Blocks {
        Blocks::new(Arc::clone(&self.file), self.length, self.head.id, self.begins_whole, self.sums)
    }

    /// Decodes a block from `blocks`.
    pub(super) fn unpack(
        &self,
        block: &Block,
        offset: u64,
        stored: Stored,
        limits: &Limits,
    ) -> Result<Unpacked, ReadError> {
        match stored {
            Some(stored) => Ok(unpack(block, stored, limits)),
            None => streamed::unpack(&*self.file, block, offset, limits).map_err(|error| self.refused(error)),
        }
    }

    /// Its entries, in no order. After damage it goes on with what is whole behind it; after any other error it ends.
    pub fn entries(&self, limits: Limits) -> Entries<'_> {
        Entries { snapshot: self, limits, blocks: Some(self.blocks()), block: Vec::new().into_iter() }
    }

    /// Reads all of it and each entry.
    ///
    /// # Errors
    /// It cannot be read.
    pub fn verify(&self, limits: Limits) -> Result<Findings, ReadError> {
        let mut findings = Findings { keys: 0, damage: Vec::new() };
        for entry in self.entries(limits) {
            match entry {
                Ok(_) => findings.keys += 1,
                Err(ReadError::Damaged { damage, .. }) => findings.damage.push(damage),
                Err(error) => return Err(error),
            }
        }
        Ok(findings)
    }
}

/// The entries of a block: all, or what is wrong with them.
type Unpacked = Result<Vec<Captured<Entry>>, String>;

fn unpack(block: &Block, stored: Vec<u8>, limits: &Limits) -> Unpacked {
    let raw = block.unpack(stored)?;
    let count = block.entries as usize;
    if count > raw.len() / entry::BYTES_MIN {
        return Err("a block has fewer entries than its header declares".to_owned());
    }
    let mut reader = Reader::new(&raw);
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entries.push(entry::read(&mut reader, limits).map_err(|error| error.to_string())?);
    }
    if reader.remaining() > 0 {
        return Err("a block has more entries than its header declares".to_owned());
    }
    Ok(entries)
}

/// The entries of a snapshot.
pub struct Entries<'s> {
    snapshot: &'s Snapshot,
    limits: Limits,
    blocks: Option<Blocks>,
    block: vec::IntoIter<Captured<Entry>>,
}

impl Iterator for Entries<'_> {
    type Item = Result<Captured<Entry>, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some(entry) = self.block.next() {
                return Some(Ok(entry));
            }
            let damage = match self.blocks.as_mut()?.next_piece() {
                Ok(Some(Piece::Block { block, offset, stored })) => {
                    match self.snapshot.unpack(&block, offset, stored, &self.limits) {
                        Ok(Ok(entries)) => {
                            self.block = entries.into_iter();
                            continue;
                        }
                        Ok(Err(reason)) => Damage { offset, reason },
                        Err(error) => {
                            self.blocks = None;
                            return Some(Err(error));
                        }
                    }
                }
                Ok(Some(Piece::Damage(damage))) => damage,
                Ok(None) => {
                    self.blocks = None;
                    return None;
                }
                Err(error) => {
                    self.blocks = None;
                    return Some(Err(self.snapshot.refused(error)));
                }
            };
            return Some(Err(self.snapshot.damaged(damage)));
        }
    }
}
