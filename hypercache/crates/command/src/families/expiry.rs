//! Commands on key TTLs.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_resp::{Args, ReplyWriter, keyword};

use crate::args::integer;
use crate::context::EventClass;
use crate::spec::{Access, Flags, Group, Handler, ReadKind, Spec, Tip, Ttl, Usage, bind, has_option};
use crate::{Context, Outcome, ReplyError, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    expirer("EXPIRE", Ttl::EX, bind!(set_deadline, Ttl::EX, "expire")).doc(
        "1.0.0",
        "Sets the expiration time of a key in seconds.",
        "key seconds [NX | XX | GT | LT]",
        "O(1)",
    ),
    expirer("EXPIREAT", Ttl::EXAT, bind!(set_deadline, Ttl::EXAT, "expireat")).doc(
        "1.2.0",
        "Sets the expiration time of a key to a Unix timestamp.",
        "key unix-time-seconds [NX | XX | GT | LT]",
        "O(1)",
    ),
    getter("EXPIRETIME", bind!(reply_deadline, Ttl::EXAT)).doc(
        "7.0.0",
        "Returns the expiration time of a key as a Unix timestamp.",
        "key",
        "O(1)",
    ),
    setter("PERSIST", 2, persist).doc("2.2.0", "Removes the expiration time of a key.", "key", "O(1)"),
    expirer("PEXPIRE", Ttl::PX, bind!(set_deadline, Ttl::PX, "pexpire")).doc(
        "2.6.0",
        "Sets the expiration time of a key in milliseconds.",
        "key milliseconds [NX | XX | GT | LT]",
        "O(1)",
    ),
    expirer("PEXPIREAT", Ttl::PXAT, bind!(set_deadline, Ttl::PXAT, "pexpireat")).doc(
        "2.6.0",
        "Sets the expiration time of a key to a Unix milliseconds timestamp.",
        "key unix-time-milliseconds [NX | XX | GT | LT]",
        "O(1)",
    ),
    getter("PEXPIRETIME", bind!(reply_deadline, Ttl::PXAT)).doc(
        "7.0.0",
        "Returns the expiration time of a key as a Unix milliseconds timestamp.",
        "key",
        "O(1)",
    ),
    getter("PTTL", bind!(reply_deadline, Ttl::PX)).tips(&[Tip::Nondeterministic]).doc(
        "2.6.0",
        "Returns the expiration time in milliseconds of a key.",
        "key",
        "O(1)",
    ),
    getter("TTL", bind!(reply_deadline, Ttl::EX)).tips(&[Tip::Nondeterministic]).doc(
        "1.0.0",
        "Returns the expiration time in seconds of a key.",
        "key",
        "O(1)",
    ),
];

const fn setter(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::Generic, handler)
        .with(Flags::FAST)
        .access(Access::UPDATE)
        .propagate(propagate::deadlines)
}

const fn expirer(name: &'static str, unit: Ttl, handler: Handler) -> Spec {
    setter(name, -3, handler).usage(Usage::Expire(unit)).with(Flags::KEEPS_TTL)
}

const fn getter(name: &'static str, handler: Handler) -> Spec {
    Spec::read(name, 2, Group::Generic, handler).with(Flags::FAST).read_kind(ReadKind::Inspection)
}

/// `NX`, `XX`, `GT` or `LT`: a condition for setting the deadline of a key or a field.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Condition {
    Without,
    With,
    Later,
    Earlier,
}

impl Condition {
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        keyword(word, [("NX", Self::Without), ("XX", Self::With), ("GT", Self::Later), ("LT", Self::Earlier)])
    }

    /// Whether `new` may replace `old`. No deadline counts as infinitely late.
    pub(super) fn holds(self, old: Option<UnixMillis>, new: i64) -> bool {
        match self {
            Self::Without => old.is_none(),
            Self::With => old.is_some(),
            Self::Later => old.is_some_and(|old| new > old.cast_signed()),
            Self::Earlier => old.is_none_or(|old| new < old.cast_signed()),
        }
    }
}

/// Validates the conditions of `EXPIRE` and its variants.
fn check_conditions(words: Args<'_>) -> Outcome {
    if let Some(word) = words.iter().find(|word| Condition::parse(word).is_none()) {
        return Err(ReplyError::text(format!("Unsupported option {}", String::from_utf8_lossy(word))));
    }
    if has_option(words, &["NX"]) && has_option(words, &["XX", "GT", "LT"]) {
        return Err(ReplyError::err("NX and XX, GT or LT options at the same time are not compatible"));
    }
    if has_option(words, &["GT"]) && has_option(words, &["LT"]) {
        return Err(ReplyError::err("GT and LT options at the same time are not compatible"));
    }
    Ok(())
}

fn set_deadline(
    cx: &mut Context<'_>,
    args: Args<'_>,
    reply: &mut ReplyWriter,
    unit: Ttl,
    command: &str,
) -> Outcome {
    let conditions = args.from(3);
    if !conditions.is_empty() {
        check_conditions(conditions)?;
    }
    let (key, amount) = (&args[1], integer(&args[2])?);
    let deadline = unit.deadline(amount, cx.now()).ok_or_else(|| ReplyError::invalid_expire(command))?;
    let allowed = cx.peek(key).is_some()
        && conditions.iter().filter_map(Condition::parse).all(|it| it.holds(cx.deadline(key), deadline));
    if allowed {
        match u64::try_from(deadline) {
            Ok(deadline) if deadline > cx.now() => {
                cx.admit_deadline(key, deadline)?;
                cx.set_deadline(key, Some(deadline));
                cx.notify(EventClass::Generic, "expire", key);
            }
            _ => _ = cx.delete(key),
        }
    }
    reply.integer(allowed.into());
    Ok(())
}

fn persist(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.integer((cx.peek(&args[1]).is_some() && remove_deadline(cx, &args[1])).into());
    Ok(())
}

/// Removes the deadline of an existing key, and emits the event. Returns whether it had one.
pub(super) fn remove_deadline(cx: &mut Context<'_>, key: &[u8]) -> bool {
    let expires = cx.deadline(key).is_some();
    if expires {
        cx.set_deadline(key, None);
        cx.notify(EventClass::Generic, "persist", key);
    }
    expires
}

/// Replies with the key's deadline, rounded to `unit`, -1 if it has none, or -2 if the key does not exist.
fn reply_deadline(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter, unit: Ttl) -> Outcome {
    let found = cx.inspect(&args[1]).is_some();
    // An expired key counts as missing, although a replica of a Redis primary still holds the key and its deadline.
    reply.integer(match cx.deadline(&args[1]).filter(|_| found) {
        Some(deadline) => ((deadline - unit.base(cx.now()) + unit.unit_ms / 2) / unit.unit_ms).cast_signed(),
        None if found => -1,
        None => -2,
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn deadlines_are_set_returned_and_removed() {
        let mut bench = Bench::at(1_000_000);
        bench.table(&[
            ("SET a 1", "+OK"),
            ("TTL a", ":-1"),
            ("TTL none", ":-2"),
            ("PTTL none", ":-2"),
            ("EXPIRETIME a", ":-1"),
            ("EXPIRE a 10", ":1"),
            ("EXPIRE none 10", ":0"),
            ("PTTL a", ":10000"),
            ("EXPIRETIME a", ":1010"),
            ("PEXPIRETIME a", ":1010000"),
            ("PEXPIRE a 1499", ":1"),
            ("TTL a", ":1"),
            ("PEXPIREAT a 1001500", ":1"),
            ("TTL a", ":2"),
            ("EXPIREAT a 2000", ":1"),
            ("TTL a", ":1000"),
            ("PERSIST a", ":1"),
            ("PERSIST a", ":0"),
            ("PERSIST none", ":0"),
            ("EXPIRE a 1", ":1"),
        ]);
        bench.advance(999);
        bench.table(&[("PTTL a", ":1")]);
        bench.advance(1);
        bench.table(&[("GET a", "$-1"), ("TTL a", ":-2")]);
    }

    #[test]
    fn a_past_deadline_deletes_the_key() {
        let mut bench = Bench::at(1_000_000);
        for line in ["EXPIRE a 0", "EXPIRE a -1", "PEXPIREAT a 1000000", "EXPIREAT a 0", "EXPIREAT a -9"] {
            bench.table(&[("SET a 1", "+OK"), (line, ":1"), ("EXISTS a", ":0"), ("DBSIZE", ":0")]);
        }
    }

    #[test]
    fn conditions_and_limits_are_enforced() {
        Bench::at(1_000_000).table(&[
            ("SET a 1", "+OK"),
            ("EXPIRE a 10 XX", ":0"),
            ("EXPIRE a 10 GT", ":0"),
            ("EXPIRE a 10 LT", ":1"),
            ("EXPIRE a 20 NX", ":0"),
            ("EXPIRE a 20 LT", ":0"),
            ("EXPIRE a 20 GT", ":1"),
            ("EXPIRE a 20 GT", ":0"),
            ("EXPIRE a 5 XX LT", ":1"),
            ("TTL a", ":5"),
            ("PERSIST a", ":1"),
            ("EXPIRE a 7 NX", ":1"),
            ("EXPIRE a 1 NX XX", "-ERR NX and XX, GT or LT options at the same time are not compatible"),
            ("EXPIRE a 1 GT LT", "-ERR GT and LT options at the same time are not compatible"),
            ("EXPIRE a 1 maybe", "-ERR Unsupported option maybe"),
            ("EXPIRE a x", "-ERR value is not an integer or out of range"),
            ("EXPIRE a 9223372036854775807", "-ERR invalid expire time in 'expire' command"),
            ("PEXPIRE a 9223372036854775807", "-ERR invalid expire time in 'pexpire' command"),
            ("EXPIREAT a -9223372036854775807", "-ERR invalid expire time in 'expireat' command"),
            ("PEXPIREAT a 9223372036854775807", ":1"),
            ("TTL a", ":9223372036853776"),
        ]);
    }
}
