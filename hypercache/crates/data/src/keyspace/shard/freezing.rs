//! Freezes a shard's large values, and merges their changes afterwards.

use std::sync::{Arc, Weak};

use crate::keyspace::capture::{Captured, LargeEntry};
use crate::keyspace::entry::Entry;
use crate::keyspace::key::HashedKey;
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::noted::Noted;
use crate::keyspace::shard::protection;
use crate::value::Value;
use crate::value::frozen::Content;
use crate::value::frozen::string::{FrozenString, StringViews};
use crate::value::shareable::Merge;

/// The changes that are merged during one hold of the lock.
const MERGED_PER_STEP: usize = 1024;

/// A key whose value was frozen. The key may have another value by now.
#[derive(Debug)]
pub(super) struct FrozenKey {
    hash: u64,
    key: Box<[u8]>,
    string: Weak<FrozenString>,
}

impl Shard {
    /// Freezes the value of the key of `header`, which comes from `Captured::header`.
    pub fn freeze(&mut self, hash: u64, header: Captured<Entry>) -> Option<LargeEntry> {
        let key = header.entry.key();
        let (bytes, value) =
            self.rearrange(HashedKey { bytes: key, hash }, |value| (value.heap_bytes(), value.freeze()))?;
        let string = match &value.0 {
            Content::String(string) => Arc::downgrade(string),
            Content::Other(_) => Weak::new(),
        };
        self.frozen.push(FrozenKey { hash, key: key.into(), string });
        Some(LargeEntry { header, value, bytes })
    }

    /// Merges some changes to values whose views are gone. Returns whether more can be merged now.
    pub fn merge_frozen(&mut self) -> bool {
        let (mut frozen, mut has_more) = (std::mem::take(&mut self.frozen), false);
        frozen.retain(|FrozenKey { hash, key, string }| {
            if has_more || string.strong_count() > 0 {
                return true;
            }
            let merge =
                self.rearrange(HashedKey { bytes: key, hash: *hash }, |value| value.merge(MERGED_PER_STEP));
            has_more = merge == Some(Merge::Partial);
            has_more || merge == Some(Merge::Blocked)
        });
        self.frozen = frozen;
        has_more
    }

    /// The frozen views of a string that is about to be changed in place.
    pub fn string_views(&mut self, hash: u64) -> StringViews {
        self.about_to_change(hash);
        let frozen = self.frozen.iter().filter(|frozen| frozen.hash == hash);
        StringViews(frozen.filter_map(|frozen| frozen.string.upgrade()).collect())
    }

    /// As `StrRef::bytes_to_change`, for a change through `string_views`. None if the key holds no string.
    pub fn bytes_to_patch(&mut self, key: HashedKey<'_>, len: usize) -> Option<usize> {
        let views = self.string_views(key.hash);
        self.rearrange(key, |value| {
            let string = value.as_str_mut()?;
            Some(views.patch(string, std::iter::empty(), |string| string.view().bytes_to_change(len)))
        })?
    }

    /// Changes a value's representation, which does not count as a write or an access. Skips a compressed value.
    fn rearrange<R>(&mut self, key: HashedKey<'_>, change: impl FnOnce(&mut Value) -> R) -> Option<R> {
        let entry = self.table.find_mut(key.hash, key.bytes).filter(|entry| !entry.is_compressed())?;
        let before = Noted::of(entry);
        let result = entry.change(change);
        let after = Noted::of(entry);
        protection::note(&mut self.protection, (key.hash, entry), before, after);
        self.note_size(key.hash, before, after);
        Some(result)
    }
}
