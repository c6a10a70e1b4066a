//! Value digests, independent of the encoding and of the element order in unordered collections.

use xxhash_rust::xxh3::{Xxh3, xxh3_64_with_seed, xxh3_128};

use crate::keyspace::entry::UnixMillis;
use crate::keyspace::seen::Seen;
use crate::rdb::{Writer, write_value};
use crate::value::stream::Stream;
use crate::value::stream::idempotency::Retention;
use crate::value::view::ValueRef;

/// Digest length, the same as in Redis.
const BYTES: usize = 20;

/// A non-cryptographic digest. It detects accidental differences, not tampering.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Digest([u8; BYTES]);

impl Digest {
    /// Adds bytes. The order of calls does not matter.
    fn add(&mut self, bytes: &[u8]) {
        let wide = xxh3_128(bytes).to_be_bytes();
        let narrow = xxh3_64_with_seed(bytes, 1).to_be_bytes();
        let hash = wide.iter().chain(&narrow);
        self.0.iter_mut().zip(hash).for_each(|(byte, hash)| *byte ^= hash);
    }

    /// Adds another digest. The order of calls does not matter.
    pub fn join(&mut self, other: Self) {
        self.add(&other.0);
    }

    /// Adds bytes. The order of calls matters.
    pub fn mix(&mut self, bytes: &[u8]) {
        self.add(bytes);
        let before = std::mem::take(self);
        self.add(&before.0);
    }

    /// The first 64 bits.
    pub fn short(self) -> u64 {
        self.0.first_chunk().map_or(0, |bytes| u64::from_le_bytes(*bytes))
    }

    /// In hexadecimal digits.
    pub fn text(self) -> String {
        self.0.iter().map(|byte| format!("{byte:02x}")).collect()
    }
}

/// The digest of a key and its value.
pub fn of_entry(entry: Seen<'_>, expires: bool, now: UnixMillis) -> Digest {
    let mut digest = of_value(entry, expires, now);
    digest.mix(entry.key());
    digest
}

/// The digest of a value and of whether it has a TTL. Expired parts are excluded. A damaged value has a digest that no
/// intact one has.
pub fn of_value(entry: Seen<'_>, expires: bool, now: UnixMillis) -> Digest {
    let mut digest = entry.with_value(|value| of_content(value, now)).unwrap_or(Digest([0xff; BYTES]));
    if expires {
        digest.add(DEADLINE);
    }
    digest
}

/// The digest of a value, excluding expired parts.
pub fn of_content(value: ValueRef<'_>, now: UnixMillis) -> Digest {
    let mut digest = Digest::default();
    digest.mix(value.type_name().as_bytes());
    match value {
        ValueRef::Bloom(filter) => {
            digest.mix(&filter.header());
            filter.links().iter().for_each(|link| digest.mix(&link.data().contiguous()));
        }
        ValueRef::Cuckoo(filter) => {
            digest.mix(&filter.header());
            filter.tables().iter().for_each(|table| digest.mix(&table.data().contiguous()));
        }
        ValueRef::Str(text) => digest.mix(&text.bytes()),
        ValueRef::List(list) => list.iter().for_each(|element| digest.mix(&element.bytes())),
        ValueRef::Set(set) => set.iter().for_each(|member| digest.add(&member.bytes())),
        ValueRef::Hash(hash) => {
            hash.iter().filter(|pair| pair.deadline.is_none_or(|at| at > now)).for_each(|pair| {
                let mut one = Digest::default();
                one.mix(&pair.field.bytes());
                one.mix(&pair.value.bytes());
                if pair.deadline.is_some() {
                    one.add(DEADLINE);
                }
                digest.join(one);
            })
        }
        ValueRef::Stream(stream) => mix_stream(&mut digest, stream, now),
        ValueRef::ZSet(zset) => zset.iter().for_each(|pair| {
            let mut one = Digest::default();
            one.mix(&pair.member.bytes());
            one.mix(&pair.score.to_be_bytes());
            digest.join(one);
        }),
        module => digest.mix(&hash_encoding(module).to_be_bytes()),
    }
    digest
}

/// Hashes the RDB encoding of a module type, without buffering it.
fn hash_encoding(value: ValueRef<'_>) -> u128 {
    let mut hasher = Xxh3::new();
    let mut sink = |bytes: &[u8]| {
        hasher.update(bytes);
        Ok(())
    };
    Writer::exact(Vec::new())
        .stream(&mut sink, |writer| write_value(value, writer))
        .expect("the sink cannot fail");
    hasher.digest128()
}

/// The digest of a stream's entries alone.
pub fn of_stream_entries(stream: &Stream) -> Digest {
    let mut digest = Digest::default();
    mix_entries(&mut digest, stream);
    digest
}

fn mix_entries(digest: &mut Digest, stream: &Stream) {
    for entry in stream.log().iter() {
        digest.mix(&entry.id.text());
        for (field, value) in entry.fields {
            digest.mix(&field.bytes());
            digest.mix(&value.bytes());
        }
    }
}

/// A stream without released entries or idempotency state has the same digest as in earlier releases.
fn mix_stream(digest: &mut Digest, stream: &Stream, now: UnixMillis) {
    mix_entries(digest, stream);
    for (name, group) in stream.groups() {
        for id in group.released() {
            digest.mix(name);
            digest.mix(&id.text());
        }
    }
    let retention = stream.idempotency().retention();
    if retention != Retention::DEFAULT {
        digest.mix(&(retention.seconds as u64).to_le_bytes());
        digest.mix(&(retention.records as u64).to_le_bytes());
    }
    for (producer, records) in stream.idempotency().producers_from(b"") {
        for (request, id) in records.iter().filter(|(_, id)| retention.covers(id.ms, now)) {
            digest.mix(producer);
            digest.mix(request);
            digest.mix(&id.text());
        }
    }
}

const DEADLINE: &[u8] = b"deadline";
