//! `ZADD` and `ZINCRBY`.

use hypercache_data::value::element::Element;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::zset::{Pair, ZSet};
use hypercache_resp::{Args, Cursor, ReplyWriter};
use smallvec::SmallVec;

use crate::context::{EventClass, QueueEvent};
use crate::families::zset_bounds;
use crate::spec::{Access, Flags, Group, Spec, Usage};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("ZADD", -4, Group::SortedSet, zadd)
        .with(Flags::DENYOOM.and(Flags::FAST)).access(Access::UPDATE).usage(Usage::Add).doc(
            "1.2.0",
            "Adds one or more members to a sorted set, or updates their scores. Creates the key if it doesn't exist.",
            "key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]",
            "O(log(N)) for each item added, where N is the number of members in the sorted set",
        ),
    Spec::write("ZINCRBY", 4, Group::SortedSet, zincrby)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .usage(Usage::Count)
        .doc(
            "1.2.0",
            "Increments the score of a member in a sorted set.",
            "key increment member",
            "O(log(N)) where N is the number of members in the sorted set",
        ),
];

const NX_AND_XX: ReplyError = ReplyError::err("XX and NX options at the same time are not compatible");
const NX_AND_GT: ReplyError =
    ReplyError::err("GT, LT, and/or NX options at the same time are not compatible");
const INCR_OF_SEVERAL: ReplyError = ReplyError::err("INCR option supports a single increment-element pair");
const NOT_A_NUMBER: ReplyError = ReplyError::err("resulting score is not a number (NaN)");

/// The conditions for writing scores, and the reply options.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Options {
    pub only_new: bool,
    pub only_present: bool,
    only_greater: bool,
    only_less: bool,
    pub counts_changed: bool,
    increment: bool,
}

impl Options {
    /// Reads the options, up to the first score.
    fn parse(cursor: &mut Cursor<'_>) -> Self {
        let mut options = Self::default();
        loop {
            if cursor.word("NX") {
                options.only_new = true;
            } else if cursor.word("XX") {
                options.only_present = true;
            } else if cursor.word("GT") {
                options.only_greater = true;
            } else if cursor.word("LT") {
                options.only_less = true;
            } else if cursor.word("CH") {
                options.counts_changed = true;
            } else if cursor.word("INCR") {
                options.increment = true;
            } else {
                return options;
            }
        }
    }

    fn is_unconditional(self) -> bool {
        !(self.only_new || self.only_present || self.only_greater || self.only_less || self.increment)
    }

    fn check(self, pairs: usize) -> Result<Self, ReplyError> {
        if self.only_new && self.only_present {
            return Err(NX_AND_XX);
        }
        if [self.only_new, self.only_greater, self.only_less].into_iter().filter(|set| *set).count() > 1 {
            return Err(NX_AND_GT);
        }
        if self.increment && pairs > 1 { Err(INCR_OF_SEVERAL) } else { Ok(self) }
    }

    /// A member's new score, or `None` if the conditions prevent the write.
    fn score(self, old: Option<f64>, argument: f64) -> Result<Option<f64>, ReplyError> {
        let Some(old) = old else { return Ok((!self.only_present).then_some(argument)) };
        if self.only_new {
            return Ok(None);
        }
        let new = if self.increment { old + argument } else { argument };
        if new.is_nan() {
            return Err(NOT_A_NUMBER);
        }
        let kept = (self.only_greater && new <= old) || (self.only_less && new >= old);
        Ok((!kept).then_some(new))
    }
}

/// The result of a write.
#[derive(Debug, Default)]
pub(super) struct Written {
    added: usize,
    updated: usize,
    /// The new score of the last member, or `None` if the conditions prevented that write.
    score: Option<f64>,
}

impl Written {
    /// The integer reply: the added members, plus the updated ones with `CH`.
    pub fn reply_count(&self, options: Options) -> usize {
        self.added + if options.counts_changed { self.updated } else { 0 }
    }
}

fn zadd(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 2);
    let options = Options::parse(&mut cursor);
    let pairs = args.from(args.len() - cursor.remaining());
    if pairs.is_empty() || !pairs.len().is_multiple_of(2) {
        return Err(error::SYNTAX);
    }
    let options = options.check(pairs.len() / 2)?;
    let written = write(cx, &args[1], options, &parse_pairs(pairs)?)?;
    if options.increment {
        reply.optional(written.score, ReplyWriter::double);
    } else {
        reply.count(written.reply_count(options));
    }
    Ok(())
}

fn zincrby(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let options = Options { increment: true, ..Options::default() };
    let written = write(cx, &args[1], options, &parse_pairs(args.from(2))?)?;
    reply.optional(written.score, ReplyWriter::double);
    Ok(())
}

/// Parses pairs of score and member. Most commands have only one.
fn parse_pairs(pairs: Args<'_>) -> Result<SmallVec<Pair<'_>, 1>, ReplyError> {
    let scores = pairs.iter().step_by(2).map(|score| zset_bounds::score(score).ok_or(error::NOT_A_FLOAT));
    let members = pairs.iter().skip(1).step_by(2);
    scores
        .zip(members)
        .map(|(score, member)| Ok(Pair { member: Element::Bytes(member), score: score? }))
        .collect()
}

/// Sets the scores of members. `pairs` must not be empty.
pub(super) fn write(
    cx: &mut Context<'_>,
    key: &[u8],
    options: Options,
    pairs: &[Pair<'_>],
) -> Result<Written, ReplyError> {
    let limits = cx.limits();
    if options.only_present || options.increment {
        match cx.peek_collection::<ZSet>(key)? {
            None if options.only_present => return Ok(Written::default()),
            // Only an increment can fail, and it has a single pair. Check it before anything is written.
            Some(zset) if options.increment => {
                options.score(zset.score_of(pairs[0].member), pairs[0].score)?;
            }
            _ => {}
        }
    }
    let written = cx.change_collection(key, |zset: &mut ZSet| write_all(zset, options, pairs, &limits))??;
    let changed = written.added + written.updated;
    cx.changed(changed);
    if options.increment {
        cx.note_queue::<ZSet>(key, QueueEvent::Browsed);
    } else if written.added > 0 {
        cx.note_queue::<ZSet>(key, QueueEvent::Added(written.added));
    }
    if changed > 0 {
        cx.notify(EventClass::ZSet, if options.increment { "zincr" } else { "zadd" }, key);
    }
    Ok(written)
}

fn write_all(
    zset: &mut ZSet,
    options: Options,
    pairs: &[Pair<'_>],
    limits: &Limits,
) -> Result<Written, ReplyError> {
    // Redis considers only the first member's length, and only when it creates the sorted set.
    let first = if zset.is_empty() { pairs.first() } else { None };
    zset.expect(pairs.len(), first.map_or(0, |pair| pair.member.text_len()), limits);
    let mut written = Written::default();
    for pair in pairs {
        let member = &pair.member.bytes();
        // An unconditional write needs only one lookup.
        let old = if options.is_unconditional() {
            zset.set(member, pair.score, limits)
        } else {
            zset.score(member)
        };
        written.score = options.score(old, pair.score)?;
        let Some(score) = written.score.filter(|score| old != Some(*score)) else { continue };
        if !options.is_unconditional() {
            zset.set(member, score, limits);
        }
        match old {
            None => written.added += 1,
            Some(_) => written.updated += 1,
        }
    }
    Ok(written)
}

#[cfg(test)]
mod tests;
