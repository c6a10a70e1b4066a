//! The result of an export attempt (<https://opentelemetry.io/docs/specs/otlp/>, "Partial Success" and "Failures").

use std::time::Duration;

use prost::Message;

/// An `Export*ServiceResponse`. All three signals use the same field numbers.
#[derive(Clone, Message)]
pub(super) struct Response {
    #[prost(message, required, tag = "1")]
    pub(super) partial_success: PartialSuccess,
}

/// Empty after a full success. A message without rejected items is a warning.
#[derive(Clone, Message)]
pub(super) struct PartialSuccess {
    #[prost(int64, tag = "1")]
    pub(super) rejected: i64,
    #[prost(string, tag = "2")]
    pub(super) message: String,
}

/// A failed attempt.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) message: String,
    /// The minimum delay before a retry; `None` if the request must not be retried.
    pub(super) retry_after: Option<Duration>,
}

impl Failure {
    pub(super) fn permanent(message: String) -> Self {
        Self { message, retry_after: None }
    }

    pub(super) fn transient(message: String) -> Self {
        Self { message, retry_after: Some(Duration::ZERO) }
    }
}
