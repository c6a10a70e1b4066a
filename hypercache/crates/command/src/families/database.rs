//! Commands on whole stores and between stores.

use hypercache_data::value::string::StrRef;
use hypercache_data::value::view::ValueRef;
use hypercache_data::value::{Value, number};
use hypercache_resp::{Args, Cursor, ReplyWriter};
use hypercache_store::Registry;
use hypercache_store::streams::WHOLE_STORE;

use crate::context::{EventClass, Swap};
use crate::spec::{
    Access, Flags, Group, Handler, Keys, Merge, Positions, Route, Spec, StoreAccess, Tip, argument,
};
use crate::{Command, Context, Outcome, ReplyError, error, propagate};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::write("COPY", -3, Group::Generic, copy)
        .with(Flags::DENYOOM.and(Flags::NEW_TARGET).and(Flags::WALKS))
        .with(Flags::NAMES_DATABASE)
        .keys(Keys::TWO)
        .other_store(copy_store)
        .access(Access::COPY)
        .stores(StoreAccess::NamedAndSelected(copy_destination))
        .doc(
            "6.2.0",
            "Copies the value of a key to a new key, optionally in another store.",
            "source destination [DB destination-db] [REPLACE]",
            "O(N) where N is the size of the value",
        ),
    Spec::read("DBSIZE", 1, Group::Server, dbsize)
        .keys(Keys::None)
        .with(Flags::FAST)
        .category("keyspace")
        .route(Route::Holders(Merge::Sum))
        .tips(&[Tip::AllShards, Tip::AggSum])
        .doc("1.0.0", "Returns the number of keys in the store.", "", "O(1)"),
    flusher("FLUSHALL", -1, flushall).stores(StoreAccess::All).with(Flags::EVERY_STORE).doc(
        "1.0.0",
        "Removes all keys and search indexes from all stores.",
        "[ASYNC | SYNC]",
        "O(1); with SYNC, O(N) where N is the number of keys",
    ),
    flusher("FLUSHDB", -1, flushdb).propagate(propagate::name_only).doc(
        "1.0.0",
        "Removes all keys and search indexes from the selected store.",
        "[ASYNC | SYNC]",
        "O(1); with SYNC, O(N) where N is the number of keys",
    ),
    Spec::write("MOVE", 3, Group::Generic, move_key)
        .with(Flags::NAMES_DATABASE)
        .with(Flags::FAST)
        .other_store(move_store)
        .stores(StoreAccess::NamedAndSelected(argument::<2>))
        .doc("1.0.0", "Moves a key to another store, specified by index or name.", "key db", "O(1)"),
    Spec::write("SWAPDB", 3, Group::Server, swapdb)
        .keys(Keys::None)
        .with(Flags::NAMES_DATABASE)
        .with(Flags::FAST)
        .category("keyspace")
        .dangerous()
        .route(Route::Members(Merge::Alike))
        .stores(StoreAccess::Named(|_| [1, 2].into()))
        .with(Flags::AUDITED)
        .with(Flags::SWAPS_STORES)
        .doc(
            "4.0.0",
            "Swaps the contents of two stores, specified by index or name.",
            "index1 index2",
            "O(1)",
        ),
];

const fn flusher(name: &'static str, arity: i16, handler: Handler) -> Spec {
    Spec::write(name, arity, Group::Server, handler)
        .keys(Keys::None)
        .with(Flags::FLUSHES)
        .category("keyspace")
        .dangerous()
        .route(Route::Holders(Merge::Alike))
        .tips(&[Tip::AllShards, Tip::AllSucceeded])
}

const SAME_OBJECT: ReplyError = ReplyError::err("source and destination objects are the same");

/// The internal `FLUSHDB` option that limits a flush to one partition.
const PARTITION: &str = "PARTITION";

/// Resolves a store index or name. Returns `unreadable` if the argument is neither a number nor a store's
/// name.
fn store_index(argument: &[u8], registry: &Registry, unreadable: ReplyError) -> Result<usize, ReplyError> {
    match registry.find(argument) {
        Some(store) => Ok(store.index()),
        None if number::decimal(argument).is_some() => Err(error::DB_OUT_OF_RANGE),
        None => Err(unreadable),
    }
}

/// The positions of the arguments that name a store in `SELECT`, `MOVE`, `COPY` and `SWAPDB`.
pub fn store_arguments(command: &Command, args: Args<'_>) -> impl Iterator<Item = usize> {
    let names_database = command.spec.flags.has(Flags::NAMES_DATABASE);
    command.spec.stores.filter(|_| names_database).unwrap_or(StoreAccess::None).named(args)
}

/// The position of the value of the last `DB` option. A value may itself be the word `DB`.
fn copy_destination(args: Args<'_>) -> Positions {
    let (mut at, mut last) = (3, None);
    while at < args.len() {
        if args[at].eq_ignore_ascii_case(b"DB") {
            at += 1;
            last = Some(at);
        }
        at += 1;
    }
    last.into_iter().collect()
}

/// The numbered databases that a command names and that do not exist yet.
pub fn unused_databases(
    command: &Command,
    args: Args<'_>,
    registry: &Registry,
) -> impl Iterator<Item = usize> {
    store_arguments(command, args).filter_map(move |at| registry.unused_database(&args[at]))
}

#[derive(Default)]
struct CopyOptions {
    store: Option<usize>,
    replace: bool,
}

impl CopyOptions {
    fn parse(args: Args<'_>, registry: &Registry) -> Result<Self, ReplyError> {
        let mut options = Self::default();
        let mut cursor = Cursor::at(args, 3);
        while cursor.remaining() > 0 {
            if cursor.word("REPLACE") {
                options.replace = true;
            } else if cursor.word("DB") {
                options.store = Some(store_index(cursor.required()?, registry, error::NOT_AN_INTEGER)?);
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok(options)
    }
}

fn copy_store(args: Args<'_>, registry: &Registry) -> Result<Option<(usize, usize)>, ReplyError> {
    Ok(CopyOptions::parse(args, registry)?.store.map(|store| (store, 2)))
}

fn copy(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (source, destination) = (&args[1], &args[2]);
    let options = CopyOptions::parse(args, cx.registry())?;
    let here = cx.store().index();
    let there = options.store.unwrap_or(here);
    if there != here && !cx.covers(there, destination) {
        return Err(error::DB_OUT_OF_RANGE);
    }
    if there == here && source == destination {
        return Err(SAME_OBJECT);
    }
    let bytes = cx.read(source).map(|entry| entry.plain_bytes());
    let deadline = cx.deadline(source);
    let done = match bytes {
        Some(bytes) if options.replace || cx.peek_in(there, destination).is_none() => {
            let _reserved = cx.memory().data(destination, bytes)?;
            if options.store.is_some() {
                cx.reserve_record(
                    there,
                    destination,
                    cx.seen(source).map_or(0, |entry| entry.unpacked_bytes()),
                )?;
            }
            let value = cx.seen(source).ok_or(error::NO_SUCH_KEY)?.with_value(unshared_copy)?;
            cx.move_in(there, destination, value, deadline);
            cx.notify_in(there, EventClass::Generic, "copy_to", destination);
            // After a `SWAPDB` the index in the request would mean another store on replay.
            if options.store.is_some() {
                cx.record_value(there, destination);
            }
            true
        }
        _ => false,
    };
    reply.integer(done.into());
    Ok(())
}

/// Copies a value without sharing a long string. Loading a snapshot would give each copy of a shared string its own
/// memory, and a load cannot refuse that memory.
fn unshared_copy(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Str(StrRef::Long(long)) => StrRef::Fixed(long.bytes()).to_str().into(),
        other => other.to_value(),
    }
}

fn move_store(args: Args<'_>, registry: &Registry) -> Result<Option<(usize, usize)>, ReplyError> {
    Ok(Some((store_index(&args[2], registry, error::NOT_AN_INTEGER)?, 1)))
}

fn move_key(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let key = &args[1];
    let there = store_index(&args[2], cx.registry(), error::NOT_AN_INTEGER)?;
    if there == cx.store().index() {
        return Err(SAME_OBJECT);
    }
    if !cx.covers(there, key) {
        return Err(error::DB_OUT_OF_RANGE);
    }
    let deadline = cx.deadline(key);
    let taken = if cx.peek_in(there, key).is_none() {
        if cx.registry().get(there).is_some_and(|target| !cx.registry().allows_compression(target)) {
            cx.require_room_to_expand(key)?;
        }
        cx.admit_move(key, there, key)?;
        if cx.is_recorded(there) {
            cx.reserve_record(there, key, cx.seen(key).map_or(0, |entry| entry.unpacked_bytes()))?;
        }
        cx.take(key)?
    } else {
        None
    };
    let moved = taken.is_some();
    if let Some(value) = taken {
        cx.move_in(there, key, value, deadline);
        cx.notify(EventClass::Generic, "move_from", key);
        cx.notify_in(there, EventClass::Generic, "move_to", key);
        // Each store records its own half of the move, if it records anything.
        cx.record_instead(cx.store().index(), [b"DEL", key]);
        cx.record_value(there, key);
    }
    reply.integer(moved.into());
    Ok(())
}

fn dbsize(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.count(cx.led_keys());
    Ok(())
}

fn flushall(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let all = cx.registry().indexes();
    flush(cx, args, all.clone(), reply)?;
    all.for_each(|store| keep_flush(cx, store));
    Ok(())
}

fn flushdb(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let index = cx.store().index();
    flush(cx, args, index..index + 1, reply)?;
    if cx.registry().streams().is_some() && !cx.replays() {
        keep_flush(cx, index);
    }
    Ok(())
}

/// Records a flush for replay. A cluster node records one for each partition that it leads; the other
/// partitions are flushed by their leaders.
fn keep_flush(cx: &mut Context<'_>, index: usize) {
    let registry = cx.registry();
    let Some(store) = registry.get(index) else { return };
    if registry.streams().is_none() {
        return cx.record_instead(index, ["FLUSHDB"]);
    }
    for shard in (0..store.keyspace().shards()).step_by(registry.shards_per_partition(store.group())) {
        if !cx.leads_in(store, shard) {
            continue;
        }
        let partition = registry.section(store, shard).partition;
        let number = if partition.group.is_sharded() { partition.number } else { WHOLE_STORE };
        cx.record_instead(index, ["FLUSHDB", PARTITION, &number.to_string()]);
    }
}

/// Whether a client's `FLUSHDB` or `FLUSHALL` has valid arguments.
pub fn is_valid_flush(args: Args<'_>) -> bool {
    let mut cursor = Cursor::at(args, 1);
    cursor.remaining() == 0 || (cursor.word("SYNC") || cursor.word("ASYNC")) && cursor.remaining() == 0
}

fn flush(
    cx: &mut Context<'_>,
    args: Args<'_>,
    stores: std::ops::Range<usize>,
    reply: &mut ReplyWriter,
) -> Outcome {
    let mut cursor = Cursor::at(args, 1);
    // Only replayed records have this option. Clients cannot use it.
    let is_part = cx.replays() && cursor.word(PARTITION);
    let partition = if is_part { u16::try_from(cursor.integer()?).ok() } else { None };
    let is_sync = cursor.word("SYNC");
    let is_async = !is_sync && cursor.word("ASYNC");
    cursor.end()?;
    let shards = cx.take_stores(stores, partition)?;
    // Waking the disposal thread costs more than freeing a few keys.
    let is_small = || shards.iter().map(|shard| shard.entry_bytes()).sum::<usize>() <= 8 << 10;
    if is_sync || !is_async && is_small() {
        drop(shards);
    } else {
        cx.discard(shards);
    }
    reply.ok();
    Ok(())
}

fn swapdb(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let registry = cx.registry();
    loop {
        let epoch = registry.epoch();
        let left = store_index(&args[1], registry, ReplyError::err("invalid first DB index"));
        let right = store_index(&args[2], registry, ReplyError::err("invalid second DB index"));
        let (left, right) = match right {
            // A malformed index is reported before one that is out of range.
            Err(second) if number::decimal(&args[1]).is_some() => return Err(second),
            right => (left?, right?),
        };
        if cx.swap(left, right, epoch, Swap::Local)? {
            reply.ok();
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    const SAME: &str = "-ERR source and destination objects are the same";
    const RANGE: &str = "-ERR DB index is out of range";

    #[test]
    fn keys_are_copied_within_and_between_stores() {
        let mut bench = Bench::new();
        bench.table(&[
            ("SET a 1 EX 100", "+OK"),
            ("COPY a b", ":1"),
            ("TTL b", ":100"),
            ("COPY a b", ":0"),
            ("SET a 2", "+OK"),
            ("COPY a b REPLACE", ":1"),
            ("GET b", "$1 2"),
            ("TTL b", ":-1"),
            ("COPY none b REPLACE", ":0"),
            ("COPY a a", SAME),
            ("COPY a a DB 0", SAME),
            ("COPY a a DB 1", ":1"),
            ("COPY a a DB second", ":0"),
            ("COPY a a DB 9", RANGE),
            ("COPY a a DB nowhere", "-ERR value is not an integer or out of range"),
            ("COPY a b DB", "-ERR syntax error"),
            ("COPY a b NOW", "-ERR syntax error"),
        ]);
        bench.select(1);
        bench.table(&[("GET a", "$1 2"), ("DBSIZE", ":1")]);
    }

    #[test]
    fn keys_are_moved_to_another_store() {
        let mut bench = Bench::new();
        bench.table(&[
            ("SET a 1 EX 100", "+OK"),
            ("MOVE a 1", ":1"),
            ("EXISTS a", ":0"),
            ("MOVE a 1", ":0"),
            ("SET a 2", "+OK"),
            ("MOVE a 1", ":0"),
            ("MOVE a 0", SAME),
            ("MOVE a 9", RANGE),
            ("MOVE a -1", RANGE),
            ("MOVE a x", "-ERR value is not an integer or out of range"),
        ]);
        bench.select(1);
        bench.table(&[("GET a", "$1 1"), ("TTL a", ":100")]);
    }

    #[test]
    fn stores_are_swapped() {
        let mut bench = Bench::new();
        bench.table(&[("MSET a 1 b 2", "+OK"), ("SWAPDB 0 second", "+OK"), ("DBSIZE", ":0")]);
        bench.select(1);
        bench.table(&[
            ("GET a", "$1 1"),
            ("SWAPDB 1 1", "+OK"),
            ("SWAPDB 1 0", "+OK"),
            ("DBSIZE", ":0"),
            ("SWAPDB x 1", "-ERR invalid first DB index"),
            ("SWAPDB 1 x", "-ERR invalid second DB index"),
            ("SWAPDB 0 9", RANGE),
        ]);
        bench.select(0);
        bench.table(&[("DBSIZE", ":2"), ("MGET a b", "*2 $1 1 $1 2")]);
    }

    #[test]
    fn flushed_data_is_dropped_later_unless_sync_is_given() {
        let mut bench = Bench::new();
        let fill = ("MSET a 1 b 2", "+OK");
        bench.table(&[fill]);
        assert_eq!(bench.effects("FLUSHDB").changes, 2);
        assert_eq!(bench.effects("FLUSHDB").changes, 0);
        bench.table(&[fill]);
        assert!(bench.garbage("FLUSHALL SYNC").is_empty());
        bench.table(&[fill]);
        assert!(!bench.garbage("FLUSHALL async").is_empty());
        bench.table(&[
            ("DBSIZE", ":0"),
            fill,
            ("FLUSHDB LATER", "-ERR syntax error"),
            ("FLUSHALL SYNC ASYNC", "-ERR syntax error"),
        ]);
        bench.select(1);
        bench.table(&[fill, ("FLUSHDB", "+OK"), ("DBSIZE", ":0")]);
        bench.select(0);
        bench.table(&[("DBSIZE", ":2")]);
        bench.select(1);
        bench.table(&[("FLUSHALL", "+OK")]);
        bench.select(0);
        bench.table(&[("DBSIZE", ":0")]);
    }
}
