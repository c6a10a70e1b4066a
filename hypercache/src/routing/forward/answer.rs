//! Builds the answer to a forwarded batch.

use bytes::Bytes;

use crate::resp::Args;
use crate::resp::Protocol;
use crate::resp::ReplyWriter;
use crate::routing::forward::protocol::Outcome;
use crate::routing::relay::Receipt;
use crate::routing::relay::Relay;

/// The outcomes so far.
#[derive(Default)]
pub struct BatchAnswer {
    outcomes: Vec<u8>,
    /// The relayed messages, each with the offset in `outcomes` where its reply belongs. A pipeline of them waits only once.
    relayed: Vec<(usize, Vec<Receipt>)>,
}

impl BatchAnswer {
    /// Adds an outcome.
    #[inline]
    pub fn push(&mut self, outcome: &Outcome<&[u8]>) {
        outcome.write(&mut self.outcomes);
    }

    /// Relays a `PUBLISH` or `SPUBLISH`. Its reply is the number of receivers on the other nodes.
    pub fn relay(&mut self, relay: &Relay, publish: Args<'_>) {
        let mut receipts = Vec::new();
        relay.send_to_all(&publish.iter().collect::<Vec<_>>(), |receipt| receipts.push(receipt));
        self.relayed.push((self.outcomes.len(), receipts));
    }

    /// Waits for the relayed messages, and returns the answer.
    pub async fn finish(self) -> Bytes {
        if self.relayed.is_empty() {
            return self.outcomes.into();
        }
        let (mut answer, mut copied) = (Vec::new(), 0);
        for (offset, receipts) in self.relayed {
            let mut receivers = 0;
            for receipt in receipts {
                receivers += receipt.receivers().await;
            }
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
