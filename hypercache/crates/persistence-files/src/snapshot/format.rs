//! The layout of a snapshot file: a header (`Head`), blocks of entries, and a trailer (`End`).
//!
//! Numbers are little-endian, sizes are in bytes, and checksums are XXH3-64. The checksums of blocks and of the trailer
//! are seeded with the file's id, so that a client cannot craft a value that passes for a block.
//!
//! Header (64): magic (6), version (2), file id (8), store id (8), last included WAL record (8), time in milliseconds
//! (8), hash seed (8), shard count (4), session store flag (1), zeros (3), checksum (8).
//!
//! Block (56, then the entries): magic (4), compression (1), zeros (3), entry count (4), shard of the first entry (4),
//! block number from 0 (8), raw length (8), stored length (8), checksum of the stored bytes (8), checksum of the
//! preceding fields (8).
//!
//! Trailer (112): magic (4), zeros (4), block count (8), entry count (8), total raw length (8), unseeded checksum of
//! the file before the trailer (8), a copy of the header (64), checksum of the preceding fields (8).

use std::borrow::Cow;

use hypercache_config::Compression;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::block;
use crate::log::Sequence;

/// The format version that this build writes. Older versions stay readable.
pub const VERSION: u16 = 1;

/// The size of the header.
pub(super) const HEAD: usize = 64;

/// The size of a block header.
pub(super) const BLOCK: usize = 56;

/// The size of the trailer.
pub(super) const END: usize = 112;

pub(super) const BLOCK_MAGIC: [u8; 4] = *b"\xf5HCB";

/// Larger blocks are not compressed, which bounds the allocation that a block header can cause.
pub(super) const COMPRESSED_MAX: usize = 256 << 20;

const MAGIC: [u8; 6] = *b"HCSNP\n";
const END_MAGIC: [u8; 4] = *b"\xf5HCE";

/// The offset of the header's copy in the trailer.
const HEAD_AGAIN: usize = 40;

/// The header, which identifies the store and the point in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Head {
    /// Random for each file. It also identifies the snapshot's capture.
    pub id: u64,
    /// The store's id on disk.
    pub store: u64,
    /// The last WAL record that the snapshot includes.
    pub sequence: Sequence,
    /// Unix milliseconds.
    pub time: u64,
    /// The node's secret hash seed.
    pub seed: u64,
    pub shards: u32,
    /// Whether it is a session store.
    pub by_session: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeadFault {
    /// The format version is unsupported.
    Version(u16),
    Damaged,
}

/// Reads a `u64` at an offset that the caller has checked.
fn number(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(*bytes[at..].first_chunk().expect("the caller has checked the length"))
}

fn short(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(*bytes[at..].first_chunk().expect("the caller has checked the length"))
}

/// Concatenates the fields, which fill all but the last 8 bytes, and appends their checksum.
fn with_checksum<const N: usize>(fields: &[&[u8]], seed: u64) -> [u8; N] {
    let mut bytes = fields.concat();
    bytes.extend(xxh3_64_with_seed(&bytes, seed).to_le_bytes());
    bytes.try_into().expect("the fields have fixed sizes")
}

impl Head {
    pub(super) fn encode(&self) -> [u8; HEAD] {
        let numbers = [self.id, self.store, self.sequence, self.time, self.seed].map(u64::to_le_bytes);
        let shorts = [self.shards, self.by_session.into()].map(u32::to_le_bytes);
        with_checksum(&[&MAGIC, &VERSION.to_le_bytes(), numbers.as_flattened(), shorts.as_flattened()], 0)
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, HeadFault> {
        let bytes: &[u8; HEAD] = bytes.first_chunk().ok_or(HeadFault::Damaged)?;
        if bytes[..6] != MAGIC {
            return Err(HeadFault::Damaged);
        }
        let version = u16::from_le_bytes([bytes[6], bytes[7]]);
        if version != VERSION {
            return Err(HeadFault::Version(version));
        }
        if number(bytes, 56) != xxh3_64(&bytes[..56]) {
            return Err(HeadFault::Damaged);
        }
        Ok(Self {
            id: number(bytes, 8),
            store: number(bytes, 16),
            sequence: number(bytes, 24),
            time: number(bytes, 32),
            seed: number(bytes, 40),
            shards: short(bytes, 48),
            by_session: bytes[52] != 0,
        })
    }
}

/// A block header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) compression: Compression,
    pub(super) entries: u32,
    /// The shard of the first entry, as a hint for distributing blocks to loader threads.
    pub(super) shard: u32,
    /// The block's index in the file.
    pub(super) number: u64,
    /// The length of the entries before compression.
    pub(super) raw: u64,
    /// Their length in the file.
    pub(super) stored: u64,
    /// The checksum of the stored bytes.
    pub(super) checksum: u64,
}

impl Block {
    /// Returns the encoded header and the bytes to store.
    pub(super) fn pack(
        raw: &[u8],
        (entries, shard, number): (u32, u32, u64),
        compression: Compression,
        id: u64,
    ) -> ([u8; BLOCK], Cow<'_, [u8]>) {
        let mut stored = (Compression::None, Cow::Borrowed(raw));
        if compression != Compression::None && raw.len() <= COMPRESSED_MAX {
            let packed = block::compress(compression, raw);
            if packed.len() < raw.len() {
                stored = (compression, Cow::Owned(packed));
            }
        }
        let (compression, stored) = stored;
        let (raw, checksum) = (raw.len() as u64, xxh3_64_with_seed(&stored, id));
        let block = Self { compression, entries, shard, number, raw, stored: stored.len() as u64, checksum };
        (block.encode(id), stored)
    }

    pub(super) fn encode(self, id: u64) -> [u8; BLOCK] {
        let shorts = [block::code(self.compression).into(), self.entries, self.shard].map(u32::to_le_bytes);
        let numbers = [self.number, self.raw, self.stored, self.checksum].map(u64::to_le_bytes);
        with_checksum(&[&BLOCK_MAGIC, shorts.as_flattened(), numbers.as_flattened()], id)
    }

    /// Returns `None` if the header is truncated or corrupt.
    pub(super) fn decode(bytes: &[u8], id: u64) -> Option<Self> {
        let bytes: &[u8; BLOCK] = bytes.first_chunk()?;
        if bytes[..4] != BLOCK_MAGIC || number(bytes, 48) != xxh3_64_with_seed(&bytes[..48], id) {
            return None;
        }
        Some(Self {
            compression: block::from_code(bytes[4])?,
            entries: short(bytes, 8),
            shard: short(bytes, 12),
            number: number(bytes, 16),
            raw: number(bytes, 24),
            stored: number(bytes, 32),
            checksum: number(bytes, 40),
        })
    }

    /// Whether `stored` matches the header's length and checksum.
    pub(super) fn is_of(&self, stored: &[u8], id: u64) -> bool {
        self.stored == stored.len() as u64 && self.checksum == xxh3_64_with_seed(stored, id)
    }

    /// Decompresses the entries and checks their length.
    pub(super) fn unpack(&self, stored: Vec<u8>) -> Result<Vec<u8>, String> {
        let raw = if self.compression == Compression::None {
            stored
        } else {
            let limit = usize::try_from(self.raw).map_or(COMPRESSED_MAX, |raw| raw.min(COMPRESSED_MAX));
            block::decompress(self.compression, &stored, limit).map_err(|error| error.to_string())?
        };
        if raw.len() as u64 == self.raw {
            Ok(raw)
        } else {
            Err("a block's length does not match its header".to_owned())
        }
    }
}

/// The trailer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct End {
    pub(super) head: Head,
    pub(super) sums: Sums,
}

/// The totals of a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sums {
    pub blocks: u64,
    pub keys: u64,
    /// The size of the entries before compression.
    pub raw_bytes: u64,
    /// XXH3-64 of the file without its last 112 bytes.
    pub checksum: u64,
}

impl End {
    pub(super) fn encode(&self) -> [u8; END] {
        let Sums { blocks, keys, raw_bytes, checksum } = self.sums;
        let numbers = [blocks, keys, raw_bytes, checksum].map(u64::to_le_bytes);
        with_checksum(&[&END_MAGIC, &[0; 4], numbers.as_flattened(), &self.head.encode()], self.head.id)
    }

    /// Returns `None` if the trailer is truncated or corrupt.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let bytes: &[u8; END] = bytes.first_chunk()?;
        let head = Head::decode(&bytes[HEAD_AGAIN..]).ok()?;
        if bytes[..4] != END_MAGIC || number(bytes, 104) != xxh3_64_with_seed(&bytes[..104], head.id) {
            return None;
        }
        let sums = Sums {
            blocks: number(bytes, 8),
            keys: number(bytes, 16),
            raw_bytes: number(bytes, 24),
            checksum: number(bytes, 32),
        };
        Some(Self { head, sums })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: Head = Head { id: 3, store: 4, sequence: 5, time: 6, seed: 7, shards: 8, by_session: true };

    #[test]
    fn headers_round_trip_and_corruption_is_detected() {
        let sums = Sums { blocks: 1, keys: 2, raw_bytes: 3, checksum: 4 };
        let end = End { head: HEADER, sums };
        let (block, _) = Block::pack(b"entries", (1, 2, 3), Compression::None, HEADER.id);
        assert_eq!(Head::decode(&HEADER.encode()), Ok(HEADER));
        assert_eq!(End::decode(&end.encode()), Some(end));
        assert!(Block::decode(&block, HEADER.id).is_some_and(|block| block.is_of(b"entries", HEADER.id)));
        assert_eq!(Block::decode(&block, HEADER.id + 1), None, "a block of another file");
        let flipped = |bytes: &[u8], at: usize| {
            let mut bytes = bytes.to_vec();
            bytes[at] ^= 1;
            bytes
        };
        assert!((0..HEAD).all(|at| Head::decode(&flipped(&HEADER.encode(), at)).is_err()));
        assert!((0..END).all(|at| End::decode(&flipped(&end.encode(), at)).is_none()));
        assert!((0..BLOCK).all(|at| Block::decode(&flipped(&block, at), HEADER.id).is_none()));
        assert_eq!(Head::decode(&flipped(&HEADER.encode(), 6)), Err(HeadFault::Version(0)));
    }

    #[test]
    fn unpacking_checks_the_declared_length() {
        let raw = [b'a'; 1000];
        for compression in [Compression::None, Compression::Lz4, Compression::Zstd] {
            let (header, stored) = Block::pack(&raw, (1, 0, 0), compression, 9);
            let block = Block::decode(&header, 9).unwrap();
            assert_eq!(block.unpack(stored.to_vec()).unwrap(), raw);
            assert!(Block { raw: 999, ..block }.unpack(stored.to_vec()).is_err());
            assert!(Block { raw: 1001, ..block }.unpack(stored.to_vec()).is_err());
        }
    }
}
