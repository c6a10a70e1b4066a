//! The `HELP` subcommands that return Redis's own text.

use hypercache_resp::{Args, ReplyWriter};

use crate::spec::{Group, Handler, Run};
use crate::{Context, Outcome, Spec};

/// Like `Spec::help`, with a data handler.
pub const fn entry(since: &'static str, group: Group, handler: Handler) -> Spec {
    Spec { run: Run::Data(handler), admin_handler: None, ..Spec::help(since).group(group) }
}

/// Replies with `lines`, followed by the two lines about `HELP` itself.
pub fn write(_: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter, lines: &[&str]) -> Outcome {
    reply.array(lines.len() + 2);
    lines.iter().chain(&["HELP", "    Print this help."]).for_each(|line| reply.simple(line));
    Ok(())
}
