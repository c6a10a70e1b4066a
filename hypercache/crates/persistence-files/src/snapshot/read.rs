//! Reads and verifies snapshot files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, vec};

use hypercache_data::keyspace::capture::Captured;
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::Reader;
use hypercache_data::value::limits::Limits;
use thiserror::Error;

use crate::disk::{Disk, DiskFile};
use crate::snapshot::entry;
use crate::snapshot::format::{Block, END, End, HEAD, Head, HeadFault, Sums, VERSION};
use crate::snapshot::read::blocks::{Blocks, Piece, StoredBlock};
use crate::window::Window;

pub(super) mod blocks;
mod streamed;

/// A corrupt part of a file.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("at byte {offset}: {reason}")]
pub struct Damage {
    pub offset: u64,
    pub reason: String,
}

#[derive(Debug, Error)]
pub enum ReadError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    #[error("{path}: unsupported format version {version}; this build supports versions up to {VERSION}")]
    Version { path: PathBuf, version: u16 },
    #[error("{path}: corrupt {damage}")]
    Damaged { path: PathBuf, damage: Damage },
    #[error("reading the snapshot was cancelled")]
    Cancelled,
}

/// The result of verifying a whole file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Findings {
    /// The number of readable keys.
    pub keys: u64,
    /// In file order.
    pub damage: Vec<Damage>,
}

/// An open snapshot file.
#[derive(Debug)]
pub struct Snapshot {
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    length: u64,
    head: Head,
    /// Whether the header is intact. If not, `head` comes from the trailer.
    has_valid_header: bool,
    /// `None` if the trailer is missing or corrupt.
    sums: Option<Sums>,
    repair: bool,
}

impl Snapshot {
    /// Opens a snapshot. Fails if its header or trailer is corrupt. With `repair`, an intact header or an intact
    /// trailer is enough, and all intact blocks can be read.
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
        let snapshot = Self { path, file, length, head, has_valid_header: begin.is_ok(), sums, repair };
        match snapshot.fault() {
            Some(damage) if !repair => Err(snapshot.damaged(damage)),
            _ => Ok(snapshot),
        }
    }

    /// The corruption in the header or the trailer, if any.
    fn fault(&self) -> Option<Damage> {
        let damage = |offset, reason: &str| Some(Damage { offset, reason: reason.to_owned() });
        match (self.has_valid_header, self.sums) {
            (false, _) => damage(0, "the header is corrupt"),
            (_, None) => damage(self.length, "the trailer is missing or corrupt"),
            _ if self.named_id().is_some_and(|id| id != self.head.id) => {
                damage(0, "the file was replaced by another snapshot")
            }
            _ => None,
        }
    }

    /// The snapshot's ID according to its file name, which is `store-record-id` in a data directory.
    fn named_id(&self) -> Option<u64> {
        let [store, record, id] = self.path.file_stem()?.to_str()?.split('-').collect::<Vec<_>>()[..] else {
            return None;
        };
        store.parse::<u64>().and(record.parse::<u64>()).and(u64::from_str_radix(id, 16)).ok()
    }

    pub(super) fn damaged(&self, damage: Damage) -> ReadError {
        ReadError::Damaged { path: self.path.clone(), damage }
    }

    pub(super) fn disk_error(&self, error: io::Error) -> ReadError {
        ReadError::Disk { path: self.path.clone(), error }
    }

    /// Whether reading continues after corruption.
    pub(super) fn repairs(&self) -> bool {
        self.repair
    }

    pub fn head(&self) -> Head {
        self.head
    }

    /// The totals, or `None` if the trailer is corrupt.
    #[cfg(test)]
    pub fn sums(&self) -> Option<Sums> {
        self.sums
    }

    /// The file size.
    pub fn bytes(&self) -> u64 {
        self.length
    }

    pub(super) fn blocks(&self) -> Blocks {
        Blocks::new(Arc::clone(&self.file), self.length, self.head.id, self.has_valid_header, self.sums)
    }

    /// Decodes a block from `blocks`. If `stored` is none, the block is streamed from the file, and `proceed` gets the
    /// number of bytes decoded so far and can stop the decoding.
    pub(super) fn unpack(
        &self,
        StoredBlock { block, offset, stored }: StoredBlock,
        limits: &Limits,
        proceed: &dyn Fn(u64) -> bool,
    ) -> Result<Vec<Captured<Entry>>, ReadError> {
        let unpacked = match stored {
            Some(stored) => unpack(&block, stored, limits),
            None => streamed::unpack(&*self.file, &block, offset, limits, proceed)
                .map_err(|error| self.disk_error(error))?,
        };
        unpacked.map_err(|reason| self.damaged(Damage { offset, reason }))
    }

    /// The entries, in no particular order. The iterator continues after corruption, and ends after any other error.
    pub fn entries(&self, limits: Limits) -> Entries<'_> {
        Entries { snapshot: self, limits, blocks: Some(self.blocks()), block: Vec::new().into_iter() }
    }

    /// Reads the whole file, and returns whether all its checksums match.
    pub fn is_intact(&self) -> bool {
        let mut blocks = self.blocks();
        std::iter::from_fn(|| blocks.next_piece().transpose())
            .all(|piece| matches!(piece, Ok(Piece::Block(_))))
    }

    /// Reads the whole file and decodes every entry.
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

/// All entries of a block, or why it is corrupt.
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
            let read = self.blocks.as_mut()?.next_piece().transpose().map(|piece| match piece {
                Ok(Piece::Block(block)) => self.snapshot.unpack(block, &self.limits, &|_| true),
                Ok(Piece::Damage(damage)) => Err(self.snapshot.damaged(damage)),
                Err(error) => Err(self.snapshot.disk_error(error)),
            });
            if matches!(read, None | Some(Err(ReadError::Disk { .. }))) {
                self.blocks = None;
            }
            match read? {
                Ok(entries) => self.block = entries.into_iter(),
                Err(error) => return Some(Err(error)),
            }
        }
    }
}
