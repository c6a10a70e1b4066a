//! Remembers the newest span in each command latency bucket, so that a chart can link to a trace.

use std::sync::Arc;
use std::time::SystemTime;

use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::buckets::{LATENCY_BUCKETS, latency_bucket};
use crate::spans::Ids;

/// An observation with the IDs of its span.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Exemplar {
    pub(super) ids: Ids,
    pub(super) ns: u64,
    pub(super) at: SystemTime,
}

/// At most one exemplar per bucket.
type Bucketed = [Option<Exemplar>; LATENCY_BUCKETS];

/// A store, the index of a command, and whether it failed.
type Series = (Arc<str>, usize, bool);

/// The exemplars of all latency series. The telemetry thread writes them, and each scrape reads them.
#[derive(Debug, Default)]
pub(super) struct Exemplars {
    series: Mutex<HashMap<Series, Box<Bucketed>>>,
}

impl Exemplars {
    pub(super) fn note(&self, (store, command, failed): (&Arc<str>, usize, bool), exemplar: Exemplar) {
        let mut series = self.series.lock();
        let buckets = series
            .entry((Arc::clone(store), command, failed))
            .or_insert_with(|| Box::new([None; LATENCY_BUCKETS]));
        buckets[latency_bucket(exemplar.ns)] = Some(exemplar);
    }

    /// The exemplars of a series by bucket, or an empty list.
    pub(super) fn of(&self, store: &Arc<str>, command: usize, failed: bool) -> Vec<Option<Exemplar>> {
        self.series.lock().get(&(Arc::clone(store), command, failed)).map_or_else(Vec::new, |it| it.to_vec())
    }

    /// Removes the exemplars of all other stores.
    pub(super) fn retain_stores(&self, stores: &[Arc<str>]) {
        self.series.lock().retain(|(store, ..), _| stores.contains(store));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bucket_keeps_its_newest_exemplar() {
        let (exemplars, store): (_, Arc<str>) = (Exemplars::default(), "default".into());
        let exemplar =
            |ns, span_id| Exemplar { ids: Ids { trace_id: 1, span_id }, ns, at: SystemTime::UNIX_EPOCH };
        for (ns, span) in [(900, 1), (1500, 2), (950, 3)] {
            exemplars.note((&store, 7, false), exemplar(ns, span));
        }
        let found = exemplars.of(&store, 7, false);
        let spans: Vec<_> = found.iter().flatten().map(|exemplar| exemplar.ids.span_id).collect();
        assert_eq!((spans, found[0].unwrap().ns), (vec![3, 2], 950));
        assert!(exemplars.of(&store, 7, true).is_empty());
        exemplars.retain_stores(&["other".into()]);
        assert!(exemplars.of(&store, 7, false).is_empty());
    }
}
