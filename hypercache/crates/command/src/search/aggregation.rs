//! The part of `FT.AGGREGATE` that follows its search, and `FT.CURSOR`. They run on the node that has the rows of all
//! leaders.

use std::cell::Cell;

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_data::value::number;
use hypercache_resp::{Args, ReplyWriter};
use hypercache_search::{Aggregation, Error, Table};

use crate::search::Failure;
use crate::search::cursors::Cursor;
use crate::search::live::LiveIndex;
use crate::search::page::Page;

/// Free memory is checked once in this many polls.
const POLLS_PER_CHECK: usize = 8;
/// The work between two checks allocates less than this.
const STEP_BYTES: usize = 2 << 20;

/// Runs `work`, and stops it once `check` fails or, if it `allocates`, once the process is short of memory.
pub(super) fn supervise<T>(
    check: impl Fn() -> Result<(), Failure>,
    allocates: bool,
    work: impl FnOnce(&dyn Fn() -> bool) -> Result<T, Error>,
) -> Result<T, Failure> {
    let (polls, failure) = (Cell::new(0), Cell::new(None));
    let check_memory = || {
        polls.set(polls.get() + 1);
        let is_due = allocates && polls.get() % POLLS_PER_CHECK == 0;
        if is_due { BUDGET.check(Purpose::Reply, STEP_BYTES).map_err(Failure::Refused) } else { Ok(()) }
    };
    let stop = || check().and_then(|()| check_memory()).map_err(|cause| failure.set(Some(cause))).is_err();
    work(&stop).map_err(|error| failure.take().unwrap_or_else(|| error.into()))
}

/// Runs the steps on the rows of a page, and writes the reply.
pub(super) fn finish(
    index: &LiveIndex,
    aggregation: &Aggregation,
    page: &Page<'_>,
    check: impl Fn() -> Result<(), Failure>,
    reply: &mut ReplyWriter,
) -> Result<(), Failure> {
    let rows = page.rows.iter().map(|row| row.encoded);
    let table = supervise(check, true, |stop| aggregation.run(page.total, rows, stop))?;
    let Some(options) = aggregation.cursor else {
        return encode(&table, usize::MAX, reply).map(|encoded| reply.raw(&encoded));
    };
    let cursor = index.cursors.admit(table, options)?;
    let encoded = encode(&cursor.table, options.count, reply)?;
    reply_and_advance(index, cursor, &encoded, reply);
    Ok(())
}

/// Runs `FT.CURSOR`.
pub(super) fn use_cursor(index: &LiveIndex, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(), Failure> {
    let invalid = |text: &str| Failure::Invalid(text.to_owned());
    let id = number::decimal(&args[3]).ok_or_else(|| invalid("Bad cursor ID"))?;
    let take = || index.cursors.take(id.try_into().ok()?);
    let count = match (&*args[1].to_ascii_uppercase(), args.len()) {
        (b"DEL", 4) => return take().map(|_| reply.ok()).ok_or_else(|| invalid("Cursor does not exist")),
        (b"READ", 4) => 0,
        (b"READ", 6) if args[4].eq_ignore_ascii_case(b"COUNT") => {
            let count = number::decimal(&args[5]).and_then(|count| usize::try_from(count).ok());
            count.ok_or_else(|| invalid("Bad value for COUNT"))?
        }
        (b"READ" | b"DEL", _) => return Err(invalid("syntax error")),
        _ => return Err(invalid("Unknown subcommand: FT.CURSOR supports READ and DEL")),
    };
    let mut cursor = take().ok_or_else(|| Failure::Invalid(format!("Cursor not found, id: {id}")))?;
    if count > 0 {
        cursor.options.count = count;
    }
    match encode(&cursor.table, cursor.options.count, reply) {
        Ok(encoded) => reply_and_advance(index, cursor, &encoded, reply),
        Err(failure) => {
            index.cursors.put(cursor);
            return Err(failure);
        }
    }
    Ok(())
}

fn encode(table: &Table, count: usize, reply: &ReplyWriter) -> Result<Vec<u8>, Failure> {
    let mut encoded = ReplyWriter::new(reply.protocol());
    encoded.expect_copies(2);
    encoded.guard(true);
    table.write(count, &mut encoded);
    encoded.end_guard(0).map_err(Failure::Reply)?;
    Ok(encoded.take())
}

fn reply_and_advance(index: &LiveIndex, mut cursor: Cursor, encoded: &[u8], reply: &mut ReplyWriter) {
    // As in Redis, only a short page ends a cursor. After a full page, clients read again or close the cursor.
    let is_last = cursor.table.len() < cursor.options.count;
    cursor.table.advance(cursor.options.count);
    reply.array(2);
    reply.raw(encoded);
    if is_last {
        return reply.integer(0);
    }
    reply.integer(cursor.id.into());
    index.cursors.put(cursor);
}
