//! Classifies, for reports only, the errors that arrive as text: from other nodes, scripts and the operating system.

use hypercache_telemetry::meters::ERROR_TYPES;

use crate::ReplyError;
use crate::error::{Cause, NO_LONGER_LED, NO_SUCH_KEY, OUT_OF_MEMORY, REPLY_TOO_LONG};

/// What precedes the original error in an `EXECABORT`.
pub(super) const ABORTED: &str = "Transaction discarded because of: ";

/// How server-side failures with the code `ERR` begin.
const SERVER_TEXTS: &[&str] = &[
    "the node that owns the key did not respond",
    "the compressed value is damaged",
    "the write may be lost",
    "what was changed may be lost",
    "the forwarded request could not be executed",
    "unknown type of forwarded request",
    "the remote session ",
    "malformed reply from another node",
    "no reply from ",
    "the script thread has stopped",
    "the script was aborted by an internal error",
    "Error trying to load the AOF files",
    "There was an error trying to save the ACLs",
];

impl ReplyError {
    /// The error code. In an error from a script or another node, the code may still be part of the text.
    pub fn code(&self) -> &'static str {
        if !self.prefix.is_empty() {
            return self.prefix;
        }
        ERROR_TYPES.into_iter().find(|known| self.text.split(' ').next() == Some(known)).unwrap_or_default()
    }

    /// The error code and the message of the error that has aborted a transaction.
    pub fn abort_reason(&self) -> Option<(&str, &str)> {
        let reason = self.text.strip_prefix(ABORTED)?.trim_start();
        Some(reason.split_once(' ').unwrap_or((reason, "")))
    }

    /// Whether the message includes an error of the operating system.
    pub fn has_os_error(&self) -> bool {
        self.text.contains("(os error ")
    }
}

pub(super) fn cause(error: &ReplyError) -> Cause {
    let (code, text) = error.abort_reason().unwrap_or((error.code(), &error.text));
    match code {
        "BUSY" if text.contains("overloaded") => Cause::Overloaded,
        "OOM" if text.contains("needs more memory") => Cause::LargeRequest,
        "OOM" if text == OUT_OF_MEMORY.text => Cause::StoreFull,
        _ if *error == NO_SUCH_KEY => Cause::NoSuchKey,
        _ if *error == REPLY_TOO_LONG => Cause::ReplyTooLong,
        _ if Cause::of_prefix(code) == Cause::Server || *error == NO_LONGER_LED => Cause::Server,
        _ if SERVER_TEXTS.iter().any(|start| text.starts_with(start)) => Cause::Server,
        _ if text.starts_with("too many authentication failures") => Cause::LockedOut,
        _ if text.starts_with("ACL failure in script") => Cause::DeniedInScript,
        _ if text.starts_with("unknown subcommand") => Cause::UnknownSubcommand,
        _ if text.contains(" at offset ") => Cause::Query,
        _ => Cause::Client,
    }
}

#[cfg(test)]
mod tests {
    use hypercache_data::keyspace::compression::Damaged;
    use hypercache_resp::OwnedArgs;
    use hypercache_telemetry::fault::SERVER_CODES;

    use super::*;
    use crate::error;
    use crate::families::search::error_of;
    use crate::search::Failure;

    #[test]
    fn the_fallback_agrees_with_the_declared_cause() {
        let args = OwnedArgs::new(["FT.SEARCH", "index", "secret("]);
        for local in [
            error::SYNTAX,
            error::NO_STORE,
            NO_SUCH_KEY,
            REPLY_TOO_LONG,
            error::NOT_LED,
            error::OUT_OF_MEMORY,
            error::NO_MEMORY,
            error::NO_REPLICA_MEMORY,
            NO_LONGER_LED,
            error::NO_MEMORY.aborting_transaction(),
            error::NO_AUTH.aborting_transaction(),
            ReplyError::from(Damaged),
            ReplyError::unknown_subcommand("CLIENT", b"x"),
            ReplyError::misused_subcommand(args.view()),
            error_of(Failure::Unreadable, args.view()),
            error_of(Failure::Query("Syntax error at offset 6 near secret".into()), args.view()),
        ] {
            let relayed = ReplyError::relayed(local.prefix, local.text.clone());
            assert_eq!(relayed, local);
            assert_eq!(relayed.cause(), local.cause(), "{local}");
        }
    }

    #[test]
    fn telemetry_has_the_same_server_codes() {
        for code in ERROR_TYPES.into_iter().chain(SERVER_CODES) {
            assert_eq!(Cause::of_prefix(code) == Cause::Server, SERVER_CODES.contains(&code), "{code}");
        }
    }

    #[test]
    fn the_text_of_a_local_error_does_not_decide() {
        for text in SERVER_TEXTS {
            assert_eq!(ReplyError::err(text).cause(), Cause::Client);
            assert_eq!(ReplyError::relayed("ERR", *text).cause(), Cause::Server);
        }
    }
}
