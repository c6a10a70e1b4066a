//! Error replies: an error code for programs, and a message for people.

mod cause;
mod fallback;
mod not_run;

use std::borrow::Cow;

pub use cause::Cause;
use hypercache_base::budget::Refused;
use hypercache_resp::reply::Cut;
use hypercache_store::script_gate::Overdue;
pub use not_run::{NotRun, Postponed};

use crate::error::not_run::Verdict;

/// An error reply.
#[derive(Debug, Clone, Eq, derive_more::Display)]
#[display("{prefix} {text}")]
pub struct ReplyError {
    /// The error code, such as `ERR`, `WRONGTYPE` or `NOAUTH`.
    pub prefix: &'static str,
    /// The message, in Redis's wording where Redis has the same error.
    pub text: Cow<'static, str>,
    /// None if the error has arrived as text.
    cause: Option<Cause>,
    verdict: Verdict,
}

// Keep the error small, because every handler returns this result by value.
const _: () = assert!(size_of::<Result<(), ReplyError>>() <= 48);

/// Compares what a client sees, for tests. The server uses `not_run`, `is_outcome_unknown`, `is` and the error code.
impl PartialEq for ReplyError {
    fn eq(&self, other: &Self) -> bool {
        self.prefix == other.prefix && self.text == other.text
    }
}

impl ReplyError {
    /// An error with the given error code, and the cause that this code implies.
    #[inline(always)]
    pub const fn new(prefix: &'static str, text: &'static str) -> Self {
        Self {
            prefix,
            text: Cow::Borrowed(text),
            cause: Some(Cause::of_prefix(prefix)),
            verdict: Verdict::Final,
        }
    }

    /// As `new`, with a message built at run time.
    pub fn with_prefix(prefix: &'static str, text: impl Into<Cow<'static, str>>) -> Self {
        Self { prefix, text: text.into(), cause: Some(Cause::of_prefix(prefix)), verdict: Verdict::Final }
    }

    /// A client's `ERR` with a static message.
    #[inline]
    pub const fn err(text: &'static str) -> Self {
        Self::new("ERR", text)
    }

    /// A client's `ERR` with a message built at run time.
    pub fn text(text: impl Into<String>) -> Self {
        Self::with_prefix("ERR", text.into())
    }

    /// An error that has arrived as text, from another node or a script. Its cause is inferred from the text.
    pub fn relayed(prefix: &'static str, text: impl Into<Cow<'static, str>>) -> Self {
        Self { prefix, text: text.into(), cause: None, verdict: Verdict::Final }
    }

    /// Sets a cause that the error code does not imply.
    #[must_use]
    pub const fn caused_by(mut self, cause: Cause) -> Self {
        self.cause = Some(cause);
        self
    }

    /// Declares that the command has had no effect, and can be sent again.
    #[must_use]
    pub const fn not_run_because(mut self, reason: NotRun) -> Self {
        self.verdict = Verdict::NotRun(reason);
        self
    }

    /// Declares that the command may or may not have taken effect.
    #[must_use]
    pub const fn with_unknown_outcome(mut self) -> Self {
        self.verdict = Verdict::Unknown;
        self
    }

    /// Why the command has not run, if it can be sent again. Always `None` for an error that has arrived as text.
    #[inline]
    pub fn not_run(&self) -> Option<NotRun> {
        match self.verdict {
            Verdict::NotRun(reason) => Some(reason),
            Verdict::Final | Verdict::Unknown | Verdict::Postponed(_) => None,
        }
    }

    /// Why the command must run later or on another thread, if it must.
    #[inline]
    pub fn postponed(&self) -> Option<Postponed> {
        if let Verdict::Postponed(reason) = self.verdict { Some(reason) } else { None }
    }

    const fn postponed_because(mut self, reason: Postponed) -> Self {
        self.verdict = Verdict::Postponed(reason);
        self
    }

    /// Whether the command's outcome is unknown. Always false for an error that has arrived as text.
    pub fn is_outcome_unknown(&self) -> bool {
        self.verdict == Verdict::Unknown
    }

    /// The cause that a node has declared. None for an error that has arrived as text.
    pub fn declared_cause(&self) -> Option<Cause> {
        self.cause
    }

    /// Whether a node has declared this cause.
    #[inline]
    pub fn is(&self, cause: Cause) -> bool {
        self.cause == Some(cause)
    }

    /// The same error with another message.
    #[must_use]
    pub fn reworded(&self, text: String) -> Self {
        Self { text: Cow::Owned(text), ..*self }
    }

    /// Why the command has failed, for reports. Without a declared cause, it is inferred from the text.
    pub fn cause(&self) -> Cause {
        self.cause.unwrap_or_else(|| fallback::cause(self))
    }

    /// The error of `EXEC` for a transaction that this error aborts before it runs.
    #[must_use]
    pub fn aborting_transaction(&self) -> Self {
        // The transaction is discarded, so there is nothing to send again.
        let verdict = Verdict::Final;
        Self { prefix: "EXECABORT", verdict, ..self.reworded(format!("{}{self}", fallback::ABORTED)) }
    }

    /// The command has the wrong number of arguments.
    pub fn arity(name: &str) -> Self {
        Self::text(format!("wrong number of arguments for '{}' command", name.to_ascii_lowercase()))
    }

    /// The command is unknown. As in Redis, the name is truncated to 128 bytes, and so are the arguments in
    /// total.
    pub fn unknown_command(args: hypercache_resp::Args<'_>) -> Self {
        let mut beginning = String::new();
        for argument in args.from(1).iter() {
            if beginning.len() >= UNKNOWN_SHOWN_MAX {
                break;
            }
            beginning.push_str(&format!("'{}' ", shown(argument, UNKNOWN_SHOWN_MAX - beginning.len())));
        }
        let name = shown(args.get(0).unwrap_or_default(), UNKNOWN_SHOWN_MAX);
        if args.len() < 2 {
            return Self::text(format!("unknown command '{name}'"));
        }
        Self::text(format!("unknown command '{name}', with args beginning with: {beginning}"))
    }

    /// There is no such subcommand.
    pub fn unknown_subcommand(container: &str, subcommand: &[u8]) -> Self {
        let shown = shown(subcommand, UNKNOWN_SHOWN_MAX);
        Self::text(format!("unknown subcommand '{shown}'. Try {} HELP.", container.to_ascii_uppercase()))
            .caused_by(Cause::UnknownSubcommand)
    }

    /// A subcommand has invalid arguments.
    pub fn misused_subcommand(args: hypercache_resp::Args<'_>) -> Self {
        let text = |index: usize| shown(args.get(index).unwrap_or_default(), UNKNOWN_SHOWN_MAX);
        Self::text(format!(
            "unknown subcommand or wrong number of arguments for '{}'. Try {} HELP.",
            text(1),
            text(0).to_ascii_uppercase()
        ))
        .caused_by(Cause::UnknownSubcommand)
    }

    /// A script is overdue, and other commands are refused until it ends.
    pub const fn busy(overdue: Overdue) -> Self {
        match overdue {
            Overdue::Script => Self::new(
                "BUSY",
                "Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.",
            ),
            Overdue::Function => Self::new(
                "BUSY",
                "Redis is busy running a script. You can only call FUNCTION KILL or SHUTDOWN NOSAVE.",
            ),
        }
    }

    /// The expiration time is out of range. The message names `command`.
    pub fn invalid_expire(command: &str) -> Self {
        Self::text(format!("invalid expire time in '{}' command", command.to_ascii_lowercase()))
    }
}

impl std::error::Error for ReplyError {}

/// The most bytes of an unknown command that its error quotes.
const UNKNOWN_SHOWN_MAX: usize = 128;

fn shown(bytes: &[u8], limit: usize) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(limit)])
}

/// The key holds another type.
pub const WRONG_TYPE: ReplyError =
    ReplyError::new("WRONGTYPE", "Operation against a key holding the wrong kind of value");
/// An option is unknown, or not allowed here.
pub const SYNTAX: ReplyError = ReplyError::err("syntax error");
/// Not a 64-bit integer.
pub const NOT_AN_INTEGER: ReplyError = ReplyError::err("value is not an integer or out of range");
/// Not a floating-point number.
pub const NOT_A_FLOAT: ReplyError = ReplyError::err("value is not a valid float");
/// A required key does not exist.
pub const NO_SUCH_KEY: ReplyError = ReplyError::err("no such key").caused_by(Cause::NoSuchKey);
/// The sum does not fit 64 bits.
pub const OVERFLOW: ReplyError = ReplyError::err("increment or decrement would overflow");
/// The string would exceed the maximum length.
pub const TOO_LONG: ReplyError = ReplyError::err("string exceeds maximum allowed size (proto-max-bulk-len)");
/// The store is at its memory limit and may not evict.
pub const OUT_OF_MEMORY: ReplyError =
    ReplyError::new("OOM", "command not allowed when used memory > 'maxmemory'.").caused_by(Cause::StoreFull);
/// The reply exceeds the size limit. Any changes that the command made remain.
pub const REPLY_TOO_LONG: ReplyError =
    ReplyError::err("the reply is too long").caused_by(Cause::ReplyTooLong);
/// The memory budget has refused a reservation.
pub const NO_MEMORY: ReplyError = ReplyError::new(
    "OOM",
    "command not allowed when it needs more memory than 'node.memory_limit' leaves free.",
)
.caused_by(Cause::LargeRequest);
/// A replica lacks the memory for a large write.
pub const NO_REPLICA_MEMORY: ReplyError =
    ReplyError::new("OOM", "command not allowed when it needs more memory than a replica has free.")
        .caused_by(Cause::LargeRequest);

impl From<Refused> for ReplyError {
    fn from(_: Refused) -> Self {
        NO_MEMORY
    }
}

impl From<Cut> for ReplyError {
    fn from(cut: Cut) -> Self {
        match cut {
            Cut::TooLong => REPLY_TOO_LONG,
            Cut::NoMemory => NO_MEMORY,
        }
    }
}

/// The store that the client has selected has been dropped since.
pub const NO_STORE: ReplyError = ReplyError::new(
    "NOSTORE",
    "The selected store has been dropped. SELECT another store; store 0 always exists.",
);

/// No store has the index or the name.
pub const UNKNOWN_STORE: ReplyError = ReplyError::new("NOSTORE", "There is no such store.");
/// A store with this name exists.
pub const STORE_EXISTS: ReplyError =
    ReplyError::err("a store of this name exists already").caused_by(Cause::Conflict);
/// There is no index left for another store.
pub const NO_STORE_LEFT: ReplyError = ReplyError::err(
    "no index above the numbered databases is free; drop a store, lower cache.databases, or pass INDEX",
)
.caused_by(Cause::Conflict);
/// A store has the index that was asked for.
pub const STORE_INDEX_TAKEN: ReplyError =
    ReplyError::err("another store has this index").caused_by(Cause::Conflict);
/// The default store cannot be dropped.
pub const DEFAULT_STORE_STAYS: ReplyError =
    ReplyError::err("the default store cannot be dropped").caused_by(Cause::Conflict);
/// The change requires an empty store.
pub const STORE_IN_USE: ReplyError = ReplyError::err(
    "a store can switch to or from session eviction only while it is empty and has no blocked clients",
)
.caused_by(Cause::Conflict);
/// The keys' leader is changing, or this node is not ready to lead yet. The command has not run.
pub const NOT_LED: ReplyError = ReplyError::new("TRYAGAIN", "The partition leader is changing; try again")
    .not_run_because(NotRun::LeaderChanging);
/// See `Postponed::Long`.
pub const LONG: ReplyError =
    ReplyError::new("TRYAGAIN", "the command may take long").postponed_because(Postponed::Long);
/// See `Postponed::Locked`.
pub const LOCKED: ReplyError =
    ReplyError::new("TRYAGAIN", "the keys are locked").postponed_because(Postponed::Locked);
/// Redis's error for a blocked client whose keys this node no longer leads.
pub const NO_LONGER_LED: ReplyError = ReplyError::new(
    "UNBLOCKED",
    "force unblock from blocking operation, instance state changed (master -> replica?)",
)
.caused_by(Cause::Server)
.not_run_because(NotRun::Unblocked);
/// Too few replicas are in sync, so a write could be lost.
pub const NO_REPLICAS: ReplyError = ReplyError::new("NOREPLICAS", "Not enough good replicas to write.");
/// A write while the node follows a Redis primary.
pub const READ_ONLY: ReplyError = ReplyError::new("READONLY", "You can't write against a read only replica.");
/// The reply to data commands while the node is loading.
pub const LOADING: ReplyError =
    ReplyError::new("LOADING", "Redis is loading the dataset in memory").not_run_because(NotRun::Loading);
/// A store index that does not exist.
pub const DB_OUT_OF_RANGE: ReplyError = ReplyError::err("DB index is out of range");
/// The client has not authenticated.
pub const NO_AUTH: ReplyError = ReplyError::new("NOAUTH", "Authentication required.");
/// Wrong user or password.
pub const WRONG_PASS: ReplyError =
    ReplyError::new("WRONGPASS", "invalid username-password pair or user is disabled.");

#[cfg(test)]
mod tests {
    use hypercache_resp::OwnedArgs;

    use super::*;

    #[test]
    fn no_text_says_whether_a_command_has_run() {
        let unknown = ReplyError::err("no response").with_unknown_outcome();
        for declared in [NOT_LED, NO_LONGER_LED, LOADING, unknown] {
            assert!(declared.not_run().is_some() != declared.is_outcome_unknown(), "{declared}");
            let copy = ReplyError::relayed(declared.prefix, declared.text.clone());
            assert_eq!((copy.not_run(), copy.is_outcome_unknown()), (None, false), "{declared}");
            assert_eq!(declared.aborting_transaction().not_run(), None, "{declared}");
        }
    }

    #[test]
    fn the_unknown_command_error_matches_redis() {
        let args = OwnedArgs::new(["FOO", "a", "b"]);
        assert_eq!(
            ReplyError::unknown_command(args.view()).to_string(),
            "ERR unknown command 'FOO', with args beginning with: 'a' 'b' "
        );
        let long = "x".repeat(500);
        let text = ReplyError::unknown_command(OwnedArgs::new([&long, &long, &long]).view()).to_string();
        assert!(text.len() < 350, "{}", text.len());
    }
}
