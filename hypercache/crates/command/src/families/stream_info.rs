//! `XINFO`: information about a stream, its groups and their consumers.

use hypercache_data::value::stream::consumer::Consumer;
use hypercache_data::value::stream::idempotency::Idempotency;
use hypercache_data::value::stream::log::Log;
use hypercache_data::value::stream::{Stream, group};
use hypercache_resp::{Args, ReplyWriter};

use crate::args::integer;
use crate::families::{help, stream_reply};
use crate::spec::{Group, Keys, Spec, Tip, bind};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[Spec::container("XINFO", Group::Stream, XINFO)
    .container_doc("5.0.0", "A container for stream introspection commands.")];

const XINFO: &[Spec] = &[
    Spec::read("CONSUMERS", 4, Group::Stream, consumers)
        .keys(Keys::SECOND)
        .tips(&[Tip::Nondeterministic])
        .doc(
            "5.0.0",
            "Returns a list of the consumers in a consumer group.",
            "key group",
            "O(N) where N is the number of consumers",
        ),
    Spec::read("GROUPS", 3, Group::Stream, groups).keys(Keys::SECOND).doc(
        "5.0.0",
        "Returns a list of the consumer groups of a stream.",
        "key",
        "O(N) where N is the number of groups",
    ),
    help::entry("5.0.0", Group::Stream, bind!(help::write, &HELP)),
    Spec::read("STREAM", -3, Group::Stream, stream).keys(Keys::SECOND).doc(
        "5.0.0",
        "Returns information about a stream.",
        "key [FULL [COUNT count]]",
        "O(1); with FULL, O(N) where N is the number of entries and pending entries returned",
    ),
];

const HELP: [&str; 7] = [
    "XINFO <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CONSUMERS <key> <groupname>",
    "    Show consumers of <groupname>.",
    "GROUPS <key>",
    "    Show the stream consumer groups.",
    "STREAM <key> [FULL [COUNT <count>]",
    "    Show information about the stream.",
];

/// The default `COUNT` of `FULL`.
const FULL_COUNT: usize = 10;

fn read<'c>(cx: &'c mut Context<'_>, key: &[u8]) -> Result<&'c Stream, ReplyError> {
    cx.read_collection(key)?.ok_or(error::NO_SUCH_KEY)
}

/// Milliseconds since the Unix epoch, -1 for never.
fn time(time: Option<u64>) -> i64 {
    time.map_or(-1, |time| i64::try_from(time).unwrap_or(i64::MAX))
}

fn consumers(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, name, now) = (&args[2], &args[3], cx.now());
    let group = read(cx, key)?.group(name).ok_or_else(|| stream_reply::no_group(key, name))?;
    reply.array(group.consumers_len());
    for consumer in group.consumers() {
        reply.map(4);
        reply.field("name").bulk(consumer.name());
        reply.field("pending").count(consumer.pending().len());
        reply.field("idle").integer(time(Some(now.saturating_sub(consumer.seen))));
        reply.bulk("inactive");
        reply.integer(time(consumer.active.map(|active| now.saturating_sub(active))));
    }
    Ok(())
}

fn groups(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let stream = read(cx, &args[2])?;
    reply.array(stream.groups().len());
    for (name, group) in stream.groups() {
        reply.map(6);
        reply.field("name").bulk(name);
        reply.field("consumers").count(group.consumers_len());
        reply.field("pending").count(group.pending().len());
        write_position(reply, group, stream.log());
    }
    Ok(())
}

/// Writes a group's read position as three map entries.
fn write_position(reply: &mut ReplyWriter, group: &group::Group, log: &Log) {
    reply.bulk("last-delivered-id");
    stream_reply::write_id(reply, group.last_id());
    reply.field("entries-read").optional(group.entries_read(), ReplyWriter::integer);
    reply.field("lag").optional(group.lag(log), ReplyWriter::integer);
}

/// Parses `FULL [COUNT count]` into the number of entries to return. `None` without `FULL`.
fn full(args: Args<'_>) -> Result<Option<usize>, ReplyError> {
    let is = |at: usize, word: &str| args[at].eq_ignore_ascii_case(word.as_bytes());
    match args.len() {
        3 => Ok(None),
        4 if is(3, "FULL") => Ok(Some(FULL_COUNT)),
        6 if is(3, "FULL") && is(4, "COUNT") => match integer(&args[5])? {
            ..0 => Ok(Some(FULL_COUNT)),
            count => Ok(Some(stream_reply::limit(count))),
        },
        _ => Err(ReplyError::misused_subcommand(args)),
    }
}

fn stream(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let now = cx.now();
    let stream = read(cx, &args[2])?;
    let (log, full) = (stream.log(), full(args)?);
    // go-redis rejects fields that it does not know, so those of Redis 8 appear only where their feature is
    // in use.
    let is_idempotent = stream.idempotency().is_used();
    reply.map(9 + usize::from(full.is_none()) + 6 * usize::from(is_idempotent));
    reply.field("length").count(log.len());
    // Redis stores blocks in a radix tree. Here they form a list, which is reported as a root with one child
    // per block.
    reply.field("radix-tree-keys").count(log.blocks());
    reply.field("radix-tree-nodes").count(log.blocks() + 1);
    reply.bulk("last-generated-id");
    stream_reply::write_id(reply, log.last_id());
    reply.bulk("max-deleted-entry-id");
    stream_reply::write_id(reply, log.greatest_deleted_id);
    reply.field("entries-added").integer(log.added);
    reply.bulk("recorded-first-entry-id");
    stream_reply::write_id(reply, log.first_id());
    if is_idempotent {
        write_idempotency(reply, stream.idempotency(), now);
    }
    let Some(count) = full else {
        reply.field("groups").count(stream.groups().len());
        let mut entries = log.iter();
        let ends = [("first-entry", log.iter().next()), ("last-entry", entries.next_back())];
        for (name, entry) in ends {
            reply.bulk(name);
            reply.optional(entry, stream_reply::write_entry);
        }
        return Ok(());
    };
    reply.bulk("entries");
    stream_reply::write_entries(reply, log.iter().take(count));
    reply.field("groups").array(stream.groups().len());
    stream.groups().for_each(|(name, group)| write_group(reply, name, group, log, count));
    Ok(())
}

/// Writes six map entries.
fn write_idempotency(reply: &mut ReplyWriter, state: &Idempotency, now: u64) {
    let (retention, (producers, records)) = (state.retention(), state.tracked(now));
    for (name, number) in [
        ("idmp-duration", retention.seconds as u64),
        ("idmp-maxsize", retention.records as u64),
        ("pids-tracked", producers as u64),
        ("iids-tracked", records as u64),
        ("iids-added", state.added),
        ("iids-duplicates", state.duplicates),
    ] {
        reply.bulk(name);
        reply.number(number);
    }
}

/// Writes a group for `FULL`, with at most `count` pending entries per list.
fn write_group(reply: &mut ReplyWriter, name: &[u8], group: &group::Group, log: &Log, count: usize) {
    let released = group.released_len();
    reply.map(7 + usize::from(released > 0));
    reply.field("name").bulk(name);
    write_position(reply, group, log);
    reply.field("pel-count").count(group.pending().len());
    if released > 0 {
        reply.field("nacked-count").count(released);
    }
    reply.field("pending").array(group.pending().len().min(count));
    for (id, pending) in group.pending().iter().take(count) {
        reply.array(4);
        stream_reply::write_id(reply, *id);
        reply.bulk(group.consumer(pending.consumer).name());
        write_delivery(reply, *pending);
    }
    reply.field("consumers").array(group.consumers_len());
    group.consumers().for_each(|consumer| write_consumer(reply, consumer, group, count));
}

fn write_consumer(reply: &mut ReplyWriter, consumer: &Consumer, group: &group::Group, count: usize) {
    reply.map(5);
    reply.field("name").bulk(consumer.name());
    reply.field("seen-time").integer(time(Some(consumer.seen)));
    reply.field("active-time").integer(time(consumer.active));
    reply.field("pel-count").count(consumer.pending().len());
    reply.bulk("pending");
    stream_reply::write_counted(reply, |reply| {
        let ids = consumer.pending().iter().take(count);
        let written = ids.filter_map(|id| Some((id, group.pending().get(id)?))).map(|(id, pending)| {
            reply.array(3);
            stream_reply::write_id(reply, *id);
            write_delivery(reply, *pending);
        });
        written.count()
    });
}

/// Writes an entry's delivery time and delivery count.
fn write_delivery(reply: &mut ReplyWriter, pending: group::Pending) {
    reply.integer(time(Some(pending.delivered)));
    reply.number(pending.deliveries);
}

#[cfg(test)]
mod tests;
