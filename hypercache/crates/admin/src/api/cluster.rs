//! `/api/cluster`: the cluster's members and partitions.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use hypercache_cluster::capacity::Reports;
use hypercache_cluster::life_cycle::Phase;
use hypercache_cluster::map::{Endpoints, Member, MemberStatus, Partition, PartitionId};
use hypercache_cluster::metadata::ClusterMetadata;
use hypercache_cluster::metadata::resharding::{Cancelled, Resharding, Stage};
use hypercache_cluster::next_step::NextStep;
use hypercache_cluster::{Cluster, NodeId, Status, next_step, placement};
use hypercache_config::PlacementGroup;
use hypercache_data::keyspace::slot::SLOTS;
use hypercache_server_http::HttpState;
use hypercache_server_http::context::{Context, NoQuery};
use hypercache_server_http::problem::Problem;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

#[derive(Serialize, Deserialize, ToSchema)]
pub struct ClusterReport {
    pub enabled: bool,
    pub node: String,
    #[serde(flatten)]
    pub status: Option<ClusterStatus>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct ClusterStatus {
    /// This node's ID.
    pub id: u32,
    /// The cluster's ID.
    pub cluster: Option<String>,
    /// `ok`, `degraded` if some writes are refused, or `fail` if some keys are unavailable.
    pub state: String,
    /// Why the state is not `ok`.
    pub reason: Option<String>,
    #[serde(deserialize_with = "next_step::if_understood")]
    pub next_step: Option<NextStep>,
    term: u64,
    feature_level: u32,
    pub map_version: u64,
    /// The number of partitions that have yet to move.
    pub misplaced: usize,
    pub memory_missing_bytes: u64,
    pub nodes: Vec<Node>,
    pub partitions: Vec<PartitionStatus>,
    pub migrations: Vec<Migration>,
    pub cancelled_migration: Option<Cancelled>,
    /// The nodes that gossip knows, whether or not they are members.
    pub sighted: Vec<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Node {
    pub id: u32,
    pub name: String,
    zone: String,
    /// `up`, `draining` or `down`.
    pub standing: String,
    pub alive: bool,
    /// Whether it is the Raft leader.
    pub leads: bool,
    pub votes: bool,
    /// The number of partitions that it leads.
    pub partitions: usize,
    pub addresses: Addresses,
    pub version: Option<String>,
    pub commit: Option<String>,
    pub disk_error: Option<String>,
    pub sync_received_bytes: u64,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Addresses {
    pub resp: String,
    pub cluster: String,
    pub http: String,
    pub rpc: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct PartitionStatus {
    pub name: String,
    #[serde(flatten)]
    pub placement: Placement,
    pub stores: Vec<String>,
    first_slot: usize,
    last_slot: usize,
    pub leader: Option<String>,
    pub replicas: Vec<String>,
    pub in_sync: Vec<String>,
    /// The state of each replica, by node.
    pub states: BTreeMap<String, String>,
    generation: u32,
    /// Why the partition needs the operator.
    pub unavailable: Option<String>,
}

#[derive(Serialize, Deserialize, ToSchema)]
pub struct Placement {
    pub replication_factor: usize,
    pub sharded: bool,
}

/// Stores that are moving to another placement.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Migration {
    pub stores: Vec<String>,
    from: Placement,
    pub to: Placement,
    /// `copying` or `frozen`.
    pub state: String,
    pub copied_keys: u64,
    pub keys: u64,
    pub copied_ranges: usize,
    pub ranges: usize,
    rate: u64,
}

/// Returns this node's view of the cluster: its members and partitions.
#[utoipa::path(get, path = "/api/cluster")]
pub async fn get(context: Context) -> Result<Json<ClusterReport>, Problem> {
    let NoQuery {} = context.query()?;
    context.permit("INFO")?;
    let status = context.state.cluster.as_deref().map(|cluster| describe(cluster, &context.state));
    Ok(Json(ClusterReport { enabled: status.is_some(), node: context.state.node.clone(), status }))
}

/// `ok`, `degraded` or `fail`, and the reason for the last two.
pub(super) fn state_of(node: &HttpState, status: &Status) -> (&'static str, Option<&'static str>) {
    if let Some(fault) = status.fault {
        return ("fail", Some(fault));
    }
    let map = &status.metadata.map;
    let reports =
        node.cluster.as_ref().and_then(|cluster| cluster.view().reports.read(map)).unwrap_or_default();
    let cannot_persist = |(id, partition): (PartitionId, &Partition)| {
        let report = partition.leader.and_then(|leader| reports.0.get(&leader));
        report.is_some_and(|report| report.condition.failing.contains(&id))
    };
    let reason = match () {
        () if map.used().any(|(id, partition)| id.is_short(partition.in_sync.len())) => {
            Some("some partitions have too few in-sync replicas to accept writes")
        }
        () if map.used().any(cannot_persist) => {
            Some("the leader of some partitions cannot write to its disk")
        }
        () => own_refusal(node),
    };
    (if reason.is_some() { "degraded" } else { "ok" }, reason)
}

/// Why this node refuses writes, whatever the state of its cluster.
pub(super) fn own_refusal(node: &HttpState) -> Option<&'static str> {
    let registry = &node.registry;
    match () {
        () if node.durability.disk_error().is_some() => Some("this node cannot write to its disk"),
        () if registry.named().any(|store| registry.limit_reached(store).is_some()) => {
            Some("a store on this node is at its memory limit")
        }
        () if registry.following.covers_all() => Some("this node is a read-only replica of a Redis primary"),
        () => None,
    }
}

fn describe(cluster: &Cluster, http: &HttpState) -> ClusterStatus {
    let status = cluster.status();
    let (state, reason) = state_of(http, &status);
    let map = &status.metadata.map;
    let reports = cluster.view().reports.read(map).unwrap_or_default();
    ClusterStatus {
        id: status.me.0,
        cluster: status.join_promise.map(|join_promise| join_promise.cluster.to_string()),
        state: state.to_owned(),
        reason: reason.map(str::to_owned),
        next_step: cluster.next_step(),
        term: status.view.term,
        feature_level: status.metadata.feature_level,
        map_version: map.version,
        misplaced: placement::misplaced(map, Some(&reports)),
        memory_missing_bytes: placement::missing_bytes(map, &reports),
        nodes: map.members.values().map(|member| node(&status, &reports, member)).collect(),
        partitions: partitions(&status, &reports),
        migrations: status.metadata.reshardings.values().map(|it| migration(&status.metadata, it)).collect(),
        cancelled_migration: status.metadata.cancelled_resharding.clone(),
        sighted: status.live_nodes.values().map(|node| node.name.clone()).collect(),
    }
}

fn node(status: &Status, reports: &Reports, member: &Member) -> Node {
    let map = &status.metadata.map;
    let announced = status.live_nodes.get(&member.id);
    let report = reports.0.get(&member.id).filter(|_| map.is_live(member.id));
    // Without a quorum, the map cannot record that the member's process has ended.
    let is_gone = status.fault.is_some() && next_step::is_displaced(member, &status.live_nodes);
    let Endpoints { resp, cluster, http, rpc, .. } = &member.endpoints;
    Node {
        id: member.id.0,
        name: member.name.clone(),
        zone: member.zone.clone(),
        standing: if is_gone { MemberStatus::Down } else { member.standing }.word().to_owned(),
        alive: announced.is_some(),
        leads: status.view.leader == Some(member.id),
        votes: status.view.voters.contains(&member.id),
        partitions: map.used_partitions().filter(|partition| partition.leader == Some(member.id)).count(),
        addresses: Addresses {
            resp: resp.to_string(),
            cluster: cluster.to_string(),
            http: http.to_string(),
            rpc: rpc.to_string(),
        },
        version: announced.map(|node| node.version.clone()),
        commit: announced.map(|node| node.commit.clone()),
        disk_error: report.and_then(|report| report.condition.disk_error.clone()),
        sync_received_bytes: report.map_or(0, |report| report.received_bytes),
    }
}

/// A node sends no reports until it has loaded its data, but gossip shows that it is running.
fn phase(status: &Status, reports: &Reports, id: PartitionId, node: NodeId) -> Phase {
    match reports.phase(&status.metadata.map, id, node) {
        Phase::Down if status.live_nodes.get(&node).is_some_and(|node| !node.is_ready) => Phase::Loading,
        phase => phase,
    }
}

/// Each partition with its slot range, leader and replicas.
fn partitions(status: &Status, reports: &Reports) -> Vec<PartitionStatus> {
    let map = &status.metadata.map;
    let name = |node| map.members.get(&node).map(|member| member.name.clone());
    let of_group = |(group, partitions): (&PlacementGroup, &Vec<Partition>)| {
        let slots = usize::from(SLOTS) / partitions.len().max(1);
        let stores = status
            .metadata
            .stores
            .iter()
            .filter(|(index, rules)| !rules.is_shadow() && rules.group(**index) == *group);
        let described = partitions.iter().enumerate().map(|(index, partition)| {
            let phase =
                |node| phase(status, reports, PartitionId { group: *group, number: index as u16 }, node);
            // The leader is about to remove the nodes that are down, have restarted or cannot persist from the in-sync
            // set, so they are not shown as in sync.
            let is_in_sync = |node: &NodeId| partition.leader.is_none() || phase(*node).is_in_sync();
            let holders = partition.replicas.iter().chain(&partition.in_sync);
            PartitionStatus {
                name: group.partition_name(index as u16).to_string(),
                placement: Placement::of(*group),
                stores: stores.clone().map(|(_, rules)| rules.name.clone()).collect(),
                first_slot: index * slots,
                last_slot: (index + 1) * slots - 1,
                leader: partition.leader.and_then(name),
                replicas: partition.replicas.iter().copied().filter_map(name).collect(),
                in_sync: partition.in_sync.iter().copied().filter(is_in_sync).filter_map(name).collect(),
                states: holders
                    .filter_map(|node| Some((name(*node)?, phase(*node).word().to_owned())))
                    .collect(),
                generation: partition.generation,
                unavailable: partition.unavailable_because(map),
            }
        });
        described.collect::<Vec<_>>()
    };
    map.placements.iter().filter(|(group, _)| !map.unused.contains(group)).flat_map(of_group).collect()
}

fn migration(metadata: &ClusterMetadata, resharding: &Resharding) -> Migration {
    let indexes: BTreeSet<_> = resharding.shadows.keys().filter_map(|id| metadata.index_of(*id)).collect();
    let (copied_keys, keys) = resharding.keys();
    Migration {
        stores: indexes.iter().map(|index| metadata.stores[index].name.clone()).collect(),
        from: Placement::of(resharding.source),
        to: Placement::of(resharding.target),
        state: if resharding.is_frozen { "frozen" } else { "copying" }.to_owned(),
        copied_keys,
        keys,
        copied_ranges: resharding.ranges_at(Stage::CaughtUp),
        ranges: metadata.founded_on.partitions,
        rate: resharding.rate,
    }
}

impl Placement {
    fn of(group: PlacementGroup) -> Self {
        Self { replication_factor: group.factor().into(), sharded: group.is_sharded() }
    }
}
