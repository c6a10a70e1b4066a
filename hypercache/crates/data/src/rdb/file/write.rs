//! Writes RDB files.

use std::io;
use std::io::Write;

use crate::rdb::Format;
use crate::rdb::Writer;
use crate::rdb::crc64::crc64;
use crate::rdb::file::Entry;
use crate::rdb::file::REDIS;
use crate::rdb::file::VALKEY;
use crate::rdb::file::mark;
use crate::rdb::file::shown;
use crate::rdb::write_value_for;
use crate::value::view::ValueRef;

/// Bytes that are handed on at once at the least, but for the last.
const BATCH_BYTES: usize = 64 << 10;

/// A key with its value and what belongs to it, to be written.
#[derive(Debug, Clone, Copy)]
pub struct EntryRef<'a> {
    /// Its name.
    pub key: &'a [u8],
    /// What it holds.
    pub value: ValueRef<'a>,
    /// When it ends, in milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
    /// For how many seconds nobody has used it.
    pub idle: Option<u64>,
    /// How often it is used, as Redis's logarithmic counter.
    pub frequency: Option<u8>,
}

impl<'a> From<&'a Entry> for EntryRef<'a> {
    fn from(entry: &'a Entry) -> Self {
        let Entry { key, value, deadline, idle, frequency, .. } = entry;
        Self { key, value: value.view(), deadline: *deadline, idle: *idle, frequency: *frequency }
    }
}

/// Why a key is not written.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Those for whom the file is could not read its value. Nothing of it was written; the file can go on without it.
    #[error("{}: {reason}", shown(.key))]
    Refused {
        /// The key.
        key: Vec<u8>,
        /// Why not.
        reason: &'static str,
    },
    /// The bytes cannot be handed on. The file is lost.
    #[error(transparent)]
    Target(#[from] io::Error),
}

/// Writes a file: what is told of it, libraries of functions, and each database with its keys.
#[derive(Debug)]
pub struct FileWriter<W> {
    target: W,
    format: Format,
    batch: Writer<'static>,
    /// That of the bytes handed on.
    checksum: u64,
}

impl<W: Write> FileWriter<W> {
    /// Begins a file.
    pub fn new(target: W, format: Format) -> Self {
        let (name, width) = if format == Format::Valkey9 { (VALKEY, 3) } else { (REDIS, 4) };
        let mut batch = Writer::new();
        batch.bytes(name);
        batch.bytes(format!("{:0width$}", format.version()).as_bytes());
        Self { target, format, batch, checksum: 0 }
    }

    /// Something that is told of the file, such as `redis-ver`. Servers pass over names that they do not know.
    ///
    /// # Errors
    /// The bytes cannot be handed on.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) -> io::Result<()> {
        self.batch.byte(mark::AUX);
        self.batch.string(name);
        self.batch.string(value);
        self.hand_on(BATCH_BYTES)
    }

    /// The code of a library of functions.
    ///
    /// # Errors
    /// The bytes cannot be handed on.
    pub fn function(&mut self, code: &[u8]) -> io::Result<()> {
        self.batch.byte(mark::FUNCTION);
        self.batch.string(code);
        self.hand_on(BATCH_BYTES)
    }

    /// Begins a database. `keys` and `expiring` tell how many keys it has, and how many of them have deadlines; servers take
    /// that for a hint.
    ///
    /// # Errors
    /// The bytes cannot be handed on.
    pub fn database(&mut self, number: u32, keys: u64, expiring: u64) -> io::Result<()> {
        self.batch.byte(mark::DATABASE);
        self.batch.length(number.into());
        self.batch.byte(mark::SIZES);
        self.batch.length(keys);
        self.batch.length(expiring);
        self.hand_on(BATCH_BYTES)
    }

    /// A key of the database that was begun last.
    ///
    /// # Errors
    /// Those for whom the file is could not read the value, or the bytes cannot be handed on.
    pub fn entry(&mut self, entry: &EntryRef<'_>) -> Result<(), WriteError> {
        if let Some(reason) = self.format.refuses(entry.value) {
            return Err(WriteError::Refused { key: entry.key.to_vec(), reason });
        }
        if let Some(deadline) = entry.deadline {
            self.batch.byte(mark::DEADLINE);
            self.batch.number(deadline.min(i64::MAX.cast_unsigned()));
        }
        if let Some(idle) = entry.idle {
            self.batch.byte(mark::IDLE);
            self.batch.length(idle);
        }
        if let Some(frequency) = entry.frequency {
            self.batch.byte(mark::FREQUENCY);
            self.batch.byte(frequency);
        }
        let (format, mut key) = (self.format, Some(entry.key));
        let mut sink = |mut piece: &[u8]| {
            // The key stands between the type and the rest of the value.
            if let Some(key) = key.take() {
                self.batch.byte(piece[0]);
                self.batch.string(key);
                piece = &piece[1..];
            }
            self.batch.bytes(piece);
            self.hand_on(BATCH_BYTES)
        };
        Ok(Writer::new().stream(&mut sink, |writer| write_value_for(format, entry.value, writer))?)
    }

    /// Ends the file, and gives back what has its bytes.
    ///
    /// # Errors
    /// The bytes cannot be handed on.
    pub fn finish(mut self) -> io::Result<W> {
        self.batch.byte(mark::END);
        self.hand_on(0)?;
        self.batch.number(self.checksum);
        self.hand_on(0)?;
        self.target.flush()?;
        Ok(self.target)
    }

    /// Hands on what is there, if it is so much.
    fn hand_on(&mut self, bytes_min: usize) -> io::Result<()> {
        let bytes = self.batch.written();
        if bytes.len() >= bytes_min {
            self.checksum = crc64(self.checksum, bytes);
            self.target.write_all(bytes)?;
            self.batch.clear();
        }
        Ok(())
    }
}
