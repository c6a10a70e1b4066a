//! Encodes invalidation messages in each receiver's protocol.

use std::cell::OnceCell;

use hypercache_resp::Protocol::{self, Resp3};
use hypercache_resp::ReplyWriter;

use crate::mailbox::Lane;
use crate::{Client, Clients};

/// An invalidation, which is encoded at most once per protocol.
#[derive(Default)]
pub struct Invalidation<'a> {
    /// None stands for all keys.
    keys: Option<&'a [&'a [u8]]>,
    /// The client that has caused it.
    by: u64,
    encoded: [OnceCell<Vec<u8>>; 2],
}

impl<'a> Invalidation<'a> {
    pub fn new(keys: Option<&'a [&'a [u8]]>, by: u64) -> Self {
        Self { keys, by, ..Self::default() }
    }

    /// Sends it to `tracker` or its redirect target. A RESP2 client receives it only if it is a redirect target and has
    /// a subscription. The client that has caused it gets the reply to its command first.
    pub fn send(&self, clients: &Clients, tracker: &Client, redirect: u64) {
        let post = |client: &Client, message: &[u8]| {
            client.deliver_in(message, if client.id == self.by { Lane::After } else { Lane::Before });
        };
        let is_resp3 = |client: &Client| client.protocol() == Resp3;
        if redirect == 0 {
            if is_resp3(tracker) {
                post(tracker, self.encoded(Resp3));
            }
        } else if let Some(target) = clients.get(redirect).filter(|target| !target.is_leaving()) {
            if is_resp3(&target) || target.subscriptions.any() {
                post(&target, self.encoded(target.protocol()));
            }
        } else {
            tracker.tracking.set_broken();
            if is_resp3(tracker) {
                post(tracker, &broken(redirect));
            }
        }
    }

    /// In RESP2 it is a Pub/Sub message. The receiver need not be subscribed to this particular channel.
    fn encoded(&self, protocol: Protocol) -> &[u8] {
        self.encoded[protocol as usize].get_or_init(|| {
            let words: &[&str] =
                if protocol == Resp3 { &["invalidate"] } else { &["message", "__redis__:invalidate"] };
            let mut message = ReplyWriter::with_capacity(protocol, 128);
            message.push(words.len() + 1);
            words.iter().for_each(|word| message.bulk(word));
            message.optional(self.keys, ReplyWriter::strings);
            message.take()
        })
    }
}

fn broken(redirect: u64) -> Vec<u8> {
    let mut message = ReplyWriter::new(Resp3);
    message.push(2);
    message.bulk("tracking-redir-broken");
    message.integer(i64::try_from(redirect).unwrap_or(i64::MAX));
    message.take()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_encoded_as_in_redis() {
        let (some, all) = (Invalidation::new(Some(&[b"a", b"bc"]), 0), Invalidation::new(None, 0));
        assert_eq!(some.encoded(Resp3), b">2\r\n$10\r\ninvalidate\r\n*2\r\n$1\r\na\r\n$2\r\nbc\r\n");
        assert_eq!(all.encoded(Resp3), b">2\r\n$10\r\ninvalidate\r\n_\r\n");
        assert_eq!(
            all.encoded(Protocol::Resp2),
            b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n"
        );
        assert_eq!(broken(7), b">2\r\n$21\r\ntracking-redir-broken\r\n:7\r\n");
    }
}
