//! Sets the gauges of the node's state at each scrape: stores, connections and limits.

mod backup;
mod cluster;
mod compression;
mod console;
pub mod persistence;
mod redis_replication;
mod zeros;

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_admin::NodeState;
use hypercache_config::LimitSource;
use hypercache_data::keyspace::filter::stats::FilterStats;
use hypercache_diagnosis_workload::prediction::{Prediction, SIZES};
use hypercache_diagnosis_workload::traffic;
use hypercache_server_http::HttpState;
use hypercache_session::topics::Topic;
use hypercache_store::pressure::Level;
use hypercache_store::registry::LimitKind;
use hypercache_telemetry::catalogue;
use hypercache_telemetry::definition::ABSENT;
use hypercache_tls::acceptor;

/// Registers the scrape callback. It takes no lock that blocks commands, and its cost is proportional to the number of
/// stores, not of keys.
pub fn set_at_each_scrape(state: &Arc<NodeState>, http: &Arc<HttpState>) {
    // Weak references, because telemetry outlives the node and would otherwise keep it alive.
    let (weak_state, weak_http) = (Arc::downgrade(state), Arc::downgrade(http));
    state.telemetry.on_scrape(Box::new(move || {
        if let (Some(state), Some(http)) = (weak_state.upgrade(), weak_http.upgrade()) {
            set(&state, &http);
        }
    }));
    // The export at shutdown runs after the node has been dropped, so that export repeats the last figures.
    let (registry, last) = (Arc::downgrade(&state.registry), parking_lot::Mutex::new(Arc::new(Vec::new())));
    state.telemetry.collect_on_scrape(Box::new(move |page| {
        if let Some(current) = registry.upgrade().map(|registry| compression::read(&registry)) {
            *last.lock() = Arc::new(current);
        }
        let stores = Arc::clone(&last.lock());
        compression::write(&stores, page);
    }));
}

fn set(state: &NodeState, http: &HttpState) {
    for store in state.registry.all() {
        let (name, census) = (store.name(), store.census());
        // Replicas use memory on this node, but their keys are counted by their leaders.
        let own = state.registry.own_census(store);
        catalogue::STORE_KEYS.of(&[&name, "all"]).set(own.keys as f64);
        catalogue::STORE_KEYS.of(&[&name, "expiring"]).set(own.expiring as f64);
        catalogue::STORE_KEYS.of(&[&name, "replica"]).set(census.keys.saturating_sub(own.keys) as f64);
        let sessions = store.keyspace().by_session().then_some(census.sessions as f64);
        catalogue::STORE_SESSIONS.of(&[&name]).set(sessions.unwrap_or(ABSENT));
        catalogue::STORE_MEMORY.of(&[&name]).set(census.total_bytes() as f64);
        catalogue::STORE_PROTECTED.of(&[&name]).set(store.protected_bytes() as f64);
        catalogue::STORE_LIMIT.of(&[&name]).set(store.limit_bytes() as f64);
        if let Some(prediction) = state.registry.prediction(store) {
            set_prediction(&name, &prediction);
        }
        let hottest = store.traffic.top(traffic::Measure::Count, 10);
        catalogue::STORE_HOT_KEYS.of(&[&name, "1"]).set(hottest.share(1));
        catalogue::STORE_HOT_KEYS.of(&[&name, "10"]).set(hottest.share(10));
        // Creating the series at 0 makes the first event visible as an increase.
        for reason in LimitKind::ALL.map(LimitKind::label) {
            catalogue::WRITES_REFUSED.of(&[&name, reason]).increment(0);
        }
        set_filter(&name, store.keyspace().filter_stats());
    }
    catalogue::MEMORY_USED.of(&[]).set(state.registry.used_bytes() as f64);
    catalogue::MEMORY_REPLICA.of(&[]).set(state.registry.replica_bytes() as f64);
    catalogue::MEMORY_LIMIT.of(&[]).set(state.registry.limit_bytes() as f64);
    if let Some(url) = console::url(&state.config) {
        catalogue::CONSOLE_INFO.of(&[&url]).set(1.0);
    }
    memory(state);
    persistence::set(state);
    backup::set(state);
    redis_replication::set(state);
    cluster::set(state);
    zeros::create(state);
    catalogue::CONNECTIONS.of(&["resp"]).set(state.clients.len() as f64);
    catalogue::CONNECTIONS.of(&["http"]).set(http.load.open.load(Relaxed) as f64);
    catalogue::IO_THREADS_ACTIVE.of(&[]).set(state.io_threads.active() as f64);
    catalogue::CONNECTIONS_MOVED.of(&[]).absolute(state.io_threads.moved_connections());
    catalogue::CLIENTS_BLOCKED.of(&[]).set(state.blocked_here() as f64);
    for (kind, topic) in [("channel", Topic::Channel), ("pattern", Topic::Pattern), ("shard", Topic::Shard)] {
        catalogue::PUBSUB_CHANNELS.of(&[kind]).set(state.broker.count_active(topic) as f64);
    }
    let (published, delivered) = state.broker.totals();
    catalogue::PUBSUB_MESSAGES.of(&["published"]).absolute(published);
    catalogue::PUBSUB_MESSAGES.of(&["delivered"]).absolute(delivered);
    tls(state);
    catalogue::CONNECTIONS_LIMIT.of(&[]).set(state.settings.max_connections() as f64);
    // These series are also created at 0, so that the first event is visible as an increase.
    catalogue::PANICS.of(&[]).increment(0);
    zeros::each(&catalogue::LIMIT_REFUSALS, &["queue_delay", "subscriptions", "transaction"]);
    zeros::each(&catalogue::AUTHENTICATIONS, &["success", "failure", "throttled"]);
    zeros::each(&catalogue::CONNECTIONS_REJECTED, &["max_connections", "protected_mode", "accept_failed"]);
}

fn tls(state: &NodeState) {
    for protocol in ["resp", "http"] {
        for result in std::iter::once("ok").chain(acceptor::REASONS) {
            catalogue::TLS_HANDSHAKES.of(&[protocol, result]).increment(0);
        }
    }
    let expiry = state.tls.now().certificate().map_or(ABSENT, |certificate| certificate.not_after as f64);
    catalogue::TLS_CERTIFICATE_EXPIRY.of(&[]).set(expiry);
}

fn set_prediction(store: &str, prediction: &Prediction) {
    catalogue::STORE_SAMPLING.of(&[store]).set(prediction.curve.sampling_ratio);
    for (size, halves) in SIZES {
        let ratio = prediction.hit_ratio(halves).unwrap_or(ABSENT);
        catalogue::STORE_PREDICTED_HITS.of(&[store, size]).set(ratio);
    }
}

/// Sets the memory breakdown, and the memory pressure as of the last check.
fn memory(state: &NodeState) {
    for (area, bytes) in state.accounting.read().labelled() {
        catalogue::MEMORY_AREA.of(&[area]).set(bytes as f64);
    }
    let pressure = &state.registry.pressure;
    let limit = pressure.limit();
    // The source changes when a container gains or loses its limit.
    for source in LimitSource::ALL {
        let bytes = if source == limit.source { limit.bytes as f64 } else { ABSENT };
        catalogue::PROCESS_LIMIT.of(&[source.word()]).set(bytes);
    }
    catalogue::MEMORY_PRESSURE.of(&[]).set(f64::from(pressure.level() as u8));
    for level in Level::ALL {
        catalogue::MEMORY_PRESSURE_TIME.of(&[level.word()]).absolute(pressure.spent_ms(level) / 1000);
        // Creating the series at 0 makes the first change visible as an increase.
        catalogue::MEMORY_PRESSURE_CHANGES.of(&[level.word()]).increment(0);
    }
    catalogue::MEMORY_PURGED.of(&[]).increment(0);
    catalogue::MEMORY_DEFRAGMENTED.of(&[]).increment(0);
}

/// Without a filter, the gauges are 0 or absent. Counters keep their values after a filter is disabled.
fn set_filter(store: &str, filter: Option<FilterStats>) {
    let is_there = filter.is_some();
    let filter = filter.unwrap_or_default();
    catalogue::FILTER_ITEMS.of(&[store]).set(filter.items as f64);
    catalogue::FILTER_CAPACITY.of(&[store]).set(filter.slots as f64);
    catalogue::FILTER_MEMORY.of(&[store]).set(filter.bytes as f64);
    catalogue::FILTER_BUILT.of(&[store]).set(filter.covered);
    if !is_there {
        for kind in ["wanted", "expected", "measured"] {
            catalogue::FILTER_FALSE_POSITIVES.of(&[store, kind]).set(ABSENT);
        }
        return;
    }
    let tally = filter.tally;
    for (result, lookups) in [
        ("negative", tally.negatives),
        ("true_positive", tally.true_positives),
        ("false_positive", tally.false_positives),
    ] {
        catalogue::FILTER_LOOKUPS.of(&[store, result]).absolute(lookups);
    }
    for (kind, rate) in [
        ("wanted", Some(filter.wanted_rate)),
        ("expected", Some(filter.expected_rate)),
        ("measured", filter.measured_rate()),
    ] {
        catalogue::FILTER_FALSE_POSITIVES.of(&[store, kind]).set(rate.unwrap_or(ABSENT));
    }
    for (kind, changes) in
        [("moved", tally.kicks), ("split", tally.splits), ("joined", tally.joins), ("built", tally.built)]
    {
        catalogue::FILTER_CHANGES.of(&[store, kind]).absolute(changes);
    }
}
