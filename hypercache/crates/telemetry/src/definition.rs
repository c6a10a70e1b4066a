//! The types that describe a metric. `catalogue` declares the metrics themselves.

use hypercache_base::named_enum;
use metrics::{Key, Label, Level, Metadata};

named_enum! {
    /// A metric type of the Prometheus text format.
    pub enum Kind as as_str {
        Counter = "counter",
        Gauge = "gauge",
        Histogram = "histogram",
    }
}

/// Where a metric's values come from, which also determines what renders it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// Through the `metrics` facade; rendered by the Prometheus exporter.
    Facade,
    /// The per-thread sums of `meters`; rendered by `page`.
    Meters,
    /// Read from the operating system and the allocator at each scrape; rendered by `page`.
    Process,
    /// Listed by its owner at each scrape.
    Collected,
}

/// An entry of the catalogue.
#[derive(Debug, Clone, Copy)]
pub struct MetricInfo {
    /// The full name, which ends with the unit.
    pub name: &'static str,
    /// One sentence that ends with a full stop.
    pub help: &'static str,
    /// Label names, in the order their values are given.
    pub labels: &'static [&'static str],
    pub kind: Kind,
    pub source: Source,
    /// Upper bounds of the buckets; empty unless it is a histogram.
    pub buckets: &'static [f64],
}

impl MetricInfo {
    fn key(&self, values: &[&str]) -> Key {
        let labels =
            self.labels.iter().zip(values).map(|(name, value)| Label::new(*name, (*value).to_owned()));
        Key::from_parts(self.name, labels.collect::<Vec<_>>())
    }
}

/// A gauge with this value is omitted from the metrics page.
pub const ABSENT: f64 = f64::NAN;

const METADATA: Metadata<'static> = Metadata::new("hypercache", Level::INFO, None);

macro_rules! metric_type {
    ($type:ident, $kind:ident, $register:ident) => {
        /// A metric with `N` labels.
        #[derive(Debug)]
        pub struct $type<const N: usize>(pub(super) MetricInfo);

        impl<const N: usize> $type<N> {
            pub(super) const KIND: Kind = Kind::$kind;

            /// The handle for these label values. Cache it on hot paths.
            #[inline(never)]
            pub fn of(&self, values: &[&str; N]) -> metrics::$kind {
                metrics::with_recorder(|recorder| recorder.$register(&self.0.key(values), &METADATA))
            }

            pub const fn info(&self) -> MetricInfo {
                self.0
            }
        }
    };
}
metric_type!(CounterDef, Counter, register_counter);
metric_type!(GaugeDef, Gauge, register_gauge);
metric_type!(HistogramDef, Histogram, register_histogram);

/// Declares metrics as statics and lists them all in `DEFINED`, so that none can be left out of it.
macro_rules! catalogue {
    ($(
        $kind:ident $ident:ident [ $($label:literal),* ] $source:ident $name:literal $(buckets $buckets:expr)?;
        $help:literal
    )*) => {
        $(
            #[doc = $help]
            pub static $ident: $kind<{ <[&str]>::len(&[$($label),*]) }> =
                $kind($crate::definition::MetricInfo {
                    name: $name,
                    help: $help,
                    labels: &[$($label),*],
                    kind: $kind::<0>::KIND,
                    source: $crate::definition::Source::$source,
                    buckets: catalogue!(@buckets $($buckets)?),
                });
        )*
        pub(super) const DEFINED: &[$crate::definition::MetricInfo] = &[$($ident.info()),*];
    };
    (@buckets) => { &[] };
    (@buckets $buckets:expr) => { $buckets };
}
pub(super) use catalogue;

/// Concatenates lists with a total of `N` metrics.
pub(super) const fn join<const N: usize>(lists: &[&[MetricInfo]]) -> [MetricInfo; N] {
    let (mut all, mut at, mut list, mut start) = ([lists[0][0]; N], 0, 0, 0);
    while at < N {
        if at - start == lists[list].len() {
            (list, start) = (list + 1, at);
        }
        all[at] = lists[list][at - start];
        at += 1;
    }
    all
}
