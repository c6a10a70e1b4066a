//! Whole RDB files: a header with the version, then marks with what belongs to each, and a checksum.
//!
//! A file is read and written one value at a time, from and to anything that has bytes or takes them.

mod extent;
mod read;
pub mod window;
mod write;

pub use read::FileReader;
pub use write::EntryRef;
pub use write::FileWriter;
pub use write::WriteError;

use std::fmt;
use std::io;

use crate::rdb::Loss;
use crate::rdb::Malformed;
use crate::value::Value;

/// Bytes of the header: who has written the file, and the version in digits.
pub const HEADER_BYTES: usize = 9;
/// The type name of an array.
pub const ARRAY: &str = "array";
const REDIS: &[u8] = b"REDIS";
const VALKEY: &[u8] = b"VALKEY";
/// The first version with a checksum.
const CHECKSUM_SINCE: u16 = 5;
/// Bytes of a key that an error shows.
const SHOWN_BYTES_MAX: usize = 100;

/// The bytes that stand where the type of a value may stand.
mod mark {
    /// In Valkey: the name and the slot ranges of an unfinished slot migration to this node.
    pub const SLOT_IMPORT: u8 = 243;
    /// Slot, number of keys and of those with a deadline, for the keys that follow, of one slot of a cluster.
    pub const SLOT: u8 = 244;
    /// The code of a library of functions.
    pub const FUNCTION: u8 = 245;
    /// A function as release candidates of Redis 7.0 wrote it.
    pub const FUNCTION_EARLY: u8 = 246;
    /// What a module keeps beside its keys.
    pub const MODULE: u8 = 247;
    /// For how many seconds nobody has used the key that follows.
    pub const IDLE: u8 = 248;
    /// How often the key that follows is used, as a logarithm.
    pub const FREQUENCY: u8 = 249;
    /// A name, and what is told under it.
    pub const AUX: u8 = 250;
    /// Number of keys and of those with a deadline, in the database that has begun.
    pub const SIZES: u8 = 251;
    /// The deadline of the key that follows, in milliseconds since the Unix epoch.
    pub const DEADLINE: u8 = 252;
    /// The deadline of the key that follows, in seconds since the Unix epoch.
    pub const DEADLINE_SECONDS: u8 = 253;
    /// The number of the database that begins.
    pub const DATABASE: u8 = 254;
    /// The end.
    pub const END: u8 = 255;
}

/// What a file has, in its order.
#[derive(Debug, Clone, PartialEq)]
pub enum Item {
    /// Something that is told of the file, such as the version of the server.
    Aux {
        /// What it is.
        name: Vec<u8>,
        /// What is told.
        value: Vec<u8>,
    },
    /// The code of a library of functions.
    Function(Vec<u8>),
    /// How many keys a database has, before they come. A file need not tell that.
    Sizes {
        /// The number of the database.
        database: u32,
        /// Its keys.
        keys: u64,
        /// Those of them that have a deadline.
        expiring: u64,
    },
    /// A key with its value.
    Entry(Entry),
    /// A key whose value this server cannot hold.
    Foreign(Foreign),
    /// Something that is not represented exactly. If it concerns a key, it follows that key's entry.
    Loss {
        /// The key, module or slots, as a message names them.
        subject: String,
        /// What is dropped or changed.
        loss: Loss,
    },
}

/// A key with its value and what belongs to it.
#[derive(Debug, Clone, PartialEq)]
pub struct Entry {
    /// The number of its database.
    pub database: u32,
    /// Its name.
    pub key: Vec<u8>,
    /// What it holds.
    pub value: Value,
    /// When it ends, in milliseconds since the Unix epoch; that may be over.
    pub deadline: Option<u64>,
    /// For how many seconds nobody had used it, where the server evicted by that.
    pub idle: Option<u64>,
    /// How often it was used, as Redis's logarithmic counter, where the server evicted by that.
    pub frequency: Option<u8>,
}

/// A key whose type HyperCache does not have: an array or a module type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Foreign {
    /// The number of its database.
    pub database: u32,
    /// Its name.
    pub key: Vec<u8>,
    /// The type, as `TYPE` told it.
    pub type_name: String,
    /// When it expires, in milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
}

impl fmt::Display for Foreign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (key, name) = (describe_key(self.database, &self.key), &self.type_name);
        let module = if name == ARRAY { "" } else { "module " };
        write!(f, "{key}: the value has the unsupported {module}type {name}")
    }
}

/// Why a file cannot be read on.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// It does not begin as an RDB file.
    #[error("not an RDB file")]
    NoRdb,
    /// It is of a version that is not known.
    #[error("unsupported RDB version {0}")]
    Version(String),
    /// Its bytes are not what they should be.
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
    /// It was changed since it was written.
    #[error("checksum mismatch")]
    Checksum,
    /// Its bytes do not come.
    #[error(transparent)]
    Source(#[from] io::Error),
}

/// Whether bytes begin as an RDB file does.
pub fn is_rdb(bytes: &[u8]) -> bool {
    bytes.starts_with(REDIS) || bytes.starts_with(VALKEY)
}

/// Names a key in a message.
pub fn describe_key(database: u32, key: &[u8]) -> String {
    if database == 0 { shown(key) } else { format!("{} in database {database}", shown(key)) }
}

/// A key for people to read.
fn shown(key: &[u8]) -> String {
    let (begin, dots) = match key.get(..SHOWN_BYTES_MAX) {
        Some(begin) if key.len() > SHOWN_BYTES_MAX => (begin, "..."),
        _ => (key, ""),
    };
    format!("key \"{}{dots}\"", begin.escape_ascii())
}

#[cfg(test)]
mod tests;
