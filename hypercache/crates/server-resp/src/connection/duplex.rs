//! A connection's stream, which keeps reading while its writes are stalled.
//!
//! Some clients write a whole pipeline before they read. Once both directions exceed the socket buffers, such a client
//! and the node would wait for each other forever.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Buf;
use hypercache_session::Client;
use hypercache_session::settings::Settings;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::{Sleep, sleep};

use crate::connection::oversized::may_buffer;

/// Writes are stalled after this time without progress. A client that reads as it writes keeps its backpressure.
const STALL: Duration = Duration::from_millis(50);

pub(super) struct Duplex<S> {
    pub stream: S,
    /// What was read during a stall. Reads return it first.
    pub early: VecDeque<u8>,
    stall: Option<Pin<Box<Sleep>>>,
    client: Arc<Client>,
    settings: Arc<Settings>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Duplex<S> {
    pub fn new(stream: S, client: Arc<Client>, settings: Arc<Settings>) -> Self {
        Self { stream, early: VecDeque::new(), stall: None, client, settings }
    }

    /// Writes and flushes all of `output`.
    pub fn send(&mut self, mut output: impl Buf + Clone) -> impl Future<Output = io::Result<()>> {
        poll_fn(move |cx| {
            while output.has_remaining() {
                // A vectored write costs more.
                let written = if output.chunk().len() == output.remaining() {
                    Pin::new(&mut self.stream).poll_write(cx, output.chunk())?
                } else {
                    pin!(self.stream.write_buf(&mut output.clone())).poll(cx)?
                };
                match written {
                    Poll::Ready(0) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                    Poll::Ready(count) => output.advance(count),
                    Poll::Pending => return self.read_if_stalled(cx).map(Err),
                }
                self.stall = None;
            }
            // TLS may buffer data, which counts as unsent until this flush. A plain stream buffers nothing.
            match Pin::new(&mut self.stream).poll_flush(cx) {
                Poll::Pending => self.read_if_stalled(cx).map(Err),
                flushed => flushed,
            }
        })
    }

    /// Returns `QuotaExceeded` once the input exceeds the query buffer limit.
    #[cold]
    fn read_if_stalled(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let mut chunk = [0; 32 << 10];
        while self.early.len() <= self.settings.max_query_buffer() {
            ready!(self.stall.get_or_insert_with(|| Box::pin(sleep(STALL))).as_mut().poll(cx));
            if self.client.user().is_none() || !may_buffer(self.early.len()) {
                self.stall = None;
                continue;
            }
            let mut read = ReadBuf::new(&mut chunk);
            // The end of the input or an error recurs, after the replies have been sent.
            if ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read)).is_err()
                || read.filled().is_empty()
            {
                return Poll::Pending;
            }
            self.early.extend(read.filled());
            self.client.note_early_input(self.early.capacity());
        }
        self.client.pool.count_query_buffer();
        Poll::Ready(io::ErrorKind::QuotaExceeded.into())
    }

    #[cold]
    fn read_early(&mut self, read: &mut ReadBuf<'_>) {
        let (front, _) = self.early.as_slices();
        let count = front.len().min(read.remaining());
        read.put_slice(&front[..count]);
        self.early.drain(..count);
        if self.early.len() <= self.early.capacity() / 4 {
            self.early.shrink_to_fit();
        }
        self.client.note_early_input(self.early.capacity());
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Duplex<S> {
    #[inline(always)]
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        read: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.early.is_empty() {
            return Pin::new(&mut self.stream).poll_read(cx, read);
        }
        self.read_early(read);
        Poll::Ready(Ok(()))
    }
}
