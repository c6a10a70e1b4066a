//! The RESP2 and RESP3 value model, used for replies and by RESP clients.
//!
//! Requests on a node's hot path do not pass through here: they are parsed in place.

mod encode;
mod scan;
mod token;

#[cfg(test)]
mod tests;

use bytes::Bytes;
pub use scan::{Kind, skip};
use token::{Aggregate, Leaf, Token, token};

/// One RESP value.
///
/// Attributes are parsed and discarded, because callers only use the value that follows them.
#[derive(Debug, Clone, PartialEq)]
pub enum Frame {
    /// A short status such as `OK`; holds no line break.
    Simple(Bytes),
    /// An error, `PREFIX text`; holds no line break.
    Error(Bytes),
    /// A signed 64-bit number.
    Integer(i64),
    /// A binary-safe string.
    Bulk(Bytes),
    /// No value: RESP3's null, RESP2's null bulk and null array.
    Null,
    /// Values in order.
    Array(Vec<Frame>),
    /// Pairs of key and value, in the order sent.
    Map(Vec<(Frame, Frame)>),
    /// Unordered values. The sender is responsible for their uniqueness.
    Set(Vec<Frame>),
    /// A floating-point number, including infinities and NaN.
    Double(f64),
    Boolean(bool),
    /// A number of any length: an optional sign and decimal digits.
    BigNumber(Bytes),
    /// Text with a format hint.
    Verbatim {
        /// Three bytes: `txt`, `mkd`.
        format: [u8; 3],
        /// The text itself.
        text: Bytes,
    },
    /// A binary-safe error.
    BulkError(Bytes),
    /// An out-of-band message from the server.
    Push(Vec<Frame>),
}

/// Limits on the frames that a peer may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FrameLimits {
    /// Maximum nesting depth of aggregates; 0 allows no aggregates.
    pub depth: u8,
    /// Maximum number of values in one frame, including nested values.
    pub elements: usize,
    /// Longest bulk string, bulk error or verbatim string, in bytes.
    pub bulk_bytes: usize,
    /// Longest line (status, error, number or length), in bytes.
    pub line_bytes: usize,
}

impl Default for FrameLimits {
    fn default() -> Self {
        Self { depth: 32, elements: 1_048_576, bulk_bytes: 512 * 1024 * 1024, line_bytes: 64 * 1024 }
    }
}

/// A frame decoding error. The rest of the stream cannot be parsed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// No RESP value starts with this byte.
    #[error("unknown value type byte 0x{0:02x}")]
    UnknownType(u8),
    /// The bytes are not valid for their type.
    #[error("malformed {0}")]
    Malformed(&'static str),
    /// Aggregates nested deeper than [`FrameLimits::depth`].
    #[error("nested deeper than {0} levels")]
    TooDeep(u8),
    /// More values than [`FrameLimits::elements`].
    #[error("more than {0} values in one frame")]
    TooManyElements(usize),
    /// A bulk longer than [`FrameLimits::bulk_bytes`].
    #[error("bulk longer than {0} bytes")]
    BulkTooLong(usize),
    /// A line longer than [`FrameLimits::line_bytes`].
    #[error("line longer than {0} bytes")]
    LineTooLong(usize),
}

/// Decodes the frame at the start of `buffer`. Returns the frame and its encoded length, or `None` if it is
/// incomplete.
///
/// A frame is built only once all of it has arrived, so a length that is announced but never sent costs
/// nothing.
///
/// # Errors
/// The input is not valid RESP or exceeds `limits`.
pub fn decode(buffer: &[u8], limits: &FrameLimits) -> Result<Option<(Frame, usize)>, FrameError> {
    let Some((end, _)) = skip(buffer, limits)? else { return Ok(None) };
    Ok(build(&buffer[..end], &mut 0, limits).map(|frame| (frame, end)))
}

/// Decodes a reply that this node has written, to which the size limits for untrusted input do not apply.
pub fn decode_own(reply: &[u8]) -> Option<Frame> {
    let limits = FrameLimits { bulk_bytes: reply.len(), elements: reply.len(), ..FrameLimits::default() };
    decode(reply, &limits).ok()?.map(|(frame, _)| frame)
}

/// Builds the frame at `position`. `skip` has accepted it, so its tokens are valid and its depth is bounded.
fn build(buffer: &[u8], position: &mut usize, limits: &FrameLimits) -> Option<Frame> {
    loop {
        let (aggregate, count) = match token(buffer, position, limits).ok()?? {
            Token::Leaf(leaf) => return Some(from_leaf(leaf)),
            Token::Aggregate(aggregate, count) => (aggregate, count),
        };
        let mut item = || build(buffer, position, limits);
        match aggregate {
            Aggregate::Attribute => drop(repeat(2 * count, item)?),
            Aggregate::Map => return repeat(count, || Some((item()?, item()?))).map(Frame::Map),
            Aggregate::Array => return repeat(count, item).map(Frame::Array),
            Aggregate::Set => return repeat(count, item).map(Frame::Set),
            Aggregate::Push => return repeat(count, item).map(Frame::Push),
        }
    }
}

/// Unlike `collect`, allocates once.
fn repeat<T>(count: usize, mut next: impl FnMut() -> Option<T>) -> Option<Vec<T>> {
    let mut items = Vec::with_capacity(count);
    for _ in 0..count {
        items.push(next()?);
    }
    Some(items)
}

fn from_leaf(leaf: Leaf<'_>) -> Frame {
    match leaf {
        Leaf::Simple(text) => Frame::Simple(Bytes::copy_from_slice(text)),
        Leaf::Error(text) => Frame::Error(Bytes::copy_from_slice(text)),
        Leaf::Integer(number) => Frame::Integer(number),
        Leaf::Bulk(bytes) => Frame::Bulk(Bytes::copy_from_slice(bytes)),
        Leaf::Null => Frame::Null,
        Leaf::Double(number) => Frame::Double(number),
        Leaf::Boolean(truth) => Frame::Boolean(truth),
        Leaf::BigNumber(digits) => Frame::BigNumber(Bytes::copy_from_slice(digits)),
        Leaf::Verbatim(format, text) => Frame::Verbatim { format, text: Bytes::copy_from_slice(text) },
        Leaf::BulkError(bytes) => Frame::BulkError(Bytes::copy_from_slice(bytes)),
    }
}
