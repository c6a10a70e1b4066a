//! A command invocation and its result, as the executors pass them to each other.

use std::time::Instant;

use crate::command::Command;
use crate::command::context::Effects;
use crate::resp::Args;

/// A request on its way down.
#[derive(Clone, Copy)]
pub struct Call<'a> {
    /// What it asks for.
    pub command: &'static Command,
    /// Its arguments, the name first.
    pub args: Args<'a>,
    /// When the turn of its batch came: from here its service time counts.
    pub received: Instant,
    /// Its place in the batch that arrived together, from 0.
    pub position: u32,
}

impl<'a> Call<'a> {
    /// The keys among its arguments.
    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let args = self.args;
        self.command.spec.keys.positions(args).filter_map(move |at| args.get(at))
    }
}

/// What the door does after the reply.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// Goes on.
    #[default]
    Continue,
    /// Sends what is written and closes.
    Close,
    /// Waits for the reply, which comes later: see the session's `waiting`.
    Wait,
    /// Goes on; other nodes give the reply, whose place is here: see the session's `outbox`.
    Later,
    /// Has not run: it is to be run again elsewhere, once other nodes have answered what came before it, or once the
    /// session's `hold` is released.
    Hold,
}

/// How a request ended, its reply being written.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Execution {
    /// What the door does next.
    pub flow: Flow,
    /// What happened to the data.
    pub effects: Effects,
    /// It has only been put aside for `EXEC`, which will count it.
    pub queued: bool,
}
