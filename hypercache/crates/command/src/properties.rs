//! Property tests that hold for all data commands with any arguments.

use std::time::Duration;

use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::value::limits::Limits;
use hypercache_store::events::Notice;
use proptest::prelude::*;

use crate::context::Effects;
use crate::context::Locks;
use crate::test_bench::{Bench, Executed};
use crate::test_commands::*;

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
    #![proptest_config(ProptestConfig::with_cases(100))]

    /// A loan shows neither in a command's results, nor in what the shards count, record and tell watchers.
    #[test]
    fn a_command_on_a_loan_of_its_keys_has_the_same_effects(
        stream in prop::collection::vec((any_command(), 0..50_u64), 1..60),
    ) {
        let mut benches = [Bench::at(1_000_000), Bench::at(1_000_000)];
        benches[1].annex = Some(Default::default());
        for bench in &mut benches {
            bench.limit(NARROW);
            bench.registry().interests.add_watcher();
            for line in ["SET a 1", "RPUSH b 3 1 2", "ZADD c 1 x 2 y", "HSET d f 1", "SADD o 1 2"] {
                bench.run_line(line);
            }
        }
        for (words, millis) in stream.into_iter().filter(|(words, _)| !reports_memory(words)) {
            let [plain, lent] = benches.each_mut().map(|bench| {
                bench.advance(millis);
                let keys = ["a", "b", "c", "d", "e", "o"].map(str::as_bytes);
                let watch = |bench: &Bench| {
                    let mut locks = Locks::of_store(bench.registry(), 0).unwrap();
                    keys.map(|key| locks.watch(bench.registry(), 0, key))
                };
                watch(bench);
                let Executed { reply, effects, .. } = bench.execute(&words);
                let [noted, counted] = bench.noted_and_counted();
                assert_eq!(noted, counted, "{words:?}");
                let histories = keys.map(|key| bench.run(&[b"WHY", key]));
                (reply, effects, watch(bench), histories, bench.dump(), bench.census().expiring)
            });
            prop_assert_eq!(plain, lent, "{:?}", words);
        }
    }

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
