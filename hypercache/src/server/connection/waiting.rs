//! A connection whose command is parked: it buffers input until the answer comes, and then sends the reply.

use std::future::poll_fn;
use std::io;
use std::rc::Rc;
use std::task::Context;
use std::task::Poll;
use std::time::Duration;

use tokio::io::AsyncRead;
use tokio::io::AsyncReadExt;
use tokio::io::AsyncWrite;

use crate::client::parked::Answer;
use crate::client::parked::Parked;
use crate::command::Execution;
use crate::command::Flow;
use crate::command::context::wait::Unserved;
use crate::resp::ReplyWriter;
use crate::routing::routed;
use crate::server::connection::Connection;
use crate::server::connection::Progress;
use crate::server::connection::REPLY_BYTES_KEPT;
use crate::server::connection::conclude;
use crate::server::connection::ending::Ending;
use crate::server::connection::oversized;

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Waits for the reply to a command, and meanwhile for the client to go; what it sends is kept for later. May be given
    /// up and begun again.
    pub(super) async fn wait(&mut self) -> io::Result<Progress> {
        let room = self.shared.settings.max_query_buffer();
        while let Some(waiting) = self.session.waiting() {
            let has_room = self.pending.len() < room && oversized::may_buffer(self.pending.len());
            tokio::select! {
                biased;
                () = waiting.over() => break,
                read = self.stream.read_buf(&mut self.pending), if has_room => {
                    if read? == 0 {
                        return Ok(Progress::End(Ending::Client));
                    }
                }
            }
        }
        Ok(poll_fn(|cx| Poll::Ready(self.go_on(cx))).await)
    }

    /// Sends the reply that has come. What is pending is a batch of its own.
    fn go_on(&mut self, cx: &mut Context<'_>) -> Progress {
        let mut flow = Flow::Continue;
        if let Some(waiting) = self.session.unpark() {
            if routed::resend(&waiting, &mut self.session) {
                return Progress::Waiting;
            }
            if let Some(error) = waiting.parked.error()
                && routed::closes_connection(&error, &self.session, &self.shared.registry)
            {
                self.measure_parked(&waiting.parked, &Err(error), Duration::ZERO, 0);
                return Progress::End(Ending::NotReplicated);
            }
            let buffers = Rc::clone(&self.buffers);
            let reply = &mut *buffers.reply.borrow_mut();
            reply.clear(REPLY_BYTES_KEPT);
            reply.set_protocol(self.session.protocol());
            flow = self.complete(&waiting.parked, reply);
        }
        self.send(cx);
        self.account();
        match flow {
            Flow::Close => Progress::End(Ending::Quit),
            _ if self.pending.is_empty() => Progress::Read,
            _ => Progress::Run,
        }
    }

    fn complete(&mut self, parked: &Parked, reply: &mut ReplyWriter) -> Flow {
        let (result, took) = match parked.take() {
            Some(Answer::Ran { reply: written, result, took, due }) => {
                self.session.await_commit(due);
                reply.raw(&written);
                (result, took)
            }
            Some(Answer::Unserved) | None => {
                parked.unserved.unwrap_or(Unserved::Null).write(reply);
                (Ok(Execution::default()), Duration::ZERO)
            }
        };
        self.measure_parked(parked, &result, took, reply.len());
        let (call, session) = (parked.call(), &mut self.session);
        session.client.tracking.set_caching(false);
        let flow = conclude(result, session, 0, reply);
        session.end_batch(call.position + 1);
        self.note(call.command.id, 0, (0, 0), reply.len());
        flow
    }
}
