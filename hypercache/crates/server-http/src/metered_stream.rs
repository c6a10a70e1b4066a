//! Wraps a connection's socket to count bytes and to disconnect a client that stops reading.

use std::io;
use std::io::IoSlice;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use hypercache_telemetry::{BatchSample, Meters, Proto};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Sleep;

pub struct MeteredStream<S> {
    socket: S,
    meters: Arc<Meters>,
    stall_max: Duration,
    /// Runs while writes make no progress.
    stalled: Option<Pin<Box<Sleep>>>,
}

impl<S> MeteredStream<S> {
    /// A write fails if it makes no progress for `stall_max`.
    pub fn new(socket: S, meters: Arc<Meters>, stall_max: Duration) -> Self {
        Self { socket, meters, stall_max, stalled: None }
    }

    fn count(&self, bytes_in: usize, bytes_out: usize) {
        let (bytes_in, bytes_out) = (bytes_in as u64, bytes_out as u64);
        self.meters.batch(BatchSample { proto: Proto::Http, commands: 0, bytes_in, bytes_out });
    }

    /// Counts a completed write, or runs the stall timer for a pending one.
    fn written(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if let Poll::Ready(result) = poll {
            self.stalled = None;
            if let Ok(bytes @ 1..) = &result {
                self.count(0, *bytes);
            }
            return Poll::Ready(result);
        }
        let stall_max = self.stall_max;
        let stalled = self.stalled.get_or_insert_with(|| Box::pin(tokio::time::sleep(stall_max)));
        ready!(stalled.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client stopped reading the response")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for MeteredStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(Pin::new(&mut self.socket).poll_read(cx, buffer));
        self.count(buffer.filled().len() - before, 0);
        Poll::Ready(result)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for MeteredStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.socket).poll_write(cx, bytes);
        self.written(cx, poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.socket).poll_write_vectored(cx, parts);
        self.written(cx, poll)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // With TLS, buffered data can stall here if the client stops reading.
        let poll = Pin::new(&mut self.socket).poll_flush(cx).map_ok(|()| 0);
        self.written(cx, poll).map_ok(|_| ())
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}
