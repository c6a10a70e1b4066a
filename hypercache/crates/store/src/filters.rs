//! Builds the stores' cuckoo filters in the background, in bounded steps, and logs changes of their size.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use hypercache_data::keyspace::filter::stats::FilterStats;
use hypercache_telemetry::events::filter::{FilterBuilt, FilterCompacted, FilterGrown};
use hypercache_telemetry::operation::Operation;
use hypercache_telemetry::{Event, nanoseconds, operation};

use crate::{Registry, Selected, Store};

const INTERVAL: Duration = Duration::from_millis(100);
/// The interval while no store has a filter.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// Building may use this fraction of the interval.
const INTERVAL_SHARE: u32 = 4;
/// Segments built per hold of a shard lock. Each can delay a command by tens of microseconds.
const SEGMENTS_PER_HOLD: usize = 1;

pub struct FilterBuilder {
    registry: Arc<Registry>,
    stores: HashMap<usize, Tracked>,
    has_run: bool,
}

struct Tracked {
    selected: Selected,
    name: String,
    /// The slot count when the size was last logged.
    slots_logged: u64,
    building: Option<Building>,
}

struct Building {
    operation: Operation,
    began: Instant,
    built_before: u64,
}

impl FilterBuilder {
    pub fn new(registry: Arc<Registry>) -> Self {
        Self { registry, stores: HashMap::new(), has_run: false }
    }

    /// The delay until the next round.
    pub fn interval(&self) -> Duration {
        if self.has_run && self.stores.is_empty() { IDLE_INTERVAL } else { INTERVAL }
    }

    /// Runs one round: builds filters within the time budget and logs the changes. Returns whether work remains.
    pub fn run_round(&mut self) -> bool {
        self.has_run = true;
        let (until, mut left) = (Instant::now() + INTERVAL / INTERVAL_SHARE, false);
        // The stores that stay in `before` are gone. Dropping an unfinished build records it as cancelled.
        let mut before = std::mem::take(&mut self.stores);
        for store in self.registry.all() {
            let Some(status) = store.keyspace().filter_stats() else { continue };
            let known = before.remove(&store.index()).filter(|known| known.selected == store.selected());
            let mut tracked = known.unwrap_or_else(|| Tracked::new(store, &status));
            left |= tracked.update(store, &status, until);
            self.stores.insert(store.index(), tracked);
        }
        left
    }
}

impl Tracked {
    fn new(store: &Store, status: &FilterStats) -> Self {
        Self { selected: store.selected(), name: store.name(), slots_logged: status.slots, building: None }
    }

    /// Builds the store's filter until `until`. Returns whether work remains.
    fn update(&mut self, store: &Store, status: &FilterStats, until: Instant) -> bool {
        if !status.is_built() {
            self.building.get_or_insert_with(|| Building {
                operation: operation::FILTER_BUILD.in_store(&store.name()).start(),
                began: Instant::now(),
                built_before: status.tally.built,
            });
        }
        let Some(building) = &self.building else {
            self.log_size(status);
            return false;
        };
        building.operation.scope(|| build(store, until));
        let Some(status) = store.keyspace().filter_stats() else { return false };
        if !status.is_built() {
            return true;
        }
        if let Some(building) = self.building.take() {
            building.succeed(store, &status);
            self.slots_logged = status.slots;
        }
        false
    }

    /// Logs an event if the slot count has doubled or halved since the last one.
    fn log_size(&mut self, status: &FilterStats) {
        let (store, slots_before, slots) = (self.name.as_str(), self.slots_logged, status.slots);
        let (items, bytes) = (status.items, status.bytes);
        if slots >= slots_before.saturating_mul(2).max(1) {
            FilterGrown { store, items, slots_before, slots, bytes }.emit();
        } else if slots <= slots_before / 2 && slots_before > 0 {
            FilterCompacted { store, items, slots_before, slots, bytes }.emit();
        } else {
            return;
        }
        self.slots_logged = slots;
    }
}

impl Building {
    fn succeed(self, store: &Store, status: &FilterStats) {
        let event = FilterBuilt {
            store: &store.name(),
            items: status.items,
            segments: status.tally.built.saturating_sub(self.built_before),
            bytes: status.bytes,
            duration_ns: nanoseconds(self.began.elapsed()),
        };
        self.operation.scope(|| event.emit());
        self.operation.succeed();
    }
}

fn build(store: &Store, until: Instant) {
    let keyspace = store.keyspace();
    for shard in 0..keyspace.shards() {
        while keyspace.build_filter(shard, SEGMENTS_PER_HOLD) {
            if Instant::now() >= until {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use hypercache_config as config;
    use hypercache_data::keyspace::key::HashSeed;
    use hypercache_data::value::string::Str;

    use super::*;

    fn set(store: &Store, numbers: std::ops::Range<u32>) {
        for number in numbers {
            let name = format!("k{number}");
            let key = store.keyspace().hashed(name.as_bytes());
            let shard = store.keyspace().shard_of(key.hash);
            store.keyspace().lock(shard).set(key, Str::new(b"v").into(), None, 0);
        }
    }

    #[test]
    fn a_filter_enabled_at_runtime_is_built_and_monitored() {
        let rules = config::Store::named("a".to_owned());
        let cache = config::Cache { shards: 4, ..config::Config::default().cache };
        let registry = Arc::new(Registry::new(&[rules], &cache, HashSeed(3)));
        let store = registry.get(0).unwrap();
        let mut builder = FilterBuilder::new(Arc::clone(&registry));
        set(store, 0..20_000);
        assert!(!builder.run_round() && builder.stores.is_empty(), "no store has a filter");
        registry.alter(b"a", |rules| rules.cuckoo_filter = Some(0.01)).unwrap();
        let mut rounds = 0;
        while builder.run_round() {
            rounds += 1;
            assert!(rounds < 1000, "the build must finish");
        }
        let status = store.keyspace().filter_stats().unwrap();
        assert_eq!((status.items, status.covered), (20_000, 1.0));
        assert_eq!(builder.stores[&0].slots_logged, status.slots);
        assert!(builder.stores[&0].building.is_none());
        set(store, 20_000..80_000);
        builder.run_round();
        assert!(builder.stores[&0].slots_logged >= 2 * status.slots, "the growth is logged");
        registry.alter(b"a", |rules| rules.cuckoo_filter = None).unwrap();
        builder.run_round();
        assert!(builder.stores.is_empty());
    }
}
