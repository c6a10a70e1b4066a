//! Encodes invalidation messages in each receiver's protocol.

use std::sync::Arc;

use hypercache_resp::{Protocol, ReplyWriter};

use crate::mailbox::Lane;
use crate::{Client, Clients};

/// What is invalidated.
#[derive(Clone, Copy)]
pub enum Invalid<'a> {
    Keys(&'a [&'a [u8]]),
    All,
}

/// Sends an invalidation to `tracker` or its redirect target. A RESP2 client receives it only if it is a redirect
/// target and has a subscription. Otherwise the message is dropped. If the receiver is the client `by`, which has caused
/// the message, it gets the reply to its command first.
pub fn send(clients: &Clients, tracker: &Arc<Client>, redirect: u64, invalid: Invalid<'_>, by: u64) {
    let post = |client: &Client, message: &[u8]| {
        client.deliver_in(message, if client.id == by { Lane::After } else { Lane::Before });
    };
    if redirect == 0 {
        if tracker.protocol() == Protocol::Resp3 {
            post(tracker, &pushed(invalid));
        }
        return;
    }
    match clients.get(redirect).filter(|target| !target.is_leaving()) {
        None => {
            tracker.tracking.set_broken();
            if tracker.protocol() == Protocol::Resp3 {
                post(tracker, &broken(redirect));
            }
        }
        Some(target) if target.protocol() == Protocol::Resp3 => post(&target, &pushed(invalid)),
        Some(target) if target.subscriptions.any() => post(&target, &published(invalid)),
        Some(_) => {}
    }
}

fn write(message: &mut ReplyWriter, invalid: Invalid<'_>) {
    match invalid {
        Invalid::All => message.null(),
        Invalid::Keys(keys) => {
            message.array(keys.len());
            keys.iter().for_each(|key| message.bulk(key));
        }
    }
}

fn pushed(invalid: Invalid<'_>) -> Vec<u8> {
    let mut message = ReplyWriter::new(Protocol::Resp3);
    message.push(2);
    message.bulk("invalidate");
    write(&mut message, invalid);
    message.take()
}

/// Encodes a Pub/Sub message. The receiver need not be subscribed to this particular channel.
fn published(invalid: Invalid<'_>) -> Vec<u8> {
    let mut message = ReplyWriter::new(Protocol::Resp2);
    message.array(3);
    message.bulk("message");
    message.bulk("__redis__:invalidate");
    write(&mut message, invalid);
    message.take()
}

fn broken(redirect: u64) -> Vec<u8> {
    let mut message = ReplyWriter::new(Protocol::Resp3);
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
        let keys: &[&[u8]] = &[b"a", b"bc"];
        assert_eq!(pushed(Invalid::Keys(keys)), b">2\r\n$10\r\ninvalidate\r\n*2\r\n$1\r\na\r\n$2\r\nbc\r\n");
        assert_eq!(pushed(Invalid::All), b">2\r\n$10\r\ninvalidate\r\n_\r\n");
        assert_eq!(published(Invalid::All), b"*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n");
        assert_eq!(broken(7), b">2\r\n$21\r\ntracking-redir-broken\r\n:7\r\n");
    }
}
