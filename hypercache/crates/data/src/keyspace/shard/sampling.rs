//! Records a shard's accesses for the miss-ratio curve.

use crate::keyspace::entry::UnixMillis;
use crate::keyspace::key::HashedKey;
use crate::keyspace::miss_ratio::Touches;
use crate::keyspace::shard::Shard;

impl Shard {
    /// Counts a hit or miss of `key`. Call it exactly once per lookup.
    #[inline]
    pub fn looked_up(&mut self, key: HashedKey<'_>, found: bool, now: UnixMillis) {
        if self.touches.look_up(key.hash) {
            self.note_lookup(key, found, now);
        }
    }

    #[cold]
    fn note_lookup(&mut self, key: HashedKey<'_>, found: bool, now: UnixMillis) {
        let entry = self.get(key).filter(|_| found).map(|entry| (entry.footprint(), entry.deadline()));
        self.touches.looked_up(key.hash, entry, now);
    }

    /// The pending accesses to sampled keys.
    pub(in crate::keyspace) fn touches(&mut self) -> &mut Touches {
        &mut self.touches
    }

    /// Keeps the sampling state across a flush, and records that the keys are gone.
    pub(super) fn keep_touches(&mut self, taken: &mut Self) {
        self.touches = std::mem::take(&mut taken.touches);
        self.touches.emptied();
    }

    /// Keeps each shard's sampling state across a swap, and records that its keys were replaced.
    pub(super) fn exchange_touches(&mut self, other: &mut Self) {
        std::mem::swap(&mut self.touches, &mut other.touches);
        self.touches.emptied();
        other.touches.emptied();
    }
}
