//! The way to one other node: requests are queued by whoever makes them and written together, answers are handed to who waits.

use std::future::Future;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use bytes::BytesMut;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use parking_lot::MutexGuard;
use tokio::runtime;
use tokio::sync::Notify;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio::time::Sleep;

use crate::NodeId;
use crate::peers::Answer;
use crate::peers::CallError;
use crate::peers::Lane;
use crate::peers::Request;
use crate::wire::frame;
use crate::wire::frame::Said;
use crate::wire::pending::Pending;
use crate::wire::pending::Waiter;
use crate::wire::stream::FramedStream;
use crate::wire::tally::Tally;

/// Requests that may wait for their answers; the other side takes no more.
pub const WAITING_MAX: usize = 65_536;
/// With more bytes waiting to be written the other node does not keep up, and has no more put upon it.
const QUEUED_BYTES_MAX: usize = 64 << 20;
/// The shortest time between two checks for overdue requests.
const LOOK: Duration = Duration::from_millis(50);
/// After so long without a word the other node is asked for a sign of life,
const QUIET: Duration = Duration::from_secs(1);
/// and when it was asked so often in vain it is taken for lost. Time does not tell that: this side's thread may have been held up.
const PINGS_MAX: u8 = 2;
/// Rounds of reading and writing before others have their turn.
const ROUNDS: usize = 16;

/// The way to one node for one kind of requests.
#[derive(Debug)]
pub struct Line {
    /// The node.
    pub to: NodeId,
    /// What it is for.
    pub lane: Lane,
    /// Who writes and reads it.
    pub runtime: runtime::Id,
    state: Mutex<State>,
    /// Wakes who writes.
    writer: AtomicWaker,
    /// Wakes who waits before it connects again.
    pub(super) is_there: Notify,
    tally: Arc<Tally>,
}

#[derive(Debug, Default)]
struct State {
    queued: BytesMut,
    /// Bytes that were ever queued, and those of them that were given to a connection.
    queued_to: u64,
    given_to: u64,
    pending: Pending,
    /// No pending request has an earlier deadline.
    earliest_deadline: Option<Instant>,
    /// It cannot be reached at present.
    is_down: bool,
    /// The connection is to end: whatever has not arrived by it is not to arrive later. What is asked from then on waits for the next one.
    is_given_up: bool,
    is_closed: bool,
}

impl State {
    /// The error for a request whose frame begins there.
    fn error(&self, to: NodeId, at: u64) -> CallError {
        if at < self.given_to { CallError::Lost(to) } else { CallError::Unreachable(to) }
    }
}

impl Line {
    /// The way to a node, on which nothing is under way.
    pub fn new(to: NodeId, lane: Lane, runtime: runtime::Id, tally: Arc<Tally>) -> Self {
        let (writer, is_there) = (AtomicWaker::new(), Notify::new());
        Self { to, lane, runtime, state: Mutex::default(), writer, is_there, tally }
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

    /// Waits until there is something to be sent.
    pub(super) async fn wanted(&self) {
        poll_fn(|context| {
            self.writer.register(context.waker());
            if self.state.lock().queued.is_empty() { Poll::Pending } else { Poll::Ready(()) }
        })
        .await;
    }

    /// Exchanges frames over a connection until that ends; why it did.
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
        };
        // A node that stops says so right behind its greeting, and both may have been read together.
        let reason = match exchange.hand_on() {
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

    /// Tells all who wait that there will be no answer, and lets nobody else begin to wait until it is open again.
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

    /// Tells all who wait that there will be no answer, and ends the connection.
    pub(super) fn give_up_on_node(&self) {
        let mut state = self.state.lock();
        state.is_given_up = true;
        self.drop_waiting(state);
        self.writer.wake();
    }

    /// Lets requests come again after it was down.
    pub(super) fn reopen(&self) {
        self.state.lock().is_down = false;
    }

    /// Ends it for good.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.shut();
    }

    fn end(&self, waiter: Waiter, result: Result<Bytes, CallError>) {
        self.tally.count(waiter.kind, &result, waiter.since.elapsed());
        // Who has waited may have gone.
        drop(waiter.answer.send(result));
    }

    /// Tells the other node that nobody waits for this answer any more.
    fn give_up(&self, number: u64) {
        let mut state = self.state.lock();
        if let Some(waiter) = state.pending.take(number).filter(|_| !state.is_down) {
            self.take_back(&mut state, number, waiter.at);
        }
    }

    /// Sees to it that a request is not done any more if it has not been begun; what has not gone out yet never is.
    fn take_back(&self, state: &mut State, number: u64, at: u64) {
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

/// An answer that somebody waits for; given up when dropped.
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

/// How a connection has ended.
pub(super) struct Ended {
    /// Why.
    pub reason: String,
    /// This node has ended it, and whoever waits now waits for the next one.
    pub is_given_up: bool,
}

/// A connection at work.
struct Exchange<'a> {
    line: &'a Line,
    stream: FramedStream,
    /// Fires when a request may be overdue, or the other node may have been quiet for too long.
    timer: Pin<Box<Sleep>>,
    /// When it last fired.
    checked: Instant,
    /// When the other node last said something, or was asked for a sign of life.
    quiet_since: Instant,
    /// How often it was asked since it has said something.
    pings: u8,
    /// Bytes that had been given to connections before.
    begins_at: u64,
    /// Answers that are about to be handed on.
    answers: Vec<(Waiter, Result<Bytes, CallError>)>,
}

impl Exchange<'_> {
    /// Takes over what was queued, once all before it has gone out.
    fn fetch(&mut self) -> io::Result<()> {
        let mut state = self.line.state.lock();
        if state.is_given_up {
            return Err(io::Error::other("the node is marked down"));
        }
        if self.stream.outgoing.is_empty() {
            std::mem::swap(&mut self.stream.outgoing, &mut state.queued);
            state.given_to = state.queued_to;
        }
        Ok(())
    }

    /// Hands on the answers that have come.
    fn hand_on(&mut self) -> io::Result<()> {
        let mut leaves = false;
        {
            let mut state = self.line.state.lock();
            while let Some(frame) = self.stream.take()? {
                match frame::read_answer(frame).map_err(io::Error::other)? {
                    Said::Answer(number, answer) => {
                        let waiter = state.pending.take(number);
                        self.answers
                            .extend(waiter.map(|waiter| (waiter, answer.map_err(CallError::Refused))));
                    }
                    Said::Leaves(taken) => {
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

    /// Ends requests whose time is over, and notices a node that says nothing more.
    fn look_after(&mut self) -> io::Result<()> {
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
            self.line.take_back(&mut state, *number, waiter.at);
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
        // First what has come: that is not overdue, however long it has lain there.
        self.transfer(context)?;
        let due = self.next_check();
        if due < self.timer.deadline() {
            self.timer.as_mut().reset(due);
        }
        while self.timer.as_mut().poll(context).is_ready() {
            self.look_after()?;
            self.checked = Instant::now();
            let due = self.next_check();
            self.timer.as_mut().reset(due);
        }
        Ok(())
    }

    fn next_check(&self) -> Instant {
        let (ping, deadline) = (self.quiet_since + QUIET, self.line.state.lock().earliest_deadline);
        deadline.map_or(ping, |deadline| deadline.min(ping)).max(self.checked + LOOK)
    }

    /// Writes and reads as far as the connection lets it.
    fn transfer(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        for _ in 0..ROUNDS {
            self.fetch()?;
            let has_written = self.stream.has_outgoing() && self.stream.poll_write(context)?.is_ready();
            let has_read = self.stream.poll_read(context)?.is_ready();
            if has_read {
                (self.quiet_since, self.pings) = (Instant::now(), 0);
                self.hand_on()?;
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
