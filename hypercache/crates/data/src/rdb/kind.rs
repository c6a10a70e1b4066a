//! RDB type bytes, which identify a value's type and encoding.

pub const STRING: u8 = 0;
/// Elements one by one.
pub const LIST: u8 = 1;
/// Members one by one.
pub const SET: u8 = 2;
/// Members with scores in text.
pub const ZSET_TEXT: u8 = 3;
/// Fields and values one by one.
pub const HASH: u8 = 4;
/// Members with binary scores.
pub const ZSET: u8 = 5;
/// Fields and values in a zipmap.
pub const HASH_ZIPMAP: u8 = 9;
/// Elements in a ziplist.
pub const LIST_ZIPLIST: u8 = 10;
/// Integers of equal width.
pub const SET_INTEGERS: u8 = 11;
/// Members and scores in a ziplist.
pub const ZSET_ZIPLIST: u8 = 12;
/// Fields and values in a ziplist.
pub const HASH_ZIPLIST: u8 = 13;
/// Quicklist nodes, each a ziplist.
pub const LIST_ZIPLISTS: u8 = 14;
/// A module value in the format of the Redis 4.0 release candidates.
pub const MODULE_EARLY: u8 = 6;
/// A module value: a type ID and tagged items.
pub const MODULE: u8 = 7;
/// Entries of a stream in listpacks, and its groups.
pub const STREAM_EARLY: u8 = 15;
/// Fields and values in a listpack.
pub const HASH_LISTPACK: u8 = 16;
/// Members and scores in a listpack.
pub const ZSET_LISTPACK: u8 = 17;
/// Quicklist nodes, each a listpack or a single element.
pub const LIST_PIECES: u8 = 18;
/// As `STREAM_EARLY`, with the IDs and counters that account for deleted entries.
pub const STREAM_REMEMBERING: u8 = 19;
/// Members in a listpack.
pub const SET_LISTPACK: u8 = 20;
/// As `STREAM_REMEMBERING`, with the time at which each consumer was last active.
pub const STREAM: u8 = 21;
/// As `HASH_TIMED`, with absolute deadlines, as release candidates of Redis 7.4 wrote it.
pub const HASH_TIMED_EARLY: u8 = 22;
/// As `HASH_TIMED_LISTPACK`, without the earliest deadline at its beginning, as release candidates of Redis
/// 7.4 wrote it.
pub const HASH_TIMED_LISTPACK_EARLY: u8 = 23;
/// The earliest deadline, then each field's relative deadline, name and value.
pub const HASH_TIMED: u8 = 24;
/// The earliest deadline; fields, values and deadlines in a listpack.
pub const HASH_TIMED_LISTPACK: u8 = 25;
/// As `STREAM`, with its producers' idempotency records.
pub const STREAM_IDEMPOTENT: u8 = 26;
/// As `STREAM_IDEMPOTENT`, with the pending entries of each group that `XNACK` has released.
pub const STREAM_RELEASED: u8 = 27;
/// A sparse array, which HyperCache does not have.
pub const ARRAY: u8 = 28;
/// The names of a hash template, then a listpack of a template ID and the values.
pub const HASH_TEMPLATE_LISTPACK: u8 = 29;
/// Only in files: a listpack of a template ID and the values.
pub const HASH_TEMPLATE_LISTPACK_ID: u8 = 30;
/// The names of a hash template, then the values one by one.
pub const HASH_TEMPLATE: u8 = 31;
/// Only in files: a template ID, then the values one by one.
pub const HASH_TEMPLATE_ID: u8 = 32;
/// A rate limiter, which only special builds of Redis have.
pub const GCRA: u8 = 33;
/// Not a type: the metadata that modules have attached to a key. The type follows it.
pub const KEY_METADATA: u8 = 243;

/// In Valkey's versions of the format: fields, values and absolute deadlines one by one.
pub const VALKEY_HASH_TIMED: u8 = 22;
/// In Valkey's versions of the format: a path hash, which HyperCache does not have.
pub const VALKEY_PATH_HASH: u8 = 23;

/// A quicklist node that is a single element.
pub const PIECE_PLAIN: u64 = 1;
/// A quicklist node that is a listpack.
pub const PIECE_PACKED: u64 = 2;

/// A string encoded as an 8-bit integer. Special string encodings set both high bits of the length byte.
pub const INTEGER_8: u8 = 0;
/// A string that is an integer of 16 bits.
pub const INTEGER_16: u8 = 1;
/// A string that is an integer of 32 bits.
pub const INTEGER_32: u8 = 2;
/// A string that is compressed.
pub const COMPRESSED: u8 = 3;
