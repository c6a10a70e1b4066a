//! Builds the spans of commands, HTTP requests and some operations after they have ended, with their real times.

mod phases;

use std::time::{Duration, SystemTime};

use opentelemetry::trace::{
    Event, Link, SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
pub(super) use phases::Pipeline;

use crate::commands::{CommandRecord, Keep, Peer};
use crate::context::TraceContext;
use crate::duration::nanoseconds;
use crate::http::{HttpRecord, new_span_id, new_trace_id};
use crate::own::Reason;

/// The random part of a trace identifier has this many bits.
const RANDOM_BITS: u32 = 56;

/// The approximate number of attributes of a command's span.
const COMMAND_ATTRIBUTES: usize = 24;

/// The attribute for a span's sampling probability. Tempo weights the span by its inverse.
pub(super) const RATIO: &str = "hypercache.sampling.ratio";
/// The attribute for a span's sampling reason.
pub(super) const REASON: &str = "hypercache.sampling.reason";

/// The identifiers of a command's span and line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ids {
    pub(super) trace_id: u128,
    pub(super) span_id: u64,
}

impl Ids {
    /// Joins a sampled parent's trace, or starts a new one. As `ot=th` requires, the random part of a new trace ID is
    /// at least the threshold for `ratio`.
    pub(super) fn choose(parent: Option<&TraceContext>, ratio: f64) -> Self {
        let trace_id = match parent.filter(|parent| parent.sampled) {
            Some(parent) => parent.trace_id,
            None => {
                let id = new_trace_id();
                let random = (id as u64) & ((1 << RANDOM_BITS) - 1);
                let threshold = threshold(ratio);
                let range = (1 << RANDOM_BITS) - threshold;
                let chosen = threshold + ((u128::from(random) * u128::from(range)) >> RANDOM_BITS) as u64;
                ((id >> RANDOM_BITS << RANDOM_BITS) | u128::from(chosen)).max(1)
            }
        };
        Self { trace_id, span_id: new_span_id() }
    }

    /// The parent context for this span's children.
    fn context(self, state: Option<Box<str>>) -> TraceContext {
        TraceContext { trace_id: self.trace_id, span_id: self.span_id, sampled: true, remote: false, state }
    }
}

/// The rejection threshold of a ratio, out of 2^56.
fn threshold(ratio: f64) -> u64 {
    let all = (1_u64 << RANDOM_BITS) as f64;
    ((1.0 - ratio.clamp(0.0, 1.0)) * all).min(all - 1.0) as u64
}

/// The `tracestate` of a new trace: `ot=th:` and the threshold's digits without trailing zeros.
pub(super) fn root_state(ratio: f64) -> TraceState {
    let digits = format!("{:014x}", threshold(ratio));
    let short = digits.trim_end_matches('0');
    let value = format!("th:{}", if short.is_empty() { "0" } else { short });
    TraceState::from_key_value([("ot", value.as_str())]).unwrap_or_default()
}

pub(super) struct SpanBuilder {
    pub(super) scope: InstrumentationScope,
}

/// The fields that all spans have.
pub(super) struct Shape<'a> {
    ids: Ids,
    parent: Option<&'a TraceContext>,
    keep: Keep,
    /// The start and the end.
    interval: (SystemTime, SystemTime),
}

impl SpanBuilder {
    /// The span of a command, below `parent` if it has one.
    pub(super) fn command(
        &self,
        record: &CommandRecord,
        (ids, parent): (Ids, Option<&TraceContext>),
        (command, store): (&str, &str),
    ) -> SpanData {
        let shape = Shape { ids, parent, keep: record.keep, interval: record.interval() };
        // A command inside an HTTP request or a pipeline is internal work, not an incoming call.
        let is_inside = parent.is_some_and(|parent| !parent.remote);
        let kind = if is_inside { SpanKind::Internal } else { SpanKind::Server };
        let name = if record.for_peer { "cluster.execute" } else { command };
        let mut span = self.span(name.to_owned(), kind, &shape);
        span.status =
            record.error.as_ref().map_or(Status::Unset, |error| Status::error(error.message.to_string()));
        describe_command(&mut span.attributes, record, command, store);
        span.attributes
            .extend(record.key.field().map(|(name, value)| KeyValue::new(name, value.into_owned())));
        let executing = record.executing();
        let executed = executing + Duration::from_nanos(record.execution_ns);
        let steps = [("executing", executing), ("executed", executed)];
        span.events.events.extend(steps.map(|(name, time)| Event::new(name, time, Vec::new(), 0)));
        span
    }

    /// The span of an HTTP request.
    pub(super) fn http(&self, record: &HttpRecord) -> SpanData {
        let ids = Ids { trace_id: record.context.trace_id, span_id: record.context.span_id };
        let interval = (record.started, record.started + record.took);
        let shape = Shape { ids, parent: record.parent.as_ref(), keep: record.keep, interval };
        let name = format!("{} {}", record.method, record.route);
        let mut span = self.span(name, SpanKind::Server, &shape);
        span.attributes.extend([
            KeyValue::new("http.request.method", record.method),
            KeyValue::new("http.route", record.route.to_string()),
            KeyValue::new("http.response.status_code", i64::from(record.status)),
            KeyValue::new("http.request.body.size", signed(record.request_bytes)),
            KeyValue::new("http.response.body.size", signed(record.response_bytes)),
        ]);
        if let Some((scheme, path)) = &record.url {
            span.attributes
                .extend([KeyValue::new("url.scheme", *scheme), KeyValue::new("url.path", path.clone())]);
        }
        if record.status >= 500 {
            span.status = Status::error("");
            span.attributes.push(KeyValue::new("error.type", record.status.to_string()));
        }
        span.attributes.push(KeyValue::new("client.address", record.client.ip().to_string()));
        span.attributes.push(KeyValue::new("client.port", i64::from(record.client.port())));
        span
    }

    /// The span of a successful operation, in the form that `Operation` produces.
    pub(super) fn operation(&self, name: &str, ended: SystemTime, took: Duration) -> SpanData {
        let keep = Keep { reason: Reason::Operation, span_ratio: Some(1.0), line_ratio: None };
        let interval = (before(ended, nanoseconds(took)), ended);
        let shape = Shape { ids: Ids::choose(None, 1.0), parent: None, keep, interval };
        let mut span = self.span(name.to_owned(), SpanKind::Internal, &shape);
        span.attributes.push(KeyValue::new("hypercache.outcome", "ok"));
        span
    }

    pub(super) fn span(&self, name: String, kind: SpanKind, shape: &Shape<'_>) -> SpanData {
        let (ratio, reason) = (shape.keep.span_ratio.unwrap_or(1.0), shape.keep.reason);
        let sampled_parent = shape.parent.filter(|parent| parent.sampled);
        let state = sampled_parent.map_or_else(|| root_state(ratio), TraceContext::trace_state);
        let mut links = SpanLinks::default();
        // A child of an unsampled span would be an orphan, so start a new trace with a link to the caller.
        let unsampled = shape.parent.filter(|parent| !parent.sampled);
        links.links.extend(unsampled.map(|parent| Link::new(parent.span_context(), Vec::new(), 0)));
        SpanData {
            span_context: SpanContext::new(
                TraceId::from(shape.ids.trace_id),
                SpanId::from(shape.ids.span_id),
                TraceFlags::SAMPLED,
                false,
                state,
            ),
            parent_span_id: sampled_parent.map_or(SpanId::INVALID, |parent| SpanId::from(parent.span_id)),
            parent_span_is_remote: sampled_parent.is_some_and(|parent| parent.remote),
            span_kind: kind,
            name: name.into(),
            start_time: shape.interval.0,
            end_time: shape.interval.1,
            attributes: vec![KeyValue::new(RATIO, ratio), KeyValue::new(REASON, reason.label())],
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links,
            status: Status::Unset,
            instrumentation_scope: self.scope.clone(),
        }
    }
}

/// The time `ns` nanoseconds before `moment`.
pub(super) fn before(moment: SystemTime, ns: u64) -> SystemTime {
    moment.checked_sub(Duration::from_nanos(ns)).unwrap_or(SystemTime::UNIX_EPOCH)
}

fn describe_command(attributes: &mut Vec<KeyValue>, record: &CommandRecord, command: &str, store: &str) {
    let peer = &record.peer;
    // Queries count commands by `db.operation.name`, so only the receiving node sets it.
    let operation = if record.for_peer { "hypercache.forwarded_command" } else { "db.operation.name" };
    attributes.reserve(COMMAND_ATTRIBUTES);
    attributes.extend(describe_peer(peer));
    attributes.extend([
        KeyValue::new(operation, command.to_owned()),
        KeyValue::new("db.namespace", store.to_owned()),
        KeyValue::new("hypercache.store", store.to_owned()),
        KeyValue::new("network.transport", peer.transport()),
        KeyValue::new("hypercache.client.id", signed(peer.id)),
        KeyValue::new("hypercache.queue_ns", signed(record.queue_ns)),
        KeyValue::new("hypercache.execute_ns", signed(record.execution_ns)),
        KeyValue::new("hypercache.pipeline.position", i64::from(record.batch_position)),
        KeyValue::new("hypercache.pipeline.size", i64::from(record.batch_size)),
        KeyValue::new("hypercache.request_bytes", signed(record.request_bytes)),
        KeyValue::new("hypercache.reply_bytes", signed(record.reply_bytes)),
    ]);
    attributes.extend(record.waited().fields().map(|(name, ns)| KeyValue::new(name, signed(ns))));
    let named = [
        ("hypercache.client.name", &peer.name),
        ("user.name", &peer.user),
        ("hypercache.key.pattern", &record.key_outline),
        ("hypercache.script.name", &record.script),
        ("hypercache.search.index", &record.index),
    ];
    for (name, value) in named {
        attributes.extend(value.as_ref().map(|value| KeyValue::new(name, value.to_string())));
    }
    attributes.extend(record.result().map(|result| KeyValue::new("hypercache.result", result)));
    attributes.extend(record.on_replica.then(|| KeyValue::new("hypercache.replica_read", true)));
    if let Some(eviction) = record.eviction_cost.as_ref().filter(|eviction| eviction.keys > 0) {
        attributes.push(KeyValue::new("hypercache.evicted.keys", i64::from(eviction.keys)));
        attributes.push(KeyValue::new("hypercache.evicted.bytes", signed(eviction.bytes)));
    }
    if let Some(rule) = &record.rule {
        attributes.push(KeyValue::new("hypercache.rule.name", rule.name.to_string()));
        attributes.push(KeyValue::new("hypercache.rule.delay_ns", signed(rule.delay_ns)));
    }
    if let Some(reason) = record.miss_reason {
        attributes.push(KeyValue::new("hypercache.miss_reason", reason));
    }
    if let Some(error) = &record.error {
        attributes.push(KeyValue::new("error.type", error.kind.to_string()));
        attributes.push(KeyValue::new("hypercache.fault", error.fault.label()));
        attributes.push(KeyValue::new("db.response.status_code", error.kind.to_string()));
    }
}

fn describe_peer(peer: &Peer) -> [KeyValue; 5] {
    [
        KeyValue::new("db.system.name", "redis"),
        KeyValue::new("client.address", peer.address.ip().to_string()),
        KeyValue::new("client.port", i64::from(peer.address.port())),
        KeyValue::new("network.protocol.name", peer.proto.label()),
        KeyValue::new("network.protocol.version", peer.proto.version()),
    ]
}

fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thresholds_match_the_examples_of_the_standard() {
        assert_eq!(root_state(1.0).header(), "ot=th:0");
        assert_eq!(root_state(0.5).header(), "ot=th:8");
        assert_eq!(root_state(0.25).header(), "ot=th:c");
        assert!(root_state(0.01).header().starts_with("ot=th:fd70a3"));
    }

    #[test]
    fn new_traces_pass_the_threshold_of_their_ratio() {
        for ratio in [1.0, 0.5, 0.01, 1e-6] {
            for _ in 0..200 {
                let ids = Ids::choose(None, ratio);
                let random = (ids.trace_id as u64) & ((1 << RANDOM_BITS) - 1);
                assert!(random >= threshold(ratio), "{ratio}");
            }
        }
    }
}
