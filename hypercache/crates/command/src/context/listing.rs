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

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};
    use std::time::Duration;

    use hypercache_data::keyspace::Keyspace;

    use super::*;
    use crate::context::Stamp;
    use crate::test_bench::Bench;

    /// A listing that lets `meddle` change the store whenever it meets a key.
    struct Meddled<F>(F, Vec<Vec<u8>>);

    impl<F: Fn()> Listing for Meddled<F> {
        fn matches(&self, _: &[u8]) -> bool {
            (self.0)();
            true
        }

        fn add(&mut self, key: &[u8]) {
            self.1.push(key.to_vec());
        }

        fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
            self.1.retain(|key| keeps(key));
        }
    }

    fn is_free(keyspace: &Keyspace, key: &str) -> bool {
        keyspace
            .try_lock_for(keyspace.shard_of(keyspace.hashed(key.as_bytes()).hash), Duration::ZERO)
            .is_some()
    }

    #[test]
    fn keys_that_are_renamed_during_a_listing_appear_once_under_their_last_name() {
        const KEYS: usize = 3 * STEP;
        let bench = Bench::new();
        let names = RefCell::new(Vec::from_iter((0..KEYS).map(|number| format!("k{number}"))));
        names.borrow().iter().for_each(|name| bench.run_beside_others(&format!("SET {name} 1")));
        let (store, calls, renames) = (bench.registry().get(0).unwrap(), Cell::new(0), Cell::new(0));
        let rename = || {
            let call = calls.replace(calls.get() + 1);
            let (name, new) = (&mut names.borrow_mut()[call * 7 % KEYS], format!("r{call}"));
            if call < 2 * KEYS && is_free(store.keyspace(), name) && is_free(store.keyspace(), &new) {
                bench.run_beside_others(&format!("RENAME {name} {new}"));
                *name = new;
                renames.update(|count| count + 1);
            }
        };
        let mut listing = Meddled(rename, Vec::new());
        Context::unlocked(Stamp { now: 0, seed: 0 }, bench.registry(), store)
            .list_keys(&mut listing)
            .unwrap();
        let (mut listed, mut names) = (listing.1, names.take());
        listed.sort();
        names.sort();
        assert!(renames.get() > KEYS / 4, "the other shards stay unlocked");
        assert_eq!(listed, Vec::from_iter(names.into_iter().map(String::into_bytes)));
    }
}
