//! Lists the keys that a store has at one instant, without locking the whole store for long.
//!
//! The shards are read in short steps, and each tracks its changes from its first step on. Only the last changes are
//! read under the locks of all shards, and that is the instant of the result.

use std::sync::Arc;

use hashbrown::HashMap;
use hypercache_data::keyspace::seen::Seen;
use hypercache_data::keyspace::shard::Shard;
use hypercache_data::keyspace::shard::changes::TrackerId;

use crate::context::Locks;
use crate::{Context, ReplyError};

/// The number of keys that are read during one hold of a lock.
const STEP: usize = 1000;

/// Collects the result of `Context::list_keys`.
pub trait Listing {
    /// Whether the key belongs in the result.
    fn matches(&self, key: &[u8]) -> bool;
    /// Adds a key.
    fn add(&mut self, key: &[u8]);
    /// Removes the keys that `keeps` rejects.
    fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool);
}

/// The matching keys that have changed since they were read, each with whether it exists.
type Changed = HashMap<Box<[u8]>, bool>;

impl Context<'_> {
    /// Lists each live, matching key that this node leads once. The caller must hold no locks or all of them.
    pub fn list_keys(&self, listing: &mut impl Listing) -> Result<(), ReplyError> {
        if self.locks.whole {
            return self.scan(0, usize::MAX, |entry| self.list(listing, entry)).map(drop);
        }
        // The trackers end with `owner`, even if an error leaves some behind.
        let (id, owner, mut changed) = (TrackerId::unique(), Arc::new(()), Changed::new());
        let keyspace = self.store.keyspace();
        let led: Vec<_> = (0..keyspace.shards()).filter(|shard| self.leads(*shard)).collect();
        if self.led_keys() > STEP {
            for &shard in &led {
                self.lock_one(shard)?.track_listing(id, &owner);
                let mut at = Some(keyspace.first_position(shard));
                while let Some(from) = at {
                    at = self.lock_one(shard)?.scan(from, STEP, |entry| self.list(listing, entry));
                }
            }
            for &shard in &led {
                self.read_changes(&mut *self.lock_one(shard)?, id, listing, &mut changed);
            }
        }
        let mut locks = Locks::of_store(self.registry, self.store.index())?;
        self.check_selected()?;
        let all = locks.shards_of(self.store.index()).enumerate();
        let mut shards: Vec<_> = all.filter(|(index, _)| led.binary_search(index).is_ok()).collect();
        // A small store has no trackers, and a flush or a swap ends them.
        if !shards.iter().all(|(_, shard)| shard.is_tracked_by(id)) {
            listing.retain(|_| false);
            for (index, shard) in shards {
                shard.scan(keyspace.first_position(index), usize::MAX, |entry| self.list(listing, entry));
            }
            return Ok(());
        }
        for (_, shard) in &mut shards {
            self.read_changes(shard, id, listing, &mut changed);
            shard.stop_tracking(id);
        }
        drop(locks);
        if !changed.is_empty() {
            listing.retain(|key| !changed.contains_key(key));
            changed.iter().filter(|(_, exists)| **exists).for_each(|(key, _)| listing.add(key));
        }
        Ok(())
    }

    #[inline(always)]
    fn list(&self, listing: &mut impl Listing, entry: Seen<'_>) {
        if listing.matches(entry.key()) && !entry.expired(self.stamp.now) {
            listing.add(entry.key());
        }
    }

    fn read_changes(&self, shard: &mut Shard, id: TrackerId, listing: &impl Listing, changed: &mut Changed) {
        while let Some(keys) = shard.take_change(id) {
            for key in keys.into_iter().filter(|key| listing.matches(key)) {
                let entry = shard.see(self.store.keyspace().hashed(&key));
                let exists = entry.is_some_and(|entry| !entry.expired(self.stamp.now));
                changed.insert(key, exists);
            }
        }
    }
}
