//! The commands that a client has queued since `MULTI`.

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose, Refused};
use hypercache_command::Command;
use hypercache_command::spec::{Flags, Run};
use hypercache_resp::args::Span;
use hypercache_resp::{Args, OwnedArgs};
use hypercache_store::Selected;

#[derive(Clone)]
pub struct Queued {
    pub command: &'static Command,
    pub args: OwnedArgs,
}

#[derive(Default)]
pub struct Transaction {
    pub queued: Vec<Queued>,
    /// The total size of the queued commands.
    pub bytes: usize,
    /// A command could not be queued, so `EXEC` will abort.
    pub has_failed: bool,
    /// The store that the queued commands have selected, if they have.
    pub selected: Option<Selected>,
}

impl Transaction {
    /// The memory needed to queue `args`, including the overhead of each argument.
    pub fn measure(args: Args<'_>) -> usize {
        args.bytes() + args.len() * size_of::<Span>()
    }

    /// Whether its commands need nothing of the connection, so that another thread can run them.
    pub fn has_only_data(&self) -> bool {
        let mut specs = self.queued.iter().map(|queued| queued.command.spec);
        specs.all(|spec| matches!(spec.run, Run::Data(_)) && !spec.flags.has(Flags::WRAPPED))
    }

    /// The memory of the queue.
    #[inline]
    pub fn held_bytes(&self) -> usize {
        self.bytes + self.queued.capacity() * size_of::<Queued>()
    }

    /// Checks that `args` can be queued, and that the whole transaction can then be copied twice, as forwarding it
    /// does.
    #[inline]
    pub fn check_memory(&self, args: Args<'_>) -> Result<(), Refused> {
        let before = self.bytes + size_of_val(self.queued.as_slice());
        let after = before + Self::measure(args) + size_of::<Queued>();
        if before / BYTES_MIN == after / BYTES_MIN || self.has_failed {
            return Ok(());
        }
        BUDGET.check(Purpose::Request, 3 * after - before)
    }

    /// Queues a command, unless the transaction is going to abort anyway.
    pub fn push(&mut self, command: &'static Command, args: Args<'_>) {
        if !self.has_failed {
            self.bytes += Self::measure(args);
            self.queued.push(Queued { command, args: args.to_owned() });
        }
    }

    /// Makes `EXEC` abort, and frees the queue.
    pub fn fail(&mut self) {
        *self = Self { has_failed: true, ..Self::default() };
    }
}
