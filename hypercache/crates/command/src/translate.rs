//! Translates the commands that Redis and Valkey write to an append-only file or send to a replica.
//!
//! The source propagates a command only if it had an effect, and reports each expiry as a deletion. The
//! translation relies on both. Commands and options that clients of this server cannot use become commands of
//! the table, or run in handlers that are not in the table.

mod dialect;
mod expiry;
mod json;
mod list;
mod search;
mod stream;
mod unsupported;

use std::ops::RangeInclusive;

pub use dialect::Dialect;
pub use expiry::Clock;
use hypercache_data::rdb::{Loss, payload};
use hypercache_data::value::limits::Limits;
use hypercache_resp::{Args, Cursor, OwnedArgs, Protocol, ReplyWriter};
pub use search::IndexChange;
pub use unsupported::filter_type;

use crate::args::integer;
use crate::spec::{Flags, Keys, Run};
use crate::table::table;
use crate::{Context, Outcome, ReplyError, error};

/// No translated command has a longer name.
const NAME_BYTES_MAX: usize = 32;

/// Applies a command with the result that it has on a source of this dialect.
pub type Emulation = fn(&mut Context<'_>, Args<'_>, Dialect) -> Outcome;

/// One step of applying a command.
#[derive(Debug, Clone)]
pub enum Action {
    /// Run the original command from the table.
    Original,
    /// Run this command from the table.
    Command(OwnedArgs),
    /// Run the original command in a handler that is not in the table, with the shards of these keys locked.
    Emulated(Emulation, Keys),
    /// The source has written a key of a type that HyperCache does not have.
    Unsupported {
        /// The key.
        key: Vec<u8>,
        /// The name of the type.
        type_name: String,
        /// Whether the command may have removed the last element, and with it the key.
        may_delete: bool,
    },
    /// Delete the keys of these hash slots from all databases.
    DeleteSlots(Vec<RangeInclusive<u16>>),
    /// Report that part of the command's effect cannot be represented.
    Loss(Loss),
    /// The source's search indexes have changed. They are reported, but not carried over.
    Indexes(IndexChange),
}

/// The steps of one command.
pub type Translation = Result<Vec<Action>, ReplyError>;

/// Translates a command. One that needs no translation, or is unknown, gives `Action::Original`.
///
/// # Errors
/// The arguments are malformed.
pub fn translate(args: Args<'_>, clock: Clock, dialect: Dialect) -> Translation {
    let name = args.get(0).filter(|name| name.len() <= NAME_BYTES_MAX).unwrap_or_default();
    let name = name.to_ascii_uppercase();
    match &name[..] {
        b"SET" if args.len() > 3 => expiry::set(args, clock),
        b"SETEX" | b"PSETEX" => expiry::setex(&name, args, clock),
        b"MSETEX" => expiry::msetex(args, clock),
        b"GETEX" => expiry::getex(args, clock),
        b"EXPIRE" | b"PEXPIRE" | b"EXPIREAT" | b"PEXPIREAT" => expiry::expire(&name, args, clock),
        b"HEXPIRE" | b"HPEXPIRE" | b"HEXPIREAT" | b"HPEXPIREAT" => expiry::hexpire(&name, args, clock),
        b"HSETEX" | b"HGETEX" => expiry::hsetex(&name, args, clock),
        b"RESTORE" | b"RESTORE-ASKING" => restore(args, clock),
        // With a condition it is propagated as `DEL`.
        b"DELEX" if args.len() == 2 => Ok(vec![command([b"DEL", &args[1]])]),
        // No key existed, or the command would not have been propagated. `MSET` can be split between nodes.
        b"MSETNX" => Ok(vec![command([&b"MSET"[..]].into_iter().chain(args.from(1).iter()))]),
        // Redis 6.2 negates this decrement with an overflow.
        b"DECRBY" if args.len() == 3 && integer(&args[2]) == Ok(i64::MIN) => {
            Ok(vec![command([b"INCRBY", &args[1], &args[2]])])
        }
        b"LSET" if args.len() == 4 => list::lset(args),
        b"LMOVEM" | b"BLMOVEM" if args.len() >= 5 => Ok(vec![Action::Emulated(list::lmovem, Keys::TWO)]),
        b"XCLAIM" | b"XGROUP" => Ok(vec![stream::group_command(&name, args, dialect)]),
        b"XADD" => stream::xadd(args),
        b"XTRIM" => stream::xtrim(args),
        b"TRIMSLOTS" => trim_slots(args),
        b"CLUSTER" => cluster(args),
        b"PING" | b"PUBLISH" | b"SPUBLISH" => Ok(Vec::new()),
        b"FLUSHALL" | b"FLUSHDB" => {
            Ok(vec![Action::Original, Action::Indexes(IndexChange::Flushed { is_all: name == b"FLUSHALL" })])
        }
        _ if let Some(name) = name.strip_prefix(b"FT.").or(name.strip_prefix(b"_FT.")) => {
            search::translate(name, args)
        }
        _ if name.starts_with(b"JSON.") => {
            let spec = table().resolve(args).spec;
            let is_write = spec.flags.has(Flags::WRITE) && args.len() > 1;
            Ok(vec![if is_write { Action::Emulated(json::apply, spec.keys) } else { Action::Original }])
        }
        _ => Ok(unsupported::translate(&name, args).unwrap_or_else(|| vec![Action::Original])),
    }
}

/// Translates a command of a script that the source has propagated as a call. Such a command may have had no effect,
/// and the script reads its reply, so only TTLs are translated. `None` if it runs as it is.
pub fn translate_in_script(args: Args<'_>, clock: Clock) -> Option<OwnedArgs> {
    let is_past = || args.get(2).is_some_and(|ttl| integer(ttl).is_ok_and(|ttl| ttl <= 0));
    match table().resolve(args).name.as_str() {
        "EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT" if is_past() => {
            Some(OwnedArgs::new([b"DEL", &args[1]]))
        }
        "SETEX" | "PSETEX" if is_past() => None,
        "SET" | "SETEX" | "PSETEX" | "GETEX" | "EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT"
        | "RESTORE" => match translate(args, clock, Dialect::Redis6).ok()?.into_iter().next()? {
            Action::Command(args) => Some(args),
            _ => None,
        },
        _ => None,
    }
}

/// Runs a command of the table as part of an emulation. The WAL and the replicas get it instead of the emulated one.
fn step<'a>(cx: &mut Context<'_>, parts: impl IntoIterator<Item = &'a [u8]>) -> Outcome {
    let args = OwnedArgs::new(parts);
    let (command, changes, kept) =
        (table().resolve(args.view()), cx.effects().changes, cx.replacement_count());
    let (Run::Data(handler), true) = (command.spec.run, command.spec.takes(args.view().len())) else {
        return Err(ReplyError::arity(&command.lower_name()));
    };
    handler(cx, args.view(), &mut ReplyWriter::new(Protocol::Resp3))?;
    if cx.effects().changes > changes && cx.replacement_count() == kept {
        cx.record_instead(cx.store().index(), args.view().iter());
    }
    Ok(())
}

fn command<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Action {
    Action::Command(OwnedArgs::new(parts))
}

/// Reads a count, and then that many groups of `width` arguments.
fn counted<'a>(args: Args<'a>, cursor: &mut Cursor<'a>, width: usize) -> Result<Args<'a>, ReplyError> {
    let count = usize::try_from(cursor.integer()?).ok().and_then(|count| count.checked_mul(width));
    let count = count.filter(|count| (1..=cursor.remaining()).contains(count)).ok_or(error::SYNTAX)?;
    let start = args.len() - cursor.remaining();
    *cursor = Cursor::at(args, start + count);
    Ok(args.from(start).first(count))
}

fn restore(args: Args<'_>, clock: Clock) -> Translation {
    let (Some(key), Some(ttl), Some(value)) = (args.get(1), args.get(2), args.get(3)) else {
        return Err(error::SYNTAX);
    };
    let options = args.from(4);
    let is_absolute = options.iter().any(|option| option.eq_ignore_ascii_case(b"ABSTTL"));
    let deadline = expiry::restore_deadline(ttl, is_absolute, clock)?;
    if let Some(type_name) = payload::unsupported_type(value) {
        let unsupported = Action::Unsupported { key: key.to_vec(), type_name, may_delete: false };
        let mut actions = vec![command([b"DEL", key]), unsupported];
        actions.extend(deadline.map(|deadline| command([b"PEXPIREAT", key, deadline.as_bytes()])));
        return Ok(actions);
    }
    let deadline = deadline.as_deref().unwrap_or("0").as_bytes();
    let restore = command([b"RESTORE", key, deadline, value, b"ABSTTL"].into_iter().chain(options.iter()));
    let losses = payload::losses(value, &Limits::DEFAULT).into_iter().map(Action::Loss);
    Ok(std::iter::once(restore).chain(losses).collect())
}

fn slot(cursor: &mut Cursor<'_>) -> Result<u16, ReplyError> {
    u16::try_from(cursor.integer()?).map_err(|_| error::SYNTAX)
}

/// Redis's `TRIMSLOTS RANGES count first last ...`.
fn trim_slots(args: Args<'_>) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    if !cursor.word("RANGES") {
        return Err(error::SYNTAX);
    }
    let mut bounds = Cursor::at(counted(args, &mut cursor, 2)?, 0);
    let mut ranges = Vec::new();
    while bounds.remaining() > 0 {
        ranges.push(slot(&mut bounds)?..=slot(&mut bounds)?);
    }
    Ok(vec![Action::DeleteSlots(ranges)])
}

/// Valkey's `CLUSTER FLUSHSLOT`, and the messages of its slot migration.
fn cluster(args: Args<'_>) -> Translation {
    let mut cursor = Cursor::at(args, 1);
    Ok(vec![if cursor.word("FLUSHSLOT") {
        let slot = slot(&mut cursor)?;
        Action::DeleteSlots(std::iter::once(slot..=slot).collect())
    } else if cursor.word("SYNCSLOTS") {
        Action::Loss(Loss::SlotImport)
    } else {
        Action::Original
    }])
}
