//! Rewrites a write as commands that have the same effect on a Redis replica.
//!
//! A replica has its own clock, randomness and floating-point arithmetic, and may be as old as Redis 7.0. A
//! command that depends on one of them is replaced by a description of its result, read from the locked
//! shards. A table entry selects one of the functions here with `Spec::propagate`.

mod stream;

use hypercache_data::keyspace::key::HashedKey;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::rdb::{Format, part, payload};
use hypercache_data::value::hash::Hash;
use hypercache_data::value::number;
use hypercache_data::value::view::ValueRef;
use hypercache_resp::Args;
use hypercache_store::feed::{Batch, Need};
use hypercache_store::{Registry, Store};
pub use stream::group_position;

use crate::context::{Locks, Place};
use crate::spec::{Group, NodeCommand, Run, Spec, has_option};
use crate::table::table;

const DAMAGED: &str = "a compressed value is damaged";

const OLDEST_REPLICA: &str = "7.0.0";

/// Adds the commands that Redis replicas receive for a write.
pub type Propagate = fn(&mut Propagation<'_, '_>, &Spec, Args<'_>);

/// Adds the writes to one store to the pending commands of its locks.
pub struct Propagation<'l, 'a> {
    registry: &'a Registry,
    store: &'l Store,
    locks: &'l mut Locks<'a>,
    batch: Batch,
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
        registry.feed.covers(store).then(|| Self { registry, store, batch: locks.writes.take_batch(), locks })
    }

    /// Adds a command that has just changed data. `has_default_ttl` says whether the store gave a TTL to its
    /// keys.
    #[cold]
    pub fn command(mut self, args: Args<'_>, has_default_ttl: bool) {
        let spec = table().resolve(args).spec;
        self.add(spec, args);
        // In a session store the TTL belongs to the session, whatever the command says.
        if has_default_ttl || self.store.keyspace().by_session() {
            deadlines(&mut self, spec, args);
        }
    }

    /// Adds the exchange of this store's keys with those of another.
    pub fn swap(mut self, other: usize) {
        let (feed, own) = (&self.registry.feed, self.store.index());
        if !self.registry.get(other).is_some_and(|store| feed.covers(store)) {
            return feed.end("a store was swapped with one that replicas do not receive");
        }
        self.batch.name_database(own.max(other));
        self.batch.push(None, [b"SWAPDB", own.to_string().as_bytes(), other.to_string().as_bytes()]);
        // The deletion of an expired key is appended immediately, and must not overtake this.
        feed.append(&std::mem::take(&mut self.batch));
    }

    fn add(&mut self, spec: &Spec, args: Args<'_>) {
        if is_verbatim(spec) {
            self.out().push(args.iter())
        } else {
            spec.propagate.unwrap_or(if is_module(spec) { module } else { values })(self, spec, args)
        }
    }

    /// Adds a command that only HyperCache nodes run, instead of the last `replaced` ones.
    pub fn for_nodes<'w>(
        &mut self,
        replaced: usize,
        args: impl IntoIterator<Item = &'w [u8], IntoIter: Clone>,
    ) {
        self.batch.push_for_nodes((Some(self.store.index()), replaced), args);
    }

    fn out(&mut self) -> Out<'_> {
        Out { batch: &mut self.batch, database: self.store.index() }
    }

    fn find(&mut self, key: &[u8]) -> (Out<'_>, Option<Seen<'_>>) {
        let place = Place::within(self.store, key);
        let found =
            self.locks.shard(place).and_then(|shard| shard.see(HashedKey { bytes: key, hash: place.hash }));
        (Out { batch: &mut self.batch, database: self.store.index() }, found)
    }

    /// Adds commands that recreate a key's current state.
    fn value(&mut self, key: &[u8]) {
        let feed = &self.registry.feed;
        let (mut out, found) = self.find(key);
        let Some(found) = found else { return out.push([b"DEL", key]) };
        let (Ok(value), deadline) = (found.value(), found.deadline()) else { return feed.end(DAMAGED) };
        let time = deadline.unwrap_or(0).to_string();
        let need = Need::of(value);
        need.into_iter().for_each(|need| out.batch.require(need, out.database, key));
        match value {
            ValueRef::Str(text) => {
                let ttl = deadline.map(|_| [b"PXAT", time.as_bytes()]);
                out.push([b"SET", key, &text.bytes()].into_iter().chain(ttl.into_iter().flatten()));
            }
            // Redis and Valkey encode field TTLs differently, but have the same commands.
            ValueRef::Hash(hash) if hash.earliest().is_some() => {
                out.push([b"DEL", key]);
                hash.iter().for_each(|pair| out.field(key, hash, &pair.field.bytes()));
                deadline.into_iter().for_each(|_| out.push([b"PEXPIREAT", key, time.as_bytes()]));
            }
            _ => {
                let restore = |payload| [b"RESTORE", key, time.as_bytes(), payload, b"REPLACE", b"ABSTTL"];
                let plain = payload::of_value_for(Format::Redis7_0, value);
                let exact = Format::Redis7_0.loses(value).map(|_| payload::of_value(value));
                out.push(restore(&plain[..]));
                if let Some(exact) = &exact {
                    out.batch.push_for_nodes((Some(out.database), 1), restore(&exact[..]));
                }
            }
        }
    }

    /// Adds a command that sets a key's current expiration time.
    fn deadline(&mut self, key: &[u8]) {
        let (mut out, found) = self.find(key);
        match found.map(|found| found.deadline()) {
            None => out.push([b"DEL", key]),
            Some(None) => out.push([b"PERSIST", key]),
            Some(Some(deadline)) => out.push([b"PEXPIREAT", key, deadline.to_string().as_bytes()]),
        }
    }

    /// Adds commands that recreate the current state of these hash fields.
    fn fields<'f>(&mut self, key: &[u8], fields: impl IntoIterator<Item = &'f [u8]>) {
        let feed = &self.registry.feed;
        let (mut out, found) = self.find(key);
        let Ok(value) = found.map(Seen::value).transpose() else { return feed.end(DAMAGED) };
        let (Some(hash), deadline) = (value.and_then(ValueRef::as_hash), found.and_then(Seen::deadline))
        else {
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
        self.locks.writes.put_batch(&self.registry.feed, std::mem::take(&mut self.batch));
    }
}

impl Out<'_> {
    fn push<'a>(&mut self, args: impl IntoIterator<Item = &'a [u8], IntoIter: Clone>) {
        self.batch.push(Some(self.database), args);
    }

    fn field(&mut self, key: &[u8], hash: &Hash, field: &[u8]) {
        let Some(pair) = hash.pair(field) else { return self.push([b"HDEL", key, field]) };
        self.push([b"HSET", key, field, &pair.value.bytes()]);
        if let Some(deadline) = pair.deadline {
            self.batch.require(Need::FieldTtls, self.database, key);
            self.push([b"HPEXPIREAT", key, deadline.to_string().as_bytes(), b"FIELDS", b"1", field]);
        }
    }
}

/// Whether replicas receive a command as it is. That is the default for the commands of Redis 7.0. For later ones it
/// is `values`, and for those of modules it is `module`.
pub fn is_verbatim(spec: &Spec) -> bool {
    spec.propagate.is_none() && spec.since <= OLDEST_REPLICA && !is_module(spec)
}

fn is_module(spec: &Spec) -> bool {
    use Group::{Bloom, Cms, Cuckoo, Json, TDigest, TopK};
    matches!(spec.group, Bloom | Cms | Cuckoo | Json | TDigest | TopK)
}

/// Adds a `PUBLISH` or `SPUBLISH` of a transaction or a script, in order with its writes. Ignores other commands.
#[inline]
pub fn message<'a>(registry: &'a Registry, locks: &mut Locks<'a>, spec: &Spec, args: Args<'_>) {
    if registry.feed.is_active()
        && matches!(spec.run, Run::Node(NodeCommand::Publish | NodeCommand::SPublish))
    {
        let mut batch = locks.writes.take_batch();
        batch.push(None, args.iter());
        locks.writes.put_batch(&registry.feed, batch);
    }
}

/// The command itself, which only HyperCache nodes can apply. A replica with the JSON module needs the documents.
fn module(to: &mut Propagation<'_, '_>, spec: &Spec, args: Args<'_>) {
    let need = to.find(&args[1]).1.and_then(Seen::plain).and_then(Need::of);
    let Some(need) = need.filter(|need| *need != Need::Json || !to.registry.feed.sends_documents()) else {
        return values(to, spec, args);
    };
    for need in [need, Need::Native(need.reason())] {
        to.batch.require(need, to.store.index(), &args[1]);
    }
    to.for_nodes(0, args.iter());
}

/// The command itself for HyperCache nodes, and nothing for other replicas, because Redis 7.0 has no such state.
pub fn only_nodes(to: &mut Propagation<'_, '_>, _: &Spec, args: Args<'_>) {
    to.for_nodes(0, args.iter());
}

/// The whole value of each key that the command writes. This is correct for any command.
pub fn values(to: &mut Propagation<'_, '_>, spec: &Spec, args: Args<'_>) {
    for (index, at) in spec.keys.positions(args).enumerate() {
        if !spec.key_access().of_key(args, index).contains(&"RO") {
            to.value(&args[at]);
        }
    }
}

/// The expiration time of each key.
pub fn deadlines(to: &mut Propagation<'_, '_>, spec: &Spec, args: Args<'_>) {
    spec.keys.positions(args).for_each(|at| to.deadline(&args[at]));
}

/// The hash field that follows the key.
pub fn field(to: &mut Propagation<'_, '_>, _: &Spec, args: Args<'_>) {
    to.fields(&args[1], [&args[2]]);
}

/// The hash fields after `FIELDS count`, each of which has `WIDTH` arguments. Options may follow them.
pub fn fields<const WIDTH: usize>(to: &mut Propagation<'_, '_>, _: &Spec, args: Args<'_>) {
    let mut rest = args.iter().skip(2).skip_while(|word| !word.eq_ignore_ascii_case(b"FIELDS"));
    let count = rest.nth(1).and_then(number::decimal).and_then(|count| usize::try_from(count).ok());
    to.fields(&args[1], rest.step_by(WIDTH).take(count.unwrap_or(0)));
}

/// Nothing, because the handler has added the result.
pub fn nothing(_: &mut Propagation<'_, '_>, _: &Spec, _: Args<'_>) {}

/// The command without its options.
pub fn name_only(to: &mut Propagation<'_, '_>, spec: &Spec, _: Args<'_>) {
    to.out().push([spec.name.as_bytes()]);
}

/// The value of a `RESTORE`. The earlier parts of a large value are sent with the last one.
pub fn restored(to: &mut Propagation<'_, '_>, _: &Spec, args: Args<'_>) {
    if !(part::is_part(&args[3]) && part::Part::read(&args[3]).is_ok_and(|it| !it.is_last())) {
        to.value(&args[1]);
    }
}

/// A `BITOP`, or its result if Redis 7.0 lacks the operator.
pub fn bit_operation(to: &mut Propagation<'_, '_>, _: &Spec, args: Args<'_>) {
    if has_option(args.from(1).first(1), &["AND", "OR", "XOR", "NOT"]) {
        to.out().push(args.iter())
    } else {
        to.value(&args[2])
    }
}

/// A `ZUNIONSTORE` or `ZINTERSTORE`, or its result if Redis 7.0 lacks the aggregate function.
pub fn aggregation(to: &mut Propagation<'_, '_>, spec: &Spec, args: Args<'_>) {
    let options = args.from(spec.keys.positions(args).count() + 2);
    if has_option(options, &["COUNT"]) { to.value(&args[1]) } else { to.out().push(args.iter()) }
}

/// The effect of the command inside a `REPLAPPLY`.
pub fn wrapped(to: &mut Propagation<'_, '_>, spec: &Spec, args: Args<'_>) {
    let inner = args.from(3 + spec.keys.positions(args).count());
    match table().resolve(inner).spec {
        wrapped if wrapped.group == Group::Stream => to.add(wrapped, inner),
        _ => values(to, spec, args),
    }
}
