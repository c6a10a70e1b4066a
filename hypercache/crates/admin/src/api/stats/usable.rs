//! Computes the size and the capacity of a cluster's data, with each key counted once.

use hypercache_cluster::ClusterMap;
use hypercache_cluster::map::Partition;
use hypercache_store::Registry;

use crate::api::stats::report::Stats;

/// The share of a store that a node holds, given the store's and the node's name.
pub(super) type Shares<'a> = &'a dyn Fn(&str, &str) -> f64;

/// The share of a store's partitions that the map assigns to a node.
pub(super) fn share(map: &ClusterMap, registry: &Registry, store: &str, node: &str) -> f64 {
    let partitions = registry.find_by_name(store).and_then(|store| map.placements.get(&store.group()));
    let partitions = partitions.map_or(&[][..], Vec::as_slice);
    let is_held = |partition: &&Partition| partition.replicas.iter().any(|id| map.name_of(*id) == node);
    partitions.iter().filter(is_held).count() as f64 / partitions.len().max(1) as f64
}

/// Sets `dataset_bytes` and `usable_bytes` in the sum of these nodes' statistics. The capacity is the size at which
/// the first node reaches its limit, if the stores grow in their present proportions.
pub(super) fn set(sum: &mut Stats, nodes: &[(&str, &Stats)], share: Shares<'_>) {
    for store in &mut sum.stores {
        let parts = nodes
            .iter()
            .filter_map(|(node, stats)| Some((*node, stats.stores.iter().find(|it| it.name == store.name)?)));
        store.dataset_bytes = parts.clone().map(|(_, part)| part.leader_bytes).sum();
        store.usable_bytes =
            capacity(parts.map(|(node, part)| (part.usable_bytes, share(&store.name, node))));
    }
    let total: u64 = sum.stores.iter().map(|store| store.dataset_bytes).sum();
    // An empty cluster is assumed to fill its first store.
    let weight =
        |index: usize, size: u64| if total == 0 { f64::from(index == 0) } else { size as f64 / total as f64 };
    let share_of_all = |node: &str| {
        sum.stores
            .iter()
            .enumerate()
            .map(|(index, it)| weight(index, it.dataset_bytes) * share(&it.name, node))
            .sum()
    };
    sum.memory.dataset_bytes = total;
    sum.memory.usable_bytes =
        capacity(nodes.iter().map(|(node, stats)| (stats.memory.limit_bytes, share_of_all(node))));
}

/// The smallest dataset size at which some node reaches its limit, or 0 if no node has a limit. Each node has its limit
/// and its share.
fn capacity(nodes: impl Iterator<Item = (u64, f64)>) -> u64 {
    let limited = nodes.filter(|(limit, share)| *limit > 0 && *share > 0.0);
    limited.map(|(limit, share)| (limit as f64 / share).round() as u64).min().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::sample::sample;

    /// The size and capacity of a cluster of three nodes with these limits. `a` leads the given bytes of each store.
    fn cluster(limits: [u64; 3], led: [u64; 2], share: Shares<'_>) -> Value {
        let node = |limit: u64, led: [u64; 2]| {
            let store = |name: &str, led: u64| json!({ "name": name, "leader_bytes": led, "usable_bytes": limit / 10 });
            sample::<Stats>(
                json!({ "memory": { "limit_bytes": limit }, "stores": [store("one", led[0]), store("two", led[1])] }),
            )
        };
        let [a, b, c] = [node(limits[0], led), node(limits[1], [0; 2]), node(limits[2], [0; 2])];
        let mut sum = a.clone();
        set(&mut sum, &[("a", &a), ("b", &b), ("c", &c)], share);
        json!([sum.memory.dataset_bytes, sum.memory.usable_bytes, sum.stores[1].usable_bytes])
    }

    #[test]
    fn the_first_node_to_fill_decides_the_capacity() {
        assert_eq!(cluster([320; 3], [7, 2], &|_, _| 1.0), json!([9, 320, 32]), "factor 3");
        assert_eq!(cluster([320; 3], [0, 0], &|_, _| 2.0 / 3.0), json!([0, 480, 48]), "sharded, factor 2");
        let unsharded = |_: &str, node: &str| f64::from(node != "c");
        assert_eq!(cluster([320, 200, 100], [5, 0], &unsharded), json!([5, 200, 20]), "c holds no replica");
        assert_eq!(cluster([0, 300, 0], [5, 0], &|_, _| 1.0), json!([5, 300, 30]), "one node has a limit");
        assert_eq!(cluster([0; 3], [5, 0], &|_, _| 1.0), json!([5, 0, 0]), "no limit");
        let mixed = |store: &str, _: &str| if store == "one" { 1.0 } else { 1.0 / 3.0 };
        assert_eq!(cluster([320; 3], [10, 30], &mixed), json!([40, 640, 96]), "factors 3 and 1");
    }
}
