//! The shard lock guard, which publishes the shard's sizes on unlock.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::MutexGuard;

use crate::keyspace::entry::UnixMillis;
use crate::keyspace::key::HashedKey;
use crate::keyspace::seen::Seen;
use crate::keyspace::shard::compressing::Compressing;
use crate::keyspace::shard::{Lookup, Shard};
use crate::keyspace::table::Spot;
use crate::keyspace::{Keyspace, Sizes};

/// How far a shard's size may drift before it updates the total. Most writes are smaller than this drift, and all
/// threads contend for the total's cache line.
pub(super) const UNPUBLISHED_BYTES: usize = 1024;

/// A shard under its lock.
///
/// Read commands have their own methods here. These methods leave the sizes unchanged, which avoids publishing the
/// sizes again.
pub struct LockedShard<'a> {
    shard: MutexGuard<'a, Shard>,
    pub(super) sizes: &'a Sizes,
    pub(super) keyspace: &'a Keyspace,
    /// The published sizes may be stale.
    is_changed: bool,
}

impl<'a> LockedShard<'a> {
    pub(super) fn new(shard: MutexGuard<'a, Shard>, sizes: &'a Sizes, keyspace: &'a Keyspace) -> Self {
        Self { shard, sizes, keyspace, is_changed: false }
    }

    /// As `Shard::set_time`.
    #[inline]
    pub fn set_time(&mut self, now: UnixMillis) {
        self.shard.set_time(now);
    }

    /// As `Shard::probe`.
    #[inline(always)]
    pub fn probe(&mut self, key: HashedKey<'_>, now: UnixMillis) -> Lookup {
        self.is_changed |= self.shard.reads_change_stats();
        self.shard.probe(key, now)
    }

    /// As `Shard::looked_up`.
    #[inline(always)]
    pub fn looked_up(&mut self, key: HashedKey<'_>, found: bool, now: UnixMillis) {
        self.shard.looked_up(key, found, now);
    }

    /// As `Shard::read`. A compressed value that is read often is expanded first.
    #[inline]
    pub fn read(&mut self, key: HashedKey<'_>, now: UnixMillis) -> Option<Seen<'_>> {
        self.is_changed |= self.shard.reads_change_stats();
        let spot = self.shard.spot_of(key)?;
        Some(self.read_at(key, spot, now))
    }

    /// Like `read`, for a key that `probe` has just found at `spot`.
    #[inline(always)]
    pub fn read_at(&mut self, key: HashedKey<'_>, spot: Spot, now: UnixMillis) -> Seen<'_> {
        if self.shard.compressing.is_some() && self.shard.see_at(spot).is_compressed() {
            self.prepare_read(key, spot, now);
        }
        self.shard.read_at(key, spot, now)
    }

    #[cold]
    fn prepare_read(&mut self, key: HashedKey<'_>, spot: Spot, now: UnixMillis) {
        self.shard.close();
        if let Some(growth) = self.shard.heat(spot, now) {
            self.expand_if_room(key, growth);
        }
    }

    /// As `Shard::see`, and frees the copies that earlier lookups have decompressed.
    #[inline]
    pub fn look(&mut self, key: HashedKey<'_>) -> Option<Seen<'_>> {
        if self.shard.compressed(key).is_some() {
            self.shard.close();
        }
        self.shard.see(key)
    }

    /// The shard's state of compression, for changes that do not affect its sizes.
    pub(super) fn compressing(&mut self) -> Option<&mut Compressing> {
        self.shard.compressing.as_deref_mut()
    }

    /// As `Shard::is_like_new`.
    pub fn is_like_new(&self) -> bool {
        self.shard.is_like_new(self.keyspace.total.empty_table)
    }

    /// As `Shard::note_access`.
    #[inline]
    pub fn note_access(&mut self, hash: u64) {
        self.shard.note_access(hash);
    }

    /// Publishes everything that an unlock publishes, and frees the copies that lookups have decompressed.
    pub fn publish(&mut self) {
        self.settle_compression();
        self.publish_sizes();
    }

    /// Publishes the current sizes to `census` without releasing the lock.
    #[inline(never)]
    pub fn publish_sizes(&self) {
        let total = &self.keyspace.total;
        self.sizes.keys.store(self.shard.len(), Relaxed);
        self.sizes.expiring.store(self.shard.expiring(), Relaxed);
        self.sizes.expiring_in_part.store(self.shard.expiring_in_part(), Relaxed);
        self.sizes.bytes.store(self.shard.entry_bytes(), Relaxed);
        self.sizes.expiring_bytes.store(self.shard.expiring_bytes, Relaxed);
        self.sizes.sessions.store(self.shard.session_count(), Relaxed);
        let empty = total.empty_table + self.shard.least_usage_bytes();
        let table = self.shard.overhead_bytes().saturating_sub(empty);
        let entries = self.shard.entry_bytes();
        self.sizes.table.store(table, Relaxed);
        self.sizes.recall.store(self.shard.recall_bytes(), Relaxed);
        let (published, now) = (self.sizes.published.load(Relaxed), entries + table);
        if published.abs_diff(now) >= UNPUBLISHED_BYTES {
            // Only the holder of the shard lock writes `published`.
            self.sizes.published.store(now, Relaxed);
            for sum in [&total.bytes, &total.joint] {
                sum.0.fetch_add(now.wrapping_sub(published), Relaxed);
            }
        }
        if self.shard.protected().is_some() {
            self.publish_protection();
        }
        self.shard.publish_filter(&self.sizes.filter);
        self.shard.publish_key_stats(&self.sizes.key_stats);
    }

    /// Sets the prefixes of the keys that are never evicted. If the prefixes have changed, the call reads every key of
    /// the shard.
    pub fn protect(&mut self, prefixes: &[Box<[u8]>]) {
        self.shard.set_protected_prefixes(prefixes);
        self.publish_protection();
    }

    #[cold]
    #[inline(never)]
    fn publish_protection(&self) {
        let table_bytes = self.sizes.table.load(Relaxed);
        let sizes = self.shard.protected().map(|it| (it, self.shard.unprotected(it, table_bytes)));
        self.sizes.protection.store(sizes);
    }
}

/// The shards that the calling thread has locked, for work that would otherwise have to skip them.
#[derive(Default)]
pub struct HeldShards<'a, 'k>(pub Vec<&'a mut LockedShard<'k>>);

impl HeldShards<'_, '_> {
    /// Runs `work` on a shard, if the shard is already held or can be locked within `timeout`.
    pub fn with<R>(
        &mut self,
        (keyspace, index): (&Keyspace, usize),
        timeout: Duration,
        work: impl FnOnce(&mut LockedShard<'_>) -> R,
    ) -> Option<R> {
        let sizes = &keyspace.shards[index].sizes;
        let Some(shard) = self.0.iter_mut().find(|shard| std::ptr::eq(shard.sizes, sizes)) else {
            return keyspace.try_lock_for(index, timeout).map(|mut shard| work(&mut shard));
        };
        let result = work(shard);
        shard.publish();
        Some(result)
    }
}

impl Deref for LockedShard<'_> {
    type Target = Shard;

    fn deref(&self) -> &Shard {
        &self.shard
    }
}

impl DerefMut for LockedShard<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Shard {
        self.is_changed = true;
        &mut self.shard
    }
}

impl Drop for LockedShard<'_> {
    #[inline]
    fn drop(&mut self) {
        if self.shard.compressing.as_ref().is_some_and(|state| self.is_changed || state.has_read()) {
            self.settle_compression();
        }
        if self.is_changed {
            self.publish_sizes();
        }
        self.keyspace.sampler.take(&mut self.shard.touches);
    }
}
