//! `KEYS`, `RANDOMKEY` and `SCAN`.

use hypercache_data::keyspace::entry::Entry;
use hypercache_data::keyspace::table::POSITION_MAX;
use hypercache_data::value::glob;
use hypercache_resp::{Args, Cursor, ReplyWriter};

use crate::context::Listing;
use crate::families::element_scan::{ScanOptions, parse_cursor};
use crate::spec::{Flags, Group, Keys, Merge, Route, Spec, Tip};
use crate::{Context, Outcome};

/// The command table entries.
pub const COMMANDS: &[Spec] = &[
    Spec::read("KEYS", 2, Group::Generic, keys)
        .with(Flags::SORTED)
        .keys(Keys::None)
        .dangerous()
        .route(Route::Holders(Merge::Concat))
        .tips(&[Tip::AllShards, Tip::Unordered])
        .doc(
            "1.0.0",
            "Returns all key names that match a pattern.",
            "pattern",
            "O(N) where N is the number of keys in the store",
        ),
    Spec::read("RANDOMKEY", 1, Group::Generic, randomkey)
        .keys(Keys::None)
        .route(Route::Holders(Merge::Any))
        .tips(&[Tip::AllShards, Tip::SpecialResponse, Tip::Nondeterministic])
        .doc("1.0.0", "Returns a random key name from the store.", "", "O(1)"),
    Spec::read("SCAN", -2, Group::Generic, scan)
        .keys(Keys::None)
        .route(Route::Scan)
        .tips(&[Tip::Nondeterministic, Tip::SpecialRequest, Tip::SpecialResponse])
        .doc(
            "2.8.0",
            "Iterates over the key names in the store.",
            "cursor [MATCH pattern] [COUNT count] [TYPE type]",
            "O(1) for every call, O(N) for a complete iteration",
        ),
];

/// The most expired keys that one `SCAN` removes. The rest are left to the expiry sweep.
const EXPIRED_MAX: usize = 1000;
/// The number of samples that `RANDOMKEY` tries before it scans for a live key.
const RANDOM_TRIES: usize = 100;

/// The keys that match a pattern, as bulk strings.
struct Matches<'a> {
    pattern: &'a [u8],
    found: ReplyWriter,
    count: usize,
}

impl Listing for Matches<'_> {
    #[inline]
    fn matches(&self, key: &[u8]) -> bool {
        glob::matches(self.pattern, key)
    }

    #[inline]
    fn add(&mut self, key: &[u8]) {
        self.found.bulk(key);
        self.count += 1;
    }

    fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        self.count -= self.found.retain_bulks(keeps);
    }
}

fn keys(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut matches = Matches { pattern: &args[1], found: reply.part(), count: 0 };
    cx.list_keys(&mut matches)?;
    reply.array(matches.count);
    reply.append(&matches.found);
    Ok(())
}

fn randomkey(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (now, keyspace) = (cx.now(), cx.store().keyspace());
    for _ in 0..RANDOM_TRIES {
        let keys = cx.led_keys();
        if keys == 0 {
            break;
        }
        let rank = cx.random() as usize % keys;
        let (shard, random) = (keyspace.shard_of_rank(rank, |shard| cx.leads(shard)), cx.random());
        let found = cx.with_shard(shard, |shard| {
            let entry = shard.sample(random).filter(|entry| !shard.expired(entry, now));
            entry.map(|entry| reply.bulk(entry.key())).is_some()
        })?;
        if found {
            return Ok(());
        }
    }
    let (mut live, mut at) = (None, Some(0));
    while let (None, Some(from)) = (&live, at) {
        at = cx.scan(from, 1, |entry| {
            if live.is_none() && !entry.expired(now) {
                live = Some(entry.key().to_vec());
            }
        })?;
    }
    reply.optional(live, ReplyWriter::bulk);
    Ok(())
}

fn is_wanted(options: &ScanOptions<'_>, entry: &Entry) -> bool {
    let named = |name: &[u8]| entry.type_name().as_bytes().eq_ignore_ascii_case(name);
    options.pattern.is_none_or(|pattern| glob::matches(pattern, entry.key()))
        && options.type_name.is_none_or(named)
}

fn scan(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (now, cursor, keyspace) = (cx.now(), parse_cursor(&args[1])?, cx.store().keyspace());
    let options = ScanOptions::parse(Cursor::at(args, 2), Group::Generic)?;
    let (mut found, mut count) = (reply.part(), 0);
    let mut over: Vec<Box<[u8]>> = Vec::new();
    let next = if cursor > POSITION_MAX {
        None
    } else {
        cx.scan(keyspace.position_of(cursor), options.count, |entry| {
            if entry.expired(now) {
                if over.len() < EXPIRED_MAX {
                    over.push(entry.key().into());
                }
            } else if is_wanted(&options, &entry) {
                found.bulk(entry.key());
                count += 1;
            }
        })?
    };
    if !over.is_empty() {
        cx.expire(&over)?;
    }
    reply.array(2);
    reply.bulk(next.map_or(0, |next| keyspace.cursor_at(next)).to_string());
    reply.array(count);
    reply.append(&found);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::test_bench::Bench;

    /// A bench with k0 … k99, of which the even ones have expired.
    fn half_expired() -> Bench {
        let mut bench = Bench::new();
        for n in 0..100 {
            let expiry = if n % 2 == 0 { " PX 1" } else { "" };
            bench.table(&[(&format!("SET k{n} v{expiry}"), "+OK")]);
        }
        bench.advance(1);
        bench
    }

    #[test]
    fn a_scan_finds_every_live_key_once() {
        for count in ["", " COUNT 1", " COUNT 1000"] {
            let mut bench = half_expired();
            let (mut seen, mut cursor) = (Vec::new(), "0".to_owned());
            loop {
                let reply = bench.run_line(&format!("SCAN {cursor} MATCH k* TYPE string{count}"));
                let words: Vec<&str> = reply.split("\r\n").collect();
                seen.extend(
                    words[4..].iter().filter(|word| word.starts_with('k')).map(|key| key.to_string()),
                );
                cursor = words[2].to_owned();
                if cursor == "0" {
                    break;
                }
            }
            let once: BTreeSet<&String> = seen.iter().collect();
            assert_eq!((seen.len(), once.len()), (50, 50), "{count}");
            // The scan has removed the expired keys that it visited.
            bench.table(&[("DBSIZE", ":50")]);
        }
    }

    #[test]
    fn scan_applies_filters_and_rejects_invalid_arguments() {
        let mut bench = Bench::new();
        bench.no_string("o");
        bench.table(&[
            ("SET s 1", "+OK"),
            ("SCAN 0 COUNT 100 TYPE STRING", "*2 $1 0 *1 $1 s"),
            ("SCAN 0 COUNT 100 TYPE set", "*2 $1 0 *1 $1 o"),
            ("SCAN 0 COUNT 100 MATCH [a-n]*", "*2 $1 0 *0"),
            ("SCAN 18446744073709551615", "*2 $1 0 *0"),
            ("SCAN 18446744073709551616", "-ERR invalid cursor"),
            ("SCAN x", "-ERR invalid cursor"),
            ("SCAN 0 COUNT 0", "-ERR syntax error"),
            ("SCAN 0 COUNT x", "-ERR value is not an integer or out of range"),
            ("SCAN 0 MATCH", "-ERR syntax error"),
            ("SCAN 0 LIMIT 1", "-ERR syntax error"),
        ]);
    }

    #[test]
    fn keys_omits_expired_keys() {
        let mut bench = half_expired();
        assert!(bench.run_line("KEYS *").starts_with("*50\r\n"));
        bench.table(&[("KEYS k1", "*1 $2 k1"), ("KEYS k2", "*0"), ("DBSIZE", ":100")]);
    }

    #[test]
    fn randomkey_returns_only_live_keys_and_can_return_each() {
        let mut bench = half_expired();
        let mut seen = BTreeSet::new();
        for _ in 0..2000 {
            seen.insert(bench.run_line("RANDOMKEY"));
        }
        assert_eq!(seen.len(), 50);
        assert!(!seen.contains("$-1\r\n"));
        bench.table(&[("FLUSHALL", "+OK"), ("RANDOMKEY", "$-1"), ("SET last 1 PX 5", "+OK")]);
        bench.advance(5);
        bench.table(&[("RANDOMKEY", "$-1"), ("SET live 1", "+OK"), ("RANDOMKEY", "$4 live")]);
    }
}
