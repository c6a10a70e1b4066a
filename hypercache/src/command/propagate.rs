//! Rewrites a write as commands that have the same effect on a Redis replica.
//!
//! A replica has its own clock, randomness and floating-point arithmetic, and may be as old as Redis 7.0. A
//! command that depends on one of them is replaced by a description of its result, read from the locked
//! shards.

mod stream;

use crate::command::context::Locks;
use crate::command::context::Place;
use crate::command::spec::Group;
use crate::command::table::table;
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::key::HashedKey;
use crate::rdb::Format;
use crate::rdb::part;
use crate::rdb::payload;
use crate::resp::Args;
use crate::store::Registry;
use crate::store::Store;
use crate::store::feed::Batch;
use crate::value::hash::Hash;
use crate::value::number;
use crate::value::view::ValueRef;

const FILTER: &str = "a Bloom or cuckoo filter was written, which other servers cannot read";
const SKETCH: &str = "a count-min sketch, Top-K or t-digest was written, which other servers cannot read";
const JSON: &str = "a JSON document was written, which a replica without the JSON module would miss";
/// A command of a later version is replaced by the values of its keys.
const OLDEST_REPLICA: &str = "7.0.0";

/// Adds the writes to one store to the pending commands of its locks.
pub struct Propagation<'l, 'a> {
    registry: &'a Registry,
    store: &'l Store,
    locks: &'l mut Locks<'a>,
    batch: Batch,
}

/// A key as it is after the write.
struct Found<'s> {
    value: ValueRef<'s>,
    deadline: Option<UnixMillis>,
}

/// Writes commands for one database.
struct Out<'b> {
    batch: &'b mut Batch,
    database: usize,
}

impl<'l, 'a> Propagation<'l, 'a> {
    /// Returns `None` if no replica follows the store.
    #[inline]
    pub fn begin(registry: &'a Registry, store: &'l Store, locks: &'l mut Locks<'a>) -> Option<Self> {
        registry.feed().covers(store).then(|| Self {
            registry,
            store,
            batch: locks.writes.take_batch(),
            locks,
        })
    }

    /// Adds a command that has just changed data. `has_default_ttl` says whether the store gave a TTL to its
    /// keys.
    #[cold]
    pub fn command(mut self, args: Args<'_>, has_default_ttl: bool) {
        let command = table().resolve(args);
        let keys = || command.spec.keys.positions(args).map(|at| &args[at]);
        match command.name.as_str() {
            _ if matches!(command.spec.group, Group::Bloom | Group::Cuckoo) => {
                self.registry.feed().end(FILTER)
            }
            _ if matches!(command.spec.group, Group::Cms | Group::TopK | Group::TDigest) => {
                self.registry.feed().end(SKETCH)
            }
            _ if command.spec.group == Group::Json => self.registry.feed().end(JSON),
            name if command.spec.group == Group::Stream => self.stream_command(name, args),
            "REPLAPPLY" => {
                let inner = args.from(3 + keys().count());
                match table().resolve(inner) {
                    wrapped if wrapped.spec.group == Group::Stream => {
                        self.stream_command(&wrapped.name, inner)
                    }
                    _ => keys().for_each(|key| self.value(key)),
                }
            }
            "SET" | "SETEX" | "PSETEX" | "INCRBYFLOAT" => self.value(&args[1]),
            "EXPIRE" | "PEXPIRE" | "EXPIREAT" | "PEXPIREAT" | "GETEX" => self.deadline(&args[1]),
            // The earlier parts of a large value are sent with the last one.
            "RESTORE"
                if part::is_part(&args[3]) && part::Part::read(&args[3]).is_ok_and(|it| !it.is_last()) => {}
            "RESTORE" | "GEOSEARCHSTORE" => self.value(&args[1]),
            "GEORADIUS" | "GEORADIUSBYMEMBER" => keys().skip(1).for_each(|key| self.value(key)),
            "HINCRBYFLOAT" => self.fields(&args[1], [&args[2]]),
            "HSETEX" => self.fields(&args[1], field_names(args, 2)),
            "HEXPIRE" | "HPEXPIRE" | "HEXPIREAT" | "HPEXPIREAT" | "HPERSIST" | "HGETEX" | "HGETDEL" => {
                self.fields(&args[1], field_names(args, 1));
            }
            "BITOP" if !["AND", "OR", "XOR", "NOT"].iter().any(|word| is(&args[1], word)) => {
                self.value(&args[2])
            }
            "ZUNIONSTORE" | "ZINTERSTORE"
                if args.iter().skip(keys().count() + 2).any(|word| is(word, "COUNT")) =>
            {
                self.value(&args[1])
            }
            "FLUSHDB" => self.out().push([&b"FLUSHDB"[..]]),
            name if name == "PFDEBUG" || command.spec.since > OLDEST_REPLICA => {
                keys().for_each(|key| self.value(key))
            }
            _ => self.out().push(args.iter()),
        }
        if has_default_ttl {
            keys().for_each(|key| self.deadline(key));
        }
    }

    /// Adds the exchange of this store's keys with those of another.
    pub fn swap(mut self, other: usize) {
        let (own, other) = (self.store.index().to_string(), other.to_string());
        self.batch.push(None, [b"SWAPDB", own.as_bytes(), other.as_bytes()]);
        // The deletion of an expired key is appended immediately, and must not overtake this.
        self.registry.feed().append(&std::mem::take(&mut self.batch));
    }

    fn out(&mut self) -> Out<'_> {
        Out { batch: &mut self.batch, database: self.store.index() }
    }

    fn find(&mut self, key: &[u8]) -> (Out<'_>, Option<Found<'_>>) {
        let place = Place::within(self.store, key);
        let found = self.locks.shard(place).and_then(|shard| {
            let shard = &*shard;
            let entry = shard.get(HashedKey { bytes: key, hash: place.hash })?;
            Some(Found { value: entry.value(), deadline: shard.deadline(entry) })
        });
        (Out { batch: &mut self.batch, database: self.store.index() }, found)
    }

    /// Adds commands that recreate a key's current state.
    fn value(&mut self, key: &[u8]) {
        let feed = self.registry.feed();
        let (mut out, found) = self.find(key);
        let Some(Found { value, deadline }) = found else { return out.push([b"DEL", key]) };
        let time = deadline.unwrap_or(0).to_string();
        match value {
            ValueRef::Bloom(_) | ValueRef::Cuckoo(_) => feed.end(FILTER),
            ValueRef::Sketch(_) => feed.end(SKETCH),
            ValueRef::Json(_) => feed.end(JSON),
            ValueRef::Str(text) => {
                let ttl = deadline.map(|_| [b"PXAT", time.as_bytes()]);
                out.push([b"SET", key, &text.bytes()].into_iter().chain(ttl.into_iter().flatten()));
            }
            // Redis and Valkey encode field TTLs differently, but have the same commands.
            ValueRef::Hash(hash) if hash.earliest().is_some() => {
                out.push([b"DEL", key]);
                hash.iter().for_each(|pair| out.field(key, hash, pair.field));
                deadline.into_iter().for_each(|_| out.push([b"PEXPIREAT", key, time.as_bytes()]));
            }
            _ => {
                let payload = payload::of_value_for(Format::Redis7_0, value);
                out.push([b"RESTORE", key, time.as_bytes(), &payload, b"REPLACE", b"ABSTTL"]);
            }
        }
    }

    /// Adds a command that sets a key's current expiration time.
    fn deadline(&mut self, key: &[u8]) {
        let (mut out, found) = self.find(key);
        match found.map(|found| found.deadline) {
            None => out.push([b"DEL", key]),
            Some(None) => out.push([b"PERSIST", key]),
            Some(Some(deadline)) => out.push([b"PEXPIREAT", key, deadline.to_string().as_bytes()]),
        }
    }

    /// Adds commands that recreate the current state of these hash fields.
    fn fields<'f>(&mut self, key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>) {
        let (mut out, found) = self.find(key);
        let Some((hash, deadline)) = found.and_then(|it| Some((it.value.as_hash()?, it.deadline))) else {
            return out.push([b"DEL", key]);
        };
        fields.into_iter().for_each(|field| out.field(key, hash, field));
        // The replica's hash may have been empty in between, and lost its TTL.
        if let Some(deadline) = deadline {
            out.push([b"PEXPIREAT", key, deadline.to_string().as_bytes()]);
        }
    }
}

impl Drop for Propagation<'_, '_> {
    fn drop(&mut self) {
        self.locks.writes.put_batch(self.registry.feed(), std::mem::take(&mut self.batch));
    }
}

impl Out<'_> {
    fn push<'a>(&mut self, args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>) {
        self.batch.push(Some(self.database), args);
    }

    fn field(&mut self, key: &[u8], hash: &Hash, field: &[u8]) {
        let Some(pair) = hash.pair(field) else { return self.push([b"HDEL", key, field]) };
        self.push([b"HSET", key, field, pair.value]);
        if let Some(deadline) = pair.deadline {
            self.push([b"HPEXPIREAT", key, deadline.to_string().as_bytes(), b"FIELDS", b"1", field]);
        }
    }
}

fn is(argument: &[u8], word: &str) -> bool {
    argument.eq_ignore_ascii_case(word.as_bytes())
}

/// The names after `FIELDS count`, where each field has `width` arguments. Options may follow them.
fn field_names(args: Args<'_>, width: usize) -> impl Iterator<Item = &[u8]> {
    let mut rest = args.iter().skip(2).skip_while(|word| !is(word, "FIELDS"));
    let count = rest.nth(1).and_then(number::decimal).and_then(|count| usize::try_from(count).ok());
    rest.step_by(width).take(count.unwrap_or(0))
}
