//! Keeps the latest events that a diagnosis needs, whatever the log level is: changes, problems and their ends.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use tracing::field::{Field, Visit};
use tracing::{Level, Subscriber};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::{Layer, layer};

use crate::changes::ChangeEvent;
use crate::event::EventInfo;
use crate::logging::EVENTS;

/// Each event has its own limit, so that a flood of one does not displace the others.
const CHANGES_MAX: usize = 32;
const HEALTH_EVENTS_MAX: usize = 256;
const TEXT_BYTES_MAX: usize = 1024;

/// An occurrence of an error, or of an event that is declared with `watched true`.
#[derive(Debug, Clone)]
pub struct HealthEvent {
    pub info: &'static EventInfo,
    pub fields: HealthFields,
}

/// The fields that describe a problem, as far as its event has them.
#[derive(Debug, Clone, Default)]
pub struct HealthFields {
    /// The message, without the error, the key and the user.
    pub summary: String,
    pub store: Option<String>,
    pub node: Option<String>,
    pub operation: Option<String>,
    /// It can contain key text.
    pub error: Option<String>,
    pub truncated_bytes: u64,
}

impl Visit for HealthFields {
    fn record_str(&mut self, field: &Field, value: &str) {
        let text = match field.name() {
            "hypercache.store" => &mut self.store,
            "hypercache.cluster.node" => &mut self.node,
            "hypercache.operation" => &mut self.operation,
            "error.message" => &mut self.error,
            _ => return,
        };
        *text = Some(bounded(value));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "hypercache.recovery.cut_bytes" {
            self.truncated_bytes = value;
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            self.summary = format!("{value:#?}");
        }
    }
}

#[derive(Debug, Default)]
struct Rings {
    changes: BTreeMap<&'static str, VecDeque<ChangeEvent>>,
    /// With their sequence numbers.
    health: BTreeMap<&'static str, VecDeque<(u64, HealthEvent)>>,
    sequence: u64,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Watched(Arc<Mutex<Rings>>);

impl Watched {
    pub(super) fn layer<S: Subscriber + for<'span> LookupSpan<'span>>(&self) -> impl Layer<S> + use<S> {
        let filter =
            filter_fn(|it| it.is_event() && EVENTS.get(it.name()).is_some_and(|(info, _)| info.is_watched));
        self.clone().with_filter(filter.with_max_level_hint(Level::INFO))
    }

    /// Adds a change to the node whose subscriber is current.
    pub(super) fn add_change(event: &'static str, change: &ChangeEvent) {
        tracing::dispatcher::get_default(|dispatch| {
            if let Some(Self(rings)) = dispatch.downcast_ref::<Self>() {
                push(rings.lock().changes.entry(event).or_default(), change.clone(), CHANGES_MAX);
            }
        });
    }

    pub(super) fn changes_since(&self, time: SystemTime) -> Vec<ChangeEvent> {
        self.0.lock().changes.values().flatten().filter(|event| event.time >= time).cloned().collect()
    }

    pub(super) fn take_health_events(&self) -> Vec<HealthEvent> {
        let rings = std::mem::take(&mut self.0.lock().health);
        rings.into_values().flatten().collect::<BTreeMap<_, _>>().into_values().collect()
    }
}

impl<S: Subscriber> Layer<S> for Watched {
    fn on_event(&self, event: &tracing::Event<'_>, _: layer::Context<'_, S>) {
        let Some((info, _)) = EVENTS.get(event.metadata().name()) else { return };
        let mut fields = HealthFields::default();
        event.record(&mut fields);
        let mut rings = self.0.lock();
        rings.sequence += 1;
        let numbered = (rings.sequence, HealthEvent { info, fields });
        push(rings.health.entry(info.name).or_default(), numbered, HEALTH_EVENTS_MAX);
    }
}

fn push<T>(ring: &mut VecDeque<T>, event: T, limit: usize) {
    if ring.len() == limit {
        ring.pop_front();
    }
    ring.push_back(event);
}

pub(super) fn bounded(text: &str) -> String {
    text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned()
}
