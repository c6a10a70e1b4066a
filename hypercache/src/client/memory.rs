//! Accounts for one client's memory and enforces its output buffer limit.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use crate::budget::BUDGET;
use crate::budget::Purpose;
use crate::client::Client;
use crate::client::CloseReason;
use crate::client::limits::ClientClass;
use crate::client::limits::OutputLimit;

/// Smaller messages are left to the output buffer limits.
const CHARGED_BYTES_MIN: usize = 16 << 10;

/// Sizes of what one client makes the node hold, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClientMemory {
    /// Room in the input buffer that nothing has arrived for.
    pub query_free: usize,
    /// Replies that the socket has not taken.
    pub unsent: usize,
    /// Messages that it has not asked for just now.
    pub mailbox: usize,
    /// Commands that wait for `EXEC`.
    pub queued: usize,
    /// All together.
    pub total: usize,
}

impl Client {
    /// The class whose limit holds for its output.
    pub fn class(&self) -> ClientClass {
        if self.subscriptions.any() { ClientClass::Pubsub } else { ClientClass::Normal }
    }

    /// What it makes the node hold.
    pub fn memory(&self) -> ClientMemory {
        let holdings = &self.holdings;
        let mut memory = ClientMemory {
            query_free: holdings.query_free.load(Relaxed),
            unsent: holdings.unsent.load(Relaxed),
            mailbox: self.mailbox.waiting_bytes(),
            queued: holdings.queued.load(Relaxed),
            total: 0,
        };
        let query = usize::try_from(self.traffic().query_bytes).unwrap_or(usize::MAX);
        memory.total = size_of::<Self>()
            + holdings.task.load(Relaxed)
            + query
            + memory.query_free
            + memory.unsent
            + memory.mailbox
            + memory.queued;
        memory
    }

    /// Notes the size of what serves it.
    pub fn note_task(&self, bytes: usize) {
        self.holdings.task.store(bytes, Relaxed);
        self.account();
    }

    /// Notes room in its input buffer.
    pub fn note_query_free(&self, bytes: usize) {
        self.holdings.query_free.store(bytes, Relaxed);
    }

    /// Notes how much of its replies the socket has not taken, and closes it where that is too much.
    pub fn note_unsent(&self, bytes: usize) {
        self.holdings.unsent.store(bytes, Relaxed);
        if bytes > 0 {
            self.check_output();
        }
    }

    /// Notes that the socket has taken all of its replies.
    pub fn note_all_sent(&self) {
        if self.holdings.unsent.load(Relaxed) > 0 {
            self.note_unsent(0);
            self.account();
        }
    }

    /// Notes bytes of commands that wait for `EXEC`.
    pub fn note_queued(&self, bytes: usize) {
        self.holdings.queued.store(bytes, Relaxed);
    }

    /// Whether so many more bytes may wait for it; if not, it is cut off.
    pub fn may_wait(&self, bytes: usize) -> bool {
        let waiting = self.mailbox.waiting_bytes() + self.holdings.unsent.load(Relaxed) + bytes;
        let hard = self.output_limit().hard_bytes;
        let fits = hard == 0 || (waiting as u64) < hard;
        if !fits {
            self.cut(CloseReason::OutputLimit);
        }
        fits
    }

    /// Leaves a message that it has not asked for just now, in the protocol that it speaks. Whoever has let too much pile
    /// up is cut off instead.
    pub fn deliver(&self, message: &[u8]) {
        if self.is_cut().is_some() {
            return;
        }
        if !self.may_wait(message.len()) {
            return;
        }
        // One message is copied for every subscriber: into its mailbox, and from there into its output buffer.
        let charged =
            (message.len() >= CHARGED_BYTES_MIN).then(|| BUDGET.charge(Purpose::Reply, 2 * message.len()));
        if let Some(Err(_)) = charged {
            self.cut(CloseReason::OutputLimit);
            return;
        }
        self.mailbox.post(message);
        self.check_output();
        self.account();
    }

    /// Cuts it off if its output has passed a limit.
    pub fn check_output(&self) {
        let waiting = (self.mailbox.waiting_bytes() + self.holdings.unsent.load(Relaxed)) as u64;
        let limit = self.output_limit();
        if limit.hard_bytes != 0 && waiting >= limit.hard_bytes {
            self.cut(CloseReason::OutputLimit);
        } else if limit.soft_bytes == 0 || waiting < limit.soft_bytes {
            self.holdings.soft_since.store(0, Relaxed);
        } else {
            let now = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX - 1) + 1;
            let began = self
                .holdings
                .soft_since
                .compare_exchange(0, now, Relaxed, Relaxed)
                .unwrap_or_else(|began| began);
            let began = if began == 0 { now } else { began };
            if Duration::from_millis(now - began.min(now)) > Duration::from_secs(limit.soft_seconds) {
                self.cut(CloseReason::OutputLimit);
            }
        }
    }

    /// How much may wait for it.
    pub fn output_limit(&self) -> OutputLimit {
        let limit = self.pool.output_limit(self.class());
        // What a client has not asked for grows with what others do: without a limit of its own that of replicas holds.
        let unasked = self.is_monitor() || self.mailbox.waiting_bytes() > 0;
        if unasked && limit.hard_bytes == 0 && limit.soft_bytes == 0 {
            return self.pool.output_limit(ClientClass::Replica);
        }
        limit
    }

    /// Lets the pool count what it holds now.
    pub fn account(&self) {
        self.count_as(self.memory().total);
    }

    /// Lets the pool count nothing for it any more.
    pub(super) fn leave_pool(&self) {
        self.count_as(0);
    }

    fn count_as(&self, bytes: usize) {
        if self.holdings.counted.load(Relaxed) != bytes {
            let before = self.holdings.counted.swap(bytes, Relaxed);
            self.pool.held_bytes.fetch_add(bytes.wrapping_sub(before), Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::sync::Arc;

    use super::*;
    use crate::client::Clients;

    fn connect(clients: &Arc<Clients>) -> crate::client::Registration {
        let here = SocketAddr::from(([127, 0, 0, 1], 1));
        clients.register(here, here, 100).unwrap()
    }

    fn limit(hard_bytes: u64, soft_bytes: u64, soft_seconds: u64) -> OutputLimit {
        OutputLimit { hard_bytes, soft_bytes, soft_seconds }
    }

    #[test]
    fn a_hard_limit_cuts_at_once_and_a_soft_one_after_its_time() {
        let clients = Arc::new(Clients::default());
        let (hard, soft, free) = (connect(&clients), connect(&clients), connect(&clients));
        clients.pool().set_output_limit(ClientClass::Normal, limit(100, 0, 0));
        hard.client().deliver(&[0; 99]);
        assert_eq!(hard.client().is_cut(), None);
        hard.client().deliver(&[0; 1]);
        assert_eq!(hard.client().is_cut(), Some(CloseReason::OutputLimit));
        assert_eq!(hard.client().mailbox.waiting_bytes(), 99, "what passes the limit is not kept");
        clients.pool().set_output_limit(ClientClass::Normal, limit(0, 100, 0));
        soft.client().note_unsent(100);
        assert_eq!(soft.client().is_cut(), None);
        std::thread::sleep(Duration::from_millis(5));
        soft.client().check_output();
        assert_eq!(soft.client().is_cut(), Some(CloseReason::OutputLimit));
        free.client().note_unsent(99);
        assert_eq!((free.client().is_cut(), clients.pool().cut_count(CloseReason::OutputLimit)), (None, 2));
    }

    #[test]
    fn the_pool_counts_what_clients_hold_until_they_leave() {
        let clients = Arc::new(Clients::default());
        let (one, other) = (connect(&clients), connect(&clients));
        one.client().deliver(&[0; 1000]);
        other.client().note_task(200);
        other.client().note_queued(500);
        other.client().account();
        assert_eq!(clients.pool().held_bytes(), 2 * size_of::<Client>() + 1700);
        one.client().mailbox.take();
        one.client().account();
        drop(other);
        assert_eq!(clients.pool().held_bytes(), size_of::<Client>());
        drop(one);
        assert_eq!(clients.pool().held_bytes(), 0);
    }

    #[test]
    fn the_largest_clients_go_first_and_only_as_many_as_needed() {
        let clients = Arc::new(Clients::default());
        let all: Vec<_> = (0..4).map(|_| connect(&clients)).collect();
        for (index, registration) in all.iter().enumerate() {
            registration.client().deliver(&vec![0; 10_000 * (index + 1)]);
        }
        all[3].client().set_no_evict(true);
        let pool = clients.pool();
        assert_eq!((pool.excess_bytes(), clients.evict()), (0, 0));
        pool.set_memory_setting(-50);
        pool.resolve_memory_limit(2 * (pool.held_bytes() as u64 - 25_000));
        assert!(pool.excess_bytes() > 0);
        assert_eq!(clients.evict(), 1);
        let cut: Vec<bool> =
            all.iter().map(|registration| registration.client().is_cut().is_some()).collect();
        assert_eq!(cut, [false, false, true, false]);
        assert_eq!(
            (clients.evict(), pool.cut_count(CloseReason::Evicted)),
            (0, 1),
            "who goes is not waited for"
        );
    }

    #[test]
    fn pressure_takes_from_what_is_set_and_gives_it_back() {
        let clients = Arc::new(Clients::default());
        let all: Vec<_> = (0..2).map(|_| connect(&clients)).collect();
        all[1].client().deliver(&[0; 10_000]);
        let pool = clients.pool();
        pool.press(Some(pool.held_bytes() as u64 - 1));
        assert_eq!((pool.excess_bytes(), clients.evict()), (1, 1));
        assert_eq!((all[0].client().is_cut(), all[1].client().is_cut()), (None, Some(CloseReason::Evicted)));
        pool.press(None);
        assert_eq!(pool.excess_bytes(), 0);
    }
}
