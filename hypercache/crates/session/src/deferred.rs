//! Commands whose latency and outcome are not known yet, because their batch's replies may have to wait.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use hypercache_command::context::Effects;
use hypercache_command::{Command, ReplyError};
use hypercache_resp::OwnedArgs;
use hypercache_telemetry::{Peer, ShownKey, TraceContext, Waited};

/// A batch defers at most this many commands and bytes of arguments. Further commands are reported without the waits.
const COMMANDS_MAX: usize = 16_384;
const BYTES_MAX: usize = 4 << 20;
/// A thread reuses this many lists, if they have not grown beyond `POOLED_BYTES_MAX`.
const POOLED_MAX: usize = 64;
const POOLED_BYTES_MAX: usize = 16 << 10;

thread_local! {
    #[expect(clippy::vec_box, reason = "sessions hold the boxes, which are reused too")]
    static POOL: RefCell<Vec<Box<Deferred>>> = const { RefCell::new(Vec::new()) };
}

/// How far a command got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// It was refused before it ran.
    Refused,
    /// It was queued for `EXEC`.
    Queued,
    /// Other nodes have yet to reply.
    Forwarded,
    Executed,
    /// `EXEC` ran it.
    InTransaction,
}

/// What the slow log, the log line and the span need of a command's arguments.
#[derive(Debug)]
pub enum SavedArgs {
    /// All arguments, as a range of `Deferred::args`.
    Whole(Range<usize>),
    /// A summary of a large command's arguments.
    Excerpt(Box<Excerpt>),
}

/// The arguments of a command that is too large to copy.
#[derive(Debug)]
pub struct Excerpt {
    /// Redacted and truncated for the slow log.
    pub args: Vec<Box<[u8]>>,
    /// The first key.
    pub key: ShownKey,
    /// Whether the argument after the name is its only key.
    pub starts_with_key: bool,
    /// The script or function that it calls.
    pub script: Option<String>,
    /// The size of all arguments.
    pub bytes: usize,
}

/// What is known about a command when it ends.
#[derive(Debug)]
pub struct Observation {
    pub command: &'static Command,
    /// The index of the selected store.
    pub store: u16,
    /// Its position in the batch.
    pub position: u32,
    pub stage: Stage,
    /// When `service_ns` ended.
    pub ended: Instant,
    /// Its latency so far.
    pub service_ns: u64,
    /// The part of the latency spent executing.
    pub execution_ns: u64,
    /// The part of the latency before execution.
    pub queue_ns: u64,
    /// The size of its reply.
    pub reply_bytes: usize,
    pub effects: Effects,
    /// See `Execution::on_replica`.
    pub on_replica: bool,
    pub error: Option<Box<ReplyError>>,
    /// The caller's trace.
    pub parent: Option<Box<TraceContext>>,
    /// The client's identity, if a later command of the batch could have changed it.
    pub peer: Option<Arc<Peer>>,
}

/// A command that a forwarded `EXEC` ran.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nested {
    /// Its `Effects::changes` on this node.
    pub changes: u32,
    /// The index of its store.
    pub store: u16,
    /// Its execution time.
    pub execution_ns: u64,
    pub reply_bytes: usize,
    pub error: Option<ReplyError>,
}

/// The measurements of a forwarded command.
#[derive(Debug, Default)]
pub struct Remote {
    /// The execution time of all its parts.
    pub execution_ns: u64,
    /// The waits of the commands that were forwarded together. Only the first of them has these.
    pub waited: Waited,
    /// The subscription to invalidations that their only leader has confirmed, or 0. Only the first of them has it.
    pub subscription: u64,
    /// The commands of a transaction.
    pub nested: Vec<(OwnedArgs, Nested)>,
}

/// The deferred commands of one batch.
#[derive(Debug, Default)]
pub struct Deferred {
    /// In the order in which they ended or were forwarded.
    pub commands: Vec<(Observation, SavedArgs)>,
    /// The arguments of all of them.
    pub args: OwnedArgs,
    /// The approximate size of `args` and the excerpts.
    pub bytes: usize,
    /// Whether the replies have begun to wait for a commit or for other nodes.
    pub is_delayed: bool,
    /// The waits that have ended.
    pub waited: Waited,
    /// On a leader: what a forwarded `EXEC` has just run.
    pub nested: Vec<Nested>,
    /// No command before this index is `Stage::Forwarded`.
    answered: usize,
}

impl Deferred {
    /// An empty list. Lists are pooled per thread, so a batch does not allocate and an idle connection holds none.
    pub fn acquire() -> Box<Self> {
        POOL.try_with(|pool| pool.borrow_mut().pop()).ok().flatten().unwrap_or_default()
    }

    /// Returns a list to the pool.
    pub fn release(mut self: Box<Self>) {
        if self.bytes + self.commands.capacity() * size_of::<Observation>() > POOLED_BYTES_MAX {
            return;
        }
        let (mut commands, mut args) = (std::mem::take(&mut self.commands), std::mem::take(&mut self.args));
        commands.clear();
        args.clear();
        *self = Self { commands, args, ..Self::default() };
        POOL.try_with(|pool| {
            let mut pool = pool.borrow_mut();
            if pool.len() < POOLED_MAX {
                pool.push(self);
            }
        })
        .ok();
    }

    /// Whether it has reached its memory limit.
    pub fn is_full(&self) -> bool {
        self.commands.len() >= COMMANDS_MAX || self.bytes >= BYTES_MAX
    }

    /// The first command that still waits for other nodes. Their replies are handled in order.
    #[inline]
    pub fn next_forwarded(&mut self) -> Option<&mut Observation> {
        self.answered +=
            self.commands[self.answered..].iter().position(|(it, _)| it.stage == Stage::Forwarded)?;
        Some(&mut self.commands[self.answered].0)
    }

    /// Marks the commands from this batch position on as failed, because their replies are not sent.
    pub fn fail_from(&mut self, position: u32, error: &ReplyError) {
        for (command, _) in
            self.commands.iter_mut().filter(|(it, _)| it.position >= position && it.stage != Stage::Queued)
        {
            command.error = Some(Box::new(error.clone()));
        }
    }
}
