//! The archive that a scheduled backup writes. It fails instead of using up the node's memory or its data disk.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_persistence_files::backup::{Output, OutputFile};
use hypercache_store::Registry;
use hypercache_system::os;

use crate::destination::Destination;
use crate::listing::marker_name;
use crate::scheduler::Dependencies;
use crate::upload::UploadOutput;

/// The memory and disk limits are checked each time this many bytes have been written.
const CHECK_BYTES: usize = 1 << 20;
/// The free space to leave on the data directory's file system. At most a tenth of the file system is reserved.
const DISK_RESERVE_BYTES: u64 = 256 << 20;

enum Target {
    /// A file, and whether it shares its file system with the node's data.
    File(OutputFile, bool),
    Object(UploadOutput),
}

/// Counts buffers as the node's memory until it is dropped.
struct Meter<'a>(&'a AtomicU64);

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.0.store(0, Relaxed);
    }
}

pub(super) struct LimitedOutput<'a> {
    registry: &'a Registry,
    target: Target,
    meter: Meter<'a>,
    unchecked_bytes: usize,
}

impl<'a> LimitedOutput<'a> {
    /// Creates the output, and writes the archive's marker.
    pub fn create(
        node: &'a Dependencies,
        destination: &Destination,
        name: &str,
        expected_bytes: u64,
    ) -> io::Result<Self> {
        let target = match destination {
            Destination::Directory(directory) => {
                destination.write(&marker_name(name), b"")?;
                let file = OutputFile::create(&directory.join(name))?;
                let device = file.file().metadata()?.dev();
                let is_shared = node.source.data_dir.metadata().is_ok_and(|data| data.dev() == device);
                Target::File(file, is_shared)
            }
            Destination::Bucket(bucket, prefix) => {
                let upload = bucket.upload(&format!("{prefix}{name}"), expected_bytes)?;
                destination.write(&marker_name(name), upload.id().as_bytes())?;
                Target::Object(UploadOutput(upload))
            }
        };
        let (registry, meter) = (&*node.source.registry, Meter(&node.status.buffered_bytes));
        Ok(Self { registry, target, meter, unchecked_bytes: CHECK_BYTES })
    }

    /// Stores the archive and passes its stored bytes to `verify`. A file gets its name only after that.
    pub fn commit(
        self,
        destination: &Destination,
        name: &str,
        verify: impl FnOnce(&mut dyn io::Read) -> io::Result<()>,
    ) -> io::Result<()> {
        match self.target {
            Target::File(output, _) => {
                output.file().sync_all()?;
                let (mut file, bytes) = (File::open(output.path())?, output.file().metadata()?.len());
                // Both calls are only hints. The first makes `verify` read the disk, and the second frees the page
                // cache again.
                drop(os::drop_cached_pages(&file, 0..bytes));
                verify(&mut file)?;
                drop(os::drop_cached_pages(&file, 0..bytes));
                output.commit()
            }
            Target::Object(UploadOutput(upload)) => {
                upload.complete()?;
                verify(&mut destination.stream(name)?)
            }
        }
    }

    fn check(&self) -> io::Result<()> {
        self.registry.note_backup();
        match &self.target {
            Target::File(_, false) => Ok(()),
            Target::File(output, true) => {
                let disk = rustix::fs::statvfs(output.path())?;
                let reserve = DISK_RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 10);
                if disk.f_bavail * disk.f_frsize >= reserve {
                    return Ok(());
                }
                Err(io::Error::other("the disk is nearly full, and the data directory needs the rest"))
            }
            Target::Object(UploadOutput(upload)) => {
                self.meter.0.store((upload.buffered_bytes() + CHECK_BYTES) as u64, Relaxed);
                let refusal = "node.memory_limit leaves no room for the upload buffer";
                BUDGET.check(Purpose::Reply, CHECK_BYTES).map_err(|_| io::Error::other(refusal))
            }
        }
    }

    fn inner(&mut self) -> &mut dyn Output {
        match &mut self.target {
            Target::File(file, _) => file,
            Target::Object(upload) => upload,
        }
    }
}

impl Output for LimitedOutput<'_> {
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.unchecked_bytes += bytes.len();
        if self.unchecked_bytes > CHECK_BYTES {
            self.unchecked_bytes = bytes.len();
            self.check()?;
        }
        self.inner().append(bytes)
    }

    fn checkpoint(&mut self) -> io::Result<()> {
        self.inner().checkpoint()
    }

    fn rewind(&mut self) -> io::Result<()> {
        self.inner().rewind()
    }

    fn clear(&mut self) -> io::Result<()> {
        self.inner().clear()
    }
}
