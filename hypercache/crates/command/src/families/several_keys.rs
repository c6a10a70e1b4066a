//! Argument parsing for the commands that pop from one key, or from the first of several.

use hypercache_resp::{Args, Cursor};

use crate::args::integer_in;
use crate::{ReplyError, error};

const NOT_POSITIVE: ReplyError = ReplyError::err("value is out of range, must be positive");
const NO_KEYS: ReplyError = ReplyError::err("numkeys should be greater than 0");
const NO_COUNT: ReplyError = ReplyError::err("count should be greater than 0");

/// Parses `numkeys` at the position `at`. Returns the keys, and a cursor at the argument after them.
pub fn counted(args: Args<'_>, at: usize) -> Result<(Args<'_>, Cursor<'_>), ReplyError> {
    let count = integer_in(&args[at], 1_usize..).ok_or(NO_KEYS)?;
    // At least one more argument must follow.
    if count >= args.from(at + 1).len() {
        return Err(error::SYNTAX);
    }
    let end = at + 1 + count;
    Ok((args.first(end).from(at + 1), Cursor::at(args, end)))
}

/// Parses a final `[COUNT count]`, which defaults to 1. Fails if anything else follows.
pub fn count(cursor: &mut Cursor<'_>) -> Result<usize, ReplyError> {
    if cursor.remaining() == 0 {
        return Ok(1);
    }
    if !cursor.word("COUNT") {
        return Err(error::SYNTAX);
    }
    let count = integer_in(cursor.required()?, 1..).ok_or(NO_COUNT)?;
    cursor.end()?;
    Ok(count)
}

/// Parses the number of elements to pop, which may be 0.
pub fn taken(argument: &[u8]) -> Result<usize, ReplyError> {
    integer_in(argument, 0..).ok_or(NOT_POSITIVE)
}
