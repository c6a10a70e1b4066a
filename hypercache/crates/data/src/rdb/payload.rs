//! What `DUMP` gives and `RESTORE` takes: a value, the version of the format in 2 bytes, and a checksum in 8.

use crate::rdb::Malformed;
use crate::rdb::Reader;
use crate::rdb::Writer;
use crate::rdb::crc64::crc64;
use crate::rdb::read_value_of;
use crate::rdb::version;
use crate::rdb::write_value;
use crate::value::Value;
use crate::value::limits::Limits;
use crate::value::view::ValueRef;

/// The version of values that Redis 7.2 can read.
pub const VERSION: u16 = version::REDIS_7_2;

const VERSION_BYTES: usize = 2;
const CHECKSUM_BYTES: usize = 8;

/// Why a payload is not taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// It is of a newer version, or was changed on its way.
    #[error("unsupported version or checksum mismatch")]
    VersionOrChecksum,
    /// What it holds is no value.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// A value as a payload.
pub fn of_value(value: ValueRef<'_>) -> Vec<u8> {
    let mut writer = Writer::new();
    write_value(value, &mut writer);
    let version = if value.earliest_part().is_some() { version::REDIS_7_4 } else { VERSION };
    sealed(writer.into_bytes(), version)
}

/// The value of a payload; a collection has at least one element.
pub fn value_of(payload: &[u8], limits: &Limits) -> Result<Value, Refused> {
    let (content, version) = open(payload).ok_or(Refused::VersionOrChecksum)?;
    let mut reader = Reader::new(content);
    let kind = reader.byte()?;
    let value = read_value_of(version, kind, &mut reader, limits)?;
    if reader.remaining() > 0 {
        return Err(Malformed("trailing bytes after the value").into());
    }
    Ok(value)
}

/// Adds version and checksum.
pub fn sealed(mut bytes: Vec<u8>, version: u16) -> Vec<u8> {
    bytes.reserve_exact(VERSION_BYTES + CHECKSUM_BYTES);
    bytes.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64(0, &bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

/// What is in front of version and checksum; none where these are not right.
pub fn opened(payload: &[u8]) -> Option<&[u8]> {
    open(payload).map(|(content, _)| content)
}

fn open(payload: &[u8]) -> Option<(&[u8], u16)> {
    let (checked, checksum) = payload.split_last_chunk()?;
    let (content, version) = checked.split_last_chunk()?;
    let version = u16::from_le_bytes(*version);
    let right = version::is_known(version) && crc64(0, checked) == u64::from_le_bytes(*checksum);
    right.then_some((content, version))
}
