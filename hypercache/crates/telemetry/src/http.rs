//! Telemetry for HTTP requests. Trace IDs are chosen when a request arrives, so that its commands can use it as their
//! parent. The final sampling decision is made when it ends.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::catalogue;
use crate::commands::{CommandTelemetry, Inbox, Record};
use crate::context::TraceContext;
use crate::emitter::Emitter;
use crate::own::Reason;
use crate::sampler::{Sampled, Sampler, Special};

/// The status of a request whose client went away.
const CLIENT_CLOSED: u16 = 499;

/// The values of the `class` label.
const STATUS_CLASSES: [&str; 5] = ["2xx", "3xx", "4xx", "499", "5xx"];

/// The methods that have their own label value.
const METHODS: [&str; 9] = ["GET", "PUT", "POST", "DELETE", "HEAD", "PATCH", "OPTIONS", "TRACE", "CONNECT"];

#[derive(Debug, Clone, Copy)]
pub struct HttpOutcome<'a> {
    /// The method; an unknown one counts as `_OTHER`.
    pub method: &'a str,
    /// The template of the route, never the path; `_OTHER` if none matched.
    pub route: &'a str,
    pub status: u16,
    pub client: SocketAddr,
    pub request_bytes: u64,
    pub response_bytes: u64,
}

/// The target of a request. Its strings are shared, so a request that is not sampled does not copy them.
#[derive(Debug, Clone)]
pub struct HttpTarget {
    pub is_tls: bool,
    /// As in [`HttpOutcome::route`].
    pub route: Arc<str>,
    /// Percent-encoded, and without the query.
    pub path: Arc<str>,
}

/// A finished request that was sampled.
#[derive(Debug)]
pub(super) struct HttpRecord {
    pub(super) context: TraceContext,
    pub(super) parent: Option<TraceContext>,
    pub(super) reason: Reason,
    pub(super) span_ratio: Option<f64>,
    pub(super) line_ratio: Option<f64>,
    pub(super) method: &'static str,
    pub(super) route: Box<str>,
    /// The scheme and the redacted path, if the request gets a span.
    pub(super) url: Option<(&'static str, String)>,
    pub(super) status: u16,
    pub(super) client: Option<SocketAddr>,
    pub(super) request_bytes: u64,
    pub(super) response_bytes: u64,
    pub(super) started: SystemTime,
    pub(super) took: Duration,
}

/// Starts the telemetry of HTTP requests. It is cheap to clone.
#[derive(Clone)]
pub struct HttpTelemetry {
    shared: Arc<Shared>,
}

struct Shared {
    sampler: Arc<Sampler>,
    inbox: Arc<Inbox>,
    emitter: Arc<Emitter>,
    /// Supplies the slow threshold, and redacts keys.
    commands: Arc<CommandTelemetry>,
    /// In the order of `STATUS_CLASSES`.
    responses: [metrics::Counter; STATUS_CLASSES.len()],
}

impl HttpTelemetry {
    pub(super) fn new(
        sampler: Arc<Sampler>,
        commands: Arc<CommandTelemetry>,
        inbox: Arc<Inbox>,
        emitter: Arc<Emitter>,
    ) -> Self {
        let responses =
            emitter.measure(|| STATUS_CLASSES.map(|class| catalogue::HTTP_RESPONSES.of(&[class])));
        Self { shared: Arc::new(Shared { sampler, inbox, emitter, commands, responses }) }
    }

    /// Starts a request with these trace headers.
    pub fn begin(&self, traceparent: Option<&str>, tracestate: Option<&str>) -> HttpRequest {
        let parent = traceparent.and_then(|text| TraceContext::parse(text, tracestate));
        let sampled_above = parent.as_ref().filter(|parent| parent.sampled);
        let special = if sampled_above.is_some() { Special::HttpParent } else { Special::Http };
        let decision = self.shared.sampler.special(special);
        let context = TraceContext {
            trace_id: sampled_above.map_or_else(new_trace_id, |parent| parent.trace_id),
            span_id: new_span_id(),
            sampled: decision.is_some_and(|decision| decision.span.is_some()),
            remote: false,
            state: sampled_above.and_then(|parent| parent.state.clone()),
        };
        HttpRequest {
            shared: self.shared.clone(),
            context,
            parent,
            decision,
            seen: None,
            started: SystemTime::now(),
            began: Instant::now(),
            done: false,
        }
    }
}

/// A request in progress. Dropping it without `finish` records it as cancelled by the client, with status 499.
pub struct HttpRequest {
    shared: Arc<Shared>,
    context: TraceContext,
    parent: Option<TraceContext>,
    decision: Option<Sampled>,
    /// The method, target and client, once they are known.
    seen: Option<(&'static str, HttpTarget, SocketAddr)>,
    started: SystemTime,
    began: Instant,
    done: bool,
}

impl HttpRequest {
    /// The trace ID as 32 hexadecimal digits.
    pub fn trace_id(&self) -> String {
        format!("{:032x}", self.context.trace_id)
    }

    /// The parent context for the request's commands.
    pub fn context(&self) -> TraceContext {
        self.context.clone()
    }

    /// Records the URL, and what to report if the request is cancelled.
    pub fn describe(&mut self, method: &str, target: HttpTarget, client: SocketAddr) {
        self.seen = Some((known_method(method), target, client));
    }

    pub fn finish(mut self, outcome: HttpOutcome<'_>) {
        self.done = true;
        self.report(outcome, Some(outcome.client));
    }

    fn report(&mut self, outcome: HttpOutcome<'_>, client: Option<SocketAddr>) {
        let took = self.began.elapsed();
        let method = known_method(outcome.method);
        let status = itoa::Buffer::new().format(outcome.status).to_owned();
        self.shared.emitter.measure(|| {
            catalogue::HTTP_REQUEST_DURATION.of(&[method, outcome.route, &status]).record(took.as_secs_f64());
        });
        let class = match outcome.status {
            ..300 => 0,
            300..400 => 1,
            400..CLIENT_CLOSED => 2,
            CLIENT_CLOSED => 3,
            _ => 4,
        };
        self.shared.responses[class].increment(1);
        let Some((reason, span_ratio, line_ratio)) = self.decide(outcome.status >= 500, took) else { return };
        let url = self.seen.as_ref().filter(|_| span_ratio.is_some()).map(|(_, target, _)| {
            let scheme = if target.is_tls { "https" } else { "http" };
            (scheme, self.shared.commands.shown_path(&target.route, &target.path))
        });
        self.shared.inbox.offer(Record::Http(Box::new(HttpRecord {
            context: self.context.clone(),
            parent: self.parent.take(),
            reason,
            span_ratio,
            line_ratio,
            method,
            route: outcome.route.into(),
            url,
            status: outcome.status,
            client,
            request_bytes: outcome.request_bytes,
            response_bytes: outcome.response_bytes,
            started: self.started,
            took,
        })));
    }

    /// Failed and slow requests have their own sampling classes. A request that was sampled at its start stays sampled,
    /// because its commands use it as their parent.
    fn decide(&self, failed: bool, took: Duration) -> Option<(Reason, Option<f64>, Option<f64>)> {
        let late = match (failed, took >= self.shared.commands.slow_threshold()) {
            (true, _) => Some((Reason::Error, self.shared.sampler.special(Special::HttpError))),
            (false, true) => Some((Reason::Slow, self.shared.sampler.special(Special::HttpSlow))),
            (false, false) => None,
        };
        let first = self.decision;
        let Some((reason, late)) = late else {
            let traced = self.parent.as_ref().is_some_and(|parent| parent.sampled);
            let reason = if traced { Reason::Parent } else { Reason::Adaptive };
            return first.map(|decision| (reason, decision.span, decision.line));
        };
        let span = either(first.and_then(|decision| decision.span), late.and_then(|decision| decision.span));
        let line = either(first.and_then(|decision| decision.line), late.and_then(|decision| decision.line));
        (span.is_some() || line.is_some()).then_some((reason, span, line))
    }
}

impl Drop for HttpRequest {
    fn drop(&mut self) {
        if self.done {
            return;
        }
        let (method, route, client) = match &self.seen {
            Some((method, target, client)) => (*method, Arc::clone(&target.route), Some(*client)),
            None => ("_OTHER", "_OTHER".into(), None),
        };
        let unspecified = SocketAddr::from(([0, 0, 0, 0], 0));
        let outcome = HttpOutcome {
            method,
            route: &route,
            status: CLIENT_CLOSED,
            client: client.unwrap_or(unspecified),
            request_bytes: 0,
            response_bytes: 0,
        };
        self.report(outcome, client);
    }
}

/// The sampling ratio of a failed or slow request. A request that won the first draw gets ratio 1, because the second
/// draw already represents all requests that lost the first.
fn either(first: Option<f64>, second: Option<f64>) -> Option<f64> {
    first.map(|_| 1.0).or(second)
}

fn known_method(method: &str) -> &'static str {
    METHODS.into_iter().find(|known| *known == method).unwrap_or("_OTHER")
}

pub(super) fn new_trace_id() -> u128 {
    rand::random::<u128>().max(1)
}

pub(super) fn new_span_id() -> u64 {
    rand::random::<u64>().max(1)
}
