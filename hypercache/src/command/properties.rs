//! Property tests that hold for all data commands with any arguments.

use std::time::Duration;

use proptest::prelude::*;
use proptest::sample::Index;
use proptest::sample::select;

use crate::command::Command;
use crate::command::context::Effects;
use crate::command::spec::Run;
use crate::command::syntax;
use crate::command::syntax::Argument;
use crate::command::syntax::Kind;
use crate::command::table::table;
use crate::command::test_bench::Bench;
use crate::keyspace::key::HashSeed;
use crate::store::events::Notice;
use crate::value::limits::Limits;

/// Option keywords, key names and boundary values.
const WORDS: [&str; 122] = [
    "a",
    "b",
    "c",
    "d",
    "o",
    "",
    "0",
    "1",
    "-1",
    "2",
    "7",
    "10",
    "-3",
    "100",
    "1000",
    "3000",
    "1.5",
    "-0.25",
    "1e3",
    "inf",
    "nan",
    "9223372036854775807",
    "-9223372036854775808",
    "9223372036854775808",
    "4294967296",
    "i8",
    "u16",
    "i64",
    "u64",
    "#3",
    "EX",
    "PX",
    "EXAT",
    "PXAT",
    "NX",
    "XX",
    "GT",
    "LT",
    "GET",
    "SET",
    "INCRBY",
    "OVERFLOW",
    "SAT",
    "FAIL",
    "WRAP",
    "KEEPTTL",
    "PERSIST",
    "IFEQ",
    "FIELDS",
    "FNX",
    "FXX",
    "WITHVALUES",
    "NOVALUES",
    "LIMIT",
    "LEN",
    "IDX",
    "MINMATCHLEN",
    "WITHMATCHLEN",
    "BIT",
    "BYTE",
    "AND",
    "NOT",
    "DB",
    "REPLACE",
    "second",
    "MATCH",
    "COUNT",
    "TYPE",
    "SYNC",
    "*",
    "LEFT",
    "RIGHT",
    "BEFORE",
    "AFTER",
    "RANK",
    "MAXLEN",
    "WITHSCORES",
    "WITHSCORE",
    "BYSCORE",
    "BYLEX",
    "REV",
    "CH",
    "INCR",
    "MIN",
    "MAX",
    "WEIGHTS",
    "AGGREGATE",
    "SUM",
    "(1",
    "[b",
    "-",
    "+",
    "KM",
    "ANY",
    "FROMMEMBER",
    "BYRADIUS",
    "BYBOX",
    "STORE",
    "STOREDIST",
    "WITHDIST",
    "1-*",
    "(1-1",
    "$",
    ">",
    "=",
    "~",
    "STREAMS",
    "GROUP",
    "NOACK",
    "MINID",
    "NOMKSTREAM",
    "MKSTREAM",
    "IDLE",
    "FORCE",
    "JUSTID",
    "BLOCK",
    "BY",
    "ALPHA",
    "DESC",
    "*",
    "#",
    "a*->b",
];

/// One of the data commands.
fn data_command(index: Index) -> &'static Command {
    let data = || table().all().iter().filter(|command| matches!(command.spec.run, Run::Data(_)));
    data().nth(index.index(data().count())).unwrap()
}

fn name(command: &Command) -> Vec<String> {
    command.name.split('|').map(str::to_owned).collect()
}

/// A data command with arbitrary arguments, roughly as many as it takes.
fn any_arguments() -> impl Strategy<Value = Vec<String>> {
    let argument = prop_oneof![8 => select(&WORDS[..]).prop_map(str::to_owned), 1 => ".{0,4}"];
    (any::<Index>(), prop::collection::vec(argument, 0..9), 0..4_usize).prop_map(
        |(index, arguments, more)| {
            let command = data_command(index);
            let mut words = name(command);
            let needed = usize::from(command.spec.arity.unsigned_abs()).saturating_sub(words.len());
            words.extend(arguments.into_iter().take(needed + more));
            words
        },
    )
}

/// A data command with arguments that match its syntax.
fn fitting_arguments() -> impl Strategy<Value = Vec<String>> {
    (any::<Index>(), prop::collection::vec(any::<u16>(), 40)).prop_map(|(index, draws)| {
        let command = data_command(index);
        let mut words = name(command);
        let mut draws = draws.into_iter().cycle();
        for argument in syntax::parse(command.spec.syntax).unwrap() {
            write_argument(&argument, &mut draws, &mut words);
        }
        words
    })
}

fn write_argument(argument: &Argument, draws: &mut impl Iterator<Item = u16>, words: &mut Vec<String>) {
    let mut below = |limit: usize| usize::from(draws.next().unwrap()) % limit;
    if argument.optional && below(2) == 0 {
        return;
    }
    let times = if argument.multiple { 1 + below(3) } else { 1 };
    for time in 0..times {
        if time == 0 || argument.multiple_token {
            words.extend(argument.token.clone());
        }
        let choices: &[&str] = match (&argument.kind, argument.name.as_str()) {
            (Kind::OneOf(parts), _) => {
                let part = &parts[usize::from(draws.next().unwrap()) % parts.len()];
                write_argument(part, draws, words);
                continue;
            }
            (Kind::Block(parts), _) => {
                parts.iter().for_each(|part| write_argument(part, draws, words));
                continue;
            }
            (Kind::PureToken, _) => continue,
            (_, "numfields" | "numkeys") => &["1", "2", "3"],
            (_, "num-vertices") => &["3", "4"],
            (_, "digest") => &["0123456789abcdef", "short"],
            (_, "encoding") => &["u1", "i8", "u16", "i64", "u63"],
            (_, "db" | "destination-db" | "index1" | "index2") => &["0", "1"],
            (_, "group") => &["g", "h"],
            (_, "consumer") => &["c", "d"],
            (_, "id" | "lastid" | "max-deleted-id") => &["1", "3-1", "17", "2-*", "$", ">", "1000"],
            (_, "min-idle-time") => &["0", "20"],
            (_, "radius" | "width" | "height") => &["0", "150", "20000", "-1"],
            (Kind::Key, _) => &["a", "b", "c", "d", "e", "o"],
            (Kind::String, _) => &["0", "1", "foobar", "1.5", "-7", "", "string"],
            (Kind::Integer, _) => &["0", "1", "-1", "3", "-2", "17", "1000"],
            (Kind::Double, _) => &["0.5", "-3", "1e2"],
            (Kind::Pattern, _) => &["*", "[ab]", "?"],
            (Kind::UnixTime, _) => &["1", "1001", "1000030"],
        };
        words.push(choices[usize::from(draws.next().unwrap()) % choices.len()].to_owned());
    }
}

/// A data command with either well-formed or arbitrary arguments.
pub fn any_command() -> impl Strategy<Value = Vec<String>> {
    prop_oneof![2 => fitting_arguments(), 1 => any_arguments()]
}

/// Encoding limits that a few elements exceed.
pub const NARROW: Limits = Limits {
    hash_listpack_entries: 3,
    hash_listpack_value: 5,
    hll_sparse_bytes: 22,
    list_listpack_size: 3,
    set_intset_entries: 3,
    set_listpack_entries: 3,
    set_listpack_value: 5,
    stream_node_bytes: 60,
    stream_node_entries: 3,
    zset_listpack_entries: 3,
    zset_listpack_value: 5,
    ..Limits::DEFAULT
};

/// Commands that may change consumer state or stream counters without invalidating the key, as in Redis.
const UNTOLD: [&str; 11] = [
    "XACK",
    "XACKDEL",
    "XAUTOCLAIM",
    "XCFGSET",
    "XCLAIM",
    "XDELEX",
    "XGROUP",
    "XIDMPRECORD",
    "XNACK",
    "XREADGROUP",
    "XSETID",
];

/// Whether the reply depends on the order of key hashes, or on which keys are sampled and swept.
fn depends_on_order(words: &[String]) -> bool {
    ["HOTKEYS", "HSCAN", "KEYS", "MRC", "RANDOMKEY", "SCAN", "SSCAN", "ZSCAN"].contains(&words[0].as_str())
}

/// Whether the command may reorder a set without changing it. `DEBUG RELOAD` picks the encoding for a set's
/// current members, which may differ from the one chosen when the set was created.
fn may_reorder(words: &[String]) -> bool {
    words[0] == "DEBUG"
}

/// Whether the reply depends on when expired keys were removed: `DBSIZE` counts those not yet removed, and
/// `WHY` reports the time of removal.
fn depends_on_what_was_met(words: &[String]) -> bool {
    ["DBSIZE", "WHY"].contains(&words[0].as_str())
}

/// Whether the reply has sizes in memory.
fn reports_memory(words: &[String]) -> bool {
    ["BIGKEYS", "DEBUG", "HOTKEYS", "JSON.DEBUG", "MEMORY", "MRC", "WHY"].contains(&words[0].as_str())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    /// No arguments make a handler panic, and one that fails has written and changed nothing.
    #[test]
    fn a_command_that_fails_changes_nothing(
        stream in prop::collection::vec((any_command(), 0..50_u64), 1..60),
    ) {
        let mut bench = Bench::at(1_000_000);
        bench.no_string("o");
        bench.limit(NARROW);
        for (words, passed) in stream {
            bench.advance(passed);
            let before = bench.dump();
            let executed = bench.execute(&words);
            if executed.failed {
                prop_assert_eq!(executed.written_before_failure, 0, "{:?}", words);
                prop_assert_eq!(bench.dump(), before.clone(), "{:?}", words);
            }
            if executed.effects.changes == 0 && !may_reorder(&words) {
                prop_assert_eq!(bench.dump(), before, "{:?} changed data without counting a change", words);
            }
            let [noted, counted] = bench.noted_and_counted();
            prop_assert_eq!(noted, counted, "{:?}", words);
        }
    }

    /// Tracking and watching clients are notified of every change to a key.
    #[test]
    fn every_change_invalidates_its_key(stream in prop::collection::vec((any_command(), 0..50_u64), 1..60)) {
        let mut bench = Bench::at(1_000_000);
        bench.no_string("o");
        bench.limit(NARROW);
        bench.listen();
        for (words, passed) in stream {
            bench.advance(passed);
            let before = bench.dump();
            let notices = bench.execute(&words).notices;
            let after = bench.dump();
            let changed = before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key));
            if UNTOLD.contains(&words[0].as_str()) || may_reorder(&words) {
                continue;
            }
            for (store, key) in changed {
                let output = |notice: &Notice| notice.modified.is_some() && notice.store == *store && *notice.key == **key;
                prop_assert!(notices.emptied || notices.keys.iter().any(output), "{:?} did not invalidate {:?}", words, key);
            }
        }
    }

    /// Clients cannot observe whether a sweep or a command removed an expired key.
    #[test]
    fn sweeps_have_no_visible_effect(
        stream in prop::collection::vec((any_command(), 0..50_u64), 1..80),
    ) {
        let mut benches = [Bench::at(1_000_000), Bench::at(1_000_000)];
        benches.iter_mut().for_each(|bench| bench.limit(NARROW));
        for (words, passed) in stream {
            let [left, right] = benches.each_mut().map(|bench| {
                bench.advance(passed);
                bench.execute(&words)
            });
            if !depends_on_order(&words) && !depends_on_what_was_met(&words) {
                prop_assert_eq!(left.reply, right.reply, "{:?}", words);
            }
            benches[0].sweep();
            let [noted, counted] = benches[0].noted_and_counted();
            prop_assert_eq!(noted, counted, "{:?}", words);
        }
        prop_assert_eq!(benches[0].dump(), benches[1].dump());
    }

    /// Replies and data depend on the requests and their stamps only.
    #[test]
    fn the_same_requests_and_stamps_give_the_same_results(
        stream in prop::collection::vec((any_command(), 0..50_u64), 1..60),
    ) {
        let mut benches = [3, 99].map(|seed| {
            let mut bench = Bench::with(1_000_000, HashSeed(seed), Duration::from_millis(400));
            bench.no_string("o");
            bench.limit(NARROW);
            bench
        });
        for (words, passed) in stream {
            let [left, right] = benches.each_mut().map(|bench| {
                bench.advance(passed);
                bench.execute(&words)
            });
            if !depends_on_order(&words) {
                // With a different hash order, a partial scan removes different expired keys.
                if !depends_on_what_was_met(&words) {
                    prop_assert_eq!(left.reply, right.reply, "{:?}", words);
                }
                // Earlier scans may have removed different expired keys, and a flush counts the rest as
                // changes.
                let empties = ["FLUSHALL", "FLUSHDB"].contains(&words[0].as_str());
                let changes = |effects: &Effects| if empties { 0 } else { effects.changes };
                let counted =
                    |effects: Effects| Effects { expired: 0, expired_fields: 0, changes: changes(&effects), ..effects };
                prop_assert_eq!(counted(left.effects), counted(right.effects), "{:?}", words);
            }
        }
        prop_assert_eq!(benches[0].dump(), benches[1].dump());
    }

    /// Only sizes show that values are compressed.
    #[test]
    fn compression_has_no_visible_effect(
        stream in prop::collection::vec((any_command(), 0..50_u64), 1..60),
        is_narrow: bool,
    ) {
        let mut benches = [Bench::at(1_000_000), Bench::at(1_000_000)];
        benches[1].force_compression();
        for bench in &mut benches {
            bench.limit(if is_narrow { NARROW } else { Limits::DEFAULT });
            bench.table(&[("SET a foobar", "+OK"), ("HSET b 1 1 foobar 1.5", ":2"), ("JSON.SET c $ [1,{}]", "+OK")]);
            bench.listen();
        }
        let are_compressed = benches.each_mut().map(|bench| bench.run_line("DEBUG OBJECT b").contains("compressed:1"));
        prop_assert_eq!(are_compressed, [false, true]);
        for (words, passed) in stream {
            let [raw, compressed] = benches.each_mut().map(|bench| {
                bench.advance(passed);
                let executed = bench.execute(&words);
                let events: Vec<_> = executed.notices.keys.iter().map(|it| (it.key.to_vec(), it.event)).collect();
                let reply = if reports_memory(&words) { Vec::new() } else { executed.reply };
                (reply.escape_ascii().to_string(), executed.effects.changes, events)
            });
            prop_assert_eq!(raw, compressed, "{:?}", words);
            let [noted, counted] = benches[1].noted_and_counted();
            prop_assert_eq!(noted, counted, "{:?}", words);
        }
        prop_assert_eq!(benches[0].dump(), benches[1].dump());
    }

    /// Every reply is exactly one RESP value.
    #[test]
    fn a_reply_is_one_whole_value(stream in prop::collection::vec(any_command(), 1..60)) {
        let mut bench = Bench::at(1_000_000);
        for words in stream {
            let reply = bench.execute(&words).reply;
            prop_assert_eq!(value_len(&reply), Some(reply.len()), "{:?}: {:?}", words, String::from_utf8_lossy(&reply));
        }
    }
}

/// Commands that lock many shards, in one store or in all, always finish, and a moved key is never in two
/// stores.
#[test]
fn commands_with_many_locks_do_not_deadlock() {
    let mut bench = Bench::new();
    bench.run_line("SET moving x");
    let rounds = |lines: [&'static str; 3]| {
        let bench = &bench;
        move || lines.iter().cycle().take(1000).for_each(|line| bench.run_beside_others(line))
    };
    std::thread::scope(|scope| {
        scope.spawn(rounds(["MOVE moving second", "MSET a 1 b 2 c 3 d 4", "SWAPDB 1 0"]));
        scope.spawn(rounds(["SWAPDB 0 1", "COPY a b DB 1", "MGET d c b a"]));
    });
    let places = bench.dump().keys().filter(|(_, key)| key == b"moving").count();
    assert_eq!(places, 1);
    std::thread::scope(|scope| {
        scope.spawn(rounds(["FLUSHALL", "MSET d 1 c 2 b 3 a 4", "SWAPDB 1 0"]));
        scope.spawn(rounds(["SWAPDB 0 1", "MOVE a second", "FLUSHDB"]));
    });
}

/// The length of the RESP2 value at the start of `bytes`, or `None` if it is incomplete.
pub fn value_len(bytes: &[u8]) -> Option<usize> {
    let end = bytes.windows(2).position(|pair| pair == b"\r\n")?;
    let header = std::str::from_utf8(&bytes[1..end]).ok();
    let after = end + 2;
    match (bytes[0], header.and_then(|text| text.parse::<i64>().ok())) {
        (b'+' | b'-', _) | (b':', Some(_)) | (b'$' | b'*', Some(-1)) => Some(after),
        (b'$', Some(len)) => {
            let end = after + usize::try_from(len).ok()?;
            bytes[end..].starts_with(b"\r\n").then_some(end + 2)
        }
        (b'*', Some(count)) => (0..count).try_fold(after, |at, _| Some(at + value_len(&bytes[at..])?)),
        _ => None,
    }
}
