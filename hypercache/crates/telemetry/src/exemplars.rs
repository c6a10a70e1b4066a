//! The newest span of each bucket of the latencies of commands, so that a point on a chart leads to a trace.

use crate::buckets::LATENCY_BUCKETS;
use crate::buckets::latency_bucket;
use crate::spans::Ids;
use hashbrown::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::SystemTime;

/// One observation with the span that tells of it.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Exemplar {
    pub(super) ids: Ids,
    pub(super) ns: u64,
    pub(super) at: SystemTime,
}

/// One for each bucket at the most.
pub(super) type Bucketed = [Option<Exemplar>; LATENCY_BUCKETS];

/// A store, the index of a command, and whether it failed.
type Series = (Arc<str>, usize, bool);

/// The exemplars of all series of service times: written by the telemetry thread, read for each page.
#[derive(Debug, Default)]
pub(super) struct Exemplars {
    series: Mutex<HashMap<Series, Box<Bucketed>>>,
}

impl Exemplars {
    /// Notes the span of a command of a store.
    pub(super) fn note(&self, (store, command, failed): (&Arc<str>, usize, bool), exemplar: Exemplar) {
        let mut series = self.series.lock();
        let buckets = series
            .entry((Arc::clone(store), command, failed))
            .or_insert_with(|| Box::new([None; LATENCY_BUCKETS]));
        buckets[latency_bucket(exemplar.ns)] = Some(exemplar);
    }

    /// Those of one series.
    pub(super) fn of(&self, store: &Arc<str>, command: usize, failed: bool) -> Option<Bucketed> {
        self.series.lock().get(&(Arc::clone(store), command, failed)).map(|buckets| **buckets)
    }

    /// Forgets those of other stores than these.
    pub(super) fn keep_stores(&self, stores: &[Arc<str>]) {
        self.series.lock().retain(|(store, ..), _| stores.contains(store));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bucket_has_its_newest() {
        let (exemplars, store): (_, Arc<str>) = (Exemplars::default(), "default".into());
        let exemplar =
            |ns, span_id| Exemplar { ids: Ids { trace_id: 1, span_id }, ns, at: SystemTime::UNIX_EPOCH };
        for (ns, span) in [(900, 1), (1500, 2), (950, 3)] {
            exemplars.note((&store, 7, false), exemplar(ns, span));
        }
        let found = exemplars.of(&store, 7, false).unwrap();
        let spans: Vec<_> = found.iter().flatten().map(|exemplar| exemplar.ids.span_id).collect();
        assert_eq!((spans, found[0].unwrap().ns), (vec![3, 2], 950));
        assert!(exemplars.of(&store, 7, true).is_none());
        exemplars.keep_stores(&["other".into()]);
        assert!(exemplars.of(&store, 7, false).is_none());
    }
}
