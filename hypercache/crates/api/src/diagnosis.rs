//! `/api/prefixes`, `/api/clients` and `/api/diagnose`.

use std::num::NonZeroUsize;

use axum::Json;
use hypercache_diagnosis::recording::timeline;
use hypercache_diagnosis::{Report, clients, comparison, findings, prefixes};
use hypercache_http::context::{Context, RequestContext};
use hypercache_http::problem::Problem;
use hypercache_http::survey;
use hypercache_openapi::untyped::{Clients, Comparison, Diagnosis, Prefixes};
use serde::Deserialize;
use serde_json::{Value, json};
use utoipa::IntoParams;

use crate::history::DiagnoseQuery;

/// The query string of `/api/prefixes`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct PrefixesQuery {
    /// The store's name or database number. All stores that the user may see if omitted.
    store: Option<String>,
    /// The sort order: `memory` (the default), `keys`, `reads`, `writes`, `misses`, `evictions`, `bytes`, `cpu`
    /// or `saved`.
    by: Option<String>,
    /// The maximum number of rows. All if omitted.
    #[param(value_type = Option<usize>, minimum = 1)]
    count: Option<NonZeroUsize>,
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

/// The query string of `/api/clients`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct ClientsQuery {
    /// The grouping: `client` (the default), `name`, `user`, `library`, `host` or `script`.
    by: Option<String>,
    /// The maximum number of rows. All if omitted.
    #[param(value_type = Option<usize>, minimum = 1)]
    count: Option<NonZeroUsize>,
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

/// The query string of `/api/diagnose/compare`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct CompareQuery {
    /// The start of the period: a duration ago such as `10m`, an RFC 3339 time or a Unix time. `1m` if omitted.
    since: Option<String>,
    /// Its end. Now if omitted.
    until: Option<String>,
    /// The start of the baseline. If omitted, the baseline ends where the period begins.
    baseline: Option<String>,
    /// Its end. If omitted, the baseline is as long as the period, and at least a minute.
    baseline_until: Option<String>,
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

/// Returns statistics by key pattern (`PREFIXES`).
#[utoipa::path(get, path = "/api/prefixes")]
pub async fn prefixes(context: Context<PrefixesQuery>) -> Result<Json<Prefixes>, Problem> {
    let PrefixesQuery { store, by, count, node } = context.query()?;
    context.permit("PREFIXES")?;
    let mut request = prefixes::Request::default();
    request.sort_by(by.as_deref().unwrap_or("memory")).map_err(wrong_by)?;
    request.count = count.map(NonZeroUsize::get);
    request.store = context.permit_store("PREFIXES", store.as_deref())?;
    report(&context, request, node).await.map(Prefixes).map(Json)
}

/// Returns costs by client, the highest recent CPU time first (`CLIENT COSTS`).
#[utoipa::path(get, path = "/api/clients")]
pub async fn clients(context: Context<ClientsQuery>) -> Result<Json<Clients>, Problem> {
    let ClientsQuery { by, count, node } = context.query()?;
    context.permit("CLIENT COSTS")?;
    let mut request = clients::Request::default();
    request.group_by(by.as_deref().unwrap_or("client")).map_err(wrong_by)?;
    request.count = count.map(NonZeroUsize::get);
    report(&context, request, node).await.map(Clients).map(Json)
}

/// Lists current problems, the worst first, by default on all nodes (`DIAGNOSE`).
///
/// With `since`, it returns the findings and changes of a period instead.
#[utoipa::path(get, path = "/api/diagnose")]
pub async fn diagnose(context: Context<DiagnoseQuery>) -> Result<Json<Diagnosis>, Problem> {
    let DiagnoseQuery { since, until, node } = context.query()?;
    context.permit("DIAGNOSE")?;
    if let Some(refusal) = context.state.authenticator.catch_up().refusal() {
        let is_bare = since.is_none() && until.is_none() && node.is_none();
        let findings = context.state.diagnosis.cluster_findings(&context.viewer()).filter(|_| is_bare);
        let mut response = findings.ok_or_else(|| Problem::unavailable(refusal.prefix, refusal.text))?.json();
        (response["nodes"], response["missing_nodes"]) = (json!([context.state.node]), json!([]));
        return Ok(Json(Diagnosis(response)));
    }
    let response =
        match timeline::Request::new(since.as_deref(), until.as_deref()).map_err(Problem::bad_request)? {
            Some(request) => report(&context, request, node).await,
            None => report(&context, findings::Request {}, node).await,
        };
    response.map(Diagnosis).map(Json)
}

/// Returns the totals that differ between a period and a baseline, and what explains each (`DIAGNOSE COMPARE`).
#[utoipa::path(get, path = "/api/diagnose/compare")]
pub async fn compare(context: Context<CompareQuery>) -> Result<Json<Comparison>, Problem> {
    let CompareQuery { since, until, baseline, baseline_until, node } = context.query()?;
    context.permit("DIAGNOSE")?;
    let request = comparison::Request::new(
        [since.as_deref(), until.as_deref()],
        [baseline.as_deref(), baseline_until.as_deref()],
    );
    report(&context, request.map_err(Problem::bad_request)?, node).await.map(Comparison).map(Json)
}

fn wrong_by(reason: &str) -> Problem {
    Problem::bad_request(format!("by {reason}"))
}

pub(super) async fn report<R: Report>(
    context: &RequestContext,
    request: R,
    node: Option<String>,
) -> Result<Value, Problem> {
    let state = &context.state;
    let viewer = context.viewer();
    let parts = survey::ask(state, (request.clone(), &state.diagnosis), node.as_deref()).await?;
    let mut response = request.document(&parts, &viewer).json();
    survey::add_coverage(state, &mut response, &parts);
    Ok(response)
}
