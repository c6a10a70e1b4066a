//! Routes for keys of any type: `/api/stores/{store}/keys`.

use axum::Json;
use axum::http::StatusCode;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::body::JsonBody;
use crate::context::{Context, NoQuery};
use crate::item::{KeyName, KeyResult, bytes, keyed};
use crate::page::ScanQuery;
use crate::problem::Problem;
use crate::ttl::Ttl;
use crate::{item, page};

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct KeysQuery {
    /// The `cursor` of the previous page. Omit it for the first page.
    cursor: Option<String>,
    /// Roughly how many items to scan, from 1 to 1000. The default is 100. A page may have more or fewer.
    count: Option<usize>,
    /// Only names that match this glob pattern.
    r#match: Option<String>,
    /// Only keys of this type, such as `string`, `hash`, `list`, `set` or `zset`.
    r#type: Option<String>,
}

#[derive(Serialize, ToSchema)]
pub struct KeyPage {
    store: String,
    items: Vec<KeyName>,
    /// The cursor for the next page; null on the last page.
    cursor: Option<String>,
}

/// Returns a page of keys.
#[utoipa::path(get, path = "/api/stores/{store}/keys")]
pub async fn list(context: Context<KeysQuery>) -> Result<Json<KeyPage>, Problem> {
    let query = context.query()?;
    if let Some(index) = context.unused_database() {
        context.permit(&format!("SELECT {index}"))?;
        return Ok(Json(KeyPage { store: format!("db{index}"), items: Vec::new(), cursor: None }));
    }
    let store = context.store(None)?;
    let scan = ScanQuery { cursor: query.cursor, count: query.count, r#match: query.r#match };
    let of_type = query.r#type.as_ref().map(|name| [b"TYPE", name.as_bytes()]);
    let of_type = of_type.as_ref().map_or(&[][..], |parts| &parts[..]);
    let (found, cursor) = page::scan(&mut context.runner(store), &[b"SCAN"], &scan, of_type).await?;
    Ok(Json(KeyPage { store: store.name(), items: item::each(&found, KeyName::new)?, cursor }))
}

#[derive(Serialize, ToSchema)]
pub struct Key {
    r#type: String,
    /// The remaining TTL; null if the key does not expire.
    ttl_seconds: Option<f64>,
}

/// Returns a key's type and TTL.
#[utoipa::path(get, path = "/api/stores/{store}/keys/{key}")]
pub async fn get(context: Context) -> KeyResult<Key> {
    let (key, NoQuery {}, store) = (context.key()?, context.query()?, context.store(None)?);
    let mut runner = context.runner(store);
    let kind = runner.run([b"TYPE", &key[..]]).await?;
    let kind = String::from_utf8_lossy(bytes(&kind).unwrap_or_default()).into_owned();
    match item::integer(&runner.run([b"PTTL", &key[..]]).await?)? {
        -2 => Err(Problem::no_such_key()),
        millis => {
            let ttl_seconds = (millis >= 0).then_some(millis as f64 / 1000.0);
            Ok(keyed(&key, store, Key { r#type: kind, ttl_seconds }))
        }
    }
}

/// Deletes a key of any type.
#[utoipa::path(delete, path = "/api/stores/{store}/keys/{key}")]
pub async fn delete(context: Context) -> Result<StatusCode, Problem> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    match context.runner(context.store(None)?).run([b"DEL", &key[..]]).await? {
        Frame::Integer(1..) => Ok(StatusCode::NO_CONTENT),
        _ => Err(Problem::no_such_key()),
    }
}

#[derive(Serialize, ToSchema)]
pub struct KeyTtl {
    ttl_seconds: f64,
}

/// Sets a key's TTL.
#[utoipa::path(put, path = "/api/stores/{store}/keys/{key}/ttl")]
pub async fn put_ttl(context: Context, body: JsonBody<Ttl>) -> KeyResult<KeyTtl> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    let ttl = body.parse().await?;
    let detail = "specify one of ttl, ttl_seconds and ttl_hours";
    let millis = ttl.millis()?.ok_or_else(|| Problem::bad_request(detail))?;
    let store = context.store(None)?;
    match context.runner(store).run([b"PEXPIRE", &key[..], millis.to_string().as_bytes()]).await? {
        Frame::Integer(1) => Ok(keyed(&key, store, KeyTtl { ttl_seconds: millis as f64 / 1000.0 })),
        _ => Err(Problem::no_such_key()),
    }
}

/// Removes a key's TTL.
#[utoipa::path(delete, path = "/api/stores/{store}/keys/{key}/ttl")]
pub async fn delete_ttl(context: Context) -> Result<StatusCode, Problem> {
    let (key, NoQuery {}) = (context.key()?, context.query()?);
    let mut runner = context.runner(context.store(None)?);
    if runner.run([b"PERSIST", &key[..]]).await? == Frame::Integer(1) {
        return Ok(StatusCode::NO_CONTENT);
    }
    match runner.run([b"EXISTS", &key[..]]).await? {
        Frame::Integer(1) => Ok(StatusCode::NO_CONTENT),
        _ => Err(Problem::no_such_key()),
    }
}
