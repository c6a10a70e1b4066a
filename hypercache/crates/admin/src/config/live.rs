//! The numbers and booleans. `Registry::settings` has their values, and most code reads them there.

use std::time::Duration;

use hypercache_command_engine::profiler::command_log::LogKind::{LargeReply, LargeRequest, Slow};
use hypercache_config::setting::Slot;
use hypercache_data::value::limits::Limits;

use crate::NodeState;

/// The value of a setting. A wrong name fails the build.
macro_rules! live {
    ($node:ident, $name:literal) => {
        $node.registry.settings.get(const { Slot::of($name) })
    };
}

pub fn set(node: &NodeState, slot: Slot, number: i64) {
    node.registry.settings.set(slot, number.cast_unsigned());
    publish(node);
}

/// Passes the values to the components that cannot read the registry, and enforces the limits among them.
pub fn publish(node: &NodeState) {
    let publishing = node.overrides.publishing.lock();
    publish_to_stores(node);
    publish_to_profiler(node);
    publish_to_links(node);
    node.authenticator.log.set_entries_max(live!(node, "acllog-max-len") as usize);
    node.durability.set_stops_writes(live!(node, "stop-writes-on-bgsave-error") != 0);
    // Another node of the cluster may allow more open files.
    node.settings.limit_connections(node.settings.connections_ceiling());
    drop(publishing);
    node.notifier.tracking.enforce_keys_max();
    node.limit_clients();
}

fn publish_to_stores(node: &NodeState) {
    let registry = &node.registry;
    registry.set_limit_bytes(live!(node, "cache.max_memory"));
    registry.eviction.set_samples(live!(node, "maxmemory-samples") as usize);
    registry.eviction.set_tenacity(live!(node, "maxmemory-eviction-tenacity"));
    registry.change_limits(|limits| *limits = encoding_limits(node));
    registry.prefix_settings.set_samples(live!(node, "prefix-samples"));
    let patterns_max = live!(node, "prefix-max-patterns") as usize;
    if registry.prefix_settings.patterns_max() != patterns_max {
        registry.prefix_settings.set_patterns_max(patterns_max);
    }
    registry.eviction.wake();
}

fn encoding_limits(node: &NodeState) -> Limits {
    Limits {
        hash_listpack_entries: live!(node, "hash-max-listpack-entries") as usize,
        hash_listpack_value: live!(node, "hash-max-listpack-value") as usize,
        hll_sparse_bytes: live!(node, "hll-sparse-max-bytes") as usize,
        list_listpack_size: live!(node, "list-max-listpack-size") as i32,
        set_intset_entries: live!(node, "set-max-intset-entries") as usize,
        set_listpack_entries: live!(node, "set-max-listpack-entries") as usize,
        set_listpack_value: live!(node, "set-max-listpack-value") as usize,
        stream_idmp_seconds: live!(node, "stream-idmp-duration") as usize,
        stream_idmp_records: live!(node, "stream-idmp-maxsize") as usize,
        stream_node_bytes: live!(node, "stream-node-max-bytes") as usize,
        stream_node_entries: live!(node, "stream-node-max-entries") as usize,
        zset_listpack_entries: live!(node, "zset-max-listpack-entries") as usize,
        zset_listpack_value: live!(node, "zset-max-listpack-value") as usize,
    }
}

fn publish_to_profiler(node: &NodeState) {
    // -1 disables a threshold.
    let enabled = |threshold: u64| Some(threshold).filter(|it| *it != u64::MAX);
    let slow = live!(node, "telemetry.slow_command");
    for (kind, threshold, entries) in [
        (Slow, slow, live!(node, "telemetry.command_logs.slow_entries")),
        (
            LargeRequest,
            live!(node, "telemetry.command_logs.large_request"),
            live!(node, "telemetry.command_logs.large_request_entries"),
        ),
        (
            LargeReply,
            live!(node, "telemetry.command_logs.large_reply"),
            live!(node, "telemetry.command_logs.large_reply_entries"),
        ),
    ] {
        node.profiler.log.of(kind).set_threshold(enabled(threshold));
        node.profiler.log.of(kind).set_entries_max(entries as usize);
    }
    node.telemetry.commands().set_slow_threshold(enabled(slow).map_or(Duration::MAX, Duration::from_micros));
    node.profiler.latency.set_threshold_ms(live!(node, "latency-monitor-threshold"));
    node.profiler.latency.set_tracking(live!(node, "latency-tracking") != 0);
}

/// These values apply to the next connection to a Redis primary, or from a Redis replica.
fn publish_to_links(node: &NodeState) {
    let primary = &node.redis_replication.primary;
    let assumed = (live!(node, "redis-replica-databases") as usize, live!(node, "redis-replica-json") != 0);
    if assumed != (primary.assumptions().databases, primary.assumptions().json) {
        primary.assume(|it| (it.databases, it.json) = assumed);
    }
    let mut link = node.redis_replication.follower.settings.lock();
    link.announce_port = live!(node, "replicaof.announce_port") as u16;
    link.announced = live!(node, "replicaof.announced") != 0;
    link.priority = live!(node, "replicaof.priority") as u32;
    link.tls = live!(node, "replicaof.tls") != 0;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::Fixture;

    #[test]
    fn the_declared_encoding_limits_are_those_that_the_data_types_assume() {
        assert_eq!(encoding_limits(&Fixture::new().node), Limits::DEFAULT);
    }
}
