//! The reports of the crate `diagnosis`: stores, prefixes, clients, queues, findings and history.

use std::num::NonZeroUsize;

use axum::Json;
use hypercache_diagnosis::recording::{charts, timeline};
use hypercache_diagnosis::{Report, clients, comparison, findings, prefixes, queues, stores};
use hypercache_diagnosis_reports::clients::Clients;
use hypercache_diagnosis_reports::comparison::Comparison;
use hypercache_diagnosis_reports::coverage::Coverage;
use hypercache_diagnosis_reports::findings::Diagnosis;
use hypercache_diagnosis_reports::history::History;
use hypercache_diagnosis_reports::prefixes::Prefixes;
use hypercache_diagnosis_reports::queues::Queues;
use hypercache_diagnosis_reports::stores::Usage;
use hypercache_diagnosis_reports::timeline::Timeline;
use hypercache_server_http::context::{Context, RequestContext};
use hypercache_server_http::openapi::schema::Schema;
use hypercache_server_http::problem::Problem;
use hypercache_server_http::survey;
use hypercache_server_http::survey::Covered;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use utoipa::IntoParams;

/// The query string of `/api/usage`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct UsageQuery {
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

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

/// The query string of `/api/queues`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct QueuesQuery {
    /// The store's name or database number. All stores that the user may see if omitted.
    store: Option<String>,
    /// The maximum number of rows. All if omitted.
    #[param(value_type = Option<usize>, minimum = 1)]
    count: Option<NonZeroUsize>,
    /// The only node to ask. All nodes if omitted.
    node: Option<String>,
}

/// The query string of `/api/diagnose`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct DiagnoseQuery {
    /// The start of a period: a duration ago, an RFC 3339 time or a Unix time.
    since: Option<String>,
    /// Its end, in the same forms. Now if omitted.
    until: Option<String>,
    /// The name of the only node to ask.
    node: Option<String>,
}

/// The query string of `/api/history`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct HistoryQuery {
    /// The start: a duration ago, an RFC 3339 time or a Unix time. `1h` if omitted.
    since: Option<String>,
    /// The end, in the same forms. Now if omitted.
    until: Option<String>,
    /// The maximum number of points in a series: 300 if omitted, and at most 1000.
    #[param(minimum = 1)]
    points: Option<usize>,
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

/// Returns each store's budget, use, traffic and busiest user (`STORE LIST TEXT`).
#[utoipa::path(get, path = "/api/usage")]
pub async fn usage(context: Context<UsageQuery>) -> Result<Json<Covered<Usage>>, Problem> {
    let UsageQuery { node } = context.query()?;
    context.permit("STORE LIST")?;
    report(&context, stores::Request {}, node).await.map(Json)
}

/// Returns statistics by key pattern (`PREFIXES`).
#[utoipa::path(get, path = "/api/prefixes")]
pub async fn prefixes(context: Context<PrefixesQuery>) -> Result<Json<Covered<Prefixes>>, Problem> {
    let PrefixesQuery { store, by, count, node } = context.query()?;
    context.permit("PREFIXES")?;
    let mut request = prefixes::Request::default();
    request.sort_by(by.as_deref().unwrap_or("memory")).map_err(wrong_by)?;
    request.count = count.map(NonZeroUsize::get);
    request.store = context.permit_store("PREFIXES", store.as_deref())?;
    report(&context, request, node).await.map(Json)
}

/// Returns costs by client, the highest recent CPU time first (`CLIENT COSTS`).
#[utoipa::path(get, path = "/api/clients")]
pub async fn clients(context: Context<ClientsQuery>) -> Result<Json<Covered<Clients>>, Problem> {
    let ClientsQuery { by, count, node } = context.query()?;
    context.permit("CLIENT COSTS")?;
    let mut request = clients::Request::default();
    request.group_by(by.as_deref().unwrap_or("client")).map_err(wrong_by)?;
    request.count = count.map(NonZeroUsize::get);
    report(&context, request, node).await.map(Json)
}

/// Returns the job queues and streams, the largest backlog first (`QUEUES`).
#[utoipa::path(get, path = "/api/queues")]
pub async fn queues(context: Context<QueuesQuery>) -> Result<Json<Covered<Queues>>, Problem> {
    let QueuesQuery { store, count, node } = context.query()?;
    context.permit("QUEUES")?;
    let store = context.permit_store("QUEUES", store.as_deref())?;
    report(&context, queues::Request { store, count: count.map(NonZeroUsize::get) }, node).await.map(Json)
}

#[derive(Serialize)]
#[serde(untagged)]
pub enum Findings {
    Current(Covered<Diagnosis>),
    Past(Covered<Timeline>),
}

impl Schema for Findings {
    fn named() -> (String, Value) {
        let (name, current) = Covered::<Diagnosis>::named();
        (name, json!({ "oneOf": [current, Covered::<Timeline>::named().1] }))
    }
}

/// Lists current problems, the worst first, by default on all nodes (`DIAGNOSE`).
///
/// With `since`, it returns the findings and changes of a period instead.
#[utoipa::path(get, path = "/api/diagnose")]
pub async fn diagnose(context: Context<DiagnoseQuery>) -> Result<Json<Findings>, Problem> {
    let DiagnoseQuery { since, until, node } = context.query()?;
    context.permit("DIAGNOSE")?;
    if let Some(refusal) = context.state.authenticator.catch_up.refusal() {
        let is_bare = since.is_none() && until.is_none() && node.is_none();
        let findings = context.state.diagnosis.cluster_findings(&context.viewer()).filter(|_| is_bare);
        let report = findings.ok_or_else(|| Problem::unavailable(refusal.prefix, refusal.text))?;
        let coverage =
            Coverage { nodes: Some(vec![context.state.node.clone()]), missing_nodes: Some(Vec::new()) };
        return Ok(Json(Findings::Current(Covered { report, coverage })));
    }
    Ok(Json(
        match timeline::Request::new(since.as_deref(), until.as_deref()).map_err(Problem::bad_request)? {
            Some(request) => Findings::Past(report(&context, request, node).await?),
            None => Findings::Current(report(&context, findings::Request {}, node).await?),
        },
    ))
}

/// Returns the totals that differ between a period and a baseline, and what explains each (`DIAGNOSE COMPARE`).
#[utoipa::path(get, path = "/api/diagnose/compare")]
pub async fn compare(context: Context<CompareQuery>) -> Result<Json<Covered<Comparison>>, Problem> {
    let CompareQuery { since, until, baseline, baseline_until, node } = context.query()?;
    context.permit("DIAGNOSE")?;
    let request = comparison::Request::new(
        [since.as_deref(), until.as_deref()],
        [baseline.as_deref(), baseline_until.as_deref()],
    );
    report(&context, request.map_err(Problem::bad_request)?, node).await.map(Json)
}

/// Returns the time series of a period, summed over the nodes. It needs the permission for `DIAGNOSE`.
#[utoipa::path(get, path = "/api/history")]
pub async fn history(context: Context<HistoryQuery>) -> Result<Json<Covered<History>>, Problem> {
    let HistoryQuery { since, until, points, node } = context.query()?;
    context.permit("DIAGNOSE")?;
    let request =
        charts::Request::new(since.as_deref().unwrap_or("1h"), until.as_deref(), points.unwrap_or(300));
    report(&context, request.map_err(Problem::bad_request)?, node).await.map(Json)
}

fn wrong_by(reason: &str) -> Problem {
    Problem::bad_request(format!("by {reason}"))
}

pub(super) async fn report<R: Report>(
    context: &RequestContext,
    request: R,
    node: Option<String>,
) -> Result<Covered<R::Merged>, Problem> {
    let state = &context.state;
    let viewer = context.viewer();
    let parts = survey::ask(state, (request.clone(), &state.diagnosis), node.as_deref()).await?;
    Ok(survey::covered(request.report(&parts, &viewer), state, &parts))
}
