//! The client side of a connection between nodes. It batches queued requests, and passes each response to its caller.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::task::AtomicWaker;
use parking_lot::{Mutex, MutexGuard};
use tokio::runtime;
use tokio::sync::{Notify, oneshot};
use tokio::time::{Instant, Sleep};

use crate::NodeId;
use crate::peers::{Answer, CallError, Lane, Request};
use crate::wire::frame;
use crate::wire::frame::ResponseFrame;
use crate::wire::pending::{Pending, Waiter};
use crate::wire::stream::FramedStream;
use crate::wire::tally::Tally;

/// The limit of pending requests.
pub const WAITING_MAX: usize = 65_536;
/// New requests fail while more than this many bytes are unsent.
const QUEUED_BYTES_MAX: usize = 64 << 20;
/// The shortest time between two checks for overdue requests.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The idle time after which the peer is pinged.
const QUIET: Duration = Duration::from_secs(1);
/// The peer counts as lost after this many unanswered pings. Elapsed time alone would mislead, because this thread may
/// have been blocked.
const PINGS_MAX: u8 = 2;
/// The read and write rounds before the task yields.
const ROUNDS: usize = 16;

/// The request queue for one node and lane. It outlives reconnects.
#[derive(Debug)]
pub struct Line {
    pub to: NodeId,
    pub lane: Lane,
    /// The runtime that it belongs to.
    pub runtime: runtime::Id,
    state: Mutex<State>,
    /// Wakes the I/O task.
    writer: AtomicWaker,
    /// Ends the reconnect backoff.
    pub(super) peer_is_up: Notify,
    tally: Arc<Tally>,
}

#[derive(Debug, Default)]
struct State {
    queued: BytesMut,
    /// The total bytes queued, and the total passed to a connection.
    queued_to: u64,
    given_to: u64,
    pending: Pending,
    /// No pending request has an earlier deadline.
    earliest_deadline: Option<Instant>,
    /// The peer is currently unreachable.
    is_down: bool,
    /// The connection must close, so that abandoned requests cannot arrive later. New requests wait for the next
    /// connection.
    is_given_up: bool,
    is_closed: bool,
    /// The runtime that the socket must be registered with, if the line moves between runtimes.
    home: Option<runtime::Handle>,
}

impl State {
    /// The error for the request whose frame starts at this offset.
    fn error(&self, to: NodeId, at: u64) -> CallError {
        if at < self.given_to { CallError::Lost(to) } else { CallError::Unreachable(to) }
    }
}

impl Line {
    pub fn new(to: NodeId, lane: Lane, runtime: runtime::Id, tally: Arc<Tally>) -> Self {
        let (writer, peer_is_up) = (AtomicWaker::new(), Notify::new());
        Self { to, lane, runtime, state: Mutex::default(), writer, peer_is_up, tally }
    }

    /// Sends a request.
    pub fn call(self: &Arc<Self>, request: &Request) -> Answer<CallError> {
        let now = Instant::now();
        let (answer, answered) = oneshot::channel();
        let number = {
            let mut state = self.state.lock();
            let is_full = state.queued.len() > QUEUED_BYTES_MAX || state.pending.waiting() >= WAITING_MAX;
            if state.is_down || state.is_closed || is_full {
                drop(state);
                let refused: Result<Bytes, _> = Err(CallError::Unreachable(self.to));
                self.tally.count(request.kind, &refused, Duration::ZERO);
                return Box::pin(std::future::ready(refused));
            }
            let deadline = now + request.deadline;
            let waiter = Waiter { answer, kind: request.kind, since: now, deadline, at: state.queued_to };
            let number = state.pending.add(waiter);
            let is_earliest = state.earliest_deadline.is_none_or(|earliest| deadline < earliest);
            if is_earliest {
                state.earliest_deadline = Some(deadline);
            }
            let before = state.queued.len();
            frame::put_request(&mut state.queued, number, request);
            state.queued_to += (state.queued.len() - before) as u64;
            if before == 0 || is_earliest {
                drop(state);
                self.writer.wake();
            }
            number
        };
        Box::pin(Waiting { line: Arc::clone(self), number, answered, is_over: false })
    }

    /// Makes another runtime watch the socket. The connection and its requests are not affected.
    pub(super) fn move_to(&self, home: runtime::Handle) {
        self.state.lock().home = Some(home);
        self.writer.wake();
    }

    /// Waits until there is something to send.
    pub(super) async fn wanted(&self) {
        poll_fn(|context| {
            self.writer.register(context.waker());
            if self.state.lock().queued.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Exchanges frames until the connection closes.
    pub(super) async fn exchange(&self, stream: FramedStream) -> Ended {
        let begins_at = {
            let mut state = self.state.lock();
            state.is_given_up = false;
            state.given_to
        };
        let mut exchange = Exchange {
            line: self,
            stream,
            timer: Box::pin(tokio::time::sleep(Duration::ZERO)),
            checked: Instant::now(),
            quiet_since: Instant::now(),
            pings: 0,
            begins_at,
            answers: Vec::new(),
            registered: None,
        };
        // A stopping node sends its shutdown frame right after the handshake, so it may already be buffered.
        let reason = match exchange.deliver() {
            Ok(()) => exchange.await.to_string(),
            Err(error) => error.to_string(),
        };
        let state = self.state.lock();
        if state.is_given_up {
            return Ended { reason, is_given_up: true };
        }
        self.drop_waiting(state);
        Ended { reason, is_given_up: false }
    }

    /// Fails all pending requests, and refuses new ones until `reopen`.
    pub(super) fn shut(&self) {
        let mut state = self.state.lock();
        state.is_down = true;
        self.drop_waiting(state);
    }

    fn drop_waiting(&self, mut state: MutexGuard<'_, State>) {
        let waiters = state.pending.take_where(|_| true);
        let ended: Vec<_> =
            waiters.into_iter().map(|(_, waiter)| (state.error(self.to, waiter.at), waiter)).collect();
        state.queued.clear();
        state.given_to = state.queued_to;
        drop(state);
        ended.into_iter().for_each(|(error, waiter)| self.end(waiter, Err(error)));
    }

    /// Fails all pending requests and closes the connection.
    pub(super) fn abandon_node(&self) {
        let mut state = self.state.lock();
        state.is_given_up = true;
        self.drop_waiting(state);
        self.writer.wake();
    }

    /// Accepts requests again after `shut`.
    pub(super) fn reopen(&self) {
        self.state.lock().is_down = false;
    }

    /// Closes the line permanently.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.shut();
    }

    fn end(&self, waiter: Waiter, result: Result<Bytes, CallError>) {
        self.tally.count(waiter.kind, &result, waiter.since.elapsed());
        // The caller may be gone.
        drop(waiter.answer.send(result));
    }

    /// Cancels a request whose caller has stopped waiting.
    fn give_up(&self, number: u64) {
        let mut state = self.state.lock();
        if let Some(waiter) = state.pending.take(number).filter(|_| !state.is_down) {
            self.cancel(&mut state, number, waiter.at);
        }
    }

    /// Withdraws an unsent request, or sends a cancellation for a sent one.
    fn cancel(&self, state: &mut State, number: u64, at: u64) {
        match at.checked_sub(state.given_to) {
            Some(place) => frame::withdraw(&mut state.queued, usize::try_from(place).unwrap_or(usize::MAX)),
            None => self.put_sign(state, number, frame::GIVE_UP),
        }
    }

    fn put_sign(&self, state: &mut State, number: u64, sign: u8) {
        let before = state.queued.len();
        frame::put_sign(&mut state.queued, number, sign);
        state.queued_to += (state.queued.len() - before) as u64;
        if before == 0 {
            self.writer.wake();
        }
    }
}

/// A pending response. Dropping it cancels the request.
struct Waiting {
    line: Arc<Line>,
    number: u64,
    answered: oneshot::Receiver<Result<Bytes, CallError>>,
    is_over: bool,
}

impl Future for Waiting {
    type Output = Result<Bytes, CallError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let answer = std::task::ready!(Pin::new(&mut self.answered).poll(context));
        self.is_over = true;
        Poll::Ready(answer.unwrap_or(Err(CallError::Lost(self.line.to))))
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        if !self.is_over {
            self.line.give_up(self.number);
        }
    }
}

/// Why a connection closed.
pub(super) struct Ended {
    pub reason: String,
    /// This node closed it, and the pending requests are for the next connection.
    pub is_given_up: bool,
}

/// An open connection.
struct Exchange<'a> {
    line: &'a Line,
    stream: FramedStream,
    /// Fires when a request may be overdue, or the other node may have been quiet for too long.
    timer: Pin<Box<Sleep>>,
    /// When it last fired.
    checked: Instant,
    /// When the peer last sent something or was pinged.
    quiet_since: Instant,
    /// The unanswered pings.
    pings: u8,
    /// The total bytes passed to earlier connections.
    begins_at: u64,
    /// Responses that are about to be delivered.
    answers: Vec<(Waiter, Result<Bytes, CallError>)>,
    /// The `State::home` that the socket is registered with.
    registered: Option<runtime::Id>,
}

impl Exchange<'_> {
    /// Follows a move of the line. Takes the queued bytes, once all earlier ones are written.
    fn fetch(&mut self) -> io::Result<()> {
        let mut state = self.line.state.lock();
        if state.is_given_up {
            return Err(io::Error::other("the node is marked down"));
        }
        if let Some(home) = state.home.as_ref().filter(|home| self.registered != Some(home.id()))
            && self.stream.register_with(home).is_ok()
        {
            self.registered = Some(home.id());
        }
        if self.stream.outgoing.is_empty() {
            std::mem::swap(&mut self.stream.outgoing, &mut state.queued);
            state.given_to = state.queued_to;
        }
        Ok(())
    }

    /// Delivers the responses that have arrived.
    fn deliver(&mut self) -> io::Result<()> {
        let mut leaves = false;
        {
            let mut state = self.line.state.lock();
            while let Some(frame) = self.stream.take()? {
                match frame::read_answer(frame).map_err(io::Error::other)? {
                    ResponseFrame::Answer(number, answer) => {
                        let waiter = state.pending.take(number);
                        self.answers
                            .extend(waiter.map(|waiter| (waiter, answer.map_err(CallError::Refused))));
                    }
                    ResponseFrame::Leaves(taken) => {
                        let ends_at = self.begins_at.saturating_add(taken);
                        let not_begun = |waiter: &Waiter| waiter.at >= ends_at;
                        let waiters = state.pending.take_where(not_begun).into_iter();
                        let to = self.line.to;
                        self.answers
                            .extend(waiters.map(|(_, waiter)| (waiter, Err(CallError::Unreachable(to)))));
                        leaves = true;
                    }
                }
            }
        }
        self.answers.drain(..).for_each(|(waiter, answer)| self.line.end(waiter, answer));
        if leaves { Err(io::Error::other("the node is shutting down")) } else { Ok(()) }
    }

    /// Fails overdue requests, and detects an unresponsive peer.
    fn check_timeouts(&mut self) -> io::Result<()> {
        let now = Instant::now();
        let mut state = self.line.state.lock();
        if now.duration_since(self.quiet_since) >= QUIET {
            if self.pings == PINGS_MAX {
                return Err(io::ErrorKind::TimedOut.into());
            }
            (self.quiet_since, self.pings) = (now, self.pings + 1);
            self.line.put_sign(&mut state, frame::NO_REQUEST, frame::PING);
        }
        let overdue = state.pending.take_where(|waiter| waiter.deadline <= now);
        for (number, waiter) in &overdue {
            self.line.cancel(&mut state, *number, waiter.at);
        }
        state.earliest_deadline = state.pending.earliest_deadline();
        let ended: Vec<_> =
            overdue.into_iter().map(|(_, waiter)| (state.error(self.line.to, waiter.at), waiter)).collect();
        drop(state);
        ended.into_iter().for_each(|(error, waiter)| self.line.end(waiter, Err(error)));
        Ok(())
    }

    fn advance(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        self.line.writer.register(context.waker());
        // Read first: a response that has arrived is not overdue, however long it was buffered.
        self.transfer(context)?;
        let due = self.next_check();
        if due < self.timer.deadline() {
            self.timer.as_mut().reset(due);
        }
        while self.timer.as_mut().poll(context).is_ready() {
            self.check_timeouts()?;
            self.checked = Instant::now();
            let due = self.next_check();
            self.timer.as_mut().reset(due);
        }
        Ok(())
    }

    fn next_check(&self) -> Instant {
        let (ping, deadline) = (self.quiet_since + QUIET, self.line.state.lock().earliest_deadline);
        deadline.map_or(ping, |deadline| deadline.min(ping)).max(self.checked + CHECK_INTERVAL)
    }

    /// Writes and reads until the connection would block.
    fn transfer(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        for _ in 0..ROUNDS {
            self.fetch()?;
            let has_written = self.stream.has_outgoing() && self.stream.poll_write(context)?.is_ready();
            let has_read = self.stream.poll_read(context)?.is_ready();
            if has_read {
                (self.quiet_since, self.pings) = (Instant::now(), 0);
                self.deliver()?;
            }
            if !has_written && !has_read {
                return Ok(());
            }
        }
        context.waker().wake_by_ref();
        Ok(())
    }
}

impl Future for Exchange<'_> {
    type Output = io::Error;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Error> {
        self.advance(context).map_or_else(Poll::Ready, |()| Poll::Pending)
    }
}
