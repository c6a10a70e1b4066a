//! Checks a write against the memory of the nodes that replicate its keys.

use hypercache_command::Call;
use hypercache_command::context::Place;
use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::Store;
use hypercache_store::eviction::Freed;
use hypercache_store::registry::LimitReached;
use hypercache_store::streams::Partition;
use smallvec::SmallVec;

use crate::Engine;
use crate::eviction::demand_of;

impl Engine {
    /// Evicts for the replicas if necessary, and adds the evictions to `freed`. Returns the limit that refuses the
    /// write, if any.
    #[inline(never)]
    pub(super) fn evict_on_replicas(
        &self,
        (store, call): (&Store, &Call<'_>),
        now: UnixMillis,
        freed: &mut Option<Freed>,
    ) -> Option<LimitReached> {
        let demand @ (wanted, _) = demand_of(call);
        if !self.evictor.must_check_replicas(wanted) {
            return None;
        }
        let partition_of = |key| self.registry.section(store, Place::within(store, key).shard).partition;
        let mut partitions: SmallVec<Partition, 4> = call.keys().map(partition_of).collect();
        if partitions.is_empty() {
            // A script without declared keys can write to any partition.
            let group = store.group();
            let numbers = (0..).take(group.partitions(self.registry.partitions()));
            partitions.extend(numbers.map(|number| Partition { group, number }));
        }
        let is_evictable = store.evicts_any_key() && !call.keys().any(|key| store.protects(key));
        let write = (store, &partitions[..], is_evictable);
        self.evictor.evict_for_replicas(write, demand, now, freed.get_or_insert_default())
    }
}
