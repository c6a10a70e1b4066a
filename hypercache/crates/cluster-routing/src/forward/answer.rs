//! Builds the answer to a forwarded batch.

use bytes::Bytes;
use hypercache_command::spec::{Run, SessionCommand};
use hypercache_command::{Command, ReplyError};
use hypercache_resp::{Args, Protocol, ReplyWriter};
use hypercache_session::Session;

use crate::forward::protocol::Outcome;
use crate::forward::report::{BatchReport, CommandReport};
use crate::merge;
use crate::relay::{Publication, Relay};

/// The initial capacity, which holds the replies to a short pipeline of writes.
const BYTES_RESERVED: usize = 512;
/// A batch with transactions ends once its answer has this size, so that each transaction can use nearly the whole
/// `memory::AnswerLimit`.
const BYTES_BEFORE_TRANSACTION_MAX: usize = 1 << 20;

/// The outcomes so far.
#[derive(Default)]
pub struct BatchAnswer {
    outcomes: Vec<u8>,
    /// The relayed messages, each with the offset in `outcomes` where its reply belongs. They are awaited together, so
    /// a pipeline of messages waits only once.
    relayed: Vec<(usize, Publication)>,
    /// Whether the last request was between `MULTI` and `EXEC`.
    in_transaction: bool,
    /// Why the first command of a transaction was not queued.
    refusal: Option<ReplyError>,
    /// The measurements that precede the next outcome.
    pub command: CommandReport,
    /// The measurements that end the answer.
    pub batch: BatchReport,
}

impl BatchAnswer {
    /// An empty answer.
    pub fn new() -> Self {
        Self { outcomes: Vec::with_capacity(BYTES_RESERVED), ..Self::default() }
    }

    /// Adds an outcome.
    #[inline]
    pub fn push(&mut self, outcome: &Outcome<&[u8]>) {
        std::mem::take(&mut self.command).write(&mut self.outcomes);
        outcome.write(&mut self.outcomes);
    }

    /// The size of the outcomes so far.
    pub fn bytes(&self) -> usize {
        self.outcomes.len()
    }

    /// Whether a batch with transactions ends before its next request. The sender then sends the rest again.
    pub fn is_full(&self) -> bool {
        !self.in_transaction && self.bytes() >= BYTES_BEFORE_TRANSACTION_MAX
    }

    /// Inspects the reply to each request of a batch with transactions. The client sees only the reply to `EXEC`, so if
    /// a command was not queued, the reason is put into the `EXECABORT`.
    pub fn follow_transaction(
        &mut self,
        command: &Command,
        session: Option<&mut Session>,
        reply: &mut ReplyWriter,
    ) {
        match command.spec.run {
            Run::Session(SessionCommand::Multi) => (self.in_transaction, self.refusal) = (true, None),
            Run::Session(SessionCommand::Exec) => {
                self.in_transaction = false;
                // A denied `EXEC` leaves its transaction open, which would queue the rest of the batch.
                session.into_iter().for_each(|session| session.transaction = None);
            }
            _ if !self.in_transaction => return,
            _ => {}
        }
        let Some(error) = merge::error_of(reply.bytes()) else { return };
        match &self.refusal {
            Some(refusal) if error.prefix == "EXECABORT" => {
                let aborted = refusal.aborting_transaction();
                reply.truncate(0);
                reply.error(aborted.prefix, &aborted.text);
            }
            Some(_) => {}
            None => self.refusal = Some(error),
        }
    }

    /// Relays a `PUBLISH` or `SPUBLISH`. Its reply is the number of receivers on the other nodes.
    pub fn relay(&mut self, relay: &Relay, publish: Args<'_>) {
        self.relayed.push((self.outcomes.len(), relay.publish_and_count(publish)));
    }

    /// Waits for the relayed messages, and returns the answer.
    pub async fn finish(mut self) -> Bytes {
        self.batch.write(&mut self.outcomes);
        if self.relayed.is_empty() {
            return self.outcomes.into();
        }
        let (mut answer, mut copied) = (Vec::new(), 0);
        for (offset, publication) in self.relayed {
            let receivers = publication.receivers().await;
            let mut reply = ReplyWriter::new(Protocol::Resp2);
            reply.count(receivers);
            answer.extend_from_slice(&self.outcomes[copied..offset]);
            Outcome::Ran(reply.take()).write(&mut answer);
            copied = offset;
        }
        answer.extend_from_slice(&self.outcomes[copied..]);
        answer.into()
    }
}
