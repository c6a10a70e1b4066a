//! Errors as problem documents (RFC 9457).

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hypercache_command::ReplyError;
use hypercache_command::error::{Cause, LOADING};
use hypercache_command_engine::observed::fault;
use hypercache_persistence::durability::Uncertain;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What went wrong with a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub status: StatusCode,
    /// The Redis error code, or one specific to HTTP. Clients match on it.
    pub code: &'static str,
    /// A description of the error and, if that helps, the remedy.
    pub detail: String,
}

#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Problem)]
pub struct Document<'a> {
    r#type: &'a str,
    title: &'a str,
    status: u16,
    pub detail: &'a str,
    instance: &'a str,
    pub code: &'a str,
    #[schema(pattern = "^[0-9a-f]{32}$")]
    trace_id: &'a str,
}

impl Problem {
    pub fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Self {
        Self { status, code, detail: detail.into() }
    }

    pub fn bad_request(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "BAD_REQUEST", detail)
    }

    pub fn conflict(code: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::CONFLICT, code, detail)
    }

    pub fn not_found(code: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, code, detail)
    }

    pub fn unavailable(code: &'static str, detail: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, code, detail)
    }

    /// Puts `subject` before the detail.
    #[must_use]
    pub fn about(self, subject: &str) -> Self {
        Self { detail: format!("{subject}: {}", self.detail), ..self }
    }

    /// An internal error. `detail` may name the operation, but never its data.
    pub fn internal(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", detail)
    }

    pub fn no_such_key() -> Self {
        Self::not_found("NO_SUCH_KEY", "the key does not exist or has expired")
    }

    pub fn stopping() -> Self {
        Self::unavailable("STOPPING", "the node is shutting down")
    }

    /// The write may be lost, because the WAL failed or the replicas did not acknowledge it.
    pub fn not_durable(reason: &Uncertain) -> Self {
        let code = match reason {
            Uncertain::Log(_) => "LOG_FAILED",
            Uncertain::Replicas => "NOT_REPLICATED",
        };
        let detail = format!("the write was not acknowledged and may be lost: {reason}");
        Self::unavailable(code, detail)
    }

    /// Renders the problem document. `instance` is the request path.
    pub fn document(&self, instance: &str, trace_id: &str) -> Response {
        let document = Document {
            r#type: "about:blank",
            title: self.status.canonical_reason().unwrap_or("Error"),
            status: self.status.as_u16(),
            detail: &self.detail,
            instance,
            code: self.code,
            trace_id,
        };
        let body = serde_json::to_vec(&document).expect("strings and a number always serialize");
        let json = HeaderValue::from_static("application/problem+json");
        let mut response = (self.status, [(header::CONTENT_TYPE, json)], body).into_response();
        if [LOADING.prefix, "BUSY"].contains(&self.code) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if self.status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("60"));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            let schemes = HeaderValue::from_static("Basic realm=\"hypercache\", Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, schemes);
        }
        response
    }
}

impl From<ReplyError> for Problem {
    fn from(error: ReplyError) -> Self {
        if error.cause() == Cause::ReplyTooLong {
            let detail = "the reply exceeds the size limit; request less data";
            return Self::new(StatusCode::UNPROCESSABLE_ENTITY, "REPLY_TOO_LONG", detail);
        }
        let status = match error.prefix {
            "WRONGTYPE" | "BUSYKEY" | "BUSYGROUP" => StatusCode::CONFLICT,
            "ERR" if error.is(Cause::Conflict) => StatusCode::CONFLICT,
            "NOFILTER" | "NOGROUP" | "NOJOB" | "NOSCRIPT" | "NOSTORE" => StatusCode::NOT_FOUND,
            "ERR" if error.cause() == Cause::NoSuchKey => StatusCode::NOT_FOUND,
            "OOM" => StatusCode::INSUFFICIENT_STORAGE,
            "NOAUTH" | "WRONGPASS" => StatusCode::UNAUTHORIZED,
            "NOPERM" => StatusCode::FORBIDDEN,
            "ERR" if fault::is_server_side(&error) => StatusCode::SERVICE_UNAVAILABLE,
            "ERR" => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.prefix, error.text.into_owned())
    }
}

/// Attaches the problem to the response. `trace::observe`, which knows the path and the trace, renders the document.
impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}
