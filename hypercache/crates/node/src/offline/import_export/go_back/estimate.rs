//! Estimates the `used_memory` that a key takes in Redis after it is loaded from an RDB file.
//!
//! The sizes follow the data structures of Redis 7.0, Redis 8.8 and Valkey 9.1 with jemalloc, and are rounded up. The
//! tests in `tests/peers_slow/import/service/room.rs` compare them with those servers.

use std::collections::BTreeMap;

use hypercache_data::rdb::Format;
use hypercache_data::value::element::Element;
use hypercache_data::value::hash::Hash;
use hypercache_data::value::json::Node;
use hypercache_data::value::limits::Limits;
use hypercache_data::value::list::List;
use hypercache_data::value::set::Set;
use hypercache_data::value::size_class::size_class;
use hypercache_data::value::stream::Stream;
use hypercache_data::value::view::ValueRef;
use hypercache_data::value::zset::ZSet;

/// The object that holds a value.
const OBJECT_BYTES: usize = 16;
/// The slots of a key in a hash table that has just doubled.
const SLOT_BYTES: usize = 16;
/// A hash table without its slots.
const TABLE_BYTES: usize = 128;
/// The longest string that shares the allocation of its object.
const EMBEDDED_BYTES_MAX: usize = 44;
const LISTPACK_BYTES: usize = 7;
/// The size of a quicklist, and also of each of its nodes.
const QUICKLIST_BYTES: usize = 48;
/// An empty skip list.
const SKIP_LIST_BYTES: usize = 704;
/// The longest score in a listpack.
const SCORE_BYTES_MAX: usize = 26;
/// The first element is the fixed size of the index of a hash's field TTLs. The second element is the size that each
/// field adds to the index.
const FIELD_TTL_BYTES: (usize, usize) = (256, 48);
const STREAM_BYTES: usize = 256;
/// A block in the radix tree of a stream.
const STREAM_BLOCK_BYTES: usize = 96;
/// A consumer group or a consumer.
const GROUP_BYTES: usize = 320;

/// The memory layout of a server.
pub struct Estimator {
    format: Format,
    limits: Limits,
    /// An entry of a hash table. Newer servers mostly store keys in the slots.
    entry_bytes: usize,
    /// A member in a skip list.
    rank_bytes: usize,
    /// A pending entry of a consumer group.
    pending_bytes: usize,
}

impl Estimator {
    /// For the server that reads `format` and has these `CONFIG` parameters.
    pub fn new(format: Format, parameters: &BTreeMap<String, String>) -> Self {
        let mut limits = Limits::DEFAULT;
        for (name, limit) in [
            ("hash-max-listpack-entries", &mut limits.hash_listpack_entries),
            ("hash-max-listpack-value", &mut limits.hash_listpack_value),
            ("set-max-intset-entries", &mut limits.set_intset_entries),
            ("set-max-listpack-entries", &mut limits.set_listpack_entries),
            ("set-max-listpack-value", &mut limits.set_listpack_value),
            ("zset-max-listpack-entries", &mut limits.zset_listpack_entries),
            ("zset-max-listpack-value", &mut limits.zset_listpack_value),
        ] {
            *limit = parameters.get(name).and_then(|value| value.parse().ok()).unwrap_or(*limit);
        }
        let (entry_bytes, rank_bytes, pending_bytes) = match format {
            Format::Redis5 | Format::Redis7_0 | Format::Redis7_2 => (32, 56, 192),
            Format::Redis7_4 => (32, 56, 320),
            Format::Redis8_8 => (8, 44, 320),
            Format::Valkey9 => (8, 44, 192),
        };
        Self { format, limits, entry_bytes, rank_bytes, pending_bytes }
    }

    /// The bytes of a key with its value.
    pub fn key(&self, key: &[u8], value: ValueRef<'_>, has_ttl: bool) -> u64 {
        let in_table = self.entry_bytes + SLOT_BYTES;
        let ttl = if has_ttl { in_table.max(32) } else { 0 };
        (in_table + ttl + string(key.len()) + OBJECT_BYTES + self.value(value)) as u64
    }

    fn value(&self, value: ValueRef<'_>) -> usize {
        match value {
            ValueRef::Str(text) if text.integer().is_some() => 0,
            ValueRef::Str(text) if text.len() <= EMBEDDED_BYTES_MAX => allocation(text.len() + 4).max(16),
            ValueRef::Str(text) => string(text.len()),
            ValueRef::Hash(hash) => self.hash(hash),
            ValueRef::List(list) => self.list(list),
            ValueRef::Set(set) => self.set(set),
            ValueRef::ZSet(zset) => self.zset(zset),
            ValueRef::Stream(stream) => self.stream(stream),
            _ => value.as_json().map_or_else(|| value.heap_bytes(), |document| json(document.root())),
        }
    }

    /// Whether the server has listpacks for small sets and lists.
    fn packs_all_types(&self) -> bool {
        !matches!(self.format, Format::Redis5 | Format::Redis7_0)
    }

    /// The listpack of these elements. Before Redis 7.0 it is a ziplist, whose entries can be longer.
    fn listpack(&self, count: usize, bytes: usize) -> usize {
        allocation(LISTPACK_BYTES + bytes + if self.format == Format::Redis5 { count + 4 } else { 0 })
    }

    /// A hash table of `count` entries, without their strings.
    fn table(&self, count: usize) -> usize {
        TABLE_BYTES + count.next_power_of_two().max(4) * size_of::<u64>() + count * self.entry_bytes
    }

    fn hash(&self, hash: &Hash) -> usize {
        let sizes = Sizes::of(hash.iter().flat_map(|pair| [pair.field, pair.value]));
        if hash.earliest().is_some() {
            return self.table(hash.len())
                + sizes.strings
                + FIELD_TTL_BYTES.0
                + hash.len() * FIELD_TTL_BYTES.1;
        }
        if hash.len() <= self.limits.hash_listpack_entries && sizes.longest <= self.limits.hash_listpack_value
        {
            return self.listpack(2 * hash.len(), sizes.packed);
        }
        self.table(hash.len()) + sizes.strings
    }

    fn list(&self, list: &List) -> usize {
        let pieces = list.pieces_from(0);
        let frame = if pieces.len() == 1 && self.packs_all_types() { 0 } else { QUICKLIST_BYTES };
        frame + pieces.map(|(bytes, elements)| frame + self.listpack(elements.count(), bytes)).sum::<usize>()
    }

    fn set(&self, set: &Set) -> usize {
        if set.len() <= self.limits.set_intset_entries {
            let width = |number| match (i16::try_from(number), i32::try_from(number)) {
                (Ok(_), _) => 2,
                (_, Ok(_)) => 4,
                _ => 8,
            };
            let widest =
                set.iter().try_fold(0_usize, |widest, member| Some(widest.max(width(member.number()?))));
            if let Some(widest) = widest {
                return allocation(8 + set.len() * widest);
            }
        }
        let sizes = Sizes::of(set.iter());
        let is_small =
            set.len() <= self.limits.set_listpack_entries && sizes.longest <= self.limits.set_listpack_value;
        if is_small && self.packs_all_types() {
            return self.listpack(set.len(), sizes.packed);
        }
        self.table(set.len()) + sizes.strings
    }

    fn zset(&self, zset: &ZSet) -> usize {
        let sizes = Sizes::of(zset.iter().map(|pair| pair.member));
        if zset.len() <= self.limits.zset_listpack_entries && sizes.longest <= self.limits.zset_listpack_value
        {
            let scores = zset.iter().map(|pair| match pair.score as i64 {
                whole if whole as f64 == pair.score && whole.unsigned_abs() < 1 << 52 => {
                    Element::Int(whole).listpack_bytes()
                }
                _ => SCORE_BYTES_MAX,
            });
            return self.listpack(2 * zset.len(), sizes.packed + scores.sum::<usize>());
        }
        self.table(zset.len()) + sizes.strings + SKIP_LIST_BYTES + zset.len() * self.rank_bytes
    }

    fn stream(&self, stream: &Stream) -> usize {
        // A block also has two counts, of up to five bytes each.
        let block = |bytes: usize| STREAM_BLOCK_BYTES + allocation(LISTPACK_BYTES + 10 + bytes);
        let blocks: usize =
            stream.log().written_blocks_from(0).map(|(_, _, bytes, _)| block(bytes.len())).sum();
        let groups = stream.groups().map(|(_, group)| {
            (1 + group.consumers_len()) * GROUP_BYTES + group.pending().len() * self.pending_bytes
        });
        STREAM_BYTES + blocks + groups.sum::<usize>()
    }
}

/// The sizes of a collection's elements in both encodings.
#[derive(Default)]
struct Sizes {
    longest: usize,
    /// As entries of a listpack.
    packed: usize,
    /// As separate strings.
    strings: usize,
}

impl Sizes {
    fn of<'a>(elements: impl Iterator<Item = Element<'a>>) -> Self {
        elements.fold(Self::default(), |sizes, element| Self {
            longest: sizes.longest.max(element.text_len()),
            packed: sizes.packed + element.listpack_bytes(),
            strings: sizes.strings + string(element.text_len()),
        })
    }
}

/// The size of a RedisJSON document. The module shares equal strings, but this estimate does not.
fn json(node: &Node) -> usize {
    let text = |length: usize| 32 + allocation(16 + length);
    match node {
        Node::Null | Node::Bool(_) => 0,
        Node::String(string) => text(string.bytes().len()),
        Node::Array(array) => {
            allocation(16 + 8 * array.len().next_power_of_two().max(4))
                + array.iter().map(json).sum::<usize>()
        }
        Node::Object(object) => {
            let members = object.iter().map(|(name, value)| text(name.bytes().len()) + json(value));
            allocation(16 + 26 * object.len().next_power_of_two().max(4)) + members.sum::<usize>()
        }
        _ => 16,
    }
}

/// A string with its header and terminator.
fn string(length: usize) -> usize {
    let header = match length {
        0..32 => 1,
        32..256 => 3,
        256..65_536 => 5,
        _ => 9,
    };
    allocation(header + length + 1)
}

/// The allocated size for `bytes`. Above 8 bytes, some builds of jemalloc have only size classes that are multiples of
/// 16.
fn allocation(bytes: usize) -> usize {
    if bytes <= 8 { 8 } else { size_class(bytes.next_multiple_of(16)) }
}
