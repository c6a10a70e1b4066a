//! Lends keys to a long command, so that commands on the other keys of their shards can run meanwhile.
//!
//! The entries move to a private shard of an `Annex`, and placeholders take their places. Until the loan is repaid, the
//! shard counts as locked for everyone but `try_lock_beside`, whose caller names the keys that it will access. Nothing
//! else needs to know about loans: snapshots, eviction, expiry and scripts wait as for any lock.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use parking_lot::MutexGuard;

use crate::keyspace::key::{HashSeed, HashedKey};
use crate::keyspace::setup::Setup;
use crate::keyspace::shard::Shard;
use crate::keyspace::shard::lending::LentKey;
use crate::keyspace::{Keyspace, LockedShard, Slot};

/// The private shards of one thread.
#[derive(Debug)]
pub struct Annex(Keyspace);

impl Annex {
    /// The most shards that can lend to one command.
    pub const SHARDS: usize = 64;
}

impl Default for Annex {
    fn default() -> Self {
        Self(Keyspace::new(Self::SHARDS, Setup::plain(HashSeed(0))))
    }
}

/// The keys that one shard has lent. Dropping it repays it, so the annex's shard must be unlocked first.
pub struct Loan<'a> {
    lender: (&'a Keyspace, usize),
    borrower: (&'a Annex, usize),
    /// None once it is repaid.
    keys: Option<Vec<LentKey>>,
}

impl<'a> LockedShard<'a> {
    /// Moves distinct keys of this shard, whose index is `shard`, to the annex's shard `slot`. Returns that shard in
    /// exchange for this lock. `Shard::can_lend` must have agreed.
    pub fn lend(
        mut self,
        shard: usize,
        keys: &[HashedKey<'_>],
        (annex, slot): (&'a Annex, usize),
    ) -> (LockedShard<'a>, Loan<'a>) {
        let (keyspace, mut private) = (self.keyspace, annex.0.lock(slot));
        *private = Shard::new(Setup { filter: None, ..keyspace.setup() }, keyspace.shard_bits);
        let keys = Some(self.move_out(keys, &mut private));
        let was_lent = keyspace.shards[shard].is_lent.swap(true, Relaxed);
        assert!(!was_lent, "only a lock on the whole shard can lend");
        (private, Loan { lender: (keyspace, shard), borrower: (annex, slot), keys })
    }
}

impl<'a> Loan<'a> {
    /// Moves the keys back with their changes, and returns the lender's lock.
    pub fn repay(mut self) -> LockedShard<'a> {
        self.move_back().expect("only this call and the destructor repay")
    }

    fn move_back(&mut self) -> Option<LockedShard<'a>> {
        let (keys, (keyspace, shard), (annex, private)) = (self.keys.take()?, self.lender, self.borrower);
        let slot = &keyspace.shards[shard];
        let mut locked = LockedShard::new(slot.shard.lock(), &slot.sizes, keyspace);
        slot.is_lent.store(false, Relaxed);
        slot.repaid.notify_all();
        locked.move_in(keys, &mut annex.0.lock(private));
        Some(locked)
    }
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        self.move_back();
    }
}

impl Slot {
    /// Waits for the end of a loan. Returns whether it has ended within `timeout`.
    #[cold]
    pub(super) fn await_repayment(&self, shard: &mut MutexGuard<'_, Shard>, timeout: Duration) -> bool {
        self.repaid.wait_while_for(shard, |_| self.is_lent.load(Relaxed), timeout);
        !self.is_lent.load(Relaxed)
    }
}

impl Keyspace {
    /// Like `try_lock_for`, for a caller that accesses only the keys with these hashes. It does not wait for a loan, but
    /// fails if `Shard::is_free` does not hold for a key. The caller must not wait for any lock without a timeout while
    /// it has this one, because the loan cannot be repaid meanwhile.
    pub fn try_lock_beside(
        &self,
        shard: usize,
        mut hashes: impl Iterator<Item = u64>,
        timeout: Duration,
    ) -> Option<LockedShard<'_>> {
        let slot = &self.shards[shard];
        let locked = slot
            .shard
            .try_lock()
            .or_else(|| slot.shard.try_lock_for(timeout))
            .filter(|it| hashes.all(|hash| it.is_free(hash)))?;
        Some(LockedShard::new(locked, &slot.sizes, self))
    }

    /// Whether a shard has lent keys. The answer may be out of date.
    #[inline]
    pub fn is_lent(&self, shard: usize) -> bool {
        self.shards[shard].is_lent.load(Relaxed)
    }

    /// Whether a shard has been locked for long, so that a short wait is futile. The answer may be out of date.
    #[inline]
    pub fn is_stuck(&self, shard: usize) -> bool {
        self.shards[shard].is_stuck.load(Relaxed)
    }

    /// Sets what `is_stuck` returns.
    pub fn set_stuck(&self, shard: usize, is_stuck: bool) {
        self.shards[shard].is_stuck.store(is_stuck, Relaxed);
    }
}
