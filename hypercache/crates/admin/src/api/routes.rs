//! The list of all routes.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use axum::http::{HeaderMap, HeaderValue, header};
use axum::response::{IntoResponse, Response};
use axum::{Json, Router};
use hypercache_command_engine::version::VERSION;
use hypercache_server_http::routes::{Endpoint, MethodRouter, Resource};
use hypercache_server_http::{HttpState, browser, endpoints};
use serde::Serialize;
use utoipa::ToSchema;

use crate::api::console;

/// The order of a path's handlers is the order of its `Allow` header.
static ENDPOINTS: LazyLock<Vec<Endpoint>> = LazyLock::new(|| {
    let mut all = hypercache_server_http::routes::endpoints();
    all.append(&mut endpoints! {
        admin => snapshot rewrite backup statistics;
        backup => partition;
        backup::inventory => inventory;
        backup::restore => prepare;
        bulk => list start get cancel;
        cluster => get;
        console => file;
        diagnosis => usage prefixes clients queues diagnose compare history;
        events => recent;
        health => health leader live ready;
        hot_keys => get;
        members => drain join remove;
        metrics => page;
        mrc => get;
        mutes => mute unmute;
        openapi => document;
        recover => post;
        routes => index entry_point;
        rules => list set delete;
        slow_log => get;
        stats => node cache;
        stores => list create get alter delete;
    });
    all
});

/// Paths that have the same handlers as another path.
const ALIASES: [(&str, &str); 2] =
    [("/api/cache/", "/api/cache"), ("/api/cache/{key}", "/api/stores/{store}/strings/{key}")];

pub(super) static RESOURCES: LazyLock<Vec<Resource>> = LazyLock::new(|| {
    let mut paths: BTreeMap<&str, Vec<&'static Endpoint>> = BTreeMap::new();
    for endpoint in ENDPOINTS.iter() {
        let aliases = ALIASES.iter().filter(|(_, path)| *path == endpoint.path).map(|(alias, _)| *alias);
        for path in aliases.chain([endpoint.path.as_str()]) {
            paths.entry(path).or_default().push(endpoint);
        }
    }
    let resource = |(path, endpoints): (&'static str, Vec<&'static Endpoint>)| {
        let methods = endpoints.iter().flat_map(|endpoint| endpoint.methods.clone()).collect();
        Resource { path, methods, endpoints }
    };
    paths.into_iter().map(resource).collect()
});

/// Each path with its methods and its handler.
pub fn all() -> Vec<(&'static str, &'static [&'static str], MethodRouter)> {
    RESOURCES.iter().map(|resource| (resource.path, resource.methods.as_slice(), resource.router())).collect()
}

/// The router of the whole API.
pub fn router(state: Arc<HttpState>) -> Router {
    hypercache_server_http::routes::router(&RESOURCES, state)
}

/// Returns links to the main routes. Browsers get the console.
#[utoipa::path(
    get,
    path = "/",
    responses(
        (status = 200, description = "HTML if `Accept` lists it.", content(("application/json"), ("text/html"))),
        (status = 304, description = "Not modified (`If-None-Match`)."),
    )
)]
async fn index(headers: HeaderMap) -> Response {
    // Browsers list `text/html` in `Accept`; programs do not.
    let accepts_html = browser::text(&headers, header::ACCEPT).contains("text/html");
    let mut response =
        if accepts_html { console::page(&headers) } else { entry_point().await.into_response() };
    response.headers_mut().insert(header::VARY, HeaderValue::from_static("accept"));
    response
}

#[derive(Serialize, ToSchema)]
struct EntryPoint {
    name: &'static str,
    version: &'static str,
    links: BTreeMap<&'static str, &'static str>,
}

/// Returns links to the main routes.
#[utoipa::path(get, path = "/api/cache")]
async fn entry_point() -> Json<EntryPoint> {
    let links = [
        ("api", "/api/openapi.json"),
        ("bulk_jobs", "/api/bulk"),
        ("cache", "/api/cache/{key}"),
        ("cache_statistics", "/api/cache/stats"),
        ("clients", "/api/clients"),
        ("cluster", "/api/cluster"),
        ("command", "/api/command"),
        ("diagnosis", "/api/diagnose"),
        ("events", "/api/events"),
        ("filter", "/api/filter/{store}"),
        ("health", "/health"),
        ("metrics", "/metrics"),
        ("prefixes", "/api/prefixes"),
        ("queues", "/api/queues"),
        ("slow_commands", "/api/slowlog"),
        ("statistics", "/stats"),
        ("stores", "/api/stores"),
    ];
    Json(EntryPoint { name: "HyperCache", version: VERSION, links: links.into() })
}
