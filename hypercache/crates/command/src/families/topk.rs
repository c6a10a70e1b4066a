//! Commands on top-k sketches, with the syntax and the replies of RedisBloom.

use hypercache_data::value::number;
use hypercache_data::value::sketch::grid::DEPTH_MAX;
use hypercache_data::value::sketch::top_k::{K_MAX, Shape, TopK};
use hypercache_resp::{Args, ReplyWriter};

use crate::args::integer_in;
use crate::context::EventClass;
use crate::spec::{Flags, Group, Handler, Spec};
use crate::{Context, Outcome, ReplyError};

const ADDING: &str = "O(n * (d + log(k))), where n is the number of items and d is the depth";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    write("TOPK.ADD", -3, add).doc(
        "2.0.0",
        "Adds items to a top-k sketch and returns the items that they expel from its list.",
        "key item [item ...]",
        ADDING,
    ),
    Spec::read("TOPK.COUNT", -3, Group::TopK, count).on_replicas().doc(
        "2.0.0",
        "Returns the estimated counts of items in a top-k sketch. The estimates can be too low.",
        "key item [item ...]",
        "O(n * d), where n is the number of items and d is the depth",
    ),
    write("TOPK.INCRBY", -4, incrby).doc(
        "2.0.0",
        "Increments items in a top-k sketch and returns the items that they expel from its list.",
        "key item increment [item increment ...]",
        ADDING,
    ),
    Spec::read("TOPK.INFO", 2, Group::TopK, info).with(Flags::FAST).on_replicas().doc(
        "2.0.0",
        "Returns the parameters of a top-k sketch.",
        "key",
        "O(1)",
    ),
    Spec::read("TOPK.LIST", -2, Group::TopK, list).on_replicas().doc(
        "2.0.0",
        "Returns the list of a top-k sketch, most frequent item first.",
        "key [WITHCOUNT]",
        "O(k * log(k))",
    ),
    Spec::read("TOPK.QUERY", -3, Group::TopK, query).on_replicas().doc(
        "2.0.0",
        "Determines whether each item is in the list of a top-k sketch.",
        "key item [item ...]",
        "O(n), where n is the number of items",
    ),
    write("TOPK.RESERVE", -3, reserve).with(Flags::FAST).doc(
        "2.0.0",
        "Creates a top-k sketch.",
        "key topk [row-width depth decay]",
        "O(k + w * d), where w is the width and d is the depth",
    ),
];

const DEFAULT_WIDTH: usize = 8;
const DEFAULT_DEPTH: usize = 7;
const DEFAULT_DECAY: f64 = 0.9;
const INCREMENT_MAX: u32 = 100_000;
/// The most bytes that RESP adds to a bulk string.
const FRAME_BYTES: usize = 16;

/// RedisBloom's errors have this prefix instead of an error code.
const PREFIX: &str = "TopK:";
const NOT_FOUND: ReplyError = ReplyError::new(PREFIX, "key does not exist");
const EXISTS: ReplyError = ReplyError::new(PREFIX, "key already exists");
const BAD_K: ReplyError = ReplyError::new(PREFIX, "invalid k");
const BAD_WIDTH: ReplyError = ReplyError::new(PREFIX, "invalid width");
const BAD_DEPTH: ReplyError = ReplyError::new(PREFIX, "invalid depth");
const BAD_DECAY: ReplyError = ReplyError::new(PREFIX, "invalid decay value. must be '<= 1' & '> 0'");
const BAD_INCREMENT: ReplyError = ReplyError::new(
    PREFIX,
    "increment must be an integer greater or equal to 0 and smaller or equal to 100,000",
);
const TOO_LARGE: ReplyError = ReplyError::err("Insufficient memory to create topk data structure");
const BAD_KEYWORD: ReplyError = ReplyError::new("WITHCOUNT", "keyword expected");

const fn write(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::TopK, handler).with(Flags::DENYOOM)
}

fn reserve(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !matches!(args.len(), 3 | 6) {
        return Err(ReplyError::arity("topk.reserve"));
    }
    let key = &args[1];
    if cx.peek(key).is_some() {
        return Err(EXISTS);
    }
    let k = integer_in(&args[2], 1..=K_MAX).ok_or(BAD_K)?;
    let (mut width, mut depth, mut decay) = (DEFAULT_WIDTH, DEFAULT_DEPTH, DEFAULT_DECAY);
    if args.len() > 3 {
        width = integer_in(&args[3], 1..).ok_or(BAD_WIDTH)?;
        depth = integer_in(&args[4], 1..=DEPTH_MAX).ok_or(BAD_DEPTH)?;
        decay = number::float(&args[5]).filter(|decay| TopK::is_valid_decay(*decay)).ok_or(BAD_DECAY)?;
    }
    let shape = Shape::new(width, depth).ok_or(TOO_LARGE)?;
    let _reserved = cx.memory().data(key, TopK::bytes_for(k, shape))?;
    cx.set(key, TopK::new(k, shape, decay), None);
    cx.notify(EventClass::Generic, "topk.reserve", key);
    reply.ok();
    Ok(())
}

fn add(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    add_all(cx, args, args.from(2).iter().map(|item| (item, 1)), "topk.add", reply)
}

fn incrby(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if !args.len().is_multiple_of(2) {
        return Err(ReplyError::arity("topk.incrby"));
    }
    let increments = args.from(3).iter().step_by(2).map(|text| integer_in(text, ..=INCREMENT_MAX));
    let increments = increments.collect::<Option<Vec<_>>>().ok_or(BAD_INCREMENT)?;
    add_all(cx, args, args.from(2).iter().step_by(2).zip(increments.iter().copied()), "topk.incrby", reply)
}

fn add_all<'a>(
    cx: &mut Context<'_>,
    args: Args<'_>,
    items: impl ExactSizeIterator<Item = (&'a [u8], u32)> + Clone,
    event: &'static str,
    reply: &mut ReplyWriter,
) -> Outcome {
    let key = &args[1];
    let sketch = cx.peek_collection::<TopK>(key)?.ok_or(NOT_FOUND)?;
    let len_max = TopK::item_len_max(sketch.k());
    if items.clone().any(|(item, _)| item.len() > len_max) {
        return Err(ReplyError::text(format!(
            "an item of this top-k sketch can have at most {len_max} bytes"
        )));
    }
    // An expelled item is either in the list now or among the arguments.
    let listed = sketch.item_bytes_max(items.len());
    cx.memory().reply_of(reply, listed + args.bytes() + items.len() * FRAME_BYTES)?;
    cx.change_present_collection(key, |sketch: &mut TopK| {
        reply.array(items.len());
        for (item, increment) in items {
            reply.optional(sketch.add(item, increment), ReplyWriter::bulk);
        }
    })?;
    cx.changed(1);
    cx.notify(EventClass::Generic, event, key);
    Ok(())
}

fn query(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let sketch = cx.read_collection::<TopK>(&args[1])?.ok_or(NOT_FOUND)?;
    let items = args.from(2);
    reply.array(items.len());
    items.iter().for_each(|item| reply.boolean(sketch.contains(item)));
    Ok(())
}

fn count(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let sketch = cx.read_collection::<TopK>(&args[1])?.ok_or(NOT_FOUND)?;
    let items = args.from(2);
    reply.array(items.len());
    items.iter().for_each(|item| reply.integer(sketch.count(item).into()));
    Ok(())
}

fn list(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let with_counts = match args.len() {
        2 => false,
        3 if args[2].eq_ignore_ascii_case(b"WITHCOUNT") => true,
        3 => return Err(BAD_KEYWORD),
        _ => return Err(ReplyError::arity("topk.list")),
    };
    let memory = cx.memory();
    let sketch = cx.read_collection::<TopK>(&args[1])?.ok_or(NOT_FOUND)?;
    // The list, and the buffer for sorting it.
    let _scratch = memory.scratch(2 * sketch.k() * size_of::<(&[u8], u32)>())?;
    let items = sketch.list();
    reply.array(if with_counts { 2 * items.len() } else { items.len() });
    for (item, count) in items {
        reply.bulk(item);
        if with_counts {
            reply.integer(count.into());
        }
    }
    Ok(())
}

fn info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let sketch = cx.read_collection::<TopK>(&args[1])?.ok_or(NOT_FOUND)?;
    let sizes = [("k", sketch.k()), ("width", sketch.shape().width()), ("depth", sketch.shape().depth())];
    reply.map(sizes.len() + 1);
    for (name, size) in sizes {
        reply.simple(name);
        reply.count(size);
    }
    reply.simple("decay");
    reply.double(sketch.decay());
    Ok(())
}

#[cfg(test)]
mod tests;
