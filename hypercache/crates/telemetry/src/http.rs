//! Telemetry for HTTP requests. Trace IDs are chosen when a request arrives, so that its commands can use it as their
//! parent. The final sampling decision is made when it ends.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::commands::{Keep, Record};
use crate::context::TraceContext;
use crate::own::Reason;
use crate::sampler::{Sampled, Special};
use crate::{Telemetry, catalogue};

/// The status of a request whose client went away.
const CLIENT_CLOSED: u16 = 499;

/// The values of the `class` label.
pub(super) const STATUS_CLASSES: [&str; 5] = ["2xx", "3xx", "4xx", "499", "5xx"];

/// The methods that have their own label value.
const METHODS: [&str; 9] = ["GET", "PUT", "POST", "DELETE", "HEAD", "PATCH", "OPTIONS", "TRACE", "CONNECT"];

/// The response to a request, and the sizes of both bodies.
#[derive(Debug, Clone, Copy)]
pub struct HttpOutcome {
    pub status: u16,
    pub request_bytes: u64,
    pub response_bytes: u64,
}

/// The client and the target of a request. Its strings are shared, so a request that is not sampled does not copy them.
#[derive(Debug, Clone)]
pub struct HttpTarget {
    pub client: SocketAddr,
    pub is_tls: bool,
    /// The template of the route, never the path; `_OTHER` if none matched.
    pub route: Arc<str>,
    /// Percent-encoded, and without the query.
    pub path: Arc<str>,
}

/// A finished request that was sampled.
#[derive(Debug)]
pub(super) struct HttpRecord {
    pub(super) context: TraceContext,
    pub(super) parent: Option<TraceContext>,
    pub(super) keep: Keep,
    pub(super) method: &'static str,
    pub(super) route: Arc<str>,
    /// The scheme and the redacted path, if the request gets a span.
    pub(super) url: Option<(&'static str, String)>,
    pub(super) status: u16,
    pub(super) client: SocketAddr,
    pub(super) request_bytes: u64,
    pub(super) response_bytes: u64,
    pub(super) started: SystemTime,
    pub(super) took: Duration,
}

impl Telemetry {
    /// Starts a request with the headers `traceparent` and `tracestate`. An unknown method counts as `_OTHER`.
    pub fn begin_http(&self, method: &str, target: HttpTarget, headers: [Option<&str>; 2]) -> HttpRequest {
        let [traceparent, tracestate] = headers;
        let parent = traceparent.and_then(|text| TraceContext::parse(text, tracestate));
        let sampled_above = parent.as_ref().filter(|parent| parent.sampled);
        let special = if sampled_above.is_some() { Special::HttpParent } else { Special::Http };
        let decision = self.inner.sampler.special(special);
        let context = TraceContext {
            trace_id: sampled_above.map_or_else(new_trace_id, |parent| parent.trace_id),
            span_id: new_span_id(),
            sampled: decision.is_some_and(|decision| decision.span.is_some()),
            remote: false,
            state: sampled_above.and_then(|parent| parent.state.clone()),
        };
        HttpRequest {
            telemetry: self.clone(),
            method: METHODS.into_iter().find(|known| *known == method).unwrap_or("_OTHER"),
            target,
            context,
            parent,
            decision,
            started: SystemTime::now(),
            began: Instant::now(),
            outcome: HttpOutcome { status: CLIENT_CLOSED, request_bytes: 0, response_bytes: 0 },
        }
    }
}

/// A request in progress. Dropping it without `finish` records it as cancelled by the client, with status 499.
pub struct HttpRequest {
    telemetry: Telemetry,
    method: &'static str,
    target: HttpTarget,
    context: TraceContext,
    parent: Option<TraceContext>,
    decision: Option<Sampled>,
    started: SystemTime,
    began: Instant,
    outcome: HttpOutcome,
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

    /// Sets the outcome, which is reported when the request is dropped at the end of this call.
    pub fn finish(mut self, outcome: HttpOutcome) {
        self.outcome = outcome;
    }

    /// Failed and slow requests have their own sampling classes. A request that was sampled at its start stays sampled,
    /// because its commands use it as their parent.
    fn decide(&self, failed: bool, took: Duration) -> Option<Keep> {
        let inner = &self.telemetry.inner;
        let late = match (failed, took >= inner.commands.slow_threshold()) {
            (true, _) => Some((Reason::Error, inner.sampler.special(Special::HttpError))),
            (false, true) => Some((Reason::Slow, inner.sampler.special(Special::HttpSlow))),
            (false, false) => None,
        };
        let first = self.decision;
        let Some((reason, late)) = late else {
            let traced = self.parent.as_ref().is_some_and(|parent| parent.sampled);
            let reason = if traced { Reason::Parent } else { Reason::Adaptive };
            return first.map(|decision| Keep {
                reason,
                span_ratio: decision.span,
                line_ratio: decision.line,
            });
        };
        let span = either(first.and_then(|decision| decision.span), late.and_then(|decision| decision.span));
        let line = either(first.and_then(|decision| decision.line), late.and_then(|decision| decision.line));
        (span.is_some() || line.is_some()).then_some(Keep { reason, span_ratio: span, line_ratio: line })
    }
}

impl Drop for HttpRequest {
    fn drop(&mut self) {
        let (inner, took) = (&self.telemetry.inner, self.began.elapsed());
        let HttpOutcome { status, request_bytes, response_bytes } = self.outcome;
        let HttpTarget { client, is_tls, route, path } = &self.target;
        let code = itoa::Buffer::new().format(status).to_owned();
        inner.emitter.measure(|| {
            catalogue::HTTP_REQUEST_DURATION.of(&[self.method, route, &code]).record(took.as_secs_f64());
        });
        let class = match status {
            ..300 => 0,
            300..400 => 1,
            400..CLIENT_CLOSED => 2,
            CLIENT_CLOSED => 3,
            _ => 4,
        };
        inner.http_responses[class].increment(1);
        let Some(keep) = self.decide(status >= 500, took) else { return };
        let scheme = if *is_tls { "https" } else { "http" };
        inner.inbox.offer(Record::Http(Box::new(HttpRecord {
            context: self.context.clone(),
            parent: self.parent.take(),
            keep,
            method: self.method,
            route: Arc::clone(route),
            url: keep.span_ratio.map(|_| (scheme, inner.redaction.path(route, path))),
            status,
            client: *client,
            request_bytes,
            response_bytes,
            started: self.started,
            took,
        })));
    }
}

/// The sampling ratio of a failed or slow request. A request that won the first draw gets ratio 1, because the second
/// draw already represents all requests that lost the first.
fn either(first: Option<f64>, second: Option<f64>) -> Option<f64> {
    first.map(|_| 1.0).or(second)
}

pub(super) fn new_trace_id() -> u128 {
    rand::random::<u128>().max(1)
}

pub(super) fn new_span_id() -> u64 {
    rand::random::<u64>().max(1)
}
