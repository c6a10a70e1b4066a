//! Keys with a prefix that is never evicted. They are written first and never read, so every policy would evict them.

use crate::connection::{Connection, Pipeline};

pub const PREFIX: &str = "protected:";
pub const KEYS: u64 = 64;

/// Every second key has a TTL, which is shorter than the TTLs of the other data.
pub fn writes() -> Pipeline {
    let ttl = |number: u64| if number.is_multiple_of(2) { " EX 80000" } else { "" };
    Pipeline::of((0..KEYS).map(|number| format!("SET {PREFIX}{number} {number}{}", ttl(number))))
}

/// The number of protected keys that still exist.
pub fn remaining(connection: &mut Connection) -> Result<u64, String> {
    connection.sum(&Pipeline::of((0..KEYS).map(|number| format!("EXISTS {PREFIX}{number}"))))
}
