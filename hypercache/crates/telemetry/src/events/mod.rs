//! Declares every event, in one file per subject.

pub mod backup;
pub mod bulk;
pub mod cluster;
pub mod compression;
pub mod config;
pub mod connection;
pub mod diagnosis;
pub mod filter;
pub mod http;
pub mod lifecycle;
pub mod memory;
pub mod persistence;
pub mod redis_replication;
pub mod replication;
pub mod routing;
pub mod rules;
pub mod script;
pub mod search;
pub mod security;
pub mod store;
pub mod telemetry;
pub mod tls;

use std::collections::{BTreeMap, BTreeSet};

use crate::event::EventInfo;
use crate::operation;

/// Every event of the program.
pub fn catalogue() -> impl Iterator<Item = &'static EventInfo> {
    [
        backup::CATALOGUE,
        bulk::CATALOGUE,
        cluster::CATALOGUE,
        compression::CATALOGUE,
        config::CATALOGUE,
        connection::CATALOGUE,
        diagnosis::CATALOGUE,
        filter::CATALOGUE,
        http::CATALOGUE,
        lifecycle::CATALOGUE,
        memory::CATALOGUE,
        persistence::CATALOGUE,
        redis_replication::CATALOGUE,
        replication::CATALOGUE,
        routing::CATALOGUE,
        rules::CATALOGUE,
        script::CATALOGUE,
        search::CATALOGUE,
        security::CATALOGUE,
        store::CATALOGUE,
        telemetry::CATALOGUE,
        tls::CATALOGUE,
        operation::CATALOGUE,
    ]
    .into_iter()
    .flatten()
}

/// The events for `docs/reference/telemetry.md`, as Markdown: a table for each stream and level, and the field types.
pub fn markdown() -> String {
    let severity = |level| ["ERROR", "WARN", "INFO", "DEBUG", "TRACE"].iter().position(|it| *it == level);
    let mut events = Vec::from_iter(catalogue());
    events.sort_by_key(|event| (event.stream as u8, severity(event.level), event.action()));
    let mut text = String::new();
    for table in events.chunk_by(|one, next| (one.stream, one.level) == (next.stream, next.level)) {
        text.extend(["\n### ", table[0].level, " in the ", table[0].stream.label(), " stream\n\n"]);
        text.push_str("| `event.action` | Message | Fields |\n| --- | --- | --- |\n");
        for event in table {
            let fields = Vec::from_iter(event.fields.iter().map(|(name, _)| format!("`{name}`")));
            text.extend(["| `", &event.action(), "` | ", event.message, " | ", &fields.join(", "), " |\n"]);
        }
    }
    text + &field_types()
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

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use super::*;

    const CATEGORIES: &[&str] =
        &["database", "network", "session", "configuration", "process", "authentication", "web", "iam"];
    /// The only capitalized words that a message may start with.
    const PROPER_NAMES: &[&str] = &["ACL", "HTTP", "OTLP", "Raft", "Redis", "RESP", "TLS", "WAL"];
    const TYPES: &[&str] = &[
        "access",
        "change",
        "creation",
        "deletion",
        "start",
        "end",
        "connection",
        "denied",
        "protocol",
        "error",
        "info",
    ];

    #[test]
    fn names_and_ecs_values_are_well_formed() {
        let mut seen = HashSet::new();
        for event in catalogue() {
            assert!(seen.insert(event.name), "{} is declared twice", event.name);
            let (subject, verb) = event.name.split_once('.').unwrap();
            let word =
                |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_lowercase() || b == b'_');
            assert!(word(subject) && word(verb), "{}", event.name);
            assert!(event.category.iter().all(|category| CATEGORIES.contains(category)), "{}", event.name);
            assert!(event.kind.iter().all(|kind| TYPES.contains(kind)), "{}", event.name);
            assert!(!event.category.is_empty() && !event.kind.is_empty(), "{}", event.name);
            assert!(["success", "failure", "unknown"].contains(&event.outcome), "{}", event.name);
            let first = event.message.split(' ').next().unwrap();
            let is_lowercase = PROPER_NAMES.contains(&first) || !first.starts_with(char::is_uppercase);
            assert!(is_lowercase && !event.message.ends_with('.'), "{}", event.message);
        }
    }

    #[test]
    fn a_field_has_one_type_in_all_events() {
        let mut types: HashMap<&str, &str> = HashMap::new();
        for event in catalogue() {
            for (field, kind) in event.fields {
                let known = types.entry(field).or_insert(kind);
                assert_eq!(known, kind, "{field} in {}", event.name);
                assert!(*field != "level" && field.contains('.'), "{field} in {}", event.name);
            }
        }
    }

    #[test]
    fn the_table_has_a_line_for_each_event() {
        let text = markdown();
        for event in catalogue() {
            assert_eq!(text.matches(&format!("\n| `{}` |", event.action())).count(), 1, "{}", event.name);
        }
    }
}
