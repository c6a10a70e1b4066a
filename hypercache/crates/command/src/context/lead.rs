//! What a command knows about leadership. It is decided when the locks are taken, and a handler can only read it.

use hypercache_data::keyspace::entry::UnixMillis;
use hypercache_store::leadership::Leadership;
use hypercache_store::streams::Partition;
use hypercache_store::{Registry, Store};

use crate::context::Locks;

/// The part of `Locks` that exists only in a cluster. A command that names all its keys has no `Lead`, because the
/// engine refuses the command unless the node leads all those keys.
#[derive(Debug, Default)]
pub struct Lead {
    pub partitions: Leadership,
    /// Set once the engine has admitted a transaction or a script.
    pub pinned: Option<Pinned>,
}

/// The engine's decision for all commands of a transaction or a script. A shared decision prevents some commands from
/// being applied while others are refused.
#[derive(Debug, Clone, Copy)]
pub struct Pinned {
    /// Whether a partition of the transaction or script had too few in-sync replicas.
    pub lacks_replicas: bool,
    /// If it runs at a replica: the one partition that it reads under a read lease, and that leader's time.
    pub leased: Option<(Partition, UnixMillis)>,
}

impl Locks<'_> {
    /// An empty set of locks with the leadership of all stores decided, for a command that locks one shard after
    /// another.
    pub fn for_whole_node(registry: &Registry) -> Self {
        let mut locks = Self::none(registry);
        locks.decide_stores(registry, registry.all().map(Store::index));
        locks
    }

    /// Decides which partitions of these stores the node leads, unless that is decided already.
    pub(super) fn decide_stores(&mut self, registry: &Registry, stores: impl Iterator<Item = usize>) {
        if registry.streams().is_some() {
            let partitions = &mut self.lead.get_or_insert_default().partitions;
            stores
                .filter_map(|index| registry.get(index))
                .for_each(|it| partitions.decide_store(registry, it));
        }
    }

    /// Whether the node led a shard when the locks were taken.
    #[inline]
    pub fn led(&self, registry: &Registry, store: &Store, shard: usize) -> bool {
        led(self.lead.as_deref(), registry, store, shard)
    }

    /// The decision for the transaction or script that holds the locks, if there is one.
    #[inline]
    pub fn pinned(&self) -> Option<Pinned> {
        self.lead.as_ref()?.pinned
    }

    /// Whether the transaction or script that holds the locks must not write, because too few replicas were in sync.
    #[inline]
    pub fn lacks_replicas(&self) -> bool {
        self.pinned().is_some_and(|pinned| pinned.lacks_replicas)
    }
}

/// `Locks::led`, for a caller that is changing the locked shards.
#[inline]
pub(super) fn led(lead: Option<&Lead>, registry: &Registry, store: &Store, shard: usize) -> bool {
    lead.map_or_else(|| registry.streams().is_none(), |lead| lead.partitions.includes(registry, store, shard))
}
