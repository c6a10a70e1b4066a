//! The metrics page: all series at one moment. They come from the exporter, the hot-path meters, the collected metrics
//! and the process, and are written as text or converted to OTLP.

mod exporter;
mod meters;
mod text;

use hypercache_system::allocator;
use hypercache_system::background::Yielder;
pub use text::Format;

use crate::catalogue;
use crate::definition::MetricInfo;
use crate::exemplars::Exemplar;
use crate::process::ProcessStats;

pub struct Page {
    pub(crate) families: Vec<Family>,
    yielder: Yielder,
}

/// A metric with all its series.
pub(crate) struct Family {
    pub(crate) info: MetricInfo,
    pub(crate) series: Vec<Series>,
}

/// A label's name and unescaped value.
pub type Label = (&'static str, String);

pub(crate) struct Series {
    pub(crate) labels: Vec<Label>,
    pub(crate) value: Value,
}

pub(crate) enum Value {
    Number(f64),
    Histogram(Histogram),
}

/// The samples of one series of a histogram.
#[derive(Debug, Clone)]
pub struct Histogram {
    pub(crate) bounds: &'static [f64],
    /// The samples in each bucket alone. The last bucket has no bound.
    pub(crate) counts: Vec<u64>,
    pub(crate) sum: f64,
    /// By bucket, or empty.
    pub(crate) exemplars: Vec<Option<Exemplar>>,
}

impl Histogram {
    pub fn new(info: MetricInfo) -> Self {
        Self::of(info, &vec![0; info.buckets.len() + 1], 0.0)
    }

    fn of(info: MetricInfo, counts: &[u64], sum: f64) -> Self {
        debug_assert_eq!(counts.len(), info.buckets.len() + 1, "{}", info.name);
        Self { bounds: info.buckets, counts: counts.to_vec(), sum, exemplars: Vec::new() }
    }

    /// Adds a sample. One that is not finite is left out of the sum.
    pub fn record(&mut self, value: f64) {
        self.counts[self.bounds.partition_point(|bound| *bound < value)] += 1;
        if value.is_finite() {
            self.sum += value;
        }
    }
}

impl Page {
    /// Removes the series for whose labels `keep` returns false. It may also change their values.
    pub fn retain(&mut self, keep: &dyn Fn(&mut [Label]) -> bool) {
        for family in &mut self.families {
            family.series.retain_mut(|series| keep(&mut series.labels));
        }
    }

    /// How many series Prometheus stores for the page. A histogram has one for each bucket, its sum and its count.
    pub(super) fn stored_series(&self) -> usize {
        let stored = |series: &Series| match &series.value {
            Value::Number(_) => 1,
            Value::Histogram(histogram) => histogram.counts.len() + 2,
        };
        self.families.iter().flat_map(|family| &family.series).map(stored).sum()
    }

    /// Adds the process and allocator metrics.
    pub(super) fn process(&mut self, stats: &ProcessStats) {
        let to_float = |value: Option<u64>| value.map(|value| value as f64);
        let readings = [
            (catalogue::PROCESS_CPU.info(), stats.cpu_seconds),
            (catalogue::PROCESS_RESIDENT.info(), to_float(stats.resident_bytes)),
            (catalogue::PROCESS_VIRTUAL.info(), to_float(stats.virtual_bytes)),
            (catalogue::PROCESS_OPEN_FDS.info(), to_float(stats.open_fds)),
            (catalogue::PROCESS_MAX_FDS.info(), to_float(stats.max_fds)),
            (catalogue::PROCESS_THREADS.info(), to_float(stats.threads)),
            (catalogue::PROCESS_START_TIME.info(), stats.start_seconds),
        ];
        for (info, reading) in readings {
            if let Some(value) = reading {
                self.metric(info, [([], value)]);
            }
        }
        let states = allocator::States::read();
        if !states.all().is_empty() {
            let series = states.all().iter().map(|&(state, bytes)| ([state], bytes as f64));
            self.metric(catalogue::ALLOCATOR_BYTES.info(), series);
        }
    }

    /// Adds one metric with all its series: label values and a sample each.
    pub fn metric<'v, const N: usize>(
        &mut self,
        info: MetricInfo,
        series: impl IntoIterator<Item = ([&'v str; N], f64)>,
    ) {
        self.family(info);
        series.into_iter().for_each(|(labels, value)| self.add(&labels, Value::Number(value)));
    }

    /// Adds one histogram with all its series.
    pub fn histogram<'v, const N: usize>(
        &mut self,
        info: MetricInfo,
        series: impl IntoIterator<Item = ([&'v str; N], &'v Histogram)>,
    ) {
        self.family(info);
        series.into_iter().for_each(|(labels, it)| self.add(&labels, Value::Histogram(it.clone())));
    }

    /// Begins a metric.
    fn family(&mut self, info: MetricInfo) {
        self.families.push(Family { info, series: Vec::new() });
    }

    /// Adds a series to the latest metric.
    fn add(&mut self, labels: &[&str], value: Value) {
        let Family { info, series } = self.families.last_mut().expect("a metric precedes its series");
        debug_assert_eq!(info.labels.len(), labels.len(), "{}", info.name);
        let labels = info.labels.iter().zip(labels).map(|(name, value)| (*name, (*value).to_owned()));
        series.push(Series { labels: labels.collect(), value });
        self.yielder.step();
    }
}
