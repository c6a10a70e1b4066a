//! Reads requests: into the thread's shared buffer, or into the connection's own while a request is incomplete.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::BufMut;
use hypercache_command::context::Place;
use hypercache_data::prefetch::prefetch_all;
use hypercache_resp::request::KeysAhead;
use hypercache_resp::string::long;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};

use crate::connection::end_reason::EndReason;
use crate::connection::oversized::READ_BYTES_MAX;
use crate::connection::{Connection, Progress};

/// This much of a long pipeline is read and run before yielding to the thread's other connections.
const CHUNK_BYTES: usize = 16 * 1024;
/// A connection whose last batch had this many commands runs its input without waiting for the round. Its commands
/// already run back to back and are prefetched together.
const DEEP_PIPELINE: u32 = 8;
/// An argument of this size is large: the buffer grows for it alone, by this much at first.
const LARGE_ARGUMENT_BYTES: usize = 64 * 1024;
/// A client that announces a large argument but sends nothing must not get much memory. The buffer only doubles until
/// this many bytes have arrived, and then grows to the full size. The system commits pages only when they are written.
const FULL_GROWTH_BYTES: usize = 1 << 20;
/// The buffer also grows to the full size once this fraction (as a divisor) has arrived, because each growth copies it.
const FULL_GROWTH_DIVISOR: usize = 16;
/// Spare capacity for what follows a large argument, usually options.
const TRAILING_BYTES: usize = 128;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Waits for input when none is pending. The input either waits for its round, or runs immediately from the
    /// thread's shared buffer.
    pub(super) fn read(&mut self) -> impl Future<Output = Progress> {
        let mut has_waited = false;
        poll_fn(move |cx| {
            // With many connections, this state is no longer in the CPU cache. The prefetch completes while the kernel
            // copies the input.
            if std::mem::replace(&mut has_waited, true) {
                prefetch_all(self);
                prefetch_all(&*self.session.client);
            }
            self.poll_read(cx)
        })
    }

    fn poll_read(&mut self, cx: &mut Context<'_>) -> Poll<Progress> {
        let buffers = Rc::clone(&self.buffers);
        let mut input = buffers.input.borrow_mut();
        let mut read = ReadBuf::new(&mut input);
        if ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read)).is_err() {
            return Poll::Ready(Progress::End(EndReason::Error));
        }
        self.filled = read.remaining() == 0;
        let input = read.filled();
        if input.is_empty() {
            return Poll::Ready(Progress::End(EndReason::Client));
        }
        buffers.round.note_arrival();
        if self.session.batch_size() < DEEP_PIPELINE && buffers.round.holds(input.len()) {
            self.pending = buffers.round.buffer();
            self.pending.extend_from_slice(input);
            // Only for a single request, because a pipeline does its own prefetching.
            let key = KeysAhead::new(input, 1).only();
            if let Some(place) =
                key.and_then(|key| Place::of(&self.shared.node.registry, self.session.store, key))
            {
                buffers.round.expect(place);
            }
            return Poll::Ready(Progress::Arrived);
        }
        let progress = self.batch(input, input.len());
        let used = self.parser.take_consumed();
        if used < input.len() {
            self.keep_incomplete(&input[used..]);
        }
        self.send(cx);
        self.account();
        Poll::Ready(progress)
    }

    /// Retains input from the thread's buffer. If much of a large argument has arrived, the connection's buffer gets its
    /// final size immediately, because growing would copy the input again.
    fn keep_incomplete(&mut self, input: &[u8]) {
        let large = self.parser.partial_argument(input).filter(|it| it.len() >= LARGE_ARGUMENT_BYTES);
        if let Some(size) =
            large.map(|it| it.end + TRAILING_BYTES).filter(|size| *size <= FULL_GROWTH_DIVISOR * input.len())
        {
            // `read_more` checks the memory budget, and reports a failed allocation.
            drop(self.pending.try_reserve_exact(size));
        }
        self.pending.extend_from_slice(input);
    }

    /// Reads more of an incomplete request.
    pub(super) async fn read_more(&mut self) -> io::Result<Progress> {
        let before = self.pending.len();
        let partial_argument =
            self.parser.partial_argument(&self.pending).filter(|argument| argument.end > before);
        let rest = partial_argument.as_ref().map_or(0, |argument| argument.end + TRAILING_BYTES - before);
        if self.refuses_request(rest) {
            return Box::pin(self.discard_request()).await;
        }
        // Many requests may follow a short argument, so read a full chunk instead of a few at a time.
        let wanted = match &partial_argument {
            Some(argument) if argument.len() >= LARGE_ARGUMENT_BYTES => rest,
            _ => rest.max(CHUNK_BYTES.min(self.shared.node.settings.max_query_buffer() / 4)),
        };
        let grows_fully = before >= FULL_GROWTH_BYTES.min(wanted / FULL_GROWTH_DIVISOR);
        let capacity = if grows_fully { wanted } else { wanted.min(before.max(LARGE_ARGUMENT_BYTES)) };
        // A buffer that may become a value must not have excess capacity. Other buffers grow by doubling.
        if partial_argument.is_some_and(|argument| argument.len() >= argument.start) {
            self.pending.try_reserve_exact(capacity)?;
        } else {
            self.pending.try_reserve(capacity)?;
        }
        let capacity = capacity.min(READ_BYTES_MAX);
        let read = self.stream.read_buf(&mut (&mut self.pending).limit(capacity)).await?;
        if read == 0 {
            return Ok(Progress::End(EndReason::Client));
        }
        self.filled = read == capacity;
        if self.pending.len() > self.shared.node.settings.max_query_buffer() {
            self.shared.node.clients.pool.count_query_buffer();
            return Ok(Progress::End(EndReason::QueryBuffer));
        }
        Ok(poll_fn(|cx| Poll::Ready(self.run_pending(cx, read))).await)
    }

    /// Runs the pending input, of which `received` bytes are new.
    pub(super) fn run_pending(&mut self, cx: &mut Context<'_>, received: usize) -> Progress {
        let input = std::mem::take(&mut self.pending);
        // A long value that fills most of the buffer takes over the buffer instead of being copied.
        let progress = if input.len() < long::BYTES_MIN {
            let progress = self.batch(&input, received);
            self.keep_unused(input);
            progress
        } else {
            let input = Arc::new(input);
            self.session.arrival = Some(Arc::clone(&input));
            let progress = self.batch(&input, received);
            self.session.arrival = None;
            match Arc::try_unwrap(input) {
                Ok(input) => self.keep_unused(input),
                // A stored value now uses the buffer.
                Err(input) => self.pending.extend_from_slice(&input[self.parser.take_consumed()..]),
            }
            progress
        };
        self.send(cx);
        self.account();
        progress
    }

    /// Retains the unparsed input. If there is none, the buffer is released.
    fn keep_unused(&mut self, mut input: Vec<u8>) {
        let used = self.parser.take_consumed();
        if used < input.len() {
            input.drain(..used);
            self.pending = input;
        } else {
            self.buffers.round.give_back(input);
        }
    }
}
