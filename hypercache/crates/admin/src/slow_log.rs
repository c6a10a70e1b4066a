//! `SLOWLOG`: Redis's name for the command log of slow commands.

use hypercache_command::ReplyError;
use hypercache_command::spec::{Flags, Group, Spec, Tip};
use hypercache_command_engine::profiler::command_log::LogKind;
use hypercache_resp::{Args, ReplyWriter};

use crate::command_log::{Action, count, run};
use crate::{Context, Handler, Outcome, survey};

pub const COMMANDS: &[Spec] = &[Spec::container("SLOWLOG", Group::Server, SLOWLOG)
    .with(Flags::HTTP)
    .container_doc("2.2.12", "A container for slow log commands.")];

const SLOWLOG: &[Spec] = &[
    Spec::node("GET", -2, &Handler::new(get))
        .with(Flags::ADMIN)
        .tips(&[Tip::AllNodes, Tip::Nondeterministic])
        .doc(
            "2.2.12",
            "Returns the slow log's entries, 10 by default. A count of -1 returns all entries.",
            "[count] [NODE name]",
            "O(N) where N is the number of entries returned",
        ),
    Spec::help("6.2.0"),
    Spec::node("LEN", 2, &Handler::new(len))
        .with(Flags::ADMIN)
        .tips(&[Tip::AllNodes, Tip::AggSum, Tip::Nondeterministic])
        .doc("2.2.12", "Returns the number of entries in the slow log.", "", "O(1)"),
    Spec::node("RESET", 2, &Handler::new(reset))
        .with(Flags::ADMIN)
        .tips(&[Tip::AllNodes, Tip::AllSucceeded])
        .doc(
            "2.2.12",
            "Clears all entries from the slow log.",
            "",
            "O(N) where N is the number of entries in the slowlog",
        ),
];

/// The default count of `SLOWLOG GET`.
const COUNT_DEFAULT: usize = 10;

fn get(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let (length, node) = survey::node_option(args);
    let count = match length {
        2 => COUNT_DEFAULT,
        3 => count(&args[2])?,
        _ => return Err(ReplyError::misused_subcommand(args)),
    };
    run(cx, LogKind::Slow, Action::Get(count), node.as_deref(), reply)
}

fn len(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    run(cx, LogKind::Slow, Action::Len, None, reply)
}

fn reset(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    run(cx, LogKind::Slow, Action::Reset, None, reply)
}
