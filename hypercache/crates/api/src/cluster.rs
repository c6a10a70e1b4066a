//! `/api/cluster`: the cluster's members and partitions.

use std::collections::BTreeSet;

use axum::Json;
use hypercache_cluster::capacity::{Inbox, Reports};
use hypercache_cluster::life_cycle::Phase;
use hypercache_cluster::map::{Endpoints, MemberStatus, Partition, PartitionId};
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::metadata::resharding::{Resharding, Stage};
use hypercache_cluster::{NodeId, Status, next_step, placement};
use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::slot::SLOTS;
use hypercache_http::context::{Context, NoQuery};
use hypercache_http::problem::Problem;
use serde_json::{Value, json};

/// Returns this node's view of the cluster: its members and partitions.
#[utoipa::path(get, path = "/api/cluster")]
pub async fn get(context: Context) -> Result<Json<Value>, Problem> {
    let NoQuery {} = context.query()?;
    context.permit("INFO")?;
    Ok(Json(match &context.state.cluster {
        None => json!({ "enabled": false, "node": context.state.node }),
        Some(cluster) => {
            let mut response = described(&context.state.node, &cluster.status(), cluster.view().reports());
            response["next_step"] = json!(cluster.next_step());
            response
        }
    }))
}

/// The value of `cluster_state` in `CLUSTER INFO`.
pub fn state_word(status: &Status) -> &'static str {
    if status.fault.is_none() { "ok" } else { "fail" }
}

fn described(node: &str, status: &Status, inbox: &Inbox) -> Value {
    let map = &status.metadata.map;
    let reports = inbox.read(map).unwrap_or_default();
    let nodes: Value = map
        .members
        .values()
        .map(|member| {
            let leads = |partition: &&Partition| partition.leader == Some(member.id);
            let partitions = map.used_partitions().filter(leads).count();
            let announced = status.live_nodes.get(&member.id);
            let report = reports.0.get(&member.id).filter(|_| map.is_live(member.id));
            // Without a quorum, the map cannot record that the member's process has ended.
            let is_gone = status.fault.is_some() && next_step::is_displaced(member, &status.live_nodes);
            let standing = if is_gone { MemberStatus::Down } else { member.standing };
            json!({
                "id": member.id.0,
                "name": member.name,
                "zone": member.zone,
                "standing": standing.word(),
                "alive": announced.is_some(),
                "leads": status.view.leader == Some(member.id),
                "votes": status.view.voters.contains(&member.id),
                "partitions": partitions,
                "addresses": addresses(&member.endpoints),
                "version": announced.and_then(|node| node.version.as_deref()),
                "commit": announced.and_then(|node| node.commit.as_deref()),
                "disk_error": report.and_then(|report| report.condition.disk_error.as_deref()),
                "sync_received_bytes": report.map_or(0, |report| report.received_bytes),
            })
        })
        .collect();
    json!({
        "enabled": true,
        "node": node,
        "id": status.me.0,
        "cluster": status.join_promise.map(|join_promise| join_promise.cluster.to_string()),
        "state": state_word(status),
        "reason": status.fault,
        "term": status.view.term,
        "feature_level": status.metadata.feature_level,
        "map_version": map.version,
        "misplaced": placement::misplaced(map, Some(&reports)),
        "memory_missing_bytes": placement::missing_bytes(map, &reports),
        "nodes": nodes,
        "partitions": partitions(status, &reports),
        "migrations": reshardings(&status.metadata),
        "cancelled_migration": status.metadata.cancelled_resharding,
        "sighted": status.live_nodes.values().map(|node| node.name.as_str()).collect::<Value>(),
    })
}

/// A node sends no reports until it has loaded its data, but gossip shows that it is running.
fn phase(status: &Status, reports: &Reports, id: PartitionId, node: NodeId) -> Phase {
    match reports.phase(&status.metadata.map, id, node) {
        Phase::Down if status.live_nodes.get(&node).is_some_and(|node| !node.is_ready) => Phase::Loading,
        phase => phase,
    }
}

/// Each partition with its slot range, leader and replicas.
fn partitions(status: &Status, reports: &Reports) -> Value {
    let map = &status.metadata.map;
    let name = |node| map.members.get(&node).map(|member| member.name.as_str());
    let of_group = |(group, partitions): (&PlacementGroup, &Vec<Partition>)| {
        let slots = usize::from(SLOTS) / partitions.len().max(1);
        let stores = status
            .metadata
            .stores
            .iter()
            .filter(|(index, rules)| !rules.is_shadow() && rules.group(**index) == *group);
        let described = partitions.iter().enumerate().map(|(index, partition)| {
            let phase = |node| phase(status, reports, PartitionId { group: *group, number: index as u16 }, node);
            // The leader is about to remove the nodes that are down, have restarted or cannot persist from the in-sync
            // set, so they are not shown as in sync.
            let is_in_sync = |node: &NodeId| partition.leader.is_none() || phase(*node).is_in_sync();
            let holders = partition.replicas.iter().chain(&partition.in_sync);
            json!({
                "name": group.partition_name(index as u16).to_string(),
                "replication_factor": group.factor(),
                "sharded": group.is_sharded(),
                "stores": stores.clone().map(|(_, rules)| rules.name.as_str()).collect::<Value>(),
                "first_slot": index * slots,
                "last_slot": (index + 1) * slots - 1,
                "leader": partition.leader.and_then(name),
                "replicas": partition.replicas.iter().copied().filter_map(name).collect::<Value>(),
                "in_sync": partition.in_sync.iter().copied().filter(is_in_sync).filter_map(name).collect::<Value>(),
                "states": holders.filter_map(|node| Some((name(*node)?, phase(*node).word()))).collect::<Value>(),
                "generation": partition.generation,
                "unavailable": partition.unavailable_because(map),
            })
        });
        described.collect::<Vec<Value>>()
    };
    map.placements.iter().filter(|(group, _)| !map.unused.contains(group)).flat_map(of_group).collect()
}

/// The stores that are moving to another placement group.
fn reshardings(metadata: &ClusterMetadata) -> Value {
    let placement = |group: PlacementGroup| json!({ "replication_factor": group.factor(), "sharded": group.is_sharded() });
    let describe = |resharding: &Resharding| {
        let indexes =
            resharding.shadows.keys().filter_map(|id| metadata.index_of(*id)).collect::<BTreeSet<_>>();
        let (copied, keys) = resharding.keys();
        json!({
            "stores": indexes.iter().map(|index| metadata.stores[index].name.as_str()).collect::<Value>(),
            "from": placement(resharding.source),
            "to": placement(resharding.target),
            "state": if resharding.is_frozen { "frozen" } else { "copying" },
            "copied_keys": copied,
            "keys": keys,
            "copied_ranges": resharding.ranges_at(Stage::CaughtUp),
            "ranges": metadata.founded_on.partitions,
            "rate": resharding.rate,
        })
    };
    metadata.reshardings.values().map(describe).collect()
}

fn addresses(endpoints: &Endpoints) -> Value {
    json!({
        "resp": endpoints.resp.to_string(),
        "cluster": endpoints.cluster.to_string(),
        "http": endpoints.http.to_string(),
        "rpc": endpoints.rpc.to_string(),
    })
}
