//! Multi-key requests: `POST /api/cache/batch/get` and `/api/cache/batch/put`.

use axum::Json;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::body::JsonBody;
use crate::context::{Context, StoreQuery, check_name};
use crate::item::{ValueItem, check_count};
use crate::problem::Problem;
use crate::ttl::Ttl;
use crate::{strings, value};

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = BatchGet)]
pub struct GetBody {
    #[schema(max_items = 1000)]
    keys: Vec<String>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = BatchPut)]
pub struct PutBody {
    #[schema(max_items = 1000)]
    items: Vec<PutItem>,
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutItem {
    key: String,
    #[schema(value_type = Value)]
    value: Box<RawValue>,
    ttl: Option<String>,
    ttl_seconds: Option<f64>,
    ttl_hours: Option<f64>,
}

#[derive(Serialize, ToSchema)]
pub struct Found {
    key: String,
    found: bool,
    #[serde(flatten)]
    value: ValueItem,
    /// The remaining TTL; null if the key does not expire or does not exist.
    ttl_seconds: Option<f64>,
}

#[derive(Serialize, ToSchema)]
pub struct BatchFound {
    items: Vec<Found>,
    hits: usize,
    misses: usize,
}

#[derive(Serialize, ToSchema)]
pub struct Written {
    key: String,
    stored: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    error: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct BatchWritten {
    items: Vec<Written>,
    stored: usize,
    failed: usize,
}

/// Returns up to 1000 keys, in order.
///
/// The batch is not atomic: other clients can write between its reads.
#[utoipa::path(post, path = "/api/cache/batch/get")]
pub async fn get(context: Context<StoreQuery>, body: JsonBody<GetBody>) -> Result<Json<BatchFound>, Problem> {
    let query = context.query()?;
    let GetBody { keys } = body.parse().await?;
    check(keys.iter().map(String::as_str))?;
    let mut runner = context.runner(context.store(query.store.as_deref())?);
    ["GET", "GETPTTL"].into_iter().try_for_each(|command| runner.require_named(command))?;
    let read = |at: usize| OwnedArgs::new(["GETPTTL", &keys[at]]);
    let replies = runner.run_batch((0..keys.len()).map(read), |problem| problem.code != "WRONGTYPE").await;
    let items = keys.into_iter().zip(replies).map(found).collect::<Result<Vec<_>, _>>()?;
    let hits = items.iter().filter(|item| item.found).count();
    Ok(Json(BatchFound { misses: items.len() - hits, hits, items }))
}

/// As in `MGET`, a key of another type counts as not found.
fn found((key, reply): (String, Result<Frame, Problem>)) -> Result<Found, Problem> {
    let read = match reply.and_then(strings::value_and_ttl) {
        Err(problem) if problem.code == "WRONGTYPE" => None,
        read => read?,
    };
    Ok(match read {
        Some((bytes, ttl_seconds)) => Found { key, found: true, value: ValueItem::new(&bytes), ttl_seconds },
        None => Found { key, found: false, value: ValueItem::new(b"null"), ttl_seconds: None },
    })
}

/// Sets up to 1000 keys, in order.
///
/// All items are validated before the first write. The batch is not atomic: each item has its own result.
#[utoipa::path(post, path = "/api/cache/batch/put")]
pub async fn put(
    context: Context<StoreQuery>,
    body: JsonBody<PutBody>,
) -> Result<Json<BatchWritten>, Problem> {
    let query = context.query()?;
    let PutBody { items } = body.parse().await?;
    check(items.iter().map(|item| item.key.as_str()))?;
    let ttls = items
        .iter()
        .map(|item| {
            Ttl { ttl_hours: item.ttl_hours, ttl_seconds: item.ttl_seconds, ttl: item.ttl.clone() }.millis()
        })
        .collect::<Result<Vec<_>, _>>()?;
    let mut runner = context.runner(context.store(query.store.as_deref())?);
    let write = |at: usize| {
        strings::set(items[at].key.as_bytes(), &value::stored(&items[at].value), ttls[at], (false, false))
    };
    let replies = match runner.require_named("SET") {
        Ok(()) => runner.run_batch((0..items.len()).map(write), |_| false).await,
        Err(problem) => vec![Err(problem); items.len()],
    };
    let mut written = Vec::with_capacity(items.len());
    for (PutItem { key, .. }, reply) in items.into_iter().zip(replies) {
        let error = reply.err().map(|problem| format!("{} {}", problem.code, problem.detail));
        written.push(Written { key, stored: error.is_none(), error });
    }
    let failed = written.iter().filter(|item| item.error.is_some()).count();
    Ok(Json(BatchWritten { stored: written.len() - failed, failed, items: written }))
}

fn check<'a>(keys: impl ExactSizeIterator<Item = &'a str>) -> Result<(), Problem> {
    check_count(keys.len())?;
    for (number, key) in keys.enumerate() {
        check_name("key", key.as_bytes()).map_err(|problem| problem.about(&format!("item {number}")))?;
    }
    Ok(())
}
