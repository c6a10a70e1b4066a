//! Reads at a replica, which uses its leader's time and never changes its shards.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_data::keyspace::shard::Shard;

use crate::Context;

impl Context<'_> {
    /// Like `begin`, but at exactly this time, which the shards do not record.
    #[inline]
    pub fn begin_at(&mut self, now: UnixMillis) {
        self.stamp.now = now;
        self.interest = self.registry.interests.now();
    }

    /// A locked shard of the selected store.
    #[inline]
    pub fn locked_shard(&self, shard: usize) -> Option<&Shard> {
        let at = self.locks.position((self.store.index(), shard)).ok()?;
        Some(&*self.locks[at].data)
    }
}
