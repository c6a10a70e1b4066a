//! Makes room for a running script, which cannot be refused without leaving some of its writes behind.
//!
//! The script may hold every shard. Only keys that it has not used are evicted, and their removal is recorded before its
//! writes. The result is the same as if those keys had been evicted before the script began.

use std::time::Duration;

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_base::memory_policy::PROCESS_EVICTION;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::{HeldShards, LockedShard};

use super::victims::count_removed;
use super::{Evictor, Freed};
use crate::Store;

/// Eviction leaves a shard after this many samples in a row that had only keys which the script has used.
const MISSES_MAX: u32 = 16;

/// Whether the script has used the key with this store index, shard and hash.
type IsUsed<'a> = &'a dyn Fn(usize, usize, u64) -> bool;

impl Evictor {
    /// Evicts keys and reclaims their pages until a script can reserve `bytes`, or until `allowance` bytes are evicted.
    pub fn make_room_in_script(
        &self,
        (writer, bytes, allowance): (Option<&Store>, u64, u64),
        (held, is_used): (&mut HeldShards<'_, '_>, IsUsed<'_>),
        now: UnixMillis,
        freed: &mut Freed,
    ) {
        let step = PROCESS_EVICTION.of(self.registry.pressure.limit().bytes);
        held.0.iter_mut().for_each(|shard| shard.publish());
        BUDGET.reclaim();
        while let Some(missing @ 1..) = bytes.checked_sub(BUDGET.free_bytes(Purpose::Script) as u64) {
            let (shares, before) = (self.shares_for(writer, missing), freed.bytes);
            let total: u64 = shares.iter().map(|(_, bytes)| bytes).sum();
            if missing > total.min(allowance.saturating_sub(before)) {
                break;
            }
            // Each round defragments all data, which is slow, so the round frees more than the missing bytes.
            let share = (missing + step).max(bytes / 8) as f64 / total as f64;
            for (store, _) in shares {
                for at in (0..store.keyspace().shards()).filter(|at| self.may_evict_from((store, None), *at))
                {
                    let quota = (store.evictable_in(at).1 as f64 * share) as u64;
                    held.with((store.keyspace(), at), Duration::ZERO, |shard| {
                        self.evict_unused((store, at), shard, (quota, is_used), now, freed);
                    });
                }
            }
            if freed.bytes == before {
                break;
            }
            freed.garbage.clear();
            self.registry.reclaim_under(held);
        }
        BUDGET.expire();
    }

    /// Evicts about `quota` bytes from one shard. A session store is skipped, because the script may use part of a session.
    fn evict_unused(
        &self,
        (store, at): (&Store, usize),
        shard: &mut LockedShard<'_>,
        (quota, is_used): (u64, IsUsed<'_>),
        now: UnixMillis,
        freed: &mut Freed,
    ) {
        let Some(policy) = store.policy() else { return };
        let (mut stripe, end, mut misses) = (store.evictions.stripe(), freed.bytes + quota, 0);
        while freed.bytes < end && misses < MISSES_MAX {
            let mut best = None;
            shard.candidates(policy, now, stripe.random(), self.registry.eviction.samples(), |hash, rank| {
                if !is_used(store.index(), at, hash) {
                    best = best.max(Some((rank, hash)));
                }
            });
            let Some((_, hash)) = best.filter(|(_, hash)| shard.rank_at(*hash, policy, now).is_some()) else {
                misses += 1;
                continue;
            };
            let (entry, is_expired, index_bytes) = self.remove((store, at), shard, (hash, policy), now);
            (freed.bytes, misses) = (freed.bytes + index_bytes, 0);
            count_removed(entry, is_expired, &mut stripe, now, freed);
        }
    }
}
