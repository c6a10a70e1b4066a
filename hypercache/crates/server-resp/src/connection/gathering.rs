//! Merges the replies to a batch's forwarded commands with its local replies, in order.

use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use hypercache_cluster_routing::Outbox;
use hypercache_cluster_routing::forward::outbox::ForwardedCommand;
use hypercache_cluster_routing::routed::closes_connection;
use hypercache_resp::ReplyWriter;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::connection::batch::append_messages;
use crate::connection::end_reason::EndReason;
use crate::connection::{Connection, Progress, REPLY_BYTES_RETAINED};

/// A batch that waits for other nodes.
pub(super) struct Gathering {
    /// The local replies.
    written: Vec<u8>,
    answers: Pin<Box<dyn Future<Output = Vec<ForwardedCommand>> + Send>>,
    commands: u32,
    /// What the connection does afterwards.
    after: Progress,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Sends the batch's forwarded commands, if any. The local replies then wait for theirs.
    pub(super) fn forward_batch(
        &mut self,
        after: Progress,
        commands: u32,
        reply: &mut ReplyWriter,
    ) -> Progress {
        let Some(outbox) = self.session.routing.outbox.take::<Outbox>() else { return after };
        self.gathering = Some(Box::new(Gathering {
            written: reply.written().to_vec(),
            answers: Box::pin(outbox.deliver()),
            commands,
            after,
        }));
        reply.clear(REPLY_BYTES_RETAINED);
        Progress::Gathering
    }

    /// Waits for the other nodes and sends all replies. Cancel safe.
    pub(super) async fn gather(&mut self) -> Progress {
        let Some(gathering) = &mut self.gathering else { return Progress::Run };
        let mut delivered = gathering.answers.as_mut().await;
        let Some(mut gathering) = self.gathering.take() else { return Progress::Run };
        delivered.iter().for_each(|one| one.measure(&*self.shared.executor, &mut self.session));
        if let (Some(batch), Some(first)) = (&mut self.caching, delivered.first()) {
            batch.confirmed = first.remote.subscription;
        }
        // The replies are ready now, and not when the last local command ended.
        self.session.timer.restart();
        let closes = |one: &ForwardedCommand| {
            one.reply
                .as_ref()
                .is_err_and(|error| closes_connection(error, &self.session, &self.shared.node.registry))
        };
        if let Some(at) = delivered.iter().position(closes) {
            if let Err(error) = &delivered[at].reply {
                self.session.defer().fail_from(delivered[at].call().position, error);
            }
            // The replies before it are still sent.
            gathering.written.truncate(delivered[at].mark);
            gathering.after = Progress::End(EndReason::NotReplicated);
            delivered.truncate(at);
        }
        self.put_in_order(&gathering, &delivered);
        poll_fn(|cx| {
            self.send(cx);
            Poll::Ready(())
        })
        .await;
        self.account();
        gathering.after
    }

    fn put_in_order(&mut self, gathering: &Gathering, delivered: &[ForwardedCommand]) {
        let buffers = Rc::clone(&self.buffers);
        let reply = &mut *buffers.reply.borrow_mut();
        reply.clear(REPLY_BYTES_RETAINED);
        reply.set_protocol(self.session.protocol());
        let (mut from, mut last) = (0, self.session.client.last_command());
        for one in delivered {
            reply.raw(&gathering.written[from..one.mark]);
            from = one.mark;
            let (call, mark) = (one.call(), reply.len());
            match &one.reply {
                Ok(written) => reply.raw(written),
                Err(error) => reply.error(error.prefix, &error.text),
            }
            if !one.wanted {
                reply.truncate(mark);
            }
            last = call.command.id;
        }
        reply.raw(&gathering.written[from..]);
        // After the last reply, because an invalidation must not overtake the read that it invalidates.
        append_messages(&self.session, reply);
        self.session.end_batch(gathering.commands);
        self.note(last, 0, (0, self.pending.len()), reply.len());
    }
}
