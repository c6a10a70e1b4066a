//! Requests and replies that are large enough to matter for the memory limit.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::Poll;

use hypercache_base::budget::{BUDGET, BYTES_MIN, Purpose};
use hypercache_command::error::NO_MEMORY;
use hypercache_resp::written::Written;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};

use crate::connection::batch::conclude;
use crate::connection::end_reason::EndReason;
use crate::connection::{Connection, Progress, REPLY_BYTES_RETAINED};

/// The most that is read between two checks of the memory budget.
pub(super) const READ_BYTES_MAX: usize = 1 << 20;
/// The buffer for input that is discarded.
const DISCARD_BYTES: usize = 64 << 10;
/// A command's lists of keys and elements take up to this multiple of its argument list.
const ARGUMENT_LIST_COPIES: usize = 8;

/// Whether a blocked client's input buffer may grow. If not, the input waits in the socket.
pub(super) fn may_buffer(len: usize) -> bool {
    len < BYTES_MIN || 2 * len <= BUDGET.free_bytes(Purpose::Request)
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Whether the incomplete request is refused, because its `missing` bytes and one copy of it do not fit.
    ///
    /// Nothing is held: a client that announces a large request and stalls must not use up the budget.
    pub(super) fn refuses_request(&mut self, missing: usize) -> bool {
        let size = self.pending.len() + missing;
        if size >= BYTES_MIN
            && !self.parser.is_discarding()
            && let Some(list) = self.parser.partial_bytes()
            && BUDGET.check(Purpose::Request, missing + size + ARGUMENT_LIST_COPIES * list).is_err()
        {
            self.parser.refuse(&mut self.pending);
            self.session.client.note_query_bytes(0);
            self.account();
        }
        self.parser.is_discarding()
    }

    /// Discards one read of a refused request, and replies after its last byte. Cancel safe.
    pub(super) async fn discard_request(&mut self) -> io::Result<Progress> {
        self.pending.reserve(DISCARD_BYTES);
        let read = self.stream.read_buf(&mut self.pending).await?;
        if read == 0 {
            return Ok(Progress::End(EndReason::Client));
        }
        let progress = self.discard_pending(read);
        poll_fn(|cx| {
            self.send(cx);
            Poll::Ready(Ok(progress))
        })
        .await
    }

    fn discard_pending(&mut self, received: usize) -> Progress {
        let buffers = Rc::clone(&self.buffers);
        let reply = &mut *buffers.reply.borrow_mut();
        reply.clear(REPLY_BYTES_RETAINED);
        self.session.timer.restart();
        let limits = self.shared.node.settings.request_limits(self.session.user.is_some());
        let progress = match self.parser.discard(&mut self.pending, &limits) {
            Ok(false) => Progress::Read,
            Ok(true) => {
                self.session.fail_transaction();
                conclude(Err(NO_MEMORY), &mut self.session, 0, reply);
                Progress::Run
            }
            Err(error) => self.violated(&error, reply),
        };
        self.filled = true;
        self.note(self.session.client.last_command(), 0, (received, self.pending.len()), reply.len());
        progress
    }

    /// Queues large replies without copying them.
    #[cold]
    pub(super) fn send_large(&mut self, replies: Written) {
        if replies.is_empty() || !self.session.client.may_wait(replies.len()) {
            return;
        }
        self.unsent.absorb(replies);
        self.ready.get_or_insert(self.session.timer.last());
        self.session.client.note_unsent(self.unsent.len());
    }
}
