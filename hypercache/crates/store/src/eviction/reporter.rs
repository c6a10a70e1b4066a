//! Reports accumulated eviction statistics as metrics and events.

use std::time::Duration;

use hypercache_telemetry::events::store::StoreEvicted;
use hypercache_telemetry::operation::STORE_EVICT;
use hypercache_telemetry::{Event, ExpiryMode, Telemetry, catalogue};

use crate::Registry;
use crate::eviction::tally::Log2Histogram;

/// The most values recorded per histogram and report. A histogram buffers every value until it is read.
const SAMPLES_MAX: u32 = 1000;

/// Reports the evictions since the previous call, with one event per affected store.
pub fn report(registry: &Registry, telemetry: &Telemetry) {
    for store in registry.all() {
        let tally = store.evictions.take_tally();
        if tally.expired > 0 {
            telemetry.meters().expired(store.index() as u16, ExpiryMode::Active, tally.expired, 0, 0);
        }
        record(&catalogue::EVICTION_DURATION.of(&[]), &tally.durations, 1e-6);
        if tally.keys == 0 {
            continue;
        }
        let name = &*store.name();
        record(&catalogue::EVICTED_AGE.of(&[name]), &tally.ages, 1.0);
        record(&catalogue::EVICTED_IDLE.of(&[name]), &tally.idle, 1.0);
        record(&catalogue::EVICTED_HITS.of(&[name]), &tally.hits, 1.0);
        let evicted = StoreEvicted {
            store: name,
            policy: store.eviction().redis_name(),
            keys: tally.keys,
            bytes: tally.bytes,
            batches: tally.batches,
            duration_ns: tally.took_ns,
            longest_ns: tally.longest_ns,
            used_bytes: store.census().total_bytes() as u64,
            limit_bytes: store.limit_bytes(),
        };
        let took = Duration::from_nanos(tally.took_ns);
        telemetry.succeeded_with(STORE_EVICT.in_store(name), took, || evicted.emit());
    }
}

fn record(histogram: &metrics::Histogram, values: &Log2Histogram, unit: f64) {
    values.sample(SAMPLES_MAX).for_each(|(value, times)| histogram.record_many(value as f64 * unit, times));
}
