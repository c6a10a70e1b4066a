//! A connection whose command is parked: it buffers input until the answer comes, and then sends the reply.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use hypercache_cluster_routing::forward::outbox::FAILOVER_WAIT;
use hypercache_cluster_routing::routed;
use hypercache_command::Flow;
use hypercache_command::error::NotRun;
use hypercache_command::spec::Run;
use hypercache_command_engine::observed::blocks_on_request;
use hypercache_resp::ReplyWriter;
use hypercache_session::CloseReason;
use hypercache_session::hold::Hold;
use hypercache_session::parked::Parked;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::connection::batch::conclude;
use crate::connection::end_reason::EndReason;
use crate::connection::{Connection, Progress, REPLY_BYTES_RETAINED, oversized};

/// A commit is not postponed once this many commands wait for it.
const POSTPONED_COMMANDS_MAX: usize = 128;
/// A commit is not postponed once this many bytes of replies wait for it.
const POSTPONED_BYTES_MAX: usize = 64 << 10;
/// A connection that a client rule delays stops reading when it has this much input.
const DELAYED_BYTES_MAX: usize = 16 << 10;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Whether a request has arrived that a shutdown must let finish.
    pub(super) fn is_under_way(&self, progress: Progress) -> bool {
        match progress {
            Progress::Gathering => true,
            Progress::Held => self.session.hold.as_ref().is_some_and(|hold| hold.database == Hold::LOCK),
            _ => self.awaits_script(),
        }
    }

    /// Whether the parked command is a script call, or runs on a worker, and has not failed.
    fn awaits_script(&self) -> bool {
        let runs_script = |parked: &Parked| {
            (parked.is_running
                || matches!(parked.command.spec.run, Run::Script(command) if command.is_call()))
                && parked.error().is_none()
        };
        self.session.waiting().is_some_and(|waiting| runs_script(&waiting.parked))
    }

    /// Whether the pipeline continues before the replicas have acknowledged its earlier writes. Each script that runs
    /// on the script thread ends a batch, and would otherwise cost a round trip to the replicas.
    pub(super) fn postpones_commit(&mut self, last: Progress, next: Progress) -> bool {
        let goes_on = match next {
            Progress::Waiting => self.awaits_script(),
            Progress::Run => last == Progress::Waiting,
            _ => false,
        };
        let may_wait = goes_on
            && !self.session.receives()
            && self.unsent.len() < POSTPONED_BYTES_MAX
            && self.session.deferred.as_ref().is_some_and(|it| it.commands.len() < POSTPONED_COMMANDS_MAX);
        let Some(due) = self.awaited.as_ref().filter(|due| may_wait && !due.replicated.is_empty()) else {
            return false;
        };
        // As within one batch, a read at a replica must not overtake these writes.
        self.session.await_commit(due.clone());
        true
    }

    /// Waits until the parked command is answered, and buffers input meanwhile. The end of the input ends the wait of a
    /// blocking command. Any other command, such as a script, completes, and so does the rest of its pipeline. Cancel safe.
    pub(super) async fn wait(&mut self) -> io::Result<Progress> {
        let limit = self.shared.node.settings.max_query_buffer();
        let mut has_input = true;
        while let Some(waiting) = self.session.waiting() {
            // What was read during a stall is buffered already, and can be too much to move in one step.
            let can_buffer = has_input
                && self.stream.early.is_empty()
                && self.pending.len() < limit
                && oversized::may_buffer(self.pending.len());
            tokio::select! {
                biased;
                () = waiting.over() => break,
                read = self.stream.read_buf(&mut self.pending), if can_buffer => {
                    has_input = read? > 0;
                    let parked = &waiting.parked;
                    if !has_input
                        && (parked.unserved.is_some() || blocks_on_request(&parked.call()))
                        && is_blocked(parked).await
                    {
                        return Ok(Progress::End(EndReason::Client));
                    }
                }
            }
        }
        Ok(poll_fn(|cx| Poll::Ready(self.resume(cx))).await)
    }

    /// Waits while a client rule delays the next command, and then runs the input. Keeps reading meanwhile, to notice a
    /// client that leaves. Cancel safe.
    pub(super) async fn wait_for_rule(&mut self) -> io::Result<Progress> {
        let (before, mut has_input) = (self.pending.len(), true);
        while let Some(hold) = &mut self.session.hold {
            tokio::select! {
                biased;
                read = self.stream.read_buf(&mut self.pending), if has_input && self.pending.len() < DELAYED_BYTES_MAX => {
                    has_input = read? > 0;
                    if !has_input {
                        self.session.rules.note_end_of_input();
                    }
                }
                () = hold.released() => break,
            }
        }
        let received = self.pending.len() - before;
        Ok(poll_fn(|cx| Poll::Ready(self.run_pending(cx, received))).await)
    }

    /// Ends the wait of a connection that is about to close, for any reason. If its command has run after all, here or on
    /// another node, the client gets the reply first.
    pub(super) async fn send_last_reply(&mut self) {
        let (client, shared) = (Arc::clone(&self.session.client), Arc::clone(&self.shared));
        // After a dropped or truncated reply, the client would mistake this reply for the reply to another command.
        if !self.unsent.is_empty()
            || self.awaited.is_some()
            || client.close_reason() == Some(CloseReason::OutputLimit)
        {
            return;
        }
        if self.gathering.is_some() {
            if client.close_reason() == Some(CloseReason::Evicted) {
                return;
            }
            self.gather().await;
        } else {
            let Some(waiting) = self.session.waiting().filter(|waiting| waiting.parked.withdraw()) else {
                return;
            };
            waiting.parked.answered().await;
            if waiting.parked.error().is_some_and(|error| error.not_run().is_some()) {
                return;
            }
            poll_fn(|cx| Poll::Ready(self.resume(cx))).await;
        }
        // An error is ignored, because the connection is already ending for another reason.
        self.release_replies(Progress::Waiting, &shared, &client).await.unwrap_or_default();
    }

    /// Sends the parked command's reply. The buffered input then runs as a new batch.
    fn resume(&mut self, cx: &mut Context<'_>) -> Progress {
        if self.awaited.is_some() && self.session.waiting().is_some_and(|it| it.parked.error().is_some()) {
            // The script may be sent to another leader, which must have the earlier writes first.
            return Progress::Waiting;
        }
        let mut flow = Flow::Continue;
        if let Some(waiting) = self.session.unpark() {
            if waiting.parked.error().is_some_and(|error| error.not_run() == Some(NotRun::Withdrawn)) {
                return Progress::End(EndReason::Shutdown);
            }
            if routed::resend(&waiting, &mut self.session) {
                return Progress::Waiting;
            }
            if let Some(error) = waiting.parked.error()
                && routed::closes_connection(&error, &self.session, &self.shared.node.registry)
            {
                self.measure_parked(&waiting.parked, &Err(error), Duration::ZERO, 0);
                return Progress::End(EndReason::NotReplicated);
            }
            let buffers = Rc::clone(&self.buffers);
            let reply = &mut *buffers.reply.borrow_mut();
            reply.clear(REPLY_BYTES_RETAINED);
            reply.set_protocol(self.session.protocol());
            flow = self.complete(&waiting.parked, reply);
        }
        self.send(cx);
        self.account();
        match flow {
            Flow::Close => Progress::End(EndReason::Quit),
            _ if self.pending.is_empty() => Progress::Read,
            _ => Progress::Run,
        }
    }

    fn complete(&mut self, parked: &Parked, reply: &mut ReplyWriter) -> Flow {
        let (result, took) = self.session.take_answer(parked, reply);
        self.measure_parked(parked, &result, took, reply.len());
        let (call, session) = (parked.call(), &mut self.session);
        session.client.tracking.set_caching(false);
        let flow = conclude(result, session, 0, reply);
        session.end_batch(call.position + 1);
        self.note(call.command.id, 0, (0, 0), reply.len());
        flow
    }
}

/// Whether a blocking command, whose client has closed its sending side, waits for data. A forwarded command may only be
/// on its way. Cancel safe.
async fn is_blocked(parked: &Parked) -> bool {
    if !parked.is_forwarded {
        return true;
    }
    if !parked.is_remote_write {
        // It consumes nothing, so it may stay blocked for a while.
        return tokio::time::timeout(FAILOVER_WAIT, parked.answered()).await.is_err();
    }
    parked.end_if_blocked();
    parked.was_recalled().await
}
