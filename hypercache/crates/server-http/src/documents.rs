//! JSON documents, read and written by JSONPath: `/api/stores/{store}/json/{key}?path=…`.

use axum::http::StatusCode;
use hypercache_resp::frame::Frame;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::{IntoParams, ToSchema};

use crate::body::JsonBody;
use crate::context::Context;
use crate::item::{KeyResult, keyed};
use crate::openapi::errors::{ConditionFailed, WrongType};
use crate::problem::Problem;
use crate::{body, item};

/// The media type of RFC 7396.
pub const MERGE_PATCH: &str = "application/merge-patch+json";

/// A JSONPath. Legacy paths are refused, because they change the shape of replies.
#[derive(Debug, Deserialize)]
#[serde(try_from = "String")]
struct JsonPath(String);

impl Default for JsonPath {
    fn default() -> Self {
        Self("$".to_owned())
    }
}

impl TryFrom<String> for JsonPath {
    type Error = &'static str;

    fn try_from(path: String) -> Result<Self, Self::Error> {
        match path.as_bytes() {
            [b'$'] | [b'$', b'.' | b'[', ..] => Ok(Self(path)),
            _ => Err("expected a JSONPath, such as $.name"),
        }
    }
}

/// The query of `GET`, `PATCH` and `DELETE`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct PathQuery {
    /// A JSONPath. The default is the whole document.
    #[param(value_type = Option<String>)]
    path: Option<JsonPath>,
}

/// The query of `PUT`.
#[derive(Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields, default)]
pub struct PutQuery {
    /// A JSONPath. The default is the whole document.
    #[param(value_type = Option<String>)]
    path: JsonPath,
    /// Write only if the path does not exist.
    nx: bool,
    /// Write only if the path exists.
    xx: bool,
}

#[derive(Serialize, ToSchema)]
pub struct JsonDocument {
    /// The document, if the request has no path.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    #[schema(value_type = Option<Value>)]
    value: Option<Box<RawValue>>,
    /// The values that the path matches.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    #[schema(value_type = Option<Vec<Value>>)]
    matches: Option<Box<RawValue>>,
}

/// Returns a JSON document, or the matches of a path.
#[utoipa::path(get, path = "/api/stores/{store}/json/{key}", responses(WrongType))]
pub async fn get(context: Context<PathQuery>) -> KeyResult<JsonDocument> {
    let (key, PathQuery { path }, store) = (context.key()?, context.query()?, context.store(None)?);
    let expression = path.as_ref().map_or(".", |JsonPath(path)| path);
    let reply = context.runner(store).run([b"JSON.GET", &key[..], expression.as_bytes()]).await?;
    let text = item::bytes(&reply).ok_or_else(Problem::no_such_key)?;
    let content = Some(serde_json::from_slice(text).map_err(|_| item::unexpected())?);
    let (value, matches) = if path.is_some() { (None, content) } else { (content, None) };
    Ok(keyed(&key, store, JsonDocument { value, matches }))
}

/// Any JSON value.
#[derive(ToSchema)]
pub struct AnyJson(pub serde_json::Value);

/// Sets a JSON document, or every match of a path.
#[utoipa::path(put, path = "/api/stores/{store}/json/{key}", responses(WrongType, ConditionFailed))]
pub async fn put(context: Context<PutQuery>, mut body: JsonBody<AnyJson>) -> Result<StatusCode, Problem> {
    let (key, PutQuery { path: JsonPath(path), nx, xx }) = (context.key()?, context.query()?);
    let condition: Option<(&[u8], _)> = match (nx, xx) {
        (true, true) => return Err(Problem::bad_request("nx and xx cannot be combined")),
        (true, false) => Some((b"NX", "the path already exists, or its parent does not")),
        (false, true) => Some((b"XX", "the path does not exist")),
        (false, false) => None,
    };
    body::require_json(&body.headers)?;
    let value = body.bytes().await?;
    let mut command = vec![b"JSON.SET", &key[..], path.as_bytes(), &value];
    command.extend(condition.map(|(option, _)| option));
    match (context.runner(context.store(None)?).run(command).await?, condition) {
        (Frame::Null, Some((_, detail))) => {
            Err(Problem::new(StatusCode::PRECONDITION_FAILED, "PRECONDITION_FAILED", detail))
        }
        (reply, _) => applied(reply != Frame::Null),
    }
}

/// Applies a merge patch (RFC 7396) to a JSON document, or to every match of a path.
#[utoipa::path(
    patch,
    path = "/api/stores/{store}/json/{key}",
    request_body(content(("application/merge-patch+json"))),
    responses(WrongType)
)]
pub async fn patch(context: Context<PathQuery>, mut body: JsonBody<AnyJson>) -> Result<StatusCode, Problem> {
    let (key, JsonPath(path)) = (context.key()?, context.query()?.path.unwrap_or_default());
    if !body::media_type(&body.headers).eq_ignore_ascii_case(MERGE_PATCH.as_bytes()) {
        body::require_json(&body.headers)?;
    }
    let patch = body.bytes().await?;
    let command = [b"JSON.MERGE", &key[..], path.as_bytes(), &patch];
    applied(context.runner(context.store(None)?).run(command).await? != Frame::Null)
}

/// Deletes a JSON document, or every match of a path.
#[utoipa::path(delete, path = "/api/stores/{store}/json/{key}", responses(WrongType))]
pub async fn delete(context: Context<PathQuery>) -> Result<StatusCode, Problem> {
    let (key, JsonPath(path)) = (context.key()?, context.query()?.path.unwrap_or_default());
    let reply = context.runner(context.store(None)?).run([b"JSON.DEL", &key[..], path.as_bytes()]).await?;
    match item::integer(&reply)? {
        0 if path == "$" => Err(Problem::no_such_key()),
        deleted => applied(deleted > 0),
    }
}

fn applied(has_match: bool) -> Result<StatusCode, Problem> {
    if has_match {
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(Problem::not_found("NO_SUCH_PATH", "the path matches nothing"))
}
