//! Writes a page in Prometheus's text format or as OpenMetrics.

use std::fmt;
use std::fmt::Write;

use hypercache_base::epoch::since_epoch;
use hypercache_base::quoting::escape;
use hypercache_system::background::Yielder;

use crate::definition::MetricInfo;
use crate::exemplars::Exemplar;
use crate::page::{Family, Histogram, Label, Page, Series, Value};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// Prometheus's text format 0.0.4.
    Text,
    /// OpenMetrics 1.0, which supports exemplars
    /// (<https://github.com/prometheus/OpenMetrics/blob/main/specification/OpenMetrics.md>).
    OpenMetrics,
}

impl Page {
    pub(crate) fn text(&self, format: Format) -> String {
        let mut out = String::with_capacity(100 * self.stored_series());
        self.write(&mut out, format).expect("writing to a String cannot fail");
        out
    }

    fn write(&self, out: &mut String, format: Format) -> fmt::Result {
        let is_open = format == Format::OpenMetrics;
        let (mut yielder, mut joined) = (Yielder::begin(), String::new());
        for Family { info: MetricInfo { name, help, kind, .. }, series } in &self.families {
            let family = name.strip_suffix("_total").filter(|_| is_open).unwrap_or(name);
            writeln!(out, "# HELP {family} {help}\n# TYPE {family} {}", kind.as_str())?;
            // All series of a histogram have the same bounds.
            let mut bounds = None;
            for Series { labels, value } in series {
                join(labels, &mut joined);
                match value {
                    Value::Number(number) => write_sample(out, [name, ""], &joined, *number)?,
                    Value::Histogram(histogram) => {
                        let bounds = bounds.get_or_insert_with(|| bounds_of(histogram, is_open));
                        write_histogram(out, (name, &joined), histogram, bounds, is_open)?;
                    }
                }
                yielder.step();
            }
        }
        if is_open { out.write_str("# EOF\n") } else { Ok(()) }
    }
}

fn write_sample(out: &mut String, [name, suffix]: [&str; 2], labels: &str, value: f64) -> fmt::Result {
    out.extend(if labels.is_empty() {
        [name, suffix, "", "", " "]
    } else {
        [name, suffix, "{", labels, "} "]
    });
    // Most values are whole numbers, for which `Display` takes several times as long.
    if value == f64::from(value as u32) {
        out.extend([itoa::Buffer::new().format(value as u32), "\n"]);
        return Ok(());
    }
    writeln!(out, "{value}")
}

fn bounds_of(histogram: &Histogram, is_open: bool) -> Vec<String> {
    let bounds =
        histogram.bounds.iter().map(|bound| if is_open { canonical(*bound) } else { bound.to_string() });
    bounds.chain(["+Inf".to_owned()]).collect()
}

fn write_histogram(
    out: &mut String,
    (name, labels): (&str, &str),
    of: &Histogram,
    bounds: &[String],
    is_open: bool,
) -> fmt::Result {
    let start = [name, "_bucket{", labels, if labels.is_empty() { "" } else { "," }, "le=\""].concat();
    let mut count = 0;
    for (bucket, (samples, bound)) in of.counts.iter().zip(bounds).enumerate() {
        count += samples;
        out.extend([&start, bound, "\"} ", itoa::Buffer::new().format(count)]);
        if is_open && let Some(Some(exemplar)) = of.exemplars.get(bucket) {
            write_exemplar(out, exemplar)?;
        }
        out.push('\n');
    }
    write_sample(out, [name, "_sum"], labels, of.sum)?;
    write_sample(out, [name, "_count"], labels, count as f64)
}

fn write_exemplar(out: &mut String, Exemplar { ids, ns, at }: &Exemplar) -> fmt::Result {
    let at = since_epoch(*at);
    write!(out, " # {{trace_id=\"{:032x}\",span_id=\"{:016x}\"}}", ids.trace_id, ids.span_id)?;
    write!(out, " {} {}.{:03}", *ns as f64 / 1e9, at.as_secs(), at.subsec_millis())
}

fn join(labels: &[Label], joined: &mut String) {
    joined.clear();
    for (name, value) in labels {
        let is_plain = value.bytes().all(|byte| matches!(byte, b' '..=b'~') && byte != b'\\' && byte != b'"');
        let escaped =
            (!is_plain).then(|| escape(value.as_bytes()).replace('\\', "\\\\").replace('"', "\\\""));
        joined.extend([
            if joined.is_empty() { "" } else { "," },
            name,
            "=\"",
            escaped.as_ref().unwrap_or(value),
            "\"",
        ]);
    }
}

/// A bucket bound as OpenMetrics requires it.
fn canonical(number: f64) -> String {
    let text = format!("{number:?}");
    match text.split_once("e-") {
        Some((digits, exponent)) => format!("{digits}e-{exponent:0>2}"),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use super::*;
    use crate::catalogue::{COMMAND_DURATION, PROCESS_CPU};
    use crate::spans::Ids;

    #[test]
    fn both_formats_follow_their_specifications() {
        let mut page = Page::of_exporter("", &[]);
        page.metric(MetricInfo { name: "a_total", help: "Of a_total.", ..PROCESS_CPU.info() }, [([], 4.0)]);
        let buckets = &[0.000_002, 1.0];
        let info = MetricInfo { name: "b", help: "B.", labels: &["x"], buckets, ..COMMAND_DURATION.info() };
        let at = UNIX_EPOCH + Duration::from_millis(1_790_000_000_042);
        let exemplar = Exemplar { ids: Ids { trace_id: 255, span_id: 16 }, ns: 1_500_000, at };
        let exemplars = vec![None, Some(exemplar), None];
        page.family(info);
        page.add(&["y"], Value::Histogram(Histogram { exemplars, ..Histogram::of(info, &[1, 2, 4], 9.5) }));
        let text = r#"# HELP a_total Of a_total.
# TYPE a_total counter
a_total 4
# HELP b B.
# TYPE b histogram
b_bucket{x="y",le="0.000002"} 1
b_bucket{x="y",le="1"} 3
b_bucket{x="y",le="+Inf"} 7
b_sum{x="y"} 9.5
b_count{x="y"} 7
"#;
        assert_eq!(page.text(Format::Text), text);
        let open = r#"# HELP a Of a_total.
# TYPE a counter
a_total 4
# HELP b B.
# TYPE b histogram
b_bucket{x="y",le="2e-06"} 1
b_bucket{x="y",le="1.0"} 3 # {trace_id="000000000000000000000000000000ff",span_id="0000000000000010"} 0.0015 1790000000.042
b_bucket{x="y",le="+Inf"} 7
b_sum{x="y"} 9.5
b_count{x="y"} 7
# EOF
"#;
        assert_eq!(page.text(Format::OpenMetrics), open);
        let bounds = [0.0, 0.000_025, 0.0001, 0.005, 1023.0].map(canonical);
        assert_eq!(bounds, ["0.0", "2.5e-05", "0.0001", "0.005", "1023.0"]);
    }
}
