//! Looks entries up before their commands do, several at a time.
//!
//! A lookup goes from segment to tags to entry, and waits for memory at each step. Done for several keys side by side, a step takes for all of
//! them about as long as for one.

use crate::keyspace::entry::Entry;
use crate::keyspace::history::History;
use crate::keyspace::table::NOWHERE;
use crate::keyspace::table::Spot;
use crate::keyspace::table::Table;
use crate::prefetch::prefetch;

/// Where a key that is about to be looked up lies, if it is there.
#[derive(Debug, Clone, Copy)]
pub struct Ahead<'a> {
    table: &'a Table,
    history: &'a History,
    spot: Spot,
}

impl Table {
    /// Where a key with this hash lies; `history` is asked about one that is not there.
    #[inline]
    pub fn ahead<'a>(&'a self, hash: u64, history: &'a History) -> Ahead<'a> {
        let segment = self.segment_of(hash);
        prefetch::<2>(self.segments.as_ptr().wrapping_add(segment));
        Ahead { table: self, history, spot: Spot { hash, segment, slot: 0 } }
    }
}

impl Ahead<'_> {
    fn entry(&self) -> Option<&Entry> {
        self.table.segments[self.spot.segment].entries.get(self.spot.slot)
    }
}

/// Takes the steps of all lookups side by side: tags, places, entries, and what these point to. Each pass is so short that the processor is
/// at the last keys before what the first ones need is there.
pub fn bring(keys: &mut [Ahead<'_>]) {
    for Ahead { table, spot, .. } in &*keys {
        table.segments[spot.segment].entries.prefetch_tags();
    }
    for Ahead { table, history, spot } in &mut *keys {
        let first = |entry: &Entry| {
            prefetch::<1>(entry);
            true
        };
        let entries = &table.segments[spot.segment].entries;
        spot.slot = entries.position(spot.hash, first).unwrap_or_else(|| {
            // A read tells why it is missing, and a write adds it.
            history.prefetch(spot.hash);
            entries.prefetch_end();
            NOWHERE
        });
    }
    for key in &*keys {
        // Whoever looks for it compares the key.
        key.table.last.set(key.spot);
        key.entry().into_iter().for_each(Entry::prefetch);
    }
    keys.iter().filter_map(Ahead::entry).for_each(Entry::prefetch_value);
}
