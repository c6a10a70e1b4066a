//! A borrowed view of a value, independent of how it is stored.

use std::ptr::from_ref;

use crate::value::Value;
use crate::value::bloom::Bloom;
use crate::value::cuckoo::Cuckoo;
use crate::value::hash::Hash;
use crate::value::json::Json;
use crate::value::list::List;
use crate::value::set::Set;
use crate::value::size_class::size_class;
use crate::value::sketch::Sketch;
use crate::value::stream::Stream;
use crate::value::string::StrRef;
use crate::value::zset::ZSet;

/// The names that `TYPE` returns. Those after `stream` are the names that RedisBloom and RedisJSON use.
pub const TYPE_NAMES: [&str; 12] = [
    "string",
    "list",
    "set",
    "zset",
    "hash",
    "stream",
    "MBbloom--",
    "MBbloomCF",
    "ReJSON-RL",
    "CMSk-TYPE",
    "TopK-TYPE",
    "TDIS-TYPE",
];

/// Smaller values are dropped immediately, because passing them to another thread would cost more.
const LONG_TO_DROP_BYTES: usize = 1 << 20;

/// A value for reading.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum ValueRef<'a> {
    /// A Bloom filter.
    Bloom(&'a Bloom),
    /// A cuckoo filter.
    Cuckoo(&'a Cuckoo),
    /// Fields with values.
    Hash(&'a Hash),
    /// A JSON document.
    Json(&'a Json),
    /// Elements in the order they were put in.
    List(&'a List),
    /// Members without order.
    Set(&'a Set),
    /// A count-min sketch, a top-k list or a t-digest.
    Sketch(&'a Sketch),
    /// A string of bytes, or a number kept as one.
    Str(StrRef<'a>),
    /// Entries in the order of their IDs, and the groups that read them.
    Stream(&'a Stream),
    /// Members in the order of their scores.
    ZSet(&'a ZSet),
}

impl<'a> ValueRef<'a> {
    /// The name that `TYPE` returns.
    pub fn type_name(self) -> &'static str {
        TYPE_NAMES[self.type_index()]
    }

    /// The index of its type in `TYPE_NAMES`.
    #[inline]
    pub fn type_index(self) -> usize {
        match self {
            Self::Str(_) => 0,
            Self::List(_) => 1,
            Self::Set(_) => 2,
            Self::ZSet(_) => 3,
            Self::Hash(_) => 4,
            Self::Stream(_) => 5,
            Self::Bloom(_) => 6,
            Self::Cuckoo(_) => 7,
            Self::Json(_) => 8,
            Self::Sketch(sketch) => 9 + sketch.type_index(),
        }
    }

    /// The name that `OBJECT ENCODING` returns.
    pub fn encoding(self) -> &'static str {
        match self {
            Self::Bloom(_) | Self::Cuckoo(_) | Self::Json(_) | Self::Sketch(_) => "raw",
            Self::Hash(hash) => hash.encoding(),
            Self::List(list) => list.encoding(),
            Self::Set(set) => set.encoding(),
            Self::Str(string) => string.encoding(),
            Self::Stream(_) => "stream",
            Self::ZSet(zset) => zset.encoding(),
        }
    }

    /// Heap bytes, in constant time. A box counts as its size class, nested allocations as their requested
    /// size, and a string as its bytes, whether inline or not.
    pub fn heap_bytes(self) -> usize {
        match self {
            Self::Bloom(filter) => size_class(size_of::<Bloom>()) + filter.heap_bytes(),
            Self::Cuckoo(filter) => size_class(size_of::<Cuckoo>()) + filter.heap_bytes(),
            Self::Hash(hash) => hash.heap_bytes(),
            Self::Json(json) => size_class(size_of::<Json>()) + json.heap_bytes(),
            Self::List(list) => list.heap_bytes(),
            Self::Set(set) => set.heap_bytes(),
            Self::Sketch(sketch) => size_class(size_of::<Sketch>()) + sketch.heap_bytes(),
            Self::Str(string) => string.heap_bytes(),
            Self::Stream(stream) => size_class(size_of::<Stream>()) + stream.heap_bytes(),
            Self::ZSet(zset) => zset.heap_bytes(),
        }
    }

    /// The address of a collection's allocation, if any.
    pub fn address(self) -> Option<*const u8> {
        match self {
            Self::Bloom(filter) => Some(from_ref(filter).cast()),
            Self::Cuckoo(filter) => Some(from_ref(filter).cast()),
            Self::Hash(hash) => hash.address(),
            Self::Json(json) => Some(from_ref(json).cast()),
            Self::List(list) => list.address(),
            Self::Set(set) => set.address(),
            Self::Sketch(sketch) => Some(from_ref(sketch).cast()),
            Self::Str(_) => None,
            Self::Stream(stream) => Some(from_ref(stream).cast()),
            Self::ZSet(zset) => zset.address(),
        }
    }

    /// Whether the value is large enough to be worth dropping in the background.
    #[inline]
    pub fn takes_long_to_drop(self) -> bool {
        self.heap_bytes() >= LONG_TO_DROP_BYTES
    }

    /// A copy of it.
    pub fn to_value(self) -> Value {
        match self {
            Self::Bloom(filter) => filter.clone().into(),
            Self::Cuckoo(filter) => filter.clone().into(),
            Self::Hash(hash) => hash.clone().into(),
            Self::Json(json) => json.clone().into(),
            Self::List(list) => list.clone().into(),
            Self::Set(set) => set.clone().into(),
            Self::Sketch(sketch) => sketch.clone().into(),
            Self::Str(string) => string.to_str().into(),
            Self::Stream(stream) => stream.clone().into(),
            Self::ZSet(zset) => zset.clone().into(),
        }
    }

    /// The Bloom filter, if it is one.
    pub fn as_bloom(self) -> Option<&'a Bloom> {
        match self {
            Self::Bloom(filter) => Some(filter),
            _ => None,
        }
    }

    /// The cuckoo filter, if it is one.
    pub fn as_cuckoo(self) -> Option<&'a Cuckoo> {
        match self {
            Self::Cuckoo(filter) => Some(filter),
            _ => None,
        }
    }

    /// The hash, if it is one.
    #[inline]
    pub fn as_hash(self) -> Option<&'a Hash> {
        match self {
            Self::Hash(hash) => Some(hash),
            _ => None,
        }
    }

    /// The JSON document, if it is one.
    pub fn as_json(self) -> Option<&'a Json> {
        match self {
            Self::Json(json) => Some(json),
            _ => None,
        }
    }

    /// The list, if it is one.
    #[inline]
    pub fn as_list(self) -> Option<&'a List> {
        match self {
            Self::List(list) => Some(list),
            _ => None,
        }
    }

    /// The set, if it is one.
    #[inline]
    pub fn as_set(self) -> Option<&'a Set> {
        match self {
            Self::Set(set) => Some(set),
            _ => None,
        }
    }

    /// The sketch, if it is one.
    pub fn as_sketch(self) -> Option<&'a Sketch> {
        match self {
            Self::Sketch(sketch) => Some(sketch),
            _ => None,
        }
    }

    /// The string, if it is one.
    #[inline]
    pub fn as_str(self) -> Option<StrRef<'a>> {
        match self {
            Self::Str(string) => Some(string),
            _ => None,
        }
    }

    /// The stream, if it is one.
    pub fn as_stream(self) -> Option<&'a Stream> {
        match self {
            Self::Stream(stream) => Some(stream),
            _ => None,
        }
    }

    /// The sorted set, if it is one.
    #[inline]
    pub fn as_zset(self) -> Option<&'a ZSet> {
        match self {
            Self::ZSet(zset) => Some(zset),
            _ => None,
        }
    }

    /// Whether it is an empty collection, which is equivalent to a missing key. Always false for streams,
    /// which retain their last ID and groups, and for filters, which retain their capacity.
    pub fn is_empty_collection(self) -> bool {
        match self {
            Self::Hash(hash) => hash.is_empty(),
            Self::List(list) => list.is_empty(),
            Self::Set(set) => set.is_empty(),
            Self::ZSet(zset) => zset.is_empty(),
            _ => false,
        }
    }

    /// Whether only a build with the Redis 8 commands can load it.
    pub fn needs_redis_8(self) -> bool {
        matches!(self, Self::Json(_) | Self::Sketch(_)) || self.as_stream().is_some_and(Stream::needs_redis_8)
    }

    /// The earliest hash field deadline, in milliseconds since the Unix epoch.
    pub fn earliest_part(self) -> Option<u64> {
        self.as_hash().and_then(Hash::earliest)
    }
}
