//! Converts `tracing` events to ECS log lines.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use std::time::{Instant, SystemTime};

use bytes::Bytes;
use opentelemetry::Context;
use opentelemetry::trace::TraceContextExt;
use tracing::field::{Field, Visit};
use tracing::{Level, Subscriber};
use tracing_subscriber::{Layer, layer};

use crate::event::EventInfo;
use crate::events;
use crate::limiter::Limiter;
use crate::line::{LineContext, LineWriter, Stream};
use crate::message::{MESSAGE_BYTES_MAX, one_line};
use crate::own::OwnMeters;
use crate::recent::Recent;
use crate::writer::LogWriter;

/// Fields from third-party libraries are truncated to this length.
const FOREIGN_BYTES_MAX: usize = 1024;

/// The event catalogue by name, with each `event.action`.
pub(super) static EVENTS: LazyLock<HashMap<&'static str, (&'static EventInfo, String)>> =
    LazyLock::new(|| events::catalogue().map(|info| (info.name, (info, info.action()))).collect());

/// Writes each event as one line.
pub(super) struct LogLayer {
    pub(super) writer: Arc<LogWriter>,
    pub(super) recent: Arc<Recent>,
    pub(super) context: Arc<LineContext>,
    pub(super) own: Arc<OwnMeters>,
    pub(super) limiter: Arc<Limiter>,
}

impl<S: Subscriber> Layer<S> for LogLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: layer::Context<'_, S>) {
        thread_local! {
            static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
        }
        // An exiting thread has lost its buffer, so it uses a temporary one.
        let shared = BUFFER.try_with(|buffer| match buffer.try_borrow_mut() {
            Ok(mut buffer) => {
                buffer.clear();
                self.log(event, &mut buffer);
                true
            }
            Err(_) => false,
        });
        if shared != Ok(true) {
            self.log(event, &mut Vec::new());
        }
    }
}

impl LogLayer {
    fn log(&self, event: &tracing::Event<'_>, buffer: &mut Vec<u8>) {
        let metadata = event.metadata();
        let known = EVENTS.get(metadata.name());
        let stream = known.map_or(Stream::Node, |(info, _)| info.stream);
        let limited = stream == Stream::Audit || *metadata.level() <= Level::WARN;
        let kind = if known.is_some() { metadata.name() } else { metadata.target() };
        if limited && !self.limiter.allow(kind, stream, Instant::now()) {
            self.own.line_suppressed(stream);
            return;
        }
        let level = metadata.level().as_str();
        let line = match known {
            Some((info, action)) => {
                let mut line = LineWriter::begin(buffer, SystemTime::now(), level, &message(event));
                line.classify(info.stream, info.category, info.kind, action, info.outcome);
                event.record(&mut Fields { line: &mut line });
                line
            }
            None => foreign(buffer, event),
        };
        let length = self.finish(line);
        self.own.lines(stream, level, 1, length);
        let line = Bytes::copy_from_slice(buffer);
        self.recent.push(stream, kind, *metadata.level() <= Level::WARN, &line);
        self.writer.write(stream, 1, line);
    }

    fn finish(&self, mut line: LineWriter<'_>) -> usize {
        Context::map_current(|context| {
            let span = context.span();
            let current = span.span_context();
            if current.is_valid() {
                line.str("trace.id", &current.trace_id().to_string());
                line.str("span.id", &current.span_id().to_string());
            }
        });
        self.context.end(line)
    }
}

fn message(event: &tracing::Event<'_>) -> String {
    let mut text = String::new();
    event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
        if field.name() == "message" {
            text = format!("{value:?}");
        }
    });
    text
}

/// The line for a third-party event. Its fields become `labels.*` strings, because we do not control their types.
fn foreign<'a>(buffer: &'a mut Vec<u8>, event: &tracing::Event<'_>) -> LineWriter<'a> {
    let mut texts = Texts::default();
    event.record(&mut texts);
    let metadata = event.metadata();
    let library = metadata.target().split("::").next().unwrap_or_default();
    let message = one_line(&format!("Library {library} logged: {}", texts.message), MESSAGE_BYTES_MAX);
    let mut line = LineWriter::begin(buffer, SystemTime::now(), metadata.level().as_str(), &message);
    line.classify(Stream::Node, &["process"], &["info"], "library-logged", "unknown");
    line.str("log.logger", metadata.target());
    for (name, value) in &texts.others {
        line.str(&format!("labels.{}", name.replace(['.', '"', '\\'], "_")), value);
    }
    line
}

/// Writes the fields of a catalogue event under their ECS names.
struct Fields<'a, 'b> {
    line: &'a mut LineWriter<'b>,
}

impl Visit for Fields<'_, '_> {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.line.integer(field.name(), value);
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.line.integer(field.name(), value);
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.line.f64(field.name(), value);
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.line.bool(field.name(), value);
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.line.str(field.name(), value);
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        if field.name() == "message" {
            return;
        }
        let text = format!("{value:?}");
        match (field.name().strip_suffix(".address"), text.parse::<SocketAddr>()) {
            (Some(side), Ok(address)) => {
                self.line.address(field.name(), address.ip());
                self.line.integer(&format!("{side}.port"), address.port());
            }
            _ => self.line.str(field.name(), &text),
        }
    }
}

/// Collects an event's fields as text.
#[derive(Default)]
struct Texts {
    message: String,
    others: Vec<(&'static str, String)>,
}

impl Visit for Texts {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        let text = value[..value.floor_char_boundary(FOREIGN_BYTES_MAX)].to_owned();
        if field.name() == "message" {
            self.message = text;
        } else {
            self.others.push((field.name(), text));
        }
    }
}
