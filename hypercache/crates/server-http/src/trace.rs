//! The middleware around every request: starts its span, authenticates it, and renders problem documents.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Instant;

use axum::body::{Body, HttpBody};
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use http_body_util::BodyExt;
use hyper::body::{Bytes, Frame};
use hypercache_diagnosis_workload::failures::{Class, Occurrence};
use hypercache_session::Client;
use hypercache_session::identity::Identity;
use hypercache_telemetry::events::http::RequestFailed;
use hypercache_telemetry::{Event, HttpOutcome, HttpTarget};

use crate::problem::Problem;
use crate::run::Caller;
use crate::{HttpState, body, browser, credentials};

/// The connection on which a request arrived.
#[derive(Debug, Clone)]
pub struct Peer {
    pub client: SocketAddr,
    pub local: SocketAddr,
    pub client_id: u64,
    pub is_tls: bool,
    pub logged: Arc<Logged>,
}

/// The events that are logged only once per connection.
#[derive(Debug, Default)]
pub struct Logged {
    pub protected_mode_refusal: AtomicBool,
    pub authentication: AtomicBool,
}

/// The route label of an unmatched path.
const NO_ROUTE: &str = "_OTHER";
/// The problems that are answers rather than failures, like a null reply in RESP.
const ORDINARY_PROBLEMS: [&str; 9] = [
    "NO_SUCH_KEY",
    "NO_SUCH_FIELD",
    "NO_SUCH_ITEM",
    "NO_SUCH_MEMBER",
    "NO_SUCH_PATH",
    "NOFILTER",
    "BUSYGROUP",
    "PRECONDITION_FAILED",
    "STOPPING",
];
const TRACE_HEADER: &str = "x-hypercache-trace-id";

/// Default security headers. A browser may only display the response: no other site may frame or embed it, and no
/// referrer is sent.
const SECURITY_HEADERS: [(HeaderName, HeaderValue); 4] = [
    (header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'")),
    (header::X_FRAME_OPTIONS, HeaderValue::from_static("DENY")),
    (header::REFERRER_POLICY, HeaderValue::from_static("no-referrer")),
    (HeaderName::from_static("cross-origin-resource-policy"), HeaderValue::from_static("same-origin")),
];

/// Observes a request from its headers to its response.
pub async fn observe(State(state): State<Arc<HttpState>>, mut request: Request, next: Next) -> Response {
    let began = Instant::now();
    let peer = request.extensions().get::<Peer>().cloned().unwrap_or_else(|| unconnected(&state));
    let client = peer.client;
    let route = request.extensions().get::<MatchedPath>().map_or(NO_ROUTE, MatchedPath::as_str);
    let (route, path) = (Arc::<str>::from(route), Arc::<str>::from(request.uri().path()));
    let method = request.method().clone();
    let target =
        HttpTarget { client, is_tls: peer.is_tls, route: Arc::clone(&route), path: Arc::clone(&path) };
    let trace = ["traceparent", "tracestate"].map(|name| request.headers().get(name)?.to_str().ok());
    let observed = state.telemetry.begin_http(method.as_str(), target, trace);
    let request_bytes = Arc::<AtomicU64>::default();
    credentials::wait_for_users(&path, &state).await;
    let checked = browser::check(request.headers(), &path, client, &state.authenticator)
        .and_then(|()| credentials::check(request.headers(), &path, &peer, &state));
    let identity = checked.as_ref().ok().cloned().flatten();
    let is_typed = &*path == "/api/command" && browser::is_browser(request.headers());
    let mut response =
        match checked.and_then(|user| body::reject_compressed(request.headers()).map(|()| user)) {
            Ok(user) => {
                let caller = Caller {
                    address: client,
                    local_address: peer.local,
                    client_id: peer.client_id,
                    user,
                    trace: observed.context(),
                };
                request.extensions_mut().insert(caller);
                let bytes = Arc::clone(&request_bytes);
                let count = move |frame: &Frame<Bytes>| {
                    _ = bytes.fetch_add(frame.data_ref().map_or(0, Bytes::len) as u64, Relaxed)
                };
                next.run(request.map(|body| Body::new(body.inspect_frame(count)))).await
            }
            Err(problem) => problem.into_response(),
        };
    let trace_id = observed.trace_id();
    if let Some(problem) = response.extensions_mut().remove::<Problem>() {
        if problem.status == StatusCode::INTERNAL_SERVER_ERROR {
            let (method, status, message) = (method.as_str(), problem.status.as_u16(), &problem.detail);
            observed.context().scope(|| RequestFailed { method, route: &route, status, message }.emit());
        }
        // A command that the console's command line cannot run does not count as an application's failure.
        let is_exempt = credentials::is_open(&path) || is_typed && problem.code == "NOT_OVER_HTTP";
        if !is_exempt && !state.clients.failures.has_noted(peer.client_id, began) {
            note_failure(&state, (&peer, identity.as_deref()), (&method, &route), problem.code);
        }
        let allowed = response.headers_mut().remove(header::ALLOW);
        response = problem.document(&path, &trace_id);
        if let Some(allowed) = allowed {
            response.headers_mut().insert(header::ALLOW, allowed);
        }
    }
    add_headers(&mut response, &trace_id);
    let outcome = HttpOutcome {
        status: response.status().as_u16(),
        request_bytes: request_bytes.load(Relaxed),
        response_bytes: response.body().size_hint().exact().unwrap_or(0),
    };
    observed.finish(outcome);
    response
}

/// Notes a failed request whose commands have not been noted.
fn note_failure(
    state: &HttpState,
    (peer, user): (&Peer, Option<&Identity>),
    (method, route): (&Method, &str),
    code: &'static str,
) {
    let (class, reason) = match code {
        "NOAUTH" => (Class::Authentication, code),
        "DENIED" => (Class::Refusal, "protected_mode"),
        _ if ORDINARY_PROBLEMS.contains(&code) => return,
        _ => (Class::Command, code),
    };
    let command =
        &if route == NO_ROUTE { "an unknown HTTP route".to_owned() } else { format!("{method} {route}") };
    let occurrence =
        Occurrence { command, user: user.map(|user| &**user.name()), ..Occurrence::new(class, reason) };
    state.clients.note_failure(&Client::new(peer.client_id, peer.client, peer.local), occurrence);
}

/// A placeholder peer for a request that did not arrive on a socket.
fn unconnected(state: &HttpState) -> Peer {
    let loopback = SocketAddr::from(([127, 0, 0, 1], 0));
    let client_id = state.clients.next_id();
    Peer { client: loopback, local: loopback, client_id, is_tls: false, logged: Arc::default() }
}

fn add_headers(response: &mut Response, trace_id: &str) {
    let headers = response.headers_mut();
    if let Ok(trace_id) = HeaderValue::from_str(trace_id) {
        headers.insert(TRACE_HEADER, trace_id);
    }
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.entry(header::CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    for (name, value) in SECURITY_HEADERS {
        headers.entry(name).or_insert(value);
    }
}
