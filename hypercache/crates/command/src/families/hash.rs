//! Commands on hashes. Field TTLs are in `hash_expiry`.

use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::hash::{Hash, Pair};
use hypercache_resp::{Args, ReplyWriter};

use crate::families::element_scan;
use crate::spec::{Access, Flags, Group, Handler, Spec, Tip, Usage, bind};
use crate::{Context, Outcome, ReplyError, sampling};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("HDEL", -3, Group::Hash, hdel)
        .with(Flags::FAST)
        .access(Access::DELETE)
        .usage(Usage::Remove)
        .doc(
            "2.0.0",
            "Deletes one or more fields and their values from a hash. Deletes the hash if no fields remain.",
            "key field [field ...]",
            "O(N) where N is the number of fields to be removed",
        ),
    Spec::read("HEXISTS", 3, Group::Hash, hexists)
        .with(Flags::FAST)
        .access(Access::METADATA)
        .on_replicas()
        .usage(Usage::Check)
        .doc("2.0.0", "Determines whether a field exists in a hash.", "key field", "O(1)"),
    Spec::read("HGET", 3, Group::Hash, hget).with(Flags::FAST).on_replicas().usage(Usage::Get).doc(
        "2.0.0",
        "Returns the value of a field in a hash.",
        "key field",
        "O(1)",
    ),
    Spec::read("HGETALL", 2, Group::Hash, hgetall)
        .on_replicas()
        .tips(&[Tip::Unordered])
        .usage(Usage::Get)
        .doc(
            "2.0.0",
            "Returns all fields and values in a hash.",
            "key",
            "O(N) where N is the size of the hash",
        ),
    Spec::read("HKEYS", 2, Group::Hash, bind!(write_parts, |pair| pair.field))
        .with(Flags::SORTED)
        .on_replicas()
        .tips(&[Tip::Unordered])
        .doc("2.0.0", "Returns all fields in a hash.", "key", "O(N) where N is the size of the hash"),
    Spec::read("HLEN", 2, Group::Hash, hlen).with(Flags::FAST).access(Access::METADATA).on_replicas().doc(
        "2.0.0",
        "Returns the number of fields in a hash.",
        "key",
        "O(1)",
    ),
    Spec::read("HMGET", -3, Group::Hash, hmget).with(Flags::FAST).on_replicas().usage(Usage::Get).doc(
        "2.0.0",
        "Returns the values of all given fields in a hash.",
        "key field [field ...]",
        "O(N) where N is the number of fields being requested",
    ),
    setter("HMSET", -4, hmset).doc(
        "2.0.0",
        "Sets the values of multiple fields. Like HSET, but returns OK.",
        "key field value [field value ...]",
        "O(N) where N is the number of fields being set",
    ),
    Spec::read("HRANDFIELD", -2, Group::Hash, hrandfield).on_replicas().tips(&[Tip::Nondeterministic]).doc(
        "6.2.0",
        "Returns one or more random fields from a hash.",
        "key [count [WITHVALUES]]",
        "O(N) where N is the number of fields returned",
    ),
    Spec::read("HSCAN", -3, Group::Hash, hscan).tips(&[Tip::Nondeterministic]).doc(
        "2.8.0",
        "Iterates over fields and values of a hash.",
        "key cursor [MATCH pattern] [COUNT count] [NOVALUES]",
        "O(1) for every call, O(N) for a complete iteration",
    ),
    setter("HSET", -4, hset).doc(
        "2.0.0",
        "Creates or modifies the values of fields in a hash.",
        "key field value [field value ...]",
        "O(N) where N is the number of fields being set",
    ),
    Spec::write("HSETNX", 4, Group::Hash, hsetnx)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .access(Access::INSERT)
        .doc(
            "2.0.0",
            "Sets the value of a field in a hash only when the field doesn't exist.",
            "key field value",
            "O(1)",
        ),
    Spec::read("HSTRLEN", 3, Group::Hash, hstrlen)
        .with(Flags::FAST)
        .access(Access::METADATA)
        .on_replicas()
        .doc("3.2.0", "Returns the length of the value of a field.", "key field", "O(1)"),
    Spec::read("HVALS", 2, Group::Hash, bind!(write_parts, |pair| pair.value))
        .with(Flags::SORTED)
        .on_replicas()
        .tips(&[Tip::Unordered])
        .usage(Usage::Get)
        .doc("2.0.0", "Returns all values in a hash.", "key", "O(N) where N is the size of the hash"),
];

const fn setter(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::Hash, handler)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .access(Access::UPDATE)
        .usage(Usage::Put)
}

fn hdel(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.admit_field_removal(&args[1], args.from(2))?;
    reply.count(cx.change_fields("hdel", &args[1], args.from(2), Hash::remove)?.unwrap_or(0));
    Ok(())
}

fn hexists(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.integer(read_field(cx, args)?.is_some().into());
    Ok(())
}

fn hget(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.optional(read_field(cx, args)?, write_element);
    Ok(())
}

/// The value of the field that follows the key.
#[inline(always)]
fn read_field<'c>(cx: &'c mut Context<'_>, args: Args<'_>) -> Result<Option<Element<'c>>, ReplyError> {
    let now = cx.now();
    Ok(cx.read_collection::<Hash>(&args[1])?.and_then(|hash| hash.get_live(&args[2], now)))
}

fn hmget(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (now, hash) = (cx.now(), cx.read_collection::<Hash>(&args[1])?);
    reply.array(args.len() - 2);
    for field in args.from(2).iter() {
        reply.optional(hash.and_then(|hash| hash.get_live(field, now)), write_element);
    }
    Ok(())
}

fn hgetall(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (now, hash) = (cx.now(), cx.read_collection::<Hash>(&args[1])?);
    let (count, pairs) = hash.map(|hash| hash.live(now)).unzip();
    reply.map(count.unwrap_or(0));
    for pair in pairs.into_iter().flatten() {
        write_element(reply, pair.field);
        write_element(reply, pair.value);
    }
    Ok(())
}

fn write_parts(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    part: impl for<'p> Fn(Pair<'p>) -> Element<'p>,
) -> Outcome {
    let (now, hash) = (cx.now(), cx.read_collection::<Hash>(&args[1])?);
    let (count, pairs) = hash.map(|hash| hash.live(now)).unzip();
    reply.array(count.unwrap_or(0));
    pairs.into_iter().flatten().for_each(|pair| write_element(reply, part(pair)));
    Ok(())
}

fn hlen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(cx.read_collection(&args[1])?.map_or(0, Hash::len));
    Ok(())
}

fn hstrlen(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(read_field(cx, args)?.map_or(0, Element::text_len));
    Ok(())
}

fn hset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(write_fields(cx, args, "hset")?);
    Ok(())
}

fn hmset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_fields(cx, args, "hmset")?;
    reply.ok();
    Ok(())
}

/// Sets the fields and clears their TTLs. Returns the number of new fields.
fn write_fields(cx: &mut Context<'_>, args: Args<'_>, command: &str) -> Result<usize, ReplyError> {
    if !args.len().is_multiple_of(2) {
        return Err(ReplyError::arity(command));
    }
    let (limits, fields) = (cx.limits(), args.len() / 2 - 1);
    let added = cx.change_collection(&args[1], |hash: &mut Hash| {
        hash.expect(fields, &limits);
        let pairs = pairs(args.from(2));
        pairs.filter(|(field, value)| hash.set(Pair::new(field, value, None), &limits)).count()
    })?;
    cx.changed(fields);
    cx.notify_fields("hset", &args[1], (1..=fields).map(|number| &args[2 * number]));
    Ok(added)
}

/// Groups alternating arguments into pairs of field and value.
pub(super) fn pairs<'a>(args: Args<'a>) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone {
    args.iter().step_by(2).zip(args.iter().skip(1).step_by(2))
}

fn hsetnx(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, field, value) = (&args[1], &args[2], &args[3]);
    let free = cx.peek_collection(key)?.is_none_or(|hash: &Hash| hash.get(field).is_none());
    if free {
        let limits = cx.limits();
        cx.change_collection(key, |hash: &mut Hash| hash.set(Pair::new(field, value, None), &limits))?;
        cx.changed(1);
        cx.notify_fields("hset", key, [field]);
    }
    reply.integer(free.into());
    Ok(())
}

fn hrandfield(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    if args.len() == 2 {
        let len = cx.read_collection(key)?.map_or(0, Hash::len);
        let number = sampling::numbers(cx, len, -1).pop();
        let hash = cx.seen_collection::<Hash>(key);
        reply.optional(hash.zip(number).map(|(hash, number)| hash.nth(number).field), write_element);
        return Ok(());
    }
    let (count, with_values) = sampling::count_with_option(args, "WITHVALUES")?;
    let len = cx.read_collection(key)?.map_or(0, Hash::len);
    let _reserved = sampling::reserve(cx, len, count)?;
    let numbers = sampling::numbers(cx, len, count);
    let chosen = cx.seen_collection::<Hash>(key).map(|hash| hash.pick(&numbers)).unwrap_or_default();
    let flat = reply.protocol() == hypercache_resp::Protocol::Resp2;
    reply.array(chosen.len() * if with_values && flat { 2 } else { 1 });
    for pair in chosen {
        if with_values && !flat {
            reply.array(2);
        }
        write_element(reply, pair.field);
        if with_values {
            write_element(reply, pair.value);
        }
    }
    Ok(())
}

fn hscan(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let now = cx.now();
    element_scan::scan(cx, args, reply, Group::Hash, |hash: &Hash, from, count, page| {
        hash.scan(from, count, |pair| {
            if pair.is_live(now) {
                page.offer(pair.field, |found| write_element(found, pair.value));
            }
        })
    })
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
