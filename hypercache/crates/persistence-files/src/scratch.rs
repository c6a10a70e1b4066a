//! Temporary files in the data directory. They have no name, so a crash leaves nothing behind, and are never synced.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_system::os::drop_cached_pages;

use crate::disk::{Disk as _, RealDisk};

/// A `SpoolSpace` may take this fraction of the free disk space. The WAL and the snapshots need the rest.
const FREE_SPACE_DIVISOR: u64 = 4;
/// See `SpoolSpace::chunk_bytes`.
const CHUNK_BYTES_MAX: u64 = 16 << 20;

/// Creates a file in the data directory or, if that is not possible, in the system's temporary one.
pub fn create(data_dir: &Path) -> io::Result<File> {
    create_in(data_dir).or_else(|_| create_in(&std::env::temp_dir())).map_err(|error: io::Error| {
        io::Error::other(format!("cannot create a temporary file in {}: {error}", data_dir.display()))
    })
}

fn create_in(directory: &Path) -> io::Result<File> {
    let path = directory.join(format!("spool-{:016x}.tmp", rand::random::<u64>()));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    std::fs::remove_file(path).map(|()| file)
}

/// Starts the writeback of a growing file in steps. Dirty pages count towards a container's memory limit and cannot be
/// reclaimed.
#[derive(Debug)]
pub struct Writeback {
    step_bytes: u64,
    length: u64,
    started: u64,
}

impl Writeback {
    pub fn every(step_bytes: u64) -> Self {
        Self { step_bytes, length: 0, started: 0 }
    }

    /// Call it after each append.
    pub fn appended(&mut self, file: &File, bytes: usize) {
        self.length += bytes as u64;
        if self.length - self.started >= self.step_bytes {
            drop(drop_cached_pages(file, self.started..self.length));
            self.started = self.length;
        }
    }
}

/// The disk space that some spool files share. They stay out of the system's temporary directory, which may be in
/// memory.
#[derive(Debug)]
pub struct SpoolSpace {
    directory: PathBuf,
    bytes_max: u64,
    bytes: AtomicU64,
}

impl SpoolSpace {
    /// Up to `bytes_max` in `directory`.
    pub fn new(directory: PathBuf, bytes_max: u64) -> Self {
        Self { directory, bytes_max, bytes: AtomicU64::new(0) }
    }

    /// The bytes in use.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed)
    }

    /// The bytes that can still be used; 0 if the file system cannot be queried.
    pub fn free_bytes(&self) -> u64 {
        let free = RealDisk.space(&self.directory).map_or(0, |space| space.free);
        self.bytes_max.min((free + self.bytes()) / FREE_SPACE_DIVISOR).saturating_sub(self.bytes())
    }

    /// Fails unless this many more bytes fit.
    pub fn check(&self, bytes: usize) -> io::Result<()> {
        if bytes as u64 > self.free_bytes() {
            let message = "the spool is full; see cluster.spool_max_size and the free disk space";
            return Err(io::Error::new(io::ErrorKind::StorageFull, message));
        }
        Ok(())
    }

    /// The step of the writeback, and a suitable size for files that are released one by one.
    pub fn chunk_bytes(&self) -> u64 {
        CHUNK_BYTES_MAX.min(self.bytes_max / 8)
    }
}

/// An append-only file that counts against a `SpoolSpace` until it is dropped.
#[derive(Debug)]
pub struct SpoolFile {
    file: Arc<File>,
    space: Arc<SpoolSpace>,
    writeback: Writeback,
}

impl SpoolFile {
    pub fn create(space: &Arc<SpoolSpace>) -> io::Result<Self> {
        let file = Arc::new(create_in(&space.directory)?);
        Ok(Self { file, space: Arc::clone(space), writeback: Writeback::every(space.chunk_bytes()) })
    }

    pub fn bytes(&self) -> u64 {
        self.writeback.length
    }

    /// Appends bytes, if the space allows it. After an error, the earlier extents can still be read.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<Extent> {
        self.space.check(bytes.len())?;
        let start = self.bytes();
        self.file.write_all_at(bytes, start)?;
        self.space.bytes.fetch_add(bytes.len() as u64, Relaxed);
        self.writeback.appended(&self.file, bytes.len());
        Ok(Extent { file: Arc::clone(&self.file), range: start..self.bytes() })
    }
}

impl Drop for SpoolFile {
    fn drop(&mut self) {
        self.space.bytes.fetch_sub(self.bytes(), Relaxed);
    }
}

/// The bytes of one append. They stay readable after their `SpoolFile` is dropped.
#[derive(Debug, Clone)]
pub struct Extent {
    file: Arc<File>,
    range: Range<u64>,
}

impl Extent {
    pub fn bytes(&self) -> u64 {
        self.range.end - self.range.start
    }

    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.bytes() as usize];
        self.file.read_exact_at(&mut bytes, self.range.start).map(|()| bytes)
    }
}
