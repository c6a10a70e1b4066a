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

/// The table of events for `docs/reference/telemetry.md`, as Markdown.
pub fn markdown() -> String {
    let mut text = String::from("| `event.action` | Level | Stream | Message | Fields |\n");
    text.push_str("| --- | --- | --- | --- | --- |\n");
    for event in catalogue() {
        let fields: Vec<String> =
            event.fields.iter().map(|(name, kind)| format!("`{name}` ({kind})")).collect();
        let cells = [&event.action(), event.level, event.stream.label(), event.message];
        text.push_str(&format!("| {} | {} |\n", cells.join(" | "), fields.join(", ")));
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
        assert_eq!(markdown().lines().count(), catalogue().count() + 2);
    }
}
