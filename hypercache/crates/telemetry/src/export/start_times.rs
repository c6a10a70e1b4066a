//! The start time of each cumulative series. A receiver recognizes a reset by a new start time.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use crate::definition::{Kind, MetricInfo, Source};
use crate::page::{Series, Value};

pub(super) struct StartTimes {
    /// The time of the current collection.
    pub(super) now: SystemTime,
    /// When a series began that the previous collection lacks.
    since: SystemTime,
    stores: HashMap<Arc<str>, u32>,
    /// The start time and the count of each series, by a hash of its identity.
    current: HashMap<u64, (SystemTime, f64)>,
    previous: HashMap<u64, (SystemTime, f64)>,
}

impl StartTimes {
    pub(super) fn new(now: SystemTime) -> Self {
        Self { now, since: now, stores: HashMap::new(), current: HashMap::new(), previous: HashMap::new() }
    }

    /// Begins a collection. `stores` has the generation of each store.
    pub(super) fn begin(&mut self, now: SystemTime, stores: HashMap<Arc<str>, u32>) {
        // A start at the time of the previous point would overlap it in a backend that stores milliseconds.
        (self.since, self.now, self.stores) = (now.min(self.now + Duration::from_millis(1)), now, stores);
        std::mem::swap(&mut self.current, &mut self.previous);
        self.current.clear();
    }

    pub(super) fn of(&mut self, info: &MetricInfo, Series { labels, value }: &Series) -> SystemTime {
        let count = match value {
            Value::Number(_) if info.kind == Kind::Gauge => 0.0,
            Value::Number(number) => *number,
            Value::Histogram(histogram) => histogram.counts.iter().sum::<u64>() as f64,
        };
        // A store that was created again may already have overtaken its predecessor's counts.
        let store = labels.iter().find(|(name, _)| *name == "store" && info.source == Source::Meters);
        let generation = store.and_then(|(_, name)| self.stores.get(name.as_str()));
        let key = BuildHasherDefault::<DefaultHasher>::new().hash_one((info.name, labels, generation));
        let continued = self.previous.get(&key).filter(|(_, earlier)| *earlier <= count);
        let start = continued.map_or(self.since, |(start, _)| *start);
        self.current.insert(key, (start, count));
        start
    }
}
