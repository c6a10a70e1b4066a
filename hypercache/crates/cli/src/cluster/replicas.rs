//! Describes the replicas that are not in sync, for `cluster status`, `leave` and `rebalance`.

use std::collections::BTreeMap;

use hypercache_admin::api::cluster::{ClusterStatus, Node};
use hypercache_base::human;

/// One line for each node that has such replicas or an unhealthy disk.
pub(super) fn not_in_sync(status: &ClusterStatus) -> Vec<String> {
    let describe = |node: &Node| {
        let mut counts = BTreeMap::<&str, usize>::new();
        for state in status.partitions.iter().filter_map(|partition| partition.states.get(&node.name)) {
            *counts.entry(state).or_default() += 1;
        }
        counts.remove("in_sync");
        let mut facts: Vec<_> =
            counts.iter().map(|(state, count)| format!("{count} {}", state.replace('_', " "))).collect();
        if node.sync_received_bytes > 0 && !facts.is_empty() {
            facts.push(format!("{} received", human::bytes(node.sync_received_bytes as f64)));
        }
        facts.extend(node.disk_error.clone());
        (!facts.is_empty()).then(|| format!("replicas on {}: {}", node.name, facts.join(", ")))
    };
    status.nodes.iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::sample::sample;

    #[test]
    fn only_nodes_with_something_to_wait_for_are_listed() {
        let status = json!({
            "nodes": [
                { "name": "a", "sync_received_bytes": 5 },
                { "name": "b", "sync_received_bytes": 5 },
                { "name": "c", "disk_error": "no space" },
                { "name": "d" },
            ],
            "partitions": [
                { "states": { "a": "in_sync", "b": "syncing", "c": "failing", "d": "down" } },
                { "states": { "b": "catching_up" } },
                { "states": { "b": "catching_up" } },
                {},
            ],
        });
        let syncing = format!("replicas on b: 2 catching up, 1 syncing, {} received", human::bytes(5.0));
        assert_eq!(
            not_in_sync(&sample(status)),
            [&syncing, "replicas on c: 1 failing, no space", "replicas on d: 1 down"]
        );
    }
}
