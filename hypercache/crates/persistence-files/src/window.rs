//! Buffers sequential reads of a file.

use std::io;
use std::sync::Arc;

use crate::disk::{DiskFile, read_up_to};

/// The read-ahead in bytes.
const AHEAD: u64 = 1 << 20;

/// A file and its most recently read part.
#[derive(Debug)]
pub(super) struct Window {
    file: Arc<dyn DiskFile>,
    length: u64,
    start: u64,
    bytes: Vec<u8>,
}

impl Window {
    /// Bytes beyond `length` are ignored, even if the file grows.
    pub(super) fn new(file: Arc<dyn DiskFile>, length: u64) -> Self {
        Self { file, length, start: 0, bytes: Vec::new() }
    }

    /// Returns `length` bytes at `offset`, or fewer at the end of the file. Never allocates more than the file's size.
    pub(super) fn get(&mut self, offset: u64, length: u64) -> io::Result<&[u8]> {
        let offset = offset.min(self.length);
        let length = length.min(self.length - offset);
        let end = offset + length;
        if offset < self.start || end > self.start + self.bytes.len() as u64 {
            let wanted = length.max(AHEAD).min(self.length - offset);
            self.bytes.clear();
            self.start = offset;
            self.bytes.resize(usize::try_from(wanted).map_err(io::Error::other)?, 0);
            let read = read_up_to(&*self.file, offset, &mut self.bytes)?;
            self.bytes.truncate(read);
        }
        let from = usize::try_from(offset - self.start).map_err(io::Error::other)?;
        let until = from.saturating_add(usize::try_from(length).map_err(io::Error::other)?);
        Ok(self.bytes.get(from..until.min(self.bytes.len())).unwrap_or_default())
    }

    /// As `get`. More than the read-ahead is moved out of the window, so that it is neither copied nor retained.
    pub(super) fn take(&mut self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let found = self.get(offset, length)?.len();
        if length > AHEAD && found == self.bytes.len() {
            return Ok(std::mem::take(&mut self.bytes));
        }
        self.get(offset, length).map(<[u8]>::to_vec)
    }
}
