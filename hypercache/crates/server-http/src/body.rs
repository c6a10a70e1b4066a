//! Reads request bodies, with limits on size and time.

use std::convert::Infallible;
use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, StatusCode, header};
use bytes::Bytes;
use http_body_util::BodyExt;
use hypercache_base::budget::{BUDGET, Purpose};
use serde::de::DeserializeOwned;

use crate::problem::Problem;
use crate::{HttpState, browser, memory};

/// How long a client may take to send a body.
const BODY_TIME_MAX: Duration = Duration::from_secs(30);
/// No route parses values that are nested deeper than in `{"items": [{"key": …}]}`.
const PARSED_DEPTH: usize = 3;

/// The body of a request, not read yet, so that a handler can check the path and the query first.
pub struct JsonBody<T> {
    pub headers: HeaderMap,
    /// The size limit in bytes.
    pub limit: usize,
    body: Body,
    schema: PhantomData<fn() -> T>,
}

impl<T> FromRequest<Arc<HttpState>> for JsonBody<T> {
    type Rejection = Infallible;

    async fn from_request(request: Request, state: &Arc<HttpState>) -> Result<Self, Infallible> {
        let (parts, body) = request.into_parts();
        Ok(Self { headers: parts.headers, limit: state.max_body, body, schema: PhantomData })
    }
}

impl<T> JsonBody<T> {
    pub async fn parse(self) -> Result<T, Problem>
    where
        T: DeserializeOwned,
    {
        declared_json(&self.headers, self.body, self.limit).await
    }

    /// Reads the body without checking its content type.
    pub async fn bytes(&mut self) -> Result<Bytes, Problem> {
        read(std::mem::take(&mut self.body), self.limit).await
    }
}

/// Rejects compressed bodies. Nothing is decompressed, so a body cannot expand beyond the size limit.
pub fn reject_compressed(headers: &HeaderMap) -> Result<(), Problem> {
    let is_compressed =
        headers.get_all(header::CONTENT_ENCODING).iter().any(|encoding| encoding != "identity");
    if is_compressed {
        let detail = "compressed bodies are not supported; send the body without a Content-Encoding";
        return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UNSUPPORTED_MEDIA_TYPE", detail));
    }
    Ok(())
}

pub async fn read(mut body: Body, limit: usize) -> Result<Bytes, Problem> {
    let too_long = || {
        let detail = format!("the request body exceeds {limit} bytes (network.http_max_body)");
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "TOO_LARGE", detail)
    };
    // Reject an excessive `Content-Length` before the client sends the body.
    if usize::try_from(body.size_hint().lower()).is_ok_and(|declared| declared > limit) {
        return Err(too_long());
    }
    let receive = async {
        let mut bytes = Vec::new();
        loop {
            // Checked before every frame, because concurrent requests use the same memory.
            let missing = usize::try_from(body.size_hint().lower()).unwrap_or(limit);
            BUDGET.check(Purpose::Request, missing + memory::BODY_COPIES * (bytes.len() + missing))?;
            let Some(frame) = body.frame().await else { return Ok(Bytes::from(bytes)) };
            let frame = frame
                .map_err(|error| Problem::bad_request(format!("cannot read the request body: {error}")))?;
            let data = frame.into_data().unwrap_or_default();
            if bytes.len() + data.len() > limit {
                return Err(too_long());
            }
            if bytes.is_empty() && body.is_end_stream() {
                return Ok(data);
            }
            // A declared length earns its buffer once a good part of it has arrived.
            if missing <= 16 * (bytes.len() + data.len()) {
                bytes.reserve(missing);
            }
            bytes.extend_from_slice(&data);
        }
    };
    let timed_out =
        |_| Problem::new(StatusCode::REQUEST_TIMEOUT, "TIMEOUT", "timed out reading the request body");
    tokio::time::timeout(BODY_TIME_MAX, receive).await.map_err(timed_out)?
}

/// Checks the content type for a route that takes only JSON. A program may leave the body untyped, as `curl -d` does. A
/// browser must declare it as JSON: that forces a CORS preflight for cross-origin requests, and the node grants none.
pub fn require_json(headers: &HeaderMap) -> Result<(), Problem> {
    if is_json(headers) || (is_untyped(headers) && !browser::is_browser(headers)) {
        return Ok(());
    }
    let detail = "send the body as JSON, with Content-Type: application/json";
    Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UNSUPPORTED_MEDIA_TYPE", detail))
}

/// Parses the body of a route that takes only JSON.
pub async fn declared_json<T: DeserializeOwned>(
    headers: &HeaderMap,
    body: Body,
    limit: usize,
) -> Result<T, Problem> {
    require_json(headers)?;
    let bytes = read(body, limit).await?;
    let _reserved = memory::reserve_parsing(&bytes, PARSED_DEPTH)?;
    json(&bytes)
}

/// Parses JSON. An error includes the line and column.
pub fn json<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    serde_json::from_slice(bytes).map_err(|error| Problem::bad_request(format!("invalid JSON body: {error}")))
}

/// Whether the body is declared as JSON.
pub fn is_json(headers: &HeaderMap) -> bool {
    media_type(headers).eq_ignore_ascii_case(b"application/json")
}

/// Whether the client chose no content type. curl, wget and others then send the type of an HTML form.
pub fn is_untyped(headers: &HeaderMap) -> bool {
    let declared = media_type(headers);
    declared.is_empty() || declared.eq_ignore_ascii_case(b"application/x-www-form-urlencoded")
}

/// `Content-Type` without its parameters; empty if there is none.
pub fn media_type(headers: &HeaderMap) -> &[u8] {
    let declared = headers.get(header::CONTENT_TYPE).map_or(&[][..], |value| value.as_bytes());
    declared.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii()
}
