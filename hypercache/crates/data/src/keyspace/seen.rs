//! The view of an entry that a lookup or a scan yields.

use crate::keyspace::compression::Damaged;
use crate::keyspace::entry::{Entry, UnixMillis};
use crate::keyspace::shard::Shard;
use crate::keyspace::{expiry, sessions};
use crate::value::view::ValueRef;

/// An entry, whose deadline may be its session's deadline, and whose value may be compressed.
#[derive(Debug, Clone, Copy, derive_more::Deref)]
pub struct Seen<'a> {
    #[deref(forward)]
    pub(super) entry: &'a Entry,
    pub(super) shard: &'a Shard,
}

impl<'a> Seen<'a> {
    /// Whether the key has a prefix that is never evicted.
    pub fn is_protected(self) -> bool {
        self.shard.protects(self.entry.key())
    }

    /// The value. The shard keeps a decompressed copy until its next lookup of a compressed value, or until it is
    /// unlocked. A loop over entries must therefore use `with_value`.
    #[inline(always)]
    pub fn value(self) -> Result<ValueRef<'a>, Damaged> {
        match self.entry.plain() {
            Some(value) => Ok(value),
            None => self.shard.open(self.entry),
        }
    }

    /// Calls `read` with the value, and keeps no decompressed copy.
    pub fn with_value<R>(self, read: impl FnOnce(ValueRef<'_>) -> R) -> Result<R, Damaged> {
        match self.entry.plain() {
            Some(value) => Ok(read(value)),
            None => self.shard.decompress(self.entry).map(|value| read(value.view())),
        }
    }

    /// The value, unless it is compressed. Only strings, hashes and JSON documents can be.
    #[inline]
    pub fn plain(self) -> Option<ValueRef<'a>> {
        self.entry.plain()
    }

    /// The expiration time, if any.
    pub fn deadline(self) -> Option<UnixMillis> {
        self.shard.deadline(self.entry)
    }

    /// Whether the key, or every field of its value, has expired at `now`.
    pub fn expired(self, now: UnixMillis) -> bool {
        self.shard.expired(self.entry, now)
    }

    /// The bytes by which the shard grows if the entry gets this deadline.
    pub fn deadline_growth(self, deadline: UnixMillis) -> usize {
        let is_first = usize::from(self.deadline().is_none());
        match self.shard.sessions() {
            Some(_) => is_first * sessions::NOTE_BYTES,
            None => is_first * expiry::BYTES_PER_KEY + self.entry.growth_with(deadline),
        }
    }
}
