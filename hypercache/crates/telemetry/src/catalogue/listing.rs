//! Lists the catalogue for the metrics recorder and for the documentation.

use std::fmt::Write;

use crate::catalogue::CATALOGUE;
use crate::definition::{Kind, MetricInfo, Source};

/// Describes the facade's metrics to a recorder.
pub(crate) fn describe(recorder: &dyn metrics::Recorder) {
    for metric in CATALOGUE.iter().filter(|metric| metric.source == Source::Facade) {
        let (name, help) = (metrics::KeyName::from(metric.name), metrics::SharedString::from(metric.help));
        match metric.kind {
            Kind::Counter => recorder.describe_counter(name, None, help),
            Kind::Gauge => recorder.describe_gauge(name, None, help),
            Kind::Histogram => recorder.describe_histogram(name, None, help),
        }
    }
}

/// The tables of metrics for `docs/reference/telemetry.md`, one for each type, as Markdown.
pub fn markdown() -> String {
    let mut current = Vec::from_iter(CATALOGUE.iter().filter(|metric| metric.replacement().is_none()));
    current.sort_by_key(|metric| metric.name);
    let mut text = String::new();
    for (kind, title) in
        [(Kind::Counter, "Counters"), (Kind::Gauge, "Gauges"), (Kind::Histogram, "Histograms")]
    {
        text.extend(["\n### ", title, "\n\n| Metric | Labels | Description |\n| --- | --- | --- |\n"]);
        for MetricInfo { name, help, labels, .. } in current.iter().filter(|metric| metric.kind == kind) {
            let labels = labels.iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
            let old_names = aliases().filter(|(_, replacement)| replacement == name);
            let formerly = String::from_iter(old_names.map(|(old, _)| format!(" Formerly `{}`.", old.name)));
            writeln!(text, "| `{name}` | {labels} | {help}{formerly} |")
                .expect("writing to a String cannot fail");
        }
    }
    text
}

/// Each deprecated alias, with the name that replaces it.
pub fn aliases() -> impl Iterator<Item = (&'static MetricInfo, &'static str)> {
    CATALOGUE.iter().filter_map(|metric| Some((metric, metric.replacement()?)))
}
