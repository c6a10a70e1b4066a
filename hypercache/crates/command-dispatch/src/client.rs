//! The `CLIENT` subcommands with which a client configures its own connection. `admin` lists them with the other
//! `CLIENT` subcommands.

pub mod tracking;

use hypercache_command::spec::{Flags, SessionCommand, Spec, StoreAccess, Tip};
use hypercache_command::{Flow, ReplyError, error};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::session::ReplyMode;
use hypercache_session::{Labels, Session};
use hypercache_telemetry::TraceContext;

use crate::handler::{Context, Handler, Outcome, ok};

pub const CAPA: Spec = Spec::session("CAPA", -3, &Handler::new(capabilities)).with(Flags::ALLOW_BUSY).doc(
    "8.0.0",
    "Declares the capabilities of the client.",
    "capability [capability ...]",
    "O(1)",
);

pub const GETNAME: Spec = Spec::session("GETNAME", 2, &Handler::new(get_name)).with(Flags::DIAGNOSTIC).doc(
    "2.6.9",
    "Returns the name of the connection.",
    "",
    "O(1)",
);

pub const ID: Spec = Spec::session("ID", 2, &Handler::new(id)).with(Flags::DIAGNOSTIC).doc(
    "5.0.0",
    "Returns the unique client ID of the connection.",
    "",
    "O(1)",
);

pub const NO_EVICT: Spec = Spec::session("NO-EVICT", 3, &Handler::new(no_evict))
    .with(Flags::ADMIN)
    .stores(StoreAccess::None)
    .doc("7.0.0", "Sets the client eviction mode of the connection.", "<ON | OFF>", "O(1)");

pub const NO_TOUCH: Spec = Spec::session("NO-TOUCH", 3, &Handler::new(no_touch)).doc(
    "7.2.0",
    "Controls whether commands sent by the client affect the LRU/LFU of accessed keys.",
    "<ON | OFF>",
    "O(1)",
);

pub const REPLY: Spec = Spec::session("REPLY", 3, &Handler::new(reply_mode)).doc(
    "3.2.0",
    "Instructs the server whether to reply to commands.",
    "<ON | OFF | SKIP>",
    "O(1)",
);

pub const SETINFO: Spec = Spec::session("SETINFO", 4, &Handler::new(set_info))
    .with(Flags::DIAGNOSTIC)
    .tips(&[Tip::AllNodes, Tip::AllSucceeded])
    .doc(
        "7.2.0",
        "Sets information specific to the client or connection.",
        "<LIB-NAME libname | LIB-VER libver>",
        "O(1)",
    );

pub const SETNAME: Spec = Spec::session("SETNAME", 3, &Handler::new(set_name))
    .with(Flags::DIAGNOSTIC)
    .tips(&[Tip::AllNodes, Tip::AllSucceeded])
    .session_tag(SessionCommand::ClientSetName)
    .doc("2.6.9", "Sets the connection name.", "connection-name", "O(1)");

pub const TRACECONTEXT: Spec = Spec::session("TRACECONTEXT", -3, &Handler::new(trace_context)).doc(
    "7.2.0",
    "Sets the W3C trace context for the next command or pipeline only. OFF clears it. A \
         HyperCache extension.",
    "<OFF | traceparent [tracestate]>",
    "O(1)",
);

const NAME_WITH_SPACES: &str = "cannot contain spaces, newlines or special characters.";

/// `CLIENT CAPA`. Unknown capabilities are ignored, so that newer clients can connect.
fn capabilities(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.session.client.labels().follows_redirects |=
        args.from(2).iter().any(|name| name.eq_ignore_ascii_case(b"redirect"));
    ok(reply)
}

fn id(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.number(cx.session.client.id);
    Ok(Flow::Continue)
}

fn get_name(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    reply.optional(cx.session.client.labels().name.as_deref(), ReplyWriter::bulk);
    Ok(Flow::Continue)
}

fn set_name(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    rename(&args[2], cx.session)?;
    ok(reply)
}

fn no_evict(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.session.client.set_no_evict(switch(&args[2], reply)?);
    Ok(Flow::Continue)
}

fn no_touch(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.session.client.set_no_touch(switch(&args[2], reply)?);
    Ok(Flow::Continue)
}

fn switch(word: &[u8], reply: &mut ReplyWriter) -> Result<bool, ReplyError> {
    let on = match word {
        word if word.eq_ignore_ascii_case(b"on") => true,
        word if word.eq_ignore_ascii_case(b"off") => false,
        _ => return Err(error::SYNTAX),
    };
    reply.ok();
    Ok(on)
}

fn reply_mode(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    cx.session.reply_mode = match &args[2] {
        word if word.eq_ignore_ascii_case(b"on") => {
            reply.ok();
            ReplyMode::On
        }
        word if word.eq_ignore_ascii_case(b"off") => ReplyMode::Off,
        word if word.eq_ignore_ascii_case(b"skip") && cx.session.reply_mode == ReplyMode::Off => {
            ReplyMode::Off
        }
        word if word.eq_ignore_ascii_case(b"skip") => ReplyMode::SkipNext,
        _ => return Err(error::SYNTAX),
    };
    Ok(Flow::Continue)
}

/// Validates a label, which Redis limits to visible ASCII. An empty value clears the label.
fn label(bytes: &[u8]) -> Option<Option<Box<str>>> {
    let text =
        std::str::from_utf8(bytes).ok().filter(|text| text.bytes().all(|byte| byte.is_ascii_graphic()))?;
    Some((!text.is_empty()).then(|| text.into()))
}

/// Validates and sets the name of a connection.
pub(super) fn rename(name: &[u8], session: &mut Session) -> Result<(), ReplyError> {
    let name = label(name).ok_or_else(|| ReplyError::text(format!("Client names {NAME_WITH_SPACES}")))?;
    admit_label(session, |labels| &labels.name, name.as_deref())?;
    session.set_name(name);
    Ok(())
}

/// Checks the memory budget for a label that replaces `old`.
fn admit_label(
    session: &mut Session,
    old: fn(&Labels) -> &Option<Box<str>>,
    new: Option<&str>,
) -> Result<(), ReplyError> {
    let labels = session.client.labels();
    let others = labels.bytes() - old(&labels).as_deref().map_or(0, str::len);
    drop(labels);
    Ok(session.labels.resize(others + new.map_or(0, str::len))?)
}

fn set_info(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let attribute = args[2].to_ascii_lowercase();
    let value = || {
        label(&args[3]).ok_or_else(|| {
            ReplyError::text(format!("{} {NAME_WITH_SPACES}", String::from_utf8_lossy(&attribute)))
        })
    };
    match &attribute[..] {
        b"lib-name" => {
            let value = value()?;
            admit_label(cx.session, |labels| &labels.library, value.as_deref())?;
            cx.session.client.labels().library = value;
        }
        b"lib-ver" => {
            let value = value()?;
            admit_label(cx.session, |labels| &labels.library_version, value.as_deref())?;
            cx.session.client.labels().library_version = value;
        }
        _ => {
            let shown = String::from_utf8_lossy(&args[2]).into_owned();
            return Err(ReplyError::text(format!("Unrecognized option '{shown}'")));
        }
    }
    ok(reply)
}

fn trace_context(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 4 {
        return Err(ReplyError::arity("CLIENT|TRACECONTEXT"));
    }
    let text = |index: usize| args.get(index).and_then(|bytes| std::str::from_utf8(bytes).ok());
    let trace = match text(2) {
        Some(word) if word.eq_ignore_ascii_case("off") && args.len() == 3 => None,
        Some(parent) => Some(TraceContext::parse(parent, text(3)).ok_or(ReplyError::err(
            "Invalid traceparent, expected 00-<32 hex digits>-<16 hex digits>-<2 hex digits>",
        ))?),
        None => return Err(ReplyError::err("Invalid traceparent")),
    };
    cx.session.set_trace_for_next(trace);
    ok(reply)
}
