//! The result of an export attempt (<https://opentelemetry.io/docs/specs/otlp/>, "Partial Success" and "Failures").

use std::time::Duration;

use hypercache_base::backoff::Backoff;
use opentelemetry_sdk::error::OTelSdkError;
use prost::Message;

/// Attempts after the first.
const RETRIES: u32 = 3;
/// The pause before the first retry. It doubles each time, and is also the maximum jitter.
const PAUSE: Duration = Duration::from_millis(100);
const BACKOFF: Backoff = Backoff::new(PAUSE, Duration::MAX);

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

impl From<OTelSdkError> for Failure {
    /// The exporter has made its own retries.
    fn from(error: OTelSdkError) -> Self {
        Self::permanent(match error {
            OTelSdkError::InternalFailure(message) => message,
            other => other.to_string(),
        })
    }
}

impl Failure {
    pub(super) fn permanent(message: String) -> Self {
        Self { message, retry_after: None }
    }

    pub(super) fn transient(message: String) -> Self {
        Self { message, retry_after: Some(Duration::ZERO) }
    }

    /// The pause before the next attempt, if there should be one.
    pub(super) fn pause(&self, retries: u32) -> Option<Duration> {
        let asked = self.retry_after.filter(|_| retries < RETRIES)?;
        Some(asked.max(BACKOFF.delay(retries) + PAUSE.mul_f64(rand::random())))
    }
}

#[cfg(test)]
mod tests {
    use tonic::{Code, Status};
    use tonic_types::{ErrorDetails, StatusExt};

    use super::*;

    fn pause_after(status: &Status, retries: u32) -> Option<Duration> {
        Failure::from(status.clone()).pause(retries)
    }

    #[test]
    fn only_transient_errors_are_retried_and_no_sooner_than_asked() {
        let away = Status::unavailable("");
        assert!((PAUSE * 4..=PAUSE * 5).contains(&pause_after(&away, 2).unwrap()));
        assert_eq!(pause_after(&away, RETRIES), None);
        assert_eq!(pause_after(&Status::unauthenticated(""), 0), None);
        assert_eq!(pause_after(&Status::resource_exhausted(""), 0), None);
        let later = Some(Duration::from_secs(3));
        let throttled =
            Status::with_error_details(Code::ResourceExhausted, "", ErrorDetails::with_retry_info(later));
        assert_eq!(pause_after(&throttled, 0), later);
    }
}
