//! Gauges of the link to a Redis primary, and of Redis replicas.

use hypercache_admin::NodeState;
use hypercache_redis_link::follower::Phase;
use hypercache_telemetry::catalogue;
use hypercache_telemetry::definition::ABSENT;

use crate::gauges::zeros;

/// Sets the gauges. Only the node that owns the link reports the link, so sums over a cluster are correct.
pub fn set(state: &NodeState) {
    let status = state.redis_replication.follower.own_report().map(|report| report.status);
    for phase in Phase::ALL {
        let is_current = status.as_ref().is_some_and(|status| status.phase == phase);
        catalogue::PRIMARY_LINK.of(&[phase.word()]).set(f64::from(u8::from(is_current)));
    }
    let progress = status.as_ref().and_then(|status| match status.phase {
        Phase::Sync => Some(status.sync_read_bytes as f64 / status.sync_total_bytes?.max(1) as f64),
        Phase::Connected => Some(1.0),
        _ => None,
    });
    catalogue::PRIMARY_SYNC_PROGRESS.of(&[]).set(progress.unwrap_or(ABSENT));
    let lag = status.and_then(|status| status.lag);
    catalogue::PRIMARY_LAG_BYTES.of(&[]).set(lag.map_or(ABSENT, |(bytes, _)| bytes as f64));
    catalogue::PRIMARY_LAG.of(&[]).set(lag.map_or(ABSENT, |(_, millis)| millis as f64 / 1000.0));

    let replicas = state.redis_replication.primary.replicas();
    let slowest =
        replicas.iter().filter(|replica| replica.state == "online").map(|replica| replica.offset).min();
    let lag =
        state.registry.feed.position().zip(slowest).map(|(end, slowest)| end.offset.saturating_sub(slowest));
    catalogue::REDIS_REPLICAS.of(&[]).set(replicas.len() as f64);
    catalogue::REDIS_REPLICA_LAG.of(&[]).set(lag.unwrap_or(0) as f64);
    catalogue::REDIS_REPLICA_REFUSALS.of(&[]).increment(0);
    zeros::each(&catalogue::PRIMARY_SYNCS, &["full", "partial"]);
    zeros::each(&catalogue::REDIS_REPLICA_SYNCS, &["full", "partial"]);
    catalogue::PRIMARY_DECLINED.of(&[]).increment(0);
    zeros::each(&catalogue::PRIMARY_RECEIVED, &["rdb", "stream"]);
}
