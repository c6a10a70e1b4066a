//! Commands that write and read whole strings.

pub(super) mod comparison;
pub(super) mod options;

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::value::string::StrRef;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::EventClass;
use crate::families::expiry::remove_deadline;
use crate::families::string::options::{Condition, Expiry, SetOptions};
use crate::spec::{Access, Flags, Group, Keys, Merge, Route, Spec, Tip, Ttl, Usage, bind, has_option};
use crate::{Context, Outcome, ReplyError, error, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("GET", 2, Group::String, get).with(Flags::FAST).on_replicas().usage(Usage::Get).doc(
        "1.0.0",
        "Returns the string value of a key.",
        "key",
        "O(1)",
    ),
    Spec::write("GETDEL", 2, Group::String, getdel).with(Flags::FAST).access(Access::POP)
        .usage(Usage::Delete).doc(
        "6.2.0",
        "Returns the string value of a key after deleting the key.",
        "key",
        "O(1)",
    ),
    Spec::write("GETEX", -2, Group::String, getex).with(Flags::FAST).propagate(propagate::deadlines)
        .usage(Usage::GetEx).doc(
        "6.2.0",
        "Returns the string value of a key after setting its expiration time.",
        "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
        "O(1)",
    ),
    Spec::read("GETPTTL", 2, Group::String, getpttl).with(Flags::FAST).on_replicas().doc(
        "7.2.0",
        "Returns the string value of a key and its TTL in milliseconds, in one lookup. A HyperCache \
         extension.",
        "key",
        "O(1)",
    ),
    Spec::write("GETSET", 3, Group::String, getset)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .usage(Usage::GetSet)
        .doc(
            "1.0.0",
            "Returns the previous string value of a key after setting it to a new value.",
            "key value",
            "O(1)",
        ),
    Spec::read("MGET", -2, Group::String, mget)
        .with(Flags::FAST)
        .keys(Keys::ALL)
        .route(Route::EachKey(Merge::ByKey))
        .on_replicas().tips(&[Tip::MultiShard]).usage(Usage::Get)
        .doc(
            "1.0.0",
            "Atomically returns the string values of one or more keys.",
            "key [key ...]",
            "O(N) where N is the number of keys",
        ),
    Spec::write("MSET", -3, Group::String, mset)
        .with(Flags::DENYOOM)
        .keys(Keys::PAIRS)
        .route(Route::EachKey(Merge::Alike)).access(Access::OVERWRITE)
        .tips(&[Tip::MultiShard, Tip::AllSucceeded]).usage(Usage::PutPairs).doc(
            "1.0.1",
            "Atomically sets the string values of one or more keys.",
            "key value [key value ...]",
            "O(N) where N is the number of keys",
        ),
    Spec::write("MSETNX", -3, Group::String, msetnx).with(Flags::DENYOOM).keys(Keys::PAIRS).access(Access::CREATE)
        .usage(Usage::ClaimPairs).doc(
        "1.0.1",
        "Atomically sets the string values of one or more keys, only if none of the keys exist.",
        "key value [key value ...]",
        "O(N) where N is the number of keys",
    ),
    Spec::write("PSETEX", 4, Group::String, bind!(set_expiring, Ttl::PX, "psetex")).with(Flags::DENYOOM)
        .access(Access::OVERWRITE).propagate(propagate::values).usage(Usage::PutFor(Ttl::PX)).doc(
        "2.6.0",
        "Sets the string value and the expiration time in milliseconds of a key.",
        "key milliseconds value",
        "O(1)",
    ),
    Spec::write("SET", -3, Group::String, set).with(Flags::DENYOOM)
        .access(Access::READ_UPDATE.or_less(access)).propagate(propagate::values).usage(Usage::Set).doc(
        "1.0.0",
        "Sets the string value of a key, ignoring its type.",
        "key value [NX | XX | IFEQ ifeq-value | IFNE ifne-value | IFDEQ digest | IFDNE digest] [GET] \
         [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
        "O(1)",
    ),
    Spec::write("SETEX", 4, Group::String, bind!(set_expiring, Ttl::EX, "setex")).with(Flags::DENYOOM)
        .access(Access::OVERWRITE).propagate(propagate::values).usage(Usage::PutFor(Ttl::EX)).doc(
        "2.0.0",
        "Sets the string value and the expiration time of a key.",
        "key seconds value",
        "O(1)",
    ),
    Spec::write("SETNX", 3, Group::String, setnx).with(Flags::DENYOOM.and(Flags::FAST)).access(Access::CREATE)
        .usage(Usage::Claim).doc(
        "1.0.0",
        "Sets the string value of a key only when the key doesn't exist.",
        "key value",
        "O(1)",
    ),
];

/// The key access of `SET`. Only the options are searched, because the value may look like an option.
fn access(args: Args<'_>) -> Access {
    match args.from(3) {
        options if has_option(options, &["GET"]) => Access::READ_UPDATE,
        options if has_option(options, &["IFEQ", "IFNE", "IFDEQ", "IFDNE"]) => Access::UPDATE,
        _ => Access::OVERWRITE,
    }
}

/// Writes a string, or null.
#[inline(always)]
pub(super) fn write_string(reply: &mut ReplyWriter, string: Option<StrRef<'_>>) {
    match string {
        Some(string) => reply.string(string),
        None => reply.null(),
    }
}

/// Replies with the value of a key that the command is about to change.
fn write_old(cx: &mut Context<'_>, key: &[u8], reply: &mut ReplyWriter) -> Outcome {
    let (memory, old) = (cx.memory(), cx.read_string(key)?);
    memory.reply(reply, |reply| write_string(reply, old))
}

fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(entry) = cx.read(&args[1]) else {
        reply.null();
        return Ok(());
    };
    match entry.fixed_text() {
        Some(text) => reply.bulk(text),
        None => reply.string(entry.value()?.as_str().ok_or(error::WRONG_TYPE)?),
    }
    Ok(())
}

/// Replies with the value and its TTL. As for `PTTL`, that is -1 without a TTL and -2 for a missing key.
fn getpttl(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let found = cx.read_string(&args[1])?;
    reply.array(2);
    write_string(reply, found);
    let missing = found.is_none();
    let now = cx.now();
    match cx.deadline(&args[1]) {
        Some(deadline) => reply.number(deadline.saturating_sub(now)),
        None => reply.integer(if missing { -2 } else { -1 }),
    }
    Ok(())
}

fn getdel(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_old(cx, &args[1], reply)?;
    cx.delete(&args[1]);
    Ok(())
}

fn getex(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (mut expiry, mut cursor) = (Expiry::Unspecified, Cursor::at(args, 2));
    while cursor.remaining() > 0 {
        if !expiry.other_option(&mut cursor, "PERSIST", Expiry::Never)? && !expiry.time_option(&mut cursor)? {
            return Err(error::SYNTAX);
        }
    }
    let key = &args[1];
    if cx.read_string(key)?.is_none() {
        reply.null();
        return Ok(());
    }
    let deadline = expiry.deadline(cx, "getex")?;
    if let Some(deadline) = deadline.filter(|deadline| *deadline > cx.now()) {
        cx.admit_deadline(key, deadline)?;
    }
    let (memory, value) = (cx.memory(), cx.peek_string(key)?);
    memory.reply(reply, |reply| write_string(reply, value))?;
    match deadline {
        Some(deadline) if deadline <= cx.now() => _ = cx.delete(key),
        Some(deadline) => {
            cx.set_deadline(key, Some(deadline));
            cx.notify(EventClass::Generic, "expire", key);
        }
        None if expiry == Expiry::Never => _ = remove_deadline(cx, key),
        None => {}
    }
    Ok(())
}

fn getset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    write_old(cx, &args[1], reply)?;
    write(cx, &args[1], StrRef::new(&args[2]), None);
    Ok(())
}

/// Sets `key` and emits the events.
fn write(cx: &mut Context<'_>, key: &[u8], value: StrRef<'_>, deadline: Option<UnixMillis>) {
    cx.set(key, value, deadline);
    cx.notify(EventClass::String, "set", key);
    if deadline.is_some() {
        cx.notify(EventClass::Generic, "expire", key);
    }
}

/// Deletes `key`, because the new value has expired already.
#[cold]
fn write_expired(cx: &mut Context<'_>, key: &[u8], value: StrRef<'_>, deadline: Option<UnixMillis>) {
    // In a session store the value is still written, because the deadline applies to the whole session.
    if cx.store().keyspace().by_session() {
        write(cx, key, value, deadline);
    } else {
        cx.delete(key);
    }
}

fn mget(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.array(args.len() - 1);
    for key in args.from(1).iter() {
        write_string(
            reply,
            cx.read(key).map(|entry| entry.value()).transpose()?.and_then(|value| value.as_str()),
        );
    }
    Ok(())
}

fn mset(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    set_all(cx, args, "mset")?;
    reply.ok();
    Ok(())
}

fn msetnx(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut keys = args.from(1).iter().step_by(2);
    let free = args.len().is_multiple_of(2) || !keys.any(|key| cx.peek(key).is_some());
    if free {
        set_all(cx, args, "msetnx")?;
    }
    reply.integer(free.into());
    Ok(())
}

fn set_all(cx: &mut Context<'_>, args: Args<'_>, command: &str) -> Outcome {
    if args.len().is_multiple_of(2) {
        return Err(ReplyError::arity(command));
    }
    for index in (1..args.len()).step_by(2) {
        write(cx, &args[index], StrRef::new(&args[index + 1]), None);
    }
    Ok(())
}

fn set(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, value) = (&args[1], StrRef::new(&args[2]));
    if args.len() == 3 {
        write(cx, key, value, None);
        reply.ok();
        return Ok(());
    }
    let options = SetOptions::parse(args)?;
    let deadline = options.expiry.deadline(cx, "set")?;
    if options.get {
        if matches!(options.condition, Condition::Value(..)) {
            // An invalid digest must fail before the reply starts.
            options.condition.holds(cx.peek(key))?;
        }
        write_old(cx, key, reply)?;
    }
    let found = cx.peek(key);
    let writes = options.condition.holds(found)?;
    let exists = found.is_some();
    if matches!(options.condition, Condition::Absent) {
        cx.note_lock(key, writes);
    }
    if writes && exists && options.expiry == Expiry::Keep {
        cx.set_keeping_deadline(key, value);
        cx.notify(EventClass::String, "set", key);
    } else if writes && deadline.is_some_and(|deadline| deadline < cx.now()) {
        write_expired(cx, key, value, deadline);
    } else if writes {
        write(cx, key, value, deadline);
    }
    match (options.get, writes) {
        (true, _) => {}
        (false, true) => reply.ok(),
        (false, false) => reply.null(),
    }
    Ok(())
}

fn set_expiring(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    unit: Ttl,
    command: &str,
) -> Outcome {
    let deadline = options::key_deadline(cx, &args[2], unit, command)?;
    write(cx, &args[1], StrRef::new(&args[3]), Some(deadline));
    reply.ok();
    Ok(())
}

fn setnx(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let free = cx.peek(&args[1]).is_none();
    cx.note_lock(&args[1], free);
    if free {
        write(cx, &args[1], StrRef::new(&args[2]), None);
    }
    reply.integer(free.into());
    Ok(())
}

#[cfg(test)]
mod model;
#[cfg(test)]
mod tests;
