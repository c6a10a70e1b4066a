//! What a replica knows about one partition: its lease, its leader's clock, and which keys have unconfirmed writes.

use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicBool, AtomicU64};

use hypercache_data::keyspace::entry::UnixMillis;
use parking_lot::Mutex;

/// Keys that share a slot are forwarded while one of them has an unconfirmed write.
const SLOTS_PER_SHARD: usize = 128;
const SLOTS_MAX: usize = 8192;
const NANOS_PER_MILLI: u64 = 1_000_000;

/// A granted lease. Its instants are those of `ReadLeases::nanos`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Lease {
    pub generation: u32,
    /// When it was requested.
    pub sent: u64,
    pub until: u64,
    /// The leader's wall clock, read after `sent`.
    pub time: UnixMillis,
    pub confirmed: u64,
}

#[derive(Debug, Default)]
struct Held {
    /// A grant is void if this has changed since its request.
    revocations: u64,
    /// The generation of the lease, or 0 for none.
    generation: u32,
}

#[derive(Debug, Default)]
pub struct ReplicaReads {
    /// When the lease ends; 0 without one.
    until: AtomicU64,
    /// The leader's wall clock minus this node's monotonic clock, in nanoseconds, rounded up.
    clock: AtomicU64,
    confirmed: AtomicU64,
    /// The last entry that may have changed any key.
    written_all: AtomicU64,
    /// By key hash, the last entry that changed such a key.
    written: Box<[AtomicU64]>,
    /// An upper bound of `written`. While it is confirmed, a read avoids the cache miss on its slot.
    written_max: AtomicU64,
    /// Whether `written` and `written_all` describe the data.
    is_tracking: AtomicBool,
    held: Mutex<Held>,
    /// The reads that the leader has not been sent yet; see `accesses`.
    pub(super) accesses: Mutex<Vec<u8>>,
}

impl ReplicaReads {
    pub fn new(shards: usize) -> Self {
        let slots = (shards * SLOTS_PER_SHARD).next_power_of_two().min(SLOTS_MAX);
        Self { written: std::iter::repeat_with(AtomicU64::default).take(slots).collect(), ..Self::default() }
    }

    /// Ends the lease, and voids the requests that are in flight.
    pub fn revoke(&self) {
        let mut held = self.held.lock();
        *held = Held { revocations: held.revocations + 1, generation: 0 };
        self.until.store(0, Release);
    }

    /// Ends the lease before the data changes in another way than by a leader's entries.
    pub fn stop_tracking(&self) {
        self.is_tracking.store(false, Release);
        self.revoke();
    }

    /// Starts over if tracking has stopped: any key may have been written by the entries up to `last`. The caller holds
    /// the stream's turn.
    pub fn track_from(&self, last: u64) {
        if !self.is_tracking.load(Acquire) {
            self.written_all.store(last, Release);
            self.written.iter().for_each(|slot| slot.store(0, Release));
            self.written_max.store(0, Release);
            self.is_tracking.store(true, Release);
        }
    }

    /// Announces the entries up to `last`, so that they do not each write to a cache line that all readers share.
    #[inline]
    pub fn expect_writes(&self, last: u64) {
        if self.written_max.load(Relaxed) < last {
            self.written_max.fetch_max(last, Relaxed);
        }
    }

    /// Records that an entry changes a key. Its shard must be locked.
    #[inline]
    pub fn note_write(&self, hash: u64, index: u64) {
        self.expect_writes(index);
        self.slot(hash).store(index, Relaxed);
    }

    /// Records that an entry is about to change keys that it does not name.
    pub fn note_write_to_all(&self, index: u64) {
        self.written_all.store(index, Release);
    }

    /// Records that the leader of a generation has confirmed the entries up to `index`.
    pub fn confirm(&self, generation: u32, index: u64) {
        let held = self.held.lock();
        if held.generation == generation {
            self.confirmed.fetch_max(index, Release);
        }
    }

    pub(super) fn revocations(&self) -> u64 {
        self.held.lock().revocations
    }

    pub(super) fn accept(&self, lease: Lease, revocations: u64) {
        let mut held = self.held.lock();
        if held.revocations != revocations || !self.is_tracking.load(Acquire) {
            return;
        }
        if std::mem::replace(&mut held.generation, lease.generation) == lease.generation {
            self.confirmed.fetch_max(lease.confirmed, Release);
        } else {
            self.confirmed.store(lease.confirmed, Release);
        }
        let time = lease.time.wrapping_add(1).wrapping_mul(NANOS_PER_MILLI);
        self.clock.store(time.wrapping_sub(lease.sent), Release);
        self.until.store(lease.until, Release);
    }

    #[inline]
    pub(super) fn is_leased_at(&self, now: u64) -> bool {
        now < self.until.load(Acquire)
    }

    pub(super) fn was_leased(&self) -> bool {
        self.clock.load(Relaxed) != 0
    }

    /// Whether the last write to a key is confirmed. The answer is reliable while its shard is locked.
    #[inline]
    pub(super) fn is_confirmed(&self, hash: u64) -> bool {
        let covers = |written: &AtomicU64| {
            written.load(Relaxed).max(self.written_all.load(Acquire)) <= self.confirmed.load(Acquire)
        };
        covers(&self.written_max) || covers(self.slot(hash))
    }

    /// The leader's wall clock, too high by at most the time that the lease request took to reach it.
    #[inline]
    pub(super) fn leader_time(&self, now: u64) -> UnixMillis {
        self.clock.load(Acquire).wrapping_add(now) / NANOS_PER_MILLI
    }

    #[inline]
    fn slot(&self, hash: u64) -> &AtomicU64 {
        &self.written[hash as usize & (self.written.len() - 1)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lease(generation: u32, confirmed: u64) -> Lease {
        Lease { generation, sent: 5 * NANOS_PER_MILLI, until: 400 * NANOS_PER_MILLI, time: 1000, confirmed }
    }

    #[test]
    fn a_key_is_readable_once_its_last_write_is_confirmed() {
        let reads = ReplicaReads::new(1);
        reads.track_from(10);
        reads.accept(lease(1, 9), 0);
        assert!(!reads.is_confirmed(1), "entry 10 may have written any key");
        reads.note_write(2, 11);
        reads.confirm(1, 10);
        reads.confirm(2, 11);
        assert_eq!((reads.is_confirmed(1), reads.is_confirmed(2)), (true, false));
        reads.confirm(1, 11);
        reads.accept(lease(1, 10), 0);
        assert!(reads.is_confirmed(2), "a late grant takes nothing back");
        reads.expect_writes(20);
        assert!(reads.is_confirmed(2), "an announced entry has not written anything");
        reads.note_write_to_all(12);
        assert!(!reads.is_confirmed(1));
        assert_eq!(reads.leader_time(105 * NANOS_PER_MILLI), 1101);
    }

    #[test]
    fn a_grant_is_void_after_a_revocation_or_a_loss_of_data() {
        let reads = ReplicaReads::new(1);
        reads.track_from(0);
        reads.accept(lease(1, 50), 0);
        reads.note_write(1, 60);
        assert!(reads.is_leased_at(0) && !reads.is_leased_at(400 * NANOS_PER_MILLI));
        reads.revoke();
        reads.accept(lease(1, 50), 0);
        assert!(!reads.is_leased_at(0));
        reads.stop_tracking();
        reads.accept(lease(1, 50), reads.revocations());
        assert!(!reads.is_leased_at(0));
        reads.track_from(5);
        reads.accept(lease(2, 5), reads.revocations());
        reads.note_write(2, 6);
        assert!(reads.is_leased_at(0) && reads.is_confirmed(1) && !reads.is_confirmed(2));
    }
}
