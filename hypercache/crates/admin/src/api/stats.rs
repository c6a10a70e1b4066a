//! `/stats` and `/api/cache/stats`: node and store statistics.

mod merge;
pub mod report;
mod usable;

use std::sync::atomic::Ordering::Relaxed;

use axum::Json;
use hypercache_cluster::survey::Query;
use hypercache_command_engine::version::VERSION;
use hypercache_config::Word;
use hypercache_diagnosis::compression::Figures;
use hypercache_server_http::context::{Context, RequestContext};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::{HttpState, survey};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::buckets::LATENCY_SECONDS;
use hypercache_telemetry::meters::{CommandTotals, MISS_REASONS, Totals};
use hypercache_telemetry::process;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::api::health;
use crate::api::health::Health;
use crate::api::stats::report::{
    Command, Commands, Connections, Lookups, Memory, Network, Persistence, Process, Replica, Stats,
};
use crate::info::census::{self, Counted};

/// The nodes that `/stats` covers; by default only this one.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(default)]
pub struct StatsQuery {
    /// `node` (the default), or `cluster` for the sum over all nodes.
    scope: Option<String>,
    /// The only node to ask.
    node: Option<String>,
}

/// Returns the statistics of a node or the cluster. Counters are cumulative since startup.
#[utoipa::path(get, path = "/stats")]
pub async fn node(context: Context<StatsQuery>) -> Result<Json<Stats>, Problem> {
    context.permit("INFO")?;
    let StatsQuery { scope, node } = context.query()?;
    let (state, user) = (&context.state, context.caller.user.as_ref());
    let is_visible = |store: &Store| state.authenticator.may_see(user, store);
    let covers_cluster = match scope.as_deref() {
        None | Some("node") => false,
        Some("cluster") => state.cluster.is_some(),
        Some(_) => return Err(Problem::bad_request("scope must be node or cluster")),
    };
    if !covers_cluster && node.is_none() {
        return Ok(Json(local(state, is_visible)));
    }
    let stores = state.registry.all().filter(|store| is_visible(store)).map(|store| store.name());
    let query = NodeStats { stores: stores.collect() };
    let survey = survey::ask(state, (query, state), node.as_deref()).await?;
    let mut sum = merge::merge(&survey);
    if let Some(cluster) = state.cluster.as_ref().filter(|_| node.is_none()) {
        let nodes: Vec<_> =
            survey.replies.iter().map(|(node, report)| (node.as_str(), &report.stats)).collect();
        let map = cluster.view().map();
        usable::set(&mut sum, &nodes, &|store, node| usable::share(&map, &state.registry, store, node));
    }
    Ok(Json(sum))
}

/// One node's `/stats` and `/health`.
#[derive(Serialize, Deserialize)]
pub(super) struct NodeReport {
    stats: Stats,
    health: Health,
    replicas: Vec<Replica>,
}

/// Reads a node's statistics.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NodeStats {
    /// The stores that the client may see.
    stores: Vec<String>,
}

impl Query for NodeStats {
    const NAME: &'static str = "stats";
    type Source = HttpState;
    type Reply = NodeReport;

    fn answer(&self, state: &HttpState) -> Result<Self::Reply, String> {
        let stats = local(state, |store| !store.is_shadow() && self.stores.contains(&store.name()));
        Ok(NodeReport { stats, health: health::report(state), replicas: replicas(state) })
    }
}

fn replicas(state: &HttpState) -> Vec<Replica> {
    let (Some(cluster), Some(replication)) = (&state.cluster, state.durability.replication()) else {
        return Vec::new();
    };
    let map = cluster.view().map();
    let replicas = replication.standing().into_iter().map(|(node, replica)| Replica {
        node: map.name_of(node).into_owned(),
        lag_entries: replica.lacks,
        lag_seconds: replica.late.as_secs_f64(),
        in_sync: replica.is_in_sync,
    });
    replicas.collect()
}

fn local(state: &HttpState, is_visible: impl Fn(&Store) -> bool) -> Stats {
    let totals = state.telemetry.meters().totals();
    let command = |it: &CommandTotals| {
        (
            it.name.clone(),
            Command { calls: it.calls, failed: it.failed, slow: it.slow, latency: it.service.buckets.into() },
        )
    };
    let stores = state.registry.all().filter(|store| is_visible(store));
    Stats {
        node: state.node.clone(),
        version: VERSION.to_owned(),
        at: unix_millis(),
        uptime_seconds: state.started.elapsed().as_secs_f64(),
        processor_seconds: process::process_stats().cpu_seconds,
        commands: Commands {
            total: totals.commands,
            failed: totals.failed,
            errors: totals.errors.clone().into_iter().map(by_name).collect(),
            latency_bounds_seconds: LATENCY_SECONDS.into(),
            by_name: totals.by_command.iter().filter(|command| command.calls > 0).map(command).collect(),
        },
        connections: Connections {
            resp: state.clients.len() as u64,
            http: state.load.open.load(Relaxed) as u64,
        },
        network: Network { bytes_in: totals.bytes_in(), bytes_out: totals.bytes_out() },
        memory: memory(state),
        cache: lookups(totals.all.hits, totals.all.misses_by_reason),
        stores: stores.map(|store| one(state, store, &totals)).collect(),
        nodes: None,
        missing_nodes: None,
    }
}

fn memory(HttpState { services, accounting, .. }: &HttpState) -> Memory {
    let registry = &services.registry;
    let (areas, reading) = accounting.read_recent();
    let pressure = &registry.pressure;
    Memory {
        allocated_bytes: areas.allocated,
        data_bytes: registry.used_bytes(),
        limit_bytes: registry.limit_bytes(),
        dataset_bytes: registry.used_bytes(),
        usable_bytes: registry.limit_bytes(),
        areas: areas.labelled().map(by_name).collect(),
        allocator: reading.states.all().iter().copied().map(by_name).collect(),
        process: Process {
            resident_bytes: pressure.reading().resident_bytes,
            limit_bytes: pressure.limit().bytes,
            limit_source: pressure.limit().source.word().to_owned(),
            pressure: pressure.level().word().to_owned(),
        },
        value_compression_stats: Figures::of(&registry.compression_stats()),
    }
}

fn by_name((name, amount): (&str, u64)) -> (String, u64) {
    (name.to_owned(), amount)
}

#[derive(Serialize, ToSchema)]
pub struct CacheStats {
    total: Lookups,
    stores: Vec<report::Store>,
}

/// Returns hits, misses and sizes, in total and by store.
#[utoipa::path(get, path = "/api/cache/stats")]
pub async fn cache(context: RequestContext) -> Result<Json<CacheStats>, Problem> {
    context.permit("INFO")?;
    let totals = context.state.telemetry.meters().totals();
    Ok(Json(CacheStats {
        total: lookups(totals.all.hits, totals.all.misses_by_reason),
        stores: visible(&context).into_iter().map(|store| with_prefixes(&context, store, &totals)).collect(),
    }))
}

/// The stores that the caller may see, in the order of their indexes.
pub(super) fn visible(context: &RequestContext) -> Vec<&Store> {
    let (state, user) = (&context.state, context.caller.user.as_ref());
    state.registry.all().filter(|store| state.authenticator.may_see(user, store)).collect()
}

/// Describes stores, with the keys that all nodes have of them.
pub(super) async fn counted(context: &RequestContext, stores: &[&Store]) -> Vec<report::Store> {
    let state = &context.state;
    let counts = census::count(state.cluster.as_ref(), &state.registry, stores).await;
    let totals = state.telemetry.meters().totals();
    let describe = |(store, count): Counted<'_>| {
        let local = with_prefixes(context, store, &totals);
        report::Store {
            keys: count.keys as u64,
            expiring_keys: count.expiring as u64,
            sessions: local.sessions.and(Some(count.sessions as u64)),
            missing_partitions: (count.missing_partitions > 0).then_some(count.missing_partitions as u64),
            ..local
        }
    };
    counts.into_iter().map(describe).collect()
}

pub(super) async fn store(context: &RequestContext, store: &Store) -> report::Store {
    counted(context, &[store]).await.remove(0)
}

fn with_prefixes(context: &RequestContext, store: &Store, totals: &Totals) -> report::Store {
    let prefixes = context.viewer().prefixes(&store.rules().no_evict_prefixes.to_string());
    let no_evict_prefixes = Some(prefixes.split_whitespace().map(str::to_owned).collect());
    report::Store { no_evict_prefixes, ..one(&context.state, store, totals) }
}

fn one(state: &HttpState, store: &Store, totals: &Totals) -> report::Store {
    let own = state.registry.own_census(store);
    let (rules, census) = (store.rules(), store.census());
    let counts = totals.stores.get(store.index());
    let (hits, misses) =
        counts.map_or_else(Default::default, |counts| (counts.hits, counts.misses_by_reason));
    let memory_bytes = census.total_bytes() as u64;
    report::Store {
        name: rules.name.clone(),
        index: store.index(),
        keys: own.keys as u64,
        expiring_keys: own.expiring as u64,
        sessions: store.keyspace().by_session().then_some(own.sessions as u64),
        missing_partitions: None,
        replica_keys: census.keys.saturating_sub(own.keys) as u64,
        memory_bytes,
        protected_bytes: store.protected_bytes(),
        bytes_per_key: memory_bytes.checked_div(census.keys as u64),
        limit_bytes: rules.max_memory,
        leader_bytes: own.total_bytes() as u64,
        dataset_bytes: memory_bytes,
        usable_bytes: store.limit_bytes(),
        eviction: rules.eviction.word().to_owned(),
        default_ttl_seconds: (!rules.default_ttl.is_zero()).then_some(rules.default_ttl.as_secs_f64()),
        filter_rate: rules.cuckoo_filter,
        miss_history_bytes: rules.miss_history,
        key_journal: rules.key_journal,
        replication_factor: rules.replication_factor,
        sharded: rules.sharded,
        persistence: Persistence {
            mode: rules.persistence.mode.word().to_owned(),
            fsync: rules.persistence.fsync.word().to_owned(),
            fsync_interval_seconds: rules.persistence.fsync_interval.as_secs_f64(),
            batch_size: rules.persistence.batch_size,
            snapshot_interval_seconds: rules.persistence.snapshot_interval.as_secs_f64(),
            compression: rules.persistence.compression.word().to_owned(),
        },
        expired: counts.map_or(0, |counts| counts.expired_keys.iter().sum()),
        evicted: store.evictions.evicted_keys(),
        cache: lookups(hits, misses),
        value_compression: rules.value_compression.word().to_owned(),
        value_compression_stats: Figures::of(&store.compression_stats()),
        no_evict_prefixes: None,
    }
}

fn lookups(hits: u64, by_reason: [u64; MISS_REASONS.len()]) -> Lookups {
    let misses = by_reason.iter().sum();
    Lookups { hits, misses, hit_ratio: merge::hit_ratio(hits, misses), misses_by_reason: by_reason.into() }
}
