//! Sorted set union, intersection and difference. Plain sets are valid inputs; their members have the score
//! 1.

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::zset::{Pair, ZSet};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::args::{integer, integer_in};
use crate::context::memory::{ELEMENT_BYTES, Memory, element_bytes};
use crate::families::algebra::{Scored, Source, count_common, difference};
use crate::families::zset::write_pairs;
use crate::families::zset_bounds;
use crate::families::zset_range::store;
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, bind};
use crate::{Context, Outcome, ReplyError, error, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    reader("ZDIFF", bind!(write, "zdiff", Operation::Subtract)).doc(
        "6.2.0",
        "Returns the difference between multiple sorted sets.",
        "numkeys key [key ...] [WITHSCORES]",
        TIME_OF_DIFFERENCE,
    ),
    storer("ZDIFFSTORE", bind!(write_stored, "zdiffstore", Operation::Subtract)).doc(
        "6.2.0",
        "Stores the difference of multiple sorted sets in a key.",
        "destination numkeys key [key ...]",
        TIME_OF_DIFFERENCE,
    ),
    reader("ZINTER", bind!(write, "zinter", Operation::Intersect)).doc(
        "6.2.0",
        "Returns the intersection of multiple sorted sets.",
        "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
        TIME_OF_INTERSECTION,
    ),
    reader("ZINTERCARD", zintercard).doc(
        "7.0.0",
        "Returns the number of members in the intersection of multiple sorted sets.",
        "numkeys key [key ...] [LIMIT limit]",
        "O(N*K) where N is the size of the smallest sorted set and K the number of sorted sets",
    ),
    storer("ZINTERSTORE", bind!(write_stored, "zinterstore", Operation::Intersect)).with(Flags::LEGACY_APPLY)
        .propagate(propagate::aggregation).doc(
        "2.0.0",
        "Stores the intersection of multiple sorted sets in a key.",
        "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
        TIME_OF_INTERSECTION,
    ),
    reader("ZUNION", bind!(write, "zunion", Operation::Unite)).doc(
        "6.2.0",
        "Returns the union of multiple sorted sets.",
        "numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>] [WITHSCORES]",
        TIME_OF_UNION,
    ),
    storer("ZUNIONSTORE", bind!(write_stored, "zunionstore", Operation::Unite)).with(Flags::LEGACY_APPLY)
        .propagate(propagate::aggregation).doc(
        "2.0.0",
        "Stores the union of multiple sorted sets in a key.",
        "destination numkeys key [key ...] [WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX | COUNT>]",
        TIME_OF_UNION,
    ),
];

const TIME_OF_DIFFERENCE: &str = "O(N*K)+O(M*log(M)) where N is the size of the first sorted set, K the number of sorted sets and M the \
     size of the result";
const TIME_OF_INTERSECTION: &str = "O(N*K)+O(M*log(M)) where N is the size of the smallest sorted set, K the number of sorted sets and M \
     the size of the result";
const TIME_OF_UNION: &str =
    "O(N)+O(M*log(M)) where N is the total size of the sorted sets and M the size of the result";

const NOT_A_WEIGHT: ReplyError = ReplyError::err("weight value is not a float");
const NEGATIVE_LIMIT: ReplyError = ReplyError::err("LIMIT can't be negative");

const fn reader(name: &'static str, handler: Handler) -> Spec {
    Spec::read(name, -3, Group::SortedSet, handler).keys(Keys::Numkeys { at: 1 }).on_replicas()
}

const fn storer(name: &'static str, handler: Handler) -> Spec {
    Spec::write(name, -4, Group::SortedSet, handler)
        .keys(Keys::DestinationAndNumkeys)
        .with(Flags::DENYOOM)
        .access(Access::STORE)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Operation {
    Intersect,
    Subtract,
    Unite,
}

/// How a member's scores from several sources are combined.
#[derive(Debug, Clone, Copy)]
enum Aggregate {
    Sum,
    Min,
    Max,
    /// The sum of the weights, regardless of the scores.
    Count,
}

impl Aggregate {
    const WORDS: [(&str, Self); 4] =
        [("SUM", Self::Sum), ("MIN", Self::Min), ("MAX", Self::Max), ("COUNT", Self::Count)];

    /// What one source contributes to the score of a member.
    fn weighted(self, score: f64, weight: f64) -> f64 {
        if matches!(self, Self::Count) { weight } else { score * weight }
    }

    fn of(self, left: f64, right: f64) -> f64 {
        match self {
            // The sum of opposite infinities counts as 0.
            Self::Sum | Self::Count => number_or_zero(left + right),
            Self::Min if right < left => right,
            Self::Max if right > left => right,
            Self::Min | Self::Max => left,
        }
    }
}

fn number_or_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// A command's sources and options.
struct Inputs<'c> {
    /// Each source with its weight.
    sources: Vec<(Source<'c>, f64)>,
    aggregate: Aggregate,
    with_scores: bool,
    /// The `LIMIT` of `ZINTERCARD`.
    limit: usize,
    limits: Limits,
}

/// Which options a command has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Allowed {
    weights: bool,
    scores: bool,
    limit: bool,
}

const NONE: Allowed = Allowed { weights: false, scores: false, limit: false };
const COUNTED: Allowed = Allowed { limit: true, ..NONE };

/// Reads `numkeys` at the position `at`, the values of the keys, and the options after them.
fn read<'c>(
    cx: &'c mut Context<'_>,
    args: Args<'_>,
    at: usize,
    command: &str,
    allowed: Allowed,
) -> Result<Inputs<'c>, ReplyError> {
    let count = usize::try_from(integer(&args[at])?).unwrap_or(0);
    if count == 0 {
        return Err(ReplyError::text(format!("at least 1 input key is needed for '{command}' command")));
    }
    if count >= args.len() - at {
        return Err(error::SYNTAX);
    }
    let (end, limits) = (at + 1 + count, cx.limits());
    let keys = args.first(end).from(at + 1);
    for key in keys.iter() {
        if cx.read(key).is_some_and(|entry| entry.plain().and_then(Source::of).is_none()) {
            return Err(error::WRONG_TYPE);
        }
    }
    let (sources, aggregate) = (Vec::with_capacity(count), Aggregate::Sum);
    let mut inputs = Inputs { sources, aggregate, with_scores: false, limit: usize::MAX, limits };
    let mut weights = vec![1.0; count];
    inputs.options(Cursor::at(args, end), &mut weights, allowed)?;
    let cx = &*cx;
    let source =
        |key| cx.seen(key).and_then(|entry| entry.plain()).and_then(Source::of).unwrap_or(Source::Nothing);
    inputs.sources = keys.iter().map(source).zip(weights).collect();
    Ok(inputs)
}

impl<'c> Inputs<'c> {
    fn options(
        &mut self,
        mut cursor: Cursor<'_>,
        weights: &mut [f64],
        allowed: Allowed,
    ) -> Result<(), ReplyError> {
        while cursor.remaining() > 0 {
            if allowed.weights && cursor.remaining() > weights.len() && cursor.word("WEIGHTS") {
                for weight in &mut *weights {
                    *weight = zset_bounds::score(cursor.required()?).ok_or(NOT_A_WEIGHT)?;
                }
            } else if allowed.weights && cursor.word("AGGREGATE") {
                self.aggregate = cursor.one_of(Aggregate::WORDS).ok_or(error::SYNTAX)?;
            } else if allowed.scores && cursor.word("WITHSCORES") {
                self.with_scores = true;
            } else if allowed.limit && cursor.remaining() > 1 && cursor.word("LIMIT") {
                let limit = integer_in(cursor.required()?, 0_usize..).ok_or(NEGATIVE_LIMIT)?;
                self.limit = if limit == 0 { usize::MAX } else { limit };
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(())
    }

    fn combine(&self, operation: Operation, memory: Memory<'_>) -> Result<ZSet, ReplyError> {
        // Each member is in the intermediate lists and in the result.
        let bound = self
            .sources
            .iter()
            .map(|(source, _)| source.heap_bytes() + 2 * ELEMENT_BYTES * source.len())
            .sum();
        let bytes = |(member, _): Scored<'_>| ELEMENT_BYTES + element_bytes(member.text_len());
        let _reserved = memory.scratch_within(bound, || match operation {
            Operation::Intersect => self.intersection().map(bytes).sum(),
            Operation::Subtract => difference(self.unweighted()).map(bytes).sum(),
            Operation::Unite => bound,
        })?;
        let found = match operation {
            Operation::Intersect => self.intersection().collect(),
            Operation::Subtract => difference(self.unweighted()).collect(),
            Operation::Unite => self.union(),
        };
        Ok(ZSet::of(found.into_iter().map(|(member, score)| Pair { member, score }).collect(), &self.limits))
    }

    /// The sources in ascending order of size, as in Redis. The order affects the rounding of a sum.
    fn rising(&self) -> Vec<(Source<'c>, f64)> {
        let mut sources = self.sources.clone();
        sources.sort_by_key(|(source, _)| source.len());
        sources
    }

    fn union(&self) -> Vec<Scored<'_>> {
        let sources = self.rising();
        let most = sources.last().map_or(0, |(source, _)| source.len());
        // Members stay in the order in which they were found, which is close to their final order.
        let (mut found, mut places) = (Vec::<Scored<'_>>::with_capacity(most), HashMap::with_capacity(most));
        for (source, weight) in sources {
            for (member, score) in source.iter() {
                let score = number_or_zero(self.aggregate.weighted(score, weight));
                match places.entry(member) {
                    Entry::Vacant(new) => {
                        found.push((member, score));
                        new.insert(found.len() - 1);
                    }
                    Entry::Occupied(place) => {
                        let so_far = &mut found[*place.get()].1;
                        *so_far = self.aggregate.of(*so_far, score);
                    }
                }
            }
        }
        found
    }

    /// The members that are in all sources, with their scores, in the order of the smallest source.
    fn intersection(&self) -> impl Iterator<Item = Scored<'_>> {
        let sources = self.rising();
        let smallest = sources.first().copied();
        let members = smallest.into_iter().flat_map(move |(source, weight)| {
            source
                .iter()
                .map(move |(member, score)| (member, number_or_zero(self.aggregate.weighted(score, weight))))
        });
        members.filter_map(move |(member, score)| {
            // As in Redis, a NaN product counts as 0 only in the smallest source. In a later one it makes a
            // sum 0, and leaves a minimum or maximum unchanged.
            let others = sources.iter().skip(1);
            let score = others.into_iter().try_fold(score, |so_far, (source, weight)| {
                Some(self.aggregate.of(so_far, self.aggregate.weighted(source.score(member)?, *weight)))
            });
            Some((member, score?))
        })
    }

    fn unweighted(&self) -> impl Iterator<Item = Source<'c>> {
        self.sources.iter().map(|(source, _)| *source)
    }
}

fn write(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    command: &str,
    operation: Operation,
) -> Outcome {
    let (weights, memory) = (operation != Operation::Subtract, cx.memory());
    let inputs = read(cx, args, 1, command, Allowed { weights, scores: true, limit: false })?;
    let with_scores = inputs.with_scores;
    let zset = inputs.combine(operation, memory)?;
    write_pairs(reply, zset.iter(), zset.len(), with_scores);
    Ok(())
}

fn write_stored(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    command: &'static str,
    operation: Operation,
) -> Outcome {
    let (weights, memory) = (operation != Operation::Subtract, cx.memory());
    let zset = read(cx, args, 2, command, Allowed { weights, ..NONE })?.combine(operation, memory)?;
    store(cx, &args[1], zset, reply, command)
}

fn zintercard(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let inputs = read(cx, args, 1, "zintercard", COUNTED)?;
    reply.count(count_common(inputs.unweighted(), inputs.limit));
    Ok(())
}

#[cfg(test)]
mod tests;
