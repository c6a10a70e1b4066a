//! Keys with a prefix that is never evicted. They are written first and never read, so every policy would evict them.

use crate::connection::{Connection, Pipeline};
use crate::operations::Trait;
use crate::scenario::Scenario;

pub const PREFIX: &str = "protected:";
const KEYS: u64 = 64;

/// The protected keys of a scenario. A scenario has none if its nodes start on a release, which may not know the
/// setting.
pub fn count(scenario: &Scenario) -> u64 {
    if scenario.has(Trait::Upgrades) { 0 } else { KEYS }
}

/// Every second key has a TTL, which is shorter than the TTLs of the other data.
pub fn writes(scenario: &Scenario) -> Pipeline {
    let ttl = |number: u64| if number.is_multiple_of(2) { " EX 80000" } else { "" };
    Pipeline::of((0..count(scenario)).map(|number| format!("SET {PREFIX}{number} {number}{}", ttl(number))))
}

/// The number of protected keys that still exist.
pub fn remaining(scenario: &Scenario, connection: &mut Connection) -> Result<u64, String> {
    connection.sum(&Pipeline::of((0..count(scenario)).map(|number| format!("EXISTS {PREFIX}{number}"))))
}
