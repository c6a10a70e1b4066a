//! The cursors that `SCAN` gives to clients.
//!
//! A position means something only in the hash order of one seed, and each node has its own. A cursor therefore carries a tag
//! of that order. Only the order of the partitions is the same everywhere, so a scan that meets another order repeats its
//! current partition.

use crate::keyspace::Keyspace;
use crate::keyspace::table::{Position, TAG_MASK};

impl Keyspace {
    /// The cursor with which a client continues at `position`.
    pub fn cursor_at(&self, position: Position) -> u64 {
        position | self.order_tag()
    }

    /// Where a scan continues, so that it misses nothing that the cursor had yet to reach.
    pub fn position_of(&self, cursor: u64) -> Position {
        if cursor & TAG_MASK == self.order_tag() {
            cursor & !TAG_MASK
        } else {
            self.partition_begin(self.partition_at(cursor))
        }
    }

    fn order_tag(&self) -> u64 {
        let session_bits = if self.by_session() { self.shard_bits } else { 0 };
        self.seed.hash(&[session_bits as u8, self.partition_bits as u8]) & TAG_MASK
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::key::HashSeed;
    use crate::keyspace::setup::Setup;

    #[test]
    fn a_cursor_of_another_order_returns_to_the_start_of_its_partition() {
        let keyspace = |seed, by_session| {
            Keyspace::new(64, Setup { partition_bits: 4, by_session, ..Setup::plain(HashSeed(seed)) })
        };
        let own = keyspace(1, false);
        let (begin, inside) = (own.partition_begin(5), own.first_position(5 * 4 + 2));
        assert_eq!(own.position_of(own.cursor_at(inside)), inside);
        // The last two are an invented cursor, and that of a node that passes from one leader to the next.
        for cursor in
            [keyspace(2, false).cursor_at(inside), keyspace(1, true).cursor_at(inside), inside + 7, begin]
        {
            assert_eq!(own.position_of(cursor), begin);
        }
    }
}
