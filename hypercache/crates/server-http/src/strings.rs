//! Strings: `/api/stores/{store}/strings/{key}`, and `/api/cache/{key}` for the default store or the one in the query.

use std::marker::PhantomData;
use std::time::Duration;

use axum::Json;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use hypercache_resp::OwnedArgs;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::body::JsonBody;
use crate::context::{Context, StoreQuery};
use crate::envelope;
use crate::envelope::Envelope;
use crate::item::{KeyResult, Keyed, ValueItem, keyed};
use crate::openapi::errors::{ConditionFailed, WrongType};
use crate::problem::Problem;
use crate::ttl::Ttl;

/// The header with the key's remaining TTL in seconds, for responses whose body is the raw value.
const TTL_HEADER: &str = "x-hypercache-ttl-seconds";

#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct PutQuery {
    /// The store's name or database number. The user's starting store if omitted.
    store: Option<String>,
    /// Write only if the key does not exist.
    nx: bool,
    /// Write only if the key exists.
    xx: bool,
    /// The TTL as a duration, such as `90s` or `1h`. Set at most one TTL.
    ttl: Option<String>,
    /// The TTL in seconds.
    ttl_seconds: Option<f64>,
    /// The TTL in hours.
    ttl_hours: Option<f64>,
}

#[derive(Serialize, ToSchema)]
pub struct Written {
    bytes: usize,
    /// The remaining TTL; null if the key does not expire.
    ttl_seconds: Option<f64>,
}

/// Sets a key.
///
/// A body declared as JSON must be a `Put` object. An untyped or form-encoded body (`curl -d`) is read as one if it has
/// `value` and otherwise only TTL members; a string value is then always stored without quotes. Any other body is
/// stored unchanged.
#[utoipa::path(
    put,
    path = "/api/stores/{store}/strings/{key}",
    request_body(content(("*/*"))),
    responses(ConditionFailed)
)]
pub async fn put(context: Context<PutQuery>, mut body: JsonBody<Envelope>) -> KeyResult<Written> {
    let (key, query) = (context.key()?, context.query()?);
    let bytes = body.bytes().await?;
    let from_query =
        Ttl { ttl_hours: query.ttl_hours, ttl_seconds: query.ttl_seconds, ttl: query.ttl.clone() };
    let from_query = from_query.millis()?;
    let (value, from_body) = envelope::open(&body.headers, &bytes)?;
    if from_query.is_some() && from_body.is_some() {
        return Err(Problem::bad_request("the TTL is set twice, in the query and in the body"));
    }
    let millis = from_query.or(from_body);
    let store = context.store(query.store.as_deref())?;
    if context.runner(store).run_owned(set(&key, &value, millis, (query.nx, query.xx))).await? == Frame::Null
    {
        let detail = if query.nx { "the key already exists" } else { "the key does not exist" };
        return Err(Problem::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION_FAILED", detail));
    }
    let ttl = millis.map(Duration::from_millis).or(store.default_ttl());
    Ok(keyed(&key, store, Written { bytes: value.len(), ttl_seconds: ttl.map(|ttl| ttl.as_secs_f64()) }))
}

/// A `SET`, whose reply is null if its condition is not met.
pub fn set(key: &[u8], value: &[u8], millis: Option<u64>, (nx, xx): (bool, bool)) -> OwnedArgs {
    let millis = millis.map(|millis| millis.to_string());
    let mut parts: Vec<&[u8]> = vec![b"SET", key, value];
    if let Some(millis) = &millis {
        parts.extend([b"PX", millis.as_bytes()]);
    }
    parts.extend(nx.then_some(&b"NX"[..]));
    parts.extend(xx.then_some(&b"XX"[..]));
    OwnedArgs::new(parts)
}

/// The value and the remaining TTL in seconds from a reply to `GETPTTL`, or none if the key does not exist. With one
/// command, the read counts as one lookup.
pub fn value_and_ttl(reply: Frame) -> Result<Option<(Bytes, Option<f64>)>, Problem> {
    let Frame::Array(parts) = reply else {
        return Err(Problem::internal("GETPTTL did not return an array"));
    };
    let Ok([Frame::Bulk(bytes), Frame::Integer(millis)]) = <[Frame; 2]>::try_from(parts) else {
        return Ok(None);
    };
    Ok(Some((bytes, (millis >= 0).then(|| millis as f64 / 1000.0))))
}

#[derive(Serialize, ToSchema)]
#[schema(as = Value)]
pub struct StringValue {
    /// The remaining TTL; null if the key does not expire.
    ttl_seconds: Option<f64>,
    #[serde(flatten)]
    value: ValueItem,
}

/// Returns the value of a key.
#[utoipa::path(
    method(get, head),
    path = "/api/stores/{store}/strings/{key}",
    responses(WrongType, (status = 200, headers(
        ("x-hypercache-ttl-seconds" = f64, description = "The remaining TTL, if the key expires.")
    )))
)]
pub async fn get(
    context: Context<StoreQuery>,
    headers: HeaderMap,
) -> Result<ValueResponse<Keyed<StringValue>>, Problem> {
    let (key, query) = (context.key()?, context.query()?);
    let store = context.store(query.store.as_deref())?;
    let mut runner = context.runner(store);
    runner.require_named("GET")?;
    let Some((bytes, ttl_seconds)) = value_and_ttl(runner.run([b"GETPTTL", &key[..]]).await?)? else {
        return Err(Problem::no_such_key());
    };
    drop(runner);
    let mut response =
        ValueResponse::new(&bytes, &headers, |value| keyed(&key, store, StringValue { ttl_seconds, value }));
    if let Some(seconds) = ttl_seconds.and_then(|seconds| HeaderValue::from_str(&seconds.to_string()).ok()) {
        response.0.headers_mut().insert(TTL_HEADER, seconds);
    }
    Ok(response)
}

/// Deletes a key.
#[utoipa::path(delete, path = "/api/stores/{store}/strings/{key}")]
pub async fn delete(context: Context<StoreQuery>) -> Result<StatusCode, Problem> {
    let (key, query) = (context.key()?, context.query()?);
    let store = context.store(query.store.as_deref())?;
    match context.runner(store).run([b"DEL", &key[..]]).await? {
        Frame::Integer(1..) => Ok(StatusCode::NO_CONTENT),
        _ => Err(Problem::no_such_key()),
    }
}

/// A raw value if the client prefers that, and otherwise a `T` as JSON.
pub struct ValueResponse<T>(Response, PhantomData<T>);

impl<T> ValueResponse<T> {
    pub const RAW_TYPES: [&'static str; 2] = ["application/octet-stream", "text/plain"];
}

impl<T: Serialize> ValueResponse<T> {
    pub fn new(value: &Bytes, headers: &HeaderMap, json: impl FnOnce(ValueItem) -> Json<T>) -> Self {
        let accepted = headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let first = accepted.split([',', ';']).next().unwrap_or_default().trim();
        let response = match Self::RAW_TYPES.into_iter().find(|kind| first.eq_ignore_ascii_case(kind)) {
            Some(kind) => ([(header::CONTENT_TYPE, kind)], value.clone()).into_response(),
            None => json(ValueItem::new(value)).into_response(),
        };
        Self(response, PhantomData)
    }
}

impl<T> IntoResponse for ValueResponse<T> {
    fn into_response(self) -> Response {
        self.0
    }
}

#[derive(ToSchema)]
pub struct BareValue {
    pub value: serde_json::Value,
}

/// The value in the body of a `PUT` to a hash field, which takes no TTL.
pub async fn bare_value(mut body: JsonBody<BareValue>) -> Result<Vec<u8>, Problem> {
    let bytes = body.bytes().await?;
    match envelope::open(&body.headers, &bytes)? {
        (value, None) => Ok(value.into_owned()),
        (_, Some(_)) => Err(Problem::bad_request(
            "this route takes no ttl; set the key's TTL with PUT /api/stores/{store}/keys/{key}/ttl",
        )),
    }
}
