//! The record of which partitions a node led when a command took its locks.

use smallvec::SmallVec;

use crate::streams::Partition;
use crate::{Registry, Store};

/// Whether the node leads each partition, decided once. A handover can begin at any time, but it waits for the locks
/// that are held. A second check during a command could therefore give another answer, although the first is still
/// valid.
#[derive(Debug, Default)]
pub struct Leadership {
    /// Sorted by partition.
    decided: SmallVec<(Partition, bool), 2>,
}

impl Leadership {
    /// Decides for all partitions of all stores.
    pub fn of_node(registry: &Registry) -> Self {
        let mut leadership = Self::default();
        registry.all().for_each(|store| leadership.decide_store(registry, store));
        leadership
    }

    /// Decides for the partitions of a store that have no decision yet.
    pub fn decide_store(&mut self, registry: &Registry, store: &Store) {
        for shard in (0..store.keyspace().shards()).step_by(registry.shards_per_partition(store.group())) {
            self.decide(registry, registry.section(store, shard).partition);
        }
    }

    /// Whether the node leads a partition. Later calls for that partition repeat the first answer.
    pub fn decide(&mut self, registry: &Registry, partition: Partition) -> bool {
        let Some(streams) = registry.streams() else { return true };
        let at = self.position(partition).unwrap_or_else(|at| {
            self.decided.insert(at, (partition, streams.leads(partition)));
            at
        });
        self.decided[at].1
    }

    /// Whether it was decided that the node leads a shard. A standalone node leads all shards.
    #[inline]
    pub fn includes(&self, registry: &Registry, store: &Store, shard: usize) -> bool {
        let is_led = |at: usize| self.decided[at].1;
        registry.streams().is_none()
            || !store.is_shadow() && self.position(registry.section(store, shard).partition).is_ok_and(is_led)
    }

    fn position(&self, partition: Partition) -> Result<usize, usize> {
        self.decided.binary_search_by_key(&partition, |(partition, _)| *partition)
    }
}
