//! Checks that the nodes have memory for a resharding. Until the switch they hold the keys in both placement groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hypercache_base::memory_policy::{RESHARDING_EXHAUSTED, RESHARDING_PLANNED};
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::metadata::resharding::partition_of;
use hypercache_cluster::peers::Kind;
use hypercache_cluster::survey::Query;
use hypercache_cluster::{Cluster, NodeId, placement, survey};
use hypercache_config::PlacementGroup;
use hypercache_config::units::Size;
use hypercache_store::pressure::Level;
use hypercache_store::{Registry, Store};
use serde::{Deserialize, Serialize};

use crate::resharding::rpc::Call;
use crate::resharding::{ranges, shards_of};

/// How long a node may take to report its usage.
const TIMEOUT: Duration = Duration::from_secs(5);
/// How much of `TIMEOUT` a node may spend on compression.
const COMPRESSION_TIME: Duration = Duration::from_secs(2);
/// The bytes that compression frees between two checks of the clock.
const COMPRESSION_STEP_BYTES: u64 = 64 << 10;

/// A node's memory, in bytes.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Usage {
    /// What a resharding may add; none if the node has no limit.
    free: Option<u64>,
    /// For each store that was asked for, its size in each slot range.
    stores: Vec<Vec<u64>>,
    /// For each of them, the bytes that cannot be evicted.
    #[serde(default)]
    fixed: Vec<u64>,
    /// The shared memory that the other stores leave them; none without budgets.
    #[serde(default)]
    shared: Option<u64>,
}

impl Usage {
    fn check(&self, (bytes, fixed): (u64, u64)) -> Result<(), String> {
        match (self.free, self.shared) {
            (Some(free), _) if bytes > free => {
                Err(format!("needs {bytes} more bytes during the migration, and can spare {free}"))
            }
            (_, Some(shared)) if fixed > shared.max(self.fixed.iter().sum()) => Err(format!(
                "would hold {fixed} bytes that cannot be evicted, but has {shared} bytes of shared memory for them"
            )),
            _ => Ok(()),
        }
    }
}

/// Asks a node for its `Usage` of the stores with these IDs.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct UsageOf(pub(super) Vec<u64>);

impl UsageOf {
    /// Compresses values while this node lacks the memory to hold its part of the stores twice.
    fn compress_for_copies(&self, registry: &Registry) {
        let (planned, began) = (RESHARDING_PLANNED.of(registry.limit_bytes()), Instant::now());
        let copies = || {
            self.0
                .iter()
                .filter_map(|id| registry.shared(*id))
                .map(|store| store.approximate_bytes(0))
                .sum::<u64>()
        };
        while (1..registry.used_bytes() + copies()).contains(&planned)
            && began.elapsed() < COMPRESSION_TIME
            && registry.compress_to(registry.used_bytes().saturating_sub(COMPRESSION_STEP_BYTES))
        {}
    }
}

impl Query for UsageOf {
    const NAME: &'static str = "usage";
    const KIND: Kind = Kind::Reshard;
    type Source = Registry;
    type Reply = Usage;

    fn answer(&self, registry: &Registry) -> Result<Usage, String> {
        let (limit, pressure) = (registry.limit_bytes(), &registry.pressure);
        self.compress_for_copies(registry);
        let of_data =
            (limit != 0).then(|| RESHARDING_PLANNED.of(limit).saturating_sub(registry.used_bytes()));
        let of_process = Some(pressure.limit().bytes).filter(|limit| *limit != 0);
        let of_process = of_process
            .map(|limit| Level::Elevated.mark(limit).saturating_sub(pressure.reading().resident_bytes));
        let size = |store: &Store, range| -> u64 {
            shards_of(registry, range)
                .map(|shard| store.keyspace().census_of(shard).total_bytes() as u64)
                .sum()
        };
        let sizes = |id: &u64| {
            ranges(registry).map(|range| registry.shared(*id).map_or(0, |store| size(store, range))).collect()
        };
        let free = of_data.into_iter().chain(of_process).min();
        let fixed = self.0.iter().map(|id| registry.shared(*id).map_or(0, Store::fixed_bytes)).collect();
        let others = registry.named().filter(|it| !it.has_budget() && !self.0.contains(&it.shared_as()));
        let shared = Some(registry.budgets()).filter(|it| it.reserved_bytes > 0);
        let shared = shared.map(|it| it.shared_bytes().saturating_sub(others.map(Store::fixed_bytes).sum()));
        Ok(Usage { free, stores: self.0.iter().map(sizes).collect(), fixed, shared })
    }

    fn body(&self) -> Result<Bytes, String> {
        Ok(Call::Usage(self.0.clone()).request(&[]).body)
    }
}

/// Whether more keys in a shadow store could make this node evict other keys or refuse writes. Keys arrive
/// uncompressed, so this function first compresses the data above `RESHARDING_PLANNED`, and blocks meanwhile.
pub(super) fn is_exhausted(registry: &Registry) -> bool {
    let limit = registry.limit_bytes();
    let is_full = limit != 0
        && !registry.compress_to(RESHARDING_PLANNED.of(limit))
        && registry.used_bytes() > RESHARDING_EXHAUSTED.of(limit);
    is_full || registry.pressure.level() >= Level::High
}

/// Checks that the store at `index`, and those that reshard with it, fit in `target`. `max_memory` is the store's new
/// limit, if the same command changes it. The error says why they do not fit, or why that is unknown.
pub async fn check(
    (registry, cluster): (&Arc<Registry>, &Cluster),
    metadata: &ClusterMetadata,
    (index, target): (usize, PlacementGroup),
    max_memory: Option<u64>,
) -> Result<(), String> {
    let (map, indexes) = (&metadata.map, metadata.companions(index));
    let query = UsageOf(indexes.iter().map(|index| metadata.number_of(*index)).collect());
    let live = map.live().collect();
    let mut usages = BTreeMap::new();
    for (node, usage) in survey::ask_members(cluster, live, (&query, registry), TIMEOUT).await {
        let unknown = |reason| format!("cannot check the memory of {}: {reason}", map.name_of(node));
        usages.insert(node, usage.map_err(unknown)?);
    }
    let replicas = match map.placements.get(&target) {
        Some(partitions) => partitions.iter().map(|partition| partition.replicas.clone()).collect(),
        None => placement::first(map, target, registry.partitions()),
    };
    // For each node, the bytes that it gets, and those of them that need shared memory.
    let mut added = BTreeMap::<NodeId, (u64, u64)>::new();
    for (position, store) in indexes.iter().enumerate() {
        let sizes = || usages.values().filter_map(|usage| usage.stores.get(position));
        let mut held = BTreeMap::<NodeId, u64>::new();
        for range in ranges(registry) {
            let size = sizes().filter_map(|sizes| sizes.get(usize::from(range))).max().unwrap_or(&0);
            let nodes = replicas.get(usize::from(partition_of(target, range).number));
            nodes.into_iter().flatten().for_each(|node| *held.entry(*node).or_default() += size);
        }
        let Some(store) = registry.get(*store) else { continue };
        let limit = max_memory.filter(|_| store.index() == index).unwrap_or_else(|| store.limit_bytes());
        // A store that evicts can be slightly above its limit already.
        let allowed = sizes().map(|sizes| sizes.iter().sum::<u64>()).fold(limit, u64::max);
        let fixed: u64 = usages.values().filter_map(|usage| usage.fixed.get(position)).sum();
        let all: u64 = sizes().flatten().sum();
        let fixed_share = if limit == 0 { fixed as f64 / all.max(1) as f64 } else { 0.0 };
        for (node, bytes) in held {
            if limit != 0 && bytes > allowed {
                let (name, node, limit) = (store.name(), map.name_of(node), Size(limit));
                return Err(format!(
                    "the data would not fit: {node} would hold {bytes} bytes of store {name}, whose max_memory is {limit}"
                ));
            }
            // A budget that the same command removes becomes shared memory.
            let fixed = ((bytes as f64 * fixed_share) as u64).saturating_sub(store.limit_bytes());
            let sums = added.entry(node).or_default();
            *sums = (sums.0 + bytes, sums.1 + fixed);
        }
    }
    added.into_iter().try_for_each(|(node, bytes)| {
        let checked = usages.get(&node).map_or(Ok(()), |usage| usage.check(bytes));
        checked.map_err(|reason| format!("the data would not fit: {} {reason}", map.name_of(node)))
    })
}
