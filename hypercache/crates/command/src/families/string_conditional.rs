//! Conditional deletes and multi-key writes of strings, and the digests that conditions compare.

use hypercache_data::value::number;
use hypercache_data::value::string::StrRef;
use hypercache_resp::{Args, Cursor, ReplyWriter, keyword};

use crate::context::EventClass;
use crate::families::hash::pairs;
use crate::families::string::comparison::{Comparison, digest_of};
use crate::families::string::options::{Condition, Expiry};
use crate::spec::{Access, Flags, Group, Keys, Merge, Route, Spec, Tip, Usage, has_option};
use crate::{Context, Outcome, ReplyError, error};

const LINEAR: &str = "O(N) where N is the length of the value";

/// The table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("DELEX", -2, Group::String, delex)
        .with(Flags::FAST)
        .access(Access::DELETE.or_less(delex_access))
        .usage(Usage::Delete)
        .doc(
            "8.4.0",
            "Deletes a key, optionally only if its string value or digest meets a condition.",
            "key [IFEQ ifeq-value | IFNE ifne-value | IFDEQ digest | IFDNE digest]",
            LINEAR,
        ),
    Spec::write("DELIFEQ", 3, Group::String, delifeq)
        .with(Flags::FAST)
        .access(Access::REMOVE)
        .usage(Usage::Delete)
        .doc("9.0.0", "Deletes a key if it has the given string value.", "key value", LINEAR),
    Spec::read("DIGEST", 2, Group::String, digest).with(Flags::FAST).on_replicas().doc(
        "8.4.0",
        "Returns the XXH3 hash of a string value as 16 hexadecimal digits.",
        "key",
        LINEAR,
    ),
    Spec::write("MSETEX", -4, Group::String, msetex)
        .with(Flags::DENYOOM)
        .keys(Keys::NumkeysPairs { at: 1 })
        .route(Route::EachKey(Merge::Alike))
        .access(Access::OVERWRITE)
        .tips(&[Tip::MultiShard, Tip::AllSucceeded])
        .usage(Usage::Put)
        .doc(
            "8.4.0",
            "Sets the string values of one or more keys, with a shared expiration time.",
            "numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | \
             EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
            "O(N) where N is the number of keys",
        ),
];

fn delex_access(args: Args<'_>) -> Access {
    if has_option(args.from(2), &["IFEQ", "IFNE", "IFDEQ", "IFDNE"]) {
        Access::DELETE
    } else {
        Access::REMOVE
    }
}

const NOT_A_STRING: ReplyError = ReplyError::err("Key should be of string type if conditions are specified");
const BAD_CONDITION: ReplyError = ReplyError::err("Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
const BAD_KEY_COUNT: ReplyError = ReplyError::err("invalid numkeys value");
const TOO_FEW_PAIRS: ReplyError = ReplyError::err("wrong number of key-value pairs");

fn delex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let holds = match args.len() {
        2 => true,
        4 => match cx.read(&args[1]) {
            Some(entry) => {
                let value = entry.value()?.as_str().ok_or(NOT_A_STRING)?;
                keyword(&args[2], Comparison::OPTIONS).ok_or(BAD_CONDITION)?.holds(value, &args[3])?
            }
            None => false,
        },
        _ => return Err(ReplyError::arity("delex")),
    };
    delete_if(cx, &args[1], holds, reply)
}

fn delifeq(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let holds = Condition::Value(Comparison::Equal, &args[2]).holds(cx.peek(&args[1]))?;
    delete_if(cx, &args[1], holds, reply)
}

fn delete_if(cx: &mut Context<'_>, key: &[u8], holds: bool, reply: &mut ReplyWriter) -> Outcome {
    reply.integer((holds && cx.delete(key)).into());
    Ok(())
}

fn digest(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.optional(cx.read_string(&args[1])?, |reply, value| reply.bulk(digest_of(value)));
    Ok(())
}

fn msetex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let count = number::decimal(&args[1]).filter(|count| (1..=i32::MAX.into()).contains(count));
    let end = 2 + 2 * count.ok_or(BAD_KEY_COUNT)? as usize;
    if end > args.len() {
        return Err(TOO_FEW_PAIRS);
    }
    let (mut cursor, mut condition, mut expiry) =
        (Cursor::at(args, end), Condition::Always, Expiry::Unspecified);
    while cursor.remaining() > 0 {
        if !expiry.time_option(&mut cursor)?
            && !condition.existence_option(&mut cursor)?
            && !expiry.other_option(&mut cursor, "KEEPTTL", Expiry::Keep)?
        {
            return Err(error::SYNTAX);
        }
    }
    let deadline = expiry.deadline(cx, "msetex")?;
    let pairs = pairs(args.first(end).from(2));
    if condition != Condition::Always {
        for (key, _) in pairs.clone() {
            if !condition.holds(cx.peek(key))? {
                reply.integer(0);
                return Ok(());
            }
        }
    }
    for (key, value) in pairs {
        if expiry == Expiry::Keep && cx.peek(key).is_some() {
            cx.set_keeping_deadline(key, StrRef::new(value));
        } else {
            cx.set(key, StrRef::new(value), deadline);
        }
        // Redis emits these in the opposite order to `SET`.
        if deadline.is_some() {
            cx.notify(EventClass::Generic, "expire", key);
        }
        cx.notify(EventClass::String, "set", key);
    }
    reply.integer(1);
    Ok(())
}

#[cfg(test)]
mod tests;
