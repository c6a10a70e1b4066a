//! Writes snapshot files.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, mem};

use hypercache_config::Compression;
use hypercache_data::keyspace::capture::LargeEntry;
use hypercache_data::rdb::Sink;
use hypercache_data::rdb::part::WHOLE_BYTES_MAX;
use xxhash_rust::xxh3::Xxh3;

use crate::disk::{Disk, DiskFile, append_all, create_temporary};
use crate::snapshot::format::{Block, COMPRESSED_MAX, End, Head, Sums};
use crate::snapshot::large;
use crate::snapshot::progress::Progress;

pub const EXTENSION: &str = "hcs";

/// The suffix of a snapshot until it is complete.
const UNFINISHED: &str = "unfinished";

/// The target size of a block.
pub(super) const BLOCK_BYTES: usize = 64 << 10;

/// The file is fsynced after this many bytes. It shares the disk with the WAL, whose fsyncs would otherwise wait for a
/// large backlog.
const SYNC_BYTES: u64 = 32 << 20;

/// The same while other threads are busy. A larger fsync occupies the CPU and the disk for milliseconds.
const SYNC_BYTES_BESIDE_OTHERS: u64 = 256 << 10;

/// The minimum between two fsyncs within a large value. Old values that writes hand over wait in memory meanwhile.
const SYNC_BYTES_WITHIN_VALUE: u64 = 4 << 20;

/// Consecutive encoded entries.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    /// The shard of the first entry.
    pub(super) shard: u32,
    pub(super) entries: u32,
    pub(super) bytes: Vec<u8>,
}

/// A snapshot file that is being written. Dropping it before `finish` removes the file.
pub(super) struct Writer {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    unfinished: PathBuf,
    file: Arc<dyn DiskFile>,
    head: Head,
    compression: Compression,
    /// Entries that do not fill a block yet.
    rest: Chunk,
    sums: Sums,
    checksum: Xxh3,
    bytes: u64,
    synced: u64,
    /// The bytes between two fsyncs.
    sync_bytes: u64,
    /// The fsync time since the last `take_sync_time`.
    sync_time: Duration,
    is_named: bool,
}

impl Writer {
    pub(super) fn create(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        head: Head,
        compression: Compression,
    ) -> io::Result<Self> {
        let mut unfinished = path.clone().into_os_string();
        unfinished.push(".");
        unfinished.push(UNFINISHED);
        let unfinished = PathBuf::from(unfinished);
        let file = create_temporary(&*disk, &unfinished)?;
        let mut writer = Self {
            disk,
            path,
            unfinished,
            file,
            head,
            compression,
            rest: Chunk::default(),
            sums: Sums::default(),
            checksum: Xxh3::new(),
            bytes: 0,
            synced: 0,
            sync_bytes: SYNC_BYTES,
            sync_time: Duration::ZERO,
            is_named: false,
        };
        writer.put(&head.encode())?;
        Ok(writer)
    }

    /// Uses small fsyncs while other threads are busy.
    pub(super) fn set_others_busy(&mut self, others_busy: bool) {
        self.sync_bytes = if others_busy { SYNC_BYTES_BESIDE_OTHERS } else { SYNC_BYTES };
    }

    /// The fsync time since the previous call.
    pub(super) fn take_sync_time(&mut self) -> Duration {
        mem::take(&mut self.sync_time)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds entries. Small chunks are buffered until they fill a block.
    pub(super) fn add(&mut self, chunk: Chunk) -> io::Result<()> {
        if chunk.bytes.len() >= BLOCK_BYTES {
            return self.write(&chunk);
        }
        if self.rest.entries == 0 {
            self.rest = chunk;
        } else {
            self.rest.entries += chunk.entries;
            self.rest.bytes.extend_from_slice(&chunk.bytes);
        }
        if self.rest.bytes.len() >= BLOCK_BYTES { self.write_rest() } else { Ok(()) }
    }

    fn write_rest(&mut self) -> io::Result<()> {
        let chunk = mem::take(&mut self.rest);
        if chunk.entries == 0 { Ok(()) } else { self.write(&chunk) }
    }

    fn write(&mut self, chunk: &Chunk) -> io::Result<()> {
        let numbers = (chunk.entries, chunk.shard, self.sums.blocks);
        let (header, stored) = Block::pack(&chunk.bytes, numbers, self.compression, self.head.id);
        self.put(&header)?;
        self.put(&stored)?;
        self.sums.blocks += 1;
        self.sums.keys += u64::from(chunk.entries);
        self.sums.raw_bytes += chunk.bytes.len() as u64;
        self.sync_after(self.sync_bytes)
    }

    /// Writes an entry as a block of its own. The header comes first, so the entry is encoded more than once.
    pub(super) fn add_large(
        &mut self,
        shard: u32,
        entry: &LargeEntry,
        progress: &Progress,
    ) -> io::Result<()> {
        if entry.bytes <= WHOLE_BYTES_MAX {
            return self.add(Chunk { shard, entries: 1, bytes: large::to_bytes(entry) });
        }
        let id = self.head.id;
        // Returns the length and the checksum of the output.
        let pass = |compression, raw, sink: Sink<'_>| -> io::Result<(u64, u64)> {
            let (mut length, mut checksum) = (0, Xxh3::with_seed(id));
            let mut measure = |piece: &[u8]| {
                length += piece.len() as u64;
                checksum.update(piece);
                if progress.is_cancelled() { Err(io::Error::other("cancelled")) } else { sink(piece) }
            };
            match compression {
                Compression::None => large::stream(entry, &mut measure)?,
                _ => large::stream_zstd(entry, Some(raw), &mut measure)?,
            }
            Ok((length, checksum.digest()))
        };
        let (compression, number) = (Compression::None, self.sums.blocks);
        let (raw, checksum) = pass(compression, 0, &mut |_| Ok(()))?;
        let mut block = Block { compression, entries: 1, shard, number, raw, stored: raw, checksum };
        // zstd stands in for LZ4, whose library cannot write a block in pieces.
        if self.compression != Compression::None && raw <= COMPRESSED_MAX as u64 {
            let (stored, checksum) = pass(Compression::Zstd, raw, &mut |_| Ok(()))?;
            if stored < raw {
                block = Block { compression: Compression::Zstd, stored, checksum, ..block };
            }
        }
        self.put(&block.encode(id))?;
        let written = pass(block.compression, raw, &mut |piece| {
            self.put(piece)?;
            progress.set_bytes(self.bytes);
            self.sync_after(self.sync_bytes.max(SYNC_BYTES_WITHIN_VALUE))
        })?;
        if written != (block.stored, block.checksum) {
            return Err(io::Error::other("a value changed while it was written"));
        }
        self.sums.blocks += 1;
        self.sums.keys += 1;
        self.sums.raw_bytes += raw;
        Ok(())
    }

    fn sync_after(&mut self, bytes: u64) -> io::Result<()> {
        if self.bytes - self.synced >= bytes {
            let began = Instant::now();
            self.file.sync_data()?;
            self.sync_time += began.elapsed();
            self.synced = self.bytes;
        }
        Ok(())
    }

    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        append_all(&*self.file, bytes)?;
        self.checksum.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Writes the trailer, fsyncs the file and renames it, replacing any earlier file.
    pub(super) fn finish(mut self) -> io::Result<(Sums, u64)> {
        self.write_rest()?;
        self.sums.checksum = self.checksum.digest();
        let end = End { head: self.head, sums: self.sums };
        self.put(&end.encode())?;
        self.file.sync_data()?;
        self.disk.rename(&self.unfinished, &self.path)?;
        self.is_named = true;
        self.disk.sync_dir(self.path.parent().unwrap_or(Path::new(".")))?;
        Ok((self.sums, self.bytes))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        if !self.is_named {
            // If this fails, `remove_unfinished` cleans up later.
            drop(self.disk.remove(&self.unfinished));
        }
    }
}

/// Removes the incomplete snapshots that a crash has left in a directory.
pub fn remove_unfinished(disk: &dyn Disk, directory: &Path) -> io::Result<()> {
    for path in disk.list(directory)? {
        let is_snapshot = |path: &Path| path.extension().is_some_and(|extension| extension == EXTENSION);
        if path.extension().is_some_and(|extension| extension == UNFINISHED)
            && path.file_stem().is_some_and(|stem| is_snapshot(Path::new(stem)))
        {
            disk.remove(&path)?;
        }
    }
    Ok(())
}
