//! The `BITOP` operators and the `AGGREGATE COUNT` of Redis 8.

use std::borrow::Cow;

use hashbrown::HashMap;

use crate::command::Context;
use crate::command::Outcome;
use crate::command::ReplyError;
use crate::command::args::Cursor;
use crate::command::args::float;
use crate::command::context::memory::ELEMENT_BYTES;
use crate::command::error;
use crate::command::translate::counted;
use crate::resp::Args;
use crate::resp::ReplyWriter;
use crate::value::Value;
use crate::value::string::StrRef;
use crate::value::view::ValueRef;
use crate::value::zset::Pair;
use crate::value::zset::ZSet;

/// Computes a byte from the first source, the bits that are set in any other source, and those set in several others.
type Operator = fn(u8, u8, u8) -> u8;

const OPERATORS: [(&str, Operator); 4] = [
    ("DIFF", |first, any, _| first & !any),
    ("DIFF1", |first, any, _| !first & any),
    ("ANDOR", |first, any, _| first & any),
    ("ONE", |first, any, several| (first ^ any) & !several),
];

fn operator(args: Args<'_>) -> Option<Operator> {
    let mut cursor = Cursor::at(args, 1);
    OPERATORS.into_iter().find(|(word, _)| cursor.word(word)).map(|(_, operator)| operator)
}

pub(super) fn is_new_bitop(args: Args<'_>) -> bool {
    operator(args).is_some()
}

pub(super) fn bitop(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let operator = operator(args).ok_or(error::SYNTAX)?;
    let mut longest = 0;
    for key in args.from(3).iter() {
        longest = longest.max(cx.peek_string(key)?.map_or(0, StrRef::len));
    }
    let _reserved = cx.memory().scratch(4 * longest)?;
    let (mut any, mut several) = (vec![0; longest], vec![0; longest]);
    for key in args.iter().skip(4) {
        let source = cx.peek_string(key)?.map(StrRef::bytes).unwrap_or_default();
        for ((any, several), byte) in any.iter_mut().zip(&mut several).zip(source.iter()) {
            *several |= *any & byte;
            *any |= byte;
        }
    }
    let mut result = cx.peek_string(&args[3])?.map(StrRef::bytes).unwrap_or_default().to_vec();
    result.resize(longest, 0);
    for ((byte, any), several) in result.iter_mut().zip(any).zip(several) {
        *byte = operator(*byte, any, several);
    }
    if result.is_empty() {
        cx.remove(&args[2]);
    } else {
        cx.set(&args[2], StrRef::new(&result), None);
    }
    Ok(())
}

/// The arguments of `ZUNIONSTORE` and `ZINTERSTORE`.
struct Inputs<'a> {
    keys: Args<'a>,
    weights: Vec<f64>,
    is_count: bool,
}

impl<'a> Inputs<'a> {
    fn parse(args: Args<'a>) -> Result<Self, ReplyError> {
        let mut cursor = Cursor::at(args, 2);
        let keys = counted(args, &mut cursor, 1)?;
        let mut inputs = Self { keys, weights: vec![1.0; keys.len()], is_count: false };
        while cursor.remaining() > 0 {
            if cursor.word("WEIGHTS") {
                for weight in &mut inputs.weights {
                    *weight = float(cursor.required()?)?;
                }
            } else if cursor.word("AGGREGATE") {
                inputs.is_count = cursor.required()?.eq_ignore_ascii_case(b"COUNT");
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(inputs)
    }
}

pub(super) fn aggregates_count(args: Args<'_>) -> bool {
    Inputs::parse(args).is_ok_and(|inputs| inputs.is_count)
}

fn members(value: Option<ValueRef<'_>>) -> Result<Vec<Cow<'_, [u8]>>, ReplyError> {
    match value {
        None => Ok(Vec::new()),
        Some(ValueRef::Set(set)) => Ok(set.iter().map(|member| member.bytes()).collect()),
        Some(ValueRef::ZSet(zset)) => Ok(zset.iter().map(|pair| Cow::Borrowed(pair.member)).collect()),
        Some(_) => Err(error::WRONG_TYPE),
    }
}

/// The score of a member is the sum of the weights of the sources that have it.
pub(super) fn store_counts(cx: &mut Context<'_>, args: Args<'_>, _: &mut ReplyWriter) -> Outcome {
    let Inputs { keys, weights, .. } = Inputs::parse(args)?;
    let sources_min = if args[0].eq_ignore_ascii_case(b"ZINTERSTORE") { keys.len() } else { 1 };
    let (mut sources, mut bytes) = (Vec::new(), 0);
    for (key, weight) in keys.iter().zip(weights) {
        let value = cx.seen_value(key);
        let members = members(value)?;
        bytes += value.map_or(0, ValueRef::heap_bytes) + 2 * ELEMENT_BYTES * members.len();
        sources.push((members, weight));
    }
    let _reserved = cx.memory().scratch(bytes)?;
    // Redis starts with the smallest source, and the rounding of a sum depends on the order.
    sources.sort_by_key(|(members, _)| members.len());
    let mut totals = HashMap::<&[u8], (usize, f64)>::new();
    for (members, weight) in &sources {
        for member in members {
            let (count, score) = totals.entry(&**member).or_default();
            let sum = *score + weight;
            (*count, *score) = (*count + 1, if sum.is_nan() { 0.0 } else { sum });
        }
    }
    let pairs = totals.into_iter().filter(|(_, (count, _))| *count >= sources_min);
    let zset = ZSet::of(pairs.map(|(member, (_, score))| Pair { member, score }).collect(), &cx.limits());
    store(cx, &args[1], zset);
    Ok(())
}

/// Replaces `key` with a sorted set, or deletes it if that is empty.
pub(super) fn store(cx: &mut Context<'_>, key: &[u8], zset: ZSet) {
    if zset.is_empty() {
        cx.remove(key);
    } else {
        cx.set(key, Value::from(zset), None);
    }
}
