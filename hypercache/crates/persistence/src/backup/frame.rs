//! The frames of an archive, which also carry a partition from its leader to `hypercache backup`.
//!
//! An archive is the magic `HCBAK\n`, a version (2 bytes), one catalog frame, any number of key frames and one end frame.
//! A frame is its kind (1), the length of its payload (8), the payload and a checksum (8). Numbers are little-endian.
//! The checksum is the XXH3-64 of the rest of the frame, seeded with the frame's number, so a missing, repeated or
//! misplaced frame is detected too.
//!
//! The payload of a key frame is the store's id (8), the capture time in Unix milliseconds (8) and zstd-compressed
//! entries in the encoding of snapshots.

use std::io;
use std::io::Read;

use hypercache_data::value::limits::Limits;
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::backup::Key;
use crate::snapshot::parcel;

/// The first bytes of an archive.
pub const MAGIC: [u8; 6] = *b"HCBAK\n";
/// The version of the format.
pub const VERSION: u16 = 1;

const HEADER_BYTES: usize = 9;
/// The fastest regular level, because the partition's leader compresses.
const ZSTD_LEVEL: i32 = 1;

/// What a frame holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Kind {
    /// A `Catalog` as JSON.
    Catalog = 1,
    /// Keys of one store.
    Keys = 2,
    /// Nothing. It marks the archive or the partition as complete.
    End = 3,
}

/// Why frames cannot be read.
#[derive(Debug, Error)]
pub enum FrameError {
    /// The data ends before the end frame.
    #[error("the data is truncated")]
    Truncated,
    /// The data was changed after it was written.
    #[error("the data is corrupt: {0}")]
    Corrupt(String),
    /// The file or the connection failed.
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for FrameError {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::UnexpectedEof { Self::Truncated } else { Self::Io(error) }
    }
}

/// Encodes consecutive frames.
#[derive(Debug, Clone, Copy, Default)]
pub struct Encoder {
    number: u64,
}

impl Encoder {
    /// Appends the next frame to `out`.
    pub fn push(&mut self, kind: Kind, payload: &[u8], out: &mut Vec<u8>) {
        let start = out.len();
        out.push(kind as u8);
        out.extend((payload.len() as u64).to_le_bytes());
        out.extend(payload);
        out.extend(xxh3_64_with_seed(&out[start..], self.number).to_le_bytes());
        self.number += 1;
    }
}

/// Reads and verifies consecutive frames.
#[derive(Debug, Default)]
pub struct Decoder {
    number: u64,
    frame: Vec<u8>,
}

impl Decoder {
    /// Returns the kind and the payload of the next frame.
    ///
    /// # Errors
    /// The frame is incomplete or corrupt, or `source` failed.
    pub fn read(&mut self, source: &mut impl Read) -> Result<(Kind, &[u8]), FrameError> {
        let mut header = [0; HEADER_BYTES];
        source.read_exact(&mut header)?;
        let [kind, length @ ..] = header;
        let kind = [Kind::Catalog, Kind::Keys, Kind::End].into_iter().find(|known| *known as u8 == kind);
        let kind = kind.ok_or_else(|| FrameError::Corrupt("unknown kind of frame".to_owned()))?;
        self.frame.clear();
        self.frame.extend(header);
        // The buffer grows with the bytes that arrive, because the length is not verified yet.
        source.take(u64::from_le_bytes(length)).read_to_end(&mut self.frame)?;
        let mut checksum = [0; 8];
        source.read_exact(&mut checksum)?;
        if u64::from_le_bytes(checksum) != xxh3_64_with_seed(&self.frame, self.number) {
            return Err(FrameError::Corrupt(format!("checksum mismatch in frame {}", self.number)));
        }
        self.number += 1;
        Ok((kind, &self.frame[HEADER_BYTES..]))
    }
}

/// The payload of a key frame.
#[derive(Debug, Clone, Copy)]
pub struct KeyBlock<'a> {
    /// The `StoreInfo::id` of the keys' store.
    pub store: u64,
    time: u64,
    compressed: &'a [u8],
}

impl<'a> KeyBlock<'a> {
    /// Encodes entries that were captured at `time`.
    ///
    /// # Errors
    /// The compressor failed.
    pub fn encode(store: u64, time: u64, entries: &[u8]) -> io::Result<Vec<u8>> {
        let compressed = zstd::bulk::compress(entries, ZSTD_LEVEL)?;
        Ok([&store.to_le_bytes()[..], &time.to_le_bytes(), &compressed].concat())
    }

    /// Splits a payload into its parts.
    ///
    /// # Errors
    /// It is too short.
    pub fn parse(payload: &'a [u8]) -> Result<Self, FrameError> {
        let short = || FrameError::Corrupt("a key frame is too short".to_owned());
        let (store, rest) = payload.split_first_chunk().ok_or_else(short)?;
        let (time, compressed) = rest.split_first_chunk().ok_or_else(short)?;
        Ok(Self { store: u64::from_le_bytes(*store), time: u64::from_le_bytes(*time), compressed })
    }

    /// Visits the keys that had not expired when they were captured.
    ///
    /// # Errors
    /// The entries are corrupt, or `visit` failed.
    pub fn for_each<E: From<FrameError>>(
        &self,
        mut visit: impl FnMut(Key<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        let bytes = zstd::stream::decode_all(self.compressed);
        let bytes = bytes.map_err(|error| FrameError::Corrupt(error.to_string()))?;
        let entries = parcel::unpack(&bytes, &Limits::default());
        for captured in entries.map_err(|error| FrameError::Corrupt(error.to_string()))? {
            let deadline = captured.deadline();
            if captured.entry.expired(self.time) || deadline.is_some_and(|deadline| deadline <= self.time) {
                continue;
            }
            let session_ttl = captured.lifetime.map(|lifetime| lifetime.ttl).filter(|ttl| *ttl != 0);
            let key = Key::of(&captured.entry, self.time);
            visit(Key { deadline, session_ttl, frequency: captured.frequency, ..key })?;
        }
        Ok(())
    }
}
