//! Generates the reference part of `docs/reference/telemetry.md`, so that it always matches the code.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use hypercache_telemetry::catalogue::CATALOGUE;
use hypercache_telemetry::definition::{Kind, MetricInfo};
use hypercache_telemetry::event::EventInfo;
use hypercache_telemetry::events::catalogue;
use hypercache_telemetry::operation::OPERATIONS;

/// Metrics, events and operations as Markdown.
pub fn markdown() -> String {
    let mut text = format!("## Metric reference\n{}\n## Events\n{}\n## Operations\n\n", metrics(), events());
    for operation in OPERATIONS {
        let threshold = if operation.span_above.is_zero() {
            String::new()
        } else {
            format!(" It has a span only from {}.", humantime::format_duration(operation.span_above))
        };
        writeln!(text, "- `{}`: {}{threshold}", operation.name, operation.help)
            .expect("writing to a String cannot fail");
    }
    text
}

/// The tables of metrics, one for each type.
fn metrics() -> String {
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

/// A table of events for each stream and level, and the field types.
fn events() -> String {
    let severity = |level| ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"].iter().position(|it| *it == level);
    let mut events = Vec::from_iter(catalogue());
    events.sort_by_key(|event| (event.stream as u8, severity(event.level), event.action()));
    let mut text = String::new();
    for table in events.chunk_by(|one, next| (one.stream, one.level) == (next.stream, next.level)) {
        text.extend(["\n### ", table[0].level, " in the ", table[0].stream.label(), " stream\n\n"]);
        text.push_str("| `event.action` | Message | Fields |\n| --- | --- | --- |\n");
        for event in table {
            let fields = Vec::from_iter(event.fields.iter().map(|(name, _)| format!("`{name}`")));
            text.extend([
                "| `",
                &event.action(),
                "` | `",
                &pattern(event),
                "` | ",
                &fields.join(", "),
                " |\n",
            ]);
        }
    }
    text + &field_types()
}

/// An event's message for readers, without the format options.
pub fn pattern(event: &EventInfo) -> String {
    let mut text = event.message.to_owned();
    for (name, (_, kind)) in event.arguments.iter().zip(event.fields) {
        let plain = format!("{{{name}}}");
        if *kind == "boolean" {
            text = text.replace(&plain, "");
        }
        let in_words = if *kind == "integer" { format!("{plain} {name}") } else { plain };
        text = text.replace(&format!("{{{name}:#}}"), &in_words);
    }
    text
}

/// Lists the fields that are not strings. A field has the same type in all events.
fn field_types() -> String {
    let mut types: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (name, kind) in catalogue().flat_map(|event| event.fields).filter(|(_, kind)| *kind != "string") {
        types.entry(kind).or_default().insert(format!("`{name}`"));
    }
    let mut text = String::from("\n### Field types\n\nA field is a string unless it is listed here.\n\n");
    text.push_str("| Type | Fields |\n| --- | --- |\n");
    for (kind, names) in types {
        text.extend(["| ", kind, " | ", &Vec::from_iter(names).join(", "), " |\n"]);
    }
    text
}

#[test]
fn every_metric_event_and_operation_is_listed_once() {
    let text = markdown();
    let names = CATALOGUE.iter().map(|metric| metric.name.to_owned());
    for name in names.chain(catalogue().map(EventInfo::action)) {
        assert_eq!(text.matches(&format!("\n| `{name}` |")).count(), 1, "{name}");
    }
    for operation in OPERATIONS {
        assert_eq!(text.matches(&format!("\n- `{}`: ", operation.name)).count(), 1, "{}", operation.name);
    }
}
