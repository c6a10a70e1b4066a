//! The data types, independent of keys, commands, clocks and locks.

pub mod bits;
pub mod bloom;
mod counted;
pub mod cuckoo;
pub mod equality;
mod filter_form;
pub mod frozen;
pub mod geo;
pub mod glob;
pub mod hash;
pub mod heavy_hitters;
pub mod hyperloglog;
pub mod json;
pub mod lcs;
pub mod limits;
pub mod list;
pub mod records;
pub mod set;
pub mod shareable;
pub mod sketch;
pub mod split_mix;
pub mod stream;
pub mod varint;
pub mod view;
pub mod zset;

pub use hypercache_protocol::number;
pub use hypercache_protocol::size_class;
pub use hypercache_protocol::string;

use crate::value::bloom::Bloom;
use crate::value::cuckoo::Cuckoo;
use crate::value::hash::Hash;
use crate::value::json::Json;
use crate::value::list::List;
use crate::value::set::Set;
use crate::value::size_class::size_class;
use crate::value::sketch::Sketch;
use crate::value::stream::Stream;
use crate::value::string::Str;
use crate::value::string::StrRef;
use crate::value::view::ValueRef;
use crate::value::zset::ZSet;

/// A key's value. Types that are usually small store their head inline, and so in the key's entry. The others
/// are boxed.
#[derive(Debug, Clone, PartialEq)]
pub enum Value {
    /// A Bloom filter.
    Bloom(Box<Bloom>),
    /// A cuckoo filter.
    Cuckoo(Box<Cuckoo>),
    /// Fields with values.
    Hash(Hash),
    /// A JSON document.
    Json(Box<Json>),
    /// Elements in the order they were put in.
    List(List),
    /// Members without order.
    Set(Set),
    /// A count-min sketch, a top-k list or a t-digest.
    Sketch(Box<Sketch>),
    /// A string of bytes, or a number kept as one.
    Str(Str),
    /// Entries in the order of their IDs, and the groups that read them.
    Stream(Box<Stream>),
    /// Members in the order of their scores.
    ZSet(ZSet),
}

impl Value {
    /// A borrowed, read-only view.
    #[inline]
    pub fn view(&self) -> ValueRef<'_> {
        match self {
            Self::Bloom(filter) => ValueRef::Bloom(filter),
            Self::Cuckoo(filter) => ValueRef::Cuckoo(filter),
            Self::Hash(hash) => ValueRef::Hash(hash),
            Self::Json(json) => ValueRef::Json(json),
            Self::List(list) => ValueRef::List(list),
            Self::Set(set) => ValueRef::Set(set),
            Self::Sketch(sketch) => ValueRef::Sketch(sketch),
            Self::Str(string) => ValueRef::Str(string.view()),
            Self::Stream(stream) => ValueRef::Stream(stream),
            Self::ZSet(zset) => ValueRef::ZSet(zset),
        }
    }

    /// The name that `TYPE` returns.
    pub fn type_name(&self) -> &'static str {
        self.view().type_name()
    }

    /// The name that `OBJECT ENCODING` returns.
    pub fn encoding(&self) -> &'static str {
        self.view().encoding()
    }

    /// Drops the value. If its elements are allocated separately, calls `between` every few hundred elements.
    pub fn dispose(self, between: &mut dyn FnMut()) {
        match self {
            Self::Hash(hash) => hash.dispose(between),
            Self::Set(set) => set.dispose(between),
            Self::ZSet(zset) => zset.dispose(between),
            _ => {}
        }
    }

    /// Heap bytes, in constant time. The top-level allocation counts as its size class, and nested
    /// allocations as their requested size.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Str(string) => size_class(string.heap_bytes()),
            _ => self.view().heap_bytes(),
        }
    }

    /// The Bloom filter, if it is one.
    pub fn as_bloom(&self) -> Option<&Bloom> {
        self.view().as_bloom()
    }

    /// The Bloom filter for changing in place, if it is one.
    pub fn as_bloom_mut(&mut self) -> Option<&mut Bloom> {
        match self {
            Self::Bloom(filter) => Some(filter),
            _ => None,
        }
    }

    /// The cuckoo filter, if it is one.
    pub fn as_cuckoo(&self) -> Option<&Cuckoo> {
        self.view().as_cuckoo()
    }

    /// The cuckoo filter for changing in place, if it is one.
    pub fn as_cuckoo_mut(&mut self) -> Option<&mut Cuckoo> {
        match self {
            Self::Cuckoo(filter) => Some(filter),
            _ => None,
        }
    }

    /// The hash, if it is one.
    pub fn as_hash(&self) -> Option<&Hash> {
        self.view().as_hash()
    }

    /// The hash for changing in place, if it is one.
    pub fn as_hash_mut(&mut self) -> Option<&mut Hash> {
        match self {
            Self::Hash(hash) => Some(hash),
            _ => None,
        }
    }

    /// The JSON document, if it is one.
    pub fn as_json(&self) -> Option<&Json> {
        self.view().as_json()
    }

    /// The JSON document for changing in place, if it is one.
    pub fn as_json_mut(&mut self) -> Option<&mut Json> {
        match self {
            Self::Json(json) => Some(json),
            _ => None,
        }
    }

    /// The list, if it is one.
    pub fn as_list(&self) -> Option<&List> {
        self.view().as_list()
    }

    /// The list for changing in place, if it is one.
    #[inline]
    pub fn as_list_mut(&mut self) -> Option<&mut List> {
        match self {
            Self::List(list) => Some(list),
            _ => None,
        }
    }

    /// The set, if it is one.
    pub fn as_set(&self) -> Option<&Set> {
        self.view().as_set()
    }

    /// The set for changing in place, if it is one.
    #[inline]
    pub fn as_set_mut(&mut self) -> Option<&mut Set> {
        match self {
            Self::Set(set) => Some(set),
            _ => None,
        }
    }

    /// The sketch, if it is one.
    pub fn as_sketch(&self) -> Option<&Sketch> {
        self.view().as_sketch()
    }

    /// The sketch for changing in place, if it is one.
    pub fn as_sketch_mut(&mut self) -> Option<&mut Sketch> {
        match self {
            Self::Sketch(sketch) => Some(sketch),
            _ => None,
        }
    }

    /// The string, if it is one.
    pub fn as_str(&self) -> Option<StrRef<'_>> {
        self.view().as_str()
    }

    /// The string for changing in place, if it is one.
    pub fn as_str_mut(&mut self) -> Option<&mut Str> {
        match self {
            Self::Str(string) => Some(string),
            _ => None,
        }
    }

    /// The stream, if it is one.
    pub fn as_stream(&self) -> Option<&Stream> {
        self.view().as_stream()
    }

    /// The stream for changing in place, if it is one.
    pub fn as_stream_mut(&mut self) -> Option<&mut Stream> {
        match self {
            Self::Stream(stream) => Some(stream),
            _ => None,
        }
    }

    /// The sorted set, if it is one.
    pub fn as_zset(&self) -> Option<&ZSet> {
        self.view().as_zset()
    }

    /// The sorted set for changing in place, if it is one.
    #[inline]
    pub fn as_zset_mut(&mut self) -> Option<&mut ZSet> {
        match self {
            Self::ZSet(zset) => Some(zset),
            _ => None,
        }
    }

    /// As `ValueRef::is_empty_collection`.
    #[inline]
    pub fn is_empty_collection(&self) -> bool {
        self.view().is_empty_collection()
    }
}

impl From<Bloom> for Value {
    fn from(filter: Bloom) -> Self {
        Self::Bloom(Box::new(filter))
    }
}

impl From<Cuckoo> for Value {
    fn from(filter: Cuckoo) -> Self {
        Self::Cuckoo(Box::new(filter))
    }
}

impl From<Hash> for Value {
    fn from(hash: Hash) -> Self {
        Self::Hash(hash)
    }
}

impl From<Json> for Value {
    fn from(json: Json) -> Self {
        Self::Json(Box::new(json))
    }
}

impl From<List> for Value {
    fn from(list: List) -> Self {
        Self::List(list)
    }
}

impl From<Set> for Value {
    fn from(set: Set) -> Self {
        Self::Set(set)
    }
}

impl From<Sketch> for Value {
    fn from(sketch: Sketch) -> Self {
        Self::Sketch(Box::new(sketch))
    }
}

impl From<Str> for Value {
    fn from(string: Str) -> Self {
        Self::Str(string)
    }
}

impl From<Stream> for Value {
    fn from(stream: Stream) -> Self {
        Self::Stream(Box::new(stream))
    }
}

impl From<ZSet> for Value {
    fn from(zset: ZSet) -> Self {
        Self::ZSet(zset)
    }
}
