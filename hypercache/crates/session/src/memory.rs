//! Accounts for one client's memory and enforces its output buffer limit.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use hypercache_base::budget::{BUDGET, Purpose};
use hypercache_resp::string::long::Long;
use hypercache_resp::written::Written;

use crate::limits::{ClientClass, OutputLimit};
use crate::mailbox::Lane;
use crate::{Client, CloseReason};

/// Smaller messages are not charged to the memory budget. Only the output buffer limits apply to them.
/// Larger ones are shared among their receivers.
const CHARGED_BYTES_MIN: usize = 16 << 10;

/// A breakdown of one client's memory, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientMemory {
    /// Unused capacity of the query buffer.
    pub query_free: usize,
    /// Replies that the socket has not accepted.
    pub unsent: usize,
    /// Pending push messages.
    pub mailbox: usize,
    /// Commands queued for `EXEC`.
    pub queued: usize,
    pub total: usize,
}

impl Client {
    /// The class whose output buffer limit applies.
    #[inline]
    pub fn class(&self) -> ClientClass {
        if self.subscriptions.any() { ClientClass::Pubsub } else { ClientClass::Normal }
    }

    #[inline]
    pub fn memory(&self) -> ClientMemory {
        let memory_usage = &self.memory_usage;
        let mut memory = ClientMemory {
            query_free: memory_usage.query_free.load(Relaxed),
            unsent: memory_usage.unsent.load(Relaxed),
            mailbox: self.mailbox.waiting_bytes(),
            queued: memory_usage.queued.load(Relaxed),
            total: 0,
        };
        let query = usize::try_from(self.traffic().query_bytes).unwrap_or(usize::MAX);
        memory.total = size_of::<Self>()
            + memory_usage.task.load(Relaxed)
            + query
            + memory.query_free
            + memory.unsent
            + memory.mailbox
            + memory.queued;
        memory
    }

    /// Records the size of the connection's task.
    pub fn note_task(&self, bytes: usize) {
        self.memory_usage.task.store(bytes, Relaxed);
        self.account();
    }

    /// Records the size of the input that was read while the replies were stalled.
    pub fn note_early_input(&self, bytes: usize) {
        self.memory_usage.early.store(bytes as u64, Relaxed);
        self.account();
    }

    #[inline]
    pub fn note_query_free(&self, bytes: usize) {
        self.memory_usage.query_free.store(bytes, Relaxed);
    }

    /// Records the size of the unsent replies, and disconnects the client if they exceed its limit.
    pub fn note_unsent(&self, bytes: usize) {
        self.memory_usage.unsent.store(bytes, Relaxed);
        if bytes > 0 {
            self.check_output();
        }
    }

    #[inline]
    pub fn note_all_sent(&self) {
        if self.memory_usage.unsent.load(Relaxed) > 0 {
            self.note_unsent(0);
            self.account();
        }
    }

    pub fn note_queued(&self, bytes: usize) {
        self.memory_usage.queued.store(bytes, Relaxed);
    }

    /// Whether `bytes` more of output fit under the hard limit. If not, the client is disconnected.
    #[inline]
    pub fn may_wait(&self, bytes: usize) -> bool {
        let waiting = self.mailbox.waiting_bytes() + self.memory_usage.unsent.load(Relaxed) + bytes;
        let hard = self.output_limit().hard_bytes;
        let fits = hard == 0 || (waiting as u64) < hard;
        if !fits {
            self.disconnect(CloseReason::OutputLimit);
        }
        fits
    }

    /// Queues a push message, encoded in the client's protocol. Disconnects the client instead if that would exceed its
    /// limit. It evicts no key, so the caller may hold any lock.
    pub fn deliver(&self, message: &[u8]) {
        self.deliver_in(message, Lane::After);
    }

    /// As `deliver`, in either lane of the mailbox.
    pub fn deliver_in(&self, message: &[u8], lane: Lane) {
        // The message is copied into the mailbox, and perhaps from there into the output buffer.
        self.post((message.len(), 2 * message.len()), lane, |output| output.extend(message));
    }

    /// As `deliver`, for a message with several receivers. If it is large, only its first receiver pays for its memory.
    pub fn deliver_shared(&self, message: &Long) {
        if message.len() < CHARGED_BYTES_MIN {
            return self.deliver(message.bytes());
        }
        let new_bytes = if message.has_room(0) { message.len() } else { 0 };
        self.post((message.len(), new_bytes), Lane::After, |output| output.share(message.clone()));
    }

    fn post(&self, (bytes, new_bytes): (usize, usize), lane: Lane, write: impl FnOnce(&mut Written)) {
        if self.close_reason().is_some() || !self.may_wait(bytes) {
            return;
        }
        let charged = (bytes >= CHARGED_BYTES_MIN).then(|| BUDGET.charge(Purpose::Reply, new_bytes));
        if let Some(Err(_)) = charged {
            return self.disconnect(CloseReason::OutputLimit);
        }
        self.mailbox.post(lane, write);
        self.check_output();
        self.account();
    }

    /// Disconnects the client if its output exceeds the hard or soft limit.
    pub fn check_output(&self) {
        let waiting = (self.mailbox.waiting_bytes() + self.memory_usage.unsent.load(Relaxed)) as u64;
        let limit = self.output_limit();
        if limit.hard_bytes != 0 && waiting >= limit.hard_bytes {
            self.disconnect(CloseReason::OutputLimit);
        } else if limit.soft_bytes == 0 || waiting < limit.soft_bytes {
            self.memory_usage.soft_since.store(0, Relaxed);
        } else {
            let now = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX - 1) + 1;
            let began = self
                .memory_usage
                .soft_since
                .compare_exchange(0, now, Relaxed, Relaxed)
                .unwrap_or_else(|began| began);
            let began = if began == 0 { now } else { began };
            if Duration::from_millis(now - began.min(now)) > Duration::from_secs(limit.soft_seconds) {
                self.disconnect(CloseReason::OutputLimit);
            }
        }
    }

    #[inline]
    pub fn output_limit(&self) -> OutputLimit {
        let limit = self.pool.output_limit(self.class());
        // Other clients' activity produces push messages, so the replica limit applies if this client's class has no
        // limit.
        let unasked = self.is_monitor() || self.mailbox.waiting_bytes() > 0;
        if unasked && limit.hard_bytes == 0 && limit.soft_bytes == 0 {
            return self.pool.output_limit(ClientClass::Replica);
        }
        limit
    }

    /// Updates the pool's total with the client's current memory.
    #[inline]
    pub fn account(&self) {
        self.count_as(self.memory().total);
    }

    /// Removes the client from the pool's totals.
    pub(super) fn leave_pool(&self) {
        self.count_as(0);
        self.end_shares();
    }

    #[inline]
    fn count_as(&self, bytes: usize) {
        if self.memory_usage.counted.load(Relaxed) != bytes {
            let before = self.memory_usage.counted.swap(bytes, Relaxed);
            self.pool.held_bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use super::*;
    use crate::Clients;

    fn connect(clients: &Arc<Clients>) -> crate::Registration {
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        clients.register(here, here, 100).unwrap()
    }

    fn limit(hard_bytes: u64, soft_bytes: u64, soft_seconds: u64) -> OutputLimit {
        OutputLimit { hard_bytes, soft_bytes, soft_seconds }
    }

    #[test]
    fn the_hard_limit_disconnects_immediately_and_the_soft_limit_later() {
        let clients = Arc::new(Clients::default());
        let (hard, soft, free) = (connect(&clients), connect(&clients), connect(&clients));
        clients.pool.set_output_limit(ClientClass::Normal, limit(100, 0, 0));
        hard.client().deliver(&[0; 99]);
        assert_eq!(hard.client().close_reason(), None);
        hard.client().deliver(&[0; 1]);
        assert_eq!(hard.client().close_reason(), Some(CloseReason::OutputLimit));
        assert_eq!(hard.client().mailbox.waiting_bytes(), 99, "a message over the limit is dropped");
        clients.pool.set_output_limit(ClientClass::Normal, limit(0, 100, 0));
        soft.client().note_unsent(100);
        assert_eq!(soft.client().close_reason(), None);
        std::thread::sleep(Duration::from_millis(5));
        soft.client().check_output();
        assert_eq!(soft.client().close_reason(), Some(CloseReason::OutputLimit));
        free.client().note_unsent(99);
        assert_eq!(
            (free.client().close_reason(), clients.pool.disconnect_count(CloseReason::OutputLimit)),
            (None, 2)
        );
    }

    #[test]
    fn the_pool_counts_client_memory_until_disconnection() {
        let clients = Arc::new(Clients::default());
        let (one, other) = (connect(&clients), connect(&clients));
        one.client().deliver(&[0; 1000]);
        other.client().note_task(200);
        other.client().note_queued(500);
        other.client().account();
        assert_eq!(clients.pool.held_bytes(), 2 * size_of::<Client>() + 1700);
        one.client().mailbox.take();
        one.client().account();
        drop(other);
        assert_eq!(clients.pool.held_bytes(), size_of::<Client>());
        drop(one);
        assert_eq!(clients.pool.held_bytes(), 0);
    }

    #[test]
    fn the_largest_clients_are_evicted_first_and_only_as_needed() {
        let clients = Arc::new(Clients::default());
        let all: Vec<_> = (0..4).map(|_| connect(&clients)).collect();
        for (index, registration) in all.iter().enumerate() {
            registration.client().deliver(&vec![0; 10_000 * (index + 1)]);
        }
        all[3].client().set_no_evict(true);
        let pool = &clients.pool;
        assert_eq!((pool.excess_bytes(), clients.evict()), (0, 0));
        pool.set_memory_setting(-50);
        pool.resolve_memory_limit(2 * (pool.held_bytes() as u64 - 25_000));
        assert!(pool.excess_bytes() > 0);
        assert_eq!(clients.evict(), 1);
        let evicted: Vec<bool> =
            all.iter().map(|registration| registration.client().close_reason().is_some()).collect();
        assert_eq!(evicted, [false, false, true, false]);
        assert_eq!(
            (clients.evict(), pool.disconnect_count(CloseReason::Evicted)),
            (0, 1),
            "a closing client no longer counts"
        );
    }

    #[test]
    fn memory_pressure_lowers_the_limit_until_it_ends() {
        let clients = Arc::new(Clients::default());
        let all: Vec<_> = (0..2).map(|_| connect(&clients)).collect();
        all[1].client().deliver(&[0; 10_000]);
        let pool = &clients.pool;
        pool.set_pressure_limit(Some(pool.held_bytes() as u64 - 1));
        assert_eq!((pool.excess_bytes(), clients.evict()), (1, 1));
        assert_eq!(
            (all[0].client().close_reason(), all[1].client().close_reason()),
            (None, Some(CloseReason::Evicted))
        );
        pool.set_pressure_limit(None);
        assert_eq!(pool.excess_bytes(), 0);
    }
}
