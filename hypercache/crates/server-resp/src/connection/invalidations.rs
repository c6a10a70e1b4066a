//! Sends a caching client each invalidation before any reply that follows the write.
//!
//! An invalidation that arrives while a batch runs may precede any of its commands, so it goes before all replies. It may also
//! concern a value that the batch has returned, so it is repeated after them if the client could cache one.

use hypercache_command::Command;
use hypercache_command::spec::{Flags, Run, SessionCommand};
use hypercache_resp::{Protocol, ReplyWriter};
use hypercache_session::{Client, Session};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::connection::Connection;

/// A batch of a client that receives invalidations.
#[derive(Debug, Clone, Copy)]
pub(super) struct CachingBatch {
    is_cacheable: bool,
    /// `Remote::subscription` of the commands that have just been answered.
    pub(super) confirmed: u64,
}

impl CachingBatch {
    /// Writes the messages that precede the batch. Returns none for a RESP2 client that has yet to subscribe, because nothing
    /// may overtake its confirmation.
    #[cold]
    pub(super) fn begin(session: &Session, reply: &mut ReplyWriter) -> Option<Self> {
        (session.protocol() == Protocol::Resp3 || session.has_subscribed()).then(|| {
            reply.messages(&session.client.mailbox.take());
            Self { is_cacheable: false, confirmed: 0 }
        })
    }

    #[cold]
    pub(super) fn note(&mut self, command: &Command, session: &Session) {
        self.is_cacheable |= match command.spec.run {
            Run::Session(command) => command == SessionCommand::Exec,
            // Only a broadcast would invalidate what the client has written.
            Run::Data(_) if command.spec.flags.has(Flags::WRITE) => {
                session.client.tracking.mode().is_some_and(|mode| mode.broadcast)
            }
            _ => true,
        };
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    /// Puts the invalidations for all writes so far before the replies, of which none has been sent.
    pub(super) async fn put_invalidations_first(&mut self, client: &Client) {
        let confirmed = self.caching.as_mut().map_or(0, |batch| std::mem::take(&mut batch.confirmed));
        // A parked command's reply is still to come.
        let batch = if self.session.waiting().is_some() { self.caching } else { self.caching.take() };
        let Some(batch) = batch.filter(|_| !self.unsent.is_empty()) else { return };
        if let Some(router) = &self.shared.node.router {
            router.await_invalidations(client, confirmed).await;
        }
        let first = client.mailbox.take_before(batch.is_cacheable);
        if !first.is_empty() {
            let replies = std::mem::replace(&mut self.unsent, first);
            self.unsent.append(&replies);
        }
    }
}
