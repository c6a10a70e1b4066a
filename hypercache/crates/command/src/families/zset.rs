//! Commands on the members of one sorted set.

use hypercache_data::value::element::write_element;
use hypercache_data::value::zset::{Pair, ZSet};
use hypercache_resp::{Args, Protocol, ReplyWriter, double_text};

use crate::context::{EventClass, QueueEvent};
use crate::families::element_scan;
use crate::families::zset_bounds::{Members, Scores};
use crate::spec::{Access, Flags, Group, Spec, Tip, Usage, bind};
use crate::{Context, Outcome, ReplyError, error, sampling};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("ZCARD", 2, Group::SortedSet, zcard).with(Flags::FAST).access(Access::METADATA)
        .on_replicas().doc(
        "1.2.0",
        "Returns the number of members in a sorted set.",
        "key",
        "O(1)",
    ),
    Spec::read("ZCOUNT", 4, Group::SortedSet, zcount).with(Flags::FAST).on_replicas().doc(
        "2.0.0",
        "Returns the count of members in a sorted set that have scores within a range.",
        "key min max",
        LOGARITHMIC,
    ),
    Spec::read("ZLEXCOUNT", 4, Group::SortedSet, zlexcount).with(Flags::FAST).on_replicas().doc(
        "2.8.9",
        "Returns the number of members in a sorted set within a lexicographical range.",
        "key min max",
        LOGARITHMIC,
    ),
    Spec::read("ZMSCORE", -3, Group::SortedSet, zmscore).with(Flags::FAST).on_replicas().doc(
        "6.2.0",
        "Returns the score of one or more members in a sorted set.",
        "key member [member ...]",
        "O(N) where N is the number of members being requested",
    ),
    Spec::read("ZRANDMEMBER", -2, Group::SortedSet, zrandmember).on_replicas()
        .tips(&[Tip::Nondeterministic]).doc(
        "6.2.0",
        "Returns one or more random members from a sorted set.",
        "key [count [WITHSCORES]]",
        "O(N*log(M)) where N is the number of members returned and M the number of members in the sorted set",
    ),
    Spec::read("ZRANK", -3, Group::SortedSet, bind!(write_rank, "zrank", |rank, _| rank))
        .with(Flags::FAST).on_replicas().doc(
        "2.0.0",
        "Returns the index of a member in a sorted set ordered by ascending scores.",
        "key member [WITHSCORE]",
        LOGARITHMIC,
    ),
    Spec::write("ZREM", -3, Group::SortedSet, zrem).with(Flags::FAST).access(Access::DELETE)
        .usage(Usage::Remove).doc(
        "1.2.0",
        "Removes one or more members from a sorted set. Deletes the sorted set if all members were removed.",
        "key member [member ...]",
        "O(M*log(N)) where N is the number of members in the sorted set and M the number to be removed",
    ),
    Spec::read("ZREVRANK", -3, Group::SortedSet, bind!(write_rank, "zrevrank", |rank, len| len - 1 - rank))
        .with(Flags::FAST).on_replicas().doc(
        "2.0.0",
        "Returns the index of a member in a sorted set ordered by descending scores.",
        "key member [WITHSCORE]",
        LOGARITHMIC,
    ),
    Spec::read("ZSCAN", -3, Group::SortedSet, zscan).tips(&[Tip::Nondeterministic]).doc(
        "2.8.0",
        "Iterates over members and scores of a sorted set.",
        "key cursor [MATCH pattern] [COUNT count] [NOSCORES]",
        "O(1) for every call, O(N) for a complete iteration",
    ),
    Spec::read("ZSCORE", 3, Group::SortedSet, zscore).with(Flags::FAST).on_replicas().doc(
        "1.2.0",
        "Returns the score of a member in a sorted set.",
        "key member",
        "O(1)",
    ),
];

const LOGARITHMIC: &str = "O(log(N)) where N is the number of members in the sorted set";

/// Writes members, optionally with their scores. Pairs are flat in RESP2, and nested arrays in RESP3.
pub(super) fn write_pairs<'p>(
    reply: &mut ReplyWriter,
    pairs: impl Iterator<Item = Pair<'p>>,
    count: usize,
    with_scores: bool,
) {
    let nested = with_scores && reply.protocol() == Protocol::Resp3;
    reply.array(if with_scores && !nested { 2 * count } else { count });
    for pair in pairs {
        if nested {
            reply.array(2);
        }
        write_element(reply, pair.member);
        if with_scores {
            reply.double(pair.score);
        }
    }
}

fn zcard(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(cx.read_collection(&args[1])?.map_or(0, ZSet::len));
    Ok(())
}

fn zcount(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let scores = Scores::parse(&args[2], &args[3])?;
    reply.count(cx.read_collection(&args[1])?.map_or(0, |zset| scores.ranks(zset).len()));
    Ok(())
}

fn zlexcount(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let members = Members::parse(&args[2], &args[3])?;
    reply.count(cx.read_collection(&args[1])?.map_or(0, |zset| members.ranks(zset).len()));
    Ok(())
}

fn zscore(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let zset: Option<&ZSet> = cx.read_collection(&args[1])?;
    reply.optional(zset.and_then(|zset| zset.score(&args[2])), ReplyWriter::double);
    Ok(())
}

fn zmscore(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let zset: Option<&ZSet> = cx.read_collection(&args[1])?;
    reply.array(args.len() - 2);
    for member in args.from(2).iter() {
        reply.optional(zset.and_then(|zset| zset.score(member)), ReplyWriter::double);
    }
    Ok(())
}

fn zrem(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let removed = cx.change_present_collection(&args[1], |zset: &mut ZSet| {
        args.from(2).iter().filter(|member| zset.remove(member)).count()
    })?;
    let removed = removed.unwrap_or(0);
    cx.changed(removed);
    if removed > 0 {
        cx.note_queue::<ZSet>(&args[1], QueueEvent::Removed(removed));
        cx.notify(EventClass::ZSet, "zrem", &args[1]);
    }
    reply.count(removed);
    Ok(())
}

fn write_rank(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    command: &str,
    position: impl FnOnce(usize, usize) -> usize,
) -> Outcome {
    let with_score = match args.get(3) {
        _ if args.len() > 4 => return Err(ReplyError::arity(command)),
        Some(word) if !word.eq_ignore_ascii_case(b"WITHSCORE") => return Err(error::SYNTAX),
        word => word.is_some(),
    };
    let zset: Option<&ZSet> = cx.read_collection(&args[1])?;
    match zset.and_then(|zset| Some((zset.len(), zset.rank(&args[2])?))) {
        Some((len, (rank, score))) => {
            if with_score {
                reply.array(2);
            }
            reply.count(position(rank, len));
            if with_score {
                reply.double(score);
            }
        }
        None if with_score => reply.null_array(),
        None => reply.null(),
    }
    Ok(())
}

fn zrandmember(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    if args.len() == 2 {
        let len = cx.read_collection(key)?.map_or(0, ZSet::len);
        let ranks = sampling::numbers(cx, len, -1);
        let chosen = cx.seen_collection::<ZSet>(key).map(|zset| zset.pick(&ranks)).unwrap_or_default();
        reply.optional(chosen.first(), |reply, pair| write_element(reply, pair.member));
        return Ok(());
    }
    let (count, with_scores) = sampling::count_with_option(args, "WITHSCORES")?;
    let len = cx.read_collection(key)?.map_or(0, ZSet::len);
    let _reserved = sampling::reserve(cx, len, count)?;
    let ranks = sampling::numbers(cx, len, count);
    let chosen = cx.seen_collection::<ZSet>(key).map(|zset| zset.pick(&ranks)).unwrap_or_default();
    let count = chosen.len();
    write_pairs(reply, chosen.into_iter(), count, with_scores);
    Ok(())
}

fn zscan(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    element_scan::scan(cx, args, reply, Group::SortedSet, |zset: &ZSet, from, count, page| {
        zset.scan(from, count, |pair| {
            page.offer(pair.member, |found| double_text(pair.score, |score| found.bulk(score)))
        })
    })
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
