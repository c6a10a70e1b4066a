//! The steps around a command for which `Command::may_be_long` holds. Other commands pay one comparison for them.

use hypercache_command::context::Wait;
use hypercache_command::error::{self, Cause};
use hypercache_command::spec::{Flags, Keys};
use hypercache_command::{Call, Context, ReplyError};
use hypercache_resp::ReplyWriter;
use hypercache_session::Session;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::session::Thread;
use hypercache_store::script_gate::Impatience;
use hypercache_telemetry::operation::{self, Operation};

use crate::Engine;
use crate::lock_waits::impatience;
use crate::long::{Signature, Trial};

/// What is under way while the handler runs.
pub(super) struct Unusual {
    trial: Option<Trial>,
    flushing: Option<Operation>,
    /// For a read without keys, whose handler takes its own locks.
    _impatience: Option<Impatience>,
    /// Where its reply begins.
    mark: usize,
}

impl Engine {
    /// Call it under the command's locks. Fails with `error::LONG` if the command must run on a worker. On a worker, it
    /// trades the locks for a loan of the keys.
    #[inline(never)]
    pub(super) fn begin_unusual(
        &self,
        call: &Call<'_>,
        session: &Session,
        context: &mut Context<'_>,
        mark: usize,
    ) -> Result<Option<Box<Unusual>>, ReplyError> {
        let (spec, store) = (call.command.spec, context.store());
        let (writes, has_keys) = (spec.flags.has(Flags::WRITE), spec.keys != Keys::None);
        if writes && !has_keys && matches!(session.thread, Thread::Shared) && self.has_long_locks() {
            return Err(error::LONG);
        }
        let signature = signature_in(context, call);
        let trial = signature.map(|signature| self.begin_trial(signature, session)).transpose()?;
        if let Thread::Worker(annex) = session.thread
            && call.command.can_borrow_keys(call.args)
        {
            let now = context.now();
            context.locks().lend((&self.registry, store), call.keys(), (writes, now), annex);
        } else if has_keys && trial.is_none() {
            return Ok(None);
        }
        let flushing = spec.flags.has(Flags::FLUSHES).then(|| operation::STORE_FLUSH.start());
        let is_repeatable = !has_keys && spec.flags.has(Flags::READONLY);
        Ok(Some(Box::new(Unusual {
            trial,
            flushing,
            _impatience: impatience(session).filter(|_| is_repeatable),
            mark,
        })))
    }

    /// Call it after the handler, and before the commit.
    #[inline(never)]
    #[expect(clippy::boxed_local, reason = "the caller would need code to move it out")]
    pub(super) fn end_unusual(
        &self,
        unusual: Box<Unusual>,
        (call, outcome): (&Call<'_>, &Result<Option<Box<Wait>>, ReplyError>),
        session: &mut Session,
        context: &mut Context<'_>,
        reply: &mut ReplyWriter,
    ) {
        if outcome.is_err() {
            // A postponed command runs again, and no error replaces its partial reply.
            reply.truncate(unusual.mark);
        } else if let Some(trial) = unusual.trial {
            self.end_trial(trial);
        }
        context.locks().take_back();
        let Some(flushing) = unusual.flushing else { return };
        match outcome {
            Err(refusal) if refusal.cause() == Cause::Client => flushing.refuse(),
            _ => flushing.finish(outcome, |error| error.prefix),
        }
        if outcome.is_ok() {
            session.await_commit(PendingCommit::of_flush(call.command));
        }
    }

    /// Whether a command that locks whole stores would have to wait long.
    fn has_long_locks(&self) -> bool {
        let mut keyspaces = self.registry.all().map(|store| store.keyspace());
        keyspaces.any(|it| (0..it.shards()).any(|shard| it.is_lent(shard) || it.is_stuck(shard)))
    }
}

/// The signature of a command whose keys are locked in `context`.
pub(super) fn signature_in(context: &Context<'_>, call: &Call<'_>) -> Option<Signature> {
    // Only `seen` uses the known hash, and only `stored` accepts a key of another store.
    let is_known = call.command.has_one_key(call.args);
    Signature::of(call, context.store(), |key| {
        let entry = if is_known { context.seen(key) } else { context.stored(key) };
        entry.map_or(0, |entry| entry.plain_bytes())
    })
}
