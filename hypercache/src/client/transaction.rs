//! The commands that a client has queued since `MULTI`.

use crate::command::Command;
use crate::resp::Args;
use crate::resp::OwnedArgs;
use crate::resp::args::Span;

/// A command that waits for `EXEC`.
#[derive(Clone)]
pub struct Queued {
    /// What it asks for.
    pub command: &'static Command,
    /// Its arguments.
    pub args: OwnedArgs,
}

/// What has been queued since `MULTI`.
#[derive(Default)]
pub struct Transaction {
    /// The commands, in order.
    pub queued: Vec<Queued>,
    /// What they measure together, in bytes.
    pub bytes: usize,
    /// A command could not be queued: `EXEC` will refuse them all.
    pub spoiled: bool,
}

impl Transaction {
    /// Bytes that it takes to keep `args`: an empty argument has a place, too.
    pub fn measure(args: Args<'_>) -> usize {
        args.bytes() + args.len() * size_of::<Span>()
    }

    /// Takes in a command; one that will be refused with the rest need not be kept.
    pub fn push(&mut self, command: &'static Command, args: Args<'_>) {
        if !self.spoiled {
            self.bytes += Self::measure(args);
            self.queued.push(Queued { command, args: args.to_owned() });
        }
    }

    /// Has `EXEC` refuse it, and gives up what was queued.
    pub fn spoil(&mut self) {
        *self = Self { spoiled: true, ..Self::default() };
    }
}
