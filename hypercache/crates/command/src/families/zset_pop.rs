//! Commands that pop the members with the lowest scores, at the left end, or with the highest.

use hypercache_data::value::element::write_element;
use hypercache_data::value::list::End;
use hypercache_data::value::zset::ZSet;
use hypercache_resp::{Args, Cursor, Protocol, ReplyWriter};

use crate::context::{EventClass, QueueEvent};
use crate::families::several_keys;
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, Usage, bind};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("ZMPOP", -4, Group::SortedSet, zmpop)
        .keys(Keys::Numkeys { at: 1 }).access(Access::POP).usage(Usage::Pop).doc(
            "7.0.0",
            "Returns the highest- or lowest-scoring members from one or more sorted sets after removing them. Deletes the \
             sorted set if the last member was popped.",
            "numkeys key [key ...] <MIN | MAX> [COUNT count]",
            "O(K)+O(M*log(N)) where K is the number of keys, N the number of members and M the number popped",
        ),
    popper("ZPOPMAX", bind!(pop, End::Right)).usage(Usage::Pop).doc(
        "5.0.0",
        "Returns the highest-scoring members from a sorted set after removing them. Deletes the sorted set if the last \
         member was popped.",
        "key [count]",
        TIME,
    ),
    popper("ZPOPMIN", bind!(pop, End::Left)).usage(Usage::Pop).doc(
        "5.0.0",
        "Returns the lowest-scoring members from a sorted set after removing them. Deletes the sorted set if the last \
         member was popped.",
        "key [count]",
        TIME,
    ),
];

const TIME: &str = "O(log(N)*M) where N is the number of members in the sorted set and M the number popped";

const fn popper(name: &'static str, handler: Handler) -> Spec {
    Spec::write(name, -2, Group::SortedSet, handler).with(Flags::FAST).access(Access::POP)
}

fn pop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, end: End) -> Outcome {
    let count = match args.get(2) {
        _ if args.len() > 3 => return Err(error::SYNTAX),
        Some(count) => Some(several_keys::taken(count)?),
        None => None,
    };
    let len = cx.peek_collection(&args[1])?.map_or(0, ZSet::len);
    let popped = count.unwrap_or(1).min(len);
    let nested = count.is_some() && reply.protocol() == Protocol::Resp3;
    reply.array(if nested { popped } else { 2 * popped });
    take(cx, &args[1], popped, end, nested, reply)
}

/// Pops `count` pairs, which must exist, and writes them without an outer array header.
pub(super) fn take(
    cx: &mut Context<'_>,
    key: &[u8],
    count: usize,
    end: End,
    nested: bool,
    reply: &mut ReplyWriter,
) -> Outcome {
    if count == 0 {
        cx.note_queue::<ZSet>(key, QueueEvent::Popped(0));
        return Ok(());
    }
    let memory = cx.memory();
    let greatest = end == End::Right;
    let popped = cx.change_present_collection(key, |zset: &mut ZSet| -> Outcome {
        let ranks = if greatest { zset.len() - count..zset.len() } else { 0..count };
        memory.reply(reply, |reply| {
            let mut pairs = zset.range(ranks.clone());
            while let Some(pair) = if greatest { pairs.next_back() } else { pairs.next() } {
                if nested {
                    reply.array(2);
                }
                write_element(reply, pair.member);
                reply.double(pair.score);
            }
        })?;
        zset.remove_range(ranks);
        Ok(())
    })?;
    popped.transpose()?;
    cx.changed(count);
    cx.note_queue::<ZSet>(key, QueueEvent::Popped(count));
    cx.notify(EventClass::ZSet, if greatest { "zpopmax" } else { "zpopmin" }, key);
    Ok(())
}

fn zmpop(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (keys, cursor) = several_keys::counted(args, 1)?;
    if !pop_first(cx, keys, cursor, reply)? {
        reply.null_array();
    }
    Ok(())
}

/// Parses `<MIN | MAX> [COUNT count]` at the cursor, and pops from the first of these keys that exists.
/// Returns whether one does.
pub(super) fn pop_first(
    cx: &mut Context<'_>,
    keys: Args<'_>,
    mut cursor: Cursor<'_>,
    reply: &mut ReplyWriter,
) -> Result<bool, ReplyError> {
    let end = cursor.one_of([("MIN", End::Left), ("MAX", End::Right)]).ok_or(error::SYNTAX)?;
    let count = several_keys::count(&mut cursor)?;
    cx.note_queues::<ZSet>(keys.iter(), QueueEvent::Popped(0));
    for key in keys.iter() {
        let Some(len) = cx.peek_collection(key)?.map(ZSet::len) else { continue };
        let popped = count.min(len);
        reply.array(2);
        reply.bulk(key);
        reply.array(popped);
        take(cx, key, popped, end, true, reply)?;
        return Ok(true);
    }
    Ok(false)
}

#[cfg(test)]
mod tests;
