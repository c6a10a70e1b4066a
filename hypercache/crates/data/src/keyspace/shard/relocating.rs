//! Defragments a shard by moving its entries in memory.

use crate::keyspace::entry::Entry;
use crate::keyspace::relocation::{Extent, IsSparse};
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::shard::protection;
use crate::value::relocation::{Cursor, Progress, Relocation};

/// Defragmentation counters.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Relocated {
    /// Keys with at least one allocation moved.
    pub keys: u64,
    /// Keys that stayed where they were.
    pub kept: u64,
    /// Bytes that were moved.
    pub bytes: u64,
    /// Whether a value was left out because a capture shares it.
    pub has_skipped: bool,
}

impl Relocated {
    /// Adds the counts of `other`.
    pub fn add(&mut self, other: Self) {
        self.keys += other.keys;
        self.kept += other.kept;
        self.bytes += other.bytes;
        self.has_skipped |= other.has_skipped;
    }

    fn count(&mut self, has_moved: bool) {
        *(if has_moved { &mut self.keys } else { &mut self.kept }) += 1;
    }
}

/// How far a shard has been defragmented.
#[derive(Debug, Default)]
pub struct ShardCursor {
    /// The next segment of the table.
    segment: usize,
    /// The values of the previous segment that have yet to be walked. The last is walked first.
    values: Vec<Unfinished>,
    within: Cursor,
}

#[derive(Debug)]
struct Unfinished {
    /// The hash of the value's key.
    hash: u64,
    has_moved: bool,
}

impl ShardCursor {
    /// Whether the last step has ended among the values of a segment.
    pub fn is_within_segment(&self) -> bool {
        !self.values.is_empty()
    }
}

impl Shard {
    /// Defragments the next few dozen entries, or the next part of a large value, moving the allocations that
    /// `is_sparse` selects. Returns `None` at the end of the shard.
    pub fn relocate(
        &mut self,
        cursor: &mut ShardCursor,
        extent: Extent,
        is_sparse: IsSparse<'_>,
    ) -> Option<Relocated> {
        let mut relocated = Relocated::default();
        if !cursor.is_within_segment() {
            relocated = self.relocate_segment(cursor, extent, is_sparse)?;
        }
        let mut relocation = Relocation::new(&mut cursor.within, is_sparse);
        while let Some(value) = cursor.values.last_mut() {
            let before = relocation.bytes;
            let progress = self.relocate_value(value, &mut relocation);
            value.has_moved |= relocation.bytes > before;
            if progress.is_err() {
                break;
            }
            relocated.count(value.has_moved);
            cursor.values.pop();
            if relocation.advance() {
                break;
            }
        }
        relocated.bytes += relocation.bytes as u64;
        Some(Relocated { has_skipped: relocation.has_skipped, ..relocated })
    }

    /// Moves a segment and its entries, and lists the values that can have further allocations.
    fn relocate_segment(
        &mut self,
        cursor: &mut ShardCursor,
        extent: Extent,
        is_sparse: IsSparse<'_>,
    ) -> Option<Relocated> {
        let (mut relocated, biggest, entry_bytes) =
            (Relocated::default(), &mut self.biggest, &mut self.entry_bytes);
        let lists = self.table.relocate(cursor.segment, is_sparse, |entry, hasher, is_sparse| {
            if extent == Extent::Tables {
                return;
            }
            let before = Noted::of(entry);
            let bytes = entry.relocate(is_sparse) as u64;
            relocated.bytes += bytes;
            if is_walked(entry) {
                cursor.values.push(Unfinished { hash: hasher.hash(entry.key()), has_moved: bytes > 0 });
            } else {
                relocated.count(bytes > 0);
            }
            if bytes == 0 {
                return;
            }
            let after = Noted::of(entry);
            // The entry may have shrunk, because a moved value has no spare capacity.
            if after.bytes != before.bytes {
                *entry_bytes = *entry_bytes - before.bytes + after.bytes;
                self.expiring_bytes = self.expiring_bytes - before.expiring_bytes() + after.expiring_bytes();
                let hash = hasher.hash(entry.key());
                protection::note(&mut self.protection, (hash, entry), before, after);
                biggest.note(hash, (before.kind, before.bytes), (after.kind, after.bytes));
            }
        })?;
        cursor.segment += 1;
        Some(Relocated { bytes: relocated.bytes + lists as u64, ..relocated })
    }

    /// Continues the walk of a value, which is neither a write nor an access. The key may be gone, or have another
    /// value.
    fn relocate_value(&mut self, value: &Unfinished, relocation: &mut Relocation<'_>) -> Progress {
        let Some(entry) = self.table.find_by_mut(value.hash, is_walked) else { return Ok(()) };
        let before = Noted::of(entry);
        let progress = entry.change(|value| value.relocate(relocation));
        let after = Noted::of(entry);
        if after.bytes != before.bytes {
            protection::note(&mut self.protection, (value.hash, entry), before, after);
            self.note_size(value.hash, before, after);
        }
        progress
    }
}

/// Whether defragmentation walks the value's inner allocations. Strings and compressed values have none.
fn is_walked(entry: &Entry) -> bool {
    entry.plain().is_some_and(|value| value.as_str().is_none())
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
            let (mut total, mut cursor) = (Relocated::default(), ShardCursor::default());
            std::iter::from_fn(|| shard.relocate(&mut cursor, extent, is_sparse))
                .for_each(|one| total.add(one));
            total
        };
        let nothing = Relocated { kept: 300, ..Relocated::default() };
        assert_eq!(relocate(&mut shard, Extent::Everything, &mut |_| false), nothing);
        // Ten bytes for each key, and eight for each of the 12 deadlines that 4 segments list.
        let lists = Relocated { bytes: 10 * 300 + 8 * 12 * 4, ..Relocated::default() };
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

    #[test]
    fn a_large_value_takes_many_steps_and_may_change_or_vanish_between_them() {
        let setup = Setup::plain(HashSeed(3));
        let key = HashedKey { bytes: b"large", hash: setup.hasher(0).hash(b"large") };
        let mut hash = Hash::new();
        let field = |number: usize| format!("field:{number}");
        for number in 0..5000 {
            hash.set(Pair::new(field(number).as_bytes(), &[b'v'; 300], None), &Limits::DEFAULT);
        }
        // This leaves the blocks' lists of long records empty.
        for number in 0..2500 {
            hash.set(Pair::new(field(number).as_bytes(), b"short", None), &Limits::DEFAULT);
        }
        for replacement in [None, Some(Value::from(Str::Int(7))), Some(hash.clone().into())] {
            let (mut shard, mut cursor) = (Shard::new(setup, 0), ShardCursor::default());
            shard.set(key, NewValue::Value(hash.clone().into()), None, 1000);
            let (bytes, mut total) = (shard.entry_bytes(), Relocated::default());
            total.add(shard.relocate(&mut cursor, Extent::Everything, &mut |_| true).unwrap());
            assert!(cursor.is_within_segment());
            if let Some(value) = replacement.clone() {
                shard.set(key, NewValue::Value(value), None, 1000);
            }
            while let Some(step) = shard.relocate(&mut cursor, Extent::Everything, &mut |_| true) {
                assert!(step.bytes < 100 << 10, "{step:?}");
                total.add(step);
            }
            let entry = shard.get(key).unwrap();
            assert_eq!((shard.entry_bytes(), total.keys), (entry.footprint(), 1));
            assert!(shard.entry_bytes() < bytes);
            assert!(entry.value() == replacement.unwrap_or_else(|| hash.clone().into()).view());
        }
    }
}
