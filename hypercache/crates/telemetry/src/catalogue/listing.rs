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
    let mut sorted = CATALOGUE.to_vec();
    sorted.sort_by_key(|metric| metric.name);
    let mut text = String::new();
    for (kind, title) in
        [(Kind::Counter, "Counters"), (Kind::Gauge, "Gauges"), (Kind::Histogram, "Histograms")]
    {
        text.extend(["\n### ", title, "\n\n| Metric | Labels | Description |\n| --- | --- | --- |\n"]);
        for MetricInfo { name, help, labels, .. } in sorted.iter().filter(|metric| metric.kind == kind) {
            let labels = labels.iter().map(|label| format!("`{label}`")).collect::<Vec<_>>().join(", ");
            writeln!(text, "| `{name}` | {labels} | {help} |").expect("writing to a String cannot fail");
        }
    }
    text
}
