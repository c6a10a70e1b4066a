//! Reads the series of the Prometheus exporter, which returns them only as text.

use std::sync::Arc;

use hypercache_system::background::Yielder;

use crate::catalogue::CATALOGUE;
use crate::definition::MetricInfo;
use crate::page::{Histogram, Page, Value};

impl Page {
    /// Starts from the exporter's output. The exporter never forgets a series, so this omits those of dropped stores,
    /// and `ABSENT` gauges.
    pub(crate) fn of_exporter(output: &str, stores: &[Arc<str>]) -> Self {
        let mut page = Self { families: Vec::new(), yielder: Yielder::begin() };
        // Each metric has a description, so a line precedes its type.
        for family in output.split("\n# TYPE ").skip(1) {
            let name = family.split(' ').next();
            let Some(info) = CATALOGUE.iter().find(|info| Some(info.name) == name) else { continue };
            page.family(*info);
            page.read_series(*info, family, stores);
        }
        page
    }

    fn read_series(&mut self, info: MetricInfo, family: &str, stores: &[Arc<str>]) {
        let (mut counts, mut total, mut sum) = (Vec::new(), 0, 0.0);
        // A histogram has its cumulative buckets, then its sum, then its count.
        for Sample { name, labels, value } in family.split('\n').filter_map(Sample::parse) {
            let value = match name.strip_prefix(info.name) {
                Some("_bucket") => {
                    counts.push(value as u64 - total);
                    total = value as u64;
                    continue;
                }
                Some("_sum") => {
                    sum = value;
                    continue;
                }
                Some("_count") => {
                    total = 0;
                    Value::Histogram(Histogram::of(info, &std::mem::take(&mut counts), sum))
                }
                _ if value.is_nan() => continue,
                _ => Value::Number(value),
            };
            let label = |wanted: &str| labels.iter().find(|(name, _)| *name == wanted).map(|(_, it)| &**it);
            if label("store").is_none_or(|name| stores.iter().any(|store| **store == *name)) {
                self.add(&Vec::from_iter(info.labels.iter().map(|name| label(name).unwrap_or(""))), value);
            }
        }
    }
}

/// `name{labels} value`.
#[derive(Debug, PartialEq)]
struct Sample<'a> {
    name: &'a str,
    labels: Vec<(&'a str, String)>,
    value: f64,
}

impl<'a> Sample<'a> {
    /// Returns `None` for any other line.
    fn parse(line: &'a str) -> Option<Self> {
        let (name, mut rest) = line.split_at(line.find(['{', ' '])?);
        let mut labels = Vec::new();
        while let Some(label) = rest.strip_prefix(['{', ',']) {
            let (name, quoted) = label.split_once("=\"")?;
            let (value, after) = unquote(quoted)?;
            labels.push((name, value));
            rest = after;
        }
        Some(Self { name, labels, value: rest.trim_start_matches(['}', ' ']).parse().ok()? })
    }
}

/// Returns the text before the closing quote, unescaped, and the text after it.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut characters) = (String::new(), text.chars());
    loop {
        value.push(match characters.next()? {
            '"' => return Some((value, characters.as_str())),
            '\\' => characters.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?,
            other => other,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalogue::{PROCESS_CPU, RENDER_DURATION, STORE_KEYS};
    use crate::definition::ABSENT;
    use crate::page::Format;

    /// The sorted sample lines of a page.
    fn samples(page: &str) -> Vec<&str> {
        let mut lines = Vec::from_iter(page.split('\n').filter(|line| line.starts_with("hypercache")));
        lines.sort_unstable();
        lines
    }

    #[test]
    fn the_page_has_the_exported_series_except_dropped_stores_and_absent_gauges() {
        let recorder = crate::build::recorder().unwrap();
        metrics::with_local_recorder(&recorder, || {
            STORE_KEYS.of(&["kept", "all"]).set(2.5);
            STORE_KEYS.of(&["kept", "absent"]).set(ABSENT);
            STORE_KEYS.of(&["dropped", "all"]).set(1.0);
            [0.0001, 0.3, 0.3, 1e6].into_iter().for_each(|seconds| RENDER_DURATION.of(&[]).record(seconds));
        });
        let exported = recorder.handle().render();
        let page = Page::of_exporter(&exported, &["kept".into()]);
        let mut expected = samples(&exported);
        assert_eq!(
            expected.extract_if(.., |line| line.contains("dropped") || line.contains("absent")).count(),
            2
        );
        assert_eq!(samples(&page.text(Format::Text)), expected);
        assert_eq!(page.stored_series(), expected.len());
    }

    #[test]
    fn every_short_label_value_round_trips() {
        let alphabet = ["", "\\", "\"", "\n", "n", ",", "{", "}", " # ", "é"];
        let info = MetricInfo { name: "m", labels: &["a", "b"], ..PROCESS_CPU.info() };
        for number in 0..10_000 {
            let value = [1, 10, 100, 1000].map(|place| alphabet[number / place % 10]).concat();
            let mut page = Page::of_exporter("", &[]);
            page.metric(info, [([&*value, "x"], 2e-6)]);
            let text = page.text(Format::Text);
            // A control character is shown as its escape sequence.
            let labels = vec![("a", value.replace('\n', "\\n")), ("b", "x".to_owned())];
            let read = Vec::from_iter(text.lines().filter_map(Sample::parse));
            assert_eq!(read, [Sample { name: "m", labels, value: 2e-6 }]);
        }
    }
}
