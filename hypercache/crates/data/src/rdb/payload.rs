//! The payload of `DUMP` and `RESTORE`: a value, a 2-byte RDB version and an 8-byte checksum.

use crate::rdb::crc64::crc64;
use crate::rdb::file::{ARRAY, PATH_HASH};
use crate::rdb::load::UNKNOWN;
use crate::rdb::{
    Format, Loss, Malformed, Reader, Writer, kind, module, read_value_of, skip, version, write_value,
    write_value_for,
};
use crate::value::Value;
use crate::value::limits::Limits;
use crate::value::stream::Stream;
use crate::value::view::ValueRef;

/// The version of values that Redis 7.2 can read.
pub const VERSION: u16 = version::REDIS_7_2;

const VERSION_BYTES: usize = 2;
const CHECKSUM_BYTES: usize = 8;

/// Why an array is refused.
pub const UNSUPPORTED_ARRAY: Malformed = Malformed("the value has the unsupported type array");
/// Why a path hash is refused.
pub const UNSUPPORTED_PATH_HASH: Malformed = Malformed("the value has the unsupported type path-hash");
/// Why a value with metadata that must not be dropped is refused.
pub const UNSUPPORTED_METADATA: Malformed = Malformed("the value has unsupported module metadata");

/// Why a payload is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The version is unsupported or the checksum does not match.
    #[error("unsupported version or checksum mismatch")]
    VersionOrChecksum,
    /// The payload has the newest version, and a type that this build does not know.
    #[error("the value has the {0}")]
    Type(UnknownType),
    /// The content is not a valid value.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

/// A type byte that cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UnknownType(pub(super) u8);

impl std::fmt::Display for UnknownType {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            kind::GCRA => write!(out, "unsupported type gcra (RDB type {})", self.0),
            _ => write!(out, "unknown RDB type {}", self.0),
        }
    }
}

/// A value as a payload.
pub fn of_value(value: ValueRef<'_>) -> Vec<u8> {
    written_by(Writer::new(), value)
}

/// As `of_value`, without LZF, which takes several times as long as the rest.
pub fn uncompressed(value: ValueRef<'_>) -> Vec<u8> {
    written_by(Writer::uncompressed(), value)
}

fn written_by(mut writer: Writer<'_>, value: ValueRef<'_>) -> Vec<u8> {
    write_value(value, &mut writer);
    let version = if value.as_stream().is_some_and(Stream::needs_redis_8) {
        version::REDIS_8_8
    } else if value.earliest_part().is_some() {
        version::REDIS_7_4
    } else {
        VERSION
    };
    sealed(writer.into_bytes(), version)
}

/// A value as a payload for servers of this format, which must not refuse it.
pub fn of_value_for(format: Format, value: ValueRef<'_>) -> Vec<u8> {
    let mut writer = Writer::new();
    write_value_for(format, value, &mut writer);
    sealed(writer.into_bytes(), format.version())
}

/// The value of a payload; a collection has at least one element.
pub fn value_of(payload: &[u8], limits: &Limits) -> Result<Value, Refused> {
    let (content, version) = open(payload).ok_or(Refused::VersionOrChecksum)?;
    let mut reader = Reader::new(content);
    let kind = read_kind(version, &mut reader)?;
    if is_array(version, kind) {
        return Err(UNSUPPORTED_ARRAY.into());
    }
    if is_path_hash(version, kind) {
        return Err(UNSUPPORTED_PATH_HASH.into());
    }
    let value = read_value_of(version, kind, &mut reader, limits).map_err(|fault| match fault {
        UNKNOWN if version == version::REDIS_NEWEST => Refused::Type(UnknownType(kind)),
        fault => fault.into(),
    })?;
    if reader.remaining() > 0 {
        return Err(Malformed("trailing bytes after the value").into());
    }
    Ok(value)
}

/// Reads the type, and skips the key metadata before it.
fn read_kind(version: u16, reader: &mut Reader<'_>) -> Result<u8, Malformed> {
    let kind = reader.byte()?;
    if kind != kind::KEY_METADATA || !version::is_redis_since(version, version::REDIS_8_6) {
        return Ok(kind);
    }
    match skip::key_metadata(reader)? {
        Loss::RequiredMetadata => return Err(UNSUPPORTED_METADATA),
        loss => reader.note(loss),
    }
    reader.byte()
}

pub(super) fn is_array(version: u16, kind: u8) -> bool {
    kind == kind::ARRAY && version::is_redis_since(version, version::REDIS_8_8)
}

pub(super) fn is_path_hash(version: u16, kind: u8) -> bool {
    kind == kind::VALKEY_PATH_HASH && version >= version::VALKEY_9_2
}

/// The name of a payload's type, if HyperCache does not have that type.
pub fn unsupported_type(payload: &[u8]) -> Option<String> {
    let (content, version) = open(payload)?;
    let mut reader = Reader::new(content);
    match read_kind(version, &mut reader).ok()? {
        kind::MODULE => module::foreign_type(reader).ok()?,
        kind::GCRA if version::is_redis_since(version, version::REDIS_8_10) => Some("gcra".to_owned()),
        kind if is_path_hash(version, kind) => Some(PATH_HASH.to_owned()),
        kind => is_array(version, kind).then(|| ARRAY.to_owned()),
    }
}

/// What `value_of` drops or changes.
pub fn losses(payload: &[u8], limits: &Limits) -> Vec<Loss> {
    let Some((content, version)) = open(payload) else { return Vec::new() };
    let mut reader = Reader::new(content);
    if let Ok(kind @ kind::VALKEY_HASH_TIMED) = read_kind(version, &mut reader) {
        // `value_of` reports the error.
        drop(read_value_of(version, kind, &mut reader, limits));
    }
    reader.take_losses()
}

/// Adds version and checksum.
pub fn sealed(mut bytes: Vec<u8>, version: u16) -> Vec<u8> {
    bytes.reserve_exact(VERSION_BYTES + CHECKSUM_BYTES);
    bytes.extend_from_slice(&version.to_le_bytes());
    let checksum = crc64(0, &bytes);
    bytes.extend_from_slice(&checksum.to_le_bytes());
    bytes
}

/// The payload without its version and checksum, or `None` if either is invalid.
pub fn opened(payload: &[u8]) -> Option<&[u8]> {
    open(payload).map(|(content, _)| content)
}

fn open(payload: &[u8]) -> Option<(&[u8], u16)> {
    let (checked, checksum) = payload.split_last_chunk()?;
    let (content, version) = checked.split_last_chunk()?;
    let version = u16::from_le_bytes(*version);
    // Redis 8.10 omits the checksum when it propagates `HIMPORT` as `RESTORE`.
    let is_unchecked =
        *checksum == [0; CHECKSUM_BYTES] && version::is_redis_since(version, version::REDIS_8_10);
    let right =
        version::is_known(version) && (is_unchecked || crc64(0, checked) == u64::from_le_bytes(*checksum));
    right.then_some((content, version))
}
