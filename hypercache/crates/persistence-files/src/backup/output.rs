//! Where an archive is written, and a file that gets its final name only when it is complete.

use std::fs::File;
use std::io::{Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Receives the bytes of an archive.
pub trait Output {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()>;

    /// Marks the position to which `rewind` returns.
    fn checkpoint(&mut self) -> io::Result<()>;

    /// Discards what was appended after the checkpoint.
    fn rewind(&mut self) -> io::Result<()>;

    /// Discards everything.
    fn clear(&mut self) -> io::Result<()>;
}

/// A temporary file next to its destination. It is deleted if it is dropped before `commit`.
#[derive(Debug)]
pub struct OutputFile {
    file: File,
    temporary: PathBuf,
    destination: PathBuf,
    checkpoint: u64,
}

impl OutputFile {
    /// Creates the temporary file, which only its owner can read. Fails if the destination exists and is not a regular
    /// file.
    pub fn create(destination: &Path) -> io::Result<Self> {
        if fs::metadata(destination).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("not a regular file"));
        }
        let destination = fs::canonicalize(destination).or_else(|_| std::path::absolute(destination))?;
        let mut temporary = destination.clone().into_os_string();
        temporary.push(format!(".{:08x}.partial", rand::random::<u32>()));
        let file = File::options().write(true).create_new(true).mode(0o600).open(&temporary)?;
        Ok(Self { file, temporary: temporary.into(), destination, checkpoint: 0 })
    }

    pub fn file(&self) -> &File {
        &self.file
    }

    /// The temporary path.
    pub fn path(&self) -> &Path {
        &self.temporary
    }

    /// Syncs the file and renames it, replacing any file at the destination.
    pub fn commit(self) -> io::Result<()> {
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.destination)?;
        self.destination.parent().map_or(Ok(()), |directory| File::open(directory)?.sync_all())
    }
}

impl Output for OutputFile {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)
    }

    fn checkpoint(&mut self) -> io::Result<()> {
        self.file.stream_position().map(|position| self.checkpoint = position)
    }

    fn rewind(&mut self) -> io::Result<()> {
        self.file.set_len(self.checkpoint)?;
        self.file.seek(SeekFrom::Start(self.checkpoint)).map(drop)
    }

    fn clear(&mut self) -> io::Result<()> {
        self.checkpoint = 0;
        self.rewind()
    }
}

impl Drop for OutputFile {
    fn drop(&mut self) {
        // After `commit` the name no longer exists.
        drop(fs::remove_file(&self.temporary));
    }
}
