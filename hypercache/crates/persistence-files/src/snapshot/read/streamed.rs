//! Decodes a large block straight from the file.

use std::io;
use std::io::{BufRead as _, BufReader, Read};

use hypercache_data::rdb::Reader;
use hypercache_data::value::limits::Limits;

use crate::block;
use crate::disk::{DiskFile, read_up_to};
use crate::snapshot::entry;
use crate::snapshot::format::{BLOCK, Block};
use crate::snapshot::read::Unpacked;

const BUFFER_BYTES: usize = 64 << 10;

struct FileSource<'a> {
    file: &'a dyn DiskFile,
    offset: u64,
    /// Distinguishes a disk error from a decompression error.
    has_failed: bool,
}

impl Read for FileSource<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = read_up_to(self.file, self.offset, buffer).inspect_err(|_| self.has_failed = true)?;
        self.offset += count as u64;
        Ok(count)
    }
}

/// Asks before each read whether to proceed.
struct Gated<'a, R> {
    source: R,
    done: u64,
    proceed: &'a dyn Fn(u64) -> bool,
}

impl<R: Read> Read for Gated<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !(self.proceed)(self.done) {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        self.source.read(buffer).inspect(|count| self.done += *count as u64)
    }
}

/// Decodes the block whose header is at `offset`. Its checksum has been verified.
pub(super) fn unpack(
    file: &dyn DiskFile,
    block: &Block,
    offset: u64,
    limits: &Limits,
    proceed: &dyn Fn(u64) -> bool,
) -> io::Result<Unpacked> {
    let mut source = FileSource { file, offset: offset + BLOCK as u64, has_failed: false };
    match decode(&mut source, block, limits, proceed) {
        Err(error) if !source.has_failed => Ok(Err(error.to_string())),
        other => other,
    }
}

fn decode(
    source: impl Read,
    block: &Block,
    limits: &Limits,
    proceed: &dyn Fn(u64) -> bool,
) -> io::Result<Unpacked> {
    let stored = BufReader::with_capacity(BUFFER_BYTES, source.take(block.stored));
    let raw = Gated { source: block::reader(block.compression, stored)?, done: 0, proceed };
    // The extra byte reveals a block that is too long.
    let raw = raw.take(block.raw.saturating_add(1));
    let mut raw = BufReader::with_capacity(BUFFER_BYTES, raw);
    let entries: Unpacked = Reader::stream(&mut raw, |reader| {
        (0..block.entries).map(|_| entry::read(reader, limits).map_err(|error| error.to_string())).collect()
    })?;
    if entries.is_ok() && !(raw.fill_buf()?.is_empty() && raw.get_ref().limit() == 1) {
        return Ok(Err("a block's length does not match its header".to_owned()));
    }
    Ok(entries)
}
