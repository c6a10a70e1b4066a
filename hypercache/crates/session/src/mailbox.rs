//! The queue of push messages for a client: Pub/Sub messages, invalidations and `MONITOR` output.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use hypercache_resp::written::Written;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Where a message goes among the replies that have not been sent yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    /// Before them: an invalidation that another client has caused.
    Before,
    /// After the reply to the current command.
    After,
}

/// Any thread may post, and the client's connection drains it. `Client::deliver` enforces the size limit.
#[derive(Debug, Default)]
pub struct Mailbox {
    /// By `Lane`.
    waiting: Mutex<[Written; 2]>,
    bytes: AtomicUsize,
    posted: Notify,
}

impl Mailbox {
    /// Lets `write` append a message, which must be encoded in the client's protocol.
    pub fn post(&self, lane: Lane, write: impl FnOnce(&mut Written)) {
        let was_empty = self.change(|lanes| {
            write(&mut lanes[lane as usize]);
            self.waiting_bytes() == 0
        });
        if was_empty {
            self.posted.notify_one();
        }
    }

    /// Takes the messages of both lanes.
    pub fn take(&self) -> Written {
        let [mut before, after] = self.change(std::mem::take);
        before.absorb(after);
        before
    }

    pub fn take_after(&self) -> Written {
        self.change(|[_, after]| std::mem::take(after))
    }

    /// Takes the messages that overtake the replies. If they `repeat`, they also stay queued to follow those.
    pub fn take_before(&self, repeat: bool) -> Written {
        self.change(|[before, after]| {
            if repeat {
                after.append(before);
            }
            std::mem::take(before)
        })
    }

    fn change<R>(&self, change: impl FnOnce(&mut [Written; 2]) -> R) -> R {
        let mut lanes = self.waiting.lock();
        let result = change(&mut lanes);
        self.bytes.store(lanes[0].len() + lanes[1].len(), Relaxed);
        result
    }

    /// The size of the pending messages. Takes no lock.
    #[inline]
    pub fn waiting_bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Waits until a message is pending.
    pub async fn filled(&self) {
        while self.waiting_bytes() == 0 {
            self.posted.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn messages_are_taken_once_unless_they_overtake_and_repeat() {
        for (repeat, rest) in [(None, "ab"), (Some(false), "b"), (Some(true), "ba")] {
            let mailbox = Mailbox::default();
            mailbox.post(Lane::After, |lane| lane.extend(b"b"));
            mailbox.post(Lane::Before, |lane| lane.extend(b"a"));
            mailbox.filled().await;
            assert!(repeat.is_none_or(|repeat| mailbox.take_before(repeat).to_vec() == b"a"));
            assert_eq!((mailbox.take().to_vec(), mailbox.waiting_bytes()), (rest.into(), 0));
        }
    }
}
