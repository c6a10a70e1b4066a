//! Trades a command's shard locks for a loan of its keys, and lets other commands in beside it (`keyspace::loan`).

use std::time::Duration;

use hypercache_data::keyspace::entry::{Entry, UnixMillis};
use hypercache_data::keyspace::loan::Annex;
use hypercache_store::{Registry, Store};

use crate::context::held::Held;
use crate::context::locks::{Lock, Locks, Places};

/// Lending a key takes about as long as a command's work on a value of this size.
const KEY_BYTES: usize = 2048;
/// Lending this many keys is quick, whatever their values.
const FEW_KEYS: usize = 64;
/// With more keys, even examining them would hold the locks for long.
const LENT_KEYS_MAX: usize = 512;
/// How long a command waits for the other commands that run beside a loan.
const BESIDE_TIMEOUT: Duration = Duration::from_millis(1);

impl<'a> Locks<'a> {
    /// Releases the shards to commands on other keys until `take_back`, if possible. The caller, whose clock reads `now`,
    /// may then access only `keys`.
    pub fn lend<'k>(
        &mut self,
        (registry, store): (&Registry, &Store),
        keys: impl Iterator<Item = &'k [u8]>,
        (writes, now): (bool, UnixMillis),
        annex: &'a Annex,
    ) {
        let keyspace = store.keyspace();
        let mut keys: Vec<_> = keys.take(LENT_KEYS_MAX + 1).map(|key| keyspace.hashed(key)).collect();
        if keys.is_empty() || keys.len() > LENT_KEYS_MAX || self.held.len() > Annex::SHARDS || self.whole {
            return;
        }
        keys.sort_unstable_by_key(|key| (key.hash, key.bytes));
        keys.dedup_by_key(|key| key.bytes);
        let below = |shard| keys.partition_point(|key| keyspace.shard_of(key.hash) < shard);
        let keys_of = |lock: &Lock<'_>| &keys[below(lock.shard())..below(lock.shard() + 1)];
        let now = self.settle(registry, now);
        let can_lend =
            |lock: &Lock<'_>| lock.store() == store.index() && lock.data.can_lend(keys_of(lock), writes, now);
        let bytes_in = |lock: &Lock<'_>| {
            keys_of(lock).iter().filter_map(|key| lock.data.get(*key)).map(Entry::footprint).sum::<usize>()
        };
        let pays =
            keys.len() <= FEW_KEYS || self.held.iter().map(bytes_in).sum::<usize>() >= keys.len() * KEY_BYTES;
        if !pays || !self.held.iter().all(can_lend) {
            return;
        }
        let lend = |(slot, lock): (usize, Lock<'a>)| {
            let (shard, keys) = (lock.shard(), keys_of(&lock));
            let (private, loan) = lock.data.lend(shard, keys, (annex, slot));
            (Lock::new(store.index(), shard, private), loan)
        };
        let locks = std::mem::take(&mut self.held).into_list();
        self.held = Held::Lent(Box::new(locks.into_iter().enumerate().map(lend).unzip()));
    }

    /// Locks the shards again, after `lend`. The writes must not be committed before.
    pub fn take_back(&mut self) {
        match std::mem::take(&mut self.held) {
            Held::Lent(lent) => {
                let (private, loans) = *lent;
                let places: Vec<_> = private.into_iter().map(|lock| (lock.store(), lock.shard())).collect();
                for ((store, shard), loan) in places.into_iter().zip(loans) {
                    self.held.push(Lock::new(store, shard, loan.repay()));
                }
            }
            held => self.held = held,
        }
    }

    /// Locks shards that may have lent other keys, for a command that accesses only these places and adds no locks.
    /// Returns none if that would take long.
    #[cold]
    pub fn beside_loans(registry: &'a Registry, mut places: Places) -> Option<Self> {
        let mut locks = Self::none(registry);
        places.sort_unstable();
        for same in places.chunk_by(|one, other| (one.store, one.shard) == (other.store, other.shard)) {
            let (store, shard) = (same[0].store, same[0].shard);
            let keyspace = registry.get(store)?.keyspace();
            let is_futile = keyspace.is_stuck(shard) && !keyspace.is_lent(shard);
            let timeout = if is_futile { Duration::ZERO } else { BESIDE_TIMEOUT };
            let data = keyspace.try_lock_beside(shard, same.iter().map(|place| place.hash), timeout)?;
            locks.held.push(Lock::new(store, shard, data));
        }
        Some(locks)
    }
}
