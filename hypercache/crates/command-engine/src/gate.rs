//! Checks a command against its table entry before it runs.

use hypercache_command::spec::{Flags, Run};
use hypercache_command::{Command, ReplyError};
use hypercache_resp::{Args, Protocol};
use hypercache_session::Session;

/// Checks that the command exists and has a valid number of arguments.
#[inline(always)]
pub fn shape(command: &Command, args: Args<'_>) -> Result<(), ReplyError> {
    if command.accepts(args) { Ok(()) } else { Err(shape_error(command, args)) }
}

#[cold]
fn shape_error(command: &Command, args: Args<'_>) -> ReplyError {
    if matches!(command.spec.run, Run::Unknown) {
        return ReplyError::unknown_command(args);
    }
    match args.get(1).filter(|_| !command.spec.subcommands.is_empty()) {
        Some(subcommand) => ReplyError::unknown_subcommand(&command.name, subcommand),
        None => ReplyError::arity(&command.name),
    }
}

/// Checks that a subscribed client may run the command. In RESP2, replies would be indistinguishable from messages.
///
/// A monitoring client may not access data either, because Redis treats it as a replica.
#[inline(always)]
pub fn subscriber(command: &Command, session: &Session) -> Result<(), ReplyError> {
    if session.pushes.monitoring.is_some() || session.has_subscribed() {
        listener(command, session)
    } else {
        Ok(())
    }
}

#[inline(never)]
fn listener(command: &Command, session: &Session) -> Result<(), ReplyError> {
    let flags = command.spec.flags;
    if session.pushes.monitoring.is_some() && (flags.has(Flags::READONLY) || flags.has(Flags::WRITE)) {
        return Err(ReplyError::err("Replica can't interact with the keyspace"));
    }
    if session.protocol() == Protocol::Resp3
        || !session.has_subscribed()
        || command.spec.flags.has(Flags::SUBSCRIBED)
    {
        return Ok(());
    }
    Err(ReplyError::text(format!(
        "Can't execute '{}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
        command.lower_name()
    )))
}
