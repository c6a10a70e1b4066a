//! Splits a WAL's files into segment headers, frames and invalid data.

use std::borrow::Cow;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use memchr::memmem::Finder;

use crate::disk::Disk;
use crate::log::read::ReadError;
use crate::log::segment::{HeaderFault, Segment};
use crate::log::{Sequence, frame, segment};
use crate::window::Window;

/// The unit of atomic disk writes.
const SECTOR: u64 = 512;

/// The chunk size of the search for the next frame.
const SEARCH: u64 = 256 << 10;

/// Whether a crash before the fsync can explain invalid bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Crash {
    /// The bytes are truncated, or a sector is all zeros.
    Can,
    /// Only if no valid frame follows.
    CanAtEnd,
    /// The bytes were changed after they were written.
    Cannot,
}

/// A position in the WAL. Positions sort in WAL order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    part: usize,
    pub(super) offset: u64,
}

#[derive(Debug)]
pub(super) enum Content {
    Header(segment::Header),
    Frame(frame::Header, Vec<u8>),
    Bad(String, Crash),
}

#[derive(Debug)]
pub(super) struct Piece {
    pub(super) at: Position,
    pub(super) content: Content,
}

#[derive(Debug)]
pub(super) struct Scan {
    disk: Arc<dyn Disk>,
    log_id: u64,
    parts: Vec<Segment>,
    at: Position,
    window: Option<(usize, Window)>,
}

impl Scan {
    /// Starts at the segment that contains `from`, or else at the first.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        mut parts: Vec<Segment>,
        log_id: Option<u64>,
        from: Sequence,
    ) -> Result<Self, ReadError> {
        let begin = parts.iter().rposition(|part| part.first <= from).unwrap_or(0);
        parts.drain(..begin);
        let mut scan = Self { disk, log_id: 0, parts, at: Position { part: 0, offset: 0 }, window: None };
        scan.log_id = match log_id {
            Some(log_id) => log_id,
            None => scan.find_log_id()?,
        };
        Ok(scan)
    }

    /// The WAL id in the first valid segment header.
    fn find_log_id(&mut self) -> Result<u64, ReadError> {
        for part in 0..self.parts.len() {
            if let Ok(header) = self.header(part)? {
                return Ok(header.log_id);
            }
        }
        Ok(0)
    }

    pub(super) fn log_id(&self) -> u64 {
        self.log_id
    }

    /// The sequence number in the first segment's name.
    pub(super) fn first(&self) -> Option<Sequence> {
        self.parts.first().map(|part| part.first)
    }

    pub(super) fn path(&self, at: Position) -> PathBuf {
        self.parts.get(at.part).map(|part| part.path.clone()).unwrap_or_default()
    }

    /// The last segment and its length.
    pub(super) fn end(&self) -> Option<(PathBuf, u64)> {
        self.parts.last().map(|part| (part.path.clone(), part.bytes))
    }

    /// The bytes from `at` to the end of the WAL.
    pub(super) fn bytes_from(&self, at: Position) -> u64 {
        let all: u64 = self.parts.iter().skip(at.part).map(|part| part.bytes).sum();
        all.saturating_sub(at.offset)
    }

    pub(super) fn go_to(&mut self, at: Position) {
        self.at = at;
    }

    fn bytes(&mut self, part: usize, offset: u64, length: u64) -> Result<&[u8], ReadError> {
        self.read(part, |window| window.get(offset, length))
    }

    fn read<'s, T: Default>(
        &'s mut self,
        part: usize,
        read: impl FnOnce(&'s mut Window) -> io::Result<T>,
    ) -> Result<T, ReadError> {
        let Some(Segment { path, bytes: file_bytes, .. }) = self.parts.get(part) else {
            return Ok(T::default());
        };
        let disk_error = |error| ReadError::Disk { path: path.clone(), error };
        if self.window.as_ref().is_none_or(|(open, _)| *open != part) {
            let file = self.disk.open_to_read(path).map_err(disk_error)?;
            self.window = Some((part, Window::new(file, *file_bytes)));
        }
        match &mut self.window {
            Some((_, window)) => read(window).map_err(disk_error),
            None => Ok(T::default()),
        }
    }

    fn header(&mut self, part: usize) -> Result<Result<segment::Header, HeaderFault>, ReadError> {
        let fixed = self.bytes(part, 0, segment::FIXED as u64)?;
        match segment::Header::record_length(fixed) {
            Ok(record) => {
                let bytes = self.bytes(part, 0, (segment::FIXED + record) as u64)?;
                Ok(segment::Header::decode(bytes))
            }
            Err(fault) => Ok(Err(fault)),
        }
    }

    /// The header of the next piece, if the piece is a frame and is not truncated.
    pub(super) fn peek_frame(&mut self) -> Result<Option<frame::Header>, ReadError> {
        let (at, log_id) = (self.at, self.log_id);
        let header = frame::Header::decode(self.bytes(at.part, at.offset, frame::HEADER as u64)?, log_id);
        Ok(header.filter(|header| !self.is_truncated(at, header)))
    }

    /// Moves past the next frame, which has this header.
    pub(super) fn skip_frame(&mut self, header: &frame::Header) {
        self.at.offset += frame::HEADER as u64 + header.stored;
    }

    fn is_truncated(&self, at: Position, header: &frame::Header) -> bool {
        let end = header.stored.saturating_add(at.offset + frame::HEADER as u64);
        self.parts.get(at.part).is_none_or(|part| part.bytes < end)
    }

    pub(super) fn next_piece(&mut self) -> Result<Option<Piece>, ReadError> {
        while let Some(part) = self.parts.get(self.at.part) {
            if self.at.offset < part.bytes || self.at.offset == 0 {
                let at = self.at;
                let content = if at.offset == 0 { self.head(at)? } else { self.frame(at)? };
                match &content {
                    Content::Header(header) => self.at.offset = header.length(),
                    Content::Frame(header, _) => self.skip_frame(header),
                    Content::Bad(..) => {
                        let next = at.offset + 1;
                        self.at.offset = self.search(Position { offset: next, ..at })?.max(next);
                    }
                }
                return Ok(Some(Piece { at, content }));
            }
            self.at = Position { part: self.at.part + 1, offset: 0 };
        }
        Ok(None)
    }

    fn head(&mut self, at: Position) -> Result<Content, ReadError> {
        let log_id = self.log_id;
        match self.header(at.part)? {
            Ok(header) if header.log_id != log_id => {
                let path = self.path(at);
                Err(ReadError::OtherLog { path, found: header.log_id, expected: log_id })
            }
            Ok(header) => Ok(Content::Header(header)),
            Err(HeaderFault::Version(version)) => Err(ReadError::Version { path: self.path(at), version }),
            Err(HeaderFault::Cut) => {
                Ok(Content::Bad("the segment header is truncated".to_owned(), Crash::Can))
            }
            Err(HeaderFault::Damaged) => {
                let fixed = self.bytes(at.part, 0, segment::FIXED as u64)?;
                let record = segment::Header::record_length(fixed).unwrap_or(0);
                let crash = self.lost(at, (segment::FIXED + record) as u64)?;
                Ok(Content::Bad("the segment header is corrupt".to_owned(), crash))
            }
        }
    }

    fn frame(&mut self, at: Position) -> Result<Content, ReadError> {
        let log_id = self.log_id;
        let bytes = self.bytes(at.part, at.offset, frame::HEADER as u64)?;
        if bytes.len() < frame::HEADER {
            return Ok(Content::Bad("a frame header is truncated".to_owned(), Crash::Can));
        }
        let magic = bytes.starts_with(&frame::MAGIC);
        let Some(header) = frame::Header::decode(bytes, log_id) else {
            let crash = match self.lost(at, frame::HEADER as u64)? {
                Crash::Cannot if !magic => Crash::CanAtEnd,
                crash => crash,
            };
            return Ok(Content::Bad("a frame header is corrupt".to_owned(), crash));
        };
        let length = if self.is_truncated(at, &header) { 0 } else { header.stored };
        let stored = self.read(at.part, |window| window.take(at.offset + frame::HEADER as u64, length))?;
        if (stored.len() as u64) < header.stored {
            return Ok(Content::Bad("the records of a frame are truncated".to_owned(), Crash::Can));
        }
        match header.unpack(&stored, log_id) {
            Ok(Cow::Owned(raw)) => Ok(Content::Frame(header, raw)),
            Ok(Cow::Borrowed(_)) => Ok(Content::Frame(header, stored)),
            Err(reason) => {
                drop(stored);
                let crash = self.lost(at, header.stored.saturating_add(frame::HEADER as u64))?;
                Ok(Content::Bad(reason, crash))
            }
        }
    }

    /// Whether a crash can explain these invalid bytes. It can if the bytes within any one sector are all zeros.
    fn lost(&mut self, at: Position, length: u64) -> Result<Crash, ReadError> {
        let bytes = self.bytes(at.part, at.offset, length)?;
        let to_sector = usize::try_from(SECTOR - at.offset % SECTOR).unwrap_or(0).min(bytes.len());
        let (first, rest) = bytes.split_at(to_sector);
        let empty = |part: &[u8]| !part.is_empty() && part.iter().all(|byte| *byte == 0);
        let sector = usize::try_from(SECTOR).unwrap_or(usize::MAX);
        let lost = empty(first) || rest.chunks(sector).any(empty);
        Ok(if lost { Crash::Can } else { Crash::Cannot })
    }

    /// The offset of the segment's next valid frame, or its length if there is none.
    fn search(&mut self, from: Position) -> Result<u64, ReadError> {
        let length = self.parts.get(from.part).map_or(0, |part| part.bytes);
        let finder = Finder::new(&frame::MAGIC);
        let mut offset = from.offset;
        while offset < length {
            let bytes = self.bytes(from.part, offset, SEARCH)?;
            let Some(found) = finder.find(bytes) else {
                let next = offset + bytes.len() as u64;
                if next >= length || bytes.is_empty() {
                    break;
                }
                // The magic may span two chunks.
                offset = next - (frame::MAGIC.len() as u64 - 1);
                continue;
            };
            let candidate = Position { offset: offset + found as u64, ..from };
            if matches!(self.frame(candidate)?, Content::Frame(..)) {
                return Ok(candidate.offset);
            }
            offset = candidate.offset + 1;
        }
        Ok(length)
    }
}
