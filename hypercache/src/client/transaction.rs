//! The commands that a client has queued since `MULTI`.

use crate::budget::BUDGET;
use crate::budget::BYTES_MIN;
use crate::budget::Purpose;
use crate::budget::Refused;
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

    /// Checks that `args` can be queued, and that the whole transaction can then be copied twice, as forwarding it does.
    #[inline]
    pub fn check_memory(&self, args: Args<'_>) -> Result<(), Refused> {
        let before = self.bytes + size_of_val(self.queued.as_slice());
        let after = before + Self::measure(args) + size_of::<Queued>();
        if before / BYTES_MIN == after / BYTES_MIN || self.spoiled {
            return Ok(());
        }
        BUDGET.check(Purpose::Request, 3 * after - before)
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
