//! The answering end of a connection between nodes.

use std::future::Future;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::task::Poll;

use bytes::Bytes;
use futures_util::future::AbortHandle;
use futures_util::future::Abortable;
use futures_util::stream::FuturesUnordered;
use futures_util::stream::Stream;
use hashbrown::HashMap;
use tokio::runtime::Handle;
use tokio::sync::SetOnce;

use crate::NodeId;
use crate::peers::Answer;
use crate::peers::Kind;
use crate::peers::Lane;
use crate::peers::Request;
use crate::peers::Respond;
use crate::wire::TOO_LARGE;
use crate::wire::frame;
use crate::wire::frame::Asked;
use crate::wire::line::WAITING_MAX;
use crate::wire::stream::FramedStream;

/// With more bytes of answers waiting nothing more is read, until the other node has taken some.
const OUTGOING_BYTES_MAX: usize = 64 << 20;
/// Rounds of reading and writing before others have their turn.
const ROUNDS: usize = 16;

/// Who answers which kind of requests.
#[derive(Default)]
pub struct Responders([SetOnce<Arc<dyn Respond>>; Kind::ALL.len()]);

impl Responders {
    /// Has requests of a kind answered from now on; the first one to come stays.
    pub fn set(&self, kind: Kind, responder: Arc<dyn Respond>) {
        drop(self.0[place(kind)].set(responder));
    }

    /// Waits until it is known where a connection of a node is best served; for ever where that is the cluster's runtime.
    pub async fn home(&self, from: NodeId, lane: Option<Lane>) -> Handle {
        // Of the kinds in a lane the first is the frequent one.
        if let Some(kind) = Kind::ALL.into_iter().find(|kind| Some(kind.lane()) == lane)
            && let Some(home) = self.0[place(kind)].wait().await.home(from, kind)
        {
            return home;
        }
        std::future::pending().await
    }

    /// Has a request answered.
    pub fn respond(&self, from: NodeId, request: Request) -> Answer<String> {
        match self.0[place(request.kind)].get() {
            Some(responder) => responder.respond(from, request),
            // Released builds retry a forwarded command only after this text.
            None if request.kind == Kind::Forward => {
                Box::pin(std::future::ready(Err("the node stops".to_owned())))
            }
            None => {
                let reason = format!("this node does not accept {} requests yet", request.kind.word());
                Box::pin(std::future::ready(Err(reason)))
            }
        }
    }
}

fn place(kind: Kind) -> usize {
    Kind::ALL.iter().position(|known| *known == kind).unwrap_or(0)
}

/// A request that is being answered.
struct Running {
    number: u64,
    answer: Answer<String>,
}

impl Future for Running {
    type Output = (u64, Result<Bytes, String>);

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let number = self.number;
        self.answer.as_mut().poll(context).map(|answer| (number, answer))
    }
}

/// Answers what one node asks over one connection. Ends with it, and with it all that was not answered yet.
pub struct Conversation {
    stream: FramedStream,
    from: NodeId,
    responders: Arc<Responders>,
    running: FuturesUnordered<Abortable<Running>>,
    handles: HashMap<u64, AbortHandle>,
    /// Bytes of requests so far, their lengths included.
    taken: u64,
}

impl Conversation {
    /// With the node that a connection comes from.
    pub fn new(stream: FramedStream, from: NodeId, responders: Arc<Responders>) -> Self {
        Self { stream, from, responders, running: FuturesUnordered::new(), handles: HashMap::new(), taken: 0 }
    }

    /// Has a runtime hear of its connection from now on.
    pub fn listen_on(&mut self, runtime: &Handle) {
        self.stream.listen_on(runtime);
    }

    /// Lets the other node hear something, without reading what it asks.
    pub fn give_sign_of_life(&mut self, context: &mut Context<'_>) {
        if !self.stream.has_outgoing() {
            frame::put_answer(&mut self.stream.outgoing, frame::NO_REQUEST, &Ok(Bytes::new()));
        }
        // An error shows again when the conversation goes on.
        drop(self.stream.poll_write(context));
    }

    /// Begins to answer what has come. Most answers are there at once.
    fn begin(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        while let Some(frame) = self.stream.take()? {
            self.taken += 4 + frame.len() as u64;
            let (number, asked) = frame::read_request(frame).map_err(io::Error::other)?;
            match asked {
                Asked::Ping => frame::put_answer(&mut self.stream.outgoing, number, &Ok(Bytes::new())),
                Asked::GiveUp => {
                    if let Some(handle) = self.handles.remove(&number) {
                        handle.abort();
                    }
                }
                Asked::Request(request) => {
                    let answer = self.responders.respond(self.from, request);
                    let mut running = Running { number, answer };
                    match Pin::new(&mut running).poll(context) {
                        Poll::Ready((number, answer)) => {
                            frame::put_answer(&mut self.stream.outgoing, number, &answer);
                        }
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
            && self.responders.0[place(kind)]
                .get()
                .is_some_and(|responder| !responder.can_receive(kind, bytes))
        {
            self.taken += bytes as u64;
            self.stream.skip(bytes);
            frame::put_answer(&mut self.stream.outgoing, number, &Err(TOO_LARGE.to_owned()));
        }
        Ok(())
    }

    /// Sends the answers that there are, and that there will be no more, and waits until the other node has ended the connection.
    pub async fn take_leave(&mut self) -> io::Result<()> {
        poll_fn(|context| Poll::Ready(self.finish(context))).await;
        frame::put_farewell(&mut self.stream.outgoing, self.taken);
        poll_fn(|context| self.stream.poll_write(context)).await?;
        // Closed with requests unread, the connection would be reset, and what was written perhaps never be read.
        self.stream.drain().await;
        Ok(())
    }

    /// Takes the answers that have become ready; whether there was any.
    fn finish(&mut self, context: &mut Context<'_>) -> bool {
        let mut any = false;
        while let Poll::Ready(Some(ended)) = Pin::new(&mut self.running).poll_next(context) {
            // What was given up is answered by nobody.
            if let Ok((number, answer)) = ended {
                self.handles.remove(&number);
                frame::put_answer(&mut self.stream.outgoing, number, &answer);
                any = true;
            }
        }
        any
    }
}

impl Future for Conversation {
    type Output = io::Error;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Error> {
        for _ in 0..ROUNDS {
            let mut goes_on = self.finish(context);
            if self.stream.outgoing.len() <= OUTGOING_BYTES_MAX {
                match self.stream.poll_read(context) {
                    Poll::Ready(Ok(())) => match self.begin(context) {
                        Ok(()) => goes_on = true,
                        Err(error) => return Poll::Ready(error),
                    },
                    Poll::Ready(Err(error)) => return Poll::Ready(error),
                    Poll::Pending => {}
                }
            }
            if self.stream.has_outgoing() {
                match self.stream.poll_write(context) {
                    Poll::Ready(Ok(())) => goes_on = true,
                    Poll::Ready(Err(error)) => return Poll::Ready(error),
                    Poll::Pending => {}
                }
            }
            if !goes_on {
                return Poll::Pending;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }
}
