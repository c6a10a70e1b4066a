//! Incremental parser of requests: RESP arrays of bulk strings, and inline commands.
//!
//! The parser saves its position, so a command that arrives over many reads is scanned only once. Error
//! messages match those of Redis.

mod ahead;
mod discard;
mod foreign;

use std::ops::Range;

pub use ahead::KeysAhead;
pub use foreign::is_http_word;
use hypercache_base::quoting;
use memchr::memchr;
use thiserror::Error;

use crate::args::{Args, Span};
use crate::number::decimal;
use crate::request::ahead::Queue;

/// Maximum length of a header line (`*3`, `$10`), in bytes.
const HEADER_BYTES_MAX: usize = 64 * 1024;
const UNAUTHENTICATED_ARGUMENTS_MAX: i64 = 10;
const UNAUTHENTICATED_BULK_BYTES_MAX: i64 = 16 * 1024;
/// Maximum capacity of the span list that is reused between commands. A larger list is freed.
const SPANS_KEPT_MAX: usize = 1024;

/// Size limits for one request.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Longest argument, in bytes.
    pub bulk_bytes: usize,
    /// Maximum number of arguments.
    pub arguments: usize,
    /// Longest inline command, in bytes.
    pub inline_bytes: usize,
    /// Whether the client is authenticated or needs no authentication. If not, much lower limits apply.
    pub authenticated: bool,
}

/// Invalid RESP input. The connection must be closed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ProtocolError {
    /// The array header line is too long.
    #[error("Protocol error: too big mbulk count string")]
    CountTooLong,
    /// The argument count is invalid or exceeds the limit.
    #[error("Protocol error: invalid multibulk length")]
    Count,
    /// More arguments than an unauthenticated client may send.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedCount,
    /// A bulk string header line is too long.
    #[error("Protocol error: too big bulk count string")]
    LengthTooLong,
    /// Another byte was found where `$` was expected.
    #[error("Protocol error: expected '$', got '{}'", shown(*.0))]
    NoDollar(u8),
    /// A bulk string length is invalid or exceeds the limit.
    #[error("Protocol error: invalid bulk length")]
    Length,
    /// A longer argument than an unauthenticated client may send.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedLength,
    /// An inline command exceeds the length limit.
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    /// A quoted inline argument that is not closed.
    #[error("Protocol error: unbalanced quotes in request")]
    Quotes,
    /// A line of an HTTP request.
    #[error("Protocol error: HTTP request on the RESP port")]
    Http,
    /// The start of a binary protocol.
    #[error("Protocol error: binary data instead of a command, possibly a TLS handshake")]
    Binary,
}

fn shown(byte: u8) -> char {
    if byte.is_ascii_graphic() || byte == b' ' { char::from(byte) } else { '?' }
}

/// Reads commands out of a growing buffer.
#[derive(Debug, Default)]
pub struct Parser {
    /// The buffer offset of the current command. Earlier bytes belong to commands already returned.
    start: usize,
    /// The parse position in the current command, relative to `start`.
    position: usize,
    /// The number of arguments left to parse; `None` until the array header is parsed.
    remaining: Option<usize>,
    /// The arguments parsed so far, as offsets from `start` or into `inline`.
    spans: Vec<Span>,
    /// The spans of the completed command. Those of the commands in `queue` follow.
    current: Range<usize>,
    /// The commands that `parse_ahead` has found.
    queue: Queue,
    /// The arguments of an inline command, unquoted.
    inline: Vec<u8>,
    from_inline: bool,
    /// The length of the completed command, while its arguments are still available.
    finished: Option<usize>,
    /// While a refused request is discarded, the bytes that are left of its current argument.
    discarding: Option<usize>,
}

impl Parser {
    /// Continues parsing. Returns `true` if a complete command is available from `args`, or `false` if more
    /// input is needed.
    #[inline(always)]
    pub fn advance(&mut self, buffer: &[u8], limits: &Limits) -> Result<bool, ProtocolError> {
        loop {
            self.release();
            let Some(rest) = buffer.get(self.start..).filter(|rest| !rest.is_empty()) else {
                return Ok(false);
            };
            let complete = if self.remaining.is_some() || rest[0] == b'*' {
                self.array(rest, limits)?
            } else {
                self.inline(rest, limits)?
            };
            match complete {
                None => return Ok(false),
                Some(length) => self.finished = Some(length),
            }
            // Empty arrays and empty lines are skipped without a reply.
            if !self.spans.is_empty() {
                self.current = 0..self.spans.len();
                return Ok(true);
            }
        }
    }

    /// The arguments of the command that `advance` just parsed from `buffer`.
    #[inline(always)]
    pub fn args<'a>(&'a self, buffer: &'a [u8]) -> Args<'a> {
        let data = if self.from_inline { &self.inline[..] } else { &buffer[self.start..] };
        Args::new(data, &self.spans[self.current.clone()])
    }

    /// Marks the last parsed command as unread, so that the next `advance` returns it again.
    #[inline]
    pub fn rewind(&mut self) {
        self.finished = None;
        self.position = 0;
        self.remaining = None;
        self.from_inline = false;
        self.spans.clear();
        self.current = 0..0;
        self.queue.clear();
    }

    /// Bytes at the front of the buffer that are no longer needed. The caller removes them.
    #[inline]
    pub fn take_consumed(&mut self) -> usize {
        self.release();
        std::mem::take(&mut self.start)
    }

    /// The buffer range that the partially received argument will occupy, if known.
    pub fn partial_argument(&self, buffer: &[u8]) -> Option<Range<usize>> {
        let begin = self.start + self.position;
        let rest = buffer.get(begin..)?;
        if self.remaining.is_none() || rest.first() != Some(&b'$') {
            return None;
        }
        let (length, used) = header(rest, b'$').ok()??;
        let length = length.and_then(|length| usize::try_from(length).ok()).filter(|length| *length > 0)?;
        Some(begin..begin + used + length + 2)
    }

    /// The number of buffered bytes after the last returned command.
    #[inline]
    pub fn unread(&self, buffer: &[u8]) -> usize {
        buffer.len() - self.start - self.finished.unwrap_or(0)
    }

    /// Like `unread`, but includes the last returned command.
    pub fn buffered_bytes(&self, buffer: &[u8]) -> usize {
        buffer.len() - self.start
    }

    #[inline(always)]
    fn release(&mut self) {
        if let Some(length) = self.finished.take() {
            self.start += length;
            self.rewind();
            if self.spans.capacity() > SPANS_KEPT_MAX {
                self.spans = Vec::new();
            }
            if self.inline.capacity() > HEADER_BYTES_MAX {
                self.inline = Vec::new();
            }
        }
    }

    /// Continues parsing an array. Returns the length of the command once it is complete.
    #[inline(always)]
    fn array(&mut self, rest: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        if self.remaining.is_none() {
            let Some((count, used)) = header(rest, b'*').map_err(|_| ProtocolError::CountTooLong)? else {
                return Ok(None);
            };
            let count = count.ok_or(ProtocolError::Count)?;
            if count > limits.arguments as i64 {
                return Err(ProtocolError::Count);
            }
            if count > UNAUTHENTICATED_ARGUMENTS_MAX && !limits.authenticated {
                return Err(ProtocolError::UnauthenticatedCount);
            }
            self.position = used;
            self.remaining = Some(usize::try_from(count).unwrap_or(0));
        }
        let (mut position, mut remaining) = (self.position, self.remaining.unwrap_or(0));
        let outcome = loop {
            if remaining == 0 {
                break Ok(Some(position));
            }
            let (length, used) = match rest.get(position..).and_then(|rest| short_header(rest, b'$')) {
                Some(short) => short,
                None => match long_length(&rest[position..], limits) {
                    Ok(Some(long)) => long,
                    Ok(None) => break Ok(None),
                    Err(error) => break Err(error),
                },
            };
            let from = position + used;
            if rest.len() < from + length + 2 {
                break Ok(None);
            }
            self.spans.push(Span::new(from, length));
            position = from + length + 2;
            remaining -= 1;
        };
        (self.position, self.remaining) = (position, Some(remaining));
        outcome
    }

    /// Parses an inline command. Returns the length of the line once it is complete.
    #[cold]
    fn inline(&mut self, rest: &[u8], limits: &Limits) -> Result<Option<usize>, ProtocolError> {
        if foreign::is_binary(rest) {
            return Err(ProtocolError::Binary);
        }
        let Some(end) = memchr(b'\n', &rest[self.position..]).map(|at| at + self.position) else {
            if rest.len() > limits.inline_bytes {
                return Err(ProtocolError::InlineTooLong);
            }
            self.position = rest.len();
            return Ok(None);
        };
        if end > limits.inline_bytes {
            return Err(ProtocolError::InlineTooLong);
        }
        let line = rest[..end].strip_suffix(b"\r").unwrap_or(&rest[..end]);
        if foreign::is_http(line) {
            return Err(ProtocolError::Http);
        }
        self.inline.clear();
        self.spans.clear();
        self.from_inline = true;
        let mut words = line.trim_ascii_start();
        while !words.is_empty() {
            let from = self.inline.len();
            words = quoting::take_word(words, &mut self.inline).map_err(|_| ProtocolError::Quotes)?;
            self.spans.push(Span::new(from, self.inline.len() - from));
        }
        Ok(Some(end + 1))
    }
}

/// Returns the length of an argument and of its header line, or `None` if the header is incomplete.
#[inline(never)]
fn long_length(data: &[u8], limits: &Limits) -> Result<Option<(usize, usize)>, ProtocolError> {
    let Some(&first) = data.first() else { return Ok(None) };
    if first != b'$' {
        return Err(ProtocolError::NoDollar(first));
    }
    let line = header(data, b'$').map_err(|_| ProtocolError::LengthTooLong)?;
    let Some((length, used)) = line else { return Ok(None) };
    let length = length.filter(|&n| n >= 0 && n <= limits.bulk_bytes as i64).ok_or(ProtocolError::Length)?;
    if length > UNAUTHENTICATED_BULK_BYTES_MAX && !limits.authenticated {
        return Err(ProtocolError::UnauthenticatedLength);
    }
    Ok(Some((length as usize, used)))
}

/// Fast path of `header` for the common one- and two-digit numbers, which are below every bulk length limit.
/// Returns `None` if the number may be longer or is incomplete.
#[inline(always)]
fn short_header(data: &[u8], mark: u8) -> Option<(usize, usize)> {
    // In a complete request more bytes always follow the header, so one bounds check is enough.
    let &[first, digit, next, last, _] = data.first_chunk()?;
    // Subtracts the smallest valid header. The rotation moves the mark, which must match, above the digits.
    let word = u32::from_le_bytes([first, digit, next, last]);
    let excess = |smallest: [u8; 4]| word.wrapping_sub(u32::from_le_bytes(smallest)).rotate_right(8) as usize;
    let number = excess([mark, b'0', b'\r', b'\n']);
    if number <= 9 {
        return Some((number, 4));
    }
    let digits = excess([mark, b'1', b'0', b'\r']);
    let (tens, ones) = ((digits & 0xff) + 1, digits >> 8);
    (tens <= 9 && ones <= 9).then_some((10 * tens + ones, 5))
}

/// Parses a header line that starts with `mark` and ends with CRLF. Returns its number (`None` if invalid)
/// and the line length. Returns `Err` if the line is too long and `Ok(None)` if it is incomplete.
#[inline(always)]
fn header(data: &[u8], mark: u8) -> Result<Option<(Option<i64>, usize)>, ()> {
    debug_assert_eq!(data.first(), Some(&mark), "the caller has looked at the first byte");
    if let Some((number, used)) = short_header(data, mark) {
        return Ok(Some((Some(number as i64), used)));
    }
    long_header(data)
}

/// Slow path of `header`, for numbers of any length.
#[inline(never)]
fn long_header(data: &[u8]) -> Result<Option<(Option<i64>, usize)>, ()> {
    let end = match memchr(b'\r', &data[..data.len().min(HEADER_BYTES_MAX)]) {
        Some(end) => end,
        None if data.len() >= HEADER_BYTES_MAX => return Err(()),
        None => return Ok(None),
    };
    if data.len() < end + 2 {
        return Ok(None);
    }
    Ok(Some((decimal(&data[1..end]), end + 2)))
}

#[cfg(test)]
mod tests;
