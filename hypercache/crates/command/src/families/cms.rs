//! Commands on count-min sketches, with the syntax and the replies of RedisBloom.

use std::collections::BTreeMap;

use hypercache_data::value::number;
use hypercache_data::value::sketch::count_min::{CountMin, Shape};
use hypercache_data::value::sketch::grid::DEPTH_MAX;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::args::integer_in;
use crate::context::EventClass;
use crate::spec::{Access, Flags, Group, Handler, Keys, Spec, Usage};
use crate::{Context, Outcome, ReplyError};

const PER_ITEM: &str = "O(n * d), where n is the number of items and d is the depth";
const PER_COUNTER: &str = "O(w * d), where w is the width and d is the depth";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    write("CMS.INCRBY", -4, incrby).usage(Usage::Count).doc(
        "2.0.0",
        "Increments items in a count-min sketch and returns their estimated counts.",
        "key item increment [item increment ...]",
        PER_ITEM,
    ),
    Spec::read("CMS.INFO", 2, Group::Cms, info).with(Flags::FAST).on_replicas().doc(
        "2.0.0",
        "Returns the width, depth and total count of a count-min sketch.",
        "key",
        "O(1)",
    ),
    write("CMS.INITBYDIM", 4, initbydim).with(Flags::FAST).doc(
        "2.0.0",
        "Creates a count-min sketch with the given dimensions.",
        "key row-width depth",
        PER_COUNTER,
    ),
    write("CMS.INITBYPROB", 4, initbyprob).with(Flags::FAST).doc(
        "2.0.0",
        "Creates a count-min sketch for an error bound and the probability of exceeding it.",
        "key error probability",
        PER_COUNTER,
    ),
    write("CMS.MERGE", -4, merge)
        .keys(Keys::DestinationAndNumkeys)
        .access(Access::UPDATE.then(Access::READ))
        .doc(
            "2.0.0",
            "Replaces the counts of a count-min sketch with the weighted sum of the sources.",
            "destination numkeys source [source ...] [WEIGHTS weight [weight ...]]",
            "O(n * w * d), where n is the number of sources, w the width and d the depth",
        ),
    Spec::read("CMS.QUERY", -3, Group::Cms, query).on_replicas().doc(
        "2.0.0",
        "Returns the estimated counts of items in a count-min sketch.",
        "key item [item ...]",
        PER_ITEM,
    ),
];

/// RedisBloom's errors have this prefix instead of an error code.
const PREFIX: &str = "CMS:";
const NOT_FOUND: ReplyError = ReplyError::new(PREFIX, "key does not exist");
const EXISTS: ReplyError = ReplyError::new(PREFIX, "key already exists");
const BAD_WIDTH: ReplyError = ReplyError::new(PREFIX, "invalid width");
const BAD_DEPTH: ReplyError = ReplyError::new(PREFIX, "invalid depth");
const BAD_ERROR: ReplyError = ReplyError::new(PREFIX, "invalid overestimation value");
const BAD_PROBABILITY: ReplyError = ReplyError::new(PREFIX, "invalid prob value");
const TOO_LARGE: ReplyError = ReplyError::new(PREFIX, "Insufficient memory to create the key");
const BAD_INCREMENT: ReplyError = ReplyError::new(PREFIX, "Cannot parse number");
const NEGATIVE_INCREMENT: ReplyError = ReplyError::new(PREFIX, "Number cannot be negative");
const BAD_NUMKEYS: ReplyError = ReplyError::new(PREFIX, "invalid numkeys");
const KEY_COUNT: ReplyError = ReplyError::new(PREFIX, "wrong number of keys");
const WEIGHT_COUNT: ReplyError = ReplyError::new(PREFIX, "wrong number of keys/weights");
const BAD_WEIGHT: ReplyError = ReplyError::new(PREFIX, "invalid weight value");
const SHAPES_DIFFER: ReplyError = ReplyError::new(PREFIX, "width/depth is not equal");
const MERGE_OVERFLOW: ReplyError = ReplyError::new(PREFIX, "MERGE overflow");

const fn write(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::Cms, handler).with(Flags::DENYOOM)
}

fn initbydim(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let width = integer_in(&args[2], 1..).ok_or(BAD_WIDTH)?;
    let depth = integer_in(&args[3], 1..=DEPTH_MAX).ok_or(BAD_DEPTH)?;
    create(cx, &args[1], Shape::new(width, depth).ok_or(TOO_LARGE)?, "cms.initbydim")?;
    reply.ok();
    Ok(())
}

fn initbyprob(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let fraction = |text| number::float(text).filter(|number| *number > 0.0 && *number < 1.0);
    let error = fraction(&args[2]).ok_or(BAD_ERROR)?;
    let probability = fraction(&args[3]).ok_or(BAD_PROBABILITY)?;
    create(cx, &args[1], CountMin::shape_for(error, probability).ok_or(TOO_LARGE)?, "cms.initbyprob")?;
    reply.ok();
    Ok(())
}

fn create(cx: &mut Context<'_>, key: &[u8], shape: Shape, event: &'static str) -> Outcome {
    if cx.peek(key).is_some() {
        return Err(EXISTS);
    }
    let _reserved = cx.memory().data(key, shape.bytes())?;
    cx.set(key, CountMin::new(shape), None);
    cx.notify(EventClass::Generic, event, key);
    Ok(())
}

fn incrby(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !args.len().is_multiple_of(2) {
        return Err(ReplyError::arity("cms.incrby"));
    }
    let key = &args[1];
    cx.peek_collection::<CountMin>(key)?.ok_or(NOT_FOUND)?;
    let parse = |text| u64::try_from(number::decimal(text).ok_or(BAD_INCREMENT)?).or(Err(NEGATIVE_INCREMENT));
    let increments = args.from(3).iter().step_by(2).map(parse).collect::<Result<Vec<_>, _>>()?;
    cx.change_present_collection(key, |sketch: &mut CountMin| {
        reply.array(increments.len());
        for (item, increment) in args.from(2).iter().step_by(2).zip(increments) {
            match sketch.add(item, increment) {
                u32::MAX => reply.error(PREFIX, "INCRBY overflow"),
                count => reply.integer(count.into()),
            }
        }
    })?;
    cx.changed(1);
    cx.notify(EventClass::Generic, "cms.incrby", key);
    Ok(())
}

fn query(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let sketch = cx.read_collection::<CountMin>(&args[1])?.ok_or(NOT_FOUND)?;
    let items = args.from(2);
    reply.array(items.len());
    items.iter().for_each(|item| reply.integer(sketch.count(item).into()));
    Ok(())
}

/// The weight of each distinct source. Repeating a key therefore costs no further pass over its counters.
fn source_weights(args: Args<'_>) -> Result<BTreeMap<&[u8], i64>, ReplyError> {
    let count: usize = integer_in(&args[2], 1..).ok_or(BAD_NUMKEYS)?;
    let rest = args.from(3);
    if rest.len() != count {
        if !rest.iter().any(|word| word.eq_ignore_ascii_case(b"WEIGHTS")) {
            return Err(KEY_COUNT);
        }
        if rest.len() - 1 != count.saturating_mul(2) || !Cursor::at(rest, count).word("WEIGHTS") {
            return Err(WEIGHT_COUNT);
        }
    }
    let mut weights = BTreeMap::new();
    for (at, key) in rest.first(count).iter().enumerate() {
        let weight = rest.get(count + 1 + at).map_or(Some(1), number::decimal).ok_or(BAD_WEIGHT)?;
        let sum = weights.entry(key).or_insert(0);
        *sum = weight.checked_add(*sum).ok_or(MERGE_OVERFLOW)?;
    }
    Ok(weights)
}

fn merge(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let destination = &args[1];
    let shape = cx.peek_collection::<CountMin>(destination)?.ok_or(NOT_FOUND)?.shape();
    let weights = source_weights(args)?;
    for key in weights.keys() {
        if cx.read_collection::<CountMin>(key)?.ok_or(NOT_FOUND)?.shape() != shape {
            return Err(SHAPES_DIFFER);
        }
    }
    let scratch = cx.memory().scratch(shape.bytes())?;
    let sources: Vec<_> =
        weights.iter().filter_map(|(key, weight)| Some((cx.seen_collection(key)?, *weight))).collect();
    let sum = CountMin::sum(shape, &sources).or(Err(MERGE_OVERFLOW))?;
    drop(scratch);
    cx.reserve_result(destination, shape.bytes())?;
    cx.change_present_collection(destination, |sketch: &mut CountMin| *sketch = sum)?;
    cx.changed(1);
    cx.notify(EventClass::Generic, "cms.merge", destination);
    reply.ok();
    Ok(())
}

fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let sketch = cx.read_collection::<CountMin>(&args[1])?.ok_or(NOT_FOUND)?;
    let shape = sketch.shape();
    let fields =
        [("width", shape.width() as u64), ("depth", shape.depth() as u64), ("count", sketch.total())];
    reply.map(fields.len());
    for (name, number) in fields {
        reply.simple(name);
        reply.integer(number.cast_signed());
    }
    Ok(())
}

#[cfg(test)]
mod tests;
