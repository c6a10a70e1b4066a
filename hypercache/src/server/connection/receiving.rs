//! How requests arrive: whole in a buffer that the thread's connections share, or piece by piece in one of their own.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Context;
use std::task::Poll;
use std::task::ready;

use bytes::BufMut;
use tokio::io::AsyncRead;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWrite;
use tokio::io::ReadBuf;

use crate::command::context::Place;
use crate::prefetch::prefetch_all;
use crate::resp::request::KeysAhead;
use crate::server::connection::Connection;
use crate::server::connection::Progress;
use crate::server::connection::ending::Ending;
use crate::server::connection::oversized::READ_BYTES_MAX;

/// So much of a long pipeline is read and run before the thread's other connections have their turn.
const PIECE_BYTES: usize = 16 * 1024;
/// An argument of this length is long: room is made for it alone, and at first this much.
const ROOM_MIN: usize = 64 * 1024;
/// Whoever announces a long argument and sends nothing is not to be given much: there is room for as much again as has really
/// arrived, and for all of it from so many bytes on. The system gives memory only as it is written to.
const ARRIVED_FOR_ALL: usize = 1 << 20;
/// Or from this part of it on, as a divisor: each time that the buffer grows, what it has is copied.
const PART_FOR_ALL: usize = 16;
/// Room for what follows a long argument: options, most of the time.
const ROOM_BEHIND: usize = 128;
/// From this length on a request's buffer is not copied into a value that takes up most of it, but becomes it.
const KEPT_BYTES_MIN: usize = 256 * 1024;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Waits for input while none is pending. It waits for its round, or is run at once, in the thread's shared buffer.
    pub(super) fn read(&mut self) -> impl Future<Output = Progress> {
        let mut has_waited = false;
        poll_fn(move |cx| {
            // Of many connections each has left the caches when its turn comes. It is back when the system has copied the input.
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
            return Poll::Ready(Progress::End(Ending::Error));
        }
        self.filled = read.remaining() == 0;
        let input = read.filled();
        if input.is_empty() {
            return Poll::Ready(Progress::End(Ending::Client));
        }
        buffers.round.note_arrival();
        if buffers.round.holds(input.len()) {
            self.pending = buffers.round.buffer();
            self.pending.extend_from_slice(input);
            // A pipeline looks ahead by itself.
            let key = KeysAhead::new(input, 1).only();
            if let Some(place) = key.and_then(|key| Place::of(&self.shared.registry, self.session.store, key))
            {
                buffers.round.expect(place);
            }
            return Poll::Ready(Progress::Arrived);
        }
        let progress = self.batch(input, input.len());
        let used = self.parser.take_consumed();
        self.pending.extend_from_slice(&input[used..]);
        self.send(cx);
        self.account();
        Poll::Ready(progress)
    }

    /// Waits for the rest of a request that has begun.
    pub(super) async fn read_more(&mut self) -> io::Result<Progress> {
        let before = self.pending.len();
        let under_way = self.parser.under_way(&self.pending).filter(|argument| argument.end > before);
        let rest = under_way.as_ref().map_or(0, |argument| argument.end + ROOM_BEHIND - before);
        if self.refuses_request(rest) {
            return Box::pin(self.discard_request()).await;
        }
        // Behind a short argument there may be any number of requests, which are not to be read a few at a time.
        let wanted = match &under_way {
            Some(argument) if argument.len() >= ROOM_MIN => rest,
            _ => rest.max(PIECE_BYTES.min(self.shared.settings.max_query_buffer() / 4)),
        };
        let is_believed = before >= ARRIVED_FOR_ALL.min(wanted / PART_FOR_ALL);
        let room = if is_believed { wanted } else { wanted.min(before.max(ROOM_MIN)) };
        // What may be kept where it arrives is not to bring more room along than it needs. Else the buffer grows by doubling.
        if under_way.is_some_and(|argument| argument.len() >= argument.start) {
            self.pending.try_reserve_exact(room)?;
        } else {
            self.pending.try_reserve(room)?;
        }
        let room = room.min(READ_BYTES_MAX);
        let read = self.stream.read_buf(&mut (&mut self.pending).limit(room)).await?;
        if read == 0 {
            return Ok(Progress::End(Ending::Client));
        }
        self.filled = read == room;
        if self.pending.len() > self.shared.settings.max_query_buffer() {
            self.shared.clients.pool().count_query_buffer();
            return Ok(Progress::End(Ending::QueryBuffer));
        }
        Ok(poll_fn(|cx| Poll::Ready(self.run_pending(cx, read))).await)
    }

    /// Runs what is pending, `received` bytes of it new.
    pub(super) fn run_pending(&mut self, cx: &mut Context<'_>, received: usize) -> Progress {
        let input = std::mem::take(&mut self.pending);
        let progress = if input.len() < KEPT_BYTES_MIN {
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
                // A value is in it now.
                Err(input) => self.pending.extend_from_slice(&input[self.parser.take_consumed()..]),
            }
            progress
        };
        self.send(cx);
        self.account();
        progress
    }

    /// Keeps what no command was made of; whoever has nothing left keeps no memory for it.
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
