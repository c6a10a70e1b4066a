//! Keeps the latest events that change how a node behaves, whatever the log level is. A diagnosis links problems to them.

use std::collections::BTreeMap;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::SystemTime;

use parking_lot::Mutex;
use tracing::Level;
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer;
use tracing_subscriber::registry::LookupSpan;

use crate::logging::Texts;

/// The names of the events that are kept.
pub const CHANGE_EVENTS: &[&str] = &[
    "bulk.started",
    "cluster.member_changed",
    "cluster.node_admitted",
    "cluster.node_down",
    "cluster.node_up",
    "config.changed",
    "keys.flushed",
    "node.ready",
    "primary.link_started",
    "primary.released",
    "restore.started",
    "search.index_created",
    "search.index_dropped",
    "server.changed",
    "store.altered",
    "store.created",
    "store.dropped",
    "user.changed",
    "user.deleted",
    "users.loaded",
];

/// Each event has its own limit, so that a flood of one does not displace the others.
const EVENTS_MAX: usize = 32;

/// One occurrence of an event in `CHANGE_EVENTS`.
#[derive(Debug, Clone)]
pub struct ChangeEvent {
    pub name: &'static str,
    pub time: SystemTime,
    /// By ECS name.
    pub fields: Vec<(&'static str, String)>,
}

impl ChangeEvent {
    /// The value of a field; empty if the event does not have it.
    pub fn field(&self, name: &str) -> &str {
        self.fields.iter().find(|(known, _)| *known == name).map_or("", |(_, value)| value)
    }
}

#[derive(Debug, Default)]
pub(super) struct ChangeEvents(Mutex<BTreeMap<&'static str, VecDeque<ChangeEvent>>>);

impl ChangeEvents {
    pub(super) fn layer<S>(self: &Arc<Self>) -> impl Layer<S> + use<S>
    where
        S: Subscriber + for<'span> LookupSpan<'span>,
    {
        let filter = filter_fn(|metadata| metadata.is_event() && CHANGE_EVENTS.contains(&metadata.name()));
        Recorder(Arc::clone(self)).with_filter(filter.with_max_level_hint(Level::INFO))
    }

    pub(super) fn since(&self, time: SystemTime) -> Vec<ChangeEvent> {
        self.0.lock().values().flatten().filter(|event| event.time >= time).cloned().collect()
    }
}

struct Recorder(Arc<ChangeEvents>);

impl<S: Subscriber> Layer<S> for Recorder {
    fn on_event(&self, event: &tracing::Event<'_>, _: layer::Context<'_, S>) {
        let (name, mut texts) = (event.metadata().name(), Texts::default());
        event.record(&mut texts);
        let mut all = self.0.0.lock();
        let events = all.entry(name).or_default();
        if events.len() == EVENTS_MAX {
            events.pop_front();
        }
        events.push_back(ChangeEvent { name, time: SystemTime::now(), fields: texts.others });
    }
}
