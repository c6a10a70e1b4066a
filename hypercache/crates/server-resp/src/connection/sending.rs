//! Sends replies, after the writes that they depend on are committed.

use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Instant;

use hypercache_persistence::durability::Uncertain;
use hypercache_resp::written::Written;
use hypercache_session::Client;
use hypercache_session::pending_commit::PendingCommit;
use hypercache_session::pubsub::broker::Subscriptions;
use hypercache_telemetry::nanoseconds;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::connection::Connection;
use crate::connection::end_reason::EndReason;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Writes as much of the replies as the socket accepts, and buffers the remainder. Writes nothing if the replies
    /// must wait for a commit, for invalidations, or for the thread's other connections to run (see `round`).
    pub(super) fn send(&mut self, cx: &mut Context<'_>) {
        let buffers = Rc::clone(&self.buffers);
        let mut reply = buffers.reply.borrow_mut();
        if let Some(due) = self.session.take_pending_commit() {
            self.awaited.get_or_insert_default().add(due);
        }
        if self.session.defers {
            if Subscriptions::are_unshared(&self.session) {
                self.awaited.get_or_insert_default();
            }
            self.settle();
        }
        if let Some(replies) = reply.hand_over() {
            return self.send_large(replies);
        }
        // As in Redis, a reply counts against the output limit before it is sent, so an oversized reply is never sent.
        if reply.is_empty() || !self.session.client.may_wait(reply.len()) {
            return;
        }
        // The replies were ready when the last command ended.
        let ready = self.session.timer.last();
        let waits = self.awaited.is_some() || self.caching.is_some();
        self.yields = !waits && buffers.round.holds(reply.len());
        // New replies must not overtake buffered replies.
        let goes_now = !waits && !self.yields && self.unsent.is_empty();
        let sent = match reply.written().plain() {
            Some(bytes) => {
                let sent = if goes_now { self.write_now(cx, bytes) } else { 0 };
                if !goes_now && self.unsent.is_empty() {
                    self.unsent = Written::from(buffers.round.buffer());
                }
                self.unsent.extend(&bytes[sent..]);
                sent
            }
            None => {
                self.unsent.append(reply.written());
                0
            }
        };
        if sent == reply.len() {
            self.unflushed = sent;
            self.note_flush(ready);
        } else {
            self.ready.get_or_insert(ready);
        }
        // Replies that only wait for their round count as client memory only if the socket then blocks, because all
        // threads contend for the counter of total client memory.
        if !self.unsent.is_empty() && !self.yields {
            self.session.client.note_unsent(self.unsent.len());
        }
    }

    /// Waits until the WAL and the replicas have the writes that the replies depend on. On failure it is unknown
    /// whether the writes are durable, so the connection ends without acknowledging them. A disconnect ends the wait,
    /// unless `is_owed` says that the client must still get a reply.
    pub(super) async fn wait_for_commit(
        &mut self,
        due: PendingCommit,
        client: &Client,
        is_owed: bool,
    ) -> Result<(), EndReason> {
        if Subscriptions::are_unshared(&self.session) {
            Box::pin(self.share_subscriptions(client, is_owed)).await?;
        }
        let meters = self.shared.node.telemetry.meters();
        let committed = tokio::select! {
            biased;
            committed = self.shared.node.durability.commit_batch(&due, &mut self.session, meters) => committed,
            reason = client.until_disconnected(), if !is_owed => return Err(EndReason::Disconnected(reason)),
        };
        committed.map_err(|uncertain| match uncertain {
            Uncertain::Log(_) => EndReason::LogFailed,
            Uncertain::Replicas => EndReason::NotReplicated,
        })?;
        self.settle();
        self.ready = Some(Instant::now());
        Ok(())
    }

    /// Waits until the other nodes have counted the subscriptions that the replies confirm. If this node has not joined
    /// its cluster, the connection ends instead, so that the client subscribes again.
    async fn share_subscriptions(&mut self, client: &Client, is_owed: bool) -> Result<(), EndReason> {
        if let Some(router) = &self.shared.node.router {
            tokio::select! {
                biased;
                is_shared = router.share_subscriptions() => is_shared.then_some(()).ok_or(EndReason::NotReplicated)?,
                reason = client.until_disconnected(), if !is_owed => return Err(EndReason::Disconnected(reason)),
            }
        }
        Subscriptions::note_shared(&mut self.session);
        Ok(())
    }

    /// Sends the buffered replies.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        match self.unsent.plain() {
            Some(bytes) => self.stream.send(bytes).await?,
            None => self.stream.send(self.unsent.reader()).await?,
        }
        if !self.unsent.is_empty() {
            self.buffers.round.give_back(std::mem::take(&mut self.unsent).into_buffer());
        }
        self.session.client.note_all_sent();
        Ok(())
    }

    /// Records that the kernel has accepted all replies that were ready at `ready`.
    pub(super) fn note_flush(&mut self, ready: Instant) {
        self.sent.flush_ns = nanoseconds(ready.elapsed());
        self.shared.node.telemetry.meters().flushed(self.sent.flush_ns);
    }

    /// Writes without blocking, and returns the number of bytes that the socket accepted.
    fn write_now(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> usize {
        match Pin::new(&mut self.stream.stream).poll_write(cx, bytes) {
            Poll::Ready(Ok(sent)) => sent,
            // An error recurs when `flush` sends the buffered replies, and is handled then.
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        }
    }
}
