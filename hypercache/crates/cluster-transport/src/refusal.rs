//! Why a node has refused a request.

use thiserror::Error;

/// What a refusal means for the caller. The numbers are part of the node protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Reason {
    /// The refusal has only a text, and no known reason.
    Other = 0,
    /// The node is starting or stopping. It has not begun the request.
    NotServing = 1,
    /// The node does not have the store. It has not begun the request.
    NoStore = 2,
    /// The node lacks the memory to receive the request.
    NoMemory = 3,
    /// The node does not know this type of request.
    Unsupported = 4,
    /// Other work is using a resource that the request needs.
    Busy = 5,
    /// The request has run, but the replicas have not acknowledged its writes.
    NotReplicated = 6,
    /// The request has run, but its writes could not be appended to the WAL.
    NotPersisted = 7,
}

/// The text of `Reason::NotServing` for a forwarded request.
pub const NOT_SERVING: &str = "the node stops";
/// The text of `Reason::Unsupported` for a forwarded request.
pub const UNKNOWN_REQUEST: &str = "unknown type of forwarded request";
/// The text of `Reason::Unsupported` for a survey.
pub const OLDER_VERSION: &str = "runs an older version";
/// The text of `Reason::Busy`.
pub const CAPTURING: &str = "a snapshot, full sync or backup of the partition is in progress";

impl Reason {
    /// The reason with this number. A newer build may send one that this build does not know.
    pub fn from_number(number: u8) -> Self {
        use Reason::{Busy, NoMemory, NoStore, NotPersisted, NotReplicated, NotServing, Unsupported};
        let known = [NotServing, NoStore, NoMemory, Unsupported, Busy, NotReplicated, NotPersisted];
        known.into_iter().find(|reason| *reason as u8 == number).unwrap_or(Self::Other)
    }
}

/// A refused request: a machine-readable reason, and a human-readable text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct Refusal {
    pub reason: Reason,
    pub text: String,
}

impl Refusal {
    pub fn new(reason: Reason, text: impl Into<String>) -> Self {
        Self { reason, text: text.into() }
    }
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self::new(Reason::Other, text)
    }
}

impl From<&str> for Refusal {
    fn from(text: &str) -> Self {
        Self::new(Reason::Other, text)
    }
}
