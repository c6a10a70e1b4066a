//! Why connections end; the words are labels of a metric.

use crate::client::CloseReason;

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    Client,
    Quit,
    Protocol,
    QueryBuffer,
    Cut(CloseReason),
    LogFailed,
    NotReplicated,
    Shutdown,
    Error,
}

impl Ending {
    /// Its word.
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Quit => "quit",
            Self::Protocol => "protocol_error",
            Self::QueryBuffer => "query_buffer",
            Self::Cut(CloseReason::Killed) => "killed",
            Self::Cut(CloseReason::Idle) => "idle",
            Self::Cut(CloseReason::Unauthenticated) => "unauthenticated",
            Self::Cut(CloseReason::OutputLimit) => "output_limit",
            Self::Cut(CloseReason::Evicted) => "evicted",
            Self::LogFailed => "log_failed",
            Self::NotReplicated => "not_replicated",
            Self::Shutdown => "shutdown",
            Self::Error => "io_error",
        }
    }
}
