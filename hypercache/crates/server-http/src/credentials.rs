//! Authenticates HTTP requests with Basic or Bearer credentials. The users are the same as for RESP.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::http::{HeaderMap, StatusCode, header};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hypercache_command::ReplyError;
use hypercache_security::acl::log::DenialContext;
use hypercache_security::authenticator::{Refusal, TOKEN_BYTES_MIN};
use hypercache_session::Client;
use hypercache_session::identity::Identity;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::connection::ConnectionRefused;
use hypercache_telemetry::events::security::AuthenticationSucceeded;

use crate::HttpState;
use crate::problem::Problem;
use crate::trace::Peer;

/// The URL prefix of the console's files.
pub const CONSOLE_PREFIX: &str = "/console/";

/// Paths that need no authentication: health probes have no password, and the console prompts for one itself.
const OPEN_PATHS: [&str; 5] = ["/", "/health", "/health/leader", "/health/live", "/health/ready"];

/// Paths that a cluster node answers before it has caught up, so that an outage can be diagnosed.
const DIAGNOSTIC_PATHS: [&str; 5] =
    ["/api/cluster", "/api/diagnose", "/api/openapi.json", "/metrics", "/stats"];

/// Prefixes of the paths that cover all stores and cannot be limited to some.
const ALL_STORES_PATHS: [&str; 3] = ["/api/admin/", "/api/events", "/metrics"];
/// The exceptions, which can be limited to one store. `restore::admit` checks their users.
const TRANSFER_PATHS: [&str; 4] =
    ["/api/admin/inventory", "/api/admin/partition", "/api/admin/restore", "/api/admin/restore/keys"];

const NEEDS_ALL_STORES: ReplyError =
    ReplyError::new("NOPERM", "No permissions to access database: this route covers all stores");

/// The error for a remote client while the node has no password.
const PROTECTED_MODE: &str = "this node is in protected mode: it has no password, so it accepts only loopback \
    clients. Set a password (security.requirepass_file, HYPERCACHE_REQUIREPASS_FILE). On a trusted network you can \
    instead disable protected mode (security.protected_mode, or CONFIG SET protected-mode no from the node's host)";

pub fn is_open(path: &str) -> bool {
    OPEN_PATHS.contains(&path) || path.starts_with(CONSOLE_PREFIX)
}

/// Gives a cluster node a moment to learn the cluster's users.
pub async fn wait_for_users(path: &str, state: &HttpState) {
    let catch_up = &state.authenticator.catch_up;
    if !catch_up.is_done() && !is_open(path) {
        catch_up.wait_for_users(DIAGNOSTIC_PATHS.contains(&path)).await;
    }
}

/// Authenticates a request and returns its user. Public paths are never refused.
pub fn check(
    headers: &HeaderMap,
    path: &str,
    peer: &Peer,
    state: &HttpState,
) -> Result<Option<Arc<Identity>>, Problem> {
    let (authenticator, catch_up) = (&state.authenticator, &state.authenticator.catch_up);
    if path == "/health" {
        // It shows its details only to a user.
        let may_ask = !authenticator.rejects_address(peer.client.ip());
        return Ok(may_ask.then(|| authenticate(headers, peer, state).ok()).flatten().flatten());
    }
    if is_open(path) {
        return Ok(authenticator.anonymous());
    }
    if let Some(refusal) = catch_up.refusal().filter(|_| !DIAGNOSTIC_PATHS.contains(&path)) {
        return Err(Problem::unavailable(refusal.prefix, refusal.text));
    }
    let user = authenticate(headers, peer, state)?;
    if ALL_STORES_PATHS.iter().any(|prefix| path.starts_with(prefix))
        && !TRANSFER_PATHS.contains(&path)
        && !authenticator.may_see_all(user.as_ref())
    {
        return Err(NEEDS_ALL_STORES.into());
    }
    Ok(user)
}

fn authenticate(
    headers: &HeaderMap,
    peer: &Peer,
    state: &HttpState,
) -> Result<Option<Arc<Identity>>, Problem> {
    let authenticator = &state.authenticator;
    if authenticator.rejects_address(peer.client.ip()) {
        if !peer.logged.protected_mode_refusal.swap(true, Relaxed) {
            let limit = state.settings.max_connections();
            ConnectionRefused { client: peer.client, reason: "protected_mode", limit, protocol: "http" }
                .emit();
        }
        return Err(Problem::new(StatusCode::FORBIDDEN, "DENIED", PROTECTED_MODE));
    }
    let authorization = headers.get(header::AUTHORIZATION);
    let parsed = authorization.and_then(|value| str::from_utf8(value.as_bytes()).ok()).and_then(parse);
    // Without a password, the default user accepts any credentials. Other users are still verified.
    if !authenticator.required() && parsed.as_ref().is_none_or(Credentials::names_no_user) {
        return Ok(authenticator.anonymous());
    }
    if authorization.is_none() {
        return Err(unauthorized("authenticate with Basic <user>:<password> or Bearer <token>"));
    }
    let parsed = parsed.ok_or_else(|| unauthorized("the Authorization header is malformed"))?;
    let (client, client_id) = (peer.client, peer.client_id);
    let (user, result) = match &parsed {
        Credentials::Password(user, password) => {
            (user.as_deref(), authenticator.authenticate(client.ip(), user.as_deref(), password))
        }
        Credentials::Token(token) => (None, authenticator.authenticate_token(client.ip(), token)),
    };
    match result {
        Ok(user) => {
            // Every request authenticates, so log once per connection. Otherwise the audit log would become an access
            // log.
            if !peer.logged.authentication.swap(true, Relaxed) {
                AuthenticationSucceeded { client, client_id, user: user.name(), method: "http" }.emit();
            }
            Ok(Some(user))
        }
        Err(refusal) => {
            let requester = (&Client::new(client_id, client, peer.local), &*state.clients);
            authenticator.note_refusal(refusal, requester, "http", user, DenialContext::TopLevel);
            let text = refusal.reply().text;
            Err(match refusal {
                Refusal::TooManyFailures => {
                    Problem::new(StatusCode::TOO_MANY_REQUESTS, "TOO_MANY_FAILURES", text)
                }
                _ => unauthorized(&text),
            })
        }
    }
}

fn unauthorized(detail: &str) -> Problem {
    Problem::new(StatusCode::UNAUTHORIZED, "NOAUTH", detail)
}

/// The credentials in an `Authorization` header.
enum Credentials {
    /// The user name, if there is one, and the password.
    Password(Option<Vec<u8>>, Vec<u8>),
    /// A password that identifies its user.
    Token(Vec<u8>),
}

impl Credentials {
    /// Whether the credentials identify no user. A node without a password ignores such credentials.
    fn names_no_user(&self) -> bool {
        match self {
            Self::Password(user, _) => user.is_none(),
            Self::Token(token) => token.len() < TOKEN_BYTES_MIN,
        }
    }
}

fn parse(authorization: &str) -> Option<Credentials> {
    let (scheme, credentials) = authorization.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credentials::Token(credentials.trim().as_bytes().to_vec()));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let decoded = BASE64_STANDARD.decode(credentials.trim()).ok()?;
    let colon = decoded.iter().position(|byte| *byte == b':')?;
    let (user, password) = (&decoded[..colon], &decoded[colon + 1..]);
    Some(Credentials::Password((!user.is_empty()).then(|| user.to_vec()), password.to_vec()))
}
