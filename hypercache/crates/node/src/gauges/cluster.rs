//! Gauges of the cluster's state as this node sees it.

use hypercache_admin::NodeState;
use hypercache_cluster::life_cycle::Phase;
use hypercache_cluster::map::MemberStatus;
use hypercache_cluster::peers::Kind;
use hypercache_cluster::recovery::Outcome;
use hypercache_cluster::wire::tally::OUTCOMES;
use hypercache_cluster::{Cluster, ClusterMap, placement};
use hypercache_telemetry::catalogue;

use crate::gauges::zeros;

/// Does nothing on a standalone node.
pub fn set(state: &NodeState) {
    let Some(cluster) = &state.cluster else { return };
    let status = cluster.status();
    let map = &status.metadata.map;
    catalogue::CLUSTER_OK.of(&[]).set(f64::from(u8::from(status.fault.is_none())));
    for standing in [MemberStatus::Up, MemberStatus::Draining, MemberStatus::Down] {
        let nodes = map.members.values().filter(|member| member.standing == standing).count();
        catalogue::CLUSTER_NODES.of(&[standing.word()]).set(nodes as f64);
    }
    catalogue::GOSSIP_LIVE_NODES.of(&[]).set(status.live_nodes.len() as f64);
    let partitions: Vec<_> = map.used_partitions().collect();
    let own = partitions.iter().filter(|partition| partition.leader == Some(status.me)).count();
    let unserved = map.unserved();
    for (holder, count) in
        [("this_node", own), ("another", partitions.len() - own - unserved), ("nobody", unserved)]
    {
        catalogue::CLUSTER_PARTITIONS.of(&[holder]).set(count as f64);
    }
    let replicas: usize = partitions.iter().map(|partition| partition.replicas.len()).sum();
    let missing = map.missing_replicas();
    for (state, count) in [("in_sync", replicas + map.unplaced_replicas() - missing), ("missing", missing)] {
        catalogue::CLUSTER_REPLICAS.of(&[state]).set(count as f64);
    }
    let reshardings = status.metadata.reshardings.values().map(|resharding| resharding.keys());
    let (copied, keys) = reshardings.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1));
    for (state, count) in [("copied", copied), ("remaining", keys.saturating_sub(copied))] {
        catalogue::CLUSTER_MIGRATION_KEYS.of(&[state]).set(count as f64);
    }
    catalogue::CLUSTER_MAP_VERSION.of(&[]).set(map.version as f64);
    catalogue::CLUSTER_LEADS.of(&[]).set(f64::from(u8::from(status.view.leader == Some(status.me))));
    catalogue::CLUSTER_TERM.of(&[]).set(status.view.term as f64);
    let offset = cluster.view().clock.offset();
    catalogue::CLUSTER_CLOCK_OFFSET.of(&[]).set(offset.micros as f64 / 1e6);
    catalogue::CLUSTER_CLOCK_SKEWED.of(&[]).set(f64::from(u8::from(offset.is_skewed)));
    let others = || map.members.values().filter(|member| member.id != status.me);
    for member in others() {
        if let Some(phi) = cluster.phi(member.id) {
            catalogue::GOSSIP_PHI.of(&[&member.name]).set(phi);
        }
    }
    if let Some(replication) = state.durability.replication() {
        let (phases, (spool_bytes, throttled)) = (replication.phases(map), replication.catch_up_costs());
        for phase in Phase::ALL {
            let replicas = phases.iter().filter(|found| **found == phase).count();
            catalogue::REPLICATION_REPLICAS.of(&[phase.word()]).set(replicas as f64);
        }
        catalogue::REPLICATION_SPOOL.of(&[]).set(spool_bytes as f64);
        catalogue::REPLICATION_THROTTLED.of(&[]).set(throttled as f64);
        let followers = replication.standing();
        for member in others() {
            let follower = followers.get(&member.id).copied().unwrap_or_default();
            catalogue::REPLICATION_LAG_ENTRIES.of(&[&member.name]).set(follower.lacks as f64);
            catalogue::REPLICATION_LAG.of(&[&member.name]).set(follower.late.as_secs_f64());
        }
    }
    for kind in Kind::ALL {
        for (outcome, count) in OUTCOMES.into_iter().zip(cluster.tally().of(kind)) {
            catalogue::RPC_REQUESTS.of(&[kind.lane().word(), kind.word(), outcome]).absolute(count);
        }
    }
    for (result, count) in ["sent", "received", "dropped"].into_iter().zip(cluster.datagrams()) {
        catalogue::GOSSIP_DATAGRAMS.of(&[result]).absolute(count);
    }
    set_memory(cluster, map);
    start_counters();
}

fn set_memory(cluster: &Cluster, map: &ClusterMap) {
    let reports = cluster.view().reports.read(map).unwrap_or_default();
    let capacity = Some(reports.limits(cluster.me()).capacity()).filter(|bytes| *bytes != u64::MAX);
    // 0 would mean no limit.
    catalogue::CLUSTER_MEMORY_CAPACITY.of(&[]).set(capacity.map_or(0, |bytes| bytes.max(1)) as f64);
    catalogue::CLUSTER_MEMORY_MISSING.of(&[]).set(placement::missing_bytes(map, &reports) as f64);
    let after_failure = placement::missing_bytes_after_failure(map, &reports);
    catalogue::CLUSTER_FAILOVER_MEMORY_MISSING.of(&[]).set(after_failure as f64);
}

/// Creates counters at 0, so that the first event of each kind is visible as an increase.
fn start_counters() {
    for outcome in Outcome::ALL {
        catalogue::CLUSTER_RECOVERIES.of(&[outcome.word()]).increment(0);
    }
    catalogue::REPLICATION_SET_ASIDE.of(&[]).increment(0);
    catalogue::CLUSTER_REPLICA_READS.of(&[]).increment(0);
    catalogue::CLUSTER_MESSAGES_DROPPED.of(&[]).increment(0);
    zeros::each(&catalogue::REPLICATION_COMPARED, &["same", "different"]);
    catalogue::REPLICATION_CATCH_UPS.of(&[]).increment(0);
    zeros::each(&catalogue::REPLICATION_FULL_SYNCS, &["sent", "repeated", "taken", "failed"]);
}
