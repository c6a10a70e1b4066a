//! Keeps web pages away from a node that has no password.
//!
//! A page can reach such a node through the operator's browser in two ways: with a cross-origin request, or by DNS
//! rebinding, where the page's own host name starts to resolve to the node. Rebinding shows only in the `Host` header.
//! Programs may use any host name, so that header is checked for browsers only.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::http::header::AsHeaderName;
use axum::http::{HeaderMap, StatusCode, header};
use hypercache_security::Authenticator;
use hypercache_telemetry::Event;
use hypercache_telemetry::events::http::RequestBlocked;

use crate::problem::Problem;

/// Probes return no data, and some uptime monitors imitate a browser.
const PROBES: [&str; 3] = ["/health/leader", "/health/live", "/health/ready"];
/// The longest DNS name. Limits how much of a header is repeated in an error and in the log.
const HOST_CHARS_MAX: usize = 253;
const FETCH_SITE: &str = "sec-fetch-site";

/// Rejects a request that a foreign web page may have sent. A node with a password needs no such check: the page
/// does not know the password.
pub fn check(
    headers: &HeaderMap,
    path: &str,
    client: SocketAddr,
    authenticator: &Authenticator,
) -> Result<(), Problem> {
    if !is_browser(headers) || PROBES.contains(&path) || authenticator.required() {
        return Ok(());
    }
    let allowed = &authenticator.allowed_hosts;
    let host = host_of(text(headers, header::HOST));
    let (code, reason, detail) = if headers.contains_key(header::HOST) && !is_allowed(&host, allowed) {
        let detail = format!(
            "this node has no password, so a browser cannot reach it by the host name '{host:.HOST_CHARS_MAX$}'; \
             use localhost or an IP address, add the name to security.allowed_hosts \
             (HYPERCACHE_ALLOWED_HOSTS), or set a password"
        );
        ("HOST_NOT_ALLOWED", "host", detail)
    } else if is_cross_origin(headers, allowed) && !is_link(headers, path) {
        let detail = "this node has no password, so it rejects requests from pages of other origins; if a \
                      proxy serves this node under the page's host name, add that name to \
                      security.allowed_hosts (HYPERCACHE_ALLOWED_HOSTS)";
        ("CROSS_SITE", "cross_site", detail.to_owned())
    } else {
        return Ok(());
    };
    RequestBlocked { client, reason, message: &detail }.emit();
    Err(Problem::new(StatusCode::FORBIDDEN, code, detail))
}

/// Whether a browser sent the request.
///
/// A same-origin `GET` over plain HTTP has neither `Origin` nor `Sec-Fetch-*`, and Firefox lets the page replace
/// `User-Agent`. The page cannot remove `Accept-Language` or `Connection`, and cannot add `Sec-Fetch-Mode`. Node's
/// `fetch` sends all three, whereas a browser sends `Sec-Fetch-Mode` only together with `Sec-Fetch-Site`.
pub fn is_browser(headers: &HeaderMap) -> bool {
    let has = |name: &str| headers.contains_key(name);
    // PowerShell and monitoring services also begin with "Mozilla/".
    let agent = text(headers, header::USER_AGENT);
    let browser_agent =
        agent.starts_with("Mozilla/") && !agent.contains("PowerShell/") && !agent.contains("(compatible;");
    has("origin")
        || has(FETCH_SITE)
        || browser_agent
        || (has("accept-language") && has("connection") && !has("sec-fetch-mode"))
}

/// Whether a browser may use this name. No outside DNS server controls an IP address or `localhost`.
fn is_allowed(host: &str, allowed: &[String]) -> bool {
    let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    host.parse::<Ipv4Addr>().is_ok()
        || ipv6.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
        || host == "localhost"
        || host.ends_with(".localhost")
        || allowed.iter().any(|entry| entry == "*")
        || is_listed(host, allowed)
}

/// Whether an entry names this host, exactly or as `*.example.com`.
fn is_listed(host: &str, allowed: &[String]) -> bool {
    allowed.iter().map(|entry| host_of(entry)).any(|entry| match entry.strip_prefix('*') {
        Some(suffix) => suffix.starts_with('.') && host.ends_with(suffix),
        None => !entry.is_empty() && entry == host,
    })
}

/// Whether the requesting page has another origin. A listed origin counts as the node's own, because a reverse proxy
/// may have rewritten `Host`.
fn is_cross_origin(headers: &HeaderMap, allowed: &[String]) -> bool {
    if !headers.contains_key(header::ORIGIN) {
        return !matches!(text(headers, FETCH_SITE), "" | "none" | "same-origin");
    }
    let Some((_, authority)) = text(headers, header::ORIGIN).split_once("://") else { return true };
    text(headers, FETCH_SITE) != "same-origin"
        && !authority.eq_ignore_ascii_case(text(headers, header::HOST))
        && !is_listed(&host_of(authority), allowed)
}

/// Whether the user followed a link to the console or a status page. The linking page cannot read the result.
fn is_link(headers: &HeaderMap, path: &str) -> bool {
    text(headers, "sec-fetch-dest") == "document"
        && !headers.contains_key(header::ORIGIN)
        && !path.starts_with("/api/")
}

/// The lower-case host of `[scheme://]host[:port][/]`, without a trailing dot.
fn host_of(address: &str) -> String {
    let authority = address.split_once("://").map_or(address, |(_, rest)| rest).trim_end_matches('/');
    let host = match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => authority,
    };
    host.trim_end_matches('.').to_ascii_lowercase()
}

/// A header's value; empty if it is missing or not ASCII.
pub fn text(headers: &HeaderMap, name: impl AsHeaderName) -> &str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
