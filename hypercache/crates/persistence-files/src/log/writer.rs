//! Writes frames to the current segment, truncates failed writes and creates segments.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::{io, mem};

use hypercache_config::Compression;

use crate::disk::{Disk, DiskFile, append_all, create_temporary};
use crate::log::buffer::Chunk;
use crate::log::segment::Segment;
use crate::log::{Sequence, frame, segment};

/// The work of one fsync round.
#[derive(Debug)]
pub(super) struct Round {
    /// In segment order, so that later records never become durable before earlier ones.
    pub(super) files: Vec<Arc<dyn DiskFile>>,
    pub(super) directory: bool,
    /// The last record that the round makes durable.
    pub(super) upto: Sequence,
}

/// The location and id of a WAL.
#[derive(Debug)]
pub(super) struct Location {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) directory: PathBuf,
    pub(super) log_id: u64,
}

#[derive(Debug)]
pub(super) struct Writer {
    /// The frames that are not written yet.
    pub(super) queue: VecDeque<Chunk>,
    /// The segments before the current one, oldest first.
    pub(super) closed: VecDeque<Segment>,
    pub(super) current: Segment,
    /// Whether the name and the header of the current segment are on disk.
    pub(super) is_current_durable: bool,
    file: Arc<dyn DiskFile>,
    /// The last record that was written to a file.
    pub(super) written: Sequence,
    header_record: Vec<u8>,
    /// The file may end with a partial frame.
    has_partial_frame: bool,
    unsynced: Vec<Arc<dyn DiskFile>>,
    file_changed: bool,
    directory_changed: bool,
    /// The last record that the file declares as synced.
    marked: Sequence,
}

#[derive(Debug, Default, Clone, Copy)]
pub(super) struct WriteOutcome {
    pub(super) frames: u64,
    pub(super) bytes: u64,
}

/// A segment's name until its header is written, so that a failure leaves no partial segment among the others.
const UNFINISHED: &str = "next.tmp";

/// Creates a segment and writes its header. With `syncs`, the header is on disk before the segment gets its name.
fn begin(
    location: &Location,
    header: &segment::Header,
    syncs: bool,
) -> io::Result<(Segment, Arc<dyn DiskFile>)> {
    let unfinished = location.directory.join(UNFINISHED);
    let file = create_temporary(&*location.disk, &unfinished)?;
    append_all(&*file, &header.encode())?;
    if syncs {
        file.sync_data()?;
    }
    let path = segment::path(&location.directory, header.first);
    // An existing segment of this name was created when the WAL broke, and has no records.
    location.disk.rename(&unfinished, &path)?;
    Ok((Segment { first: header.first, path, bytes: header.length() }, file))
}

impl Writer {
    /// Creates the next segment durably.
    pub(super) fn open(
        location: &Location,
        closed: VecDeque<Segment>,
        header: segment::Header,
    ) -> io::Result<Self> {
        let (current, file) = begin(location, &header, true)?;
        location.disk.sync_dir(&location.directory)?;
        Ok(Self::of(closed, (current, file), header))
    }

    /// Stands at the last existing segment, for a WAL that is broken from the start. None if there is no segment.
    pub(super) fn at_end(location: &Location, header: segment::Header) -> io::Result<Option<Self>> {
        let mut closed = VecDeque::from(segment::list(&*location.disk, &location.directory)?);
        let Some(current) = closed.pop_back() else { return Ok(None) };
        let file = location.disk.open(&current.path)?;
        Ok(Some(Self::of(closed, (current, file), header)))
    }

    fn of(
        closed: VecDeque<Segment>,
        (current, file): (Segment, Arc<dyn DiskFile>),
        header: segment::Header,
    ) -> Self {
        Self {
            queue: VecDeque::new(),
            closed,
            current,
            is_current_durable: true,
            file,
            written: header.first.saturating_sub(1),
            header_record: header.record,
            has_partial_frame: false,
            unsynced: Vec::new(),
            file_changed: false,
            directory_changed: false,
            marked: header.synced,
        }
    }

    /// Writes the queued frames. A frame that fails is truncated from the file and stays in the queue.
    pub(super) fn write(
        &mut self,
        seed: u64,
        synced: Sequence,
        mut done: impl FnMut(Sequence, Vec<u8>),
    ) -> (WriteOutcome, io::Result<()>) {
        let mut wrote = WriteOutcome::default();
        while let Some(chunk) = self.queue.front_mut() {
            if !chunk.sealed {
                frame::seal(&mut chunk.bytes, chunk.compression, chunk.count, chunk.first, synced, seed);
                chunk.sealed = true;
            }
            let bytes = mem::take(&mut chunk.bytes);
            if let Err(error) = self.put(&bytes) {
                if let Some(chunk) = self.queue.front_mut() {
                    chunk.bytes = bytes;
                }
                return (wrote, Err(error));
            }
            let Some(chunk) = self.queue.pop_front() else { break };
            wrote.frames += 1;
            wrote.bytes += bytes.len() as u64;
            self.written = chunk.first + u64::from(chunk.count) - 1;
            self.marked = self.marked.max(synced);
            done(self.written, bytes);
        }
        (wrote, Ok(()))
    }

    /// Appends a frame completely or not at all.
    fn put(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.truncate_partial_frame()?;
        self.file_changed = true;
        if let Err(error) = append_all(&*self.file, bytes) {
            self.has_partial_frame = true;
            // If truncating fails too, the next write retries it first.
            self.truncate_partial_frame().ok();
            return Err(error);
        }
        self.current.bytes += bytes.len() as u64;
        Ok(())
    }

    /// Truncates the file to its last complete frame.
    fn truncate_partial_frame(&mut self) -> io::Result<()> {
        if self.has_partial_frame {
            self.file.truncate(self.current.bytes)?;
            self.has_partial_frame = false;
        }
        Ok(())
    }

    /// Appends a marker with the synced position, unless the file already declares that position. Returns the bytes
    /// written.
    pub(super) fn mark(&mut self, seed: u64, synced: Sequence) -> io::Result<u64> {
        if self.marked >= synced {
            return Ok(0);
        }
        let mut bytes = vec![0; frame::HEADER];
        frame::seal(&mut bytes, Compression::None, 0, self.written + 1, synced, seed);
        self.put(&bytes)?;
        self.marked = synced;
        Ok(bytes.len() as u64)
    }

    pub(super) fn has_records(&self) -> bool {
        self.written >= self.current.first
    }

    /// Continues in a new segment. The caller must sync.
    pub(super) fn rotate(&mut self, location: &Location, synced: Sequence) -> io::Result<()> {
        self.truncate_partial_frame()?;
        let record = self.header_record.clone();
        let header = segment::Header { first: self.written + 1, log_id: location.log_id, synced, record };
        let (next, file) = begin(location, &header, false)?;
        self.closed.push_back(mem::replace(&mut self.current, next));
        let old = mem::replace(&mut self.file, file);
        if self.file_changed {
            self.unsynced.push(old);
        }
        self.file_changed = true;
        self.directory_changed = true;
        self.is_current_durable = false;
        self.marked = synced;
        Ok(())
    }

    /// Continues in a new, durable segment after a failed fsync, and discards all pending work.
    pub(super) fn begin_repair(
        &mut self,
        location: &Location,
        synced: Sequence,
        written: Sequence,
        header_record: Vec<u8>,
    ) -> io::Result<()> {
        self.queue.clear();
        self.unsynced.clear();
        let header =
            segment::Header { first: written + 1, log_id: location.log_id, synced, record: header_record };
        let old = mem::replace(self, Self::open(location, VecDeque::new(), header)?);
        self.closed = old.closed;
        if old.current.path != self.current.path {
            self.closed.push_back(old.current);
        }
        Ok(())
    }

    /// Takes the files that need an fsync.
    pub(super) fn round(&mut self) -> Round {
        let mut files = mem::take(&mut self.unsynced);
        if mem::take(&mut self.file_changed) {
            files.push(Arc::clone(&self.file));
        }
        Round { files, directory: mem::take(&mut self.directory_changed), upto: self.written }
    }

    /// The oldest closed segment, if it has no record after `through` and the next segment is durable. Recovery refuses
    /// a WAL that has no segment with a header.
    pub(super) fn covered(&self, through: Sequence) -> Option<Segment> {
        let next = self.closed.get(1).or(self.is_current_durable.then_some(&self.current))?;
        self.closed.front().filter(|_| next.first <= through.saturating_add(1)).cloned()
    }
}
