//! The queue of push messages for a client: Pub/Sub messages, invalidations and `MONITOR` output.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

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
    waiting: Mutex<[Vec<u8>; 2]>,
    bytes: AtomicUsize,
    posted: Notify,
}

impl Mailbox {
    /// Appends a message, which must be encoded in the client's protocol.
    pub fn post(&self, message: &[u8], lane: Lane) {
        self.change(|lanes| lanes[lane as usize].extend_from_slice(message));
        self.posted.notify_one();
    }

    /// Takes the messages of both lanes.
    pub fn take(&self) -> Vec<u8> {
        let [mut before, mut after] = self.change(std::mem::take);
        if before.is_empty() {
            return after;
        }
        before.append(&mut after);
        before
    }

    pub fn take_after(&self) -> Vec<u8> {
        self.change(|[_, after]| std::mem::take(after))
    }

    /// Takes the messages that overtake the replies. If they `repeat`, they also stay queued to follow those.
    pub fn take_before(&self, repeat: bool) -> Vec<u8> {
        self.change(|[before, after]| {
            if repeat {
                after.extend_from_slice(before);
            }
            std::mem::take(before)
        })
    }

    fn change<R>(&self, change: impl FnOnce(&mut [Vec<u8>; 2]) -> R) -> R {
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
    async fn posted_messages_are_taken_once() {
        let mailbox = Mailbox::default();
        mailbox.post(b"b", Lane::After);
        mailbox.post(b"a", Lane::Before);
        mailbox.filled().await;
        assert_eq!(mailbox.waiting_bytes(), 2);
        assert_eq!((mailbox.take(), mailbox.take()), (b"ab".to_vec(), Vec::new()));
    }

    #[test]
    fn a_message_that_overtakes_can_be_repeated() {
        for (repeat, after) in [(false, "b"), (true, "ba")] {
            let mailbox = Mailbox::default();
            mailbox.post(b"a", Lane::Before);
            mailbox.post(b"b", Lane::After);
            assert_eq!((mailbox.take_before(repeat), mailbox.take_after()), ("a".into(), after.into()));
            assert_eq!(mailbox.waiting_bytes(), 0);
        }
    }
}
