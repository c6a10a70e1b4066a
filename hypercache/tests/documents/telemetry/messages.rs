//! The rules for the messages of log events, as the reference shows them.

use hypercache_telemetry::event::{Event, EventInfo};
use hypercache_telemetry::events::catalogue;
use hypercache_telemetry::events::store::StoreCreated;

use super::reference::pattern;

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

/// What is wrong with an event's message.
fn flaw(event: &EventInfo) -> Option<String> {
    let text = pattern(event);
    let fields = || event.fields.iter().map(|(field, _)| *field);
    let is_named = |field: &str| {
        fields().zip(event.arguments).any(|(it, name)| it == field && text.contains(&format!("{{{name}}}")))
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
    let of = |message| flaw(&EventInfo { message, ..<StoreCreated as Event>::INFO });
    assert_eq!(of("store created").unwrap(), "does not name hypercache.store");
    assert_eq!(of("Store {store} was created").unwrap(), "does not name the client");
    assert_eq!(of("New store {store} of {user}").unwrap(), "is not a sentence");
    assert_eq!(of("store {store} was created by {user}").unwrap(), "is not a sentence");
}
