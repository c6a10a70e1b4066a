//! RDB versions. Redis numbers its versions from 1, and Valkey 9 and later from 80. A type byte added since
//! that split can mean different encodings in the two.

/// The version that Redis 5.0 to 6.2 write.
pub const REDIS_5: u16 = 9;
/// The version that Redis 7.0 writes.
pub const REDIS_7_0: u16 = 10;
/// The version that Redis 7.2 writes.
pub const REDIS_7_2: u16 = 11;
/// The version that Redis 7.4 writes: hash fields may have TTLs.
pub const REDIS_7_4: u16 = 12;
/// The version that Redis 8.6 writes: keys may have metadata.
pub const REDIS_8_6: u16 = 13;
/// The version that Redis 8.8 writes: it adds arrays and released stream entries.
pub const REDIS_8_8: u16 = 14;
/// The version that Redis 8.10 writes: it adds hash templates.
pub const REDIS_8_10: u16 = 15;
/// The newest Redis version that can be read.
pub const REDIS_NEWEST: u16 = REDIS_8_10;
/// The version that Valkey 9.0 writes: hash fields may have TTLs.
pub const VALKEY_9: u16 = 80;
/// The version that Valkey 9.2 writes: it adds path hashes.
pub const VALKEY_9_2: u16 = 81;
/// The newest Valkey version that can be read.
pub const VALKEY_NEWEST: u16 = VALKEY_9_2;

/// Whether `version` is the Redis version `first` or a later one, and not a Valkey version.
pub fn is_redis_since(version: u16, first: u16) -> bool {
    (first..VALKEY_9).contains(&version)
}

/// Whether values of this version can be read.
pub fn is_known(version: u16) -> bool {
    (1..=REDIS_NEWEST).contains(&version) || (VALKEY_9..=VALKEY_NEWEST).contains(&version)
}
