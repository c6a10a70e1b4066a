//! The server side of a connection between nodes.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::{AbortHandle, Abortable};
use futures_util::stream::{FuturesUnordered, Stream};
use hashbrown::HashMap;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;

use crate::NodeId;
use crate::peers::{Answer, Kind, Lane, Request, RespondShared};
use crate::refusal::{self, Reason, Refusal};
use crate::wire::frame;
use crate::wire::frame::RequestFrame;
use crate::wire::line::WAITING_MAX;
use crate::wire::stream::FramedStream;

/// Reading pauses while more than this many bytes of responses are unsent.
const OUTGOING_BYTES_MAX: usize = 64 << 20;
/// The read and write rounds before the task yields.
const ROUNDS: usize = 16;

/// The handler for each kind of request.
#[derive(Default)]
pub struct Responders([SetOnce<Arc<dyn RespondShared>>; Kind::ALL.len()]);

impl Responders {
    /// Registers the handler for a kind. Only the first call counts.
    pub fn set(&self, kind: Kind, responder: Arc<dyn RespondShared>) {
        drop(self.0[kind.index()].set(responder));
    }

    /// Waits until the handler names a runtime for this connection. Never returns if the connection should stay on the
    /// cluster's runtime.
    pub async fn home(&self, from: NodeId, lane: Option<Lane>) -> Handle {
        // The first kind in a lane is its most frequent.
        if let Some(kind) = Kind::ALL.into_iter().find(|kind| Some(kind.lane()) == lane)
            && let Some(home) = self.0[kind.index()].wait().await.home(from, kind)
        {
            return home;
        }
        std::future::pending().await
    }

    /// Passes a request to its handler.
    pub fn respond(&self, from: NodeId, request: Request) -> Answer<Refusal> {
        if let Some(responder) = self.0[request.kind.index()].get() {
            return Arc::clone(responder).respond(from, request);
        }
        let text = match request.kind {
            Kind::Forward => refusal::NOT_SERVING.to_owned(),
            kind => format!("this node does not accept {} requests yet", kind.word()),
        };
        Box::pin(std::future::ready(Err(Refusal::new(Reason::NotServing, text))))
    }
}

/// A request in progress.
struct Running {
    number: u64,
    answer: Answer<Refusal>,
}

impl Future for Running {
    type Output = (u64, Result<Bytes, Refusal>);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let number = self.number;
        self.answer.as_mut().poll(context).map(|answer| (number, answer))
    }
}

/// Serves one peer's requests on one connection. When the connection closes, the requests in progress are cancelled.
pub struct InboundConnection {
    stream: FramedStream,
    from: NodeId,
    responders: Arc<Responders>,
    running: FuturesUnordered<Abortable<Running>>,
    handles: HashMap<u64, AbortHandle>,
    /// The request bytes consumed so far, including length prefixes.
    taken: u64,
}

impl InboundConnection {
    pub fn new(stream: FramedStream, from: NodeId, responders: Arc<Responders>) -> Self {
        let (running, handles) = (FuturesUnordered::new(), HashMap::new());
        Self { stream, from, responders, running, handles, taken: 0 }
    }

    fn answer(&mut self, number: u64, answer: &Result<Bytes, Refusal>) {
        frame::put_answer(&mut self.stream.outgoing, number, answer);
    }

    /// Registers the connection with another runtime's I/O driver.
    pub fn register_with(&mut self, runtime: &Handle) {
        // After a failure the connection still works, only more slowly.
        drop(self.stream.register_with(runtime));
    }

    /// Sends a keepalive without reading requests.
    pub fn send_keepalive(&mut self, context: &mut Context<'_>) {
        if !self.stream.has_outgoing() {
            self.answer(frame::NO_REQUEST, &Ok(Bytes::new()));
        }
        // An error recurs at the next poll.
        drop(self.stream.poll_write(context));
    }

    /// Starts the requests that have arrived. Most complete immediately.
    fn begin(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while let Some(frame) = self.stream.take()? {
            self.taken += 4 + frame.len() as u64;
            let (number, asked) = frame::read_request(frame).map_err(io::Error::other)?;
            match asked {
                RequestFrame::Ping => self.answer(number, &Ok(Bytes::new())),
                RequestFrame::GiveUp => {
                    if let Some(handle) = self.handles.remove(&number) {
                        handle.abort();
                    }
                }
                RequestFrame::Request(request) => {
                    let answer = self.responders.respond(self.from, request);
                    let mut running = Running { number, answer };
                    match Pin::new(&mut running).poll(context) {
                        Poll::Ready((number, answer)) => self.answer(number, &answer),
                        Poll::Pending if self.handles.len() < 2 * WAITING_MAX => {
                            let (handle, registration) = AbortHandle::new_pair();
                            self.handles.insert(number, handle);
                            self.running.push(Abortable::new(running, registration));
                        }
                        Poll::Pending => {
                            return Err(io::Error::other("too many concurrent requests from the peer"));
                        }
                    }
                }
            }
        }
        if let Some((number, kind, bytes)) = frame::announced(self.stream.partial())
            && self.responders.0[kind.index()]
                .get()
                .is_some_and(|responder| !responder.can_receive(kind, bytes))
        {
            self.taken += bytes as u64;
            self.stream.skip(bytes);
            let refusal = Refusal::new(Reason::NoMemory, "the node has no memory to receive the request");
            self.answer(number, &Err(refusal));
        }
        Ok(())
    }

    /// Sends the finished responses and a shutdown frame, then waits for the peer to disconnect.
    pub async fn shut_down(&mut self) -> io::Result<()> {
        poll_fn(|context| Poll::Ready(self.finish(context))).await;
        frame::put_farewell(&mut self.stream.outgoing, self.taken);
        poll_fn(|context| self.stream.poll_write(context)).await?;
        // Closing with unread requests would reset the connection, and the peer might lose the responses.
        self.stream.drain().await;
        Ok(())
    }

    /// Queues the finished responses, and returns whether there were any.
    fn finish(&mut self, context: &mut Context<'_>) -> bool {
        let mut any = false;
        while let Poll::Ready(Some(ended)) = Pin::new(&mut self.running).poll_next(context) {
            // A cancelled request gets no response.
            if let Ok((number, answer)) = ended {
                self.handles.remove(&number);
                self.answer(number, &answer);
                any = true;
            }
        }
        any
    }
}

impl Future for InboundConnection {
    type Output = io::Error;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Error> {
        for _ in 0..ROUNDS {
            let mut has_progressed = self.finish(context);
            if self.stream.outgoing.len() <= OUTGOING_BYTES_MAX {
                match self.stream.poll_read(context) {
                    Poll::Ready(Ok(())) => match self.begin(context) {
                        Ok(()) => has_progressed = true,
                        Err(error) => return Poll::Ready(error),
                    },
                    Poll::Ready(Err(error)) => return Poll::Ready(error),
                    Poll::Pending => {}
                }
            }
            if self.stream.has_outgoing() {
                match self.stream.poll_write(context) {
                    Poll::Ready(Ok(())) => has_progressed = true,
                    Poll::Ready(Err(error)) => return Poll::Ready(error),
                    Poll::Pending => {}
                }
            }
            if !has_progressed {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}
