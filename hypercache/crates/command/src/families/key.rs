//! Commands on keys of any type.

use hypercache_resp::{Args, ReplyWriter};

use crate::context::EventClass;
use crate::families::help;
use crate::spec::{Access, Flags, Group, Handler, Keys, Merge, ReadKind, Route, Spec, Tip, Usage, bind};
use crate::{Context, Outcome, ReplyError, error};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("DEL", -2, Group::Generic, del).keys(Keys::ALL).route(Route::EachKey(Merge::Sum)).access(Access::REMOVE)
        .tips(&[Tip::MultiShard, Tip::AggSum]).usage(Usage::Delete).with(Flags::KEEPS_TTL).doc(
        "1.0.0",
        "Deletes one or more keys.",
        "key [key ...]",
        "O(N) where N is the number of keys; large values are freed in the background",
    ),
    Spec::read("EXISTS", -2, Group::Generic, exists).with(Flags::FAST).keys(Keys::ALL).route(Route::EachKey(Merge::Sum)).access(Access::METADATA)
        .read_kind(ReadKind::Inspection).tips(&[Tip::MultiShard, Tip::AggSum]).usage(Usage::Exists).doc(
        "1.0.0",
        "Determines whether one or more keys exist.",
        "key [key ...]",
        "O(N) where N is the number of keys",
    ),
    Spec::container("OBJECT", Group::Generic, OBJECT).container_doc("2.2.3", "A container for object introspection commands."),
    Spec::write("RENAME", 3, Group::Generic, rename).keys(Keys::TWO).access(Access::POP.then(Access::OVERWRITE)).doc(
        "1.0.0",
        "Renames a key and overwrites the destination.",
        "key newkey",
        "O(1)",
    ),
    Spec::write("RENAMENX", 3, Group::Generic, renamenx).with(Flags::FAST.and(Flags::NEW_TARGET)).keys(Keys::TWO).access(Access::POP.then(Access::CREATE)).doc(
        "1.0.0",
        "Renames a key only when the target key name doesn't exist.",
        "key newkey",
        "O(1)",
    ),
    Spec::read("TOUCH", -2, Group::Generic, touch).with(Flags::FAST).keys(Keys::ALL).route(Route::EachKey(Merge::Sum)).access(Access::METADATA)
        .tips(&[Tip::MultiShard, Tip::AggSum]).with(Flags::TOUCHES).doc(
        "3.2.1",
        "Returns the number of existing keys out of those specified after updating the time they were last accessed.",
        "key [key ...]",
        "O(N) where N is the number of keys",
    ),
    Spec::read("TYPE", 2, Group::Generic, type_of).with(Flags::FAST).access(Access::METADATA)
        .read_kind(ReadKind::Inspection).doc(
        "1.0.0",
        "Determines the type of value stored at a key.",
        "key",
        "O(1)",
    ),
    Spec::write("UNLINK", -2, Group::Generic, del).with(Flags::FAST).keys(Keys::ALL).route(Route::EachKey(Merge::Sum)).access(Access::REMOVE)
        .tips(&[Tip::MultiShard, Tip::AggSum]).usage(Usage::Delete).with(Flags::KEEPS_TTL).doc(
        "4.0.0",
        "Deletes one or more keys. Equivalent to DEL: both free large values in the background.",
        "key [key ...]",
        "O(N) where N is the number of keys",
    ),
];

const OBJECT: &[Spec] = &[
    object("ENCODING", 3, object_encoding).doc(
        "2.2.3",
        "Returns the internal encoding that Redis would use for the value.",
        "key",
        "O(1)",
    ),
    object("FREQ", 3, object_freq).doc(
        "4.0.0",
        "Returns the logarithmic access frequency counter of a value.",
        "key",
        "O(1)",
    ),
    help::entry("6.2.0", Group::Generic, bind!(help::write, &OBJECT_HELP)),
    object("IDLETIME", 3, object_idletime).doc(
        "2.2.3",
        "Returns the seconds since a value was last accessed.",
        "key",
        "O(1)",
    ),
    object("REFCOUNT", 3, object_refcount).doc(
        "2.2.3",
        "Returns the reference count of a value, which is always 1.",
        "key",
        "O(1)",
    ),
];

const fn object(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::read(name, arity, Group::Generic, handler)
        .keys(Keys::SECOND)
        .access(Access::METADATA)
        .read_kind(ReadKind::Statistics)
        .tips(&[Tip::Nondeterministic])
}

const NO_FREQUENCY: ReplyError = ReplyError::err(
    "An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching \
     between policies at runtime LRU and LFU data will take some time to adjust.",
);

const NO_IDLE_TIME: ReplyError = ReplyError::err(
    "An LFU maxmemory policy is selected, idle time not tracked. Please note that when switching between policies \
     at runtime LRU and LFU data will take some time to adjust.",
);

const OBJECT_HELP: [&str; 11] = [
    "OBJECT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "ENCODING <key>",
    "    Return the kind of internal representation used in order to store the value",
    "    associated with a <key>.",
    "FREQ <key>",
    "    Return the access frequency index of the <key>. The returned integer is",
    "    proportional to the logarithm of the recent access frequency of the key.",
    "IDLETIME <key>",
    "    Return the idle time of the <key>, that is the seconds since its last access.",
    "REFCOUNT <key>",
    "    Return the number of references of the value associated with the <key>.",
];

fn del(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(args.from(1).iter().filter(|key| cx.delete(key)).count());
    Ok(())
}

fn exists(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(args.from(1).iter().filter(|key| cx.inspect(key).is_some()).count());
    Ok(())
}

fn touch(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(args.from(1).iter().filter(|key| cx.read(key).is_some()).count());
    Ok(())
}

fn type_of(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.simple(cx.inspect(&args[1]).map_or("none", |entry| entry.type_name()));
    Ok(())
}

fn rename(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.peek(&args[1]).ok_or(error::NO_SUCH_KEY)?;
    rename_present(cx, &args[1], &args[2])?;
    reply.ok();
    Ok(())
}

fn renamenx(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.peek(&args[1]).ok_or(error::NO_SUCH_KEY)?;
    let free = cx.peek(&args[2]).is_none();
    if free {
        rename_present(cx, &args[1], &args[2])?;
    }
    reply.integer(free.into());
    Ok(())
}

/// Renames an existing key, which keeps its deadline.
fn rename_present(cx: &mut Context<'_>, from: &[u8], to: &[u8]) -> Outcome {
    if from == to {
        return Ok(());
    }
    cx.admit_move(from, cx.store().index(), to)?;
    let deadline = cx.deadline(from);
    if let Some(value) = cx.take(from)? {
        cx.move_in(cx.store().index(), to, value, deadline);
        cx.notify(EventClass::Generic, "rename_from", from);
        cx.notify(EventClass::Generic, "rename_to", to);
    }
    Ok(())
}

fn object_encoding(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.optional(cx.inspect_quietly(&args[2]), |reply, entry| reply.bulk(entry.encoding()));
    Ok(())
}

fn object_freq(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.inspect_quietly(&args[2]).is_none() {
        reply.null();
        return Ok(());
    }
    reply.count(cx.frequency(&args[2]).ok_or(NO_FREQUENCY)?.into());
    Ok(())
}

fn object_idletime(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let now = cx.now();
    let counts_use = cx.frequency(&args[2]).is_some();
    let found = cx.inspect_quietly(&args[2]);
    if found.is_some() && counts_use {
        return Err(NO_IDLE_TIME);
    }
    reply.optional(found.map(|entry| entry.idle_seconds(now).cast_signed()), ReplyWriter::integer);
    Ok(())
}

fn object_refcount(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.optional(cx.inspect_quietly(&args[2]).map(|_| 1), ReplyWriter::integer);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    #[test]
    fn keys_are_deleted_counted_and_their_types_returned() {
        let mut bench = Bench::new();
        bench.no_string("o");
        bench.table(&[
            ("MSET a 1 b 2 c 3", "+OK"),
            ("EXISTS a a none", ":2"),
            ("TOUCH a b none", ":2"),
            ("TYPE a", "+string"),
            ("TYPE none", "+none"),
            ("TYPE o", "+set"),
            ("DEL a a none", ":1"),
            ("UNLINK b c none", ":2"),
            ("EXISTS a b c", ":0"),
        ]);
        assert_eq!(bench.effects("EXISTS o none").hits, 1);
        assert_eq!(bench.effects("EXISTS o none").misses, 1);
        assert_eq!(bench.effects("DEL o none").changes, 1);
        assert_eq!(bench.effects("DEL o").changes, 0);
    }

    #[test]
    fn keys_are_renamed_with_their_deadline() {
        Bench::new().table(&[
            ("SET a 1 EX 100", "+OK"),
            ("SET b 2", "+OK"),
            ("RENAME a b", "+OK"),
            ("TTL b", ":100"),
            ("GET b", "$1 1"),
            ("RENAME none b", "-ERR no such key"),
            ("RENAME none none", "-ERR no such key"),
            ("RENAME b b", "+OK"),
            ("RENAMENX b b", ":0"),
            ("SET c 3", "+OK"),
            ("RENAMENX b c", ":0"),
            ("RENAMENX b d", ":1"),
            ("TTL d", ":100"),
            ("RENAMENX none d", "-ERR no such key"),
        ]);
    }

    #[test]
    fn object_subcommands_describe_a_value() {
        let mut bench = Bench::new();
        bench.table(&[
            ("SET a 1", "+OK"),
            ("SET b x", "+OK"),
            ("OBJECT ENCODING a", "$3 int"),
            ("OBJECT ENCODING b", "$6 embstr"),
            ("OBJECT ENCODING none", "$-1"),
            ("OBJECT REFCOUNT a", ":1"),
            ("OBJECT REFCOUNT none", "$-1"),
            ("OBJECT FREQ none", "$-1"),
        ]);
        assert!(bench.run_line("OBJECT FREQ a").starts_with("-ERR An LFU maxmemory policy is not selected"));
        assert!(bench.run_line("OBJECT HELP").starts_with("*13\r\n+OBJECT <subcommand>"));
        bench.advance(5000);
        bench.table(&[
            ("OBJECT IDLETIME a", ":5"),
            ("TYPE a", "+string"),
            ("EXISTS a", ":1"),
            ("TTL a", ":-1"),
            ("OBJECT IDLETIME a", ":5"),
            ("GET a", "$1 1"),
            ("OBJECT IDLETIME a", ":0"),
            ("OBJECT IDLETIME none", "$-1"),
        ]);
    }

    #[test]
    fn large_values_are_dropped_later() {
        let mut bench = Bench::new();
        bench.table(&[("SETRANGE big 2000000 x", ":2000001"), ("SET small x", "+OK")]);
        assert!(bench.garbage("DEL small").is_empty());
        assert!(!bench.garbage("DEL big").is_empty());
        bench.table(&[("SETRANGE big 2000000 x", ":2000001")]);
        assert!(!bench.garbage("SET big x").is_empty(), "an overwritten value is dropped later too");
    }
}
