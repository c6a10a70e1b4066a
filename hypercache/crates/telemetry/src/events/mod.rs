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

#[cfg(test)]
mod tests {
    use std::collections::{HashMap, HashSet};

    use super::*;

    const CATEGORIES: &[&str] =
        &["database", "network", "session", "configuration", "process", "authentication", "web", "iam"];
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
}
