//! A command invocation and its result, as the executors pass them to each other.

use std::time::Instant;

use hypercache_resp::Args;

use crate::Command;
use crate::context::Effects;

/// A request as it passes through the executors.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// The resolved command.
    pub command: &'static Command,
    /// The arguments, starting with the command name.
    pub args: Args<'a>,
    /// When processing of its batch began. Its service time is measured from here.
    pub received: Instant,
    /// Its zero-based position in the batch.
    pub position: u32,
}

impl<'a> Call<'a> {
    /// The keys among its arguments.
    #[inline]
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let args = self.args;
        // Most commands have one key, which is much cheaper to find than `positions`.
        let several = (!self.command.has_one_key(args)).then(|| self.command.spec.keys.positions(args));
        let positions = several.is_none().then_some(1).into_iter().chain(several.into_iter().flatten());
        positions.filter_map(move |at| args.get(at))
    }
}

/// What the connection does after a command.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Continues with the next request.
    #[default]
    Continue,
    /// Sends the pending replies and closes.
    Close,
    /// Blocks until the reply is available; see the session's `waiting`.
    Wait,
    /// Continues. Other nodes supply the reply, which keeps its position; see the session's `outbox`.
    Later,
    /// The command has not run. It must run again later: on another node or thread, after other nodes have
    /// answered the commands before it, or after the session's `hold` is released.
    Hold,
}

/// The result of a request, apart from its reply.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Execution {
    /// What the connection does next.
    pub flow: Flow,
    /// The command's effects on the data.
    pub effects: Effects,
    /// The command was only queued. `EXEC` counts it when it runs.
    pub queued: bool,
    /// This node's replica served the read.
    pub on_replica: bool,
}
