//! The loop of one RESP connection: it reads requests, runs the batch in place and writes the replies.

mod batch;
mod duplex;
mod end_reason;
mod gathering;
mod invalidations;
mod measuring;
mod oversized;
mod receiving;
mod sending;
mod state;
#[cfg(test)]
mod tests;
mod waiting;

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use hypercache_command::table::Recent;
use hypercache_resp::request::Parser;
use hypercache_resp::written::Written;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::{Client, CloseReason, Session};
use hypercache_telemetry::Sent;
pub(super) use state::{Admission, ConnectionState};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::assignments::Assignment;
use crate::connection::duplex::Duplex;
use crate::connection::end_reason::EndReason;
use crate::connection::gathering::Gathering;
use crate::connection::invalidations::CachingBatch;
use crate::connection::measuring::Backlog;
use crate::connection::state::Closing;
use crate::worker::Buffers;
use crate::{Shared, round};

/// The capacity that the reply buffer retains between batches.
const REPLY_BYTES_RETAINED: usize = 256 * 1024;

/// What the connection does next.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// All complete requests have run, so the connection reads more.
    Read,
    /// The connection has read input, and runs it after the round's other connections have read.
    Arrived,
    /// There is more to run once the replies are sent.
    Run,
    /// A command waits for `CLIENT PAUSE` to end. `writes` is whether it may change data.
    Paused { writes: bool },
    /// A command waits for the database that it names to be created, for a partition's leader, or for a client rule.
    Held,
    /// A command is parked.
    Waiting,
    /// The batch waits for the replies to its forwarded commands.
    Gathering,
    /// The connection ends once the replies are sent.
    End(EndReason),
}

/// A signal to the connection from another task.
enum Signal {
    /// The connection must close.
    Disconnected(CloseReason),
    /// The connection has become the redirect target of a tracking client.
    Target,
    /// The node is shutting down.
    Stopping,
}

/// Serves a connection until it ends, or returns its state when its thread assignment must be renewed.
///
/// Many connections may be idle, so this future must stay small. Rare waits are boxed when they occur.
pub(super) fn serve<S>(
    stream: S,
    state: Box<ConnectionState>,
    shared: Arc<Shared>,
    buffers: Rc<Buffers>,
) -> impl Future<Output = Option<Box<ConnectionState>>>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let ConnectionState { session, assignment, parser, pending, deferred_batches, closing } = *state;
    let names =
        if session.on_sentinel_port() { &shared.node.sentinel_port.names } else { &shared.node.names };
    let recent = Recent::of(names.clone());
    let mut connection = Connection {
        stream: Duplex::new(stream, Arc::clone(&session.client), Arc::clone(&shared.node.settings)),
        session,
        shared,
        buffers,
        assignment,
        parser,
        pending,
        gathering: None,
        caching: None,
        backlog: None,
        deferred_batches,
        unsent: Written::default(),
        unflushed: 0,
        awaited: None,
        ready: None,
        yields: false,
        sent: Sent::default(),
        filled: false,
        recent,
        closing,
    };
    async move {
        let ended = connection.run().await;
        if ended.is_some() && (connection.session.waiting().is_some() || connection.gathering.is_some()) {
            Box::pin(connection.send_last_reply()).await;
        }
        connection.leave(ended)
    }
}

struct Connection<S> {
    stream: Duplex<S>,
    session: Session,
    shared: Arc<Shared>,
    buffers: Rc<Buffers>,
    assignment: Assignment,
    parser: Parser,
    /// Input that is incomplete or has not run yet.
    pending: Vec<u8>,
    /// The batch that waits for other nodes, if any.
    gathering: Option<Box<Gathering>>,
    /// Set from the start of a batch until its replies are ready, if the client receives invalidations.
    caching: Option<CachingBatch>,
    backlog: Option<Box<Backlog>>,
    /// How many more batches are deferred from their first command; see `measuring`.
    deferred_batches: u8,
    /// Replies that the socket did not accept immediately.
    unsent: Written,
    /// The size of replies that the stream accepted in full. A TLS stream may buffer them until it is flushed.
    unflushed: usize,
    /// What must be acknowledged before `unsent` is sent.
    awaited: Option<PendingCommit>,
    /// When `unsent` became ready to send. None if everything has been sent.
    ready: Option<Instant>,
    /// The thread's other connections run before `unsent` is sent.
    yields: bool,
    /// The timing of the last flush.
    sent: Sent,
    /// The last read filled its buffer, so more input is likely.
    filled: bool,
    /// Caches the last command lookup, because most clients repeat the same command.
    recent: Recent,
    /// Logs the close when dropped, even if a command panics. This field is declared last, so that it is dropped last.
    closing: Closing,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Returns why the connection ended, or none if it owes no reply and may move to another thread.
    async fn run(&mut self) -> Option<EndReason> {
        let (client, shared) = (Arc::clone(&self.session.client), Arc::clone(&self.shared));
        let (stopping, is_target) = (Cell::new(false), Cell::new(false));
        let poll_signal = || match client.close_reason() {
            Some(reason) => Some(Signal::Disconnected(reason)),
            None if !stopping.get() && *shared.stopping.borrow() => Some(Signal::Stopping),
            None if !is_target.get() && client.tracking.is_target() => Some(Signal::Target),
            None => None,
        };
        let mut next_signal = std::pin::pin!(client.until(&poll_signal));
        let mut progress = Progress::Read;
        loop {
            // While the client's script runs on another thread, push messages wait until after the script's reply.
            let reads = matches!(progress, Progress::Read | Progress::Waiting);
            let listens = reads && self.session.can_receive_pushes() && self.session.receives();
            let ends = stopping.get() && !self.is_under_way(progress);
            let mut step = tokio::select! {
                biased;
                step = self.step(progress) => step,
                () = client.mailbox.filled(), if listens => Ok(progress),
                signal = &mut next_signal => {
                    match signal {
                        Signal::Disconnected(reason) => return Some(EndReason::Disconnected(reason)),
                        // The next iteration starts polling the mailbox.
                        Signal::Target => is_target.set(true),
                        Signal::Stopping => {
                            // Input that arrived before the shutdown may not have been noticed yet. Yielding lets the
                            // runtime poll the sockets, so that all of it is read.
                            stopping.set(true);
                            tokio::task::yield_now().await;
                        }
                    }
                    next_signal.set(client.until(&poll_signal));
                    continue;
                }
                // Scripts, forwarded commands and commands whose commit was postponed still get their replies.
                () = std::future::ready(()), if ends => match self.awaited {
                    Some(_) => Ok(Progress::End(EndReason::Shutdown)),
                    None => return Some(EndReason::Shutdown),
                },
            };
            if matches!(step, Ok(Progress::Arrived)) {
                round::yield_to_round().await;
                self.buffers.round.look_ahead(&shared.node.registry);
                step = Ok(poll_fn(|cx| Poll::Ready(self.run_pending(cx, self.pending.len()))).await);
            }
            if self.caching.is_some() && self.gathering.is_none() {
                Box::pin(self.put_invalidations_first(&client)).await;
            }
            // Other messages follow the batch's replies. A subscription is thus confirmed before its first message, and a
            // command's reply precedes its notifications, even if another client's write unblocked it.
            self.take_pushes(&client);
            if std::mem::take(&mut self.yields) {
                round::yield_to_round().await;
            }
            if self.awaited.is_some()
                && let Ok(next) = step
                && self.postpones_commit(progress, next)
            {
                progress = next;
                continue;
            }
            let released = self.release_replies(progress, &shared, &client).await;
            match released.and_then(|()| continuation(step, &client)) {
                Ok(next) => progress = next,
                Err(end_reason) => return Some(end_reason),
            }
            // Yield after each full buffer, so that a client that never stops sending cannot monopolize the thread.
            if std::mem::take(&mut self.filled) || progress == Progress::Run {
                tokio::task::yield_now().await;
            }
            let is_reassigned = shared.assignments.is_revised(&self.assignment);
            if is_reassigned && progress == Progress::Read && !stopping.get() && self.stream.early.is_empty()
            {
                return None;
            }
        }
    }

    /// Waits for the commit of the buffered replies, and sends them. `last` is the step that has produced them.
    #[inline(always)]
    async fn release_replies(
        &mut self,
        last: Progress,
        shared: &Shared,
        client: &Client,
    ) -> Result<(), EndReason> {
        if let Some(due) = self.awaited.take() {
            // A blocked command may have taken an element, which the client must get even if it is being disconnected.
            let is_owed = last == Progress::Waiting || self.session.waiting().is_some();
            if let Err(reason) = Box::pin(self.wait_for_commit(due, client, is_owed)).await {
                // Discard a partly forwarded batch, because it holds local replies that would acknowledge the
                // uncommitted writes.
                self.gathering = None;
                return Err(reason);
            }
        }
        let unsent = self.unsent.len() + std::mem::take(&mut self.unflushed);
        // A shutdown waits for replies that are being sent. Only a disconnect interrupts them.
        let flushed = tokio::select! {
            biased;
            flushed = self.flush() => flushed,
            reason = wait_while_blocked(shared, client, unsent) => return Err(EndReason::Disconnected(reason)),
        };
        self.report_sent();
        flushed.map_err(|error| match error.kind() {
            io::ErrorKind::QuotaExceeded => EndReason::QueryBuffer,
            _ => EndReason::Error,
        })
    }

    /// Releases the thread's resources. Returns the connection's state, unless it has ended.
    fn leave(mut self, ended: Option<EndReason>) -> Option<Box<ConnectionState>> {
        if let Some(end_reason) = ended {
            self.closing.end_reason = end_reason;
            self.settle_abandoned();
            self.session.emit_records(&self.shared.node.telemetry, self.sent);
            return None;
        }
        let Self { session, assignment, parser, pending, deferred_batches, closing, .. } = self;
        Some(Box::new(ConnectionState { session, assignment, parser, pending, deferred_batches, closing }))
    }

    /// Moves pending push messages to the output, if the client may receive them now.
    fn take_pushes(&mut self, client: &Client) {
        // An invalidation must not overtake the reply to a forwarded read.
        if self.session.can_receive_pushes() && client.mailbox.waiting_bytes() > 0 && self.gathering.is_none()
        {
            let take = || client.mailbox.take();
            let waiting = self.session.waiting();
            let messages = waiting.map_or_else(|| Some(take()), |waiting| waiting.parked.while_waiting(take));
            self.unsent.absorb(messages.unwrap_or_default());
            client.note_unsent(self.unsent.len());
        }
    }

    /// Reports the commands whose replies were sent. A partly forwarded batch is reported once it is complete.
    fn report_sent(&mut self) {
        if let Some(ready) = self.ready.take() {
            self.note_flush(ready);
        }
        if self.gathering.is_none() {
            self.session.emit_records(&self.shared.node.telemetry, std::mem::take(&mut self.sent));
        }
    }

    /// Takes one step: reads, runs or waits.
    async fn step(&mut self, progress: Progress) -> io::Result<Progress> {
        Ok(match progress {
            Progress::Read if self.pending.is_empty() && !self.parser.is_discarding() => self.read().await,
            Progress::Read => self.read_more().await?,
            Progress::Run => poll_fn(|cx| Poll::Ready(self.run_pending(cx, 0))).await,
            Progress::Paused { writes } => {
                let pause = Arc::clone(&self.shared.node.pause);
                Box::pin(pause.released(writes)).await;
                poll_fn(|cx| Poll::Ready(self.run_pending(cx, 0))).await
            }
            Progress::Held if self.session.rules.is_delayed() => Box::pin(self.wait_for_rule()).await?,
            Progress::Held => {
                if let Some(hold) = &mut self.session.hold {
                    Box::pin(hold.released()).await;
                }
                poll_fn(|cx| Poll::Ready(self.run_pending(cx, 0))).await
            }
            Progress::Waiting => Box::pin(self.wait()).await?,
            Progress::Gathering => Box::pin(self.gather()).await,
            Progress::Arrived | Progress::End(_) => progress,
        })
    }

    /// Publishes this connection's memory usage.
    fn account(&self) {
        let client = &self.session.client;
        client.note_query_free(self.pending.capacity() - self.pending.len());
        self.shared.node.clients.account(client);
    }
}

/// The next state after a step whose replies have been sent, or why the connection ends.
#[inline(always)]
fn continuation(step: io::Result<Progress>, client: &Client) -> Result<Progress, EndReason> {
    match step {
        Ok(Progress::End(end_reason)) => Err(end_reason),
        Ok(next) => client.close_reason().map_or(Ok(next), |reason| Err(EndReason::Disconnected(reason))),
        Err(_) => Err(EndReason::Error),
    }
}

/// Accounts for the unsent replies, and waits until the client is disconnected.
async fn wait_while_blocked(shared: &Shared, client: &Client, unsent: usize) -> CloseReason {
    client.note_unsent(unsent);
    shared.node.clients.account(client);
    client.until_disconnected().await
}
