//! The cursors that `HSCAN`, `SSCAN` and `ZSCAN` give to clients.
//!
//! All tables of a process have one hash order, so a cursor stays valid when its value is compressed, moved or loaded again.
//! The cursor carries a tag of that order. In another process the tag differs, and the scan starts over.

use std::hash::{BuildHasher, RandomState};
use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::value::records::Position;

/// A secret hash seed, so that clients cannot choose colliding keys. Lookup results do not depend on it.
pub(super) static SEED: LazyLock<u64> = LazyLock::new(|| RandomState::new().hash_one(()));

/// With the position, a tag up to this one is exact as a JavaScript number.
const TAG_MAX: u64 = (1 << 21) - 1;

/// Never 0, so that no cursor looks like the start of a scan.
fn tag() -> u64 {
    1 + xxh3_64_with_seed(b"", *SEED) % TAG_MAX
}

/// The cursor with which a client continues at `position`.
pub fn cursor_at(position: Position) -> u64 {
    (tag() << Position::BITS) | u64::from(position)
}

/// Where a scan continues, or `None` if the number lies beyond all cursors.
pub fn position_of(cursor: u64) -> Option<Position> {
    match cursor >> Position::BITS {
        found if found == tag() => Some(cursor as Position),
        ..=TAG_MAX => Some(0),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cursor_of_this_process_continues() {
        let cursor = cursor_at(Position::MAX);
        assert!(cursor < 1 << 53);
        assert_eq!(position_of(cursor), Some(Position::MAX));
        assert_eq!([cursor ^ (1 << 40), 12_345, u64::MAX].map(position_of), [Some(0), Some(0), None]);
    }
}
