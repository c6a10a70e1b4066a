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
use std::io::{BufRead as _, BufReader, Read};

use hypercache_data::keyspace::capture::{Captured, LargeEntry};
use hypercache_data::keyspace::entry::Entry;
use hypercache_data::rdb::{Reader, Sink};
use hypercache_data::value::limits::Limits;
use thiserror::Error;
use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed};

use crate::backup::Key;
use crate::snapshot::{entry, large};

/// The first bytes of an archive.
pub const MAGIC: [u8; 6] = *b"HCBAK\n";
pub const VERSION: u16 = 1;
/// The version of an archive of one store. A release that reads only `VERSION` would replace all stores with it.
pub const PARTIAL_VERSION: u16 = 2;

const HEADER_BYTES: usize = 9;
/// The fastest regular level, because the partition's leader compresses.
const ZSTD_LEVEL: i32 = 1;
/// The entries of a key frame that `KeyBlock::count` decodes. Only the last entry of a frame can reach beyond them.
const COUNTED_BYTES_MAX: u64 = 2 << 20;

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

    /// Streams the next frame. `payload` must produce exactly `length` bytes.
    pub fn stream(
        &mut self,
        (kind, length): (Kind, u64),
        sink: Sink<'_>,
        payload: impl FnOnce(Sink<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut checksum = Xxh3::with_seed(self.number);
        let mut put = |piece: &[u8]| {
            checksum.update(piece);
            sink(piece)
        };
        put(&[&[kind as u8][..], &length.to_le_bytes()].concat())?;
        payload(&mut put)?;
        self.number += 1;
        sink(&checksum.digest().to_le_bytes())
    }

    /// Streams a key frame with one entry of a store, captured at `time`.
    pub fn stream_large(
        &mut self,
        (store, time): (u64, u64),
        entry: &LargeEntry,
        sink: Sink<'_>,
    ) -> io::Result<()> {
        let payload = |sink: Sink<'_>| {
            sink([store.to_le_bytes(), time.to_le_bytes()].as_flattened())?;
            large::stream_zstd(entry, None, sink)
        };
        let mut length = 0;
        payload(&mut |piece| {
            length += piece.len() as u64;
            Ok(())
        })?;
        self.stream((Kind::Keys, length), sink, payload)
    }
}

/// Reads and verifies consecutive frames.
#[derive(Debug, Default)]
pub struct Decoder {
    number: u64,
    payload: Vec<u8>,
}

impl Decoder {
    /// Reads the header of the next frame.
    pub fn open<R: Read>(&mut self, mut source: R) -> Result<Frame<R>, FrameError> {
        let mut header = [0; HEADER_BYTES];
        source.read_exact(&mut header)?;
        let [kind, length @ ..] = header;
        let kind = [Kind::Catalog, Kind::Keys, Kind::End].into_iter().find(|known| *known as u8 == kind);
        let kind = kind.ok_or_else(|| corrupt("unknown kind of frame"))?;
        let (number, length, mut checksum) =
            (self.number, u64::from_le_bytes(length), Xxh3::with_seed(self.number));
        checksum.update(&header);
        self.number += 1;
        Ok(Frame { kind, length, number, payload: source.take(length), checksum })
    }

    /// Returns the kind and the whole payload of the next frame.
    pub fn read(&mut self, source: &mut impl Read) -> Result<(Kind, &[u8]), FrameError> {
        let mut frame = self.open(source)?;
        self.payload.clear();
        // The buffer grows with the bytes that arrive, because the length is not verified yet.
        frame.read_to_end(&mut self.payload)?;
        let kind = frame.kind;
        frame.finish().map(|()| (kind, &self.payload[..]))
    }
}

/// A frame whose payload is being read. Nothing is verified before `finish`.
pub struct Frame<R> {
    pub kind: Kind,
    /// The length of its payload.
    pub length: u64,
    number: u64,
    payload: io::Take<R>,
    checksum: Xxh3,
}

impl<R: Read> Frame<R> {
    /// Skips the rest of the payload and verifies the checksum.
    pub fn finish(mut self) -> Result<(), FrameError> {
        io::copy(&mut self, &mut io::sink())?;
        let mut checksum = [0; 8];
        self.payload.get_mut().read_exact(&mut checksum)?;
        if u64::from_le_bytes(checksum) != self.checksum.digest() {
            return Err(corrupt(format!("checksum mismatch in frame {}", self.number)));
        }
        Ok(())
    }
}

impl<R: Read> Read for Frame<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.payload.read(buffer).inspect(|count| self.checksum.update(&buffer[..*count]))
    }
}

fn corrupt(reason: impl ToString) -> FrameError {
    FrameError::Corrupt(reason.to_string())
}

/// The decoded payload of a key frame.
#[derive(Debug)]
pub struct KeyBlock {
    /// The `StoreInfo::id` of the keys' store.
    pub store: u64,
    time: u64,
    /// The entries that had not expired when they were captured.
    entries: Vec<Captured<Entry>>,
}

impl KeyBlock {
    /// The beginning of a payload that is enough for `count`.
    pub const PREFIX_BYTES: usize = 2 * COUNTED_BYTES_MAX as usize;

    /// Encodes entries that were captured at `time`.
    pub fn encode(store: u64, time: u64, entries: &[u8]) -> io::Result<Vec<u8>> {
        let compressed = zstd::bulk::compress(entries, ZSTD_LEVEL)?;
        Ok([&store.to_le_bytes()[..], &time.to_le_bytes(), &compressed].concat())
    }

    /// Decodes a payload without buffering it.
    pub fn parse(payload: impl Read) -> Result<Self, FrameError> {
        Self::decode(payload, u64::MAX).map(|(block, _)| block).map_err(corrupt)
    }

    /// Returns the store and the number of keys of a payload, from its first `PREFIX_BYTES`. All values are decoded,
    /// except a large one.
    pub fn count(prefix: &[u8]) -> Result<(u64, u64), FrameError> {
        let (block, is_cut) = Self::decode(prefix, COUNTED_BYTES_MAX).map_err(corrupt)?;
        Ok((block.store, block.entries.len() as u64 + u64::from(is_cut)))
    }

    /// Decodes up to `limit` bytes of entries. Also returns whether the limit cut an entry off.
    fn decode(mut payload: impl Read, limit: u64) -> io::Result<(Self, bool)> {
        let mut numbers = [[0; 8]; 2];
        payload.read_exact(numbers.as_flattened_mut())?;
        let [store, time] = numbers.map(u64::from_le_bytes);
        let mut block = Self { store, time, entries: Vec::new() };
        let mut raw = BufReader::new(zstd::stream::Decoder::new(payload)?.take(limit));
        while !raw.fill_buf()?.is_empty() {
            let captured = match Reader::stream(&mut raw, |reader| entry::read(reader, &Limits::DEFAULT))? {
                Err(_) if raw.get_ref().limit() == 0 => return Ok((block, true)),
                read => read.map_err(io::Error::other)?,
            };
            if !captured.entry.expired(time) && captured.deadline().is_none_or(|deadline| deadline > time) {
                block.entries.push(captured);
            }
        }
        Ok((block, false))
    }

    /// Visits the keys that had not expired when they were captured.
    pub fn for_each<E>(&self, mut visit: impl FnMut(Key<'_>) -> Result<(), E>) -> Result<(), E> {
        for captured in &self.entries {
            let deadline = captured.deadline();
            let session_ttl = captured.lifetime.map(|lifetime| lifetime.ttl).filter(|ttl| *ttl != 0);
            let key = Key::of(&captured.entry, self.time);
            visit(Key { deadline, session_ttl, frequency: captured.frequency, ..key })?;
        }
        Ok(())
    }
}
