//! RDB files: a header with the version, opcodes with their operands, and a checksum.
//!
//! Files are streamed one value at a time, from any reader and to any writer.

mod read;
pub mod window;
mod write;

use std::{fmt, io};

pub use read::FileReader;
pub use write::{EntryRef, FileWriter, WriteError};

use crate::rdb::{Loss, Malformed};
use crate::value::Value;

/// Length of the header: the magic string and the version digits.
pub const HEADER_BYTES: usize = 9;
/// The type name of an array.
pub const ARRAY: &str = "array";
/// The type name of Valkey's path hash.
pub const PATH_HASH: &str = "path-hash";
/// How a file begins that Valkey has compressed as a whole.
const COMPRESSED: &[u8] = b"VCS";
const REDIS: &[u8] = b"REDIS";
const VALKEY: &[u8] = b"VALKEY";
/// The first version with a checksum.
const CHECKSUM_SINCE: u16 = 5;
/// Bytes of a key that an error shows.
const SHOWN_BYTES_MAX: usize = 100;

/// Opcodes, which appear in place of a value's type byte.
mod mark {
    /// The ID and the field names of a hash template.
    pub const HASH_TEMPLATE: u8 = 242;
    /// In Valkey: the name and the slot ranges of an unfinished slot migration to this node.
    pub const SLOT_IMPORT: u8 = 243;
    /// The cluster slot of the keys that follow, their number, and how many have a TTL.
    pub const SLOT: u8 = 244;
    /// The code of a library of functions.
    pub const FUNCTION: u8 = 245;
    /// A function as release candidates of Redis 7.0 wrote it.
    pub const FUNCTION_EARLY: u8 = 246;
    /// A module's auxiliary data.
    pub const MODULE: u8 = 247;
    /// The next key's idle time in seconds.
    pub const IDLE: u8 = 248;
    /// The next key's logarithmic LFU counter.
    pub const FREQUENCY: u8 = 249;
    /// An auxiliary field: a name and a value.
    pub const AUX: u8 = 250;
    /// The number of keys in the current database, and how many have a TTL.
    pub const SIZES: u8 = 251;
    /// The deadline of the key that follows, in milliseconds since the Unix epoch.
    pub const DEADLINE: u8 = 252;
    /// The deadline of the key that follows, in seconds since the Unix epoch.
    pub const DEADLINE_SECONDS: u8 = 253;
    /// Selects the database of the keys that follow.
    pub const DATABASE: u8 = 254;
    /// The end.
    pub const END: u8 = 255;
}

/// An item of an RDB file.
#[derive(Debug, Clone, PartialEq)]
pub enum Item {
    /// File metadata, such as the server version.
    Aux {
        /// The field's name.
        name: Vec<u8>,
        /// The field's value.
        value: Vec<u8>,
    },
    /// The code of a library of functions.
    Function(Vec<u8>),
    /// Optional key counts that precede a database's keys.
    Sizes {
        /// The number of the database.
        database: u32,
        /// The number of keys.
        keys: u64,
        /// The number of keys with a TTL.
        expiring: u64,
    },
    /// A key with its value.
    Entry(Entry),
    /// A key whose value this server cannot hold.
    Foreign(Foreign),
    /// Something that is not represented exactly. If it concerns a key, it follows that key's entry.
    Loss {
        /// The key, module, search index or slots, as a message names them.
        subject: String,
        /// What is dropped or changed.
        loss: Loss,
    },
}

/// A key with its value and metadata.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// The number of its database.
    pub database: u32,
    /// Its name.
    pub key: Vec<u8>,
    /// Its value.
    pub value: Value,
    /// The expiration time in milliseconds since the Unix epoch. It may be in the past.
    pub deadline: Option<u64>,
    /// The idle time in seconds, if the server used LRU eviction.
    pub idle: Option<u64>,
    /// Redis's logarithmic access counter, if the server used LFU eviction.
    pub frequency: Option<u8>,
}

/// A key whose type HyperCache does not have: an array, a path hash or a module type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Foreign {
    /// The number of its database.
    pub database: u32,
    /// Its name.
    pub key: Vec<u8>,
    /// The type, as `TYPE` reports it.
    pub type_name: String,
    /// When it expires, in milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
}

impl fmt::Display for Foreign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, name) = (describe_key(self.database, &self.key), &self.type_name);
        let module = if [ARRAY, PATH_HASH].contains(&name.as_str()) { "" } else { "module " };
        write!(f, "{key}: the value has the unsupported {module}type {name}")
    }
}

/// An error that stops reading a file.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The RDB header is missing.
    #[error("not an RDB file")]
    NoRdb,
    /// The file is in the compressed envelope of Valkey 9.2.
    #[error("the file is compressed as a whole, which is not supported; save it with `rdbcompression yes`")]
    Compressed,
    /// The version is unsupported.
    #[error("unsupported RDB version {0}")]
    Version(String),
    /// The data is malformed.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A key has a value that cannot be read.
    #[error("{}: {fault}", shown(.key))]
    Value {
        /// The key.
        key: Vec<u8>,
        /// What is wrong.
        fault: Malformed,
    },
    /// A key has a type that cannot be read or skipped.
    #[error("{}: {kind}", shown(.key))]
    Type {
        /// The key.
        key: Vec<u8>,
        /// Its type.
        kind: crate::rdb::payload::UnknownType,
    },
    /// The checksum does not match.
    #[error("checksum mismatch")]
    Checksum,
    /// An I/O error.
    #[error(transparent)]
    Source(#[from] io::Error),
}

/// Whether bytes begin as an RDB file does.
pub fn is_rdb(bytes: &[u8]) -> bool {
    [REDIS, VALKEY, COMPRESSED].iter().any(|magic| bytes.starts_with(magic))
}

/// Names a key in a message.
pub fn describe_key(database: u32, key: &[u8]) -> String {
    if database == 0 { shown(key) } else { format!("{} in database {database}", shown(key)) }
}

/// Names a search index in a message.
pub fn describe_index(name: &[u8]) -> String {
    format!("search index {}", quoted(name))
}

fn shown(key: &[u8]) -> String {
    format!("key {}", quoted(key))
}

/// Escapes and truncates a name for display.
fn quoted(key: &[u8]) -> String {
    let (begin, dots) = match key.get(..SHOWN_BYTES_MAX) {
        Some(begin) if key.len() > SHOWN_BYTES_MAX => (begin, "..."),
        _ => (key, ""),
    };
    format!("\"{}{dots}\"", begin.escape_ascii())
}

#[cfg(test)]
mod tests;
