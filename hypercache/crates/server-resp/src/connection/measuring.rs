//! The connection's part in measuring commands whose replies wait.

use std::time::{Duration, Instant};

use hypercache_command::{Execution, ReplyError};
use hypercache_command_engine::Completion;
use hypercache_command_engine::observed::blocks_on_request;
use hypercache_session::parked::Parked;
use hypercache_telemetry::nanoseconds;

use crate::connection::{Connection, Progress};

/// A read waits if a later command of its pipeline waits, which is not known when the read runs. So a connection defers
/// whole batches until this many batches in a row have not waited. After that, the connection defers only from the
/// first command that waits.
const DEFERRED_BATCHES: u8 = 128;
/// A connection that has never waited defers this many whole batches. Deferring adds about a quarter to the cost of a
/// pipelined read.
pub(super) const FIRST_DEFERRED_BATCHES: u8 = 16;

/// Commands that were read with one batch, but run in a later one.
pub(super) struct Backlog {
    arrived: Instant,
    bytes: usize,
    /// The commands wait for a leader or a database, and not just for earlier commands.
    is_held: bool,
}

impl<S> Connection<S> {
    /// Reports the deferred commands, unless their replies still wait. The report precedes the replies, so a client
    /// that has its reply finds the command in the statistics.
    #[inline(never)]
    pub(super) fn settle(&mut self) {
        if self.gathering.is_some() || self.awaited.is_some() {
            return;
        }
        let was_delayed = self.session.is_delayed();
        self.shared.executor.settle(&mut self.session);
        self.deferred_batches =
            if was_delayed { DEFERRED_BATCHES } else { self.deferred_batches.saturating_sub(1) };
        self.session.defers = self.deferred_batches > 0;
    }

    /// Reports the commands that are still in progress when the connection ends.
    pub(super) fn settle_abandoned(&mut self) {
        if let Some(waiting) = self.session.unpark() {
            self.measure_parked(&waiting.parked, &Ok(Execution::default()), Duration::ZERO, 0);
        }
        self.shared.executor.settle(&mut self.session);
    }

    /// Measures a parked command that has ended. `took` is its execution time on this node.
    pub(super) fn measure_parked(
        &mut self,
        parked: &Parked,
        result: &Result<Execution, ReplyError>,
        took: Duration,
        reply_bytes: usize,
    ) {
        let completion = Completion { result, took, remote: parked.remote.get(), reply_bytes };
        self.shared.executor.completed(&parked.call(), &mut self.session, completion);
    }

    /// Adds the time that the backlog has waited to the batch that begins `now`.
    #[cold]
    pub(super) fn resume_backlog(&mut self, now: Instant) {
        let Some(backlog) = &self.backlog else { return };
        let waited = now.saturating_duration_since(backlog.arrived);
        self.session.timer.backdate(waited);
        if backlog.is_held {
            self.session.defer().waited.hold_ns = nanoseconds(waited);
        }
    }

    /// Remembers when the rest of `input` arrived, if the server rather than the client delays that input.
    #[cold]
    pub(super) fn note_backlog(&mut self, progress: Progress, input: &[u8], began: Instant) {
        let is_delayed = match progress {
            // As with `CLIENT PAUSE`, a delay that the operator has asked for is not latency.
            Progress::Held => !self.session.rules.is_delayed(),
            Progress::Run => self.session.routing.outbox.is_some(),
            Progress::Waiting => {
                self.session.waiting().is_some_and(|it| !blocks_on_request(&it.parked.call()))
            }
            _ => false,
        };
        let unread = self.parser.unread(input);
        let consumed = input.len() - unread;
        let earlier = self.backlog.take().filter(|backlog| backlog.bytes > consumed);
        if is_delayed && unread > 0 {
            let (arrived, bytes) = earlier.map_or((began, unread), |it| (it.arrived, it.bytes - consumed));
            self.backlog = Some(Box::new(Backlog { arrived, bytes, is_held: progress == Progress::Held }));
        }
    }
}
