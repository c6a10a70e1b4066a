//! Commands on the entries of one stream. `XREAD` and `XREADGROUP` are in `stream_read`.

mod add;
pub(super) mod idempotent;
mod options;
mod trim;

use hypercache_data::value::stream::Stream;
use hypercache_data::value::stream::id::Id;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::{EventClass, QueueEvent};
use crate::families::{stream_id, stream_reply};
use crate::spec::{Access, Flags, Group, Spec, Tip, Usage};
use crate::{Context, Outcome, ReplyError, error, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("XADD", -5, Group::Stream, add::xadd)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .access(Access::UPDATE)
        .propagate(propagate::nothing)
        .tips(&[Tip::Nondeterministic])
        .usage(Usage::Push)
        .doc(
            "5.0.0",
            "Appends a new message to a stream. Creates the key if it doesn't exist.",
            "key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid] \
             [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> field value [field value ...]",
            "O(1) when adding a new entry, O(N) when trimming where N is the number of entries evicted",
        ),
    Spec::write("XCFGSET", -2, Group::Stream, idempotent::xcfgset)
        .with(Flags::FAST)
        .access(Access::UPDATE)
        .propagate(propagate::only_nodes)
        .doc(
            "8.6.0",
            "Sets how long and how many idempotency records a stream retains. A change drops its records.",
            "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]",
            "O(N) where N is the number of records dropped",
        ),
    Spec::write("XDEL", -3, Group::Stream, xdel)
        .with(Flags::FAST)
        .access(Access::DELETE)
        .usage(Usage::Remove)
        .doc(
            "5.0.0",
            "Removes messages from a stream and returns the number removed.",
            "key id [id ...]",
            "O(log(N)) for each entry where N is the number of entries in the stream",
        ),
    Spec::write("XIDMPRECORD", 5, Group::Stream, idempotent::xidmprecord)
        .with(Flags::DENYOOM.and(Flags::FAST).and(Flags::RECORDS_TIME))
        .access(Access::UPDATE)
        .propagate(propagate::only_nodes)
        .doc(
            "8.6.2",
            "Internal: adds an idempotency record for an existing stream entry.",
            "key pid iid id",
            "O(log(N)) where N is the number of entries in the stream",
        ),
    Spec::read("XLEN", 2, Group::Stream, xlen).with(Flags::FAST).access(Access::METADATA).on_replicas().doc(
        "5.0.0",
        "Returns the number of messages in a stream.",
        "key",
        "O(1)",
    ),
    Spec::read("XRANGE", -4, Group::Stream, xrange).on_replicas().doc(
        "5.0.0",
        "Returns the messages from a stream within a range of IDs.",
        "key start end [COUNT count]",
        RANGE_TIME,
    ),
    Spec::read("XREVRANGE", -4, Group::Stream, xrevrange).on_replicas().doc(
        "5.0.0",
        "Returns the messages from a stream within a range of IDs in reverse order.",
        "key end start [COUNT count]",
        RANGE_TIME,
    ),
    Spec::write("XSETID", -3, Group::Stream, xsetid)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .access(Access::UPDATE)
        .doc(
            "5.0.0",
            "An internal command for replicating stream values.",
            "key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]",
            "O(1)",
        ),
    Spec::write("XTRIM", -4, Group::Stream, trim::xtrim)
        .access(Access::DELETE)
        .propagate(propagate::nothing)
        .tips(&[Tip::Nondeterministic])
        .usage(Usage::Trim)
        .doc(
            "5.0.0",
            "Deletes messages from the beginning of a stream.",
            "key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]",
            "O(N) where N is the number of evicted entries",
        ),
];

const RANGE_TIME: &str =
    "O(log(N)+M) where N is the number of entries in the stream and M the number of entries returned";

fn xdel(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    if cx.peek_collection::<Stream>(key)?.is_none() {
        reply.integer(0);
        return Ok(());
    }
    let ids = args.from(2).iter().map(stream_id::strict).collect::<Result<Vec<_>, _>>()?;
    let removed = cx.change_present_collection(key, |stream: &mut Stream| {
        ids.into_iter().filter(|id| stream.log_mut().remove(*id)).count()
    })?;
    let removed = removed.unwrap_or(0);
    if removed > 0 {
        cx.changed(removed);
        cx.note_queue::<Stream>(key, QueueEvent::Removed(removed));
        cx.notify(EventClass::Stream, "xdel", key);
    }
    reply.count(removed);
    Ok(())
}

fn xlen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let stream: Option<&Stream> = cx.read_collection(&args[1])?;
    reply.count(stream.map_or(0, |stream| stream.log().len()));
    Ok(())
}

fn xrange(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_range(cx, args, reply, false)
}

fn xrevrange(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_range(cx, args, reply, true)
}

fn write_range(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, reverse: bool) -> Outcome {
    let (start, end) = if reverse { (&args[3], &args[2]) } else { (&args[2], &args[3]) };
    let (start, end) = (stream_id::start(start)?, stream_id::end(end)?);
    let (mut cursor, mut count) = (Cursor::at(args, 4), usize::MAX);
    while cursor.remaining() > 0 {
        if !cursor.word("COUNT") {
            return Err(error::SYNTAX);
        }
        count = usize::try_from(cursor.integer()?.max(0)).unwrap_or(usize::MAX);
    }
    cx.note_range_read(&args[1], QueueEvent::Browsed);
    let Some(stream) = cx.read_collection::<Stream>(&args[1])? else {
        reply.array(0);
        return Ok(());
    };
    if count == 0 {
        reply.null_array();
        return Ok(());
    }
    let entries = stream.log().range(start..=end);
    if reverse {
        stream_reply::write_entries(reply, entries.rev().take(count));
    } else {
        stream_reply::write_entries(reply, entries.take(count));
    }
    Ok(())
}

fn xsetid(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, last) = (&args[1], stream_id::strict(&args[2])?);
    let (mut added, mut greatest_deleted) = (None, Id::ZERO);
    let mut cursor = Cursor::at(args, 3);
    while cursor.remaining() > 0 {
        if cursor.remaining() > 1 && cursor.word("ENTRIESADDED") {
            added = Some(cursor.integer()?);
            if added < Some(0) {
                return Err(ReplyError::err("entries_added must be positive"));
            }
        } else if cursor.remaining() > 1 && cursor.word("MAXDELETEDID") {
            greatest_deleted = stream_id::strict(cursor.required()?)?;
            if last < greatest_deleted {
                return Err(too_small("ID", "the provided max_deleted_entry_id"));
            }
        } else {
            return Err(error::SYNTAX);
        }
    }
    let log = cx.peek_collection::<Stream>(key)?.ok_or(error::NO_SUCH_KEY)?.log();
    if last < log.greatest_deleted_id {
        return Err(too_small("ID", "current max_deleted_entry_id"));
    }
    if log.last_present_id().is_some_and(|present| last < present) {
        return Err(too_small("ID", "the target stream top item"));
    }
    if added.is_some_and(|added| added.unsigned_abs() < log.len() as u64) {
        return Err(too_small("entries_added", "the target stream length"));
    }
    cx.change_present_collection(key, |stream: &mut Stream| {
        let log = stream.log_mut();
        log.set_last_id(last);
        log.added = added.unwrap_or(log.added);
        if greatest_deleted != Id::ZERO {
            log.greatest_deleted_id = greatest_deleted;
        }
    })?;
    cx.changed(1);
    cx.announce(EventClass::Stream, "xsetid", key);
    reply.ok();
    Ok(())
}

fn too_small(argument: &str, bound: &str) -> ReplyError {
    ReplyError::text(format!("The {argument} specified in XSETID is smaller than {bound}"))
}

#[cfg(test)]
mod tests;
