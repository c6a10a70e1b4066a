//! `/api/bulk`: background jobs that delete keys or set their TTL by pattern.

use std::sync::Arc;

use axum::Json;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hypercache_resp::OwnedArgs;
use hypercache_server_http::body::JsonBody;
use hypercache_server_http::context::{Context, NoQuery, RequestContext};
use hypercache_server_http::problem::Problem;
use hypercache_server_http::survey::Covered;
use hypercache_server_http::{item, survey};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::bulk_jobs::status::Lookup;
use crate::bulk_jobs::{Job, status};

const BODY_BYTES_MAX: usize = 16 * 1024;

/// The arguments of `BULK DELETE` or `BULK EXPIRE`.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewBulkJob {
    /// The store's name or database number. The user's starting store if omitted.
    store: Option<String>,
    #[schema(pattern = "^(delete|expire)$")]
    action: String,
    /// A glob pattern. Either this or `match_base64` is required.
    #[serde(rename = "match")]
    pattern: Option<String>,
    match_base64: Option<String>,
    /// The TTL. Required for `expire`.
    #[schema(minimum = 1)]
    seconds: Option<i64>,
    /// For `expire`: match only keys without a TTL.
    nx: Option<bool>,
    /// Only count the keys.
    dry_run: Option<bool>,
    /// The most matching keys per second.
    #[schema(minimum = 1)]
    rate: Option<i64>,
}

impl NewBulkJob {
    fn command(self) -> Result<OwnedArgs, Problem> {
        let nx = self.nx == Some(true);
        let mut args = match (self.action.as_str(), self.seconds) {
            ("delete", None) if !nx => OwnedArgs::new(["BULK", "DELETE"]),
            ("delete", _) => {
                return Err(Problem::bad_request("seconds and nx apply only to the action expire"));
            }
            ("expire", Some(seconds)) => OwnedArgs::new(["BULK", "EXPIRE", &seconds.to_string()]),
            ("expire", None) => return Err(Problem::bad_request("the action expire requires seconds")),
            _ => return Err(Problem::bad_request("action must be delete or expire")),
        };
        let pattern = match (self.pattern, self.match_base64) {
            (Some(text), None) => text.into_bytes(),
            (None, Some(base64)) => item::decoded("match_base64", &base64)?,
            _ => return Err(Problem::bad_request("specify exactly one of match and match_base64")),
        };
        args.push(b"MATCH");
        args.push(&pattern);
        if nx {
            args.push(b"NX");
        }
        if self.dry_run == Some(true) {
            args.push(b"DRYRUN");
        }
        if let Some(rate) = self.rate {
            args.push(b"RATE");
            args.push(rate.to_string().as_bytes());
        }
        Ok(args)
    }
}

/// A job's request, state and progress. Times are Unix milliseconds.
#[derive(Debug, Serialize, ToSchema)]
pub struct BulkJob {
    id: String,
    /// `done` means that every key that matched throughout the job was changed.
    #[schema(pattern = "^(running|done|cancelled|failed)$")]
    state: &'static str,
    store: String,
    #[schema(pattern = "^(delete|expire)$")]
    action: &'static str,
    /// The pattern, with U+FFFD for bytes that are not UTF-8.
    #[serde(rename = "match")]
    pattern: String,
    /// The exact pattern, if it is not UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    match_base64: Option<String>,
    /// For a job of `FT.DROPINDEX`: it deletes only the documents of this search index.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    index: Option<String>,
    seconds: Option<u64>,
    nx: bool,
    dry_run: bool,
    /// The most matching keys per second.
    rate: Option<u64>,
    /// Null for a user who may not count the store's keys.
    scanned: Option<u64>,
    /// The number of keys to scan; an estimate until the job is done. Null like `scanned`.
    total: Option<u64>,
    matched: u64,
    changed: u64,
    /// The memory of the matching keys, without their replicas.
    matched_bytes: u64,
    started: u64,
    ended: Option<u64>,
    user: String,
    /// The node that runs the job.
    node: String,
    /// Why a running job makes no progress.
    waiting: Option<String>,
    /// Why it failed.
    error: Option<String>,
}

impl From<Job> for BulkJob {
    fn from(job: Job) -> Self {
        let ((scanned, total), request) = (job.totals(), job.request);
        Self {
            id: job.id,
            state: job.state.word(),
            store: job.store,
            action: request.action.word(),
            pattern: String::from_utf8_lossy(&request.pattern).into_owned(),
            match_base64: str::from_utf8(&request.pattern)
                .is_err()
                .then(|| BASE64_STANDARD.encode(&request.pattern)),
            index: request.documents.map(|documents| documents.index),
            seconds: request.action.seconds(),
            nx: request.action.is_nx(),
            dry_run: request.dry_run,
            rate: request.rate,
            scanned,
            total,
            matched: job.progress.matched,
            changed: job.progress.changed,
            matched_bytes: job.progress.matched_bytes,
            started: job.started,
            ended: job.ended,
            user: job.user,
            node: job.node,
            waiting: job.waiting,
            error: job.error,
        }
    }
}

#[derive(Debug, Serialize, ToSchema)]
pub struct BulkJobs {
    /// The newest first.
    jobs: Vec<BulkJob>,
}

/// Starts a job (`BULK DELETE` or `BULK EXPIRE`).
#[utoipa::path(
    post,
    path = "/api/bulk",
    responses(
        (status = 202, description = "The job has started.", headers(("Location" = String))),
        (status = 404, description = "The store does not exist."),
        (status = 503, description = "The store does not accept writes, or the node runs too many jobs."),
    )
)]
pub async fn start(
    context: Context,
    mut body: JsonBody<NewBulkJob>,
) -> Result<(StatusCode, [(HeaderName, HeaderValue); 1], Json<BulkJob>), Problem> {
    let NoQuery {} = context.query()?;
    body.limit = body.limit.min(BODY_BYTES_MAX);
    let request = body.parse().await?;
    let store = context.store(request.store.as_deref())?;
    let command = request.command()?;
    let reply = context.runner(store).run(command.view().iter().collect::<Vec<_>>()).await?;
    let lookup = Lookup::one(context.caller.user.as_ref(), item::bytes(&reply).ok_or_else(item::unexpected)?);
    let job = lookup.local_job(&jobs(&context)).ok_or_else(item::unexpected)?;
    let location = HeaderValue::from_str(&format!("/api/bulk/{}", job.id)).map_err(|_| item::unexpected())?;
    Ok((StatusCode::ACCEPTED, [(header::LOCATION, location)], Json(job.into())))
}

/// Lists the running and recent jobs of all nodes (`BULK LIST`).
#[utoipa::path(get, path = "/api/bulk")]
pub async fn list(context: Context) -> Result<Json<Covered<BulkJobs>>, Problem> {
    let (NoQuery {}, state) = (context.query()?, &context.state);
    context.permit("BULK LIST")?;
    let survey =
        survey::ask(state, (Lookup::all(context.caller.user.as_ref()), &jobs(&context)), None).await?;
    let jobs = status::merge(&survey).into_iter().map(BulkJob::from).collect();
    Ok(Json(survey::covered(BulkJobs { jobs }, state, &survey)))
}

/// Returns a job's state and progress (`BULK STATUS`).
#[utoipa::path(
    get,
    path = "/api/bulk/{id}",
    responses((status = 404, description = "No node knows the job. It may have been interrupted."))
)]
pub async fn get(context: Context) -> Result<Json<BulkJob>, Problem> {
    let NoQuery {} = context.query()?;
    context.permit("BULK STATUS")?;
    one(&context, Lookup::one(context.caller.user.as_ref(), &context.item_name())).await
}

/// Stops a job and returns its state (`BULK CANCEL`). Changes are not undone.
#[utoipa::path(
    delete,
    path = "/api/bulk/{id}",
    responses(
        (status = 404, description = "No node knows the job. It may have been interrupted."),
        (status = 503, description = "The node that runs the job does not respond."),
    )
)]
pub async fn cancel(context: Context) -> Result<Json<BulkJob>, Problem> {
    let NoQuery {} = context.query()?;
    context.permit("BULK CANCEL")?;
    one(&context, Lookup::cancel(context.caller.user.as_ref(), &context.item_name())).await
}

fn jobs(context: &RequestContext) -> Arc<crate::bulk_jobs::BulkJobs> {
    Arc::clone(&context.state.bulk_jobs).downcast().expect("the node passes its jobs to the HTTP server")
}

async fn one(context: &RequestContext, lookup: Lookup) -> Result<Json<BulkJob>, Problem> {
    let survey = survey::ask(&context.state, (lookup.clone(), &jobs(context)), None).await?;
    Ok(Json(lookup.job(&survey)?.into()))
}
