//! Classifies the result of a request.

use std::time::Instant;

use hypercache_resp::frame::Kind;

use crate::operation::Operation;

/// A longer error code is reported as `OTHER`.
const PREFIX_BYTES_MAX: usize = 32;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    Ok,
    /// The error that the request was meant to cause.
    Expected(Box<str>),
    /// An unexpected error.
    Error(Box<str>),
}

/// The result of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Response {
    pub operation: Operation,
    /// When the reply was read, or the request was abandoned.
    pub at: Instant,
    pub verdict: Verdict,
    pub hits: u32,
    pub misses: u32,
}

impl Response {
    /// Classifies a RESP reply. The error code `expected_error` counts as expected.
    #[inline(always)]
    pub fn from_reply(
        operation: Operation,
        expected_error: Option<&str>,
        kind: Kind<'_>,
        at: Instant,
    ) -> Self {
        let is_expected =
            |prefix: &[u8]| expected_error.is_some_and(|expected_error| expected_error.as_bytes() == prefix);
        let verdict = match kind {
            Kind::Error(prefix) if operation.expects_error() || is_expected(prefix) => {
                Verdict::Expected(label(prefix))
            }
            Kind::Error(prefix) => Verdict::Error(label(prefix)),
            _ if operation.expects_error() => Verdict::Error("NO_ERROR".into()),
            _ => Verdict::Ok,
        };
        let (hits, misses) = match (operation, kind) {
            (Operation::Get | Operation::Getex, Kind::Null) => (0, 1),
            (Operation::Get | Operation::Getex, Kind::Value(_)) => (1, 0),
            (Operation::Mget, Kind::Items { count, nulls, .. }) => {
                (saturating_u32(count - nulls), saturating_u32(nulls))
            }
            _ => (0, 0),
        };
        Self { operation, at, verdict, hits, misses }
    }

    pub fn from_status(operation: Operation, status: u16, at: Instant) -> Self {
        let found = matches!(status, 200..=299);
        let absent = status == 404 && matches!(operation, Operation::Get | Operation::Del);
        let verdict =
            if found || absent { Verdict::Ok } else { Verdict::Error(format!("HTTP_{status}").into()) };
        let get = operation == Operation::Get;
        Self { operation, at, verdict, hits: u32::from(get && found), misses: u32::from(get && absent) }
    }

    /// A request that got no reply.
    pub fn failed(operation: Operation, error: &'static str, at: Instant) -> Self {
        Self { operation, at, verdict: Verdict::Error(error.into()), hits: 0, misses: 0 }
    }
}

/// Converts an error code to a label. Anything that does not look like a code becomes `OTHER`.
fn label(prefix: &[u8]) -> Box<str> {
    let plain = |byte: &u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || *byte == b'_';
    match std::str::from_utf8(prefix) {
        Ok(text) if (1..=PREFIX_BYTES_MAX).contains(&text.len()) && prefix.iter().all(plain) => text.into(),
        _ => "OTHER".into(),
    }
}

fn saturating_u32(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn classify(operation: Operation, kind: Kind<'_>) -> (Verdict, u32, u32) {
        let response = Response::from_reply(operation, Some("OOM"), kind, Instant::now());
        (response.verdict, response.hits, response.misses)
    }

    #[test]
    fn replies() {
        let items = Kind::Items { count: 5, nulls: 2, push: false };
        assert_eq!(classify(Operation::Get, Kind::Value(3)), (Verdict::Ok, 1, 0));
        assert_eq!(classify(Operation::Getex, Kind::Null), (Verdict::Ok, 0, 1));
        assert_eq!(classify(Operation::Mget, items), (Verdict::Ok, 3, 2));
        assert_eq!(classify(Operation::Set, Kind::Status(b"OK")), (Verdict::Ok, 0, 0));
        assert_eq!(classify(Operation::Get, Kind::Error(b"NOAUTH")), (Verdict::Error("NOAUTH".into()), 0, 0));
        assert_eq!(classify(Operation::Get, Kind::Error(b"no\xff")), (Verdict::Error("OTHER".into()), 0, 0));
        assert_eq!(classify(Operation::Arity, Kind::Error(b"ERR")), (Verdict::Expected("ERR".into()), 0, 0));
        assert_eq!(classify(Operation::Set, Kind::Error(b"OOM")), (Verdict::Expected("OOM".into()), 0, 0));
        assert_eq!(classify(Operation::Arity, Kind::Null), (Verdict::Error("NO_ERROR".into()), 0, 0));
    }

    #[test]
    fn statuses() {
        let classify = |operation, status| {
            let response = Response::from_status(operation, status, Instant::now());
            (response.verdict, response.hits, response.misses)
        };
        assert_eq!(classify(Operation::Get, 200), (Verdict::Ok, 1, 0));
        assert_eq!(classify(Operation::Get, 404), (Verdict::Ok, 0, 1));
        assert_eq!(classify(Operation::Set, 404), (Verdict::Error("HTTP_404".into()), 0, 0));
        assert_eq!(classify(Operation::Set, 507), (Verdict::Error("HTTP_507".into()), 0, 0));
    }
}
