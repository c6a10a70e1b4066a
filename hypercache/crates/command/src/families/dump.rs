//! `DUMP` and `RESTORE`.

mod part;

use hypercache_data::rdb::payload::Refused;
use hypercache_data::rdb::{footprint, payload};
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::args::integer;
use crate::context::EventClass;
use crate::spec::{Access, Flags, Group, Spec, Tip};
use crate::{Context, Outcome, ReplyError, error, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("DUMP", 2, Group::Generic, dump).with(Flags::WALKS).tips(&[Tip::Nondeterministic]).doc(
        "2.6.0",
        "Returns a serialized representation of the value stored at a key, in the Redis format.",
        "key",
        "O(N) where N is the size of the value",
    ),
    Spec::write("RESTORE", -4, Group::Generic, restore)
        .with(Flags::DENYOOM.and(Flags::RELOADS).and(Flags::BUILDS_VALUE).and(Flags::WALKS))
        .dangerous()
        .access(Access::OVERWRITE)
        .propagate(propagate::restored)
        .doc(
            "2.6.0",
            "Creates a key from a value serialized by DUMP in HyperCache or Redis.",
            "key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]",
            "O(N*log(N)) where N is the size of the value",
        ),
];

const BUSY_KEY: ReplyError = ReplyError::new("BUSYKEY", "Target key name already exists.");
const WRONG_CHECKSUM: ReplyError = ReplyError::err("DUMP payload version or checksum are wrong");
const BAD_FORMAT: ReplyError = ReplyError::err("Bad data format");
const NO_TTL: ReplyError = ReplyError::err("Invalid TTL value, must be >= 0");
const NO_IDLE_TIME: ReplyError = ReplyError::err("Invalid IDLETIME value, must be >= 0");
const NO_FREQUENCY: ReplyError = ReplyError::err("Invalid FREQ value, must be >= 0 and <= 255");

/// The options of `RESTORE`.
#[derive(Debug, Default)]
struct Options {
    replaces: bool,
    absolute: bool,
    idle_seconds: Option<u64>,
    frequency: Option<u8>,
}

impl Options {
    fn parse(args: Args<'_>) -> Result<Self, ReplyError> {
        let mut options = Self::default();
        let mut cursor = Cursor::at(args, 4);
        while cursor.remaining() > 0 {
            if cursor.word("REPLACE") {
                options.replaces = true;
            } else if cursor.word("ABSTTL") {
                options.absolute = true;
            } else if cursor.remaining() > 1 && options.frequency.is_none() && cursor.word("IDLETIME") {
                let seconds = u64::try_from(cursor.integer()?);
                options.idle_seconds = Some(seconds.map_err(|_| NO_IDLE_TIME)?);
            } else if cursor.remaining() > 1 && options.idle_seconds.is_none() && cursor.word("FREQ") {
                let frequency = u8::try_from(cursor.integer()?);
                options.frequency = Some(frequency.map_err(|_| NO_FREQUENCY)?);
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(options)
    }
}

fn dump(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let memory = cx.memory();
    match cx.read(&args[1]) {
        Some(entry) => {
            // The payload, and a copy while it grows or is compressed.
            let reserved = memory.scratch(2 * entry.unpacked_bytes())?;
            let payload = payload::of_value(entry.value()?);
            drop(reserved);
            reply.bulk(payload);
        }
        None => reply.null(),
    }
    Ok(())
}

fn restore(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let options = Options::parse(args)?;
    let key = &args[1];
    if !options.replaces && cx.peek(key).is_some() {
        return Err(BUSY_KEY);
    }
    let ttl = u64::try_from(integer(&args[2])?).map_err(|_| NO_TTL)?;
    if hypercache_data::rdb::part::is_part(&args[3]) {
        return part::restore(cx, key, &args[3], ttl, &options).map(|()| reply.ok());
    }
    let limits = cx.limits();
    // The engine has reserved as much as the request itself takes.
    let _reserved = cx.memory().data(key, footprint::of_payload(&args[3]).saturating_sub(args[3].len()))?;
    let value = payload::value_of(&args[3], &limits).map_err(refusal)?;
    let base = if options.absolute { 0 } else { cx.now() };
    let deadline = (ttl > 0).then(|| base.saturating_add(ttl).min(i64::MAX.unsigned_abs()));
    if deadline.is_some_and(|deadline| deadline <= cx.now()) {
        cx.delete(key);
    } else {
        cx.recreate(cx.store().index(), key, value, deadline);
        // As in Redis, a store tracks either the access frequency or the idle time, never both.
        if let (Some(frequency), Some(_)) = (options.frequency, cx.frequency(key)) {
            cx.raise_frequency(key, frequency);
        } else if let (Some(seconds), None) = (options.idle_seconds, cx.frequency(key)) {
            cx.set_idle(key, seconds);
        }
        cx.notify(EventClass::Generic, "restore", key);
    }
    reply.ok();
    Ok(())
}

fn refusal(refused: Refused) -> ReplyError {
    match refused {
        Refused::VersionOrChecksum => WRONG_CHECKSUM,
        Refused::Malformed(
            fault @ (payload::UNSUPPORTED_ARRAY
            | payload::UNSUPPORTED_PATH_HASH
            | payload::UNSUPPORTED_METADATA),
        ) => ReplyError::err(fault.0),
        Refused::Type(_) => ReplyError::text(refused.to_string()),
        Refused::Malformed(_) => BAD_FORMAT,
    }
}

#[cfg(test)]
mod tests;
