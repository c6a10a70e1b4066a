//! Connections to a receiver of spans on which a batch goes out in pieces, between which others get the processor.

use std::io;
use std::pin::Pin;
use std::task::Context;
use std::task::Poll;

use hyper::Uri;
use hyper::rt::Read;
use hyper::rt::ReadBufCursor;
use hyper::rt::Write;
use hyper_util::client::legacy::connect::HttpConnector;
use hypercache_system::background::Courtesy;
use tonic::transport::Channel;
use tonic::transport::Endpoint;
use tower::ServiceExt;

/// Bytes that the system takes in some tens of microseconds.
const PIECE_BYTES: usize = 16 * 1024;

/// A channel that connects when it is needed. To be called in a runtime.
pub(super) fn channel(endpoint: &Endpoint) -> Channel {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    connector.set_nodelay(true);
    let courteous = |stream| Courteous { stream, courtesy: Courtesy::begin() };
    endpoint.connect_with_connector_lazy(ServiceExt::<Uri>::map_response(connector, courteous))
}

struct Courteous<S> {
    stream: S,
    courtesy: Courtesy,
}

impl<S: Read + Unpin> Read for Courteous<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        room: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        self.courtesy.step();
        Pin::new(&mut self.stream).poll_read(cx, room)
    }
}

impl<S: Write + Unpin> Write for Courteous<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.courtesy.step();
        Pin::new(&mut self.stream).poll_write(cx, &bytes[..bytes.len().min(PIECE_BYTES)])
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
