//! Appends to log files and rotates them.

use std::fs::{File, OpenOptions};
use std::io;
use std::io::Write;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_config::Log;
use hypercache_system::page_cache;

use crate::line::{LineContext, Stream};

/// After a failure, the file is not tried again for this long.
const RETRY_AFTER: Duration = Duration::from_millis(250);
/// By default, Linux writes dirty pages back after this long (`vm.dirty_expire_centisecs`).
const WRITTEN_AFTER: Duration = Duration::from_secs(30);

/// The result of writing a chunk of lines.
#[derive(Debug, Default)]
pub(super) struct Written {
    /// The lines that were not written.
    pub(super) lost: u64,
    /// The files that were created.
    pub(super) opened: u64,
    /// The error, if a write was attempted. During the pause after a failure, lines are dropped without one.
    pub(super) error: Option<io::Error>,
}

/// The file of one stream.
pub(super) struct StreamFile {
    stream: Stream,
    log: Log,
    context: Arc<LineContext>,
    open: Option<Open>,
    retry_at: Option<Instant>,
}

struct Open {
    file: File,
    size: u64,
}

impl StreamFile {
    /// The file is opened at the first write.
    pub(super) fn new(stream: Stream, log: Log, context: Arc<LineContext>) -> Self {
        Self { stream, log, context, open: None, retry_at: None }
    }

    /// Appends whole lines, and rotates the file between them when it is full.
    pub(super) fn write(&mut self, chunk: &[u8]) -> Written {
        let mut written = Written::default();
        let mut rest = chunk;
        while !rest.is_empty() {
            if self.retry_at.is_some_and(|at| Instant::now() < at) {
                written.lost += lines(rest);
                return written;
            }
            match self.write_some(rest, &mut written.opened) {
                Ok(length) => {
                    self.retry_at = None;
                    rest = &rest[length..];
                }
                Err(error) => {
                    self.open = None;
                    self.retry_at = Some(Instant::now() + RETRY_AFTER);
                    written.lost += lines(rest);
                    written.error = Some(error);
                    return written;
                }
            }
        }
        written
    }

    /// Closes the file if it was moved or deleted, so that the next line starts a new one.
    pub(super) fn check(&mut self) {
        let Some(open) = &self.open else { return };
        let same = match (open.file.metadata(), std::fs::metadata(self.path(0))) {
            (Ok(mine), Ok(there)) => mine.ino() == there.ino() && mine.dev() == there.dev(),
            _ => false,
        };
        if !same {
            self.open = None;
        }
    }

    /// Writes as many whole lines as fit into the file; returns their length.
    fn write_some(&mut self, chunk: &[u8], opened: &mut u64) -> io::Result<usize> {
        let max = self.log.max_file_size;
        let first_line = line_length(chunk) as u64;
        if self.open.as_ref().is_some_and(|open| open.size > 0 && open.size + first_line > max) {
            self.rotate()?;
        }
        if self.open.is_none() {
            *opened += u64::from(self.open_file()?);
        }
        let open = self.open.as_mut().ok_or_else(|| io::Error::other("the log file is not open"))?;
        let available = usize::try_from(max.saturating_sub(open.size)).unwrap_or(usize::MAX);
        let length = if chunk.len() <= available { chunk.len() } else { lines_within(chunk, available) };
        append(open, &chunk[..length])?;
        Ok(length)
    }

    /// Opens the file, and writes the opening line if it is new. Returns whether it is.
    fn open_file(&mut self) -> io::Result<bool> {
        std::fs::create_dir_all(&self.log.dir)?;
        let path = self.path(0);
        if std::fs::metadata(&path)
            .is_ok_and(|there| there.len() >= self.log.max_file_size && there.is_file())
        {
            self.rotate()?;
        }
        let file = OpenOptions::new().append(true).create(true).open(&path)?;
        let size = file.metadata()?.len();
        let mut open = Open { file, size };
        let new = size == 0;
        if new {
            append(&mut open, &self.context.opening_line(self.stream))?;
        } else if ends_within_line(&path, size) {
            // A crash, or a partial write that could not be undone, has left a torn line.
            append(&mut open, b"\n")?;
        }
        self.open = Some(open);
        Ok(new)
    }

    /// Shifts each file to the next number, and deletes the oldest.
    fn rotate(&mut self) -> io::Result<()> {
        self.open = None;
        let last = self.log.max_files.max(1) - 1;
        let oldest = self.path(last);
        let age = oldest.metadata().and_then(|found| found.modified()).ok().and_then(|at| at.elapsed().ok());
        // Releasing a newer file would force its writeback, and at that log rate the disk may not keep up.
        if age.is_some_and(|age| age >= WRITTEN_AFTER) {
            page_cache::release(&oldest);
        }
        // Remove it first: renaming over a file makes ext4 write the renamed one back immediately, although it may soon
        // be deleted too.
        ignore_missing(std::fs::remove_file(oldest))?;
        for number in (0..last).rev() {
            ignore_missing(std::fs::rename(self.path(number), self.path(number + 1)))?;
        }
        Ok(())
    }

    /// The file with this number; 0 is the one being written.
    fn path(&self, number: usize) -> PathBuf {
        let name = format!("{}.ndjson", self.stream.label());
        self.log.dir.join(if number == 0 { name } else { format!("{name}.{number}") })
    }
}

/// Appends in one system call if possible. A partial write is undone, so that no reader sees a torn line.
fn append(open: &mut Open, bytes: &[u8]) -> io::Result<()> {
    let mut done = 0;
    while done < bytes.len() {
        match open.file.write(&bytes[done..]) {
            Ok(0) => return undo(open, done, io::ErrorKind::WriteZero.into()),
            Ok(length) => done += length,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return undo(open, done, error),
        }
    }
    open.size += bytes.len() as u64;
    Ok(())
}

fn undo(open: &Open, done: usize, error: io::Error) -> io::Result<()> {
    if done > 0 {
        // If this fails, `open_file` ends the line.
        drop(open.file.set_len(open.size));
    }
    Err(error)
}

fn ends_within_line(path: &Path, size: u64) -> bool {
    let mut last = [0];
    File::open(path).and_then(|file| file.read_exact_at(&mut last, size - 1)).is_ok() && last != *b"\n"
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn lines(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}

fn line_length(bytes: &[u8]) -> usize {
    memchr::memchr(b'\n', bytes).map_or(bytes.len(), |end| end + 1)
}

/// The length of the whole lines that fit into `available` bytes, but at least of one line.
fn lines_within(bytes: &[u8], available: usize) -> usize {
    let cut = available.min(bytes.len());
    memchr::memrchr(b'\n', &bytes[..cut]).map_or_else(|| line_length(bytes), |end| end + 1)
}

#[cfg(test)]
mod tests;
