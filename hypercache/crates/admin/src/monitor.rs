//! `MONITOR`.

use hypercache_command::Flow;
use hypercache_command::spec::{Flags, Group, SessionCommand, Spec};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_session::monitors::Monitoring;

use crate::{Context, Handler, Outcome};

pub const COMMANDS: &[Spec] = &[Spec::session("MONITOR", 1, &Handler::new(monitor))
    .session_tag(SessionCommand::Monitor)
    .group(Group::Server)
    .with(Flags::ADMIN)
    .doc("1.0.0", "Listens for all requests received by the server in real-time.", "", "O(1)")];

/// `MONITOR`. As in Redis, repeating it has no effect and no reply.
fn monitor(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if cx.session.pushes.monitoring.is_none() {
        cx.session.pushes.monitoring =
            Some(Box::new(Monitoring::begin(&cx.node.profiler.monitors, &cx.session.client)));
        reply.ok();
    }
    Ok(Flow::Continue)
}
