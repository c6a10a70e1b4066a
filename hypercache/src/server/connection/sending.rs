//! How replies leave: once the log has what they rely on, and as fast as the socket takes them.

use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Context;
use std::task::Poll;
use std::time::Instant;

use tokio::io::AsyncRead;
use tokio::io::AsyncWrite;
use tokio::io::AsyncWriteExt;

use crate::client::Client;
use crate::client::pending_commit::PendingCommit;
use crate::durability::Uncertain;
use crate::resp::written::Written;
use crate::server::connection::Connection;
use crate::server::connection::ending::Ending;
use crate::telemetry::nanoseconds;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Sends the replies as far as the socket takes them at once and keeps the rest; all of them where they wait for the log, or
    /// for others to have their turn.
    pub(super) fn send(&mut self, cx: &mut Context<'_>) {
        let buffers = Rc::clone(&self.buffers);
        let mut reply = buffers.reply.borrow_mut();
        if let Some(due) = self.session.take_pending_commit() {
            self.awaited.get_or_insert_default().add(due);
        }
        if self.session.defers {
            self.settle();
        }
        if let Some(replies) = reply.hand_over() {
            return self.send_large(replies);
        }
        // As in Redis, a reply counts before it is sent: one beyond the limit never is.
        if reply.is_empty() || !self.session.client.may_wait(reply.len()) {
            return;
        }
        // The replies were ready when the last command ended.
        let ready = self.session.laps.last();
        let waits = self.awaited.is_some();
        self.gives_way = !waits && buffers.round.holds(reply.len());
        // Nothing overtakes a reply that is not sent yet.
        let goes_now = !waits && !self.gives_way && self.unsent.is_empty();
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
        // What only waits for its round is counted if the socket does not take it then: all threads share the sum.
        if !self.unsent.is_empty() && !self.gives_way {
            self.session.client.note_unsent(self.unsent.len());
        }
    }

    /// Waits until the log and other nodes have what the replies that are ready rely on. Why the connection ends, where that fails: nobody knows then
    /// whether what was changed is kept, so it is not acknowledged.
    pub(super) async fn wait_for_log(&mut self, due: PendingCommit, client: &Client) -> Result<(), Ending> {
        let meters = self.shared.telemetry.meters();
        let committed = tokio::select! {
            biased;
            committed = self.shared.durability.commit_batch(&due, &mut self.session, meters) => committed,
            cut = client.until_cut() => return Err(Ending::Cut(cut)),
        };
        committed.map_err(|uncertain| match uncertain {
            Uncertain::Log(_) => Ending::LogFailed,
            Uncertain::Replicas => Ending::NotReplicated,
        })?;
        self.settle();
        self.ready = Some(Instant::now());
        Ok(())
    }

    /// Sends what the socket did not take at once.
    pub(super) async fn flush(&mut self) -> io::Result<()> {
        match self.unsent.plain() {
            Some(bytes) => self.stream.write_all(bytes).await?,
            None => self.stream.write_all_buf(&mut self.unsent.reader()).await?,
        }
        // What is encrypted and not sent yet, and counts as unsent until then; without encryption there is none.
        self.stream.flush().await?;
        if !self.unsent.is_empty() {
            self.buffers.round.give_back(std::mem::take(&mut self.unsent).into_buffer());
        }
        self.session.client.note_all_sent();
        Ok(())
    }

    /// Notes that the system has all replies that were ready at `ready`.
    pub(super) fn note_flush(&mut self, ready: Instant) {
        self.sent.flush_ns = nanoseconds(ready.elapsed());
        self.shared.telemetry.meters().flushed(self.sent.flush_ns);
    }

    /// How many bytes the socket takes at once.
    fn write_now(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> usize {
        match Pin::new(&mut self.stream).poll_write(cx, bytes) {
            Poll::Ready(Ok(sent)) => sent,
            // An error shows again, and is handled, when the rest is sent.
            Poll::Ready(Err(_)) | Poll::Pending => 0,
        }
    }
}
