//! Encodes WAL frames. A frame holds the records of one write under one checksum.
//!
//! The header has these little-endian fields, with their sizes in bytes: magic (4), compression (1), zeros (3), record
//! count (4), zeros (4), first sequence number (8), last synced sequence number (8), raw length (8), stored length (8),
//! checksum of the stored bytes (8), and checksum of the preceding header bytes (8). The records follow, each prefixed
//! with its length in LEB128.
//!
//! Checksums are XXH3-64, seeded with the WAL's id, so that a client cannot craft a value that passes for a frame.

use std::borrow::Cow;

use hypercache_config::Compression;
use hypercache_data::value::varint;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::block;
use crate::log::Sequence;

pub const MAGIC: [u8; 4] = *b"\xf5HCF";

/// The size of a frame header.
pub const HEADER: usize = 64;

/// Larger frames are not compressed.
pub const COMPRESSED_MAX: usize = 1 << 30;

/// Smaller frames gain nothing from compression.
const COMPRESSED_MIN: usize = 64;

/// A smaller frame uses LZ4 instead of zstd, which builds its entropy tables for each frame while the client waits.
const ZSTD_MIN: usize = 16 << 10;

/// The maximum size of a record's length prefix.
const LENGTH_MAX: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    pub compression: Compression,
    /// The number of records. A frame without records is a marker that only carries `synced`.
    pub count: u32,
    /// The sequence number of the first record.
    pub first: Sequence,
    /// The last record that was fsynced when the frame was sealed.
    pub synced: Sequence,
    /// The length of the records before compression.
    pub raw: u64,
    /// The length of the records in the file.
    pub stored: u64,
    /// The checksum of the stored bytes.
    pub checksum: u64,
}

impl Header {
    /// The sequence number after the last record.
    pub fn next(&self) -> Sequence {
        self.first.saturating_add(u64::from(self.count))
    }

    /// The memory that reading the frame takes.
    pub fn memory_bytes(&self) -> u64 {
        self.raw.saturating_add(if self.compression == Compression::None { 0 } else { self.stored })
    }

    fn encode(&self, seed: u64) -> [u8; HEADER] {
        let mut bytes = [0; HEADER];
        let mut put = |at: usize, part: &[u8]| bytes[at..at + part.len()].copy_from_slice(part);
        put(0, &MAGIC);
        put(4, &[block::code(self.compression)]);
        put(8, &self.count.to_le_bytes());
        put(16, &self.first.to_le_bytes());
        put(24, &self.synced.to_le_bytes());
        put(32, &self.raw.to_le_bytes());
        put(40, &self.stored.to_le_bytes());
        put(48, &self.checksum.to_le_bytes());
        let checksum = xxh3_64_with_seed(&bytes[..56], seed);
        bytes[56..].copy_from_slice(&checksum.to_le_bytes());
        bytes
    }

    /// Returns `None` if the header is truncated or corrupt. `seed` is the WAL's id.
    pub fn decode(bytes: &[u8], seed: u64) -> Option<Self> {
        let bytes: &[u8; HEADER] = bytes.first_chunk()?;
        if bytes[..4] != MAGIC {
            return None;
        }
        let number = |at: usize| {
            u64::from_le_bytes(*bytes[at..].first_chunk().expect("the field is inside the header"))
        };
        if number(56) != xxh3_64_with_seed(&bytes[..56], seed) {
            return None;
        }
        let count = u32::from_le_bytes(*bytes[8..].first_chunk().expect("the field is inside the header"));
        Some(Self {
            compression: block::from_code(bytes[4])?,
            count,
            first: number(16),
            synced: number(24),
            raw: number(32),
            stored: number(40),
            checksum: number(48),
        })
    }

    /// Verifies and decompresses the records. `stored` must have the length that the header declares.
    pub fn unpack<'a>(&self, stored: &'a [u8], seed: u64) -> Result<Cow<'a, [u8]>, String> {
        if xxh3_64_with_seed(stored, seed) != self.checksum {
            return Err("frame checksum mismatch".to_owned());
        }
        let raw = if self.compression == Compression::None {
            Cow::Borrowed(stored)
        } else {
            let unpacked = block::decompress(self.compression, stored, COMPRESSED_MAX);
            Cow::Owned(unpacked.map_err(|error| error.to_string())?)
        };
        let length_matches = self.raw == raw.len() as u64;
        let mut records = Records::new(&raw);
        let counted = records.by_ref().count() as u64;
        if !length_matches || !records.rest.is_empty() || counted != u64::from(self.count) {
            return Err("the record lengths do not match the frame header".to_owned());
        }
        Ok(raw)
    }
}

/// Turns `bytes` into a frame in place. It must hold `HEADER` bytes of space, followed by the records.
pub fn seal(
    bytes: &mut Vec<u8>,
    compression: Compression,
    count: u32,
    first: Sequence,
    synced: Sequence,
    seed: u64,
) {
    let raw = bytes.len().saturating_sub(HEADER);
    let mut used = Compression::None;
    if compression != Compression::None && (COMPRESSED_MIN..=COMPRESSED_MAX).contains(&raw) {
        let compression = if raw < ZSTD_MIN { Compression::Lz4 } else { compression };
        let packed = block::compress(compression, &bytes[HEADER..]);
        if packed.len() < raw {
            bytes.truncate(HEADER);
            bytes.extend_from_slice(&packed);
            used = compression;
        }
    }
    let checksum = xxh3_64_with_seed(&bytes[HEADER..], seed);
    let stored = bytes.len().saturating_sub(HEADER) as u64;
    let header = Header { compression: used, count, first, synced, raw: raw as u64, stored, checksum };
    bytes[..HEADER].copy_from_slice(&header.encode(seed));
}

/// Adds a record to the records of a frame.
pub fn push_record(bytes: &mut Vec<u8>, record: &[u8]) {
    varint::push(bytes, record.len());
    bytes.extend_from_slice(record);
}

/// Iterates over the records of a frame. Stops at a truncated record.
#[derive(Debug, Clone)]
pub struct Records<'a> {
    rest: &'a [u8],
}

impl<'a> Records<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let mut length = 0u64;
        for (at, byte) in self.rest.iter().enumerate().take(LENGTH_MAX) {
            let part = u64::from(byte & 0x7f);
            let shift = u32::try_from(at * 7).ok()?;
            if part.leading_zeros() < shift {
                return None;
            }
            length |= part << shift;
            if byte & 0x80 == 0 {
                let rest = self.rest.get(at + 1..)?;
                let (record, rest) = rest.split_at_checked(usize::try_from(length).ok()?)?;
                self.rest = rest;
                return Some(record);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn frame(records: &[Vec<u8>], compression: Compression) -> Vec<u8> {
        let mut bytes = vec![0; HEADER];
        for record in records {
            push_record(&mut bytes, record);
        }
        seal(&mut bytes, compression, records.len() as u32, 7, 3, 99);
        bytes
    }

    fn compression() -> impl Strategy<Value = Compression> {
        prop_oneof![Just(Compression::None), Just(Compression::Lz4), Just(Compression::Zstd)]
    }

    proptest! {
        #[test]
        fn frames_round_trip(
            records in prop::collection::vec(prop::collection::vec(0u8..3, 0..300), 0..20),
            compression in compression(),
        ) {
            let bytes = frame(&records, compression);
            let header = Header::decode(&bytes, 99).unwrap();
            prop_assert_eq!((header.first, header.synced, header.next()), (7, 3, 7 + records.len() as u64));
            prop_assert_eq!(header.stored as usize, bytes.len() - HEADER);
            let raw = header.unpack(&bytes[HEADER..], 99).unwrap();
            let read: Vec<Vec<u8>> = Records::new(&raw).map(<[u8]>::to_vec).collect();
            prop_assert_eq!(read, records);
        }

        #[test]
        fn any_flipped_bit_is_detected(
            records in prop::collection::vec(prop::collection::vec(0u8..3, 0..100), 1..5),
            compression in compression(),
            at in any::<prop::sample::Index>(),
            bit in 0u32..8,
        ) {
            let mut bytes = frame(&records, compression);
            let at = at.index(bytes.len());
            bytes[at] ^= 1u8 << bit;
            if let Some(header) = Header::decode(&bytes, 99) {
                prop_assert!(at >= HEADER);
                prop_assert!(header.unpack(&bytes[HEADER..], 99).is_err());
            }
        }

        #[test]
        fn arbitrary_bytes_yield_bounded_records(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let total: usize = Records::new(&bytes).map(|record| record.len() + 1).sum();
            prop_assert!(total <= bytes.len());
        }
    }

    #[test]
    fn only_a_large_frame_uses_zstd() {
        for (length, setting, used) in [
            (ZSTD_MIN / 2, Compression::Zstd, Compression::Lz4),
            (ZSTD_MIN, Compression::Zstd, Compression::Zstd),
            (ZSTD_MIN, Compression::Lz4, Compression::Lz4),
            (ZSTD_MIN / 2, Compression::None, Compression::None),
        ] {
            let record = vec![b'x'; length];
            let bytes = frame(std::slice::from_ref(&record), setting);
            let header = Header::decode(&bytes, 99).unwrap();
            assert_eq!(header.compression, used, "{length} bytes with {setting:?}");
            assert!(Records::new(&header.unpack(&bytes[HEADER..], 99).unwrap()).eq([&record[..]]));
        }
    }

    #[test]
    fn a_frame_of_another_wal_is_rejected() {
        assert_eq!(Header::decode(&frame(&[b"x".to_vec()], Compression::None), 98), None);
    }

    #[test]
    fn an_overflowing_length_is_rejected() {
        assert_eq!(Records::new(&[0xff; 12]).next(), None);
        assert_eq!(Records::new(&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x02]).next(), None);
    }
}
