//! Parked requests, whose reply comes later. Only their own connection waits.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use hypercache_command::context::wait::Unserved;
use hypercache_command::error::NotRun;
use hypercache_command::{Call, Command, Execution, ReplyError};
use hypercache_resp::OwnedArgs;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::Slot;
use crate::deferred::Remote;
use crate::pending_commit::PendingCommit;

/// The error for `CLIENT UNBLOCK id ERROR`.
const UNBLOCKED: ReplyError = ReplyError::new("UNBLOCKED", "client unblocked via CLIENT UNBLOCK");

/// The error that ends a request and its connection. No client receives this error.
pub const WITHDRAWN: ReplyError =
    ReplyError::err("the connection is closing").not_run_because(NotRun::Withdrawn);

/// How a parked request ended.
#[derive(Debug)]
pub enum Answer {
    Ran {
        /// Encoded in the client's protocol. Ignored if `result` is an error.
        reply: Vec<u8>,
        result: Result<Execution, ReplyError>,
        /// The execution time, without the wait.
        took: Duration,
        /// What must be acknowledged before the reply is sent.
        due: PendingCommit,
    },
    /// The request timed out, or `CLIENT UNBLOCK` ended it as a timeout.
    Unserved,
}

impl Answer {
    /// The answer to a request that has had no effect.
    pub fn failed(error: ReplyError) -> Self {
        Self::Ran {
            reply: Vec::new(),
            result: Err(error),
            took: Duration::ZERO,
            due: PendingCommit::default(),
        }
    }

    fn has_not_run(&self) -> bool {
        matches!(self, Self::Ran { result: Err(error), .. } if error.not_run().is_some())
    }
}

#[derive(Debug)]
enum State {
    Waiting,
    /// The request is being recalled from another node. The `Answer` is used unless that node has already run the
    /// request.
    Recalled(Answer),
    Answered(Answer),
    /// The client has taken the answer or disconnected.
    Over,
}

impl State {
    fn is_waiting(&self) -> bool {
        matches!(self, Self::Waiting | Self::Recalled(_))
    }
}

#[derive(Debug)]
pub struct Parked {
    pub command: &'static Command,
    pub args: OwnedArgs,
    pub received: Instant,
    /// The request's position in its batch.
    pub position: u32,
    /// The reply on a timeout. None if the request cannot time out or be unblocked.
    pub unserved: Option<Unserved>,
    /// Set before the answer, if the request was forwarded.
    pub remote: OnceLock<Remote>,
    /// Another node may apply the request at any moment, so only that node's answer can end the wait.
    pub is_remote_write: bool,
    pub is_forwarded: bool,
    /// The script thread or a worker runs it, whether or not its client still waits.
    pub is_running: bool,
    /// See `end_if_blocked`.
    runs_first: AtomicBool,
    was_recalled: AtomicBool,
    state: Mutex<State>,
    changed: Notify,
}

impl Parked {
    /// A forwarded request. `writes` means that it must not run twice, and that its reply must reach the client if it
    /// runs.
    pub fn forwarded(call: &Call<'_>, unserved: Option<Unserved>, writes: bool) -> Self {
        Self { is_remote_write: writes, is_forwarded: true, ..Self::new(call, unserved) }
    }

    /// A request for the script thread or a worker.
    pub fn running(call: &Call<'_>) -> Self {
        Self { is_running: true, ..Self::new(call, None) }
    }

    #[inline]
    pub fn new(call: &Call<'_>, unserved: Option<Unserved>) -> Self {
        Self {
            command: call.command,
            args: call.args.to_owned(),
            received: call.received,
            position: call.position,
            unserved,
            remote: OnceLock::new(),
            is_remote_write: false,
            is_forwarded: false,
            is_running: false,
            runs_first: AtomicBool::new(false),
            was_recalled: AtomicBool::new(false),
            state: Mutex::new(State::Waiting),
            changed: Notify::new(),
        }
    }

    #[inline]
    pub fn call(&self) -> Call<'_> {
        Call {
            command: self.command,
            args: self.args.view(),
            received: self.received,
            position: self.position,
        }
    }

    /// Calls `attempt` if the request is still waiting, and stores the answer that it returns, if any. No other thread
    /// can answer meanwhile. Returns whether the request is still waiting.
    pub fn answer_if(&self, attempt: impl FnOnce() -> Option<Answer>) -> bool {
        let mut state = self.state.lock();
        if !state.is_waiting() {
            return false;
        }
        let Some(answer) = attempt() else { return true };
        *state = State::Answered(match std::mem::replace(&mut *state, State::Over) {
            State::Recalled(interruption) if answer.has_not_run() => {
                self.was_recalled.store(true, Relaxed);
                interruption
            }
            _ => answer,
        });
        drop(state);
        self.changed.notify_waiters();
        false
    }

    /// Runs `action` only if the request is still waiting. No other thread can answer meanwhile.
    pub fn while_waiting<T>(&self, action: impl FnOnce() -> T) -> Option<T> {
        let state = self.state.lock();
        state.is_waiting().then(action)
    }

    /// The error that the request was answered with, if any.
    #[inline]
    pub fn error(&self) -> Option<ReplyError> {
        match &*self.state.lock() {
            State::Answered(Answer::Ran { result: Err(error), .. }) => Some(error.clone()),
            _ => None,
        }
    }

    /// Implements `CLIENT UNBLOCK`. Returns whether the request was waiting and could be unblocked. For a remote write,
    /// `was_recalled` has the final result.
    pub fn unblock(&self, with_error: bool) -> bool {
        self.interrupt(if with_error { Answer::failed(UNBLOCKED) } else { Answer::Unserved })
    }

    /// Fails the request with `error`. Returns whether it was waiting and could be unblocked.
    pub fn refuse(&self, error: &ReplyError) -> bool {
        self.interrupt(Answer::failed(error.clone()))
    }

    fn interrupt(&self, answer: Answer) -> bool {
        let mut state = self.state.lock();
        if self.unserved.is_none() || !matches!(*state, State::Waiting) {
            return false;
        }
        *state = if self.is_remote_write { State::Recalled(answer) } else { State::Answered(answer) };
        drop(state);
        self.changed.notify_waiters();
        true
    }

    /// Ends the wait because the connection is closing. Returns true if the request has run or may have run, so that
    /// the connection must await its answer. Returns false if the request can no longer be answered.
    pub fn withdraw(&self) -> bool {
        self.runs_first.store(false, Relaxed);
        self.end_wait()
    }

    /// As `withdraw`, for a remote write whose client has closed its sending side. The request still runs if it does not
    /// block, as it would have on this node.
    pub fn end_if_blocked(&self) {
        self.runs_first.store(!self.is_recalled() || self.runs_first(), Relaxed);
        self.end_wait();
    }

    /// Whether a recall applies only once the request has blocked.
    pub fn runs_first(&self) -> bool {
        self.runs_first.load(Relaxed)
    }

    fn end_wait(&self) -> bool {
        let mut state = self.state.lock();
        if matches!(*state, State::Waiting) {
            *state =
                if self.is_remote_write { State::Recalled(Answer::failed(WITHDRAWN)) } else { State::Over };
            self.changed.notify_waiters();
        }
        !matches!(*state, State::Over)
    }

    /// Whether the node that has the request must be asked to return it.
    pub fn is_recalled(&self) -> bool {
        matches!(*self.state.lock(), State::Recalled(_))
    }

    /// Waits until `is_recalled`.
    pub async fn recalled(&self) {
        self.until(|state| matches!(state, State::Recalled(_))).await;
    }

    /// Waits for the end of a recall. Returns false if the other node had already run the request.
    pub async fn was_recalled(&self) -> bool {
        self.answered().await;
        self.was_recalled.load(Relaxed)
    }

    /// Waits until the request is answered or its client disconnects.
    pub async fn answered(&self) {
        self.until(|state| !state.is_waiting()).await;
    }

    async fn until(&self, holds: fn(&State) -> bool) {
        loop {
            // Created before the check, so that no notification is missed.
            let changed = self.changed.notified();
            if holds(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }

    /// Takes the answer, if there is one yet. The request cannot be answered again.
    #[inline]
    pub fn take(&self) -> Option<Answer> {
        let mut state = self.state.lock();
        if state.is_waiting() {
            return None;
        }
        match std::mem::replace(&mut *state, State::Over) {
            State::Answered(answer) => Some(answer),
            State::Waiting | State::Recalled(_) | State::Over => None,
        }
    }

    fn abandon(&self) {
        *self.state.lock() = State::Over;
        self.changed.notify_waiters();
    }
}

/// A connection's handle to its parked request. Dropping it abandons the request.
#[derive(Debug)]
pub struct Waiting {
    pub parked: Arc<Parked>,
    pub deadline: Option<Instant>,
    /// `command_engine::blocking::Place`, while the request is queued for keys.
    place: Slot,
    /// `cluster_routing::routed::AfterWait`, if routing has something to do when the wait ends.
    pub router: Slot,
}

impl Waiting {
    pub fn new(parked: Arc<Parked>, deadline: Option<Instant>, place: Slot) -> Self {
        Self { parked, deadline, place, router: Slot::EMPTY }
    }

    /// Waits for the answer, which is `Answer::Unserved` if the deadline passes first.
    pub async fn over(&self) {
        let Some(deadline) = self.deadline else { return self.parked.answered().await };
        if tokio::time::timeout_at(deadline.into(), self.parked.answered()).await.is_err() {
            self.parked.answer_if(|| Some(Answer::Unserved));
        }
    }
}

impl Drop for Waiting {
    fn drop(&mut self) {
        self.parked.abandon();
        self.place.clear();
    }
}

#[cfg(test)]
mod tests {
    use hypercache_command::table::table;

    use super::*;

    fn parked(unserved: Option<Unserved>) -> Parked {
        let args = OwnedArgs::new(["BLPOP", "k", "0"]);
        let command = table().resolve(args.view());
        Parked::new(&Call { command, args: args.view(), received: Instant::now(), position: 0 }, unserved)
    }

    #[tokio::test]
    async fn a_request_is_answered_once() {
        let request = parked(Some(Unserved::Null));
        assert!(request.answer_if(|| None) && request.take().is_none());
        assert!(request.unblock(true));
        assert!(!request.unblock(false));
        assert!(!request.answer_if(|| panic!("the request is already answered")));
        request.answered().await;
        let answer = request.take();
        assert!(
            matches!(answer, Some(Answer::Ran { result: Err(ref error), .. }) if error.prefix == "UNBLOCKED")
        );
        assert!(request.take().is_none());
    }

    #[tokio::test]
    async fn a_request_without_a_timeout_reply_cannot_be_unblocked() {
        let request = Arc::new(parked(None));
        assert!(!request.unblock(false));
        drop(Waiting::new(Arc::clone(&request), None, Slot::EMPTY));
        assert!(!request.answer_if(|| panic!("the client has disconnected")));
    }

    #[tokio::test]
    async fn a_request_times_out_at_its_deadline() {
        let request = Arc::new(parked(Some(Unserved::Null)));
        let waiting = Waiting::new(Arc::clone(&request), Some(Instant::now()), Slot::EMPTY);
        waiting.over().await;
        assert!(matches!(request.take(), Some(Answer::Unserved)));
    }
}
