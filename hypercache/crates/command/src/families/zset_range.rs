//! Commands on ranges of a sorted set: by rank, by score, by member.

use std::ops::Range;

use hypercache_data::value::DataType;
use hypercache_data::value::zset::ZSet;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::args::{element_range, integer};
use crate::context::memory::element_bytes;
use crate::context::{EventClass, QueueEvent};
use crate::families::zset::write_pairs;
use crate::families::zset_bounds::{Members, Scores};
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, Usage, bind};
use crate::{Context, Outcome, ReplyError, error};

const TIME: &str = "O(log(N)+M) where N is the number of members in the sorted set and M the number returned";
const TIME_OF_REMOVAL: &str =
    "O(M*log(N)) where N is the number of members in the sorted set and M the number removed";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    reader("ZRANGE", bind!(write_range, Fixed::default())).doc(
        "1.2.0",
        "Returns members in a sorted set within a range of indexes.",
        "key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
        TIME,
    ),
    reader("ZRANGEBYLEX", bind!(write_range, Fixed::ascending(By::Member))).doc(
        "2.8.9",
        "Returns members in a sorted set within a lexicographical range.",
        "key min max [LIMIT offset count]",
        TIME,
    ),
    reader("ZRANGEBYSCORE", bind!(write_range, Fixed::ascending(By::Score))).doc(
        "1.0.5",
        "Returns members in a sorted set within a range of scores.",
        "key min max [WITHSCORES] [LIMIT offset count]",
        TIME,
    ),
    Spec::write("ZRANGESTORE", -5, Group::SortedSet, zrangestore)
        .keys(Keys::TWO)
        .with(Flags::DENYOOM).access(Access::STORE).doc(
            "6.2.0",
            "Stores a range of members from a sorted set in a key.",
            "destination source min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]",
            "O(log(N)+M*log(M)) where N is the number of members in the source and M the number stored",
        ),
    remover("ZREMRANGEBYLEX", bind!(remove, By::Member, "zremrangebylex")).doc(
        "2.8.9",
        "Removes members in a sorted set within a lexicographical range. Deletes the sorted set if all members were \
         removed.",
        "key min max",
        TIME_OF_REMOVAL,
    ),
    remover("ZREMRANGEBYRANK", bind!(remove, By::Rank, "zremrangebyrank")).doc(
        "2.0.0",
        "Removes members in a sorted set within a range of indexes. Deletes the sorted set if all members were removed.",
        "key start stop",
        TIME_OF_REMOVAL,
    ),
    remover("ZREMRANGEBYSCORE", bind!(remove, By::Score, "zremrangebyscore")).doc(
        "1.2.0",
        "Removes members in a sorted set within a range of scores. Deletes the sorted set if all members were removed.",
        "key min max",
        TIME_OF_REMOVAL,
    ),
    reader("ZREVRANGE", bind!(write_range, Fixed::descending(By::Rank))).doc(
        "1.2.0",
        "Returns members in a sorted set within a range of indexes in reverse order.",
        "key start stop [WITHSCORES]",
        TIME,
    ),
    reader("ZREVRANGEBYLEX", bind!(write_range, Fixed::descending(By::Member))).doc(
        "2.8.9",
        "Returns members in a sorted set within a lexicographical range in reverse order.",
        "key max min [LIMIT offset count]",
        TIME,
    ),
    reader("ZREVRANGEBYSCORE", bind!(write_range, Fixed::descending(By::Score))).doc(
        "2.2.0",
        "Returns members in a sorted set within a range of scores in reverse order.",
        "key max min [WITHSCORES] [LIMIT offset count]",
        TIME,
    ),
];

const LIMIT_OF_RANKS: ReplyError =
    ReplyError::err("syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX");
const SCORES_OF_MEMBERS: ReplyError =
    ReplyError::err("syntax error, WITHSCORES not supported in combination with BYLEX");

const fn reader(name: &'static str, handler: Handler) -> Spec {
    Spec::read(name, -4, Group::SortedSet, handler).on_replicas()
}

const fn remover(name: &'static str, handler: Handler) -> Spec {
    Spec::write(name, 4, Group::SortedSet, handler).access(Access::DELETE).usage(Usage::Trim)
}

/// What a range is measured by.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum By {
    Rank,
    Score,
    Member,
}

/// The two ends of a range.
#[derive(Debug, Clone, Copy)]
enum Ends<'a> {
    Ranks(i64, i64),
    Scores(Scores),
    Members(Members<'a>),
}

impl<'a> Ends<'a> {
    fn parse(by: By, start: &'a [u8], stop: &'a [u8]) -> Result<Self, ReplyError> {
        Ok(match by {
            By::Rank => Self::Ranks(integer(start)?, integer(stop)?),
            By::Score => Self::Scores(Scores::parse(start, stop)?),
            By::Member => Self::Members(Members::parse(start, stop)?),
        })
    }

    fn ranks(self, zset: &ZSet) -> Range<usize> {
        match self {
            Self::Ranks(start, stop) => element_range(start, stop, zset.len()).unwrap_or(0..0),
            Self::Scores(scores) => scores.ranks(zset),
            Self::Members(members) => members.ranks(zset),
        }
    }
}

/// The parts of a query that the command name determines.
#[derive(Debug, Clone, Copy, Default)]
struct Fixed {
    /// The kind of range. If `None`, options select the kind and the direction.
    by: Option<By>,
    reverse: bool,
    /// The argument position of the first bound.
    ends_at: usize,
    /// Whether the result is stored, which excludes `WITHSCORES`.
    stores: bool,
}

impl Fixed {
    fn ascending(by: By) -> Self {
        Self { by: Some(by), ..Self::default() }
    }

    fn descending(by: By) -> Self {
        Self { reverse: true, ..Self::ascending(by) }
    }
}

/// A parsed range query.
struct Query<'a> {
    ends: Ends<'a>,
    reverse: bool,
    with_scores: bool,
    /// The offset and count of `LIMIT`. A negative count means all.
    limit: (i64, i64),
}

impl<'a> Query<'a> {
    fn parse(args: Args<'a>, fixed: Fixed) -> Result<Self, ReplyError> {
        let Fixed { by, mut reverse, ends_at, stores } = fixed;
        let (mut chosen, mut with_scores, mut limit) = (by.unwrap_or(By::Rank), false, None);
        let mut cursor = Cursor::at(args, ends_at + 2);
        while cursor.remaining() > 0 {
            if !stores && cursor.word("WITHSCORES") {
                with_scores = true;
            } else if cursor.remaining() > 2 && cursor.word("LIMIT") {
                limit = Some((cursor.integer()?, cursor.integer()?));
            } else if by.is_none() && cursor.word("REV") {
                reverse = true;
            } else if by.is_none() && cursor.word("BYLEX") {
                chosen = By::Member;
            } else if by.is_none() && cursor.word("BYSCORE") {
                chosen = By::Score;
            } else {
                return Err(error::SYNTAX);
            }
        }
        if limit.is_some_and(|(_, count)| count != -1) && chosen == By::Rank {
            return Err(LIMIT_OF_RANKS);
        }
        if with_scores && chosen == By::Member {
            return Err(SCORES_OF_MEMBERS);
        }
        let (start, stop) =
            (args.get(ends_at).unwrap_or_default(), args.get(ends_at + 1).unwrap_or_default());
        let ends = match (chosen, reverse) {
            (By::Rank, _) | (_, false) => Ends::parse(chosen, start, stop)?,
            (_, true) => Ends::parse(chosen, stop, start)?,
        };
        let limit = if chosen == By::Rank { None } else { limit };
        Ok(Self { ends, reverse, with_scores, limit: limit.unwrap_or((0, -1)) })
    }

    /// The ranks of the selected pairs.
    fn ranks(&self, zset: &ZSet) -> Range<usize> {
        let found = self.ends.ranks(zset);
        let found = match self.ends {
            Ends::Ranks(..) if self.reverse => zset.len() - found.end..zset.len() - found.start,
            _ => found,
        };
        let Ok(skipped) = usize::try_from(self.limit.0) else { return 0..0 };
        let left = found.len().saturating_sub(skipped);
        let taken = usize::try_from(self.limit.1).map_or(left, |count| count.min(left));
        if self.reverse {
            let end = found.end - (found.len() - left);
            end - taken..end
        } else {
            let start = found.start + (found.len() - left);
            start..start + taken
        }
    }
}

fn write_range(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, fixed: Fixed) -> Outcome {
    let query = Query::parse(args, Fixed { ends_at: 2, ..fixed })?;
    let is_head = !query.reverse && (&args[2] == b"0" || args[2].eq_ignore_ascii_case(b"-inf"));
    cx.note_range_read(&args[1], if is_head { QueueEvent::Peeked } else { QueueEvent::Browsed });
    let Some(zset) = cx.read_collection::<ZSet>(&args[1])? else {
        reply.array(0);
        return Ok(());
    };
    let ranks = query.ranks(zset);
    let (count, pairs) = (ranks.len(), zset.range(ranks));
    if query.reverse {
        write_pairs(reply, pairs.rev(), count, query.with_scores);
    } else {
        write_pairs(reply, pairs, count, query.with_scores);
    }
    Ok(())
}

fn zrangestore(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let query = Query::parse(args, Fixed { ends_at: 3, stores: true, ..Fixed::default() })?;
    let (mut stored, limits, memory) = (ZSet::new(), cx.limits(), cx.memory());
    if let Some(zset) = cx.read_collection::<ZSet>(&args[2])? {
        let pairs = || zset.range(query.ranks(zset));
        let _reserved = memory.scratch(pairs().map(|pair| element_bytes(pair.member.text_len())).sum())?;
        stored = ZSet::of(pairs().collect(), &limits);
    }
    store(cx, &args[1], stored, reply, "zrangestore")
}

/// Stores a sorted set at `key` and emits `event`, or deletes the key if the set is empty. Replies with the
/// number of members.
pub(super) fn store(
    cx: &mut Context<'_>,
    key: &[u8],
    zset: ZSet,
    reply: &mut ReplyWriter,
    event: &'static str,
) -> Outcome {
    cx.reserve_result(key, zset.heap_bytes())?;
    reply.count(zset.len());
    if !zset.is_empty() {
        cx.set(key, zset, None);
        cx.notify(EventClass::ZSet, event, key);
    } else {
        cx.delete(key);
    }
    Ok(())
}

fn remove(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    by: By,
    event: &'static str,
) -> Outcome {
    let (key, ends) = (&args[1], Ends::parse(by, &args[2], &args[3])?);
    let ranks = cx.peek_collection(key)?.map_or(0..0, |zset: &ZSet| ends.ranks(zset));
    let removed = ranks.len();
    cx.note_queue::<ZSet>(key, QueueEvent::Trimmed(removed));
    if removed > 0 && removed == cx.seen_collection(key).map_or(0, ZSet::len) {
        // Removing the key counts as the remaining change.
        cx.changed(removed - 1);
        cx.remove(key);
        cx.notify(EventClass::ZSet, event, key);
        cx.notify(EventClass::Generic, "del", key);
    } else if removed > 0 {
        cx.change_present_collection(key, |zset: &mut ZSet| zset.remove_range(ranks))?;
        cx.changed(removed);
        cx.notify(EventClass::ZSet, event, key);
    }
    reply.count(removed);
    Ok(())
}

#[cfg(test)]
mod tests;
