//! The metrics by index. Their series end when the index is dropped.

use std::sync::Arc;
use std::time::Instant;

use hypercache_search::{Request, Stats};
use hypercache_store::Registry;
use hypercache_store::leadership::Leadership;
use hypercache_telemetry::catalogue::search;
use hypercache_telemetry::{Histogram, Page, Telemetry};

use crate::search::catalog;

#[derive(Clone)]
pub(super) struct Measurements {
    pub duration: Histogram,
    pub timeouts: u64,
    /// The searches and aggregations that this node has answered, by dialect.
    pub queries: [u64; 4],
    pub building_since: Option<Instant>,
    nearest: Histogram,
    /// The index's statistics as of the last scrape at which the index's lock was free.
    stats: Stats,
}

impl Default for Measurements {
    fn default() -> Self {
        Self {
            duration: Histogram::new(search::DURATION.info()),
            timeouts: 0,
            queries: [0; 4],
            building_since: Some(Instant::now()),
            nearest: Histogram::new(search::NEAREST_DISTANCE.info()),
            stats: Stats::default(),
        }
    }
}

impl Measurements {
    /// Records a query, and the distance of its nearest match.
    pub fn record(&mut self, request: &Request, nearest: Option<f32>) {
        self.queries[request.dialect - 1] += 1;
        if request.is_vector_query() {
            self.nearest.record(nearest.map_or(f64::INFINITY, f64::from));
        }
    }
}

struct Series {
    labels: [String; 2],
    measurements: Measurements,
    progress: f64,
}

/// Adds the metrics to every scrape. The reference is weak, because telemetry outlives the node.
pub fn export_metrics(telemetry: &Telemetry, registry: &Arc<Registry>) {
    let (registry, last) = (Arc::downgrade(registry), parking_lot::Mutex::new(Arc::new(Vec::new())));
    telemetry.collect_on_scrape(Box::new(move |page| {
        if let Some(current) = registry.upgrade().map(|registry| read(&registry)) {
            *last.lock() = Arc::new(current);
        }
        let series = Arc::clone(&last.lock());
        write(&series, page);
    }));
}

fn read(registry: &Registry) -> Vec<Series> {
    let (mut series, leadership) = (Vec::new(), Leadership::of_node(registry));
    for store in registry.named() {
        for index in catalog::all(store) {
            let stats = index.read().map(|state| {
                let led = state.index.stats(&|shard| leadership.includes(registry, store, shard));
                Stats { bytes: state.index.bytes() as u64, ..led }
            });
            let mut measurements = index.measurements.lock();
            if let Some(stats) = stats {
                measurements.stats = stats;
            }
            // Lossy decoding could give two indexes the same label.
            let name = &index.definition.name;
            let label = str::from_utf8(name).map_or_else(|_| name.escape_ascii().to_string(), str::to_owned);
            let (labels, progress) = ([store.name(), label], index.progress(|_| true));
            series.push(Series { labels, measurements: measurements.clone(), progress });
        }
    }
    series
}

fn write(series: &[Series], page: &mut Page) {
    let labelled = || series.iter().map(|it| (it.labels.each_ref().map(String::as_str), it));
    page.histogram(
        search::DURATION.info(),
        labelled().map(|(labels, it)| (labels, &it.measurements.duration)),
    );
    let nearest = labelled().map(|(labels, it)| (labels, &it.measurements.nearest));
    page.histogram(search::NEAREST_DISTANCE.info(), nearest);
    let mut metric = |info, value: fn(&Series) -> f64| {
        page.metric(info, labelled().map(|(labels, it)| (labels, value(it))));
    };
    metric(search::TIMEOUTS.info(), |it| it.measurements.timeouts as f64);
    metric(search::MEMORY.info(), |it| it.measurements.stats.bytes as f64);
    metric(search::DOCUMENTS.info(), |it| it.measurements.stats.documents as f64);
    metric(search::FAILED_DOCUMENTS.info(), |it| it.measurements.stats.failures as f64);
    metric(search::BUILD_RATIO.info(), |it| it.progress);
}
