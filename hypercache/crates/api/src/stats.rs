//! `/stats` and `/api/cache/stats`: node and store statistics as JSON.

mod compression;
mod merge;
mod usable;

use std::sync::atomic::Ordering::Relaxed;

use axum::Json;
use hypercache_cluster::survey::Query;
use hypercache_config::{Persistence, Word};
use hypercache_engine::version::VERSION;
use hypercache_http::context::{Context, RequestContext};
use hypercache_http::problem::Problem;
use hypercache_http::{HttpState, survey};
use hypercache_store::Store;
use hypercache_store::clock::unix_millis;
use hypercache_telemetry::buckets::LATENCY_SECONDS;
use hypercache_telemetry::meters::{CommandTotals, MISS_REASONS, Totals};
use hypercache_telemetry::process;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use utoipa::IntoParams;

use crate::health;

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
pub async fn node(context: Context<StatsQuery>) -> Result<Json<Value>, Problem> {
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
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct NodeReport {
    stats: Value,
    health: Value,
    /// The replication lag of each replica. Empty in the report of an older version.
    #[serde(default)]
    replicas: Vec<Value>,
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
        Ok(NodeReport { stats, health: health::report(state).1, replicas: replicas(state) })
    }
}

/// The lag of each node that replicates partitions which this node leads.
fn replicas(state: &HttpState) -> Vec<Value> {
    let (Some(cluster), Some(replication)) = (&state.cluster, state.durability.replication()) else {
        return Vec::new();
    };
    let map = cluster.view().map();
    let replicas = replication.standing().into_iter().map(|(node, replica)| {
        json!({
            "node": map.name_of(node),
            "lag_entries": replica.lacks,
            "lag_seconds": replica.late.as_secs_f64(),
            "in_sync": replica.is_in_sync,
        })
    });
    replicas.collect()
}

fn local(state: &HttpState, is_visible: impl Fn(&Store) -> bool) -> Value {
    let totals = state.telemetry.meters().totals();
    let (areas, reading) = state.accounting.read_recent();
    let allocator: Map<_, _> = reading.states.all().iter().copied().map(by_name).collect();
    let stores = state.registry.all().filter(|store| is_visible(store));
    json!({
        "node": state.node,
        "version": VERSION,
        "at": unix_millis(),
        "uptime_seconds": state.started.elapsed().as_secs_f64(),
        "processor_seconds": process::ProcessStats::read().cpu_seconds,
        "commands": {
            "total": totals.commands,
            "failed": totals.failed,
            "errors": totals.errors,
            "latency_bounds_seconds": LATENCY_SECONDS,
            "by_name": by_command(&totals),
        },
        "connections": { "resp": state.clients.len(), "http": state.load.open.load(Relaxed) },
        "network": { "bytes_in": totals.bytes_in(), "bytes_out": totals.bytes_out() },
        "memory": {
            "allocated_bytes": areas.allocated,
            "data_bytes": state.registry.used_bytes(),
            "limit_bytes": state.registry.limit_bytes(),
            "dataset_bytes": state.registry.used_bytes(),
            "usable_bytes": state.registry.limit_bytes(),
            "areas": areas.labelled().map(by_name).collect::<Map<_, _>>(),
            "allocator": allocator,
            "process": pressure(state),
            (compression::MEMBER): compression::describe(&state.registry.compression_stats()),
        },
        "cache": effectiveness(totals.hits(), totals.misses_by_reason()),
        "stores": stores.map(|store| one(state, store, &totals)).collect::<Value>(),
    })
}

/// Statistics of each command that has been called. `latency` is a non-cumulative histogram of the time spent in the
/// node; its last bucket counts the calls above all bounds.
fn by_command(totals: &Totals) -> Map<String, Value> {
    let called = totals.by_command.iter().filter(|command| command.calls > 0);
    let describe = |command: &CommandTotals| {
        json!({
            "calls": command.calls,
            "failed": command.failed,
            "slow": command.slow,
            "latency": command.service.buckets,
        })
    };
    called.map(|command| (command.name.clone(), describe(command))).collect()
}

fn by_name((name, bytes): (&str, u64)) -> (String, Value) {
    (name.to_owned(), bytes.into())
}

/// The last reading of the process's memory, and its limit.
fn pressure(state: &HttpState) -> Value {
    let pressure = state.registry.pressure();
    let reading = pressure.reading();
    json!({
        "resident_bytes": reading.resident_bytes,
        "limit_bytes": pressure.limit().bytes,
        "limit_source": pressure.limit().source.word(),
        "pressure": pressure.level().word(),
    })
}

/// Returns hits, misses and sizes, in total and by store.
#[utoipa::path(get, path = "/api/cache/stats")]
pub async fn cache(context: RequestContext) -> Result<Json<Value>, Problem> {
    context.permit("INFO")?;
    let state = &context.state;
    let totals = state.telemetry.meters().totals();
    Ok(Json(json!({
        "total": effectiveness(totals.hits(), totals.misses_by_reason()),
        "stores": by_store(&context, &totals),
    })))
}

/// The stores that the caller may see, in the order of their indexes.
pub fn by_store(context: &RequestContext, totals: &Totals) -> Value {
    let (state, user) = (&context.state, context.caller.user.as_ref());
    let visible = state.registry.all().filter(|store| state.authenticator.may_see(user, store));
    visible.map(|store| with_prefixes(context, store, totals)).collect()
}

pub fn store(context: &RequestContext, store: &Store) -> Value {
    with_prefixes(context, store, &context.state.telemetry.meters().totals())
}

/// Describes a store as the function `one` does, and adds the protected prefixes that the user may see.
fn with_prefixes(context: &RequestContext, store: &Store, totals: &Totals) -> Value {
    let mut described = one(&context.state, store, totals);
    let prefixes = context.viewer().prefixes(&store.rules().no_evict_prefixes.to_string());
    described["no_evict_prefixes"] = prefixes.split_whitespace().collect();
    described
}

fn one(state: &HttpState, store: &Store, totals: &Totals) -> Value {
    // Replicas use memory on this node, but their keys are counted by their leaders.
    let own = state.registry.own_census(store);
    let (rules, census) = (store.rules(), store.census());
    let counts = totals.stores.get(store.index());
    let (hits, misses) =
        counts.map_or_else(Default::default, |counts| (counts.hits, counts.misses_by_reason));
    let expired = counts.map_or(0, |counts| counts.expired_keys.iter().sum::<u64>());
    let ttl = (!rules.default_ttl.is_zero()).then_some(rules.default_ttl.as_secs_f64());
    json!({
        "name": rules.name,
        "index": store.index(),
        "keys": own.keys,
        "expiring_keys": own.expiring,
        "sessions": store.keyspace().by_session().then_some(own.sessions),
        "replica_keys": census.keys.saturating_sub(own.keys),
        "memory_bytes": census.total_bytes(),
        "protected_bytes": store.protected_bytes(),
        "bytes_per_key": census.total_bytes().checked_div(census.keys),
        "limit_bytes": rules.max_memory,
        "leader_bytes": own.total_bytes(),
        "dataset_bytes": census.total_bytes(),
        "usable_bytes": rules.max_memory,
        "eviction": rules.eviction.word(),
        "default_ttl_seconds": ttl,
        "filter_rate": rules.cuckoo_filter,
        "miss_history_bytes": rules.miss_history,
        "key_journal": rules.key_journal,
        "replication_factor": rules.replication_factor,
        "sharded": rules.sharded,
        "persistence": persistence(&rules.persistence),
        "expired": expired,
        "evicted": store.evictions().evicted_keys(),
        "cache": effectiveness(hits, misses),
        "value_compression": rules.value_compression.word(),
        (compression::MEMBER): compression::describe(&store.compression_stats()),
    })
}

/// A store's persistence settings. Times are in seconds.
fn persistence(rules: &Persistence) -> Value {
    json!({
        "mode": rules.mode.word(),
        "fsync": rules.fsync.word(),
        "fsync_interval_seconds": rules.fsync_interval.as_secs_f64(),
        "batch_size": rules.batch_size,
        "snapshot_interval_seconds": rules.snapshot_interval.as_secs_f64(),
        "compression": rules.compression.word(),
    })
}

fn effectiveness(hits: u64, by_reason: [u64; MISS_REASONS.len()]) -> Value {
    let misses: u64 = by_reason.iter().sum();
    let lookups = hits + misses;
    let reasons: Map<_, _> = MISS_REASONS.into_iter().zip(by_reason).map(by_name).collect();
    let ratio = (lookups > 0).then(|| hits as f64 / lookups as f64);
    json!({ "hits": hits, "misses": misses, "hit_ratio": ratio, "misses_by_reason": reasons })
}
