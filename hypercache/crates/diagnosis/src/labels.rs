//! Patterns and queues as `telemetry.log.keys` allows them in metric labels and log lines.

use hypercache_diagnosis_workload::prefixes::{OTHER, without_identifiers};
use hypercache_diagnosis_workload::queues::{Hint, Name};
use hypercache_telemetry::Redaction;

/// A pattern that is one key is a queue's name if `is_queue`, or if the name says so.
pub(crate) fn pattern(redaction: &Redaction, text: &str, is_queue: bool) -> Option<String> {
    if text == OTHER {
        // It has no key text, so it gets a series whenever `*` would.
        redaction.pattern("*").map(|_| OTHER.to_owned())
    } else if !text.contains('*') && (is_queue || Name::of(text.as_bytes()).hint == Hint::Queue) {
        queue(redaction, text.as_bytes())
    } else {
        redaction.pattern(text)
    }
}

pub(crate) fn queue(redaction: &Redaction, key: &[u8]) -> Option<String> {
    redaction.queue(key, &without_identifiers(Name::without_priority(key)))
}

#[cfg(test)]
mod tests;
