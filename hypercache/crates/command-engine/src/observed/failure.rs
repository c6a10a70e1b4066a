//! Describes an error reply for the table of failures, without key text or values. Every error counts, unless it is part
//! of normal operation.

use std::borrow::Cow;

use hypercache_command::error::{Cause, LOADING, NO_REPLICAS, OUT_OF_MEMORY, READ_ONLY, WRONG_TYPE};
use hypercache_command::spec::{Flags, Run};
use hypercache_command::{Command, ReplyError};
use hypercache_diagnosis_workload::failures::{Class, Occurrence};
use hypercache_session::{Clients, Session};
use hypercache_telemetry::Fault;
use hypercache_telemetry::meters::ERROR_TYPES;

use crate::observed::fault;
use crate::observed::recorder::Arguments;

/// The error codes of normal operation: redirects, and the reply to creating a consumer group that already exists.
const NORMAL_CODES: [&str; 3] = ["MOVED", "ASK", "BUSYGROUP"];

/// The prefixes and suffixes of messages that are shown even if they were built at run time or come from another node.
const MESSAGES: [&str; 15] = [
    "syntax error",
    "wrong number of arguments",
    "value is not an integer or out of range",
    "value is not a valid float",
    "invalid expire time",
    "no such key",
    "Function not found",
    "Error compiling script",
    "No permissions to access a key",
    "No permissions to access a channel",
    "No permissions to access database",
    "User does not have the required permissions to query the index",
    "no such index",
    "Syntax error",
    "Timeout limit was reached",
];

/// Records an error reply in the table of failures. Returns whether the error is certainly a failure.
#[cold]
pub(super) fn note(
    clients: &Clients,
    (command, args): (&Command, Arguments<'_>),
    error: &ReplyError,
    session: &Session,
) -> bool {
    // The caller of an HTTP route gets a 404 for these errors.
    let is_miss = !session.may_wait() && (error.cause() == Cause::NoSuchKey || error.prefix == "NOFILTER");
    let Some(reason) = reason(command, error).filter(|_| !is_miss && !session.client.is_sentinel()) else {
        return false;
    };
    let (name, script) = (name(command, args), args.script(command).unwrap_or_default());
    let class = if reason == "NOAUTH" { Class::Authentication } else { Class::Command };
    let message = message(error);
    let store = (reason == "OOM").then_some(session.store);
    let occurrence = Occurrence {
        command: &name,
        script: &script,
        message: &message,
        store,
        ..Occurrence::new(class, reason)
    };
    let first_word = name.split(' ').next().unwrap_or_default();
    // Libraries also probe with commands and subcommands that this node does not know.
    let is_probe = matches!(command.spec.run, Run::Unknown)
        || command.container.unwrap_or(command.spec).flags.has(Flags::PROBE);
    let is_failure = !session.may_wait() || fault::is_server_side(error) || !is_probe;
    if is_failure {
        clients.note_failure(&session.client, occurrence);
    } else if name != "CLIENT SETINFO" {
        // A pooled connection that is never used sends nothing after its handshake.
        let is_handshake = matches!(first_word, "CLIENT" | "HELLO") && reason != "NOAUTH";
        clients.note_probe(&session.client, (command.id, !is_handshake), occurrence);
    }
    is_failure
}

/// The error code, made more specific where it has several causes. None if the error is normal or noted elsewhere.
fn reason(command: &Command, error: &ReplyError) -> Option<&'static str> {
    let (mut code, cause) = (error.code(), error.cause());
    if code == "EXECABORT" {
        // An `EXECABORT` without a reason follows a command that could not be queued, whose error is already recorded.
        let (original, _) = error.abort_reason()?;
        code = ERROR_TYPES.into_iter().find(|known| *known == original).unwrap_or(code);
    }
    Some(match code {
        _ if NORMAL_CODES.contains(&code) => return None,
        // `AUTH` records these errors itself, because only its handler knows the user and the exact reason.
        _ if code == "WRONGPASS" || cause == Cause::LockedOut => return None,
        // The operator has asked for these errors, and the rule counts them.
        _ if cause == Cause::DeniedByRule => return None,
        "BUSY" if cause == Cause::Overloaded => "BUSY overloaded",
        "OOM" if cause == Cause::LargeRequest => "OOM large request",
        "ERR" | "" if cause == Cause::DeniedInScript => "NOPERM",
        "ERR" | "" if fault::is_server_side(error) => "ERR server failure",
        "ERR" | "" => match command.spec.run {
            Run::Unknown => "ERR unknown command",
            Run::Container if cause == Cause::UnknownSubcommand => "ERR unknown command",
            Run::Script(kind) if kind.is_call() => "ERR script failed",
            _ => "ERR",
        },
        _ => code,
    })
}

/// The command's name. An unknown command's name is shown only if it looks like a command name.
fn name<'a>(command: &'a Command, args: Arguments<'_>) -> Cow<'a, str> {
    let word = |index: usize| {
        let is_name = |word: &&[u8]| {
            word.len() <= 24 && word.iter().all(|byte| byte.is_ascii_alphabetic() || b"._-".contains(byte))
        };
        args.get(index).filter(is_name).map(|word| String::from_utf8_lossy(word).to_ascii_uppercase())
    };
    match command.spec.run {
        Run::Unknown => word(0).unwrap_or_default().into(),
        Run::Container => {
            word(1).map_or(Cow::Borrowed(&*command.name), |sub| format!("{} {sub}", command.name).into())
        }
        _ if command.container.is_some() => command.name.replace('|', " ").into(),
        _ => Cow::Borrowed(&command.name),
    }
}

/// The message for a log line or a span. A message that was built at run time can quote any argument, key or value, so
/// it is never used, not even in part.
pub(super) fn fixed_text(command: &Command, error: &ReplyError) -> Cow<'static, str> {
    let known = message(error);
    if !known.is_empty() {
        return known;
    }
    // An error from another node has lost its static text.
    let mut common = [WRONG_TYPE, OUT_OF_MEMORY, NO_REPLICAS, READ_ONLY, LOADING].into_iter();
    if let Some(common) = common.find(|it| it.prefix == error.code() && it.text == error.text) {
        return common.text;
    }
    Cow::Borrowed(match (error.cause(), command.spec.run) {
        (_, Run::Unknown) => "unknown command",
        (Cause::UnknownSubcommand, _) => "unknown subcommand, or wrong number of arguments",
        (Cause::DeniedByRule, _) => "a client rule refuses the command",
        (Cause::CrossSlot, _) => "the keys have different leaders",
        (Cause::Query, _) => "invalid query",
        (Cause::WalFailure, _) => "the WAL could not be written",
        (cause, _) if cause == Cause::DeniedInScript || error.code() == "NOPERM" => {
            "the ACL denies the command"
        }
        _ if fault::of(command, error) == Fault::Server => "the node could not serve the request",
        (_, Run::Script(kind)) if kind.is_call() => "the script failed",
        _ => "invalid request",
    })
}

/// The part of the message that cannot contain the client's data.
fn message(error: &ReplyError) -> Cow<'static, str> {
    let line = || {
        let place = error.text.rsplit_once(", on @user_")?.1;
        place.split_once(':')?.1.trim_end_matches('.').parse::<u32>().ok()
    };
    match &error.text {
        Cow::Borrowed(text) => Cow::Borrowed(text),
        Cow::Owned(text) => match (
            MESSAGES.into_iter().find(|known| text.starts_with(known) || text.ends_with(known)),
            line(),
        ) {
            (_, Some(line)) => format!("in line {line}").into(),
            (known, None) => known.unwrap_or_default().into(),
        },
    }
}

#[cfg(test)]
mod tests {
    use hypercache_command::table::table;
    use hypercache_resp::OwnedArgs;

    use super::*;

    #[test]
    fn every_error_code_counts_unless_it_is_listed_as_normal() {
        let get = table().resolve(OwnedArgs::new(["GET", "k"]).view());
        let codes = ERROR_TYPES.into_iter().chain(["FUTURE", ""]);
        let ignored: Vec<_> =
            codes.filter(|code| reason(get, &ReplyError::new(code, "text")).is_none()).collect();
        assert_eq!(ignored, ["WRONGPASS", "EXECABORT", "BUSYGROUP", "MOVED", "ASK"]);
        let aborted =
            ReplyError::new("EXECABORT", "Transaction discarded because of: OOM command not allowed");
        assert_eq!(reason(get, &aborted), Some("OOM"));
    }

    #[test]
    fn descriptions_contain_no_client_data() {
        for (line, shown) in
            [("ft.search secret", "FT.SEARCH"), ("user:1 x", ""), ("client s3cret", "CLIENT")]
        {
            let args = OwnedArgs::new(line.split(' '));
            assert_eq!(name(table().resolve(args.view()), Arguments::Whole(args.view())), shown);
            assert_eq!(message(&ReplyError::unknown_command(args.view())), "");
        }
        assert_eq!(message(&ReplyError::text("secret script: 1f, on @user_script:12.")), "in line 12");
    }
}
