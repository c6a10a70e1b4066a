//! Parses stream IDs in command arguments.

use hypercache_data::value::stream::id::Id;
use hypercache_resp::Args;
use smallvec::SmallVec;

use crate::ReplyError;
use crate::args::integer_in;

const INVALID: ReplyError = ReplyError::err("Invalid stream ID specified as stream command argument");
const INVALID_START: ReplyError = ReplyError::err("invalid start ID for the interval");
const INVALID_END: ReplyError = ReplyError::err("invalid end ID for the interval");

/// The requested ID of a new entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NewId {
    /// `*`: the current time, or the ID after the last one if that is greater.
    Auto,
    /// `ms-*`: the next sequence number in this millisecond.
    Within(u64),
    /// An explicit ID.
    NewValue(Id),
}

/// Parses an ID. The sequence number defaults to 0. `-` and `+` are invalid.
pub(super) fn strict(argument: &[u8]) -> Result<Id, ReplyError> {
    Id::parse(argument, 0).ok_or(INVALID)
}

/// The IDs of one command.
pub(super) type Ids = SmallVec<Id, 8>;

/// Reads each argument with `strict`.
pub(super) fn all(arguments: Args<'_>) -> Result<Ids, ReplyError> {
    arguments.iter().map(strict).collect()
}

/// Takes `numids id [id ...]` from the front of `rest`, and returns the unparsed IDs.
pub(super) fn take_counted<'a>(
    rest: &mut Args<'a>,
    bad_count: ReplyError,
    too_few: ReplyError,
) -> Result<Args<'a>, ReplyError> {
    let count = rest.get(0).and_then(|count| integer_in(count, 1_usize..)).ok_or(bad_count)?;
    if count >= rest.len() {
        return Err(too_few);
    }
    let ids = rest.from(1).first(count);
    *rest = rest.from(1 + count);
    Ok(ids)
}

/// Like `strict`, but `-` and `+` are the lowest and the highest ID.
pub(super) fn extended(argument: &[u8]) -> Result<Id, ReplyError> {
    inclusive(argument, 0)
}

/// Parses the ID argument of `XADD`.
pub(super) fn new(argument: &[u8]) -> Result<NewId, ReplyError> {
    match argument {
        b"*" => Ok(NewId::Auto),
        _ if let Some(ms) = Id::parse_open(argument) => Ok(NewId::Within(ms)),
        _ => strict(argument).map(NewId::NewValue),
    }
}

/// Parses the start of a range. A leading `(` makes it exclusive.
pub(super) fn start(argument: &[u8]) -> Result<Id, ReplyError> {
    match argument {
        [b'(', open @ ..] if !open.is_empty() => strict(open)?.next().ok_or(INVALID_START),
        _ => inclusive(argument, 0),
    }
}

/// Parses the end of a range. A leading `(` makes it exclusive. The sequence number defaults to the maximum.
pub(super) fn end(argument: &[u8]) -> Result<Id, ReplyError> {
    match argument {
        [b'(', open @ ..] if !open.is_empty() => {
            Id::parse(open, u64::MAX).ok_or(INVALID)?.previous().ok_or(INVALID_END)
        }
        _ => inclusive(argument, u64::MAX),
    }
}

fn inclusive(argument: &[u8], missing: u64) -> Result<Id, ReplyError> {
    match argument {
        b"-" => Ok(Id::ZERO),
        b"+" => Ok(Id::MAX),
        _ => Id::parse(argument, missing).ok_or(INVALID),
    }
}
