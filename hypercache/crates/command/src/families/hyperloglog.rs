//! Commands on HyperLogLogs, which are stored as strings.

use hypercache_data::value::hyperloglog;
use hypercache_data::value::hyperloglog::{Encoding, Fault, Registers};
use hypercache_data::value::string::StrRef;
use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::spec::{Access, Flags, Group, Keys, Spec, Usage};
use crate::{Context, Outcome, ReplyError, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("PFADD", -2, Group::HyperLogLog, pfadd)
        .with(Flags::DENYOOM.and(Flags::FAST))
        .access(Access::INSERT)
        .usage(Usage::BlindCount)
        .doc(
            "2.8.9",
            "Adds elements to a HyperLogLog key. Creates the key if it doesn't exist.",
            "key [element [element ...]]",
            "O(1) for each element",
        ),
    Spec::read("PFCOUNT", -2, Group::HyperLogLog, pfcount)
        .with(Flags::MAY_REPLICATE)
        .keys(Keys::ALL)
        .access(Access::of(&["RW", "access"]))
        .doc(
            "2.8.9",
            "Returns the approximate cardinality of a HyperLogLog key, or of the union of several. The \
             result for a single key is cached.",
            "key [key ...]",
            "O(1) for a single key, O(N) with a large constant where N is the number of keys",
        ),
    Spec::write("PFDEBUG", 3, Group::HyperLogLog, pfdebug)
        .with(Flags::DENYOOM.and(Flags::ADMIN))
        .keys(Keys::SECOND)
        .access(Access::of(&["RW", "access"]))
        .propagate(propagate::values)
        .doc(
            "2.8.9",
            "Inspects a HyperLogLog key: GETREG returns its registers, DECODE its sparse runs and ENCODING \
             its encoding. TODENSE converts it to the dense encoding.",
            "subcommand key",
            "O(1)",
        ),
    Spec::write("PFMERGE", -2, Group::HyperLogLog, pfmerge)
        .with(Flags::DENYOOM)
        .keys(Keys::ALL)
        .access(Access::of(&["RW", "access", "insert"]).then(Access::READ))
        .doc(
            "2.8.9",
            "Merges HyperLogLog keys into a destination key, including the destination's existing value.",
            "destkey [sourcekey [sourcekey ...]]",
            "O(N) with a large constant where N is the number of keys",
        ),
    Spec::data("PFSELFTEST", 1, Group::HyperLogLog, pfselftest).with(Flags::ADMIN).doc(
        "2.8.9",
        "Runs a self-test of the HyperLogLog implementation.",
        "",
        "O(1)",
    ),
];

const FOREIGN: ReplyError = ReplyError::new("WRONGTYPE", "Key is not a valid HyperLogLog string value.");
const DAMAGED: ReplyError = ReplyError::new("INVALIDOBJ", "Corrupted HLL object detected");
const NO_KEY: ReplyError = ReplyError::err("The specified key does not exist");
const NOT_SPARSE: ReplyError = ReplyError::err("HLL encoding is not sparse");

impl From<Fault> for ReplyError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Foreign => FOREIGN,
            Fault::Damaged => DAMAGED,
        }
    }
}

/// Changes the HyperLogLog at `key` in place, creating it if necessary. The caller has validated the existing
/// value.
fn change<R>(
    cx: &mut Context<'_>,
    key: &[u8],
    change: impl FnOnce(&mut Vec<u8>) -> R,
) -> Result<R, ReplyError> {
    cx.change_string(key, |string| {
        let bytes = string.make_growing();
        if bytes.is_empty() {
            *bytes = hyperloglog::empty();
        }
        change(bytes)
    })
}

fn pfadd(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, elements, narrow) = (&args[1], args.from(2), cx.limits().hll_sparse_bytes);
    let was_accepted = cx.is_from_primary || cx.replays();
    let (is_new, lacking) = match cx.peek_string(key)?.map(StrRef::bytes) {
        None => (true, true),
        Some(bytes) => {
            match hyperloglog::check(&bytes) {
                Err(hyperloglog::Fault::Damaged) if was_accepted => return pfadd_to_damaged(cx, args, reply),
                checked => checked?,
            };
            (false, elements.iter().any(|element| hyperloglog::lacks(&bytes, element)))
        }
    };
    if lacking {
        let added = change(cx, key, |bytes| {
            let added = elements.iter().filter(|element| hyperloglog::add(bytes, element, narrow)).count();
            hyperloglog::forget_cached(bytes);
            added
        })?;
        // `change` has already counted one change.
        cx.changed(added + usize::from(is_new) - 1);
        cx.notify(EventClass::String, "pfadd", key);
    }
    reply.count(usize::from(lacking));
    Ok(())
}

/// A source does not validate the whole value, so it can propagate a `PFADD` to a damaged one.
fn pfadd_to_damaged(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    change(cx, &args[1], |bytes| {
        args.from(2).iter().for_each(|element| hyperloglog::add_to_damaged(bytes, element));
        hyperloglog::forget_cached(bytes);
    })?;
    // The value is recorded, so that no replay has to interpret the damage.
    cx.record_value(cx.store().index(), &args[1]);
    cx.notify(EventClass::String, "pfadd", &args[1]);
    reply.count(1);
    Ok(())
}

fn pfcount(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 2 {
        reply.count(merged(cx, args)?.0.cardinality() as usize);
        return Ok(());
    }
    let key = &args[1];
    let Some(string) = cx.read_string(key)? else {
        reply.count(0);
        return Ok(());
    };
    let bytes = string.bytes();
    hyperloglog::encoding(&bytes)?;
    let cardinality = match hyperloglog::cached(&bytes) {
        Some(cardinality) => cardinality,
        None => {
            let cardinality = Registers::of(&bytes)?.cardinality();
            change(cx, key, |bytes| hyperloglog::cache(bytes, cardinality))?;
            // Redis treats this as a change without an event.
            cx.signal(key);
            cardinality
        }
    };
    reply.count(cardinality as usize);
    Ok(())
}

/// The merged registers of all key arguments, and whether any of those keys uses the dense encoding.
fn merged(cx: &mut Context<'_>, args: Args<'_>) -> Result<(Registers, bool), ReplyError> {
    let (mut registers, mut dense) = (Registers::default(), false);
    for key in args.from(1).iter() {
        if let Some(string) = cx.read_string(key)? {
            let bytes = string.bytes();
            registers.merge(&bytes)?;
            dense |= hyperloglog::encoding(&bytes)? == Encoding::Dense;
        }
    }
    Ok((registers, dense))
}

fn pfmerge(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (key, narrow) = (&args[1], cx.limits().hll_sparse_bytes);
    let (registers, dense) = merged(cx, args)?;
    change(cx, key, |bytes| {
        if dense {
            hyperloglog::make_dense(bytes);
        }
        registers.store(bytes, narrow);
        hyperloglog::forget_cached(bytes);
    })?;
    cx.notify(EventClass::String, "pfadd", key);
    reply.ok();
    Ok(())
}

fn pfdebug(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (subcommand, key) = (&args[1], &args[2]);
    let bytes = cx.peek_string(key)?.ok_or(NO_KEY)?.bytes().into_owned();
    let encoding = hyperloglog::encoding(&bytes)?;
    let is = |name: &str| subcommand.eq_ignore_ascii_case(name.as_bytes());
    if is("GETREG") {
        let registers = Registers::of(&bytes)?;
        to_dense(cx, key, encoding)?;
        reply.array(hyperloglog::REGISTERS);
        registers.all().for_each(|rank| reply.count(usize::from(rank)));
    } else if is("DECODE") {
        reply.bulk(hyperloglog::format_runs(&bytes)?.ok_or(NOT_SPARSE)?);
    } else if is("ENCODING") {
        reply.simple(if encoding == Encoding::Dense { "dense" } else { "sparse" });
    } else if is("TODENSE") {
        hyperloglog::check(&bytes)?;
        to_dense(cx, key, encoding)?;
        reply.count(usize::from(encoding == Encoding::Sparse));
    } else {
        let subcommand = String::from_utf8_lossy(subcommand);
        return Err(ReplyError::text(format!("Unknown PFDEBUG subcommand '{subcommand}'")));
    }
    Ok(())
}

/// Converts a validated HyperLogLog to the dense encoding, if it is sparse.
fn to_dense(cx: &mut Context<'_>, key: &[u8], encoding: Encoding) -> Outcome {
    if encoding == Encoding::Sparse { change(cx, key, hyperloglog::make_dense) } else { Ok(()) }
}

fn pfselftest(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    hyperloglog::self_test(|| cx.random()).map_err(ReplyError::text)?;
    reply.ok();
    Ok(())
}

#[cfg(test)]
mod tests;
