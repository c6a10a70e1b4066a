//! Adds up the `/stats` of several nodes into one report of the same shape.

use std::collections::BTreeMap;

use hypercache_cluster::survey::Survey;
use hypercache_diagnosis::compression::Figures;
use hypercache_diagnosis::missing_nodes;
use hypercache_store::compression;

use crate::api::stats::NodeReport;
use crate::api::stats::report::{Command, Lookups, Memory, NodeSummary, Stats, Store, StoreKeys};

/// Memory pressure levels, in ascending order.
const PRESSURES: [&str; 3] = ["elevated", "high", "critical"];

/// The sum of the replies, with a summary of each node.
pub(super) fn merge(survey: &Survey<NodeReport>) -> Stats {
    let mut sum = survey.replies[0].1.stats.clone();
    survey.replies[1..].iter().for_each(|(_, report)| sum.add(&report.stats));
    sum.nodes = Some(survey.replies.iter().map(|(node, report)| summary(node, report)).collect());
    sum.missing_nodes = Some(missing_nodes(&survey.missing));
    sum
}

fn summary(node: &str, NodeReport { stats, health, replicas }: &NodeReport) -> NodeSummary {
    NodeSummary {
        node: node.to_owned(),
        uptime_seconds: stats.uptime_seconds,
        commands: stats.commands.total,
        connections: stats.connections,
        process: stats.memory.process.clone(),
        stores: stats.stores.iter().map(|it| StoreKeys { name: it.name.clone(), keys: it.keys }).collect(),
        health: health.clone(),
        replicas: replicas.clone(),
    }
}

pub(super) fn hit_ratio(hits: u64, misses: u64) -> Option<f64> {
    (hits + misses > 0).then(|| hits as f64 / (hits + misses) as f64)
}

trait Sum {
    /// Adds another node's figures. What cannot be added stays as the first node reports it.
    fn add(&mut self, other: &Self);
}

/// Adds the named fields.
macro_rules! add {
    ($sum:expr, $other:expr; $($field:ident)+) => {$(
        $sum.$field.add(&$other.$field);
    )+};
}

impl Sum for Stats {
    fn add(&mut self, other: &Self) {
        add!(self, other; processor_seconds memory cache);
        add!(self.commands, other.commands; total failed errors by_name);
        add!(self.connections, other.connections; resp http);
        add!(self.network, other.network; bytes_in bytes_out);
        for store in &mut self.stores {
            if let Some(other) = other.stores.iter().find(|other| other.name == store.name) {
                store.add(other);
            }
        }
    }
}

impl Sum for Command {
    fn add(&mut self, other: &Self) {
        add!(self, other; calls failed slow);
        self.latency.iter_mut().zip(&other.latency).for_each(|(sum, other)| sum.add(other));
    }
}

impl Sum for Memory {
    fn add(&mut self, other: &Self) {
        add!(self, other; allocated_bytes data_bytes dataset_bytes usable_bytes);
        add!(self, other; areas allocator value_compression_stats);
        add_limit(&mut self.limit_bytes, other.limit_bytes);
        let (process, other) = (&mut self.process, &other.process);
        add!(process, other; resident_bytes);
        add_limit(&mut process.limit_bytes, other.limit_bytes);
        let severity = |level: &str| PRESSURES.iter().position(|word| level == *word);
        if severity(&other.pressure) > severity(&process.pressure) {
            process.pressure.clone_from(&other.pressure);
        }
    }
}

impl Sum for Store {
    fn add(&mut self, other: &Self) {
        add!(self, other; keys expiring_keys replica_keys memory_bytes protected_bytes leader_bytes);
        add!(self, other; sessions expired evicted cache value_compression_stats);
        add_limit(&mut self.limit_bytes, other.limit_bytes);
        self.bytes_per_key = self.memory_bytes.checked_div(self.keys + self.replica_keys);
    }
}

impl Sum for Lookups {
    fn add(&mut self, other: &Self) {
        add!(self, other; hits misses);
        add!(self.misses_by_reason, other.misses_by_reason; never_seen deleted expired evicted);
        self.hit_ratio = hit_ratio(self.hits, self.misses);
    }
}

impl Sum for Figures {
    fn add(&mut self, other: &Self) {
        add!(self, other; active keys bytes uncompressed_bytes saved_bytes estimated_saved_bytes queued_keys);
        add!(self, other; dictionaries dictionary_bytes compressions decompressions trainings damaged_reads);
        add!(self, other; compress_cpu_seconds decompress_cpu_seconds train_cpu_seconds);
        let Self { bytes, uncompressed_bytes: plain_bytes, dictionary_bytes, .. } = *self;
        self.ratio =
            compression::Stats { bytes, plain_bytes, dictionary_bytes, ..Default::default() }.ratio();
    }
}

impl<T: Sum + Clone> Sum for BTreeMap<String, T> {
    fn add(&mut self, other: &Self) {
        for (name, other) in other {
            self.entry(name.clone()).and_modify(|sum| sum.add(other)).or_insert_with(|| other.clone());
        }
    }
}

impl<T: Sum + Copy + Default> Sum for Option<T> {
    fn add(&mut self, other: &Self) {
        if let Some(other) = other {
            self.get_or_insert_default().add(other);
        }
    }
}

impl Sum for u64 {
    fn add(&mut self, other: &Self) {
        *self = self.saturating_add(*other);
    }
}

impl Sum for f64 {
    fn add(&mut self, other: &Self) {
        *self += other;
    }
}

/// 0 means unlimited.
fn add_limit(sum: &mut u64, other: u64) {
    *sum = if *sum == 0 || other == 0 { 0 } else { sum.saturating_add(other) };
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::api::sample::sample;

    #[test]
    fn counts_add_up_but_bounds_ratios_and_levels_do_not() {
        let stats = |cpu: f64, hits: u64, misses: u64, limit: u64, pressure: &str| -> Stats {
            sample(json!({
                "processor_seconds": cpu,
                "commands": { "latency_bounds_seconds": [0.5], "by_name": { "GET": { "latency": [hits, misses] } } },
                "memory": { "limit_bytes": limit, "process": { "pressure": pressure } },
                "cache": { "hits": hits, "misses": misses, "hit_ratio": hits as f64 / (hits + misses) as f64 },
            }))
        };
        let mut sum = stats(0.5, 1, 0, 10, "normal");
        sum.add(&stats(1.0, 0, 3, 10, "high"));
        assert_eq!(json!(sum), json!(stats(1.5, 1, 3, 20, "high")));
        sum.add(&stats(1.0, 4, 0, 0, "elevated"));
        assert_eq!(json!(sum), json!(stats(2.5, 5, 3, 0, "high")));
    }

    /// The JSON pointers to all numbers.
    fn numbers(value: &Value, path: &str) -> Vec<String> {
        match value {
            Value::Object(map) => {
                map.iter().flat_map(|(name, it)| numbers(it, &format!("{path}/{name}"))).collect()
            }
            Value::Array(items) => {
                items.iter().take(1).flat_map(|it| numbers(it, &format!("{path}/0"))).collect()
            }
            _ => Vec::from_iter(value.is_number().then(|| path.to_owned())),
        }
    }

    #[test]
    fn every_number_is_added_unless_it_is_a_setting_or_a_time() {
        let partial = json!({ "commands": { "by_name": { "GET": {} } }, "stores": [{ "sessions": 0 }] });
        let mut node = json!(sample::<Stats>(partial));
        let pointers = numbers(&node, "");
        pointers.iter().for_each(|pointer| *node.pointer_mut(pointer).unwrap() = 1.into());
        let mut sum: Stats = sample(node.clone());
        sum.add(&sample(node));
        let sum = json!(sum);
        let others = pointers.iter().filter(|pointer| sum.pointer(pointer).unwrap().as_f64() != Some(2.0));
        let others = Vec::from_iter(others.map(|pointer| pointer.rsplit('/').next().unwrap())).join(" ");
        let expected = "at dataset_bytes index key_journal miss_history_bytes batch_size fsync_interval_seconds \
                        snapshot_interval_seconds replication_factor usable_bytes uptime_seconds";
        assert_eq!(others, expected);
    }

    #[test]
    fn the_compression_ratio_is_that_of_the_sum() {
        let node = |bytes, plain_bytes| {
            Figures::of(&compression::Stats {
                bytes,
                plain_bytes,
                dictionary_bytes: 10,
                ..Default::default()
            })
        };
        let mut sum = node(90, 800);
        sum.add(&node(290, 400));
        assert_eq!((sum.ratio, sum.saved_bytes), (Some(3.0), 800));
    }
}
