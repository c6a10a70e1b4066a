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
    /// A message names each of these fields that its event has.
    const SUBJECTS: &str = "hypercache.store hypercache.cluster.node hypercache.cluster.partition hypercache.primary \
                            hypercache.operation hypercache.search.index hypercache.rule.name hypercache.script.name \
                            hypercache.config.name db.operation.name user.target.name process.thread.name";
    /// A message names one of these fields if its event has a client.
    const CLIENT: [&str; 3] = ["client.address", "hypercache.client.name", "user.name"];
    /// A field that is a sentence with its subjects.
    const HEADLINE: &str = "hypercache.finding.headline";
    /// A sentence has one of these verbs, or one that ends in `ed` after its subject.
    const VERBS: &str = "is are was has cannot does will agrees answers exits follows holds knows listens needs stay \
                         starts uses waits hands became fell grew ran rose sent set took wrote";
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

    /// What is wrong with an event's message.
    fn flaw(event: &EventInfo) -> Option<String> {
        let text = pattern(event);
        let fields = || event.fields.iter().map(|(field, _)| *field);
        let is_named = |field: &str| {
            fields()
                .zip(event.arguments)
                .any(|(it, name)| it == field && text.contains(&format!("{{{name}}}")))
        };
        if is_named(HEADLINE) {
            return None;
        }
        let is_subject = |field: &&str| SUBJECTS.split(' ').any(|it| it == *field);
        if let Some(subject) = fields().filter(is_subject).find(|field| !is_named(field)) {
            return Some(format!("does not name {subject}"));
        }
        if fields().any(|field| CLIENT.contains(&field)) && !CLIENT.into_iter().any(is_named) {
            return Some("does not name the client".to_owned());
        }
        let facts = Vec::from_iter(fields().filter(|field| *field != "error.message"));
        if !facts.is_empty() && !facts.into_iter().any(is_named) {
            return Some("names none of its fields".to_owned());
        }
        // The sentence must be whole without its optional parts.
        let required = String::from_iter(text.split(['[', ']']).step_by(2));
        let mut words = required.split(' ').skip(1).map(|word| word.trim_end_matches([':', ',', ';']));
        let has_verb = words.any(|word| word.ends_with("ed") || VERBS.split(' ').any(|verb| verb == word));
        let is_sentence = required.starts_with(|first: char| first.is_uppercase() || first == '{')
            && has_verb
            && !required.ends_with(['.', ' ', ':'])
            && !text.contains("  ");
        (!is_sentence).then(|| "is not a sentence".to_owned())
    }

    #[test]
    fn every_message_is_a_sentence_with_its_subject() {
        let flaws = catalogue().filter_map(|event| Some(format!("{:?} {}", event.message, flaw(event)?)));
        assert_eq!(Vec::from_iter(flaws), [""; 0]);
    }

    #[test]
    fn a_label_is_not_accepted_as_a_message() {
        let of = |message| flaw(&EventInfo { message, ..<store::StoreCreated as crate::Event>::INFO });
        assert_eq!(of("store created").unwrap(), "does not name hypercache.store");
        assert_eq!(of("Store {store} was created").unwrap(), "does not name the client");
        assert_eq!(of("New store {store} of {user}").unwrap(), "is not a sentence");
        assert_eq!(of("store {store} was created by {user}").unwrap(), "is not a sentence");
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
