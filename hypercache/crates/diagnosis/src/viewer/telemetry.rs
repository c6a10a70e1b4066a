//! Removes the key text that a user may not see from log lines and metrics. It works on their final form, so it also
//! covers the lines of other nodes.

use hypercache_diagnosis_workload::prefixes::OTHER;
use hypercache_security::acl::Selector;
use hypercache_telemetry::{Label, Page, ShownKey, Telemetry};
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Map, Value};

use crate::Viewer;
use crate::history::entry::HIDDEN;
use crate::vitals::events::rule;

/// The length of the keyed hash that ends a shortened label.
const HASH_DIGITS: usize = 16;

impl Viewer {
    /// A line of the node's log, with `(hidden)` in the fields that the user may not see.
    pub fn log_line(&self, line: Box<RawValue>) -> serde_json::Result<Box<RawValue>> {
        if self.sees_all_keys() {
            return Ok(line);
        }
        let mut fields: Map<String, Value> = serde_json::from_str(line.get())?;
        let [event, store] = ["event.action", "hypercache.store"]
            .map(|name| fields.get(name).and_then(Value::as_str).unwrap_or_default().to_owned());
        let mut is_changed = false;
        for (name, value) in &mut fields {
            if value.as_str().is_some_and(|text| !self.sees_field(&event, &store, name, text)) {
                (*value, is_changed) = (HIDDEN.into(), true);
            }
        }
        if !is_changed {
            return Ok(line);
        }
        // The message repeats the fields.
        fields.insert("message".to_owned(), format!("{event} {HIDDEN}").into());
        to_raw_value(&fields)
    }

    fn sees_field(&self, event: &str, store: &str, name: &str, text: &str) -> bool {
        match name {
            "hypercache.key.text" => self.sees_label(store, text),
            "hypercache.key.prefix" => self.sees_pattern(store, &format!("{text}:*")),
            "hypercache.finding.culprit" => self.sees_culprit(store, text),
            // They can name the patterns of any store.
            "hypercache.finding.headline" | "hypercache.finding.actor" | "hypercache.finding.remedy" => false,
            "hypercache.channel" => self.sees_channel(text.as_bytes()),
            "hypercache.script.text" => false,
            "error.message" => rule(event).shows_message,
            _ => true,
        }
    }

    /// Removes the series that the user may not see. A user with no access to keys at all is a scraper, for which only
    /// `telemetry.log.keys` limits the labels.
    pub fn filter_metrics(&self, page: &mut Page, telemetry: &Telemetry) {
        let example = telemetry.redaction().key(Some(b"a:b"));
        let is_scraper = || self.user.account.selectors().iter().all(Selector::is_keyless);
        if example == ShownKey::Nothing || self.sees_all_keys() || is_scraper() {
            return;
        }
        let are_hashed = matches!(example, ShownKey::Hash(_));
        page.retain(&|labels| {
            hide_diagnosis(labels);
            self.sees_series(labels, are_hashed)
        });
    }

    /// If keys `are_hashed`, a label that is only a hash reveals nothing.
    fn sees_series(&self, labels: &[Label], are_hashed: bool) -> bool {
        let store = labels.iter().find(|(name, _)| *name == "store").map_or("", |(_, store)| store);
        labels.iter().all(|(name, text)| match *name {
            _ if are_hashed && is_hash(text) => true,
            "prefix" | "queue" => self.sees_label(store, text),
            "culprit" => self.sees_culprit(store, text),
            _ => true,
        })
    }

    /// A culprit without a store is a client or a node.
    fn sees_culprit(&self, store: &str, text: &str) -> bool {
        store.is_empty() || text == store || self.sees_label(store, text)
    }

    /// A label is a key or a pattern. If it may have been shortened, the user must see all that it can stand for.
    fn sees_label(&self, store: &str, text: &str) -> bool {
        let hash = text.rsplit(':').next().filter(|end| is_hash(end));
        let cut = text.find(['…', char::REPLACEMENT_CHARACTER]).or(hash.map(|it| text.len() - it.len()));
        match cut {
            Some(end) => self.sees_pattern(store, &format!("{}*", &text[..end])),
            None if text == OTHER || text.contains(['*', '?', '[', '\\']) => self.sees_pattern(store, text),
            None => self.sees_key(store, text.as_bytes()),
        }
    }
}

fn is_hash(text: &str) -> bool {
    text.len() == HASH_DIGITS && text.bytes().all(|it| it.is_ascii_hexdigit())
}

/// Hides the texts of a finding's series, which can name the patterns of any store.
fn hide_diagnosis(labels: &mut [Label]) {
    for (_, text) in labels.iter_mut().filter(|(name, _)| matches!(*name, "headline" | "actor" | "remedy")) {
        HIDDEN.clone_into(text);
    }
}
