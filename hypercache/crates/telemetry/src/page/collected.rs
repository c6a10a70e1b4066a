//! Metrics whose series come and go. Their owner lists them at each scrape, so a series ends when it is no longer listed.

use crate::definition::MetricInfo;
use crate::page::{Histogram, Page, Value};

/// Writes the metrics of `Source::Collected` into a page.
pub struct Collector<'a>(pub(crate) &'a mut Page);

impl Collector<'_> {
    /// Writes one metric with all its series: label values and a sample each.
    pub fn metric<'v, const N: usize>(
        &mut self,
        info: MetricInfo,
        series: impl IntoIterator<Item = ([&'v str; N], f64)>,
    ) {
        self.0.metric(info, series);
    }

    /// Writes one histogram with all its series.
    pub fn histogram<'v, const N: usize>(
        &mut self,
        info: MetricInfo,
        series: impl IntoIterator<Item = ([&'v str; N], &'v Histogram)>,
    ) {
        self.0.family(info);
        for (labels, histogram) in series {
            self.0.add(&labels, Value::Histogram(histogram.clone()));
        }
    }
}
