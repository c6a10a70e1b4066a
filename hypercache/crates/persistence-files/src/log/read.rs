//! Reads a WAL's records in order, and reports corruption.
//!
//! A crash can truncate unsynced data or leave zeroed sectors in it. Those records were never reported as durable, so
//! the WAL simply ends there, in a torn tail. Damage is anything that a crash cannot explain: changed bytes, or missing
//! records that a later frame declares as synced.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::disk::Disk;
use crate::log::end::RecordedEnd;
use crate::log::frame::Records;
use crate::log::scan::{Content, Crash, Piece, Position, Scan};
use crate::log::segment::Segment;
use crate::log::{Sequence, segment};

/// The records of one frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Block {
    /// The sequence number of the first record.
    pub first: Sequence,
    pub count: u32,
    /// The segment.
    pub path: PathBuf,
    /// The frame's offset in the segment.
    pub offset: u64,
    raw: Vec<u8>,
}

impl Block {
    /// The records with their sequence numbers.
    pub fn records(&self) -> impl Iterator<Item = (Sequence, &[u8])> {
        (self.first..).zip(Records::new(&self.raw))
    }

    /// The uncompressed size of the records.
    pub fn bytes(&self) -> u64 {
        self.raw.len() as u64
    }
}

/// A corrupt part of the WAL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The segment.
    pub path: PathBuf,
    /// The offset in the segment.
    pub offset: u64,
    pub reason: String,
    /// The unreadable records. The range is empty at the end of the WAL, where their number is unknown.
    pub missing: Range<Sequence>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// The WAL ends with a complete frame.
    Clean,
    /// The WAL ends with invalid bytes, left by a crash or by the last reported damage. `cut` removes them.
    Torn(TornTail),
}

/// The data after the last valid frame.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The segment in which the WAL ends.
    pub path: PathBuf,
    /// The length of the segment's valid part; 0 if even the header is invalid.
    pub offset: u64,
    /// The number of bytes after `offset`, in this segment and later segments.
    pub bytes: u64,
    /// The number of records in valid frames after the gap.
    pub records: u64,
    pub reason: String,
    /// The first missing record.
    pub next: Sequence,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// The start of a segment, with its header record.
    Header(Vec<u8>),
    Block(Block),
    /// Unreadable records.
    Damage(Damage),
}

/// Why a WAL cannot be read at all.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    #[error("{path}: {error}")]
    Disk { path: PathBuf, error: io::Error },
    /// A segment has an unsupported format version.
    #[error("{path}: unsupported format version {version}; this build supports versions up to {known}", known = segment::VERSION)]
    Version { path: PathBuf, version: u16 },
    /// A segment belongs to another node, or to an earlier WAL of this node.
    #[error("{path}: the segment belongs to WAL {found:016x}, expected WAL {expected:016x}")]
    OtherLog { path: PathBuf, found: u64, expected: u64 },
}

/// Invalid data that is not yet classified as damage or as a torn tail.
struct Anomaly {
    at: Position,
    reason: String,
    crash: Crash,
}

/// What follows invalid data.
#[derive(Default)]
struct Ahead {
    /// The next usable piece, and its first sequence number.
    resume: Option<(Position, Sequence)>,
    /// The last record that the later frames declare as synced.
    synced: Sequence,
    records: u64,
}

#[derive(Debug)]
pub struct Reader {
    scan: Scan,
    from: Sequence,
    /// The next sequence number, once it is known.
    next: Option<Sequence>,
    pending: VecDeque<Item>,
    ending: Option<Ending>,
    /// The first record of the last segment that was read.
    segment: Option<Sequence>,
    has_damage: bool,
}

impl Reader {
    /// Opens the WAL in a directory. `log_id` defaults to the ID in the first segment. Frames that end before `from`
    /// are skipped, and all later records must exist. With a `from` of 0, reading starts wherever the WAL does.
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        log_id: Option<u64>,
        from: Sequence,
    ) -> Result<Self, ReadError> {
        let segments = segments(&*disk, directory)?;
        Self::of(disk, segments, log_id, from)
    }

    /// As `open`, with the segments already listed.
    pub fn of(
        disk: Arc<dyn Disk>,
        segments: Vec<Segment>,
        log_id: Option<u64>,
        from: Sequence,
    ) -> Result<Self, ReadError> {
        let scan = Scan::open(disk, segments, log_id, from)?;
        // If the first segment starts after `from`, the records in between are missing.
        let next = if from == 0 { None } else { scan.first().filter(|first| *first > from).map(|_| from) };
        Ok(Self {
            scan,
            from,
            next,
            pending: VecDeque::new(),
            ending: None,
            segment: None,
            has_damage: false,
        })
    }

    /// The next sequence number to read. At the end of the WAL, it is the next sequence number to write.
    pub fn next_sequence(&self) -> Sequence {
        self.next.unwrap_or(0).max(self.from).max(1)
    }

    pub fn log_id(&self) -> u64 {
        self.scan.log_id()
    }

    /// How the WAL ends, once `next_item` has returned `None`.
    pub fn ending(&self) -> Option<&Ending> {
        self.ending.as_ref()
    }

    /// Returns the damage if the WAL ends before `recorded` and the missing end has not been reported yet. Call this
    /// after `next_item` has returned `None`.
    pub fn shortfall(&self, recorded: RecordedEnd) -> Option<Damage> {
        let next = self.next_sequence();
        let (path, offset) = match self.ending.as_ref()? {
            Ending::Torn(_) if self.has_damage => return None,
            Ending::Torn(tail) => (tail.path.clone(), tail.offset),
            Ending::Clean => self.scan.end()?,
        };
        let reason = if next <= recorded.synced {
            format!("the WAL ends at record {}, but it had {} records", next - 1, recorded.synced)
        } else if self.segment < Some(recorded.segment) && !self.has_damage {
            "the last segment of the WAL is missing or empty".to_owned()
        } else {
            return None;
        };
        let reason = format!("{reason}; it was truncated or replaced by an older copy");
        Some(Damage { path, offset, reason, missing: next..next.max(recorded.synced.saturating_add(1)) })
    }

    pub fn next_item(&mut self) -> Result<Option<Item>, ReadError> {
        self.next_item_within(u64::MAX, |_, _| true)
    }

    /// As `next_item`, for a caller that is short of memory. Before a frame that takes more than `large_bytes` is read,
    /// `admit` gets the frame's first sequence number and size. If `admit` returns false, the frame is skipped without
    /// verification. A large frame that ends before `from` is skipped too.
    pub fn next_item_within(
        &mut self,
        large_bytes: u64,
        mut admit: impl FnMut(Sequence, u64) -> bool,
    ) -> Result<Option<Item>, ReadError> {
        loop {
            if let Some(item) = self.pending.pop_front() {
                return Ok(Some(item));
            }
            if self.ending.is_some() {
                return Ok(None);
            }
            if let Some(header) = self.scan.peek_frame()?
                && header.memory_bytes() > large_bytes
                && self.next == Some(header.first)
                && (header.next() <= self.from || !admit(header.first, header.memory_bytes()))
            {
                self.scan.skip_frame(&header);
                self.next = Some(header.next());
                continue;
            }
            match self.scan.next_piece()? {
                Some(piece) => self.take(piece)?,
                None => self.ending = Some(Ending::Clean),
            }
        }
    }

    fn take(&mut self, piece: Piece) -> Result<(), ReadError> {
        let at = piece.at;
        match piece.content {
            Content::Bad(reason, crash) => self.anomaly(Anomaly { at, reason, crash }),
            Content::Header(header) => {
                let next = *self.next.get_or_insert(header.first);
                if header.first != next {
                    // An unsynced segment may have lost its end.
                    return self.anomaly(out_of_order(at, next, header.first, Crash::Can));
                }
                self.segment = Some(header.first);
                self.pending.push_back(Item::Header(header.record));
                Ok(())
            }
            Content::Frame(header, raw) => {
                let next = *self.next.get_or_insert(header.first);
                if header.first != next {
                    return self.anomaly(out_of_order(at, next, header.first, Crash::Cannot));
                }
                self.next = Some(header.next());
                if header.count > 0 && header.next() > self.from {
                    let path = self.scan.path(at);
                    let block =
                        Block { first: header.first, count: header.count, path, offset: at.offset, raw };
                    self.pending.push_back(Item::Block(block));
                }
                Ok(())
            }
        }
    }

    fn anomaly(&mut self, anomaly: Anomaly) -> Result<(), ReadError> {
        let next = self.next_sequence();
        let ahead = self.look_ahead(&anomaly, next)?;
        let was_synced = ahead.synced >= next;
        let crash = match anomaly.crash {
            Crash::Can => true,
            Crash::CanAtEnd => ahead.resume.is_none(),
            Crash::Cannot => false,
        };
        let path = self.scan.path(anomaly.at);
        if was_synced || !crash {
            self.has_damage = true;
            let until = ahead.resume.map_or(next, |(_, until)| until);
            self.pending.push_back(Item::Damage(Damage {
                path: path.clone(),
                offset: anomaly.at.offset,
                reason: anomaly.reason.clone(),
                missing: next..until,
            }));
            if let Some((at, until)) = ahead.resume {
                self.next = Some(until);
                self.scan.go_to(at);
                return Ok(());
            }
        }
        self.ending = Some(Ending::Torn(TornTail {
            path,
            offset: anomaly.at.offset,
            bytes: self.scan.bytes_from(anomaly.at),
            records: ahead.records,
            reason: anomaly.reason,
            next,
        }));
        Ok(())
    }

    fn look_ahead(&mut self, anomaly: &Anomaly, next: Sequence) -> Result<Ahead, ReadError> {
        let mut ahead = Ahead::default();
        // Start at the piece itself: if it is valid but out of order, it shows which records are missing.
        self.scan.go_to(anomaly.at);
        while let Some(piece) = self.scan.next_piece()? {
            let (first, synced, records) = match &piece.content {
                Content::Bad(..) => continue,
                Content::Header(header) => (header.first, header.synced, 0),
                Content::Frame(header, _) => (header.first, header.synced, u64::from(header.count)),
            };
            if first < next {
                continue;
            }
            ahead.synced = ahead.synced.max(synced);
            ahead.records += records;
            if ahead.resume.is_none() {
                ahead.resume = Some((piece.at, first));
            }
            if ahead.synced >= next {
                break;
            }
        }
        Ok(ahead)
    }
}

/// Lists a WAL's segments, oldest first. A missing directory has none.
pub fn segments(disk: &dyn Disk, directory: &Path) -> Result<Vec<Segment>, ReadError> {
    segment::list(disk, directory).map_err(|error| ReadError::Disk { path: directory.to_owned(), error })
}

fn out_of_order(at: Position, next: Sequence, found: Sequence, crash: Crash) -> Anomaly {
    let reason = format!("found record {found}, expected record {next}");
    Anomaly { at, reason, crash }
}

/// Durably removes everything after the last valid frame. It is safe to retry after an error.
pub fn cut(disk: &dyn Disk, directory: &Path, tail: &TornTail) -> io::Result<()> {
    let later = disk
        .list(directory)?
        .into_iter()
        .filter(|path| segment::first_of(path).is_some() && *path > tail.path);
    for path in later.collect::<Vec<_>>().into_iter().rev() {
        disk.remove(&path)?;
    }
    if tail.offset == 0 {
        disk.remove(&tail.path)?;
    } else {
        let file = disk.open(&tail.path)?;
        file.truncate(tail.offset)?;
        file.sync_data()?;
    }
    disk.sync_dir(directory)
}
