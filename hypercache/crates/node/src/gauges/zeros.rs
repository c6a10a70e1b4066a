//! Creates counters and histograms at zero. `increase()` misses whatever a series counted before its first scrape.

use hypercache_admin::NodeState;
use hypercache_config::Eviction;
use hypercache_telemetry::catalogue;
use hypercache_telemetry::definition::CounterDef;

const RESP_CLOSE_REASONS: [&str; 13] = [
    "client",
    "quit",
    "protocol_error",
    "query_buffer",
    "killed",
    "idle",
    "unauthenticated",
    "output_limit",
    "evicted",
    "log_failed",
    "not_replicated",
    "shutdown",
    "io_error",
];
const HTTP_CLOSE_REASONS: [&str; 5] = ["client", "idle", "protocol_error", "shutdown", "io_error"];

/// Creates the series that only an event would create otherwise. It runs at each scrape, because stores and members change.
pub fn create(state: &NodeState) {
    for (proto, reasons) in [("resp", &RESP_CLOSE_REASONS[..]), ("http", &HTTP_CLOSE_REASONS)] {
        catalogue::CONNECTIONS_OPENED.of(&[proto]).increment(0);
        reasons.iter().for_each(|reason| catalogue::CONNECTIONS_CLOSED.of(&[proto, reason]).increment(0));
    }
    each(&catalogue::STORE_CHANGES, &["created", "altered", "dropped", "refused"]);
    catalogue::BULK_RUNNING.of(&[]).increment(0.0);
    for action in ["delete", "expire"] {
        catalogue::BULK_KEYS.of(&[action]).increment(0);
        for ending in ["done", "cancelled", "failed"] {
            catalogue::BULK_JOBS.of(&[action, ending]).increment(0);
        }
    }
    each(&catalogue::BACKUPS, &["ok", "error", "interrupted"]);
    catalogue::BACKUPS_MISSING.of(&[]).increment(0);
    catalogue::CONFIG_CHANGES.of(&[]).increment(0);
    drop(catalogue::EXPIRY_CYCLE_DURATION.of(&[]));
    drop(catalogue::EVICTION_DURATION.of(&[]));
    let persists = state.durability.log().is_some();
    if persists {
        drop(catalogue::LOG_SYNC_DURATION.of(&[]));
        drop(catalogue::LOG_SYNC_RECORDS.of(&[]));
    }
    state.registry.all().for_each(|store| of_store(&store.name(), persists));
    of_cluster(state);
}

/// Creates a counter's series for each value of its label.
pub(super) fn each(counter: &CounterDef<1>, values: &[&str]) {
    values.iter().for_each(|value| counter.of(&[value]).increment(0));
}

fn of_store(store: &str, persists: bool) {
    catalogue::TRANSACTIONS_ABORTED.of(&[store]).increment(0);
    // Every policy: switching a full store from `noeviction` to another one evicts before the next scrape.
    for policy in Eviction::ALL.iter().map(|policy| policy.redis_name()) {
        catalogue::EVICTED_KEYS.of(&[store, policy]).increment(0);
        catalogue::EVICTED_BYTES.of(&[store, policy]).increment(0);
    }
    for histogram in [&catalogue::EVICTED_AGE, &catalogue::EVICTED_IDLE, &catalogue::EVICTED_HITS] {
        drop(histogram.of(&[store]));
    }
    for result in ["negative", "true_positive", "false_positive"] {
        catalogue::FILTER_LOOKUPS.of(&[store, result]).increment(0);
    }
    for kind in ["moved", "split", "joined", "built"] {
        catalogue::FILTER_CHANGES.of(&[store, kind]).increment(0);
    }
    if persists {
        drop(["ok", "error"].map(|outcome| catalogue::SNAPSHOT_DURATION.of(&[store, outcome])));
    }
}

fn of_cluster(state: &NodeState) {
    let Some(router) = &state.router else { return };
    catalogue::CLUSTER_SPLITS.of(&[]).increment(0);
    catalogue::CLUSTER_LEADER_CHANGES.of(&[]).increment(0);
    each(&catalogue::CLUSTER_REDIRECTIONS, &["MOVED", "CROSSSLOT", "CLUSTERDOWN"]);
    // A node also forwards to itself while a partition changes its leader.
    for member in router.view.map().members.values() {
        for outcome in ["answered", "refused", "unreachable", "lost"] {
            catalogue::CLUSTER_FORWARDED_BATCHES.of(&[&member.name, outcome]).increment(0);
        }
        drop(catalogue::CLUSTER_FORWARD_DURATION.of(&[&member.name]));
    }
}
