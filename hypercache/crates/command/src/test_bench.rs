//! A test bench that runs command lines against its own stores, as the engine would, with a clock that the
//! test controls.
#![allow(clippy::unwrap_used, clippy::new_without_default, reason = "only tests use it")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use hypercache_config as config;
use hypercache_config::environment::FORCE_COMPRESSION_VARIABLE;
use hypercache_data::keyspace::Census;
use hypercache_data::keyspace::departure::Departure;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::journal::{Author, Via};
use hypercache_data::keyspace::key::HashSeed;
use hypercache_data::keyspace::loan::Annex;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::Swept;
use hypercache_data::value::element::Element;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::set::Set;
use hypercache_data::value::stream::Stream;
use hypercache_data::value::view::ValueRef;
use hypercache_resp::{Args, OwnedArgs, Protocol, ReplyWriter};
use hypercache_store::Registry;
use hypercache_store::events::{Notices, Selection};
use hypercache_store::indexes::StoredIndex;

use crate::context::{Effects, Garbage, Locks, Stamp};
use crate::spec::{Flags, Run};
use crate::table::table;
use crate::{Context, ReplyError};

/// Stores named `default` and `second`, and the state of one client.
pub struct Bench {
    registry: Registry,
    selected: usize,
    stamp: Stamp,
    protocol: Protocol,
    /// If set, commands run on a loan of their keys where they can, unless they derive key names.
    pub annex: Option<Annex>,
}

/// The result of one command.
pub struct Executed {
    /// The reply in the selected protocol, or the error reply if the command failed.
    pub reply: Vec<u8>,
    /// Whether it failed.
    pub failed: bool,
    /// The bytes that a failed handler had written, which should be 0.
    pub written_before_failure: usize,
    /// The handler's effects.
    pub effects: Effects,
    /// The data that it set aside to drop later.
    pub garbage: Garbage,
    /// Its key events.
    pub notices: Notices,
}

/// Splits a line into words. `''` is an empty word.
fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().map(|word| if word == "''" { "" } else { word }).collect()
}

/// Stores that compress every value if the environment asks for it, as those of a node do.
fn registry(stores: &[config::Store], cache: &config::Cache, seed: HashSeed) -> Registry {
    let registry = Registry::new(stores, cache, seed);
    if std::env::var_os(FORCE_COMPRESSION_VARIABLE).is_some_and(|value| !value.is_empty()) {
        registry.force_compression();
    }
    registry
}

/// A handler's outputs other than its reply.
#[derive(Default)]
struct Done {
    effects: Effects,
    garbage: Garbage,
    notices: Notices,
}

/// A string's bytes, a collection's live elements in order, or a module type's encoding.
fn content(value: ValueRef<'_>, now: UnixMillis) -> Vec<u8> {
    match value {
        ValueRef::Hash(hash) => {
            let live = hash.iter().filter(|pair| pair.deadline.is_none_or(|deadline| deadline > now));
            let text = live.map(|pair| format!("{pair:?} "));
            text.collect::<String>().into_bytes()
        }
        ValueRef::List(list) => {
            let text = list.iter().map(|element| format!("{:?} ", element.bytes()));
            text.collect::<String>().into_bytes()
        }
        ValueRef::Set(set) => {
            let text = set.iter().map(|member| format!("{:?} ", member.bytes()));
            text.collect::<String>().into_bytes()
        }
        ValueRef::Stream(stream) => stream_content(stream).into_bytes(),
        ValueRef::Str(string) => string.bytes().into_owned(),
        ValueRef::ZSet(zset) => {
            let text = zset.iter().map(|pair| format!("{pair:?} "));
            text.collect::<String>().into_bytes()
        }
        module => hypercache_data::rdb::payload::of_value(module),
    }
}

/// A stream's entries and groups. Omits the consumers' seen times, which reads update without counting a
/// change.
fn stream_content(stream: &Stream) -> String {
    let log = stream.log();
    let mut text =
        format!("{:?} {:?} {:?} {} ", log.first_id(), log.last_id(), log.greatest_deleted_id, log.added);
    for entry in log.iter() {
        text.push_str(&format!("{:?} {:?} ", entry.id, entry.fields.collect::<Vec<_>>()));
    }
    for (name, group) in stream.groups() {
        text.push_str(&format!("{name:?} {:?} {:?} ", group.last_id(), group.entries_read()));
        for consumer in group.consumers() {
            text.push_str(&format!("{:?} {:?} {:?} ", consumer.name(), consumer.active, consumer.pending()));
        }
        for (id, pending) in group.pending() {
            let name = group.consumer(pending.consumer).name();
            text.push_str(&format!("{id:?} {name:?} {} {} ", pending.delivered, pending.deliveries));
        }
    }
    text
}

/// All live keys of all stores: type, content and deadline.
pub type Dump = BTreeMap<(usize, Vec<u8>), (&'static str, Vec<u8>, Option<UnixMillis>)>;

impl Bench {
    /// The reply to a command on a key of the wrong type.
    pub const WRONG_TYPE: &'static str = "-WRONGTYPE Operation against a key holding the wrong kind of value";

    /// Empty stores, the first selected.
    pub fn new() -> Self {
        Self::at(1_700_000_000_000)
    }

    /// Empty stores at this time.
    pub fn at(now: UnixMillis) -> Self {
        Self::with(now, HashSeed(7), Duration::ZERO)
    }

    /// Empty stores at this time, with this hash seed and this default TTL for the first store.
    pub fn with(now: UnixMillis, seed: HashSeed, default_ttl: Duration) -> Self {
        let store =
            |name: &str, default_ttl| config::Store { default_ttl, ..config::Store::named(name.to_owned()) };
        let stores = [store("default", default_ttl), store("second", Duration::ZERO)];
        let cache = config::Cache { shards: 4, ..config::Config::default().cache };
        Self {
            registry: registry(&stores, &cache, seed),
            selected: 0,
            stamp: Stamp { now, seed: 1 },
            protocol: Protocol::Resp2,
            annex: None,
        }
    }

    /// Empty stores at this time: two with session eviction, the first with this default TTL, and one
    /// without.
    pub fn by_session(now: UnixMillis, default_ttl: Duration) -> Self {
        let store = |name: &str, default_ttl, eviction| config::Store {
            default_ttl,
            eviction,
            ..config::Store::named(name.to_owned())
        };
        let stores = [
            store("default", default_ttl, config::Eviction::Session),
            store("second", Duration::ZERO, config::Eviction::Session),
            store("plain", Duration::ZERO, config::Eviction::None),
        ];
        let cache = config::Cache { shards: 4, ..config::Config::default().cache };
        Self { registry: registry(&stores, &cache, HashSeed(7)), ..Self::at(now) }
    }

    /// Compresses every value from now on.
    pub fn force_compression(&mut self) {
        self.registry.force_compression();
    }

    /// Selects a store.
    pub fn select(&mut self, index: usize) {
        self.selected = index;
    }

    /// Switches the protocol version.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// Sets the size limits of the compact encodings.
    pub fn limit(&mut self, limits: Limits) {
        self.registry.change_limits(|present| *present = limits);
    }

    /// Gives the selected store one index, with these arguments of `FT.CREATE`.
    pub fn set_index(&mut self, definition: &str) {
        let args = words(definition).into_iter().map(Vec::from).collect();
        self.registry.get(self.selected).unwrap().set_indexes(vec![StoredIndex { id: 1, args }]);
    }

    /// Runs the expiry sweep on the selected store.
    pub fn sweep(&mut self) -> Swept {
        let (mut swept, keyspace) = (Swept::default(), self.registry.get(self.selected).unwrap().keyspace());
        (0..keyspace.shards())
            .for_each(|shard| swept.add(keyspace.lock(shard).sweep(self.stamp.now, u64::MAX)));
        swept
    }

    /// All stores.
    pub fn registry(&self) -> &Registry {
        &self.registry
    }

    /// Sizes of the selected store.
    pub fn census(&self) -> Census {
        self.registry.get(self.selected).unwrap().census()
    }

    /// Advances the clock.
    pub fn advance(&mut self, millis: u64) {
        self.stamp.now += millis;
    }

    /// Creates a key that holds a set, for wrong-type tests.
    pub fn no_string(&mut self, key: &str) {
        let store = self.registry.get(self.selected).unwrap();
        let hashed = store.keyspace().hashed(key.as_bytes());
        let shard = store.keyspace().shard_of(hashed.hash);
        let mut set = Set::new();
        set.insert(Element::Bytes(b"member"), &Limits::DEFAULT);
        store.keyspace().lock(shard).set(hashed, set.into(), None, self.stamp.now);
    }

    /// Evicts a key, if it exists.
    pub fn evict(&mut self, key: &str) {
        let keyspace = self.registry.get(self.selected).unwrap().keyspace();
        let hashed = keyspace.hashed(key.as_bytes());
        let mut shard = keyspace.lock(keyspace.shard_of(hashed.hash));
        if let Some(entry) = shard.remove(hashed, Departure::Evicted) {
            shard.journal().left(hashed.hash, &entry, Departure::Evicted, self.stamp.now);
        }
    }

    /// Runs each line and compares its reply, with line breaks replaced by spaces.
    pub fn table(&mut self, lines: &[(&str, &str)]) {
        for (line, expected) in lines {
            let reply = self.run_line(line).replace("\r\n", " ");
            assert_eq!(reply.trim_end_matches(' '), expected.trim_end_matches(' '), "{line}");
        }
    }

    /// Runs a line of words and returns its reply. `''` is an empty word.
    pub fn run_line(&mut self, line: &str) -> String {
        self.run(&words(line))
    }

    /// Everything that a complete scan returns. `command` is what precedes the cursor.
    pub fn scan(&mut self, command: &str, options: &str) -> Vec<String> {
        let (mut found, mut cursor) = (Vec::new(), "0".to_owned());
        loop {
            let reply = self.run_line(&format!("{command} {cursor} {options}"));
            found.extend(reply.lines().skip(5).step_by(2).map(str::to_owned));
            cursor = reply.lines().nth(2).unwrap().to_owned();
            if cursor == "0" {
                return found;
            }
        }
    }

    /// Runs a command and returns its reply.
    pub fn run<B: AsRef<[u8]>>(&mut self, parts: &[B]) -> String {
        String::from_utf8_lossy(&self.execute(parts).reply).into_owned()
    }

    /// Copies the filter at `f` to `g` with the `SCANDUMP` and `LOADCHUNK` commands of `family`, until the
    /// reply is `end`. Returns the number of chunks.
    pub fn transfer(&mut self, family: &str, end: &[u8]) -> usize {
        let [dump, load] = ["SCANDUMP", "LOADCHUNK"].map(|name| format!("{family}.{name}"));
        let (mut iterator, mut parts) = ("0".to_owned(), 0);
        loop {
            let reply = self.execute(&[&dump, "f", &iterator]).reply;
            if reply == end {
                return parts;
            }
            let lines: Vec<&[u8]> = reply.splitn(4, |byte| *byte == b'\n').collect();
            assert_eq!(lines[0], b"*2\r");
            iterator = std::str::from_utf8(&lines[1][1..]).unwrap().trim_end().to_owned();
            let data = &lines[3][..lines[3].len() - 2];
            assert_eq!(self.run(&[load.as_bytes(), b"g", iterator.as_bytes(), data]), "+OK\r\n");
            parts += 1;
        }
    }

    /// Runs a line and returns its effects.
    pub fn effects(&mut self, line: &str) -> Effects {
        self.execute(&line.split_whitespace().collect::<Vec<_>>()).effects
    }

    /// Enables keyspace events, including `keymiss` and `new`, and client tracking.
    pub fn listen(&mut self) {
        self.listen_to("KEAmn");
    }

    /// Like `listen`, with these letters of `notify-keyspace-events`.
    pub fn listen_to(&mut self, letters: &str) {
        self.registry.interests.select(Selection::parse(letters.as_bytes()).unwrap());
        self.registry.interests.add_tracker();
    }

    /// Runs each line and compares its events. Each is written as `event:key`, with `@store` for another
    /// store. Each subkey follows as `/field`.
    pub fn events(&mut self, lines: &[(&str, &str)]) {
        for (line, expected) in lines {
            let notices = self.execute(&words(line)).notices;
            let events = notices.keys.iter().filter_map(|notice| {
                let (_, event) = notice.event?;
                let key = String::from_utf8_lossy(&notice.key);
                let at =
                    if notice.store == self.selected { String::new() } else { format!("@{}", notice.store) };
                let fields = notice.fields.iter().map(|field| String::from_utf8_lossy(field));
                Some(fields.fold(format!("{event}:{key}{at}"), |text, field| format!("{text}/{field}")))
            });
            assert_eq!(events.collect::<Vec<_>>().join(" "), *expected, "{line}");
        }
    }

    /// Runs a line and returns the data that it set aside to drop later.
    pub fn garbage(&mut self, line: &str) -> Garbage {
        self.execute(&line.split_whitespace().collect::<Vec<_>>()).garbage
    }

    /// Runs a command.
    pub fn execute<B: AsRef<[u8]>>(&mut self, parts: &[B]) -> Executed {
        // Every request gets a different seed.
        self.stamp.seed = self.stamp.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        let args = OwnedArgs::new(parts);
        let mut reply = ReplyWriter::new(self.protocol);
        let executed = self.handle(args.view(), &mut reply);
        let (done, error) = match executed {
            Ok((done, outcome)) => (done, outcome.err()),
            Err(error) => (Done::default(), Some(error)),
        };
        let Done { effects, garbage, notices } = done;
        let written_before_failure = if error.is_some() { reply.len() } else { 0 };
        if let Some(error) = &error {
            reply.truncate(0);
            reply.error(error.prefix, &error.text);
        }
        Executed {
            reply: reply.take(),
            failed: error.is_some(),
            written_before_failure,
            effects,
            garbage,
            notices,
        }
    }

    /// Runs a line, possibly concurrently with other threads, and asserts that it succeeds.
    pub fn run_beside_others(&self, line: &str) {
        let args = OwnedArgs::new(line.split_whitespace());
        let mut reply = ReplyWriter::new(Protocol::Resp2);
        let (_, outcome) = self.handle(args.view(), &mut reply).unwrap();
        assert_eq!(outcome, Ok(()), "{line}");
    }

    fn handle(&self, args: Args<'_>, reply: &mut ReplyWriter) -> Result<(Done, super::Outcome), ReplyError> {
        let command = table().resolve(args);
        let spec = command.spec;
        if !spec.takes(args.len()) {
            return Err(ReplyError::arity(&command.name));
        }
        let Run::Data(handler) = spec.run else { return Err(ReplyError::unknown_command(args)) };
        let other = match spec.other_store {
            Some(other) => other(args, &self.registry)?,
            None => None,
        };
        let own = spec.keys.positions(args).map(|index| (self.selected, index));
        let keys = own.chain(other).map(|(store, index)| (store, args.get(index).unwrap()));
        let store = self.registry.get(self.selected).unwrap();
        let mut cx = if spec.uses_undeclared_keys(args) {
            let locks = Locks::of_store(&self.registry, self.selected).expect("no script is running");
            Context::with_locks(self.stamp, &self.registry, store, locks)
        } else {
            Context::lock(self.stamp, &self.registry, store, keys).expect("no script is running")
        };
        cx.author = Some(Author::new(7, SocketAddr::from(([127, 0, 0, 1], 50_000)), Via::Resp, 0xabc));
        cx.shows_authors = true;
        if let Some(annex) =
            self.annex.as_ref().filter(|_| command.can_borrow_keys(args) && !spec.uses_undeclared_keys(args))
        {
            let keys = spec.keys.positions(args).map(|index| args.get(index).unwrap());
            cx.locks().lend(
                (&self.registry, store),
                keys,
                (spec.flags.has(Flags::WRITE), self.stamp.now),
                annex,
            );
        }
        let outcome = handler(&mut cx, args, reply);
        cx.locks().take_back();
        let (effects, aside) = (*cx.effects(), cx.take_aside().unwrap_or_default());
        Ok((Done { effects, garbage: aside.garbage, notices: aside.notices }, outcome))
    }

    /// The shards' tracked totals, and the same totals recounted: bytes, and hashes with expiring fields.
    pub fn noted_and_counted(&self) -> [(usize, usize); 2] {
        let (mut noted, mut counted) = ((0, 0), (0, 0));
        for store in self.registry.all() {
            let census = store.census();
            noted = (noted.0 + census.bytes, noted.1 + census.expiring_in_part);
            store.keyspace().scan(0, usize::MAX, |entry| {
                counted.0 += entry.footprint();
                counted.1 += usize::from(entry.earliest_part().is_some());
            });
        }
        [noted, counted]
    }

    /// The contents of the stores.
    pub fn dump(&self) -> Dump {
        dump(&self.registry, self.stamp.now)
    }
}

/// The contents of a registry's stores at `now`.
pub fn dump(registry: &Registry, now: UnixMillis) -> Dump {
    dump_without(registry, now, |entry| entry.expired(now))
}

/// Like `dump`, without the entries for which `is_over` returns true.
pub fn dump_without(registry: &Registry, now: UnixMillis, is_over: impl Fn(Seen<'_>) -> bool) -> Dump {
    let mut dump = Dump::new();
    for store in registry.all() {
        store.keyspace().scan(0, usize::MAX, |entry| {
            if !is_over(entry) {
                let bytes = entry.with_value(|value| content(value, now)).expect("no value is damaged");
                let kept = (entry.type_name(), bytes, entry.deadline());
                dump.insert((store.index(), entry.key().to_vec()), kept);
            }
        });
    }
    dump
}
