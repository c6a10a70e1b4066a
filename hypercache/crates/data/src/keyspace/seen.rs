//! The view of an entry that a scan yields.

use std::ops::Deref;

use crate::keyspace::entry::Entry;
use crate::keyspace::entry::UnixMillis;
use crate::keyspace::shard::Shard;

/// An entry, whose deadline may be that of its session.
#[derive(Debug, Clone, Copy)]
pub struct Seen<'a> {
    pub(super) entry: &'a Entry,
    pub(super) shard: &'a Shard,
}

impl Seen<'_> {
    /// The expiration time, if any.
    pub fn deadline(self) -> Option<UnixMillis> {
        self.shard.deadline(self.entry)
    }

    /// Whether the key, or every field of its value, has expired at `now`.
    pub fn expired(self, now: UnixMillis) -> bool {
        self.shard.expired(self.entry, now)
    }
}

impl Deref for Seen<'_> {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        self.entry
    }
}
