//! `CLIENT`: inspects, pauses and disconnects clients. The subcommands that configure the caller are in
//! `command-dispatch`.

mod filter;
mod info;

use std::sync::Arc;
use std::time::Duration;

use hypercache_command::spec::{Flags, Group, NodeCommand, SessionCommand, Spec, Tip};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_command_dispatch::client as own;
use hypercache_command_dispatch::client::tracking;
use hypercache_data::value::number::decimal;
use hypercache_diagnosis_workload::failures::{Class, Occurrence};
use hypercache_resp::{Args, Cursor, ReplyWriter};
use hypercache_session::pause::Held;
use hypercache_session::{Client, CloseReason, Session};
pub use info::line;

use crate::background::{ParkedReply, require_wait};
use crate::client::filter::{Action, Filter};
use crate::handler::{admin, ok};
use crate::{Context, Handler, Outcome, diagnosis, source_sentinel};

pub const COMMANDS: &[Spec] = &[Spec::container("CLIENT", Group::Connection, SUBCOMMANDS)
    .with(Flags::PROBE.and(Flags::SENTINEL))
    .with(Flags::KEEPS_CACHING)
    .container_doc("2.4.0", "A container for client connection commands.")];

/// The syntax of the filters of `CLIENT LIST` and `CLIENT KILL`.
macro_rules! filter_syntax {
    () => {
        "[TYPE <NORMAL | MASTER | REPLICA | PUBSUB>] [ID client-id [client-id ...]] [USER username] \
         [ADDR ip:port] [LADDR ip:port] [SKIPME <YES | NO>] [MAXAGE maxage] [IDLE seconds] [NAME name] \
         [FLAGS flags] [LIB-NAME name] [LIB-VER version] [DB index] [CAPA capabilities] [IP ip] \
         [NOT-TYPE type] [NOT-ID client-id [client-id ...]] [NOT-USER username] [NOT-ADDR ip:port] \
         [NOT-LADDR ip:port] [NOT-NAME name] [NOT-FLAGS flags] [NOT-LIB-NAME name] [NOT-LIB-VER version] \
         [NOT-DB index] [NOT-CAPA capabilities] [NOT-IP ip]"
    };
}

const SUBCOMMANDS: &[Spec] = &[
    tracking::CACHING,
    own::CAPA,
    diagnosis::CLIENT_COSTS,
    own::GETNAME,
    tracking::GET_REDIRECTION,
    Spec::help("5.0.0").session_tag(SessionCommand::Other).group(Group::Connection),
    own::ID,
    Spec::session("INFO", 2, &Handler::new(info))
        .session_tag(SessionCommand::ClientInfo)
        .tips(&[Tip::Nondeterministic])
        .doc("6.2.0", "Returns information about the connection.", "", "O(1)"),
    admin("KILL", -3, &Handler::new(kill))
        .node_tag(NodeCommand::ClientKill)
        .with(Flags::HTTP)
        .group(Group::Connection)
        .doc(
            "2.4.0",
            "Terminates open connections.",
            concat!("<ip:port | <", filter_syntax!(), ">>"),
            "O(N) where N is the number of client connections",
        ),
    admin("LIST", -2, &Handler::new(list))
        .with(Flags::HTTP)
        .node_tag(NodeCommand::ClientList)
        .group(Group::Connection)
        .tips(&[Tip::Nondeterministic])
        .doc(
            "2.4.0",
            "Lists open connections.",
            filter_syntax!(),
            "O(N) where N is the number of client connections",
        ),
    own::NO_EVICT,
    own::NO_TOUCH,
    admin("PAUSE", -3, &Handler::new(pause))
        .node_tag(NodeCommand::ClientPause)
        .group(Group::Connection)
        .with(Flags::AUDITED)
        .doc("3.0.0", "Suspends commands processing.", "timeout [WRITE | ALL]", "O(1)"),
    own::REPLY,
    own::SETINFO,
    own::SETNAME,
    own::TRACECONTEXT,
    tracking::TRACKING,
    tracking::TRACKING_INFO,
    admin("UNBLOCK", -3, &Handler::new(unblock))
        .node_tag(NodeCommand::ClientUnblock)
        .group(Group::Connection)
        .doc(
            "5.0.0",
            "Unblocks a client blocked by a blocking command from a different connection.",
            "client-id [TIMEOUT | ERROR]",
            "O(log N) where N is the number of client connections",
        ),
    admin("UNPAUSE", 2, &Handler::new(unpause))
        .node_tag(NodeCommand::ClientUnpause)
        .with(Flags::HTTP)
        .group(Group::Connection)
        .doc(
            "6.2.0",
            "Resumes processing commands from paused clients.",
            "",
            "O(N) where N is the number of paused clients",
        ),
];

const NO_SUCH_CLIENT: ReplyError = ReplyError::err("No such client");
const PAUSE_MODE: ReplyError = ReplyError::err("CLIENT PAUSE mode must be WRITE or ALL");
const TIMEOUT_NOT_A_NUMBER: ReplyError = ReplyError::err("timeout is not an integer or out of range");
const TIMEOUT_NEGATIVE: ReplyError = ReplyError::err("timeout is negative");
const UNBLOCK_REASON: ReplyError = ReplyError::err("CLIENT UNBLOCK reason should be TIMEOUT or ERROR");

fn list(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let clients = Filter::read(Action::List, args, cx.node)?.select(cx);
    let text: String = clients.iter().map(|client| line(client) + "\n").collect();
    reply.verbatim("txt", &text);
    Ok(Flow::Continue)
}

/// `CLIENT KILL`, in the old form (`ip:port`) or with filters.
fn kill(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    source_sentinel::admit_kill(cx.session)?;
    let old_form = args.len() == 3;
    let filter =
        if old_form { Filter::by_address(&args[2]) } else { Filter::read(Action::Kill, args, cx.node)? };
    let me = cx.session.client.id;
    let victims = filter.select(cx);
    if old_form && victims.is_empty() {
        return Err(NO_SUCH_CLIENT);
    }
    let flow = disconnect(&victims, cx.session);
    if victims.iter().any(|client| client.id != me) {
        cx.node.clients.note_failure(&cx.session.client, Occurrence::new(Class::Kill, "CLIENT KILL"));
    }
    if old_form {
        reply.ok()
    } else {
        reply.count(victims.len())
    }
    Ok(flow)
}

/// Disconnects these clients. Returns `Flow::Close` if the caller is one of them, so that it gets its reply first.
pub(super) fn disconnect(victims: &[Arc<Client>], caller: &Session) -> Flow {
    let is_caller = |client: &Arc<Client>| client.id == caller.client.id;
    victims.iter().filter(|client| !is_caller(client)).for_each(|it| it.disconnect(CloseReason::Killed));
    if victims.iter().any(is_caller) { Flow::Close } else { Flow::Continue }
}

fn pause(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 2);
    let timeout = cursor.required()?;
    let held = match cursor.remaining() {
        0 => Held::All,
        1 if cursor.word("WRITE") => Held::Writes,
        1 if cursor.word("ALL") => Held::All,
        1 => return Err(PAUSE_MODE),
        _ => return Err(ReplyError::misused_subcommand(args)),
    };
    let millis = decimal(timeout).ok_or(TIMEOUT_NOT_A_NUMBER)?;
    let duration = u64::try_from(millis).map(Duration::from_millis).map_err(|_| TIMEOUT_NEGATIVE)?;
    let client = &cx.session.client;
    cx.node.pause.begin_for((client.owner(), client.source(None)), held, duration);
    ok(reply)
}

fn unpause(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.node.pause.end();
    ok(reply)
}

fn unblock(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let mut cursor = Cursor::at(args, 2);
    let id = cursor.required()?;
    if cursor.remaining() > 1 {
        return Err(ReplyError::misused_subcommand(args));
    }
    let with_error = cursor.word("ERROR");
    if cursor.remaining() > 0 && !cursor.word("TIMEOUT") {
        return Err(UNBLOCK_REASON);
    }
    let id = decimal(id).ok_or(error::NOT_AN_INTEGER)?;
    let client = u64::try_from(id).ok().and_then(|id| cx.node.clients.get(id));
    let parked = client.and_then(|client| client.parked());
    if parked.is_some() && cx.session.routing.outbox.is_some() {
        // The forwarded commands that precede this command in the pipeline finish first.
        return Ok(Flow::Hold);
    }
    let unblocked = parked.filter(|parked| parked.unblock(with_error));
    match unblocked {
        // The leader may have served the client already.
        Some(parked) if parked.is_remote_write && require_wait(cx).is_ok() => {
            let mut answer = ParkedReply::park(cx.call, cx.session, None);
            tokio::spawn(async move {
                answer.reply.integer(parked.was_recalled().await.into());
                answer.finish(Ok(Flow::Continue), Duration::ZERO);
            });
            Ok(Flow::Wait)
        }
        _ => {
            reply.integer(unblocked.is_some().into());
            Ok(Flow::Continue)
        }
    }
}

fn info(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.verbatim("txt", &format!("{}\n", line(&cx.session.client)));
    Ok(Flow::Continue)
}

#[cfg(test)]
mod tests;
