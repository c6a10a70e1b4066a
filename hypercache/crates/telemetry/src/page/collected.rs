//! Metrics whose series come and go. Their owner lists them at each scrape, so a series ends when it is no longer listed.

use crate::definition::MetricInfo;
use crate::page::Page;

/// Writes the metrics of `Source::Collected` into a page.
pub struct Collector<'a>(pub(crate) &'a mut Page);

impl Collector<'_> {
    /// Writes one metric with all its series: label values and a sample each.
    pub fn metric<'v, const N: usize>(
        &mut self,
        info: MetricInfo,
        series: impl IntoIterator<Item = ([&'v str; N], f64)>,
    ) {
        debug_assert_eq!(info.labels.len(), N, "{}", info.name);
        self.0.family(info);
        for (labels, value) in series {
            self.0.sample(info, &labels, value);
        }
    }
}
