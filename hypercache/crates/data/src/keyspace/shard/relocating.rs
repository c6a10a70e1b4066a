//! Defragments a shard by moving its entries in memory.

use crate::keyspace::relocation::{Extent, IsSparse};
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::noted::Noted;

/// Defragmentation counters.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Relocated {
    /// Keys with at least one allocation moved.
    pub keys: u64,
    /// Keys that stayed where they were.
    pub kept: u64,
    /// Bytes that were moved.
    pub bytes: u64,
}

impl Relocated {
    /// Adds the counts of `other`.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.kept += other.kept;
        self.bytes += other.bytes;
    }
}

impl Shard {
    /// Defragments one part of the shard, moving the allocations that `is_sparse` selects. Parts are numbered
    /// from 0 and have a few dozen entries each. Returns `None` if `part` is out of range.
    pub fn relocate(&mut self, part: usize, extent: Extent, is_sparse: IsSparse<'_>) -> Option<Relocated> {
        let (mut relocated, biggest, entry_bytes) =
            (Relocated::default(), &mut self.biggest, &mut self.entry_bytes);
        let lists = self.table.relocate(part, is_sparse, |entry, hasher, is_sparse| {
            if extent == Extent::Tables {
                return;
            }
            let before = Noted::of(entry);
            let bytes = entry.relocate(is_sparse) as u64;
            let (keys, kept) = if bytes > 0 { (1, 0) } else { (0, 1) };
            relocated.add(Relocated { keys, kept, bytes });
            if bytes == 0 {
                return;
            }
            let after = Noted::of(entry);
            // A copy has no spare capacity.
            if after.bytes != before.bytes {
                *entry_bytes = *entry_bytes - before.bytes + after.bytes;
                biggest.note(
                    hasher.hash(entry.key()),
                    (before.kind, before.bytes),
                    (after.kind, after.bytes),
                );
            }
        })?;
        Some(Relocated { bytes: relocated.bytes + lists as u64, ..relocated })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyspace::entry::NewValue;
    use crate::keyspace::key::{HashSeed, HashedKey};
    use crate::keyspace::setup::Setup;
    use crate::value::Value;
    use crate::value::hash::{Hash, Pair};
    use crate::value::limits::Limits;
    use crate::value::string::Str;

    #[test]
    fn relocation_preserves_entries() {
        let setup = Setup::plain(HashSeed(3));
        let mut shard = Shard::new(setup, 0);
        let names: Vec<String> = (0..300).map(|number| format!("key:{number}")).collect();
        let key = |name: &'static str| HashedKey {
            bytes: name.as_bytes(),
            hash: setup.hasher(0).hash(name.as_bytes()),
        };
        let names: Vec<&'static str> = names.into_iter().map(|name| &*name.leak()).collect();
        for (number, name) in names.iter().enumerate() {
            let mut spare = Vec::with_capacity(9000);
            spare.extend_from_slice(&[b'x'; 5000]);
            let mut hash = Hash::new();
            hash.set(Pair::new(b"field", b"value", Some(5000)), &Limits::DEFAULT);
            let value: Value = match number % 4 {
                0 => Str::new(name.as_bytes()).into(),
                1 => Str::Int(7).into(),
                2 => Str::Growing(spare).into(),
                _ => hash.into(),
            };
            shard.set(key(name), NewValue::Value(value), (number % 3 == 0).then_some(9000), 1000);
        }
        let describe = |shard: &Shard| -> Vec<String> {
            names.iter().map(|name| format!("{:?}", shard.get(key(name)).unwrap())).collect()
        };
        let (before, bytes) = (describe(&shard), shard.entry_bytes());
        let relocate = |shard: &mut Shard, extent, is_sparse: IsSparse<'_>| {
            let mut total = Relocated::default();
            (0..).map_while(|part| shard.relocate(part, extent, is_sparse)).for_each(|one| total.add(one));
            total
        };
        let nothing = Relocated { keys: 0, kept: 300, bytes: 0 };
        assert_eq!(relocate(&mut shard, Extent::Everything, &mut |_| false), nothing);
        // Ten bytes for each key, and eight for each of the 12 deadlines that 4 segments list.
        let lists = Relocated { keys: 0, kept: 0, bytes: 10 * 300 + 8 * 12 * 4 };
        assert_eq!(relocate(&mut shard, Extent::Tables, &mut |_| true), lists);
        assert_eq!((describe(&shard), shard.entry_bytes()), (before.clone(), bytes));
        let mut seen = std::collections::HashSet::new();
        let moved = relocate(&mut shard, Extent::Everything, &mut |address| seen.insert(address));
        assert!(
            seen.len() >= 450,
            "{} addresses: those of 300 entries and 150 separately allocated values",
            seen.len()
        );
        assert_eq!((moved.keys, moved.kept), (300, 0));
        let of_entries = moved.bytes - lists.bytes;
        assert!(of_entries <= bytes as u64 && of_entries > bytes as u64 / 2, "{moved:?} of {bytes}");
        assert_eq!(describe(&shard), before);
        let footprints: usize = names.iter().map(|name| shard.get(key(name)).unwrap().footprint()).sum();
        assert_eq!(shard.entry_bytes(), footprints, "75 strings have lost their spare capacity");
        assert!(shard.entry_bytes() < bytes);
        assert_eq!((shard.expiring(), shard.expiring_in_part()), (100, 75));
        let swept = shard.sweep(10_000, 1000);
        assert_eq!((swept.keys, swept.fields), (100, 50), "moved entries still expire");
    }
}
