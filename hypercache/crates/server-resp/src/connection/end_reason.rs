//! The reasons why a connection ends, and their metric labels.

use hypercache_session::CloseReason;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum EndReason {
    Client,
    Quit,
    Protocol,
    QueryBuffer,
    Disconnected(CloseReason),
    LogFailed,
    NotReplicated,
    Shutdown,
    Error,
}

impl EndReason {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::Client => "client",
            Self::Quit => "quit",
            Self::Protocol => "protocol_error",
            Self::QueryBuffer => "query_buffer",
            Self::Disconnected(CloseReason::Killed) => "killed",
            Self::Disconnected(CloseReason::Idle) => "idle",
            Self::Disconnected(CloseReason::Unauthenticated) => "unauthenticated",
            Self::Disconnected(CloseReason::OutputLimit) => "output_limit",
            Self::Disconnected(CloseReason::Evicted) => "evicted",
            Self::LogFailed => "log_failed",
            Self::NotReplicated | Self::Disconnected(CloseReason::MissedMessage) => "not_replicated",
            Self::Shutdown => "shutdown",
            Self::Error => "io_error",
        }
    }
}
