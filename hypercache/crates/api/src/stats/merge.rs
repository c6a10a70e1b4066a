//! Adds up the `/stats` of several nodes into one document of the same shape.

use hypercache_cluster::survey::Survey;
use serde_json::{Value, json};

use crate::stats::{NodeReport, compression};

/// The JSON members that are summed. All other members are taken from the first node.
const NODE_SUMS: &[&str] = &["processor_seconds", "commands", "connections", "network", "memory", "cache"];
/// The members that are summed for each store.
const STORE_SUMS: &[&str] = &[
    "keys",
    "expiring_keys",
    "replica_keys",
    "sessions",
    "memory_bytes",
    "protected_bytes",
    "leader_bytes",
    "limit_bytes",
    "expired",
    "evicted",
    "cache",
    compression::MEMBER,
];
/// Memory pressure levels, in ascending order.
const PRESSURES: [&str; 3] = ["elevated", "high", "critical"];

/// The sum of the replies, with a summary of each node.
pub(super) fn merge(survey: &Survey<NodeReport>) -> Value {
    let mut all = survey.replies.iter().map(|(_, report)| &report.stats);
    let mut sum = all.next().cloned().unwrap_or_default();
    for stats in all {
        add_members(&mut sum, stats, NODE_SUMS);
        for store in sum["stores"].as_array_mut().into_iter().flatten() {
            let Some(other) = stores(stats).find(|other| other["name"] == store["name"]) else { continue };
            add_members(store, other, STORE_SUMS);
            let keys = count(&store["keys"]) + count(&store["replica_keys"]);
            store["bytes_per_key"] = count(&store["memory_bytes"]).checked_div(keys).into();
        }
    }
    sum["nodes"] = survey.replies.iter().map(|(node, report)| summary(node, report)).collect();
    sum["missing_nodes"] = json!(survey.missing);
    sum
}

fn summary(node: &str, NodeReport { stats, health, replicas }: &NodeReport) -> Value {
    let of_store = |store: &Value| json!({ "name": store["name"], "keys": store["keys"] });
    json!({
        "node": node,
        "uptime_seconds": stats["uptime_seconds"],
        "commands": stats["commands"]["total"],
        "connections": stats["connections"],
        "process": stats["memory"]["process"],
        "stores": stores(stats).map(of_store).collect::<Value>(),
        "health": health,
        "replicas": replicas,
    })
}

fn stores(stats: &Value) -> impl Iterator<Item = &Value> {
    stats["stores"].as_array().into_iter().flatten()
}

fn count(value: &Value) -> u64 {
    value.as_u64().unwrap_or(0)
}

/// Adds the named members of a node or a store, and recomputes its hit ratio.
fn add_members(sum: &mut Value, other: &Value, names: &[&str]) {
    for name in names {
        add(name, &mut sum[name], &other[name]);
    }
    let (hits, misses) = (count(&sum["cache"]["hits"]), count(&sum["cache"]["misses"]));
    sum["cache"]["hit_ratio"] = (hits + misses > 0).then(|| hits as f64 / (hits + misses) as f64).into();
}

fn add(name: &str, sum: &mut Value, other: &Value) {
    let severity = |level: &Value| PRESSURES.iter().position(|word| level == word);
    match (name, sum, other) {
        ("latency_bounds_seconds", ..) => {}
        // 0 means unlimited.
        ("limit_bytes", sum, _) if *sum == 0 || *other == 0 => *sum = 0.into(),
        ("pressure", sum, _) if severity(other) > severity(sum) => sum.clone_from(other),
        (_, sum @ Value::Null, _) => sum.clone_from(other),
        (compression::MEMBER, sum, Value::Object(_)) => {
            add("", sum, other);
            compression::recompute_ratio(sum);
        }
        (_, Value::Object(sums), Value::Object(others)) => {
            for (name, other) in others {
                add(name, sums.entry(name).or_insert(Value::Null), other);
            }
        }
        (_, Value::Array(sums), Value::Array(others)) => {
            sums.iter_mut().zip(others).for_each(|(sum, other)| add(name, sum, other));
        }
        (_, sum, Value::Number(other)) => {
            *sum = match sum.as_u64().zip(other.as_u64()) {
                Some((left, right)) => left.saturating_add(right).into(),
                None => sum.as_f64().zip(other.as_f64()).map(|(left, right)| left + right).into(),
            };
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use hypercache_store::compression::Stats;

    use super::*;

    #[test]
    fn counts_add_up_but_bounds_ratios_and_levels_do_not() {
        let stats = |cpu: f64, hits: u64, misses: u64, limit: u64, pressure: &str| {
            json!({
                "processor_seconds": cpu,
                "commands": { "latency_bounds_seconds": [0.5], "by_name": { "GET": { "latency": [hits, misses] } } },
                "memory": { "limit_bytes": limit, "process": { "pressure": pressure } },
                "cache": { "hits": hits, "misses": misses, "hit_ratio": hits as f64 / (hits + misses) as f64 },
                "connections": {},
                "network": {},
            })
        };
        let mut sum = stats(0.5, 1, 0, 10, "normal");
        add_members(&mut sum, &stats(1.0, 0, 3, 10, "high"), NODE_SUMS);
        assert_eq!(sum, stats(1.5, 1, 3, 20, "high"));
        add_members(&mut sum, &stats(1.0, 4, 0, 0, "elevated"), NODE_SUMS);
        assert_eq!(sum, stats(2.5, 5, 3, 0, "high"));
    }

    #[test]
    fn the_compression_ratio_is_that_of_the_sum_and_an_older_node_adds_nothing() {
        let node = |bytes, plain_bytes| {
            let stats = Stats { bytes, plain_bytes, dictionary_bytes: 10, ..Stats::default() };
            json!({ (compression::MEMBER): compression::describe(&stats) })
        };
        let mut sum = json!({});
        for other in [json!({}), node(90, 800), json!({}), node(290, 400)] {
            add_members(&mut sum, &other, STORE_SUMS);
        }
        let sum = &sum[compression::MEMBER];
        assert_eq!((&sum["ratio"], &sum["saved_bytes"]), (&json!(3.0), &json!(800)));
    }
}
