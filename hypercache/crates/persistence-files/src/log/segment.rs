//! Names and headers of segments, the files of the WAL.
//!
//! The header has these little-endian fields, with their sizes in bytes: magic (6), version (2), first sequence number
//! (8), WAL id (8), last synced sequence number (8), length of the header record (4), zeros (4) and checksum (8). The
//! header record and the frames follow. The checksum is the XXH3-64 of the preceding fields and the header record.

use std::io;
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::Xxh3;

use crate::disk::{Disk, if_found};
use crate::log::Sequence;

#[derive(Debug, Clone)]
pub struct Segment {
    /// The sequence number of its first record.
    pub first: Sequence,
    pub path: PathBuf,
    pub bytes: u64,
}

const MAGIC: [u8; 6] = *b"HCLOG\n";

/// The format version that this build writes. Older versions stay readable.
pub const VERSION: u16 = 1;

pub const EXTENSION: &str = "hcl";

/// The size of the header without the header record.
pub const FIXED: usize = 48;

pub const RECORD_MAX: usize = 16 << 20;

/// Names are padded to the digits of `u64::MAX`, so that they sort numerically.
const DIGITS: usize = 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Header {
    /// The sequence number of the first record.
    pub first: Sequence,
    pub log_id: u64,
    /// The last record that was fsynced when the segment was created.
    pub synced: Sequence,
    /// The caller's data for readers that start at this segment.
    pub record: Vec<u8>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeaderFault {
    /// The header is truncated, as after a crash during its creation.
    Cut,
    /// The format version is unsupported.
    Version(u16),
    /// The header is corrupt.
    Damaged,
}

impl Header {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(FIXED + self.record.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&VERSION.to_le_bytes());
        bytes.extend_from_slice(&self.first.to_le_bytes());
        bytes.extend_from_slice(&self.log_id.to_le_bytes());
        bytes.extend_from_slice(&self.synced.to_le_bytes());
        bytes.extend_from_slice(&u32::try_from(self.record.len()).unwrap_or(u32::MAX).to_le_bytes());
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&checksum(&bytes, &self.record).to_le_bytes());
        bytes.extend_from_slice(&self.record);
        bytes
    }

    /// The encoded size.
    pub fn length(&self) -> u64 {
        (FIXED + self.record.len()) as u64
    }

    /// Reads the length of the header record from the first `FIXED` bytes.
    pub fn record_length(fixed: &[u8]) -> Result<usize, HeaderFault> {
        let Some(fixed) = fixed.first_chunk::<FIXED>() else {
            return Err(HeaderFault::Cut);
        };
        if fixed[..6] != MAGIC {
            return Err(HeaderFault::Damaged);
        }
        let version = u16::from_le_bytes([fixed[6], fixed[7]]);
        if version != VERSION {
            return Err(HeaderFault::Version(version));
        }
        let length = u32::from_le_bytes([fixed[32], fixed[33], fixed[34], fixed[35]]);
        usize::try_from(length).ok().filter(|length| *length <= RECORD_MAX).ok_or(HeaderFault::Damaged)
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, HeaderFault> {
        let length = Self::record_length(bytes)?;
        let record = bytes.get(FIXED..FIXED + length).ok_or(HeaderFault::Cut)?;
        let number =
            |at: usize| u64::from_le_bytes(*bytes[at..].first_chunk().expect("the fixed part is complete"));
        if number(40) != checksum(&bytes[..40], record) {
            return Err(HeaderFault::Damaged);
        }
        Ok(Self { first: number(8), log_id: number(16), synced: number(24), record: record.to_vec() })
    }
}

fn checksum(fixed: &[u8], record: &[u8]) -> u64 {
    let mut hash = Xxh3::new();
    hash.update(fixed);
    hash.update(record);
    hash.digest()
}

/// The path of the segment that starts with this record.
pub fn path(directory: &Path, first: Sequence) -> PathBuf {
    directory.join(format!("{first:020}.{EXTENSION}"))
}

/// The sequence number in a segment's name, or `None` for any other file.
pub fn first_of(path: &Path) -> Option<Sequence> {
    let stem = path.file_stem()?.to_str()?;
    let named = path.extension()?.to_str()? == EXTENSION
        && stem.len() == DIGITS
        && stem.bytes().all(|byte| byte.is_ascii_digit());
    named.then(|| stem.parse().ok()).flatten()
}

/// Lists a directory's segments, oldest first. A missing directory has none.
pub fn list(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<Segment>> {
    let paths = if_found(disk.list(directory))?.unwrap_or_default();
    let named = paths.into_iter().filter_map(|path| Some((first_of(&path)?, path)));
    let measured = named.map(|(first, path)| {
        let bytes = disk.open_to_read(&path)?.length()?;
        Ok(Segment { first, path, bytes })
    });
    measured.collect()
}

/// The total size of the segments.
pub fn bytes_of(segments: &[Segment]) -> u64 {
    segments.iter().map(|segment| segment.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        Header { first: 5, log_id: 77, synced: 3, record: b"stores".to_vec() }
    }

    #[test]
    fn a_header_round_trips() {
        let bytes = header().encode();
        assert_eq!(bytes.len() as u64, header().length());
        assert_eq!(Header::decode(&bytes), Ok(header()));
        assert_eq!(Header::decode(&[&bytes[..], b"frames"].concat()), Ok(header()));
    }

    #[test]
    fn a_truncated_or_changed_header_is_rejected() {
        let bytes = header().encode();
        for length in 0..bytes.len() {
            assert_eq!(Header::decode(&bytes[..length]), Err(HeaderFault::Cut), "{length}");
        }
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Header::decode(&changed).is_err(), "{at}");
        }
        let mut newer = bytes;
        newer[6] = 2;
        assert_eq!(Header::decode(&newer), Err(HeaderFault::Version(2)));
    }

    #[test]
    fn names_sort_numerically() {
        let directory = Path::new("/log");
        let name = path(directory, 42);
        assert_eq!(name, Path::new("/log/00000000000000000042.hcl"));
        assert_eq!(first_of(&name), Some(42));
        assert!(path(directory, 9) < path(directory, 10));
        assert_eq!(first_of(&path(directory, u64::MAX)), Some(u64::MAX));
        for other in
            ["/log/42.hcl", "/log/00000000000000000042.tmp", "/log/+0000000000000000042.hcl", "/log/x", "/"]
        {
            assert_eq!(first_of(Path::new(other)), None, "{other}");
        }
    }
}
