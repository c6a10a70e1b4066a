//! The `HELP` subcommand of every container, generated from the command table.

use hypercache_command::table::table;
use hypercache_command::{Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};

use crate::{Context, Outcome};

/// Lists the subcommands of the called command's container, in the format of Redis's help texts.
pub(super) fn help(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let container = cx.call.command.container.and_then(|container| table().find(container.name.as_bytes()));
    let container = container.ok_or_else(|| ReplyError::unknown_command(args))?;
    let subcommands: Vec<_> = table().subcommands_of(container).collect();
    reply.array(1 + 2 * subcommands.len());
    let name =
        cx.node.names.new_name(container.name.as_bytes()).unwrap_or(&container.name).to_ascii_uppercase();
    reply.simple(&format!("{name} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"));
    for subcommand in subcommands {
        let spec = subcommand.spec;
        reply.simple(format!("{} {}", spec.name, spec.syntax).trim_end());
        reply.simple(&format!("    {}", spec.summary));
    }
    Ok(Flow::Continue)
}
