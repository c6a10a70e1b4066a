//! A framed connection, for tasks that read and write concurrently.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use hypercache_tls::nodes::NodeStream;
use tokio::io::{AsyncReadExt, AsyncWrite};
use tokio::runtime::Handle;

use crate::wire::frame;

/// The minimum free buffer space before each read.
const READ_BYTES: usize = 16 << 10;
/// A larger buffer is freed once it is empty.
const RETAINED_BYTES_MAX: usize = 1 << 20;

/// A connection with its read and write buffers.
#[derive(Debug)]
pub struct FramedStream {
    stream: NodeStream,
    incoming: BytesMut,
    pub outgoing: BytesMut,
    /// The TLS layer may hold unflushed bytes.
    holds_back: bool,
    /// Bytes of a refused frame that have yet to be discarded.
    skipping: usize,
}

impl FramedStream {
    pub fn new(stream: NodeStream) -> Self {
        Self { stream, incoming: BytesMut::new(), outgoing: BytesMut::new(), holds_back: false, skipping: 0 }
    }

    /// Checks that the peer's certificate, if it has one, is valid for this node name.
    pub fn certifies(&self, name: &str) -> Result<(), String> {
        self.stream.certifies(name)
    }

    /// Registers the connection with another runtime's I/O driver. After a failure, the previous one still serves it.
    pub fn register_with(&mut self, runtime: &Handle) -> io::Result<()> {
        let _there = runtime.enter();
        self.stream.connection().listen_here()
    }

    pub fn has_outgoing(&self) -> bool {
        self.holds_back || !self.outgoing.is_empty()
    }

    /// Reads once. The end of the stream is an error.
    pub fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.incoming.capacity() - self.incoming.len() < READ_BYTES {
            // Grow by at most what has arrived, so that a declared length cannot force a large allocation.
            self.incoming.reserve(self.incoming.len().max(READ_BYTES));
        }
        let read = pin!(self.stream.read_buf(&mut self.incoming)).poll(context);
        match ready!(read)? {
            0 => Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into())),
            _ => Poll::Ready(Ok(())),
        }
    }

    /// The next complete frame.
    pub fn take(&mut self) -> io::Result<Option<Bytes>> {
        let skipped = self.skipping.min(self.incoming.len());
        self.incoming.advance(skipped);
        self.skipping -= skipped;
        let frame = frame::take(&mut self.incoming).map_err(io::Error::other)?;
        if frame.as_ref().is_some_and(|frame| frame.len() > RETAINED_BYTES_MAX) {
            // Otherwise the connection would hold on to the frame's memory.
            self.incoming = BytesMut::from(&self.incoming[..]);
        }
        Ok(frame)
    }

    /// What has arrived of the next frame, after `take` has returned none.
    pub fn partial(&self) -> &[u8] {
        &self.incoming
    }

    /// Discards that frame, which has `bytes` in all.
    pub fn skip(&mut self, bytes: usize) {
        self.skipping = bytes - std::mem::take(&mut self.incoming).len();
    }

    /// Discards input until the connection closes.
    pub async fn drain(&mut self) {
        while poll_fn(|context| self.poll_read(context)).await.is_ok() {
            self.incoming.clear();
        }
    }

    /// Writes and flushes the whole buffer.
    pub fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.outgoing.is_empty() {
            self.holds_back = true;
            match ready!(Pin::new(&mut self.stream).poll_write(context, &self.outgoing))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                // The next frame then reuses the same cache lines.
                written if written == self.outgoing.len() => self.outgoing.clear(),
                written => self.outgoing.advance(written),
            }
        }
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.holds_back = false;
        if self.outgoing.try_reclaim(RETAINED_BYTES_MAX + 1) {
            self.outgoing = BytesMut::new();
        }
        Poll::Ready(Ok(()))
    }

    /// Sends a frame with a raw payload.
    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        frame::put_plain(&mut self.outgoing, bytes);
        poll_fn(|context| self.poll_write(context)).await
    }

    /// Waits for the next frame. Fails if it is longer than `bytes_max`.
    pub async fn receive(&mut self, bytes_max: usize) -> io::Result<Bytes> {
        let too_long = || io::Error::other("the frame exceeds the size limit");
        loop {
            match self.take()? {
                Some(frame) if frame.len() <= bytes_max => return Ok(frame),
                Some(_) => return Err(too_long()),
                None if self.incoming.len() > bytes_max + 4 => return Err(too_long()),
                None => poll_fn(|context| self.poll_read(context)).await?,
            }
        }
    }
}
