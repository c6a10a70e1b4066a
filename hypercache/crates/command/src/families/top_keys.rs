//! `HOTKEYS TOP`: a store's keys with the most accesses or transferred bytes, which are always tracked, and
//! its largest keys.
//!
//! The handler here covers one node. `diagnosis::top_keys` combines the rankings of a cluster.

use std::cmp::Reverse;

use hypercache_base::named_enum;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::value::view::TYPE_NAMES;
use hypercache_diagnosis_workload::traffic::{HALF_LIFE_SECONDS, Measure};
use hypercache_resp::{Args, Cursor, ReplyWriter};
use hypercache_store::{Registry, Store};
use serde::{Deserialize, Serialize};

use crate::args::integer_in;
use crate::spec::{Flags, Group, Spec, StoreAccess, store_options};
use crate::{Context, Outcome, ReplyError, error};

/// The default `COUNT`.
const KEYS_DEFAULT: usize = 10;
/// The highest `COUNT`.
pub const KEYS_MAX: usize = 64;

const WRONG_COUNT: ReplyError = ReplyError::err("COUNT must be between 1 and 64");
const WRONG_MEASURE: ReplyError = ReplyError::err("BY must be count, bytes or size");
/// The error for a `NODE` option where other nodes cannot be asked.
pub const NO_NODE_FILTER: ReplyError =
    ReplyError::err("NODE is available only in a cluster, outside transactions and scripts");

/// The table entry, which the `HOTKEYS` container lists among its subcommands.
pub const TOP: Spec = Spec::data("TOP", -2, Group::Server, top)
    .with(Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::WRAPPED).and(Flags::RANKS_KEYS))
    .stores(StoreAccess::NamedOrSelected(store_options::<2>))
    .doc(
        "8.6.0",
        "Returns a store's hottest keys by estimated accesses or bytes transferred in the last few minutes, \
         or its largest keys of each type. A HyperCache extension.",
        "[STORE store] [BY <COUNT | BYTES | SIZE>] [COUNT count] [NODE name]",
        "O(1)",
    );

named_enum! {
    /// What keys are ranked by.
    #[derive(Serialize, Deserialize)]
    pub enum By as word {
        /// Estimated accesses.
        Count = "count",
        /// Estimated bytes of requests and replies.
        Bytes = "bytes",
        /// Memory, for each type.
        Size = "size",
    }
}

/// The arguments of `HOTKEYS TOP`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct TopKeys {
    /// The name of the store.
    pub store: String,
    /// The ranking.
    pub by: By,
    /// The number of keys to return. In a ranking by size, it applies to each type.
    pub count: usize,
    /// The only node to ask.
    pub node: Option<String>,
}

/// A key of a ranking.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RankedKey {
    /// The key.
    pub key: Box<[u8]>,
    /// In a ranking by size, the index of the key's type in `TYPE_NAMES`; otherwise 0.
    pub kind: usize,
    /// The key's accesses or bytes.
    pub amount: u64,
}

/// The top keys of a store.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Ranking {
    /// The accesses or bytes of all keys; 0 in a ranking by size.
    pub total: u64,
    /// The keys.
    pub keys: Vec<RankedKey>,
}

impl Ranking {
    /// Sorts the keys by type and then by descending amount, and retains `count` of each type.
    pub fn truncate(&mut self, count: usize) {
        self.keys.sort_unstable_by(|a, b| {
            (a.kind, Reverse(a.amount), &a.key).cmp(&(b.kind, Reverse(b.amount), &b.key))
        });
        let mut seen = [0; TYPE_NAMES.len()];
        self.keys.retain(|key| {
            seen.get_mut(key.kind).is_some_and(|seen| {
                *seen += 1;
                *seen <= count
            })
        });
    }
}

impl TopKeys {
    /// Parses the command. Also returns its store, which is `store` unless it names another.
    pub fn parse<'a>(
        args: Args<'_>,
        registry: &'a Registry,
        mut store: &'a Store,
    ) -> Result<(Self, &'a Store), ReplyError> {
        let (mut by, mut count, mut node) = (By::Count, KEYS_DEFAULT, None);
        let mut cursor = Cursor::at(args, 2);
        // The ACL check for `STORE` relies on every option having exactly one value.
        while cursor.remaining() > 0 {
            if cursor.word("STORE") {
                store = registry.find(cursor.required()?).ok_or(error::UNKNOWN_STORE)?;
            } else if cursor.word("BY") {
                let words = [("COUNT", By::Count), ("BYTES", By::Bytes), ("SIZE", By::Size)];
                by = cursor.one_of(words).ok_or(WRONG_MEASURE)?;
            } else if cursor.word("COUNT") {
                count =
                    cursor.next().and_then(|number| integer_in(number, 1..=KEYS_MAX)).ok_or(WRONG_COUNT)?;
            } else if cursor.word("NODE") {
                node = Some(String::from_utf8_lossy(cursor.required()?).into_owned());
            } else {
                return Err(error::SYNTAX);
            }
        }
        Ok((Self { store: store.name(), by, count, node }, store))
    }

    /// Ranks this node's keys. `with_shard` locks a shard and calls its second argument.
    pub fn rank<E>(
        &self,
        store: &Store,
        leads: impl Fn(usize) -> bool,
        now: UnixMillis,
        with_shard: impl Fn(usize, &mut dyn FnMut(&Shard)) -> Result<(), E>,
    ) -> Result<Ranking, E> {
        if self.by != By::Size {
            let measure = if self.by == By::Count { Measure::Count } else { Measure::Bytes };
            let top = store.traffic.top(measure, self.count);
            let keys = top.keys.into_iter().map(|it| RankedKey { key: it.key, kind: 0, amount: it.count });
            return Ok(Ranking { total: top.total, keys: keys.collect() });
        }
        let mut ranking = Ranking::default();
        for shard in (0..store.keyspace().shards()).filter(|shard| leads(*shard)) {
            with_shard(shard, &mut |shard| {
                for kind in 0..TYPE_NAMES.len() {
                    shard.visit_biggest(kind, now, |entry| {
                        ranking.keys.push(RankedKey {
                            key: entry.key().into(),
                            kind,
                            amount: entry.footprint() as u64,
                        });
                    });
                }
            })?;
            // Key names can be long, so hold no more than the reply needs.
            ranking.truncate(self.count);
        }
        Ok(ranking)
    }

    /// Writes the reply, a map to which the caller appends `more` entries.
    pub fn write(&self, ranking: &Ranking, more: usize, reply: &mut ReplyWriter) {
        let is_sampled = self.by != By::Size;
        reply.map(more + if is_sampled { 6 } else { 3 });
        reply.field("store").bulk(&self.store);
        reply.field("by").bulk(self.by.word());
        if is_sampled {
            reply.field("half-life-seconds").number(HALF_LIFE_SECONDS);
            reply.field("total").number(ranking.total);
        }
        reply.field("keys").array(ranking.keys.len());
        for RankedKey { key, kind, amount } in &ranking.keys {
            reply.map(3);
            reply.field("key").bulk(key);
            if !is_sampled {
                reply.field("type").bulk(TYPE_NAMES[*kind]);
            }
            reply.bulk(self.by.word());
            reply.number(*amount);
            if is_sampled {
                reply.field("share").double(*amount as f64 / ranking.total.max(1) as f64);
            }
        }
        if is_sampled {
            reply.field("estimated").integer(1);
        }
    }
}

fn top(context: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (query, store) = TopKeys::parse(args, context.registry(), context.store())?;
    if query.node.is_some() {
        return Err(NO_NODE_FILTER);
    }
    let ranking = query.rank(
        store,
        |shard| context.leads_in(store, shard),
        context.now(),
        |shard, read| context.with_shard_of(store, shard, read),
    )?;
    query.write(&ranking, 0, reply);
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::test_bench::Bench;

    fn flat_reply(bench: &mut Bench, line: &str) -> String {
        bench.run_line(line).replace("\r\n", " ")
    }

    #[test]
    fn the_largest_keys_are_listed_by_type_and_stay_current() {
        let mut bench = Bench::new();
        let empty = "*6 $5 store $7 default $2 by $4 size $4 keys *0";
        assert_eq!(flat_reply(&mut bench, "HOTKEYS TOP BY SIZE").trim_end(), empty);
        for n in 1..=9 {
            bench.run(&["SET".to_owned(), format!("s{n}"), "x".repeat(1000 << n)]);
            bench.run(&["RPUSH".to_owned(), "list".to_owned(), "x".repeat(1000)]);
        }
        let top = flat_reply(&mut bench, "HOTKEYS TOP BY SIZE COUNT 2");
        assert!(top.contains("keys *3 *6 $3 key $2 s9 $4 type $6 string $4 size :5"), "{top}");
        assert!(top.contains("$3 key $4 list $4 type $4 list $4 size :") && top.contains("$2 s8 "), "{top}");
        bench.table(&[("DEL s9", ":1"), ("SET s8 small", "+OK"), ("PEXPIRE list 10", ":1")]);
        bench.advance(20);
        let top = flat_reply(&mut bench, "HOTKEYS TOP BY SIZE COUNT 1");
        assert!(top.contains("keys *1 *6 $3 key $2 s7 "), "{top}");
        bench.run_line("FLUSHALL");
        assert_eq!(flat_reply(&mut bench, "HOTKEYS TOP BY SIZE").trim_end(), empty);
    }

    #[test]
    fn arguments_are_parsed_and_validated() {
        let mut bench = Bench::new();
        let nothing = "*12 $5 store $6 second $2 by $5 bytes $17 half-life-seconds :60 $5 total :0 $4 keys *0 $9 estimated :1";
        bench.table(&[
            ("HOTKEYS TOP STORE second BY bytes COUNT 64", nothing),
            ("HOTKEYS TOP STORE nowhere", "-NOSTORE There is no such store."),
            ("HOTKEYS TOP BY weight", "-ERR BY must be count, bytes or size"),
            ("HOTKEYS TOP COUNT 65", "-ERR COUNT must be between 1 and 64"),
            ("HOTKEYS TOP COUNT", "-ERR COUNT must be between 1 and 64"),
            ("HOTKEYS TOP BY", "-ERR BY must be count, bytes or size"),
            ("HOTKEYS TOP x", "-ERR syntax error"),
        ]);
    }
}
