//! The liveness, readiness and health routes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use axum::http::{HeaderName, StatusCode, header};
use axum::{Extension, Json};
use hypercache_cluster::map::PartitionId;
use hypercache_cluster::next_step::{NextStep, if_understood};
use hypercache_cluster::{ClusterMap, NodeId, Status, map};
use hypercache_cluster_routing::forward::outbox::FAILOVER_WAIT;
use hypercache_command_engine::version::VERSION;
use hypercache_server_http::HttpState;
use hypercache_server_http::run::Caller;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::api::cluster;

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `ok`, `degraded`, or why the node is not ready.
    pub status: String,
    node: String,
    version: String,
    redis_version: String,
    uptime_seconds: u64,
    stores: Vec<String>,
    pub checks: Checks,
    pub cluster: Option<ClusterHealth>,
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
pub enum ShownHealth {
    Details(Box<Health>),
    Status { status: String },
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct Checks {
    ready: bool,
    pub stores_at_their_limit: Vec<String>,
    fragmented_bytes: Option<u64>,
    pub disk_error: Option<String>,
}

#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ClusterHealth {
    /// `ok`, `degraded` if some writes are refused, or `fail` if some keys are unavailable.
    pub state: String,
    /// Why the state is not `ok`.
    pub reason: Option<String>,
    #[serde(deserialize_with = "if_understood")]
    next_step: Option<NextStep>,
    quorum: bool,
    leads_default_store: bool,
    partitions: usize,
    unavailable_partitions: usize,
    unreachable_leaders: Vec<String>,
}

#[derive(Serialize, ToSchema)]
pub struct Probe {
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    loading: Option<Loading>,
}

#[derive(Serialize, ToSchema)]
struct Loading {
    started_unix: u64,
    total_bytes: u64,
    loaded_bytes: u64,
    loaded_percent: f64,
    records: u64,
}

/// Returns the node's identity and health checks.
///
/// Without valid credentials, the response has only `status`.
#[utoipa::path(
    get,
    path = "/health",
    responses((status = 503, description = "The node is not ready.", content(("application/json"))))
)]
pub async fn health(
    State(state): State<Arc<HttpState>>,
    Extension(caller): Extension<Caller>,
) -> (StatusCode, (), Json<ShownHealth>) {
    let mut health = report(&state);
    let code = code(health.checks.ready);
    if caller.user.is_none() {
        return (code, (), Json(ShownHealth::Status { status: health.status }));
    }
    let is_visible = |name: &String| {
        let store = state.registry.find(name.as_bytes());
        store.is_some_and(|store| state.authenticator.may_see(caller.user.as_ref(), store))
    };
    health.stores.retain(is_visible);
    health.checks.stores_at_their_limit.retain(is_visible);
    (code, (), Json(ShownHealth::Details(Box::new(health))))
}

pub(super) fn report(state: &HttpState) -> Health {
    let cluster = Availability::of(state);
    let unready_reason = unready_reason(state, cluster.as_ref());
    let (condition, reason) = condition(state, cluster.as_ref());
    let full: Vec<_> = state
        .registry
        .named()
        .filter(|store| state.registry.limit_reached(store).is_some())
        .map(|store| store.name())
        .collect();
    let disk_error = state.durability.disk_error();
    let status = unready_reason.unwrap_or(if reason.is_none() { "ok" } else { "degraded" });
    Health {
        status: status.to_owned(),
        node: state.node.clone(),
        version: VERSION.to_owned(),
        redis_version: state.redis_version.to_string(),
        uptime_seconds: state.started.elapsed().as_secs(),
        stores: state.registry.named().map(|store| store.name()).collect(),
        checks: Checks {
            ready: unready_reason.is_none(),
            stores_at_their_limit: full,
            fragmented_bytes: state.registry.fragmented_bytes(),
            disk_error,
        },
        cluster: cluster.map(|it| ClusterHealth {
            state: condition.to_owned(),
            reason: reason.map(str::to_owned),
            next_step: state.cluster.as_ref().and_then(|cluster| cluster.next_step()),
            quorum: it.has_quorum,
            leads_default_store: it.leads_default_store(state),
            partitions: it.map().used_partitions().count(),
            unavailable_partitions: it.unavailable_partitions(),
            unreachable_leaders: it
                .unreachable_leaders
                .iter()
                .map(|node| it.map().name_of(*node).into_owned())
                .collect(),
        }),
    }
}

/// The liveness probe, which always succeeds.
#[utoipa::path(get, path = "/health/live")]
pub async fn live() -> Json<Probe> {
    Json(Probe { status: "ok", loading: None })
}

/// Succeeds on a node that leads a partition of the default store.
#[utoipa::path(
    get,
    path = "/health/leader",
    responses((status = 503, description = "The node does not lead.", content(("application/json"))))
)]
pub async fn leader(State(state): State<Arc<HttpState>>) -> (StatusCode, (), Json<Probe>) {
    let leads = Availability::of(&state).is_none_or(|cluster| cluster.leads_default_store(&state));
    (code(leads), (), Json(Probe { status: if leads { "leader" } else { "not the leader" }, loading: None }))
}

/// The readiness probe.
///
/// A node stays ready while only some partitions are unavailable. Every other node would fail for the same keys, so a
/// load balancer that removed them all would turn a partial outage into a full one.
#[utoipa::path(
    get,
    path = "/health/ready",
    responses((status = 503, description = "The node is not ready.", content(("application/json"))))
)]
pub async fn ready(
    State(state): State<Arc<HttpState>>,
) -> (StatusCode, Option<[(HeaderName, &'static str); 1]>, Json<Probe>) {
    let stopping = *state.stopping.borrow();
    if let Some(progress) = state.durability.loading.progress().filter(|_| !stopping) {
        let loading = Some(Loading {
            started_unix: progress.started_unix,
            total_bytes: progress.total_bytes,
            loaded_bytes: progress.loaded_bytes,
            loaded_percent: progress.percent(),
            records: progress.records,
        });
        return (code(false), Some([(header::RETRY_AFTER, "1")]), Json(Probe { status: "loading", loading }));
    }
    let cluster = Availability::of(&state);
    let unready_reason = unready_reason(&state, cluster.as_ref());
    let (_, reason) = condition(&state, cluster.as_ref());
    let status = unready_reason.unwrap_or(if reason.is_none() { "ok" } else { "degraded" });
    (code(unready_reason.is_none()), None, Json(Probe { status, loading: None }))
}

/// As `cluster::state_of`, also for a standalone node.
fn condition(state: &HttpState, cluster: Option<&Availability>) -> (&'static str, Option<&'static str>) {
    match cluster {
        Some(it) => cluster::state_of(state, &it.status),
        None => cluster::own_refusal(state).map_or(("ok", None), |reason| ("degraded", Some(reason))),
    }
}

/// Why the node is not ready; none if it is.
fn unready_reason(state: &HttpState, cluster: Option<&Availability>) -> Option<&'static str> {
    match () {
        () if *state.stopping.borrow() => Some("stopping"),
        () if state.durability.loading.progress().is_some() => Some("loading"),
        () if state.authenticator.catch_up.metadata.borrow().is_behind => Some("behind the cluster"),
        () if is_joining(state) || !state.authenticator.catch_up.is_done() => Some("joining the cluster"),
        () if cluster.is_some_and(|it| !it.has_quorum) => Some("no quorum"),
        () if cluster.is_some_and(|it| it.has_no_leader(state)) => Some("no partition has a leader"),
        () if cluster.is_some_and(|it| !it.unreachable_leaders.is_empty()) => Some("a leader is unreachable"),
        () if state.durability.replication().is_some_and(|it| !it.has_caught_up()) => Some("syncing"),
        () if cluster.is_some_and(|it| !it.has_joined_raft(state)) => Some("joining the cluster"),
        () => None,
    }
}

/// The cluster as this node sees it. A response uses one reading, so that its status and its details agree.
struct Availability {
    status: Status,
    /// Whether the node gets leases. Commands wait out a Raft election, so a gap of that length does not count.
    has_quorum: bool,
    /// The live leaders that this node cannot forward to. Other nodes can, so a load balancer should prefer them.
    unreachable_leaders: BTreeSet<NodeId>,
}

impl Availability {
    /// None for a standalone node.
    fn of(state: &HttpState) -> Option<Self> {
        let cluster = state.cluster.as_ref()?;
        let status = cluster.status();
        let unreachable =
            state.router.as_ref().map(|router| router.unreachable_leaders(&status.metadata.map));
        Some(Self {
            status,
            has_quorum: cluster.view().had_lease_within(FAILOVER_WAIT),
            unreachable_leaders: unreachable.unwrap_or_default(),
        })
    }

    fn map(&self) -> &ClusterMap {
        &self.status.metadata.map
    }

    /// Whether this node has, at any time, been in the Raft group while every voter was a cluster member. A node that
    /// restarts without its data directory is a new member. While its old identity is still a voter, stopping another
    /// node could lose the quorum.
    fn has_joined_raft(&self, state: &HttpState) -> bool {
        let Status { me, view, .. } = &self.status;
        let is_member = |node: &NodeId| self.map().members.contains_key(node);
        let has_joined = view.nodes.contains(me) && view.voters.iter().all(is_member);
        state.has_joined_raft.fetch_or(has_joined, Relaxed) || has_joined
    }

    /// Whether this node leads a partition of the default store. The Helm chart's leader Service follows this.
    fn leads_default_store(&self, state: &HttpState) -> bool {
        let partitions = state.registry.get(0).and_then(|store| self.map().placements.get(&store.group()));
        self.has_quorum
            && partitions.into_iter().flatten().any(|partition| partition.leader == Some(self.status.me))
    }

    /// Whether no key of any store has a leader.
    fn has_no_leader(&self, state: &HttpState) -> bool {
        let placements = &self.map().placements;
        let mut partitions =
            state.registry.all().filter_map(|store| placements.get(&store.group())).flatten();
        partitions.all(|partition| partition.leader.is_none())
    }

    /// How many partitions this node cannot serve or forward to. Without a quorum its map is stale, so all of them
    /// count.
    fn unavailable_partitions(&self) -> usize {
        let is_served = |leader: NodeId| self.has_quorum && !self.unreachable_leaders.contains(&leader);
        self.map().used_partitions().filter(|partition| !partition.leader.is_some_and(is_served)).count()
    }
}

/// Whether the node is still joining: the cluster has not formed, or the node has not taken over the partitions of
/// which it is the first leader. Partitions assigned later do not count, because their previous leader serves them
/// meanwhile.
fn is_joining(state: &HttpState) -> bool {
    let Some(cluster) = &state.cluster else { return false };
    let (map, me) = (Arc::clone(&cluster.view().map()), cluster.view().me());
    let begins = |(id, partition): (PartitionId, &map::Partition)| {
        partition.generation == 1
            && partition.leader == me
            && state.registry.streams().is_some_and(|streams| !streams.leads(id))
    };
    !map.has_formed() || map.partitions().any(begins)
}

fn code(ready: bool) -> StatusCode {
    if ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}
