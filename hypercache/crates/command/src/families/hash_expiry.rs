//! Commands on the TTLs of hash fields.

mod options;

use hypercache_data::value::element::{Element, write_element};
use hypercache_data::value::hash::{Hash, Pair};
use hypercache_resp::{Args, ReplyWriter};

use crate::families::hash::pairs;
use crate::families::hash_expiry::options::{
    Expiry, SetOptions, field_deadline, named_fields, parse_hexpire,
};
use crate::spec::{Access, Flags, Group, Handler, Spec, Tip, Ttl, Usage, bind};
use crate::{Context, Outcome, ReplyError, error, propagate};

const N_FIELDS: &str = "O(N) where N is the number of specified fields";

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    setter("HEXPIRE", -6, bind!(set_deadlines, Ttl::EX, "hexpire")).access(Access::UPDATE).doc(
        "7.4.0",
        "Sets the expiration time of fields of a hash in seconds.",
        "key seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HEXPIREAT", -6, bind!(set_deadlines, Ttl::EXAT, "hexpireat")).access(Access::UPDATE).doc(
        "7.4.0",
        "Sets the expiration time of fields of a hash to a Unix timestamp.",
        "key unix-time-seconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    getter("HEXPIRETIME", bind!(reply_deadlines, Ttl::EXAT)).doc(
        "7.4.0",
        "Returns the expiration time of fields of a hash as a Unix timestamp.",
        "key FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HGETDEL", -5, hgetdel).access(Access::POP).doc(
        "8.0.0",
        "Returns the values of fields and deletes them from the hash.",
        "key FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HGETEX", -5, hgetex).doc(
        "8.0.0",
        "Returns the values of fields of a hash and sets or removes their expiration time.",
        "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] FIELDS \
         numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HPERSIST", -5, hpersist).access(Access::UPDATE).doc(
        "7.4.0",
        "Removes the expiration time of fields of a hash.",
        "key FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HPEXPIRE", -6, bind!(set_deadlines, Ttl::PX, "hpexpire")).access(Access::UPDATE).doc(
        "7.4.0",
        "Sets the expiration time of fields of a hash in milliseconds.",
        "key milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HPEXPIREAT", -6, bind!(set_deadlines, Ttl::PXAT, "hpexpireat")).access(Access::UPDATE).doc(
        "7.4.0",
        "Sets the expiration time of fields of a hash to a Unix milliseconds timestamp.",
        "key unix-time-milliseconds [NX | XX | GT | LT] FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    getter("HPEXPIRETIME", bind!(reply_deadlines, Ttl::PXAT)).doc(
        "7.4.0",
        "Returns the expiration time of fields of a hash as a Unix milliseconds timestamp.",
        "key FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    getter("HPTTL", bind!(reply_deadlines, Ttl::PX)).tips(&[Tip::Nondeterministic]).doc(
        "7.4.0",
        "Returns the expiration time in milliseconds of fields of a hash.",
        "key FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
    setter("HSETEX", -6, hsetex).with(Flags::DENYOOM).access(Access::UPDATE).propagate(propagate::fields::<2>)
        .usage(Usage::Put).doc(
        "8.0.0",
        "Sets the values of fields of a hash and their expiration time.",
        "key [NX | XX] [FNX | FXX] \
         [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL] \
         FIELDS numfields field value [field value ...]",
        N_FIELDS,
    ),
    getter("HTTL", bind!(reply_deadlines, Ttl::EX)).tips(&[Tip::Nondeterministic]).doc(
        "7.4.0",
        "Returns the expiration time in seconds of fields of a hash.",
        "key FIELDS numfields field [field ...]",
        N_FIELDS,
    ),
];

/// The reply for a field that does not exist.
const NO_FIELD: i64 = -2;
/// The reply for a field that has no deadline.
const NO_DEADLINE: i64 = -1;
/// The reply for a field that does not meet the condition.
const REFUSED: i64 = 0;
/// The reply for a field whose deadline was set or removed.
const DONE: i64 = 1;
/// The reply for a field that was deleted, because its new deadline has already passed.
const DELETED: i64 = 2;

const fn setter(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::Hash, handler).with(Flags::FAST).propagate(propagate::fields::<1>)
}

const fn getter(name: &'static str, handler: Handler) -> Spec {
    Spec::read(name, -5, Group::Hash, handler).with(Flags::FAST).on_replicas()
}

fn set_deadlines(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    unit: Ttl,
    command: &str,
) -> Outcome {
    cx.peek_collection::<Hash>(&args[1])?;
    let deadline = field_deadline(cx, &args[2], unit, command)?;
    let (condition, fields) = parse_hexpire(args)?;
    let now = cx.now();
    let event = if deadline <= now { "hdel" } else { "hexpire" };
    if deadline <= now {
        cx.admit_field_removal(&args[1], fields)?;
    }
    let may_be_first =
        deadline > now && condition.is_none_or(|condition| condition.holds(None, deadline.cast_signed()));
    let _reserved = cx.admit_field_deadlines(&args[1], fields, may_be_first)?;
    each_field(cx, &args[1], fields, reply, event, |hash, field| {
        let Some(pair) = hash.pair(field) else { return NO_FIELD };
        if condition.is_some_and(|condition| !condition.holds(pair.deadline, deadline.cast_signed())) {
            REFUSED
        } else if deadline <= now {
            hash.remove(field);
            DELETED
        } else {
            hash.set_deadline(field, Some(deadline));
            DONE
        }
    })
}

fn hpersist(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.peek_collection::<Hash>(&args[1])?;
    let fields = named_fields(args)?;
    each_field(cx, &args[1], fields, reply, "hpersist", |hash, field| {
        match hash.pair(field).map(|pair| pair.deadline) {
            None => NO_FIELD,
            Some(None) => NO_DEADLINE,
            Some(Some(_)) => {
                hash.set_deadline(field, None);
                DONE
            }
        }
    })
}

/// Replies with the result of `change` for each field. A positive result is a change. The caller has checked
/// the key's type.
fn each_field(
    cx: &mut Context<'_>,
    key: &[u8],
    fields: Args<'_>,
    reply: &mut ReplyWriter,
    event: &'static str,
    change: impl Fn(&mut Hash, &[u8]) -> i64,
) -> Outcome {
    reply.array(fields.len());
    let changed = cx.change_fields(event, key, fields, |hash, field| {
        let answer = change(hash, field);
        reply.integer(answer);
        answer > 0
    })?;
    if changed.is_none() {
        (0..fields.len()).for_each(|_| reply.integer(NO_FIELD));
    }
    Ok(())
}

fn reply_deadlines(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, unit: Ttl) -> Outcome {
    let (now, base) = (cx.now(), unit.base(cx.now()));
    let hash: Option<&Hash> = cx.read_collection(&args[1])?;
    let fields = named_fields(args)?;
    let hash = hash.map(|hash| hash.for_lookups(fields.len()));
    reply.array(fields.len());
    for field in fields.iter() {
        let pair = hash.as_ref().and_then(|hash| hash.pair(field)).filter(|pair| pair.is_live(now));
        reply.integer(match pair.map(|pair| pair.deadline) {
            None => NO_FIELD,
            Some(None) => NO_DEADLINE,
            Some(Some(deadline)) => deadline.saturating_sub(base).div_ceil(unit.unit_ms).cast_signed(),
        });
    }
    Ok(())
}

/// Reads a hash for a command that may change it. Redis emits no `keymiss` event for such commands.
fn read_hash<'c>(cx: &'c mut Context<'_>, key: &[u8]) -> Result<Option<&'c Hash>, ReplyError> {
    cx.read_quietly(key).map(|entry| entry.value()?.as_hash().ok_or(error::WRONG_TYPE)).transpose()
}

fn hgetdel(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    read_hash(cx, &args[1])?;
    take_fields(cx, &args[1], named_fields(args)?, reply)
}

/// Replies with the values of fields and deletes them. The command has read the key.
fn take_fields(cx: &mut Context<'_>, key: &[u8], fields: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(hash) = cx.seen_collection::<Hash>(key) else {
        write_nulls(reply, fields.len());
        return Ok(());
    };
    cx.admit_field_removal(key, fields)?;
    let hash = hash.for_lookups(fields.len());
    cx.memory()
        .reply_of(reply, fields.iter().filter_map(|field| hash.get(field)).map(Element::text_len).sum())?;
    reply.array(fields.len());
    // One at a time, so a field that is named twice is missing the second time.
    cx.change_fields("hdel", key, fields, |hash, field| {
        reply.optional(hash.get(field), write_element);
        hash.remove(field)
    })?;
    Ok(())
}

fn write_nulls(reply: &mut ReplyWriter, count: usize) {
    reply.array(count);
    (0..count).for_each(|_| reply.null());
}

fn hgetex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, now, memory) = (&args[1], cx.now(), cx.memory());
    // A wrong type is reported before invalid options.
    let options = Expiry::parse_hgetex(cx, args);
    let hash = read_hash(cx, key)?;
    let (expiry, fields) = options?;
    let Some(hash) = hash else {
        write_nulls(reply, fields.len());
        return Ok(());
    };
    if expiry.has_passed(now) {
        return take_fields(cx, key, fields, reply);
    }
    let hash = hash.for_lookups(fields.len());
    reply.array(fields.len());
    memory.reply(reply, |reply| {
        fields.iter().for_each(|field| reply.optional(hash.get(field), write_element))
    })?;
    let (event, deadline) = match expiry {
        Expiry::At(deadline) => ("hexpire", Some(deadline)),
        Expiry::Never => ("hpersist", None),
        Expiry::Unspecified | Expiry::Keep => return Ok(()),
    };
    let _reserved = cx.admit_field_deadlines(key, fields, deadline.is_some())?;
    cx.change_fields(event, key, fields, |hash, field| {
        hash.pair(field).is_some_and(|pair| deadline.or(pair.deadline).is_some())
            && hash.set_deadline(field, deadline)
    })?;
    Ok(())
}

fn hsetex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let SetOptions { expiry, key_exists, fields_exist, rest } = SetOptions::parse(cx, args)?;
    let (key, limits, has_passed) = (&args[1], cx.limits(), expiry.has_passed(cx.now()));
    let hash: Option<&Hash> = cx.peek_collection(key)?;
    let fields = || rest.iter().step_by(2);
    let has = |field| hash.is_some_and(|hash| hash.get(field).is_some());
    if key_exists.is_some_and(|wanted| hash.is_some() != wanted)
        || fields_exist.is_some_and(|wanted| fields().any(|field| has(field) != wanted))
    {
        reply.integer(0);
        return Ok(());
    }
    cx.change_collection(key, |hash: &mut Hash| {
        hash.expect(rest.len() / 2, &limits);
        for (field, value) in pairs(rest) {
            let deadline = match expiry {
                Expiry::At(deadline) if !has_passed => Some(deadline),
                Expiry::Keep => hash.pair(field).and_then(|pair| pair.deadline),
                Expiry::At(_) | Expiry::Unspecified | Expiry::Never => None,
            };
            hash.set(Pair::new(field, value, deadline), &limits);
        }
    })?;
    cx.changed(rest.len() / 2);
    cx.notify_fields("hset", key, fields());
    if has_passed {
        cx.change_present_collection(key, |hash: &mut Hash| {
            for field in fields() {
                hash.remove(field);
            }
        })?;
        cx.notify_fields("hdel", key, fields());
    } else if matches!(expiry, Expiry::At(_)) {
        cx.notify_fields("hexpire", key, fields());
    }
    reply.integer(1);
    Ok(())
}

#[cfg(test)]
mod tests;
