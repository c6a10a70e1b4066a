//! Fuzzes a node's HTTP API.

use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode, header};
use hypercache_admin::api::routes;
use hypercache_node as node;
use serde_json::Value;
use tower::ServiceExt;

use crate::source::Source;
use crate::{commands, engine};

/// The time limit per request. It allows for a debug build on a busy machine.
const TIME_MAX: Duration = Duration::from_secs(20);
/// The maximum number of requests per input.
const REQUESTS_MAX: usize = 60;
const METHODS: [&str; 6] = ["GET", "POST", "PUT", "DELETE", "PATCH", "HEAD"];
const NAMES: [&str; 12] =
    ["default", "second", "0", "1", "list", "set", "zset", "hash", "string", "a%00%ff", "..", "%F0%9F%A6%80"];
const QUERIES: [&str; 10] = [
    "",
    "?store=second",
    "?store=",
    "?limit=0",
    "?limit=1000&count=5",
    "?ttl=1",
    "?cursor=99999999999999999999",
    "?start=-1&stop=3",
    "?count=-1",
    "?%zz=%&&=",
];
/// Field names that appear in request bodies.
const MEMBERS: [&str; 16] = [
    "value",
    "value_base64",
    "ttl_hours",
    "ttl",
    "items",
    "field",
    "member",
    "score",
    "keys",
    "key",
    "by",
    "side",
    "name",
    "max_memory",
    "eviction",
    "elements",
];

/// Sends the requests generated from `data`. Each must finish in time, must not return 500, and must return valid JSON
/// if its content type says so.
pub fn run(data: &[u8]) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("the runtime starts");
    engine::TELEMETRY.scope(|| {
        let router =
            node::router(engine::config(), engine::TELEMETRY.clone()).expect("a thread can be started");
        let mut source = Source::new(data);
        for _ in 0..REQUESTS_MAX {
            if source.is_empty() {
                break;
            }
            runtime.block_on(one(&router, &mut source));
        }
    });
}

async fn one(router: &Router, source: &mut Source<'_>) {
    let all = routes::all();
    let (path, methods, _) = &all[source.below(all.len())];
    let filled: Vec<String> = path
        .split('/')
        .map(|part| if part.starts_with('{') { source.pick(&NAMES).to_owned() } else { part.to_owned() })
        .collect();
    let method = if source.once_in(8) { source.pick(&METHODS) } else { source.pick(methods) };
    let uri = format!("{}{}", filled.join("/"), source.pick(&QUERIES));
    let body = if *path == "/api/command" && !source.once_in(8) { command(source) } else { body(source) };
    let summary = format!("{method} {uri} {}", String::from_utf8_lossy(&body));
    let kind = if source.once_in(12) { "text/plain" } else { "application/json" };
    let request = Request::builder().method(method).uri(&uri).header(header::CONTENT_TYPE, kind);
    // Some generated paths are not valid URIs.
    let Ok(request) = request.body(Body::from(body)) else { return };
    let pending = tokio::time::timeout(TIME_MAX, async {
        let response = router.clone().oneshot(request).await.unwrap_or_else(|never| match never {});
        let (parts, body) = response.into_parts();
        (parts, to_bytes(body, 64 << 20).await.expect("the body is complete"))
    });
    let (parts, body) = pending.await.unwrap_or_else(|_| panic!("timed out: {summary}"));
    assert_ne!(
        parts.status,
        StatusCode::INTERNAL_SERVER_ERROR,
        "{summary}: {}",
        String::from_utf8_lossy(&body)
    );
    let kind =
        parts.headers.get(header::CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    if kind.ends_with("json") && method != "HEAD" {
        assert!(
            serde_json::from_slice::<Value>(&body).is_ok(),
            "{summary}: {}",
            String::from_utf8_lossy(&body)
        );
    }
}

/// Generates a command as a JSON array. `CLIENT PAUSE` is replaced, because it would block later requests.
fn command(source: &mut Source<'_>) -> Vec<u8> {
    let parts = commands::command(source);
    let texts: Vec<String> = parts.iter().map(|part| String::from_utf8_lossy(part).into_owned()).collect();
    if texts.iter().any(|text| text.eq_ignore_ascii_case("pause")) {
        return b"[\"PING\"]".to_vec();
    }
    serde_json::to_vec(&texts).expect("texts are JSON")
}

/// Generates arbitrary JSON, which is sometimes malformed.
fn body(source: &mut Source<'_>) -> Vec<u8> {
    let mut text = Vec::new();
    value(source, &mut text, 0);
    if source.once_in(10) {
        text.truncate(source.below(text.len().clamp(1, 256)));
    }
    if source.once_in(40) {
        text = b"[".repeat(50_000);
    }
    text
}

fn value(source: &mut Source<'_>, text: &mut Vec<u8>, depth: usize) {
    let choices = if depth > 4 { 6 } else { 9 };
    match source.below(choices) {
        0 => text.extend_from_slice(b"null"),
        1 => text.extend_from_slice(source.pick(&["true", "false"]).as_bytes()),
        2 => text.extend_from_slice(
            source.pick(&["0", "-1", "1.5", "1e999", "18446744073709551616", "3"]).as_bytes(),
        ),
        3 | 4 => {
            let word = source.pick(&["a", "", "1h", "lru", "left", "\u{1f980}", "bm90IGJhc2U2NA=", "100"]);
            text.extend_from_slice(format!("{word:?}").as_bytes());
        }
        5 => text.extend_from_slice(source.bytes(4)),
        6 => {
            text.push(b'[');
            for index in 0..source.below(4) {
                text.extend_from_slice(if index > 0 { b"," } else { b"" });
                value(source, text, depth + 1);
            }
            text.push(b']');
        }
        _ => {
            text.push(b'{');
            for index in 0..source.below(5) {
                text.extend_from_slice(if index > 0 { b"," } else { b"" });
                text.extend_from_slice(format!("{:?}:", source.pick(&MEMBERS)).as_bytes());
                value(source, text, depth + 1);
            }
            text.push(b'}');
        }
    }
}
