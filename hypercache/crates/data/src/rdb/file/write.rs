//! Writes RDB files.

use std::io;
use std::io::Write;

use crate::rdb::crc64::crc64;
use crate::rdb::file::{Entry, REDIS, VALKEY, mark, shown};
use crate::rdb::save::write_frozen_for;
use crate::rdb::{Format, Writer, write_value_for};
use crate::value::frozen::Frozen;
use crate::value::view::ValueRef;

/// Minimum size of a write, except the last.
const BATCH_BYTES: usize = 64 << 10;

/// A key to write, with its value and metadata.
#[derive(Debug, Clone, Copy)]
pub struct EntryRef<'a> {
    /// The key's name.
    pub key: &'a [u8],
    /// The key's value.
    pub value: ValueRef<'a>,
    /// The expiration time in milliseconds since the Unix epoch.
    pub deadline: Option<u64>,
    /// The idle time in seconds.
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
    /// The target format cannot represent the value. Nothing was written for the key, so writing can
    /// continue.
    #[error("{}: {reason}", shown(.key))]
    Refused {
        /// The key.
        key: Vec<u8>,
        /// Why it was refused.
        reason: &'static str,
    },
    /// An I/O error. The file is unusable.
    #[error(transparent)]
    Target(#[from] io::Error),
}

/// Writes an RDB file: metadata, function libraries, and each database with its keys.
#[derive(Debug)]
pub struct FileWriter<W> {
    target: W,
    format: Format,
    /// Whether only HyperCache reads the file, which can then hold every type.
    pub is_native: bool,
    batch: Writer<'static>,
    /// The checksum of the bytes flushed so far.
    checksum: u64,
}

impl<W: Write> FileWriter<W> {
    /// Begins a file.
    pub fn new(target: W, format: Format) -> Self {
        let (name, width) = if format == Format::Valkey9 { (VALKEY, 3) } else { (REDIS, 4) };
        let mut batch = Writer::new();
        batch.bytes(name);
        batch.bytes(format!("{:0width$}", format.version()).as_bytes());
        Self { target, format, is_native: false, batch, checksum: 0 }
    }

    /// Writes an auxiliary field, such as `redis-ver`. Servers ignore unknown names.
    ///
    /// # Errors
    /// Writing to the target failed.
    pub fn aux(&mut self, name: &[u8], value: &[u8]) -> io::Result<()> {
        self.batch.byte(mark::AUX);
        self.batch.string(name);
        self.batch.string(value);
        self.hand_on(BATCH_BYTES)
    }

    /// Writes the code of a function library.
    ///
    /// # Errors
    /// The format has no functions, or writing to the target failed.
    pub fn function(&mut self, code: &[u8]) -> io::Result<()> {
        if let Some(reason) = self.format.refuses_functions() {
            return Err(io::Error::other(reason));
        }
        self.batch.byte(mark::FUNCTION);
        self.batch.string(code);
        self.hand_on(BATCH_BYTES)
    }

    /// Starts a database. `keys` and `expiring` are sizing hints: the number of keys, and of keys with a TTL.
    ///
    /// # Errors
    /// Writing to the target failed.
    pub fn database(&mut self, number: u32, keys: u64, expiring: u64) -> io::Result<()> {
        self.batch.byte(mark::DATABASE);
        self.batch.length(number.into());
        self.batch.byte(mark::SIZES);
        self.batch.length(keys);
        self.batch.length(expiring);
        self.hand_on(BATCH_BYTES)
    }

    /// Writes a key to the current database.
    ///
    /// # Errors
    /// The format cannot represent the value, or writing to the target failed.
    pub fn entry(&mut self, entry: &EntryRef<'_>) -> Result<(), WriteError> {
        self.write_entry(entry, None)
    }

    /// As `entry`, for a frozen value, which is not copied. `entry.value` is its outline.
    ///
    /// # Errors
    /// As for `entry`.
    pub fn frozen_entry(&mut self, entry: &EntryRef<'_>, value: &Frozen) -> Result<(), WriteError> {
        self.write_entry(entry, Some(value))
    }

    fn write_entry(&mut self, entry: &EntryRef<'_>, frozen: Option<&Frozen>) -> Result<(), WriteError> {
        if let Some(reason) = self.format.refuses(entry.value).filter(|_| !self.is_native) {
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
            // The key goes between the type byte and the rest of the value.
            if let Some(key) = key.take() {
                self.batch.byte(piece[0]);
                self.batch.string(key);
                piece = &piece[1..];
            }
            self.batch.bytes(piece);
            self.hand_on(BATCH_BYTES)
        };
        Ok(Writer::new().stream(&mut sink, |writer| match frozen {
            Some(frozen) => write_frozen_for(format, frozen, writer),
            None => write_value_for(format, entry.value, writer),
        })?)
    }

    /// Finishes the file and returns the target.
    ///
    /// # Errors
    /// Writing to the target failed.
    pub fn finish(mut self) -> io::Result<W> {
        self.batch.byte(mark::END);
        self.hand_on(0)?;
        self.batch.number(self.checksum);
        self.hand_on(0)?;
        self.target.flush()?;
        Ok(self.target)
    }

    /// Flushes the batch if it has at least `bytes_min` bytes.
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
